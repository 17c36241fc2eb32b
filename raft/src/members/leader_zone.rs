//! Returns leadership to the preferred zone.
//!
//! Each node compares its own zone with its own preference, and a preferred leader never yields.
//! Nodes whose settings disagree therefore cannot pass leadership back and forth.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::reports::{SILENCE_MAX, STATUS_POLL_INTERVAL};
use crate::node::RaftNode;

/// How long a node must be healthy before it gets the leadership.
const HEALTHY_TIME_MIN: Duration = Duration::from_secs(10);
/// The required healthy time doubles with each transfer, at most this many times. This backoff
/// keeps leadership out of an unstable zone.
const DOUBLINGS_MAX: u32 = 6;
/// The time without a transfer after which the doubling starts over.
const BACKOFF_RESET: Duration = Duration::from_secs(30 * 60);

/// Decides when leadership returns. Times are on the monotonic clock.
#[derive(Default)]
struct ReturnSchedule {
    /// Since when each candidate has been healthy without interruption.
    healthy_since: BTreeMap<u64, Duration>,
    /// The number of recent transfers, including failed ones.
    transfers: u32,
    last_transfer: Duration,
}

impl ReturnSchedule {
    /// Records which candidates are healthy, and returns the one to promote now, if any.
    fn choose_successor(&mut self, healthy: &[u64], now: Duration) -> Option<u64> {
        self.healthy_since.retain(|id, _| healthy.contains(id));
        for id in healthy {
            self.healthy_since.entry(*id).or_insert(now);
        }
        if now.saturating_sub(self.last_transfer) > BACKOFF_RESET {
            self.transfers = 0;
        }
        let (&id, &since) = self.healthy_since.iter().min_by_key(|(_, since)| **since)?;
        if now.saturating_sub(since) < HEALTHY_TIME_MIN * (1 << self.transfers) {
            return None;
        }
        self.healthy_since.remove(&id);
        self.transfers = (self.transfers + 1).min(DOUBLINGS_MAX);
        self.last_transfer = now;
        Some(id)
    }
}

impl RaftNode {
    /// Whether this node is in the preferred zone and ready to lead.
    pub(crate) fn wants_leadership(&self) -> bool {
        self.options.is_in_leader_zone && self.can_lead()
    }

    /// Whether this node has caught up and is in service.
    pub(crate) fn can_lead(&self) -> bool {
        let plans = &self.upkeep.plans;
        *self.upkeep.recovered.borrow()
            && !*self.consensus.relearning.borrow()
            && !plans.is_leaving()
            && !plans.is_paused()
    }

    /// Lists the voters in the preferred zone that are healthy, have caught up and reach a
    /// majority. Empty unless this node leads.
    pub(super) fn list_preferred_successors(&self) -> Vec<u64> {
        if !self.consensus.is_leader() {
            return Vec::new();
        }
        let (voters, now) = (self.network.peers.voters(), self.upkeep.clock.monotonic());
        let is_healthy = |id: &u64| {
            let Some(report) = self.upkeep.member_report(*id) else { return false };
            let status = &report.status;
            let reached = status.reaches.iter().filter(|other| voters.contains(other)).count();
            let lag = self.consensus.replication_lag(*id);
            status.wants_leadership
                && status.integrity.as_ref().is_none_or(|it| it.damage.is_empty())
                && now.saturating_sub(report.at) <= SILENCE_MAX
                && reached >= voters.len() / 2
                && lag.is_some_and(|lag| lag <= self.options.promotion_lag_max)
        };
        voters.iter().copied().filter(is_healthy).collect()
    }
}

/// Whenever this node leads from outside the preferred zone, transfers leadership to a healthy
/// voter in that zone. Runs until the node stops.
pub(crate) async fn return_leadership(node: Arc<RaftNode>) {
    if node.options.is_in_leader_zone {
        return;
    }
    let mut schedule = ReturnSchedule::default();
    while node
        .upkeep
        .stop
        .run_until_cancelled(tokio::time::sleep(STATUS_POLL_INTERVAL))
        .await
        .is_some()
    {
        let mut healthy = node.list_preferred_successors();
        if !healthy.is_empty() {
            let settings = node.compare_settings();
            let own_fitness = settings.rate_fitness(node.options.node_id);
            healthy.retain(|id| settings.rate_fitness(*id) >= own_fitness);
        }
        let Some(id) = schedule.choose_successor(&healthy, node.upkeep.clock.monotonic()) else {
            continue;
        };
        match node.promote_as_leader(id, node.options.promotion_catch_up).await {
            Ok(_) => tracing::info!(node = id, "returned leadership to the preferred zone"),
            Err(error) => {
                tracing::info!(?error, node = id, "cannot return leadership to the preferred zone")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of one hour at which node 2 is promoted.
    fn list_transfers(is_healthy: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut schedule = ReturnSchedule::default();
        let is_promoted = |second: &u64| {
            let healthy = Vec::from_iter(is_healthy(*second).then_some(2));
            schedule.choose_successor(&healthy, Duration::from_secs(*second)).is_some()
        };
        (0..3_600).filter(is_promoted).collect()
    }

    #[test]
    fn leadership_does_not_follow_a_flapping_zone() {
        assert_eq!(list_transfers(|second| second % 10 != 0), [0; 0]);
        // A zone that fails every minute is tried three times, and again after half an hour.
        assert_eq!(list_transfers(|second| second % 60 != 0)[..4], [11, 32, 101, 1_902]);
    }
}
