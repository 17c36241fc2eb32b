//! `aerodb cluster readdress`: stores new peer addresses in a stopped node's data directory.

use std::path::PathBuf;
use std::sync::Arc;

use aerodb_engine::kv::StoreEnv;
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_raft::AddressChange;
use clap::Args;
use serde_json::json;

use crate::shared::exit::UserError;
use crate::shared::node_config::InitialPeers;
use crate::shared::output::CommandOutput;
use crate::shared::{address, data_folder};
use crate::tools::backup::owner;

const CACHE_BYTES: usize = 64 << 20;

/// Arguments of `aerodb cluster readdress`.
#[derive(Debug, Args)]
pub(crate) struct ReaddressCommand {
    /// Data directory of a member. The node must be stopped
    #[arg(long, env = "AERODB_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// Peer addresses of all members, including those that do not move
    /// (1=host:port,2=host:port,3=host:port). Use the same list on every node
    #[arg(long, value_name = "LIST")]
    peers: InitialPeers,
    /// Number of this move, the same on every node. Needed only if some directories were copied
    /// before an earlier move; must exceed the number of times that any node has moved
    #[arg(long, value_name = "N")]
    generation: Option<u32>,
}

pub(super) fn run(command: &ReaddressCommand, output: CommandOutput) -> anyhow::Result<()> {
    let dir = &command.data_dir;
    if !dir.join("state").is_dir() {
        return Err(
            UserError::usage(format!("{} is not a node's data directory", dir.display())).into()
        );
    }
    for addr in command.peers.0.values() {
        let invalid = || UserError::usage(format!("invalid peer address '{addr}'"));
        address::split(addr).map_err(|why| invalid().why(why))?;
        if address::is_unspecified(addr) {
            return Err(invalid()
                .why("other machines cannot connect to a wildcard address")
                .into());
        }
    }
    let _lock = data_folder::lock(dir)?;
    let env: Arc<dyn StoreEnv> = Arc::new(RocksEnv::new(CACHE_BYTES));
    let changes = aerodb_raft::readdress(&env, dir, &command.peers.0, command.generation);
    // Opening the stores creates files, even if the command then fails.
    owner::give_to_owner_of(dir, dir)?;
    let changes = changes.map_err(|error| {
        UserError::failed(format!("cannot change the addresses in {}", dir.display()))
            .why(error.to_string())
            .remedy("check --peers; after a power failure, start and stop the node once first")
    })?;
    let value = json!({ "data_dir": dir, "changes": changes });
    Ok(output.result(&value, || describe_changes(&changes))?)
}

fn describe_changes(changes: &[AddressChange]) -> String {
    if changes.is_empty() {
        return "the members already have these addresses".to_owned();
    }
    let mut text = String::new();
    for AddressChange { node, from, to } in changes {
        text += &format!("node {node} moves from {from} to {to}\n");
    }
    text + "\nRun this command on every other node, then start all nodes with the new addresses."
}
