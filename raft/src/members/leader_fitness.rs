//! Keeps leadership away from a node with wrong settings while a fitter voter is available.
//!
//! Such a node still votes, and leads if no other can: it alone may have the latest entries, and
//! failing some writes is better than failing all.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::promotion::{EligibilityCheck, LeaderPromotion, PromoteError, Promotion};
use super::reports::refresh_statuses;
use super::settings::SettingsComparison;
use crate::node::RaftNode;

/// The minimum time between transfers, because each attempt may delay writes.
const TRANSFER_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// How well a node's settings suit a leader, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LeaderFitness {
    /// Every write that reads a Vault secret would fail.
    CannotDecrypt,
    /// The cluster would behave differently than under other leaders.
    Mismatched,
    /// Nothing is known to be wrong.
    Fit,
}

impl RaftNode {
    /// Whether none of the settings that a leader needs is known to be wrong on this node.
    pub(crate) fn has_leader_settings(&self) -> bool {
        self.compare_settings().rate_fitness(self.options.node_id) == LeaderFitness::Fit
    }

    /// The available voters that are fitter than member `id`, best first.
    fn list_fitter_voters(&self, settings: &SettingsComparison, id: u64) -> Vec<u64> {
        let fitness = settings.rate_fitness(id);
        let is_available = |voter: u64| {
            if voter == self.options.node_id {
                return self.can_lead();
            }
            self.upkeep.reachable_members().contains(&voter)
                && self.upkeep.member_report(voter).is_some_and(|report| report.status.can_lead)
        };
        let mut voters = self.network.peers.voters();
        voters.retain(|voter| settings.rate_fitness(*voter) > fitness && is_available(*voter));
        voters.sort_by_key(|voter| Reverse(settings.rate_fitness(*voter)));
        voters
    }

    /// Returns the reason not to promote `id`, if an available voter has better settings.
    fn find_settings_obstacle(&self, id: u64) -> Option<EligibilityCheck> {
        let settings = self.compare_settings();
        let fitter = *self.list_fitter_voters(&settings, id).first()?;
        let names = settings.list_mismatches(id).join(", ");
        Some(EligibilityCheck {
            name: "settings".to_owned(),
            ok: false,
            detail: format!("mismatched settings ({names}): correct them, or choose node {fitter}"),
        })
    }

    /// Checks whether an operator can make `id` the leader. Unlike `eligibility`, which a leader
    /// uses when it must step down, this also compares the nodes' settings.
    pub(crate) fn check_requested_promotion(&self, id: u64) -> Promotion {
        let mut promotion = self.eligibility(id);
        if let Some(obstacle) = self.find_settings_obstacle(id) {
            promotion.eligible = false;
            promotion.checks.push(obstacle);
        }
        promotion
    }

    /// Makes `id` the leader on an operator's request.
    pub(crate) async fn promote_on_request(
        self: &Arc<Self>,
        id: u64,
        timeout: Duration,
    ) -> Result<LeaderPromotion, PromoteError> {
        if self.find_settings_obstacle(id).is_some() {
            // The node may just have restarted with corrected settings.
            refresh_statuses(self).await;
        }
        match self.find_settings_obstacle(id) {
            Some(obstacle) => Err(PromoteError::NotEligible(vec![obstacle])),
            None => self.promote_as_leader(id, timeout).await,
        }
    }
}

/// Stops this node from standing for election while a fitter voter could succeed the leader. It
/// stands again if the cluster stays without a leader.
pub(super) fn defer_elections(node: &RaftNode, settings: &SettingsComparison) {
    let leader = node.consensus.leadership.borrow().leader;
    let fitter = node.list_fitter_voters(settings, node.options.node_id);

    // A node that is recovering lost data (`relearning`) decides for itself when it may stand.
    let should_defer = fitter.iter().any(|id| Some(*id) != leader)
        && node.has_quorum()
        && !*node.consensus.relearning.borrow();
    let has_deferred = node.upkeep.settings.defers_elections.swap(should_defer, Ordering::Relaxed);
    if should_defer != has_deferred {
        let may_stand = !should_defer && !node.upkeep.plans.is_leaving();
        node.consensus.raft.runtime_config().elect(may_stand);
    }
}

/// Transfers leadership if this node leads and a fitter voter is eligible.
pub(crate) async fn yield_to_fitter_voter(node: Arc<RaftNode>) {
    if !node.consensus.is_leader() {
        return;
    }
    let fitter = node.list_fitter_voters(&node.compare_settings(), node.options.node_id);
    let Some(id) = fitter.into_iter().find(|id| node.eligibility(*id).eligible) else { return };
    match node.promote_as_leader(id, node.options.promotion_catch_up).await {
        Ok(_) => tracing::warn!(node = id, "transferred leadership because of mismatched settings"),
        Err(error) => tracing::info!(%error, node = id, "cannot transfer leadership to the node"),
    }
    node.upkeep.stop.run_until_cancelled(sleep(TRANSFER_INTERVAL_MIN)).await;
}
