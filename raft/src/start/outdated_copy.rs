//! Prevents a node from becoming a second leader when it starts from an old copy of its data
//! directory, taken while it was the cluster's only voter.
//!
//! Such a directory lists its node as the only voter, so Raft would elect it at once. The node
//! therefore first asks the peer addresses that it knows. If they show that voters were added
//! later, it starts as a member that has lost the end of its log.

use std::time::Duration;

use aerodb_proto::{self as proto, LogLoss};
use futures::future::join_all;
use tokio::time::sleep;

use super::StartingNode;
use crate::base::convert;
use crate::base::start_error::StartError;
use crate::members::survey::LearnedMembership;
use crate::storage::loss_marker::{self, LossMarker};

const RETRY_DELAY: Duration = Duration::from_millis(250);

const DIVERGED: &str = "this data directory is a copy from before the cluster grew, and has run \
    alone since; export any writes that you need from it, then start the node with an empty data \
    directory and --join";

impl StartingNode {
    /// Records a loss of log entries if this directory wrongly lists itself as the only voter.
    ///
    /// # Errors
    /// If the directory has entries that the cluster cannot have.
    pub(super) async fn detect_outdated_copy(
        &self,
        learned: &LearnedMembership,
    ) -> Result<(), StartError> {
        let storage = &self.storage;
        let marker = loss_marker::read(&*storage.log_db).map_err(|e| storage.data_error(e))?;
        let applied = storage.engine.membership().map_err(|e| storage.data_error(e))?;
        // No check is needed if a loss marker says that the node has its vote, or if other voters
        // are known. The applied membership is checked first, and then the newest one in the log.
        if marker.is_some_and(|marker| marker.has_vote) || self.lists_other_voters(&applied) {
            return Ok(());
        }
        let Some(own) = storage.find_newest_membership()? else { return Ok(()) };
        if self.lists_other_voters(&own) {
            return Ok(());
        }
        let Some(change) = self.find_missed_change(&own, learned).await? else { return Ok(()) };
        let last = storage.log.last_log_id().as_ref().map(convert::log_id_proto);
        // If this log has a later term than the missed change or reaches its index, the node has
        // written entries on its own that the cluster does not have.
        if last.is_some_and(|last| last.term > change.term || last.index >= change.index) {
            return Err(StartError::Refused(DIVERGED.to_owned()));
        }
        tracing::warn!("this data directory is a copy from before the cluster grew");
        let marker = LossMarker { loss: LogLoss::Entries, has_vote: false };
        loss_marker::write(&*storage.log_db, marker).map_err(|e| storage.data_error(e))
    }

    /// Whether `stored` has a set of voters that is not just this node.
    pub(super) fn lists_other_voters(&self, stored: &proto::StoredMembership) -> bool {
        let mut configs = stored.membership.iter().flat_map(|members| &members.configs);
        configs.any(|voters| voters.ids != [self.options.node_id])
    }

    /// Asks the known peers for a membership that is newer than `own` and has other voters, and
    /// returns its log ID. It keeps asking while no member responds and a suspected voter is
    /// silent.
    async fn find_missed_change(
        &self,
        own: &proto::StoredMembership,
        learned: &LearnedMembership,
    ) -> Result<Option<proto::LogId>, StartError> {
        let contacts = self.list_contacts(Some(own));
        let suspects = self.list_suspected_voters(own);
        let position = |stored: &proto::StoredMembership| stored.log_id.map(|id| id.index);
        loop {
            let probes = contacts.iter().map(|addr| self.peers.probe_address(addr));
            let mut silent = Vec::new();
            let mut has_member_responded = false;
            for (addr, status) in contacts.iter().zip(join_all(probes).await) {
                match status {
                    // Ignore a node of another cluster.
                    Some(status) if *status.cluster_id != *self.identity.cluster_id() => {}
                    // The address leads back to this node.
                    Some(status) if status.node_id == self.options.node_id => {}
                    Some(proto::StatusResponse { membership: Some(theirs), .. }) => {
                        learned.record(Some(&theirs));
                        has_member_responded = true;
                    }
                    _ if suspects.contains(addr) => silent.push(addr.as_str()),
                    _ => {}
                }
            }
            if let Some(newest) = learned.newest()
                && position(&newest) > position(own)
                && self.lists_other_voters(&newest)
            {
                return Ok(newest.log_id);
            }
            if has_member_responded || silent.is_empty() {
                return Ok(None);
            }
            let reason = format!(
                "this node's data lists it as the only voter, but may be an old copy; waiting for \
                 {} to respond; if it is the only voter, start it without --join",
                silent.join(" or ")
            );
            if self.options.starting.set_step(&reason) {
                tracing::warn!("{reason}");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Returns the addresses in `join` that are not members according to `own`, and may therefore
    /// be voters that were added later. Returns none after a membership change or a restore,
    /// because those addresses may then belong to nodes that are gone for good.
    fn list_suspected_voters(&self, own: &proto::StoredMembership) -> Vec<String> {
        if own.log_id.is_some_and(|id| id.index > 0) {
            return Vec::new();
        }
        let mut suspects = self.options.join.clone();
        for member in own.membership.iter().flat_map(|members| members.nodes.values()) {
            suspects.retain(|addr| *addr != member.peer_addr);
        }
        suspects
    }
}
