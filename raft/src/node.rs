//! A running node: its parts, and what they tell together.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_engine::Engine;
use aerodb_engine::kv::KvStore;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::Raft;
use crate::applied_position::AppliedPosition;
use crate::convert;
use crate::fence::Fence;
use crate::integrity::Integrity;
use crate::leadership::Leadership;
use crate::log::LogStore;
use crate::maintenance::MaintenancePlans;
use crate::members::CertificateNames;
use crate::members::peers::Peers;
use crate::members::topology::{FileStatus, LagSample, MemberReport};
use crate::messages::Messages;
use crate::metrics::Metrics;
use crate::network::{Connector, NodeIdentity, VoteGate};
use crate::options::Options;
use crate::propose::{CommandObserver, Proposer};
use crate::read::read_index::{LeaderReads, ReadIndexClient};
use crate::read::voter_check::Voter;
use crate::runtime::Random;
use crate::runtime::process_stats::ProcessStats;
use crate::runtime::spawn::Spawner;
use crate::snapshot::transfer::{OutgoingTransfers, SnapshotReceiver};
use crate::submit::Submitter;
use crate::time::clock::Clock;
use crate::time::cluster_clock::ClusterClock;
use crate::time::lag::{CommitReports, LagClock};

/// A running node. Its fields are grouped by what they serve, so that a function can take the part
/// that it needs.
pub(crate) struct RaftNode {
    /// The options that the node was started with, and the id that it has or was given. Never
    /// changed once it runs.
    pub(crate) options: Options,
    /// Data on this node's disk.
    pub(crate) storage: NodeStorage,
    /// The other nodes.
    pub(crate) network: NodeNetwork,
    /// Raft, and the reads and writes that go through it.
    pub(crate) consensus: NodeConsensus,
    /// Time, figures and background work.
    pub(crate) upkeep: NodeUpkeep,
}

/// Data on this node's disk.
pub(crate) struct NodeStorage {
    /// The state. The state machine applies committed entries to it; reads take views of it, and
    /// the proposer decides against it.
    pub(crate) engine: Arc<Engine>,
    /// Raft's log. Raft appends and purges; upkeep measures it, to know when a snapshot is due.
    pub(crate) log: LogStore,
    /// The store that holds the log, and what this node notes about itself: its id, its cluster's,
    /// and whether it is still learning after its data was lost. The start and upkeep write that.
    pub(crate) log_db: Arc<dyn KvStore>,
    /// The last applied entry. The state machine sends it after each batch; reads wait on it until
    /// this node has what they must show.
    pub(crate) applied: watch::Receiver<AppliedPosition>,
    /// The applied revision. The state machine sends it directly, because a relaying task would
    /// wake a worker thread for every write even if no subscriber is waiting.
    pub(crate) revision: watch::Receiver<u64>,
    /// The revision of the applied catalog. The state machine sends it; index builds and the expiry
    /// of documents wait on it, so that they sleep while there is nothing to do.
    pub(crate) catalog: watch::Receiver<u64>,
    /// Whether the files that documents refer to are here. The user of this crate writes it
    /// (`Handle::note_files`); the leader asks for it before a node votes or another one goes.
    pub(crate) files: Mutex<FileStatus>,
    /// The random number that names the data folder, drawn when the folder was new. By it the
    /// leader gives one folder one id, however often it asks to join.
    pub(crate) incarnation: u64,
    /// Runs work that waits for the disk, and consensus, on threads of their own. Handed in, so
    /// that a simulation needs no threads.
    pub(crate) spawner: Arc<dyn Spawner>,
    /// Damage, repairs and scrubs. The start and the scrub write it; the status reports it.
    pub(crate) integrity: Arc<Integrity>,
    /// Set by whatever finds that this node cannot vouch for its data (A7). Requests check it, and
    /// the process waits on it, to end.
    pub(crate) fence: Fence,
}

/// The other nodes.
pub(crate) struct NodeNetwork {
    /// Opens and accepts connections. Handed in; it knows when this node's certificate expires.
    pub(crate) connector: Arc<dyn Connector>,
    /// The ids of this node and of its cluster, which every message carries. Upkeep sets the
    /// cluster's once it is known; clients are served from then on.
    pub(crate) identity: Arc<NodeIdentity>,
    /// Certificate names by node. Reconciling takes them over from `_nodes`; the peer port refuses
    /// senders that do not fit.
    pub(crate) names: CertificateNames,
    /// Members, their addresses, and clients for them. Follows Raft's membership.
    pub(crate) peers: Peers,
    /// Messages between services of different nodes. The peer port puts in what arrives; services
    /// wait for it.
    pub(crate) messages: Messages,
    /// Snapshots that are sent. Raft's network client writes their progress; the log is kept while
    /// there are any.
    pub(crate) transfers: Arc<OutgoingTransfers>,
    /// The snapshot that is received. The peer port writes it; the topology shows its progress.
    pub(crate) incoming: Arc<SnapshotReceiver>,
}

/// Raft, and the reads and writes that go through it.
pub(crate) struct NodeConsensus {
    /// This node's id, by which it knows whether it leads.
    pub(crate) node_id: u64,
    /// Raft itself. Its own task writes its metrics, from which the leader learns how far each
    /// follower is.
    pub(crate) raft: Raft,
    /// Whether this node takes votes and entries. Shut until the start has found out what the node
    /// may have forgotten; the peer port asks it.
    pub(crate) gate: Arc<VoteGate>,
    /// The leader and its term. A task that follows Raft sends it; background work of the leader
    /// waits on it, and so does a promotion.
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// This node as a voter: it says in which term it stands behind a leader. The leader asks for
    /// that to confirm its own reads, and reads of this node send it along.
    pub(crate) voter: Voter,
    /// Read indexes of this node as the leader. Other nodes' reads wait on its rounds.
    pub(crate) leader_reads: LeaderReads,
    /// Read indexes from whichever node leads. Reads of this node wait on its rounds.
    pub(crate) reads: ReadIndexClient,
    /// Decides commands while this node leads. Other nodes forward theirs to it; a promotion stops
    /// it, so that no write is lost.
    pub(crate) proposer: Proposer,
    /// Is told how long traced commands of other nodes took here. The user of this crate sets it;
    /// the peer port hands it on with each command.
    pub(crate) observer: OnceLock<CommandObserver>,
    /// Sends this node's commands to the leader, and again if an answer is lost. Requests wait on
    /// it.
    pub(crate) submitter: Submitter,
    /// Held during a promotion and during a change of the membership: each would cut the other off.
    pub(crate) promoting: tokio::sync::Mutex<()>,
    /// Held while it is decided which node may join or has to go, so that each decision sees the
    /// one before.
    pub(crate) joining: tokio::sync::Mutex<()>,
    /// True while a node whose data was lost learns what the others know. The start clears it; the
    /// voter follows it, and members see it as `recovering`.
    pub(crate) relearning: watch::Sender<bool>,
}

/// Time, figures and background work.
pub(crate) struct NodeUpkeep {
    /// This node's own clock. Handed in; ages are measured by its monotonic part.
    pub(crate) clock: Arc<dyn Clock>,
    /// The cluster's time. Upkeep compares it with the voters' clocks; documents expire by it.
    pub(crate) time: Arc<ClusterClock>,
    /// Unpredictable randomness, for ids and secrets. Handed in.
    pub(crate) random: Random,
    /// Figures for the operator. All parts write them.
    pub(crate) metrics: Arc<Metrics>,
    /// Processor time, memory and disk space of this process. Upkeep measures them; the topology
    /// shows them.
    pub(crate) process: ProcessStats,
    /// Planned work on this node. A member or an operator notes it; the program waits on it, to
    /// drain, pause or restart.
    pub(crate) plans: MaintenancePlans,
    /// The last status of each other member. Upkeep asks for it; promotions, changes of members and
    /// the topology go by it.
    pub(crate) member_reports: Mutex<BTreeMap<u64, MemberReport>>,
    /// Commit indexes reported by leaders that a majority confirmed. Upkeep notes them; they date
    /// stale reads on a follower.
    pub(crate) commit_reports: Mutex<CommitReports>,
    /// The latest time at which a majority stood behind a leader, as far as this node knows: this
    /// node, or one that has reported so. Readiness and metrics go by it.
    pub(crate) last_quorum: Mutex<Option<Duration>>,
    /// When the log reached which index. Upkeep notes it; it turns entries that are missing into
    /// time.
    pub(crate) lag_clock: Mutex<LagClock>,
    /// The lag of all members in the last hour. Upkeep adds a sample now and then; the dashboard
    /// draws it.
    pub(crate) lag_samples: Mutex<VecDeque<LagSample>>,
    /// True once this node has caught up with what the cluster had committed when it started.
    /// Upkeep sets it; the node is not ready before, and its stale reads have no age.
    pub(crate) recovered: watch::Sender<bool>,
    /// True once this node's own command gave the cluster its id and key. Upkeep sets it; the
    /// program reads it, to show the key once.
    pub(crate) named_cluster: watch::Sender<bool>,
    /// Cancelled by `Handle::shutdown`. All background work waits on it, and ends.
    pub(crate) stop: CancellationToken,
    /// When the node started, by the monotonic clock: its uptime follows from it.
    pub(crate) started: Duration,
    /// When the node started, milliseconds since the epoch: members report it.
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

    /// The entry up to which the leader knows the log of `node` to agree.
    pub(crate) fn matched(&self, node: u64) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&node)?;
        matched.as_ref().map(|id| id.index())
    }

    /// Entries that `node` is known to lack; only on the leader.
    pub(crate) fn replication_lag(&self, node: u64) -> Option<u64> {
        Some(self.last_index().saturating_sub(self.matched(node)?))
    }

    /// The end of this node's log.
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
        // One lock for both: a second one within the same expression would wait for the first.
        let (fetches_files, chunks_missing) = {
            let files = self.storage.files.lock();
            (files.fetching, files.missing)
        };
        let recovering = *self.consensus.relearning.borrow();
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
            disk_used_bytes: self.upkeep.process.disk_used_bytes(),
            revision: meta.revision,
            zone: self.options.zone.clone(),
            recovering,
            feature_level: self.options.feature_level,
            cluster_feature_level: meta.level_in_force(),
            clock_ms: self.upkeep.clock.now_ms(),
            clock_ahead_ms: self.upkeep.time.verdict().ahead_ms(),
            incarnation: self.storage.incarnation,
            certificate_expires_ms: self.network.connector.certificate_expires_ms(),
            quorum_age_ms: self.quorum_age().map(age_ms),
            reaches: self.upkeep.reachable_members().into_iter().collect(),
            removed: false,
            membership: None,
            fetches_files,
            chunks_missing,
            https_certificate_expires_ms: self.options.https_certificate_expires_ms(),
            takes_requests: self.upkeep.plans.is_serving(),
            can_pause: true,
            paused: self.upkeep.plans.is_paused(),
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

    /// Bytes of an entry of the log, on the average.
    pub(crate) fn average_entry_bytes(&self) -> u64 {
        let entries =
            self.consensus.last_index().saturating_sub(self.storage.log.first_index()) + 1;
        self.storage.log.log_bytes() / entries.max(1)
    }
}
