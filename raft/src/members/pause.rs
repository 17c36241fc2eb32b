//! Pausing a member: checking that the others can serve without it, and moving leadership away.
//!
//! A paused node only rejects application requests. It still replicates and votes, so a pause never
//! costs the cluster its quorum. It may even have to lead if it alone has the latest entries; it
//! then transfers leadership as soon as another node is eligible.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::promotion::PromoteError;
use super::reports::SILENCE_MAX;
use crate::base::error::Error;
use crate::node::RaftNode;

/// How long a paused leader waits after a failed transfer, because each attempt may delay writes.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(5);

/// Why a member cannot be paused or resumed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PauseError {
    /// There is no such member.
    #[error("node {0} is not a member of the cluster")]
    UnknownNode(u64),
    /// The cluster needs the node, or its version cannot be paused. The message says what to do.
    #[error("{0}")]
    Refused(String),
    /// The request could not be carried out.
    #[error(transparent)]
    Failed(#[from] Error),
}

impl From<PromoteError> for PauseError {
    fn from(error: PromoteError) -> Self {
        match error {
            PromoteError::UnknownNode(id) => Self::UnknownNode(id),
            PromoteError::Failed(error) => Self::Failed(error),
            PromoteError::NotEligible(_) => Self::Refused(error.to_string()),
        }
    }
}

impl RaftNode {
    /// Rejects pausing `id` if fewer than a majority of the voters would be serving applications.
    pub(crate) fn check_pause(&self, id: u64) -> Result<(), PauseError> {
        self.check_can_pause(id)?;
        if self.serves(id) == Some(false) { Ok(()) } else { self.check_others_serve(id) }
    }

    /// Fails if fewer than a majority of the voters serve applications without the voter `id`.
    pub(crate) fn check_others_serve(&self, id: u64) -> Result<(), PauseError> {
        let voters: BTreeSet<u64> = self.network.peers.voters().into_iter().collect();
        if !voters.contains(&id) {
            return Ok(());
        }
        let serving =
            voters.iter().filter(|voter| **voter != id && self.serves(**voter) == Some(true));
        let (serving, needed) = (serving.count(), voters.len() / 2 + 1);
        if serving >= needed {
            return Ok(());
        }
        Err(PauseError::Refused(format!(
            "pausing node {id} would leave {serving} of {} voters serving clients, but the minimum \
             is {needed}: start or resume another node first",
            voters.len()
        )))
    }

    /// Rejects members whose version would misinterpret a pause or resume request.
    pub(crate) fn check_can_pause(&self, id: u64) -> Result<(), PauseError> {
        if id == self.options.node_id {
            return Ok(());
        }
        if !self.network.peers.all().contains_key(&id) {
            return Err(PauseError::UnknownNode(id));
        }
        match self.upkeep.member_report(id) {
            Some(_) => Ok(()),
            None => Err(Error::DeadlineExceeded(format!(
                "cannot pause or resume node {id} until it has reported its status: retry shortly"
            ))
            .into()),
        }
    }

    /// Whether a member accepts application requests, or `None` if it does not respond.
    pub(crate) fn serves(&self, id: u64) -> Option<bool> {
        if id == self.options.node_id {
            return Some(!self.upkeep.plans.is_paused());
        }
        let now = self.upkeep.clock.monotonic();
        let report = self.upkeep.member_report(id);
        let report = report.filter(|report| now.saturating_sub(report.at) <= SILENCE_MAX)?;
        Some(!report.status.paused)
    }
}

/// Transfers leadership if this node is a paused leader.
pub(crate) async fn transfer_leadership_if_paused(node: Arc<RaftNode>) {
    if !node.upkeep.plans.is_paused() || !node.consensus.is_leader() {
        return;
    }
    match node.hand_over().await {
        Ok(true) => return,
        Ok(false) => {
            tracing::debug!("this paused node remains the leader: no other node is eligible")
        }
        Err(error) => {
            tracing::debug!(%error, "cannot transfer leadership from this paused node")
        }
    }
    tokio::select! {
        () = node.upkeep.stop.cancelled() => {}
        () = sleep(HAND_OVER_PAUSE) => {}
    }
}
