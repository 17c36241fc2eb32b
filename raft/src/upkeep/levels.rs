//! The cluster's feature level (A9). The leader raises it once all members support a higher one.
//! A majority of the voters is enough to reach the lowest supported level, because a cluster below
//! it does not serve, and a dead member would prolong that outage.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto::command::Op;
use aerodb_proto::{Command, FEATURE_LEVEL_MIN, RaiseFeatureLevel};
use tokio::time::{Instant, sleep};

use super::COMMAND_TIMEOUT;
use crate::members::reports::{REFRESH_TIMEOUT, STATUS_REUSE_AGE_MAX, refresh_statuses};
use crate::node::RaftNode;

/// How often the leader checks whether the level can be raised.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The same while the cluster does not serve, because it is below the lowest supported level.
const OUTAGE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Raises the level when possible. Exits once it is the highest that this binary supports.
pub(super) async fn raise_feature_level(node: Arc<RaftNode>) {
    let mut last_logged = Vec::new();
    loop {
        let in_force = node.storage.engine.meta().level_in_force();
        if in_force >= node.options.feature_level {
            return;
        }
        if let Err(waits_for) = try_raise_level(&node).await
            && waits_for != last_logged
        {
            tracing::info!(
                in_force,
                ?waits_for,
                "the upgrade is incomplete: these nodes run an older version or do not respond"
            );
            last_logged = waits_for;
        }
        let interval =
            if in_force < FEATURE_LEVEL_MIN { OUTAGE_CHECK_INTERVAL } else { CHECK_INTERVAL };
        tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            () = sleep(interval) => {}
        }
    }
}

/// On the leader, proposes the highest level that the members allow.
///
/// # Errors
/// The members that prevent any higher level.
async fn try_raise_level(node: &Arc<RaftNode>) -> Result<(), Vec<u64>> {
    if !node.consensus.is_leader() || !node.network.identity.is_founded() {
        return Ok(());
    }
    let supported = collect_supported_levels(node).await;
    let in_force = node.storage.engine.meta().level_in_force();
    let feature_level = choose_level(&supported, &node.network.peers.voters());
    if feature_level <= in_force {
        let older = supported.into_iter().filter(|(_, level)| *level <= in_force);
        return Err(older.map(|(id, _)| id).collect());
    }
    let op = Op::RaiseFeatureLevel(RaiseFeatureLevel { feature_level });
    let command = Command { op: Some(op), ..Command::default() };
    let decided =
        node.consensus.submitter.submit_internal(command, Instant::now() + COMMAND_TIMEOUT).await;
    if node.storage.engine.meta().level_in_force() >= feature_level {
        tracing::info!(feature_level, "this feature level is now active");
    } else {
        tracing::debug!(?decided, "the feature level has not been raised yet");
    }
    Ok(())
}

/// The highest level that each voter and learner supports, or 0 if it does not respond. Their
/// statuses are refreshed first, because a member may just have been downgraded.
async fn collect_supported_levels(node: &Arc<RaftNode>) -> BTreeMap<u64, u32> {
    refresh_statuses(node).await;
    let now = node.upkeep.clock.monotonic();
    let find_level = |id: u64| {
        let report = node.upkeep.member_report(id).filter(|report| {
            now.saturating_sub(report.at) <= STATUS_REUSE_AGE_MAX + REFRESH_TIMEOUT
        });
        report.map_or(0, |report| report.status.feature_level)
    };
    let others = node.network.peers.others().into_keys().map(|id| (id, find_level(id)));
    others.chain([(node.options.node_id, node.options.feature_level)]).collect()
}

/// The highest level that the cluster can have, given the level that each member supports.
fn choose_level(supported: &BTreeMap<u64, u32>, voters: &[u64]) -> u32 {
    let common = supported.values().copied().min().unwrap_or(0);
    let is_current = |id: &&u64| supported.get(id).is_some_and(|it| *it >= FEATURE_LEVEL_MIN);
    if voters.iter().filter(is_current).count() > voters.len() / 2 {
        common.max(FEATURE_LEVEL_MIN)
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_raises_the_level_to_the_minimum_and_no_further() {
        // Nodes 1 to 3 vote, and any others are learners.
        let check = |levels: &[u32], expected: u32| {
            let supported = (1..).zip(levels.iter().copied()).collect();
            assert_eq!(choose_level(&supported, &[1, 2, 3]), expected, "{levels:?}");
        };
        check(&[12, 12, 12], 12);
        check(&[12, 12, 11], 11);
        check(&[12, 12, 12, 0], 11);
        check(&[12, 12, 0], 11);
        check(&[12, 11, 10], 11);
        check(&[12, 10, 10], 0);
        check(&[12, 0, 0, 12, 12], 0);
    }
}
