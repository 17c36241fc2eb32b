//! `Handle` methods that change the membership. They are idempotent, and an error other than
//! [`Error::OutcomeUnknown`] means that the request has had no effect and never will.

use std::time::Duration;

use aerodb_proto as proto;
use tokio::time::{Instant, sleep};

use super::{Handle, RETRY_DELAY};
use crate::base::error::Error;
use crate::members::MembershipError;
use crate::network::{Lane, PeerRpcClient};

/// How long the leader may take to say whether a member can be removed.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(15);

/// A change of one member's role.
#[derive(Clone, Copy)]
enum RoleChange {
    Remove,
    MakeVoter,
}

impl Handle {
    /// Removes a member. Returns false if the removal is still in progress after `timeout`.
    ///
    /// # Errors
    /// If there is no such member, the cluster needs it, or there is no quorum.
    pub async fn remove_node(&self, id: u64, timeout: Duration) -> Result<bool, MembershipError> {
        let deadline = Instant::now() + timeout;
        self.request_change(id, RoleChange::Remove, deadline).await?;
        // A removed node may never learn of its own removal.
        if id == self.node_id() {
            return Ok(false);
        }
        Ok(poll_until(deadline, || !self.node.network.peers.is_member(id)).await)
    }

    /// Makes a read replica a voter. Returns false if it is still catching up after `timeout`.
    ///
    /// # Errors
    /// If there is no such member, it does not respond, or there is no quorum.
    pub async fn make_voter(&self, id: u64, timeout: Duration) -> Result<bool, MembershipError> {
        let deadline = Instant::now() + timeout;
        self.request_change(id, RoleChange::MakeVoter, deadline).await?;
        let is_voter = || {
            self.node.network.peers.membership().is_some_and(|stored| {
                stored.get_joint_config().iter().all(|voters| voters.contains(&id))
            })
        };
        Ok(poll_until(deadline, is_voter).await)
    }

    /// Records the member's desired role, and retries during an election.
    async fn request_change(
        &self,
        id: u64,
        change: RoleChange,
        deadline: Instant,
    ) -> Result<(), MembershipError> {
        let unknown = MembershipError::Failed(Error::OutcomeUnknown);
        let mut may_take_effect = false;
        let error = loop {
            // Fail at once without a quorum. A request that waited for one could take effect after
            // its client has given up.
            if self.node.confirm_quorum_loss().await {
                break Error::QuorumLost.into();
            }
            let attempt = match change {
                RoleChange::Remove => self.request_removal(id).await,
                RoleChange::MakeVoter => self.node.mark_as_voter(id).await,
            };
            let Err(error) = attempt else { return Ok(()) };
            may_take_effect |= error == unknown;
            if !matches!(error, MembershipError::Failed(_)) || Instant::now() >= deadline {
                break error;
            }
            sleep(RETRY_DELAY).await;
        };
        Err(if may_take_effect { unknown } else { error })
    }

    /// Asks the leader once to remove a member. It returns `NoLeader` only if nothing has changed,
    /// and `OutcomeUnknown` if the removal may have been recorded.
    async fn request_removal(&self, node_id: u64) -> Result<(), MembershipError> {
        if self.node.consensus.is_leader() {
            return self.node.remove_as_leader(node_id).await;
        }
        let (mut client, target) = self.connect_to_leader().await?;
        let request = proto::RemoveNodeRequest { target: Some(target), node_id };
        let response = tokio::time::timeout(REMOVE_TIMEOUT, client.remove_node(request)).await;
        let Ok(Ok(response)) = response else { return Err(Error::OutcomeUnknown.into()) };
        let response = response.into_inner();
        if response.is_unchanged {
            Err(Error::NoLeader.into())
        } else if response.not_leader {
            Err(Error::OutcomeUnknown.into())
        } else if response.unknown {
            Err(MembershipError::UnknownNode(node_id))
        } else if response.refused.is_empty() {
            Ok(())
        } else {
            Err(MembershipError::Refused(response.refused))
        }
    }

    /// A client for the leader, if it responds, and the header for a request to it.
    pub(super) async fn connect_to_leader(&self) -> Result<(PeerRpcClient, proto::Target), Error> {
        let peers = &self.node.network.peers;
        let leader = self.node.consensus.leadership.borrow().leader.ok_or(Error::NoLeader)?;
        if !peers.is_running(leader).await {
            return Err(Error::NoLeader);
        }
        let client = peers.client(leader, Lane::Control).ok_or(Error::NoLeader)?;
        Ok((client, peers.target(leader)))
    }
}

/// Whether `is_done` becomes true before the deadline.
async fn poll_until(deadline: Instant, is_done: impl Fn() -> bool) -> bool {
    while !is_done() {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(RETRY_DELAY).await;
    }
    true
}
