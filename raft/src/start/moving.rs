//! The startup of a member whose peer address has changed.
//!
//! Its directory may be a stale copy of a node that is still running. It therefore takes no part in
//! Raft until the cluster has committed the move (`members/rejoin.rs`), and then abstains until it
//! has caught up, like a node that lost log entries.
//!
//! An *incarnation* is a random ID of a data directory. A member's *generation* rises with each
//! move, so that the cluster can reject the process at the former address.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use aerodb_proto::{self as proto, LogLoss};
use futures::future::join_all;
use openraft::storage::RaftLogStorage;
use proto::rejoin_response::Result as RejoinResult;
use tokio::time::{sleep, timeout};

use super::StartingNode;
use super::joining::{StoredNodeIdentity, describe_failure, generate_incarnation};
use crate::base::convert;
use crate::base::start_error::StartError;
use crate::base::types::Vote;
use crate::members::survey::newest_membership;
use crate::storage::loss_marker::{self, LossMarker};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A change of address that the cluster has not accepted yet.
pub(super) struct PendingMove {
    former_addr: String,
    /// The directory's new incarnation, which distinguishes it from the original and other copies.
    pub(super) incarnation: u64,
    /// The newest membership in this node's data.
    membership: Option<proto::StoredMembership>,
}

/// The outcome of asking all known members once.
enum RejoinRound {
    Admitted(proto::RejoinAdmission),
    /// The leader has accepted the move, but not committed it yet. The string describes its
    /// progress.
    Started(String),
    NotAccepted(String),
}

impl StartingNode {
    /// Compares the configured peer address with the one at which this directory is a member.
    pub(super) fn detect_move(&self) -> Result<Option<PendingMove>, StartError> {
        let mut former_addr = self.own.record().peer_addr.clone();
        if former_addr.is_empty() {
            // Earlier versions did not record the address.
            let applied =
                self.storage.engine.membership().map_err(|e| self.storage.data_error(e))?;
            let copied = self.storage.integrity.record().membership.clone();
            let members = newest_membership([copied, Some(applied)]).and_then(|it| it.membership);
            let listed =
                members.and_then(|mut members| members.nodes.remove(&self.options.node_id));
            former_addr = listed.unwrap_or_default().peer_addr;
        }
        if former_addr.is_empty() || former_addr == self.options.peer_addr {
            return Ok(None);
        }
        Ok(Some(PendingMove {
            former_addr,
            incarnation: generate_incarnation(&self.services.random),
            membership: self.storage.find_newest_membership()?,
        }))
    }

    /// Waits until this node may run at its new address.
    ///
    /// # Errors
    /// If the node was removed, or a later copy of it is running.
    pub(super) async fn complete_move(&mut self, pending: &PendingMove) -> Result<(), StartError> {
        let former_addr = &pending.former_addr;
        let new_addr = self.options.peer_addr.clone();
        let mismatch = format!(
            "the cluster expects this node at {former_addr}, but its peer address is {new_addr}"
        );
        self.options.starting.set_step(&mismatch);
        let mut contacts = self.list_contacts(pending.membership.as_ref());
        let mut has_started = false;
        let admission = loop {
            if self.is_only_voter(pending, &contacts).await {
                tracing::info!(former_addr, new_addr, "the only voter has a new peer address");
                let updated = StoredNodeIdentity::update(&*self.storage.log_db, |record| {
                    record.peer_addr = new_addr
                });
                self.own = updated.map_err(|e| self.storage.data_error(e))?;
                return Ok(());
            }
            let reason = match self.request_rejoin(pending, &mut contacts).await? {
                RejoinRound::Admitted(admission) => break admission,
                RejoinRound::Started(progress) => {
                    has_started = true;
                    progress
                }
                RejoinRound::NotAccepted(reason) => reason,
            };

            // The former address may still reach this very process, as a second DNS name would.
            if !has_started
                && let Some(found) = self.peers.probe_address(former_addr).await
                && found.incarnation == pending.incarnation
            {
                tracing::warn!(reason, "{mismatch}; both reach it, so it keeps the former for now");
                return Ok(());
            }
            if self.options.starting.set_step(&format!("{mismatch}; {reason}")) {
                tracing::warn!("{mismatch}; {reason}");
            }
            sleep(RETRY_DELAY).await;
        };
        self.store_admission(pending, admission).await.map_err(|e| self.storage.data_error(e))?;
        tracing::info!(event = "node_moved", former_addr, new_addr, "this node has moved");
        Ok(())
    }

    /// The addresses of all members, including this node's original, from its data and options.
    pub(super) fn list_contacts(
        &self,
        membership: Option<&proto::StoredMembership>,
    ) -> BTreeSet<String> {
        let mut contacts: BTreeSet<String> =
            self.options.peers.values().chain(&self.options.join).cloned().collect();
        let members = membership.into_iter().flat_map(|stored| &stored.membership);
        for (&id, node) in members.flat_map(|members| &members.nodes) {
            let listed = convert::member_addresses(node);
            contacts.insert(self.identity.locate_member(id, &listed).peer_addr);
        }
        contacts.remove(&self.options.peer_addr);
        contacts
    }

    /// Whether no other voter has to accept the move. The contacts are asked too, because the
    /// directory may have been copied before the cluster grew.
    async fn is_only_voter(&self, pending: &PendingMove, contacts: &BTreeSet<String>) -> bool {
        let lists_only_this_node =
            |stored: &proto::StoredMembership| !self.lists_other_voters(stored);
        if !pending.membership.as_ref().is_some_and(lists_only_this_node) {
            return false;
        }
        let statuses = join_all(contacts.iter().map(|addr| self.peers.probe_address(addr))).await;
        contacts.iter().zip(statuses).all(|(addr, status)| match status {
            // A node of another cluster is irrelevant. One of this cluster must know no other
            // voter.
            Some(status) => {
                *status.cluster_id != *self.identity.cluster_id()
                    || status.membership.iter().all(lists_only_this_node)
            }
            // A configured member that is down may be a voter that this directory does not know.
            None => {
                let mut configured = self.options.peers.values().chain(&self.options.join);
                *addr == pending.former_addr || !configured.any(|other| other == addr)
            }
        })
    }

    /// Sends the request to all contacts, and adds the leaders that they name to the contacts.
    async fn request_rejoin(
        &self,
        pending: &PendingMove,
        contacts: &mut BTreeSet<String>,
    ) -> Result<RejoinRound, StartError> {
        let asked = contacts.clone();
        let responses = join_all(asked.iter().map(|addr| self.send_rejoin(pending, addr))).await;
        let mut progress = None;
        let mut failures = Vec::new();
        for (addr, response) in asked.iter().zip(responses) {
            match response {
                Ok(RejoinResult::Admitted(admission)) => {
                    return Ok(RejoinRound::Admitted(admission));
                }
                Ok(RejoinResult::Refused(why)) => return Err(StartError::Refused(why)),
                Ok(RejoinResult::Pending(why)) => progress = Some(why),
                Ok(RejoinResult::LeaderAddr(leader)) => {
                    failures.push(format!("{addr}: not the leader"));
                    if !leader.is_empty() {
                        contacts.insert(leader);
                    }
                }
                Err(why) => failures.push(format!("{addr}: {why}")),
            }
        }
        if let Some(progress) = progress {
            return Ok(RejoinRound::Started(progress));
        }
        Ok(RejoinRound::NotAccepted(format!(
            "no leader has accepted the move ({}); if the unmoved voters are not a majority, stop \
             all nodes and run `aerodb cluster readdress` on each",
            failures.join("; ")
        )))
    }

    async fn send_rejoin(&self, pending: &PendingMove, addr: &str) -> Result<RejoinResult, String> {
        let request = proto::RejoinRequest {
            // The ID of the node at `addr` is unknown, so the recipient is 0.
            target: Some(self.identity.target(0)),
            incarnation: pending.incarnation,
            http_addr: self.options.http_addr.clone(),
            peer_addr: self.options.peer_addr.clone(),
        };
        match timeout(REQUEST_TIMEOUT, self.peers.client_at_address(addr).rejoin(request)).await {
            Ok(Ok(response)) => {
                response.into_inner().result.ok_or_else(|| "unknown response".to_owned())
            }
            Ok(Err(status)) => Err(describe_failure(&status, self.channels.has_certificate())),
            Err(_) => Err("no response".to_owned()),
        }
    }

    /// Makes this directory the member's new generation. The address is written last, so that a
    /// crash repeats the move.
    async fn store_admission(
        &mut self,
        pending: &PendingMove,
        admission: proto::RejoinAdmission,
    ) -> io::Result<()> {
        // Leaders of earlier terms may still count this node as its former process. Reject them by
        // advancing to the admission's term, with a vote for no real node (ID 0).
        if self.storage.log.vote().is_none_or(|vote| vote.leader_id.term < admission.term) {
            self.storage.log.save_vote(&Vote::new(admission.term, 0)).await?;
        }
        let store = &*self.storage.log_db;

        // The marker makes the node abstain until it has caught up.
        loss_marker::write(store, LossMarker { loss: LogLoss::Moved, has_vote: true })?;
        self.own = StoredNodeIdentity::update(store, |record| {
            record.peer_addr.clone_from(&self.options.peer_addr);
            record.incarnation = pending.incarnation;
            record.generation = admission.generation;
            record.rejoins_as_voter = admission.is_voter;
        })?;
        self.identity.set_generation(admission.generation);
        Ok(())
    }
}
