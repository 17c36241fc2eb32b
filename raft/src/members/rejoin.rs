//! The leader's side of a member's move to a new peer address.
//!
//! The process at the new address may run on a stale copy while the original is still up. Changing
//! only the address would let each of them complete a different quorum. The two are therefore
//! different members to Raft: this module raises the member's *generation* in `_nodes`, and the
//! reconciler removes the former generation before it adds the new one as a learner. The new
//! process starts Raft only after that is committed (`start/moving.rs`).
//!
//! `_nodes` is the system collection with the desired state of each member, its *record*. The
//! *reconciler* is the leader's task that changes the Raft membership to match those records.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto as proto;
use proto::rejoin_response::Result as RejoinResult;
use tonic::Status;

use super::join::{READ_TIMEOUT, unavailable};
use super::record::{DesiredRole, MemberRecord, MemberRecords};
use crate::base::fence::{REMOVED, SUPERSEDED};
use crate::base::types::{MemberAddresses, StoredMembership};
use crate::node::RaftNode;
use crate::read::fresh_view::ReadConsistency;

const CHANGING: &str = "waiting for the cluster to commit the new address";

impl RaftNode {
    /// Starts the requester's move, or reports its progress.
    ///
    /// # Errors
    /// If the same request may succeed later.
    pub(crate) async fn handle_rejoin(
        self: &Arc<Self>,
        request: &proto::RejoinRequest,
    ) -> Result<RejoinResult, Status> {
        if !self.consensus.is_leader() {
            let leader = self.consensus.leadership.borrow().leader;
            let leader = leader.and_then(|id| self.network.peers.all().remove(&id));
            return Ok(RejoinResult::LeaderAddr(leader.unwrap_or_default().peer_addr));
        }
        let _guard = self.consensus.joining.lock().await;
        self.read(ReadConsistency::Linearizable, READ_TIMEOUT).await.map_err(unavailable)?;

        // Find the member's record. A founding member may be only in the Raft membership.
        let sender = request.target.clone().unwrap_or_default();
        let id = sender.from;
        let (revision, mut records) = self.storage.records().await.map_err(unavailable)?;
        let listed = self.network.peers.all().remove(&id);
        let founder_record =
            listed.as_ref().map(|peer| MemberRecord::new(peer, DesiredRole::Voter));
        let record = match records.remove(&id).or(founder_record) {
            Some(record) if record.wanted != DesiredRole::Removed => record,
            _ => return Ok(RejoinResult::Refused(REMOVED.to_owned())),
        };

        // The incarnation identifies a data directory. If it matches, this move has already
        // started.
        let incarnation = format!("{:016x}", request.incarnation);
        if record.incarnation == incarnation && record.peer_addr == request.peer_addr {
            return Ok(self.report_move_progress(id, &record));
        }

        // Take the member's newest address from either the Raft membership or its record.
        let latest = match listed {
            Some(listed) if listed.generation >= record.generation => listed,
            _ => record.peer(),
        };

        // A process of an older generation must not displace a successor that is still running.
        if sender.generation < latest.generation
            && let Some(successor) = self.network.peers.probe_address(&latest.peer_addr).await
            && successor.node_id == id
            && successor.incarnation != request.incarnation
        {
            return Ok(RejoinResult::Refused(SUPERSEDED.to_owned()));
        }
        if let Some(obstacle) = self.find_move_obstacle(&sender, request, &records).await? {
            return Err(Status::unavailable(obstacle));
        }

        let moved = MemberRecord {
            http_addr: request.http_addr.clone(),
            peer_addr: request.peer_addr.clone(),
            incarnation,
            generation: latest.generation.max(sender.generation) + 1,
            ..record
        };
        let changed = MemberRecords::from([(id, moved)]);
        if self.consensus.write_records(revision, None, &changed).await.map_err(unavailable)? {
            tracing::info!(
                node = id,
                addr = request.peer_addr,
                "a node is moving to a new address"
            );
        }
        Ok(RejoinResult::Pending(CHANGING.to_owned()))
    }

    /// Returns the reason why the move cannot start yet, if there is one. Until it starts, the node
    /// can return to its former address.
    async fn find_move_obstacle(
        &self,
        sender: &proto::Target,
        request: &proto::RejoinRequest,
        other_records: &MemberRecords,
    ) -> Result<Option<String>, Status> {
        let level = self.storage.engine.meta().level_in_force();
        if level < proto::FEATURE_LEVEL_MIN || sender.feature_level < level {
            return Ok(Some(format!(
                "the cluster is at feature level {level}: upgrade all nodes at their former \
                 addresses first"
            )));
        }
        if let Some(other) = self.network.node_at(&request.peer_addr, request.incarnation).await? {
            return Ok(Some(format!(
                "another process responds at the new address as node {other}: set a unique address \
                 with --advertise-peer"
            )));
        }
        // Running voters leave one at a time, so that writes keep their redundancy.
        let members = self.network.peers.all();
        let voters = self.network.peers.voters();
        let unfinished = other_records.iter().find(|(id, record)| {
            let has_arrived = voters.contains(id)
                && members.get(id).is_some_and(|listed| listed.generation >= record.generation);
            record.wanted == DesiredRole::Voter && record.generation > 0 && !has_arrived
        });

        // A voter that no longer responds at its old address (`serves` is `None`) need not wait.
        if let Some((other, _)) = unfinished
            && voters.contains(&sender.from)
            && self.serves(sender.from).is_some()
        {
            return Ok(Some(format!("node {other} must finish its move first")));
        }
        let obstacle = self.find_removal_obstacle(sender.from);
        Ok(obstacle.map(|why| format!("its former address cannot be removed yet: {why}")))
    }

    /// Admits the node once the membership with its new generation is committed.
    fn report_move_progress(&self, id: u64, record: &MemberRecord) -> RejoinResult {
        let applied = *self.storage.applied.borrow();
        let is_committed = self.network.peers.membership().is_some_and(|stored| {
            stored.log_id().is_some_and(|entry| entry.index() <= applied.index)
                && stored.get_node(&id).is_some_and(|node| node.generation == record.generation)
        });
        if !is_committed {
            return RejoinResult::Pending(CHANGING.to_owned());
        }
        RejoinResult::Admitted(proto::RejoinAdmission {
            generation: record.generation,
            term: applied.term,
            is_voter: record.wanted == DesiredRole::Voter,
        })
    }

    /// The addresses that are in use but not in the membership yet: those that an operator has set,
    /// and that of an only voter. Committing them does not change which processes form a quorum.
    pub(super) fn list_uncommitted_addresses(
        &self,
        stored: &StoredMembership,
    ) -> BTreeMap<u64, MemberAddresses> {
        let mut changed = BTreeMap::new();
        for (&id, listed) in stored.nodes() {
            let mut current = self.network.identity.locate_member(id, listed);
            if id == self.options.node_id && stored.voter_ids().eq([id]) {
                current.peer_addr.clone_from(&self.options.peer_addr);
            }
            if current != *listed {
                changed.insert(id, current);
            }
        }
        changed
    }

    /// Whether this node has moved and does not vote again yet. It is not ready meanwhile, because
    /// moving the next node would cost the cluster its quorum.
    pub(crate) fn is_rejoining(&self) -> bool {
        if self.storage.integrity.log_loss() == proto::LogLoss::Moved {
            return true;
        }
        let is_voter = |stored: Arc<StoredMembership>| {
            stored.get_joint_config().iter().all(|voters| voters.contains(&self.options.node_id))
        };
        self.network.rejoins_as_voter && !self.network.peers.membership().is_some_and(is_voter)
    }
}
