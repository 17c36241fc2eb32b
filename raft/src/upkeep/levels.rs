//! The cluster's feature level (A9). The leader raises it once all members support a higher one.

use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use proto::Command;
use proto::command::Op;
use tokio::time::{Instant, sleep};

use super::COMMAND_TIMEOUT;
use crate::members::reports::{REFRESH_TIMEOUT, STATUS_REUSE_AGE_MAX, refresh_statuses};
use crate::node::RaftNode;

/// How often the leader checks whether the level can be raised.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new cluster waits for missing members, so that it can start at the newest level.
const NEW_CLUSTER_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Raises the level when possible. Exits once it is the highest that this binary supports.
pub(super) async fn raise_feature_level(node: Arc<RaftNode>) {
    let mut last_logged = None;
    loop {
        let in_force = node.storage.engine.meta().level_in_force();
        if in_force >= node.options.feature_level {
            return;
        }
        if node.consensus.is_leader() && node.network.identity.is_founded() {
            match find_common_level(&node).await {
                Ok(level) if level > in_force => raise_level(&node, level).await,
                Ok(_) => {}
                Err(waits_for) => {
                    if last_logged.as_ref() != Some(&waits_for) {
                        tracing::info!(
                            in_force,
                            ?waits_for,
                            "the upgrade is incomplete: these nodes run an older version"
                        );
                        last_logged = Some(waits_for);
                    }
                }
            }
        }
        tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

async fn raise_level(node: &Arc<RaftNode>, feature_level: u32) {
    let op = Op::RaiseFeatureLevel(proto::RaiseFeatureLevel { feature_level });
    let command = Command { op: Some(op), ..Command::default() };
    let decided =
        node.consensus.submitter.submit_internal(command, Instant::now() + COMMAND_TIMEOUT).await;
    if node.storage.engine.meta().level_in_force() >= feature_level {
        tracing::info!(feature_level, "all members support this feature level: it is now active");
    } else {
        tracing::debug!(?decided, "the feature level has not been raised yet");
    }
}

/// Chooses the initial level of a new cluster. Returns 0, which means the first level, if a member
/// does not respond in time, because that member may run an older version.
pub(super) async fn choose_initial_level(node: &Arc<RaftNode>) -> u32 {
    let deadline = Instant::now() + NEW_CLUSTER_TIMEOUT;
    loop {
        match find_common_level(node).await {
            Ok(level) => return level,
            Err(_) if Instant::now() >= deadline => return 0,
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// The highest level that all voters and learners support. Their statuses are refreshed first,
/// because a member may just have been downgraded.
///
/// # Errors
/// If the level cannot be raised, returns the members that are unresponsive or support no higher
/// level.
async fn find_common_level(node: &Arc<RaftNode>) -> Result<u32, Vec<u64>> {
    refresh_statuses(node).await;
    let (own, in_force) = (node.options.feature_level, node.storage.engine.meta().level_in_force());
    let now = node.upkeep.clock.monotonic();
    let supported = |id: u64| {
        let report = node.upkeep.member_report(id).filter(|report| {
            now.saturating_sub(report.at) <= STATUS_REUSE_AGE_MAX + REFRESH_TIMEOUT
        });
        report.map_or(0, |report| report.status.feature_level)
    };
    let others: Vec<(u64, u32)> =
        node.network.peers.others().into_keys().map(|id| (id, supported(id))).collect();
    let lowest = others.iter().map(|(_, level)| *level).min().map_or(own, |lowest| lowest.min(own));
    if lowest > in_force {
        return Ok(lowest);
    }
    Err(others.into_iter().filter(|(_, level)| *level <= in_force).map(|(id, _)| id).collect())
}
