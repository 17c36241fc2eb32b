//! The components of a running node, and the status derived from them.

pub(crate) mod maintenance;
pub(crate) mod options;
pub(crate) mod quorum;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_engine::Engine;
use aerodb_engine::kv::KvStore;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use tokio::time::interval;
use tokio_util::sync::CancellationToken;

use crate::base::applied_position::AppliedPosition;
use crate::base::convert;
use crate::base::fence::Fence;
use crate::base::metrics::Metrics;
use crate::base::runtime::Random;
use crate::base::runtime::process_stats::ProcessStats;
use crate::base::runtime::spawn::Spawner;
use crate::base::time::clock::Clock;
use crate::base::time::cluster_clock::ClusterClock;
use crate::base::time::lag::{CommitReports, LagClock};
use crate::integrity::Integrity;
use crate::leadership::Leadership;
use crate::members::CertificateNames;
use crate::members::settings::SettingsMonitor;
use crate::members::topology::{FileStatus, ForeignProcess, LagSample, MemberReport};
use crate::messages::Messages;
use crate::network::peers::Peers;
use crate::network::{AwaitedCommit, Connector, NodeIdentity, VoteGate};
use crate::propose::{CommandObserver, Proposer};
use crate::read::lease::LeaderLease;
use crate::read::read_index::{LeaderReads, ReadIndexClient};
use crate::read::voter_check::Voter;
use crate::storage::Raft;
use crate::storage::collection_watches::CollectionWatches;
use crate::storage::log::LogStore;
use crate::storage::retention::{ArchiveNeed, LogRetention};
use crate::storage::snapshot::transfer::{OutgoingTransfers, SnapshotReceiver};
use crate::submit::Submitter;
use maintenance::MaintenancePlans;
use options::Options;

/// A running node. Its fields are grouped by purpose, so that a function can borrow only the group
/// that it needs.
pub(crate) struct RaftNode {
    /// The startup options, including the configured or assigned node ID. Immutable once the node
    /// runs.
    pub(crate) options: Options,
    /// Data on this node's disk.
    pub(crate) storage: NodeStorage,
    /// Communication with other nodes.
    pub(crate) network: NodeNetwork,
    /// Raft, and the reads and writes that go through it.
    pub(crate) consensus: NodeConsensus,
    /// Time, metrics and background tasks.
    pub(crate) upkeep: NodeUpkeep,
}

/// Data on this node's disk.
pub(crate) struct NodeStorage {
    /// The state. The state machine applies committed entries to it; reads take views of it, and
    /// the proposer decides against it.
    pub(crate) engine: Arc<Engine>,
    /// The Raft log. Raft appends and purges; upkeep measures its size to schedule snapshots.
    pub(crate) log: LogStore,
    /// What snapshot transfers and the log archive need of the log, and what upkeep keeps of it.
    pub(crate) retention: Arc<LogRetention>,
    /// The store that holds the log and this node's own records: its ID, the cluster ID, and
    /// whether it is recovering from data loss. Startup and upkeep write those records.
    pub(crate) log_db: Arc<dyn KvStore>,
    /// The last applied entry, published by the state machine after each batch. Reads wait on it
    /// until this node is sufficiently up to date.
    pub(crate) applied: watch::Receiver<AppliedPosition>,
    /// The applied revision. The state machine sends it directly, because a relaying task would
    /// wake a worker thread for every write even if no subscriber is waiting.
    pub(crate) revision: watch::Receiver<u64>,
    /// The version of the applied catalog, published by the state machine. Index builds and
    /// document expiry wait on it, so that they sleep while idle.
    pub(crate) catalog: watch::Receiver<u64>,
    /// The collections that tasks follow, notified by the state machine.
    pub(crate) collections: Arc<CollectionWatches>,
    /// Whether this node has the files that documents refer to. Set through `Handle::note_files`.
    /// The leader checks it before it makes a node a voter or removes another one.
    pub(crate) files: Mutex<FileStatus>,
    /// A random number that identifies the data directory, generated at its creation. The leader
    /// uses it to assign the same node ID to repeated join requests.
    pub(crate) incarnation: u64,
    /// Runs blocking disk I/O and consensus on separate threads. Injected, so that a simulation
    /// needs no threads.
    pub(crate) spawner: Arc<dyn Spawner>,
    /// Corruption, repairs and scrubs. Updated by startup and the scrub, and reported in the
    /// status.
    pub(crate) integrity: Arc<Integrity>,
    /// Set by any component that finds this node's data untrustworthy (A7). Requests check it, and
    /// the process exits once it is set.
    pub(crate) fence: Fence,
}

/// Communication with other nodes.
pub(crate) struct NodeNetwork {
    /// Opens and accepts connections, and knows when this node's certificate expires. Injected.
    pub(crate) connector: Arc<dyn Connector>,
    /// The node and cluster IDs, which every message carries. Upkeep sets the cluster ID once it is
    /// known; clients are served from then on.
    pub(crate) identity: Arc<NodeIdentity>,
    /// Whether this node was a voter when it last moved to a new address.
    pub(crate) rejoins_as_voter: bool,
    /// Certificate names by node, loaded from `_nodes` by the reconciler. The peer port rejects
    /// senders whose certificate does not match.
    pub(crate) names: CertificateNames,
    /// Members, their addresses, and clients for them. Follows Raft's membership.
    pub(crate) peers: Peers,
    /// Messages between services on different nodes. The peer port delivers them to the services'
    /// inboxes.
    pub(crate) messages: Messages,
    /// Outgoing snapshot transfers, updated by Raft's network client.
    pub(crate) transfers: Arc<OutgoingTransfers>,
    /// The incoming snapshot. The peer port writes it, and the topology shows its progress.
    pub(crate) incoming: Arc<SnapshotReceiver>,
}

/// Raft, and the reads and writes that go through it.
pub(crate) struct NodeConsensus {
    /// This node's ID, for checking whether it is the leader.
    pub(crate) node_id: u64,
    /// The openraft instance. Its metrics give the leader each follower's progress.
    pub(crate) raft: Raft,
    /// Whether the peer port accepts vote requests and entries. Closed until startup has determined
    /// what the node may have forgotten.
    pub(crate) gate: Arc<VoteGate>,
    /// The current leader and term, published by a task that watches Raft. The leader's background
    /// tasks and promotions wait on it.
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Reports the term in which this node supports a leader. The leader requests it to confirm its
    /// own reads, and this node's ReadIndex requests include it.
    pub(crate) voter: Voter,
    /// ReadIndex rounds that this node runs as the leader. Other nodes' reads wait on them.
    pub(crate) leader_reads: LeaderReads,
    /// ReadIndex rounds against the current leader. This node's reads wait on them.
    pub(crate) reads: ReadIndexClient,
    /// Replaces those rounds on the leader, if leases are enabled.
    pub(crate) lease: LeaderLease,
    /// Makes the replication streams send the commit index that a follower's read needs.
    pub(crate) awaited_commit: AwaitedCommit,
    /// Decides commands while this node leads, including those forwarded by other nodes. A
    /// promotion pauses it so that no write is lost.
    pub(crate) proposer: Proposer,
    /// Receives the timings of traced commands forwarded by other nodes. The user of this crate
    /// sets it, and the peer port attaches it to each command.
    pub(crate) observer: OnceLock<CommandObserver>,
    /// Sends this node's commands to the leader, and resends them if a response is lost.
    pub(crate) submitter: Submitter,
    /// Held during a promotion or membership change, because each would interrupt the other.
    pub(crate) promoting: tokio::sync::Mutex<()>,
    /// Serializes join and removal decisions, so that each sees the previous one.
    pub(crate) joining: tokio::sync::Mutex<()>,
    /// True while a node that lost data catches up from the others. Startup clears it, the voter
    /// watches it, and other members see it as `recovering`.
    pub(crate) relearning: watch::Sender<bool>,
}

/// Time, metrics and background tasks.
pub(crate) struct NodeUpkeep {
    /// The local clock. Injected; ages are measured in its monotonic time.
    pub(crate) clock: Arc<dyn Clock>,
    /// Cluster time, which determines document expiry. Upkeep compares it with the voters' clocks.
    pub(crate) time: Arc<ClusterClock>,
    /// Secure randomness for IDs and secrets. Injected.
    pub(crate) random: Random,
    /// Prometheus metrics, updated by all components.
    pub(crate) metrics: Arc<Metrics>,
    /// CPU time, memory and disk space of this process. Upkeep measures them for the topology.
    pub(crate) process: Arc<ProcessStats>,
    /// Maintenance requested by a member or an operator. The server waits on it to drain, pause or
    /// restart.
    pub(crate) plans: MaintenancePlans,
    /// The latest status of each other member, polled by upkeep. Used by promotions, membership
    /// changes and the topology.
    pub(crate) member_reports: Mutex<BTreeMap<u64, MemberReport>>,
    /// The members at whose addresses another process responded to the latest poll.
    pub(crate) foreign_processes: Mutex<BTreeMap<u64, ForeignProcess>>,
    /// Whether this node has the settings that the cluster needs. Upkeep compares them.
    pub(crate) settings: SettingsMonitor,
    /// Commit indexes reported by leaders with a quorum. Upkeep records them, and a follower
    /// derives the age of stale reads from them.
    pub(crate) commit_reports: Mutex<CommitReports>,
    /// The last time at which a leader had a quorum, as observed by this node or reported to it.
    /// Used by readiness and metrics.
    pub(crate) last_quorum: Mutex<Option<Duration>>,
    /// On the leader, the entry that waits for a majority.
    pub(crate) commit_stall: Mutex<Option<quorum::CommitStall>>,
    /// When the log reached each index. Upkeep records it to convert lag from entries to time.
    pub(crate) lag_clock: Mutex<LagClock>,
    /// The lag of all members over the last hour, sampled by upkeep for the dashboard.
    pub(crate) lag_samples: Mutex<VecDeque<LagSample>>,
    /// Set by upkeep once this node has applied what the cluster had committed when it started.
    /// Until then, the node is not ready and its stale reads report no age.
    pub(crate) recovered: watch::Sender<bool>,
    /// Set by upkeep if this node's own command gave the cluster its ID and key. The server then
    /// shows the key once.
    pub(crate) initialized_cluster: watch::Sender<bool>,
    /// Cancelled by `Handle::shutdown` to stop all background tasks.
    pub(crate) stop: CancellationToken,
    /// The start time on the monotonic clock, for computing uptime.
    pub(crate) started: Duration,
    /// The start time in Unix milliseconds, as reported in the status.
    pub(crate) started_ms: u64,
}

impl NodeConsensus {
    /// Time since this leader heard from `node`.
    pub(crate) fn heartbeat_age(&self, node: u64) -> Option<Duration> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let acked = (*metrics.heartbeat.as_ref()?.get(&node)?)?;
        Some(openraft_rt::Instant::elapsed(&*acked))
    }

    /// The current term and the index of the first uncommitted entry, if the log has one.
    pub(crate) fn find_uncommitted(&self) -> Option<(u64, u64)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let index = metrics.local_committed.map_or(0, |id| id.index() + 1);
        (Some(index) <= metrics.last_log_index).then_some((metrics.current_term, index))
    }

    /// The last index at which the log of `node` is known to match the leader's.
    pub(crate) fn matched(&self, node: u64) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&node)?;
        matched.as_ref().map(|id| id.index())
    }

    /// The number of entries that `node` lacks. Only available on the leader.
    pub(crate) fn replication_lag(&self, node: u64) -> Option<u64> {
        Some(self.last_index().saturating_sub(self.matched(node)?))
    }

    /// The last index of this node's log.
    pub(crate) fn last_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0)
    }

    /// The last entry that this node knows to be committed.
    pub(crate) fn committed_index(&self) -> u64 {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics
            .cluster_committed
            .as_ref()
            .or(metrics.local_committed.as_ref())
            .map_or(0, |id| id.index())
    }

    /// True when this node leads, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.leadership.borrow().leader == Some(self.node_id)
    }
}

impl RaftNode {
    /// This node's own status.
    pub(crate) fn status(&self) -> aerodb_proto::StatusResponse {
        let metrics = self.consensus.raft.metrics();
        let metrics = metrics.borrow_watched().clone();
        let meta = self.storage.engine.meta();
        let committed = metrics
            .cluster_committed
            .as_ref()
            .or(metrics.local_committed.as_ref())
            .map(convert::log_id_proto);
        let age_ms = |age: Duration| age.as_micros().div_ceil(1_000) as u64;
        // Lock once for both fields: locking twice in one expression would deadlock.
        let (fetches_files, chunks_missing) = {
            let files = self.storage.files.lock();
            (files.fetching, files.missing)
        };
        let is_relearning = *self.consensus.relearning.borrow();
        let recovering = is_relearning || self.storage.integrity.is_discarding_state();
        let headroom = self.upkeep.process.disk_headroom();
        let (snapshot_received_bytes, snapshot_total_bytes) =
            self.network.incoming.progress().unwrap_or_default();
        aerodb_proto::StatusResponse {
            group: crate::network::GROUP,
            node_id: self.options.node_id,
            cluster_id: self.network.identity.cluster_id().to_string(),
            initialized: metrics.membership_config.nodes().next().is_some(),
            vote: Some(convert::vote_proto(&metrics.vote)),
            last_log_id: self.storage.log.last_log_id().as_ref().map(convert::log_id_proto),
            // An applied entry may be acknowledged before Raft updates its own commit index.
            committed: [committed, meta.applied].into_iter().flatten().max_by_key(|id| id.index),
            applied: meta.applied,
            durable: Some(aerodb_proto::LogId {
                term: 0,
                index: self.upkeep.metrics.durable_index.get() as u64,
            }),
            version: self.options.version.clone(),
            is_optimized: self.options.is_optimized,
            http_addr: self.options.http_addr.clone(),
            peer_addr: self.options.peer_addr.clone(),
            started_ms: self.upkeep.started_ms,
            uptime_ms: (self.upkeep.clock.monotonic() - self.upkeep.started).as_millis() as u64,
            cpu_micros: self.upkeep.process.cpu_micros(),
            memory_bytes: self.upkeep.process.memory_bytes(),
            disk_free_bytes: self.upkeep.process.disk_free_bytes(),
            is_disk_full: headroom.is_nearly_full(),
            is_disk_low: headroom.is_nearly_full(),
            disk_growth_bytes: Some(headroom.growth_bytes),
            disk_deletion_bytes: headroom.deletion_bytes,
            archive_next_index: match self.storage.retention.archive_need() {
                ArchiveNeed::From(index) => index,
                ArchiveNeed::Nothing | ArchiveNeed::Unknown => 0,
            },
            disk_used_bytes: self.upkeep.process.disk_used_bytes(),
            revision: meta.revision,
            zone: self.options.zone.clone(),
            wants_leadership: self.wants_leadership(),
            recovering,
            feature_level: self.options.feature_level,
            vault_key_fingerprint: crate::members::vault_keys::compute_fingerprint(
                &self.storage.engine,
            ),
            cluster_feature_level: meta.level_in_force(),
            clock_ms: self.upkeep.clock.now_ms(),
            clock_ahead_ms: self.upkeep.time.verdict().ahead_ms(),
            incarnation: self.storage.incarnation,
            certificate_expires_ms: self.network.connector.certificate_expires_ms(),
            quorum_age_ms: self.quorum_age().map(age_ms),
            reaches: self.upkeep.reachable_members().into_iter().collect(),
            removed: false,
            generation: self.network.identity.generation(),
            requester_generation: 0,
            can_lead: self.can_lead(),
            shared_settings: self.options.shared_settings.clone(),
            decrypts_secrets: self.upkeep.settings.decrypts_secrets(),
            membership: None,
            fetches_files,
            chunks_missing,
            https_certificate_expires_ms: self.options.https_certificate_expires_ms(),
            takes_requests: self.upkeep.plans.is_serving(),
            can_pause: true,
            paused: self.upkeep.plans.is_paused(),
            is_catching_up: !*self.upkeep.recovered.borrow(),
            is_drained: self.upkeep.plans.is_leaving(),
            snapshot_total_bytes,
            snapshot_received_bytes,
            log_loss: self.storage.integrity.log_loss().into(),
            recovery: if recovering {
                self.options.starting.text().to_string()
            } else {
                String::new()
            },
            integrity: Some(self.storage.integrity.status()),
        }
    }

    /// Waits until this node has caught up since its start and may vote.
    pub(crate) async fn wait_until_caught_up(&self) {
        drop(self.upkeep.recovered.subscribe().wait_for(|recovered| *recovered).await);
        drop(self.consensus.relearning.subscribe().wait_for(|relearning| !relearning).await);
    }

    /// The average size of a log entry.
    pub(crate) fn average_entry_bytes(&self) -> u64 {
        let entries =
            self.consensus.last_index().saturating_sub(self.storage.log.first_index()) + 1;
        self.storage.log.log_bytes() / entries.max(1)
    }
}

/// Spawns a task that runs `work` once per `period` until the node stops.
pub(crate) fn spawn_periodic<F>(
    node: &Arc<RaftNode>,
    period: Duration,
    work: impl Fn(Arc<RaftNode>) -> F + Send + 'static,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let node = node.clone();
    tokio::spawn(async move {
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = node.upkeep.stop.cancelled() => return,
                _ = ticks.tick() => work(node.clone()).await,
            }
        }
    });
}
