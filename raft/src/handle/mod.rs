//! [`Handle`], the public interface of a running node: reads, writes, readiness, cluster
//! administration and shutdown.

mod applied_entries;
mod disk_use;
mod maintenance;
mod membership;
mod scrub;
mod vacuum;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::credential::Principal;
use aerodb_engine::decide::{CatalogPreview, DryRun};
use aerodb_engine::{Catalog, StateView};
use aerodb_proto as proto;
use prost::Message;
use proto::{Command, Outcome};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::base::error::Error;
use crate::base::fence::Fence;
use crate::base::time::clock::Clock;
use crate::members::promotion::{EligibilityCheck, LeaderPromotion, PromoteError, Promotion};
use crate::members::topology::{
    FileStatus, ForeignProcess, Lag, LagSample, NodeStatus, Quorum, Topology,
};
use crate::members::{health, reports};
use crate::messages::Messages;
use crate::node::RaftNode;
use crate::propose::{CommandObserver, LeaderStages};
use crate::read::fresh_view::{FreshView, ReadConsistency};
use crate::storage::collection_watches::CollectionWatch;

/// A running node. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    node: Arc<RaftNode>,
}

/// Whether this node can serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// The node has not been fenced by a fatal error.
    pub live: bool,
    /// It has finished starting.
    pub started: bool,
    /// It serves reads and writes.
    pub ready: bool,
    /// A human-readable reason why it is not ready.
    pub reason: String,
}

/// The delay between retries, such as during an election.
const RETRY_DELAY: Duration = Duration::from_millis(20);

impl Handle {
    pub(crate) fn new(node: Arc<RaftNode>) -> Self {
        Self { node }
    }

    #[cfg(test)]
    pub(crate) fn proposer(&self) -> crate::propose::Proposer {
        self.node.consensus.proposer.clone()
    }

    /// The node, for this crate.
    pub(crate) fn node(&self) -> &Arc<RaftNode> {
        &self.node
    }

    #[cfg(test)]
    pub(crate) fn downgrade(&self) -> std::sync::Weak<RaftNode> {
        Arc::downgrade(&self.node)
    }

    /// This node's id.
    pub fn node_id(&self) -> u64 {
        self.node.options.node_id
    }

    /// The members that vote, as far as this node knows.
    pub fn voters(&self) -> Vec<u64> {
        self.node.network.peers.voters()
    }

    /// The last known client addresses (`host:port`) of the members.
    pub fn client_addresses(&self) -> Vec<String> {
        let node = &self.node;
        let members = node.network.peers.all();
        let reports = node.upkeep.member_reports.lock();
        let reported_address = |id: u64| {
            if id == node.options.node_id {
                Some(&node.options.http_addr)
            } else {
                reports.get(&id).map(|report| &report.status.http_addr)
            }
        };
        members
            .into_iter()
            .map(|(id, peer)| match reported_address(id).filter(|addr| !addr.is_empty()) {
                Some(addr) => addr.clone(),
                None => peer.http_addr,
            })
            .filter(|addr| !addr.is_empty())
            .collect()
    }

    /// This node's data directory.
    pub fn data_dir(&self) -> &std::path::Path {
        &self.node.options.data_dir
    }

    /// Reports the status of this node's file content. It does not become a voter while it is
    /// fetching files.
    pub fn note_files(&self, files: FileStatus) {
        *self.node.storage.files.lock() = files;
    }

    /// The cluster's time: this node's own clock as long as the majority agrees with it.
    pub fn cluster_clock(&self) -> Arc<dyn Clock> {
        self.node.upkeep.time.clone()
    }

    /// This node's clock.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.node.upkeep.clock.clone()
    }

    /// Fills `bytes` with unpredictable random bytes.
    pub fn random(&self, bytes: &mut [u8]) {
        (self.node.upkeep.random)(bytes);
    }

    /// Whether this node leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.node.consensus.is_leader()
    }

    /// Whether this node's settings let it do the leader's work, such as sending queued requests.
    pub fn has_leader_settings(&self) -> bool {
        self.node.has_leader_settings()
    }

    /// The fence, which reports when this node can no longer trust its data.
    pub fn fence(&self) -> Fence {
        self.node.storage.fence.clone()
    }

    /// The id of the cluster; empty while it has none.
    pub fn cluster_id(&self) -> Arc<str> {
        self.node.network.identity.cluster_id()
    }

    /// The channel for messages to and from other nodes.
    pub fn messages(&self) -> Messages {
        self.node.network.messages.clone()
    }

    /// Submits `command` to the leader, and returns the outcome once a quorum has confirmed it. A
    /// leader change in the meantime is transparent.
    ///
    /// # Errors
    /// If there is no response within `timeout`. Each error says whether the command may have taken
    /// effect.
    pub async fn write(&self, command: Command, timeout: Duration) -> Result<Outcome, Error> {
        Ok(self.write_with_stages(Arc::new(command), timeout).await?.0)
    }

    /// Like [`Handle::write`], but also returns the leader's stage timings, if it has measured any.
    /// `command` is a pointer, because each nested future would otherwise hold copies of its
    /// kilobyte.
    ///
    /// # Errors
    /// As for [`Handle::write`].
    pub async fn write_with_stages(
        &self,
        command: Arc<Command>,
        timeout: Duration,
    ) -> Result<(Outcome, Option<LeaderStages>), Error> {
        self.node.check_fence()?;
        let (bytes, max) =
            (command.encoded_len(), self.node.storage.engine.limits().command_bytes_max);
        if bytes > max {
            return Err(Error::TooLarge(format!(
                "the request is too large: {bytes} bytes, but the limit is {max}"
            )));
        }
        let deadline = Instant::now() + timeout;
        let (outcome, stages) = self.node.submit_write(command, deadline).await?;
        Ok((self.fill_in_bodies(outcome, deadline).await?, stages))
    }

    /// Reports to `observer` the timings of traced commands from other nodes while this node leads.
    /// Only the first observer is kept.
    pub fn observe_commands(&self, observer: CommandObserver) {
        drop(self.node.consensus.observer.set(observer));
    }

    /// Whether this node has capacity for a write. Checked before any work is spent on a request.
    pub fn has_room(&self) -> bool {
        self.node.consensus.submitter.has_room()
    }

    /// Fills in the document bodies that the leader has omitted from a response. If a document
    /// occurs several times, its body is copied from the first occurrence. A stored response that
    /// is replayed for a retry has no bodies, so they are read from this node's state.
    async fn fill_in_bodies(
        &self,
        mut outcome: Outcome,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        if outcome.documents_mut().all(|(_, document)| !document.body.is_empty()) {
            return Ok(outcome);
        }
        let key = |collection, document: &proto::DocumentRef| {
            (collection, document.id.clone(), document.revision)
        };
        let with_body = outcome.documents_mut().filter(|(_, document)| !document.body.is_empty());
        let mut bodies: HashMap<_, _> =
            with_body.map(|(id, document)| (key(id, document), document.body.clone())).collect();
        if outcome.documents_mut().any(|(id, document)| !bodies.contains_key(&key(id, document))) {
            let revision = outcome.revision;
            self.node
                .storage
                .wait_for_applied(deadline, |now| now.revision >= revision)
                .await
                .map_err(|_| Error::OutcomeUnknown)?;
        }
        let view = self.local_view()?;
        for (id, document) in outcome.documents_mut() {
            let body = bodies.entry(key(id, document)).or_insert_with(|| {
                let collection = proto::Collection { id, ..proto::Collection::default() };
                let latest = view.get(&collection, &document.id).ok().flatten();
                let written = latest.filter(|latest| latest.revision == document.revision);
                let written = written.or_else(|| {
                    view.get_version(&collection, &document.id, document.revision).ok()?
                });
                // A version that has been compacted is returned without its body.
                written.map(|written| written.body).unwrap_or_default()
            });
            document.body.clone_from(body);
        }
        Ok(outcome)
    }

    /// A view that is as fresh as `consistency` asks.
    ///
    /// # Errors
    /// If no such view is available within `timeout`.
    pub async fn read(
        &self,
        consistency: ReadConsistency,
        timeout: Duration,
    ) -> Result<FreshView, Error> {
        let fresh = self.node.read(consistency, timeout).await?;
        // A node that started without data passes through earlier levels as it replays a log.
        let level_min = self.node.network.identity.feature_level_min();
        if fresh.view.feature_level() < level_min && fresh.view.revision() > 0 {
            return Err(Error::UpgradeUnfinished);
        }
        Ok(fresh)
    }

    /// A view of this node's current state, which may be stale.
    ///
    /// # Errors
    /// When the storage fails; the node is fenced then.
    pub fn local_view(&self) -> Result<Arc<StateView>, Error> {
        self.node.storage.local_view()
    }

    /// Reports all SQL that runs on this node to `observer`. Later calls have no effect.
    pub fn observe_sql(&self, observer: Arc<dyn aerodb_engine::sql::SqlObserver>) {
        self.node.storage.engine.observe_sql(observer);
    }

    /// Starts to compute the catalogs that a transaction's definitions would make of `view`.
    pub fn preview_catalog(&self, view: Arc<StateView>) -> CatalogPreview {
        CatalogPreview::begin(&self.node.storage.engine, view)
    }

    /// Runs `command` as `who` on `view`, and discards its writes. See [`DryRun::run`].
    ///
    /// # Errors
    /// When the storage fails.
    pub fn preview_write(
        &self,
        view: Arc<StateView>,
        command: &Command,
        who: Principal,
        (now_ms, secret): (u64, [u8; 32]),
    ) -> Result<DryRun, aerodb_engine::Error> {
        DryRun::run(&self.node.storage.engine, view, command, who, (now_ms, secret))
    }

    /// The collections, as far as this node knows.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.node.storage.engine.catalog()
    }

    /// The cluster's feature level as this node knows it (A9), which limits what a request can use.
    pub fn feature_level(&self) -> u32 {
        self.node.storage.engine.meta().level_in_force()
    }

    /// Whether external side effects, such as email, webhooks and schedules, are suspended. A
    /// restored or recovered cluster suspends them until an operator resumes them.
    pub fn are_side_effects_suspended(&self) -> bool {
        self.node.storage.engine.meta().outside_effects_held
    }

    /// The last backup of the cluster, as far as this node knows.
    ///
    /// # Errors
    /// When the storage fails; the node is fenced then.
    pub fn last_backup(&self) -> Result<Option<proto::BackupNote>, Error> {
        self.node.storage.engine.last_backup().map_err(|error| Error::Fenced(error.to_string()))
    }

    /// Watches the revision that this node has applied.
    pub fn watch_revision(&self) -> watch::Receiver<u64> {
        let mut revision = self.node.storage.revision.clone();
        revision.mark_unchanged();
        revision
    }

    /// Watches the writes that this node applies to the collection `name`.
    pub fn watch_collection(&self, name: &'static str) -> CollectionWatch {
        self.node.storage.collections.subscribe(name)
    }

    /// Whether this node can serve.
    pub fn readiness(&self) -> Readiness {
        let live = self.node.storage.fence.reason().is_none();
        let started = *self.node.upkeep.recovered.borrow();
        let starting = self.node.options.starting.text();
        let leader = self.node.consensus.leadership.borrow().leader.is_some();
        let quorum = self.node.has_quorum();
        let is_founded = self.node.network.identity.is_founded();
        let reason = match (live, started, leader, is_founded) {
            (false, ..) => "the node has stopped after a fatal storage or replication error",
            (_, false, true, _) => &*starting,
            (_, false, false, _) => &format!("{starting}; no leader is known"),
            _ if !quorum => &self.node.no_quorum_reason(),
            (.., false, _) => "no leader is known",
            (.., false) => "the cluster is being initialized",
            _ if self.node.upkeep.plans.is_leaving() => "the node is being drained for maintenance",
            _ if self.node.upkeep.plans.is_paused() => {
                "the node is paused: run `aerodb cluster resume` to resume it"
            }
            _ if self.node.is_rejoining() => "the node is rejoining the cluster at its new address",
            _ => "",
        };
        Readiness { live, started, ready: reason.is_empty(), reason: reason.to_owned() }
    }

    /// Waits until this node has caught up with what the cluster had committed when it started.
    pub async fn wait_recovered(&self) {
        let mut recovered = self.node.upkeep.recovered.subscribe();
        drop(recovered.wait_for(|recovered| *recovered).await);
    }

    /// Waits until the cluster has an identity and this node has stored it on disk. A node that
    /// lost it in a crash could follow another cluster. Returns true if this node gave the cluster
    /// its identity and service key.
    pub async fn wait_cluster_id(&self) -> bool {
        while !self.node.network.identity.is_founded() {
            sleep(RETRY_DELAY).await;
        }
        *self.node.upkeep.initialized_cluster.borrow()
    }

    /// The cluster as this node sees it.
    pub async fn topology(&self) -> Topology {
        let node = &self.node;
        reports::refresh_statuses(node).await;
        // Report no leader without a quorum, because such a leader cannot commit anything.
        let leadership = *node.consensus.leadership.borrow();
        let leader = leadership.leader.filter(|_| node.has_quorum());
        let own = node.status();
        let voters = node.network.peers.voters();
        let now = node.upkeep.clock.monotonic();
        let diverged = crate::integrity::diverged_members(node);
        let settings = node.compare_settings();
        let mut nodes = Vec::new();
        for (id, peer) in node.network.peers.all() {
            let report = node.upkeep.member_report(id);
            let is_self = id == node.options.node_id;
            let status = if is_self {
                Some(own.clone())
            } else {
                report.as_ref().map(|report| report.status.clone())
            };
            let measured_ahead_ms =
                report.as_ref().and_then(|report| node.upkeep.time.measure_ahead_ms(report.clock));
            let foreign = node.upkeep.foreign_processes.lock().get(&id).copied();
            let contact = if is_self {
                Some(Duration::ZERO)
            } else {
                report.map(|report| now.saturating_sub(report.at))
            };
            let reachable =
                foreign.is_none() && contact.is_some_and(|age| age <= reports::SILENCE_MAX);
            let status = status.unwrap_or_default();
            let lag = self.measure_lag(id, &status).await;
            let state = if reachable {
                health::classify(&status, &lag, node.options.promotion_lag_max)
            } else {
                "unreachable"
            };
            let is_behind = matches!(state, "lagging" | "recovering");
            let learner = !voters.contains(&id);
            nodes.push(NodeStatus {
                id,
                role: match (leader == Some(id), learner) {
                    (true, _) => "leader",
                    (false, true) => "learner",
                    (false, false) => "follower",
                },
                state,

                unreachable_reason: foreign.map(ForeignProcess::describe),
                http_addr: if status.http_addr.is_empty() {
                    peer.http_addr
                } else {
                    status.http_addr
                },
                peer_addr: peer.peer_addr,
                version: status.version,
                is_optimized: status.is_optimized,
                feature_level: status.feature_level,
                clock_ahead_ms: status.clock_ahead_ms.or(measured_ahead_ms),
                certificate_expires_ms: status.certificate_expires_ms,
                https_certificate_expires_ms: status.https_certificate_expires_ms,
                zone: status.zone,
                wants_leadership: status.wants_leadership,
                uptime_ms: status.uptime_ms,
                cpu_micros: status.cpu_micros,
                memory_bytes: status.memory_bytes,
                disk_free_bytes: status.disk_free_bytes,
                is_disk_full: status.is_disk_full,
                disk_used_bytes: status.disk_used_bytes,
                last_contact_ms: contact.map(|age| age.as_millis() as u64),
                last_index: status.last_log_id.map_or(0, |last| last.index),
                matched_index: if node.consensus.is_leader() {
                    node.consensus.matched(id)
                } else {
                    None
                },
                applied_index: status.applied.map_or(0, |applied| applied.index),
                durable_index: status.durable.map_or(0, |durable| durable.index),
                revision: status.revision,
                catch_up_seconds: if is_behind { node.estimate_catch_up(id, &lag) } else { None },
                is_falling_behind: state == "lagging" && node.is_falling_behind(id, &lag),
                lag,
                files: FileStatus {
                    fetching: status.fetches_files,
                    missing: status.chunks_missing,
                },
                recovery: status.recovery,
                mismatched_settings: settings.list_mismatches(id),
                has_vault_key: !status.vault_key_fingerprint.is_empty(),
                is_diverged: diverged.contains(&id),
                integrity: status.integrity.unwrap_or_default(),
                snapshot_transfer: node.find_snapshot_progress(id),
            });
        }
        let healthy = nodes
            .iter()
            .filter(|n| voters.contains(&n.id) && !["unreachable", "recovering"].contains(&n.state))
            .count();
        Topology {
            cluster_id: node.network.identity.cluster_id().to_string(),
            term: leadership.term,
            leader,
            revision: own.revision,
            feature_level: own.cluster_feature_level,
            quorum: Quorum { size: voters.len(), healthy, ok: healthy > voters.len() / 2 },
            nodes,
        }
    }

    async fn measure_lag(&self, id: u64, status: &proto::StatusResponse) -> Lag {
        let node = &self.node;
        let applied = status.applied.map_or(0, |applied| applied.index);
        let committed = node.consensus.committed_index();
        let behind = node.upkeep.lag_clock.lock().behind(node.upkeep.clock.monotonic(), applied);
        let entries = committed.saturating_sub(applied);
        let estimated_bytes = node.average_entry_bytes() * entries;
        let bytes = node
            .storage
            .log
            .bytes_between(applied + 1, committed + 1)
            .await
            .unwrap_or(estimated_bytes);
        let seconds = if entries == 0 { 0.0 } else { behind.as_secs_f64() };
        Lag { entries, bytes, seconds, snapshot_bytes: node.count_missing_snapshot_bytes(id) }
    }

    /// The replication lag samples of the last hour.
    pub fn lag(&self) -> Vec<LagSample> {
        self.node.upkeep.lag_samples.lock().iter().cloned().collect()
    }

    /// Whether `node` can be made the leader, as the leader sees it.
    ///
    /// # Errors
    /// When the leader cannot be asked.
    pub async fn promotion(&self, node: u64) -> Result<Promotion, PromoteError> {
        if !self.node.network.peers.all().contains_key(&node) {
            return Err(PromoteError::UnknownNode(node));
        }
        if self.node.consensus.is_leader() {
            return Ok(self.node.check_requested_promotion(node));
        }
        let request =
            |target| proto::PromoteRequest { target, node_id: node, timeout_ms: 1, dry_run: true };
        let response = self.send_promote_request(request, Duration::from_secs(2)).await?;
        // In a dry run, `failed` lists all checks, including those that pass.
        let checks: Vec<EligibilityCheck> =
            response.failed.into_iter().map(check_from_wire).collect();
        Ok(Promotion { eligible: checks.iter().all(|check| check.ok), checks })
    }

    /// Makes `node` the leader.
    ///
    /// # Errors
    /// If the node is not eligible, with the reasons; nothing has changed then. Also if the
    /// promotion could not be attempted.
    pub async fn promote(
        &self,
        node: u64,
        timeout: Duration,
    ) -> Result<LeaderPromotion, PromoteError> {
        if self.node.consensus.is_leader() {
            return self.node.promote_on_request(node, timeout).await;
        }
        if !self.node.network.peers.all().contains_key(&node) {
            return Err(PromoteError::UnknownNode(node));
        }
        let timeout_ms = timeout.as_millis() as u64;
        let request =
            |target| proto::PromoteRequest { target, node_id: node, timeout_ms, dry_run: false };
        let response = self.send_promote_request(request, timeout + Duration::from_secs(5)).await?;
        if !response.failed.is_empty() {
            return Err(PromoteError::NotEligible(
                response.failed.into_iter().map(check_from_wire).collect(),
            ));
        }
        Ok(LeaderPromotion {
            leader: response.leader,
            term: response.term,
            took_ms: response.took_ms,
        })
    }

    async fn send_promote_request(
        &self,
        request: impl FnOnce(Option<proto::Target>) -> proto::PromoteRequest,
        timeout: Duration,
    ) -> Result<proto::PromoteResponse, PromoteError> {
        let (mut client, target) = self.connect_to_leader().await?;
        let request = request(Some(target));
        let no_response = if request.dry_run { Error::NoLeader } else { Error::OutcomeUnknown };
        let Ok(Ok(response)) = tokio::time::timeout(timeout, client.promote(request)).await else {
            return Err(no_response.into());
        };
        match response.into_inner() {
            response if response.is_outcome_unknown => Err(Error::OutcomeUnknown.into()),
            response if response.not_leader => Err(Error::NoLeader.into()),
            response => Ok(response),
        }
    }

    /// Shuts this node down: it stops accepting requests, makes its state durable, and stops.
    pub async fn shutdown(&self) {
        self.node.upkeep.stop.cancel();
        self.node.storage.log.vote_hold().disable().await;
        if let Err(error) = self.node.storage.log.sync().await {
            tracing::warn!(%error, "cannot sync the Raft log to disk");
        }
        if let Err(error) = self.node.consensus.raft.shutdown().await {
            tracing::warn!(%error, "replication did not stop cleanly");
        }
        let engine = self.node.storage.engine.clone();
        let flushed = crate::base::runtime::spawn::run_blocking(
            self.node.storage.spawner.as_ref(),
            move || engine.flush(),
        )
        .await;
        if let Err(error) = flushed {
            tracing::warn!(%error, "cannot flush the state; it will be replayed from the Raft log");
        }
    }
}

fn check_from_wire(check: proto::PromotionCheck) -> EligibilityCheck {
    EligibilityCheck { name: check.name, ok: check.ok, detail: check.detail }
}
