//! The leader reconciles Raft's membership with the desired state in `_nodes`.
//!
//! Each round reads `_nodes`, finds out which nodes are reachable and caught up, and executes the
//! one step that [`plan`] chooses. With TLS, every node also reloads the members' certificate
//! names.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use openraft::ChangeMembers;
use openraft::raft::Precondition;
use tokio::time::{Instant, sleep, timeout};

use super::names::RecordedNames;
use super::plan::{self, MembershipState, MembershipStep};
use super::record::{self, DesiredRole, MemberRecord, MemberRecords, MemberReplacement};
use super::reports::SILENCE_MAX;
use crate::base::error::Error;
use crate::base::runtime::spawn::run_blocking;
use crate::base::types::{MemberAddresses, Membership, Payload, StoredMembership, TypeConfig};
use crate::network::Lane;
use crate::node::{NodeConsensus, NodeStorage, RaftNode};

/// How often the leader checks for pending changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a joining or leaving node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long to wait for one change. After that, it continues in the background and is rechecked.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs for the node's lifetime, and changes the membership while the node leads.
pub(crate) async fn reconcile_members(node: Arc<RaftNode>) {
    loop {
        let done = node.reconcile_once().await;
        if let Err(error) = &done {
            tracing::debug!(%error, "membership change postponed");
        }
        let pause = if matches!(done, Ok(true)) { Duration::ZERO } else { CHECK_INTERVAL };
        tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            () = sleep(pause) => {}
        }
    }
}

impl RaftNode {
    /// Synchronizes certificate names and, on the leader, makes the next change. Returns false if
    /// there is none.
    async fn reconcile_once(self: &Arc<Self>) -> Result<bool, Error> {
        let has_tls = self.network.connector.certificate_expires_ms().is_some();
        if !self.consensus.is_leader() && !has_tls {
            return Ok(false);
        }
        let Some(stored) = self.network.peers.membership() else { return Ok(false) };
        // Records that are older than the membership could undo its last change.
        let applied_index = self.storage.applied.borrow().index;
        let is_applied = stored.log_id().is_none_or(|id| id.index() <= applied_index);
        let (revision, records) = self.storage.records().await?;
        if has_tls {
            self.sync_certificate_names(revision, &records, &stored).await?;
        }
        if !self.consensus.is_leader() || !is_applied {
            return Ok(false);
        }
        let addresses = self.list_uncommitted_addresses(&stored);
        if !addresses.is_empty() {
            tracing::info!(event = "members_changing", "committing the members' new addresses");
            return self.consensus.change(ChangeMembers::SetNodes(addresses), false, &stored).await;
        }
        // Nothing is requested, and no joint consensus (two voter sets) is left to finish.
        if records.is_empty() && stored.get_joint_config().len() < 2 {
            return Ok(false);
        }
        let state = MembershipState {
            leader: self.options.node_id,
            membership: stored.membership(),
            records: &records,
            up: self.find_responding_nodes(&records, &stored).await,
            ready_learners: self.find_ready_learners(&stored),
        };
        let Some(step) = plan::next(&state) else { return Ok(false) };
        let is_draining = self.drain_nodes(&step.departing_nodes(stored.membership())).await;
        if is_draining {
            return Ok(false);
        }
        tracing::info!(event = "members_changing", %step, "changing the cluster membership");
        match step {
            MembershipStep::TransferLeadership => self.hand_over().await,
            MembershipStep::Replace(id, replaced) => {
                self.record_replacement(id, replaced, (revision, &records), &stored).await
            }
            // An empty change makes openraft leave joint consensus.
            MembershipStep::FinishJointConsensus => {
                self.consensus
                    .change(ChangeMembers::AddVoterIds(BTreeSet::new()), false, &stored)
                    .await
            }
            MembershipStep::SetVoters(voters) => {
                self.consensus.begin_joint_consensus(voters, &stored).await
            }
            MembershipStep::RemoveLearner(id) => {
                self.consensus.change(ChangeMembers::RemoveNodes([id].into()), false, &stored).await
            }
            MembershipStep::AddLearner(id) => {
                let peer = records.get(&id).map(MemberRecord::peer).unwrap_or_default();
                self.consensus
                    .change(ChangeMembers::AddNodes([(id, peer)].into()), true, &stored)
                    .await
            }
        }
    }

    /// Asks the nodes being removed to drain. Returns true while any of them is still serving. The
    /// request is repeated on every call, because a node may have restarted.
    async fn drain_nodes(&self, departing_nodes: &[u64]) -> bool {
        let up = self.upkeep.reachable_members();
        let is_serving = |id: &&u64| {
            let report = self.upkeep.member_report(**id).filter(|_| up.contains(*id));
            report.is_some_and(|report| report.status.takes_requests)
        };
        let serving: Vec<u64> = departing_nodes.iter().filter(is_serving).copied().collect();
        for &id in &serving {
            let Some(mut client) = self.network.peers.client(id, Lane::Control) else { continue };
            let target = Some(self.network.peers.target(id));
            let request =
                proto::PlanRequest { target, leave: true, ..proto::PlanRequest::default() };
            if !matches!(timeout(RESPONSE_TIMEOUT, client.plan(request)).await, Ok(Ok(_))) {
                tracing::debug!(node = id, "cannot notify a node of its pending removal");
            }
        }
        !serving.is_empty()
    }

    /// Loads the recorded certificate names, and records missing ones. The leader records every
    /// member's name that it has seen; other nodes record only the leader's.
    async fn sync_certificate_names(
        &self,
        revision: u64,
        records: &MemberRecords,
        stored: &StoredMembership,
    ) -> Result<(), Error> {
        let is_gone = |id: &u64, record: &MemberRecord| {
            record.wanted == DesiredRole::Removed && stored.get_node(id).is_none()
        };
        let named = records
            .iter()
            .filter(|(id, record)| !record.certificate.is_empty() && !is_gone(id, record));
        self.network.names.set(RecordedNames {
            names: named.map(|(id, record)| (*id, record.certificate.clone())).collect(),
            removed: records
                .iter()
                .filter(|(id, record)| is_gone(id, record))
                .map(|(id, _)| *id)
                .collect(),
        });
        let leader = self.consensus.leadership.borrow().leader;
        let mut changed = MemberRecords::new();
        for (id, certificate) in self.network.names.unrecorded_names() {
            let member =
                stored.get_node(&id).filter(|_| self.consensus.is_leader() || leader == Some(id));
            let Some(peer) = member else { continue };
            let record = records
                .get(&id)
                .cloned()
                .unwrap_or_else(|| MemberRecord::new(peer, DesiredRole::Voter));
            changed.insert(id, MemberRecord { certificate, ..record });
        }
        if !changed.is_empty() {
            self.consensus.write_records(revision, None, &changed).await?;
        }
        Ok(())
    }

    /// Marks `replaced` for removal now that `id` can take over, and writes an audit log entry.
    async fn record_replacement(
        self: &Arc<Self>,
        id: u64,
        replaced: u64,
        (revision, records): (u64, &MemberRecords),
        stored: &StoredMembership,
    ) -> Result<bool, Error> {
        let mut changed = MemberRecords::new();
        if let Some(record) = records.get(&id) {
            changed.insert(id, MemberRecord { replaces: None, ..record.clone() });
        }
        let known = records.get(&replaced).cloned();
        let known = known.or_else(|| {
            Some(MemberRecord::new(stored.membership().get_node(&replaced)?, DesiredRole::Removed))
        });
        changed.insert(
            replaced,
            MemberRecord { wanted: DesiredRole::Removed, ..known.unwrap_or_default() },
        );
        let mut random = [0; 16];
        (self.upkeep.random)(&mut random);
        let now_ms = self.upkeep.clock.now_ms();
        let replacement = MemberReplacement { replaced, replaced_by: id, now_ms, random };
        let command = record::write(revision, None, &changed, Some(&replacement));
        self.consensus.submit_records(command).await
    }

    /// Transfers leadership to the most suitable voter.
    pub(crate) async fn hand_over(self: &Arc<Self>) -> Result<bool, Error> {
        let mut others = self.network.peers.voters();
        others.retain(|id| *id != self.options.node_id);
        let preferred = self.list_preferred_successors();
        let settings = self.compare_settings();
        others.sort_by_key(|id| {
            (
                !self.eligibility(*id).eligible,
                Reverse(settings.rate_fitness(*id)),
                !preferred.contains(id),
                self.consensus.replication_lag(*id),
            )
        });
        for id in others {
            match self.promote_as_leader(id, CHANGE_TIMEOUT).await {
                Ok(_) => return Ok(true),
                Err(error) => {
                    tracing::info!(%error, node = id, "cannot transfer leadership to the node")
                }
            }
        }
        Ok(false)
    }

    /// The nodes that respond, including this one. Joining nodes are probed now.
    async fn find_responding_nodes(
        &self,
        records: &MemberRecords,
        stored: &StoredMembership,
    ) -> BTreeSet<u64> {
        let mut up = self.upkeep.reachable_members();
        up.insert(self.options.node_id);
        let is_member = |id: &u64| stored.membership().get_node(id).is_some();
        for (&id, record) in records
            .iter()
            .filter(|(id, record)| record.wanted != DesiredRole::Removed && !is_member(id))
        {
            let client = self.network.peers.client_at(id, &record.peer_addr, Lane::Control);
            if self.network.peers.fetch_status(id, client, RESPONSE_TIMEOUT).await.is_some() {
                up.insert(id);
            }
        }
        up
    }

    /// Learners that are ready to vote: they have caught up, have all files, and are reachable from
    /// every running voter. The running voters must be a majority.
    fn find_ready_learners(&self, stored: &StoredMembership) -> BTreeSet<u64> {
        let voters: Vec<u64> = stored.voter_ids().collect();
        let now = self.upkeep.clock.monotonic();
        let recent_report = |id: u64| {
            self.upkeep
                .member_report(id)
                .filter(|report| now.saturating_sub(report.at) <= SILENCE_MAX)
        };
        // Each reachable voter reports whether it can reach the learner. A voter that is recovering
        // from a lost disk is ignored: it does not vote yet, and may be waiting for the node that
        // this learner is to replace.
        let reached_by = |voter: u64, id: u64| {
            if voter == self.options.node_id {
                Some(recent_report(id).is_some())
            } else {
                let report = recent_report(voter).filter(|report| !report.status.recovering);
                report.map(|report| report.status.reaches.contains(&id))
            }
        };
        let is_ready = |id: u64| {
            let caught_up = self
                .consensus
                .replication_lag(id)
                .is_some_and(|lag| lag <= self.options.promotion_lag_max);
            // After a move, the latest report may still be from the former process.
            let generation = stored.get_node(&id).map_or(0, |listed| listed.generation);
            let serves = recent_report(id).map(|report| report.status).is_some_and(|status| {
                !status.recovering && !status.fetches_files && status.generation >= generation
            });
            let reachability: Vec<bool> =
                voters.iter().filter_map(|voter| reached_by(*voter, id)).collect();
            caught_up
                && serves
                && reachability.len() > voters.len() / 2
                && reachability.iter().all(|reached| *reached)
        };
        let learners =
            stored.membership().nodes().map(|(id, _)| *id).filter(|id| !voters.contains(id));
        learners.filter(|id| is_ready(*id)).collect()
    }
}

impl NodeStorage {
    /// The `_nodes` records that this node has applied, and their revision.
    pub(super) async fn records(&self) -> Result<(u64, MemberRecords), Error> {
        let engine = self.engine.clone();
        let read = run_blocking(self.spawner.as_ref(), move || {
            let view = engine.view().map_err(|error| error.to_string())?;
            let records = record::read(&view).map_err(|error| error.to_string())?;
            Ok((view.revision(), records))
        });
        read.await.map_err(Error::Fenced)
    }

    /// Whether `id` is a former member that was removed.
    pub(crate) async fn has_removed(&self, id: u64) -> bool {
        let engine = self.engine.clone();
        let removed = run_blocking(self.spawner.as_ref(), move || {
            // Use the applied membership, because a proposed one may still be lost.
            let members = engine.membership().ok()?.membership?;
            let view = engine.view().ok()?;
            Some(!members.nodes.contains_key(&id) && record::removed(&view, id).ok()?)
        });
        removed.await.unwrap_or(false)
    }
}

impl NodeConsensus {
    /// Writes to `_nodes`. Returns `Ok(false)` on a conflict with a write after `revision`; the
    /// caller must read again.
    pub(super) async fn write_records(
        &self,
        revision: u64,
        new: Option<(u64, &MemberRecord)>,
        changed: &MemberRecords,
    ) -> Result<bool, Error> {
        self.submit_records(record::write(revision, new, changed, None)).await
    }

    /// Submits a command built by [`record::write`].
    async fn submit_records(
        &self,
        command: Result<proto::Command, aerodb_engine::prepare::Error>,
    ) -> Result<bool, Error> {
        let command = command.map_err(|error| Error::TooLarge(error.to_string()))?;
        let outcome =
            self.submitter.submit_internal(command, Instant::now() + CHANGE_TIMEOUT).await?;
        match outcome.result {
            Some(proto::outcome::Result::Refusal(refusal))
                if matches!(&*refusal.code, "already_exists" | "conflict" | "compacted") =>
            {
                Ok(false)
            }
            Some(proto::outcome::Result::Refusal(refusal)) => {
                Err(Error::DeadlineExceeded(refusal.detail))
            }
            _ => Ok(true),
        }
    }

    /// Makes one change, if the membership is still `planned_for`. With `retain`, voters that the
    /// change removes stay as learners.
    async fn change(
        &self,
        change: ChangeMembers<u64, MemberAddresses>,
        retain: bool,
        planned_for: &StoredMembership,
    ) -> Result<bool, Error> {
        let unchanged = require_unchanged(planned_for);
        self.commit_change(self.raft.change_membership_if(change, retain, [unchanged])).await
    }

    /// Commits a membership that needs majorities of both the current voters and `voters`.
    ///
    /// openraft's own changes skip it when one voter is added or removed. But `survey.rs` relies on
    /// a majority of the former voters knowing of each change.
    async fn begin_joint_consensus(
        &self,
        voters: BTreeSet<u64>,
        planned_for: &StoredMembership,
    ) -> Result<bool, Error> {
        let nodes = planned_for.nodes().map(|(id, node)| (*id, node.clone()));
        let voter_sets = vec![planned_for.voter_ids().collect(), voters];
        let joint = Membership::new(voter_sets, nodes.collect::<BTreeMap<_, _>>())
            .map_err(|error| Error::DeadlineExceeded(error.to_string()))?;
        let unchanged = require_unchanged(planned_for);
        self.commit_change(self.raft.append_membership(joint, Payload::Blank, [unchanged])).await
    }

    async fn commit_change<T>(
        &self,
        change: impl Future<Output = Result<T, impl ToString>>,
    ) -> Result<bool, Error> {
        // A membership change and a leadership transfer would interrupt each other.
        let _guard = self.promoting.lock().await;
        match timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(_)) => Ok(true),
            Ok(Err(error)) => Err(Error::DeadlineExceeded(error.to_string())),
            Err(_) => Err(Error::QuorumLost),
        }
    }
}

fn require_unchanged(membership: &StoredMembership) -> Precondition<TypeConfig> {
    Precondition::LastMembershipLogId { last_membership_log_id: *membership.log_id() }
}
