//! `aerodb cluster recover` and `aerodb cluster release`: after the majority was lost, and after a
//! test of what is left.

use std::path::PathBuf;
use std::sync::Arc;

use aerodb_engine::kv::StoreEnv;
use aerodb_engine::kv::rocks::RocksEnv;
use clap::Args;
use serde_json::{Value, json};

use super::{files, owner, restore};
use crate::shared::client::{ApiRequest, ConnectArgs};
use crate::shared::data_folder;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;

const CACHE_BYTES: usize = 64 << 20;

/// Arguments of `aerodb cluster recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverCommand {
    /// Data directory of a surviving member. The node must be stopped
    #[arg(long, env = "AERODB_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
}

/// Makes a cluster of one out of what a survivor has.
pub(crate) fn recover(command: &RecoverCommand, output: CommandOutput) -> anyhow::Result<()> {
    let dir = &command.data_dir;
    if !dir.join("state").is_dir() {
        return Err(
            UserError::usage(format!("{} is not a node's data directory", dir.display())).into()
        );
    }
    let question = "This permanently removes the other members: they cannot rejoin with their existing \
         data. Continue?";
    if !command.yes && !output.confirm(question)? {
        return Err(UserError::usage("nothing was changed").remedy("pass --yes to confirm").into());
    }
    let _lock = data_folder::lock(dir)?;
    let env: Arc<dyn StoreEnv> = Arc::new(RocksEnv::new(CACHE_BYTES));
    let identity = restore::new_identity();
    let recovered = aerodb_raft::recover(&env, dir, &identity);
    // Also what a vain attempt has made.
    owner::give_to_owner_of(dir, dir)?;
    let survived = recovered.map_err(|error| {
        UserError::failed(format!("cannot recover {}; the directory is unchanged", dir.display()))
            .why(error.to_string())
            .remedy(
                "stop the node that is using the directory, or restore a backup with `aerodb \
                 backup restore`",
            )
    })?;
    let value = json!({
        "data_dir": dir, "node": survived.node_id, "cluster_id": identity.cluster_id, "former_cluster_id": survived.former_cluster_id,
        "former_members": survived.members, "revision": survived.revision, "last_write": files::time(survived.time_ms),
    });
    Ok(output.result(&value, || {
        format!(
            "recovered {}: the last write is revision {} at {}\n\nLater writes are missing if \
             other members acknowledged them before they reached this node.\nIf another member \
             also survived, recover only the one with the higher revision.\n\nThe directory now \
             holds a new single-node cluster. {}\n\n{}",
            dir.display(),
            survived.revision,
            files::time(survived.time_ms),
            restore::how_to_start(dir),
            restore::HELD
        )
    })?)
}

/// Lets a restored or recovered cluster act on the outside world.
pub(crate) async fn release(connect: &ConnectArgs, output: CommandOutput) -> anyhow::Result<()> {
    let answer: Value =
        connect.client()?.send(&ApiRequest::read_with_body("/cluster/release")).await?.json()?;
    Ok(output
        .result(&answer, || "released: email, webhooks and schedules are now enabled".to_owned())?)
}
