//! Disaster recovery: creates a single-node cluster from a former cluster's data. The data comes
//! from a backup, or from the data directory of a member that survived the loss of the majority.
//!
//! The state is converted offline and has no membership afterwards. The node that starts on it
//! becomes its only member.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use aerodb_engine::kv::{KvStore, StoreEnv};
use aerodb_engine::{Engine, Limits};
use aerodb_proto as proto;
use openraft::RaftLogReader;
use openraft::storage::RaftLogStorage;

use crate::base::convert;
use crate::integrity::{cancel_state_discard, preserve_quarantine};
use crate::node::options::Options;
use crate::storage::log::{self, LOG_SPEC, LogStore};
use crate::storage::loss_marker;
use crate::storage::snapshot::{SnapshotStore, remove};
use crate::storage::state_machine::to_apply;

/// The subdirectory of the data directory in which the new state is built.
const STAGING_DIR: &str = "recovering";
/// The maximum size of the log entries applied in one batch.
const APPLY_BYTES_MAX: u64 = 16 << 20;

/// The state found in a surviving data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingState {
    /// The cluster that it belonged to.
    pub former_cluster_id: String,
    /// The member that owned the directory, if its ID was recorded.
    pub node_id: Option<u64>,
    /// The members that this one knew.
    pub members: Vec<u64>,
    /// The last revision in the former cluster.
    pub revision: u64,
    /// The time of the last write, in Unix milliseconds.
    pub time_ms: u64,
}

/// Why a data directory cannot be recovered. The directory is unchanged.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RecoveryError(String);

fn recovery_error(error: impl std::fmt::Display) -> RecoveryError {
    RecoveryError(error.to_string())
}

/// Converts a surviving member's data directory for the new cluster `identity`. Applies all log
/// entries, including uncommitted ones, because the lost members may have acknowledged them.
/// Blocks.
///
/// # Errors
/// If the directory has no state, is in use, or is damaged. It is then left unchanged.
pub fn recover(
    env: &Arc<dyn StoreEnv>,
    data_dir: &Path,
    identity: &proto::Identity,
) -> Result<SurvivingState, RecoveryError> {
    let staging = data_dir.join(STAGING_DIR);
    remove(&staging).map_err(recovery_error)?;
    let engine = Arc::new(
        Engine::open(env.clone(), &data_dir.join("state"), Limits::default())
            .map_err(recovery_error)?,
    );
    if engine.lacks_members().map_err(recovery_error)? {
        return Err(RecoveryError(
            "the data directory has already been recovered: start a node with it".to_owned(),
        ));
    }
    let converted = build_new_state(env, data_dir, &engine, identity);
    let survived = converted.inspect_err(|_| drop(remove(&staging)))?;
    // Keep quarantined data, which can hold the last copy of writes that the new cluster lacks.
    preserve_quarantine(data_dir, &survived.former_cluster_id).map_err(recovery_error)?;
    cancel_state_discard(data_dir).map_err(recovery_error)?;
    // A single rename activates the new state.
    let new_state = Engine::find_store_dir(&staging.join("state")).map_err(recovery_error)?;
    engine.install(&new_state).map_err(recovery_error)?;
    remove(&staging).map_err(recovery_error)?;
    Ok(survived)
}

/// Builds the new cluster's state in a separate directory.
fn build_new_state(
    env: &Arc<dyn StoreEnv>,
    data_dir: &Path,
    engine: &Arc<Engine>,
    identity: &proto::Identity,
) -> Result<SurvivingState, RecoveryError> {
    let staging = data_dir.join(STAGING_DIR);
    let log = env.open(&data_dir.join("log"), &LOG_SPEC).map_err(recovery_error)?;
    // Work on a copy, so that the old cluster can use the directory until the conversion is
    // complete.
    let files = Engine::create_store_dir(&staging.join("state")).map_err(recovery_error)?;
    remove(&files).map_err(recovery_error)?;
    engine.checkpoint(&files).map_err(recovery_error)?;
    let copy = Engine::open(env.clone(), &staging.join("state"), Limits::default())
        .map_err(recovery_error)?;
    install_pending_snapshot(&data_dir.join("snapshots"), &copy)?;
    apply_log(&*log, &copy)?;
    let (meta, membership) = (copy.meta(), copy.membership().map_err(recovery_error)?);
    // Checked after applying the log, which may hold all the data of a young cluster.
    if meta.applied.is_none() {
        return Err(RecoveryError(
            "the directory contains no data: this member never received any data, or its data was \
             lost"
                .to_owned(),
        ));
    }
    let survived = SurvivingState {
        node_id: log::read_node_record(&*log)
            .map_err(recovery_error)?
            .map(|own| own.node_id)
            .filter(|id| *id != 0),
        former_cluster_id: copy.cluster_id().map_err(recovery_error)?,
        members: membership
            .membership
            .map(|found| found.nodes.into_keys().collect())
            .unwrap_or_default(),
        revision: meta.revision,
        time_ms: meta.last_clock_ms(),
    };
    copy.convert_to_new_cluster(identity).map_err(recovery_error)?;
    Ok(survived)
}

/// Installs a snapshot that was received but not yet installed, and so is newer than the state.
fn install_pending_snapshot(dir: &Path, copy: &Engine) -> Result<(), RecoveryError> {
    let current = match SnapshotStore::find_current(dir) {
        // Ignore a damaged snapshot. The state and the log are complete without it.
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => None,
        found => found.map_err(recovery_error)?,
    };
    let applied = copy.meta().applied.map_or(0, |id| id.index);
    match current {
        Some(newer) if newer.manifest.last_log_id.is_some_and(|last| last.index > applied) => {
            copy.install(newer.path()).map_err(recovery_error)
        }
        _ => Ok(()),
    }
}

fn apply_log(log: &dyn KvStore, copy: &Engine) -> Result<(), RecoveryError> {
    loop {
        let next = copy.meta().applied.map_or(0, |id| id.index + 1);
        let entries = log::read_from(log, next, APPLY_BYTES_MAX).map_err(recovery_error)?;
        if entries.is_empty() {
            return Ok(());
        }
        let entries: Vec<_> = entries.iter().map(to_apply).collect();
        copy.apply(&entries).map_err(recovery_error)?;
    }
}

/// Makes this node the only member of a state without a membership.
pub(crate) async fn form_single_node_cluster(
    options: &Options,
    engine: &Engine,
    log: &mut LogStore,
    log_db: &dyn KvStore,
) -> std::io::Result<()> {
    if !engine.lacks_members()? {
        return Ok(());
    }
    // Clear any record of lost log entries, because there are no other members to catch up from.
    loss_marker::clear(log_db)?;
    // Save the vote first, because a log without a vote counts as lost data.
    let term = engine.meta().applied.map_or(0, |id| id.term);
    let vote = convert::vote(&proto::Vote { term, node_id: options.node_id, committed: false });
    let held = log.get_log_reader().await.read_vote().await?;
    if held.is_none_or(|held| vote > held) {
        log.save_vote(&vote).await?;
    }
    let me = proto::NodeInfo {
        http_addr: String::new(),
        peer_addr: options.peer_addr.clone(),
        generation: 0,
    };
    engine.set_first_membership(proto::Membership {
        configs: vec![proto::VoterSet { ids: vec![options.node_id] }],
        nodes: BTreeMap::from([(options.node_id, me)]),
    })?;
    tracing::warn!(
        node = options.node_id,
        "the data directory was restored or recovered: starting a new single-node cluster that \
         other nodes can join"
    );
    Ok(())
}
