//! Node startup: resuming with existing data, joining a cluster, founding one, or recovering from
//! data loss.

mod apply_backlog;
pub(crate) mod bootstrap;
pub(crate) mod deferred;
pub(crate) mod disaster_recovery;
pub(crate) mod joining;
mod moving;
mod older_data;
mod outdated_copy;
pub(crate) mod readdress;
mod relearn;
mod storage;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_engine::Limits;
use aerodb_engine::kv::StoreEnv;
use aerodb_proto::{LogLoss, StoredMembership};
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::bootstrap::{BootstrapContext, BootstrapMode};
use self::deferred::DeferredConsensus;
use self::joining::StoredNodeIdentity;
use self::moving::PendingMove;
use self::storage::OpenStorage;
use crate::base::applied_position::AppliedPosition;
use crate::base::convert;
use crate::base::fence::Fence;
use crate::base::metrics::Metrics;
use crate::base::runtime::Random;
use crate::base::runtime::process_stats::{ProcessStats, ResourceMonitor};
use crate::base::runtime::spawn::{Spawner, run_consensus};
use crate::base::start_error::StartError;
use crate::base::time::clock::Clock;
use crate::base::time::cluster_clock::ClusterClock;
use crate::base::types::MemberAddresses;
use crate::connections::{QueryDisk, SpoolDirectory};
use crate::handle::Handle;
use crate::integrity::{self, SnapshotRequest};
use crate::members::CertificateNames;
use crate::members::settings::SettingsMonitor;
use crate::members::survey::LearnedMembership;
use crate::messages::Messages;
use crate::network::peers::Peers;
use crate::network::{
    Connector, NetworkOptions, NodeIdentity, PeerClientFactory, PeerConnections, PeerListener,
    PeerService, VoteGate, serve,
};
use crate::node::maintenance::MaintenancePlans;
use crate::node::options::Options;
use crate::node::{NodeConsensus, NodeNetwork, NodeStorage, NodeUpkeep, RaftNode};
use crate::peer_handler::Handler;
use crate::propose::{Proposer, ProposerContext};
use crate::read::lease::LeaderLease;
use crate::read::read_index::{LeaderReads, ReadIndexClient};
use crate::read::sole_voter::SoleVoter;
use crate::read::voter_check::{Voter, VoterCheck};
use crate::storage::Raft;
use crate::storage::collection_watches::CollectionWatches;
use crate::storage::retention::LogRetention;
use crate::storage::state_machine::StateMachine;
use crate::submit::{SubmitWindow, Submitter};
use crate::{leadership, upkeep};

/// A node's injected dependencies, which tests and the simulation can replace.
pub struct Services {
    /// Opens stores.
    pub env: Arc<dyn StoreEnv>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Fills bytes with unpredictable randomness.
    pub random: Random,
    /// The network.
    pub connector: Arc<dyn Connector>,
    /// Threads.
    pub spawner: Arc<dyn Spawner>,
    /// Resource usage, for the topology.
    pub machine: Arc<dyn ResourceMonitor>,
    /// The metrics registry.
    pub registry: Registry,
    /// The engine's limits.
    pub limits: Limits,
    /// Set when this node can no longer trust its data.
    pub fence: Fence,
}

/// Starts a node, which participates in its cluster until [`Handle::shutdown`].
///
/// An `async fn` is compiled by the crate that polls it. The box keeps consensus in this crate,
/// which is optimized even where the binary's crate is not.
///
/// # Errors
/// If the data, the peer address or the options cannot be used.
pub fn start(
    options: Options,
    services: Services,
) -> BoxFuture<'static, Result<Handle, StartError>> {
    Box::pin(start_node(options, services))
}

async fn start_node(options: Options, services: Services) -> Result<Handle, StartError> {
    let mut starting = StartingNode::open(options, services).await?;
    joining::check_cluster(&starting.options, &starting.channels, &starting.identity).await?;
    starting.form_cluster_if_restored().await?;
    let data_level = starting.check_data_level().await?;
    let pending_move = starting.detect_move()?;
    // The port opens before Raft runs: nodes of a new cluster ask each other for their status.
    let port = starting.open_peer_port(pending_move.as_ref()).await?;
    if let Some(pending_move) = &pending_move {
        starting.complete_move(pending_move).await?;
    }
    starting.detect_outdated_copy(&port.learned).await?;
    if starting.needs_snapshot {
        starting.receive_snapshot(&port).await?;
    }
    let applied_term = starting.align_stores().await?;
    let mode = starting.choose_mode(&port, applied_term).await?;
    starting.publish_data_status()?;
    let raft = starting.start_raft(&port, mode).await?;
    let (consensus, time) = starting.start_reads_and_writes(&raft, &port, mode).await;

    let (env, snapshot_sender) = (starting.services.env.clone(), starting.network.clone());
    let node = Arc::new(starting.into_node(raft, consensus, time, port.stop));
    port.handler.attach(node.clone());
    bootstrap::start_participating(&node, mode, port.learned).await?;
    upkeep::start(&node);
    crate::connections::start(&node);
    let handle = Handle::new(node.clone());
    if let Err(error) = older_data::wait_for_supported_level(&node, data_level).await {
        handle.shutdown().await;
        return Err(error);
    }
    upkeep::start_data_tasks(&node);
    integrity::start(&node, env, snapshot_sender);
    Ok(handle)
}

/// The parts of a node that exist before Raft runs. Its methods are the steps of [`start`].
struct StartingNode {
    options: Options,
    services: Services,
    storage: OpenStorage,
    process: Arc<ProcessStats>,
    metrics: Arc<Metrics>,
    own: StoredNodeIdentity,
    /// Whether the state must be replaced by a snapshot from another member.
    needs_snapshot: bool,
    /// The newest known membership, if this node needs other members before Raft can run.
    membership: Option<StoredMembership>,
    identity: Arc<NodeIdentity>,
    network_options: NetworkOptions,
    channels: Arc<PeerConnections>,
    peers: Peers,
    network: PeerClientFactory,
    messages: Messages,
}

/// The open peer port.
struct PeerPort {
    gate: Arc<VoteGate>,
    consensus: Arc<DeferredConsensus>,
    handler: Arc<Handler>,
    learned: Arc<LearnedMembership>,
    stop: CancellationToken,
    /// Whether the node had no data when the port opened.
    is_new: bool,
}

/// Raft, and the progress of its state machine.
struct RunningRaft {
    raft: Raft,
    applied: watch::Receiver<AppliedPosition>,
    revision: watch::Receiver<u64>,
    catalog: watch::Receiver<u64>,
    collections: Arc<CollectionWatches>,
}

impl StartingNode {
    /// Opens the stores and creates the clients for other nodes.
    async fn open(mut options: Options, services: Services) -> Result<Self, StartError> {
        let storage = OpenStorage::open(&options, &services).await?;
        let Services { random, connector, spawner, machine, registry, .. } = &services;
        let metrics = Metrics::new(registry).map_err(|e| StartError::Options(e.to_string()))?;
        let metrics = Arc::new(metrics);
        let directory = SpoolDirectory::new(options.data_dir.clone(), machine.clone());
        let disk =
            QueryDisk::new(directory, storage.engine.limits().query_disk_bytes_max, registry)
                .map_err(|e| StartError::Options(e.to_string()))?;
        let process = Arc::new(ProcessStats::new(machine.clone(), disk.share_used_bytes()));
        storage.engine.set_spill_disk(Arc::new(disk));

        let own = StoredNodeIdentity::load(&*storage.log_db, &options, random, storage.content()?)?;
        options.node_id = own.node_id();
        let cluster_id = storage.cluster_id(&own)?;
        let needs_snapshot = storage.needs_snapshot();
        let membership = storage.membership_for_recovery()?;

        let identity = NodeIdentity::new(options.node_id, &options.peer_addr, &cluster_id)
            .with_feature_level(options.feature_level)
            .with_record(own.record());
        identity.set_cluster_level(storage.engine.meta().level_in_force());
        let identity = Arc::new(identity);
        let network_options = NetworkOptions::for_election(options.election_max);
        let channels = Arc::new(PeerConnections::new(
            connector.clone(),
            spawner.clone(),
            network_options.clone(),
        ));
        let peers = Peers::new(channels.clone(), identity.clone(), first_members(&options, &own));
        let retention = Arc::new(LogRetention::default());
        retention.set_archive_need(options.archive_need);
        let network =
            PeerClientFactory::new(identity.clone(), channels.clone(), spawner.clone(), retention)
                .with_verifier(storage.verifier.clone());

        let messages = Messages::new(peers.clone(), metrics.messages_dropped.clone());
        Ok(Self {
            options,
            services,
            storage,
            process,
            metrics,
            own,
            needs_snapshot,
            membership,
            identity,
            network_options,
            channels,
            peers,
            network,
            messages,
        })
    }

    /// Makes this node the only member if its data was restored or recovered.
    async fn form_cluster_if_restored(&mut self) -> Result<(), StartError> {
        let OpenStorage { engine, log, log_db, .. } = &mut self.storage;
        let formed =
            disaster_recovery::form_single_node_cluster(&self.options, engine, log, &**log_db)
                .await;
        formed.map_err(|e| self.storage.data_error(e))
    }

    /// Starts serving other nodes. Votes and entries are rejected until the gate opens.
    async fn open_peer_port(
        &self,
        pending_move: Option<&PendingMove>,
    ) -> Result<PeerPort, StartError> {
        let Self { options, own, membership, identity, .. } = self;
        let Services { connector, spawner, .. } = &self.services;
        let OpenStorage { engine, log, incoming, integrity, .. } = &self.storage;
        let gate = Arc::new(VoteGate::new(false));
        let consensus = Arc::new(DeferredConsensus::default());
        let found = aerodb_proto::StatusResponse {
            membership: membership.clone(),
            incarnation: pending_move.map_or(own.incarnation(), |pending| pending.incarnation),
            ..bootstrap::data_status(options, own, log, engine, integrity)
        };
        let is_new = !found.initialized;
        let handler = Arc::new(Handler::new(found, identity.clone(), options.starting.clone()));
        let learned = handler.learned_membership();
        learned.record_own(membership.as_ref());
        let stop = CancellationToken::new();
        let listen_failed = |e: std::io::Error| StartError::Listen {
            addr: options.peer_addr.clone(),
            reason: e.to_string(),
        };
        let listener = connector.listen(&options.listen_peer).await.map_err(listen_failed)?;
        let service = PeerService {
            identity: identity.clone(),
            gate: gate.clone(),
            consensus: consensus.clone(),
            incoming: incoming.clone(),
            handler: handler.clone(),
            refusals: Arc::default(),
            options: self.network_options.clone(),
            stop: stop.clone(),
        };
        let serving = |connections, service| async move {
            if let Err(error) = serve(connections, service).await {
                tracing::error!(%error, "the peer listener stopped");
            }
        };
        let PeerListener { accepted, accepted_other, .. } = listener;
        tokio::spawn(serving(accepted_other, service.clone()));
        spawner.consensus(Box::pin(serving(accepted, service)));
        Ok(PeerPort { gate, consensus, handler, learned, stop, is_new })
    }

    /// Waits for a snapshot from another member that is recent enough to start Raft from.
    async fn receive_snapshot(&self, port: &PeerPort) -> Result<(), StartError> {
        let PeerPort { gate, consensus, learned, .. } = port;
        let OpenStorage { snapshots, incoming, .. } = &self.storage;
        let request = SnapshotRequest {
            next_index_min: self.storage.next_index_min(),
            peers: &self.peers,
            learned,
            identity: &self.identity,
            messages: &self.messages,
            incoming,
            starting: &self.options.starting,
        };
        let sink = deferred::SnapshotSink {
            store: snapshots.clone(),
            spawner: self.services.spawner.clone(),
        };
        consensus.set_snapshot_sink(Some(sink)).await;
        gate.set_accept_appends(true);
        let received = request.wait_for(snapshots).await;
        gate.set_accept_appends(false);
        consensus.set_snapshot_sink(None).await;
        received
    }

    /// Makes the state, the log and the snapshots consistent with each other. Returns the term of
    /// the last applied entry.
    async fn align_stores(&self) -> Result<u64, StartError> {
        let OpenStorage { engine, snapshots, .. } = &self.storage;
        let mut log = self.storage.log.clone();
        self.storage.integrity.end_state_discard().map_err(|e| self.storage.data_error(e))?;
        storage::install_newer_snapshot(engine, snapshots, &*self.services.spawner)
            .await
            .map_err(|e| self.storage.data_error(e))?;
        self.identity.set_cluster_level(engine.meta().level_in_force());
        let applied_id = engine.meta().applied;
        if let Some(id) = &applied_id {
            log.align_with_state(convert::log_id(id))
                .await
                .map_err(|e| self.storage.data_error(e))?;
        }
        // Delete the snapshot if the log does not continue it without a gap. This can happen after
        // a power failure: if the log ends before the applied index, Raft restarts the log after
        // that index, while the snapshot is older.
        let first = match applied_id {
            Some(id) if log.last_log_id().is_none_or(|last| last.index() < id.index) => {
                id.index + 1
            }
            _ => log.first_index(),
        };
        snapshots.forget_before(first).map_err(|e| self.storage.data_error(e))?;
        Ok(applied_id.map_or(0, |id| id.term))
    }

    /// Joins a cluster, or decides whether to bootstrap one, resume, or *relearn*: catch up without
    /// voting after losing log entries.
    async fn choose_mode(
        &mut self,
        port: &PeerPort,
        applied_term: u64,
    ) -> Result<BootstrapMode, StartError> {
        let Self { options, own, channels, identity, peers, .. } = self;
        let log_db = &*self.storage.log_db;
        if own.is_joining() && port.is_new {
            options.node_id = joining::join(options, own, log_db, channels, identity).await?;
            return Ok(BootstrapMode::Join);
        }
        let (learned, random) = (&port.learned, &self.services.random);
        let context =
            BootstrapContext { options, log_db, peers, learned, identity, random, applied_term };
        context.decide(&mut self.storage.log).await
    }

    /// Publishes whether the log has lost entries and whether the cluster has been founded.
    fn publish_data_status(&self) -> Result<(), StartError> {
        let OpenStorage { engine, log_db, integrity, .. } = &self.storage;
        let marker =
            crate::storage::loss_marker::read(&**log_db).map_err(|e| self.storage.data_error(e))?;
        integrity.set_log_loss(marker.map_or(LogLoss::None, |marker| marker.loss));
        if !engine.cluster_id().map_err(|e| self.storage.data_error(e))?.is_empty() {
            self.identity.set_founded();
        }
        Ok(())
    }

    /// Starts Raft and connects it to the peer port.
    async fn start_raft(
        &self,
        port: &PeerPort,
        mode: BootstrapMode,
    ) -> Result<RunningRaft, StartError> {
        let Self { options, metrics, identity, peers, network, .. } = self;
        let Services { clock, spawner, fence, .. } = &self.services;
        let OpenStorage { engine, log, snapshots, .. } = &self.storage;
        let (applied_tx, applied) = watch::channel(AppliedPosition::from_meta(&engine.meta()));
        let (revision_tx, revision) = watch::channel(engine.meta().revision);
        let (catalog_tx, catalog) = watch::channel(engine.meta().catalog_version());
        let collections = Arc::new(CollectionWatches::default());
        let machine = StateMachine {
            engine: engine.clone(),
            snapshots: snapshots.clone(),
            applied: Arc::new(applied_tx),
            revision: Arc::new(revision_tx),
            catalog: Arc::new(catalog_tx),
            collections: collections.clone(),
            spawner: spawner.clone(),
            clock: clock.clone(),
            metrics: metrics.clone(),
            fence: fence.clone(),
            identity: identity.clone(),
        };
        options.starting.set_step(match mode {
            BootstrapMode::Relearn => {
                "this node may have lost log entries and is catching up from the other members"
            }
            BootstrapMode::Join => "this node is waiting for the cluster's data",
            BootstrapMode::New | BootstrapMode::Resume => {
                "this node is replaying its log and catching up with the cluster"
            }
        });
        let config =
            Config { enable_elect: mode != BootstrapMode::Relearn, ..raft_config(options) };
        let config = Arc::new(config.validate().map_err(|e| StartError::Options(e.to_string()))?);
        // The previous process may have promised a leader not to vote during its read lease. Wait
        // out that promise, even if leases are now disabled.
        let was_follower =
            log.vote().is_some_and(|it| it.committed && it.leader_id.voted_for != options.node_id);
        if was_follower || mode == BootstrapMode::Relearn {
            log.vote_hold().assume_promise();
        }
        if options.leader_leases {
            log.vote_hold().enable();
        }
        let raft = Raft::new(options.node_id, config, network.clone(), log.clone(), machine);
        let raft =
            run_consensus(&**spawner, raft).await.map_err(|e| StartError::Raft(e.to_string()))?;
        peers.attach(raft.clone());
        fence_when_raft_stops(&raft, fence.clone(), port.stop.clone());
        port.consensus.set(raft.clone(), log.clone());
        Ok(RunningRaft { raft, applied, revision, catalog, collections })
    }

    /// Starts the tasks that confirm reads, decide commands and forward them to the leader.
    async fn start_reads_and_writes(
        &self,
        running: &RunningRaft,
        port: &PeerPort,
        mode: BootstrapMode,
    ) -> (NodeConsensus, Arc<ClusterClock>) {
        let Self { options, metrics, peers, .. } = self;
        let Services { clock, spawner, fence, .. } = &self.services;
        let OpenStorage { engine, log, .. } = &self.storage;
        let RunningRaft { raft, applied, .. } = running;
        let leadership = leadership::follow(raft);
        let round_timeout = options.election_max;
        let node_id = options.node_id;
        let relearning = watch::Sender::new(mode == BootstrapMode::Relearn);
        let voter = Voter { log: log.clone(), relearning: relearning.subscribe() };
        let announced_commit = self.network.announced_commit();
        let voter_check =
            VoterCheck::new(node_id, raft.clone(), peers.clone(), log.clone(), announced_commit);
        // Runs on the consensus thread, where most of its requests arrive from other nodes.
        let leader_reads = {
            let (raft, sole_voter) =
                (raft.clone(), SoleVoter::new(node_id, raft.clone(), peers.clone(), log.clone()));
            run_consensus(&**spawner, async move {
                LeaderReads::start(raft, sole_voter, voter_check, round_timeout)
            })
            .await
        };
        let reads = ReadIndexClient::start(
            node_id,
            leader_reads.clone(),
            voter.clone(),
            leadership.clone(),
            peers.clone(),
            round_timeout * 2,
        );
        let time = Arc::new(ClusterClock::new(clock.clone()));
        let proposer = Proposer::start(ProposerContext {
            node_id,
            raft: raft.clone(),
            engine: engine.clone(),
            clock: time.clone(),
            leadership: leadership.clone(),
            applied: applied.clone(),
            reads: leader_reads.clone(),
            spawner: spawner.clone(),
            fence: fence.clone(),
            metrics: metrics.clone(),
            random: self.services.random.clone(),
            entry_bytes_max: options.entry_bytes_max,
            entries_in_flight_min: options.entries_in_flight_min,
            entries_in_flight_max: options.entries_in_flight_max,
            intake_max: options.intake_max,
            intake_bytes_max: options.intake_bytes_max,
            running_requests_max: options.running_requests_max,
        });
        let window =
            SubmitWindow::new(options.session_window_max, options.session_window_bytes_max);
        let submitter = Submitter::new(
            node_id,
            proposer.clone(),
            leadership.clone(),
            peers.clone(),
            window,
            metrics.clone(),
        );
        let consensus = NodeConsensus {
            node_id,
            raft: raft.clone(),
            gate: port.gate.clone(),
            leadership,
            voter,
            leader_reads,
            reads,
            awaited_commit: self.network.awaited_commit.clone(),
            lease: LeaderLease::new(self.network.announced_commit()),
            proposer,
            observer: OnceLock::new(),
            submitter,
            promoting: tokio::sync::Mutex::default(),
            joining: tokio::sync::Mutex::default(),
            relearning,
        };
        (consensus, time)
    }

    fn into_node(
        self,
        running: RunningRaft,
        consensus: NodeConsensus,
        time: Arc<ClusterClock>,
        stop: CancellationToken,
    ) -> RaftNode {
        let Self { options, services, storage, process, metrics, own, .. } = self;
        let Self { identity, peers, network, messages, .. } = self;
        let Services { clock, random, connector, spawner, fence, .. } = services;
        let OpenStorage { engine, log, log_db, incoming, integrity, .. } = storage;
        let RunningRaft { applied, revision, catalog, collections, .. } = running;
        let transfers = network.transfers().clone();
        let names = CertificateNames::new(&options, connector.is_ca_shared());
        RaftNode {
            options,
            storage: NodeStorage {
                engine,
                log,
                retention: network.retention.clone(),
                log_db,
                applied,
                revision,
                catalog,
                collections,
                files: Mutex::default(),
                incarnation: own.incarnation(),
                spawner,
                integrity,
                fence,
            },
            network: NodeNetwork {
                connector,
                identity,
                rejoins_as_voter: own.record().rejoins_as_voter,
                names,
                peers,
                messages,
                transfers,
                incoming,
            },
            consensus,
            upkeep: NodeUpkeep {
                started: clock.monotonic(),
                started_ms: clock.now_ms(),
                clock,
                time,
                random,
                metrics,
                process,
                plans: MaintenancePlans::default(),
                member_reports: Mutex::default(),
                foreign_processes: Mutex::default(),
                settings: SettingsMonitor::default(),
                commit_reports: Mutex::default(),
                last_quorum: Mutex::default(),
                commit_stall: Mutex::default(),
                lag_clock: Mutex::default(),
                lag_samples: Mutex::default(),
                recovered: watch::Sender::new(false),
                initialized_cluster: watch::Sender::new(false),
                stop,
            },
        }
    }
}

/// Fences the node if Raft stops by itself. That happens only on fatal errors, including those that
/// no store reported, such as a damaged snapshot that it was sending. Otherwise the process would
/// keep receiving requests that it can never serve.
fn fence_when_raft_stops(raft: &Raft, fence: Fence, stop: CancellationToken) {
    let mut metrics = raft.server_metrics();
    tokio::spawn(async move {
        while metrics.changed().await.is_ok() {}
        if !stop.is_cancelled() {
            fence.fence(
                "replication stopped unexpectedly; see the preceding log entries for the cause",
            );
        }
    });
}

/// The members of a new cluster. Every founder writes them as the first entry of its own log, so
/// the result must be identical on all of them. It therefore uses only the shared configuration,
/// and nothing that a node knows only about itself.
fn first_members(options: &Options, own: &StoredNodeIdentity) -> BTreeMap<u64, MemberAddresses> {
    if own.is_joining() {
        return BTreeMap::new();
    }
    let peer =
        |addr: &String| MemberAddresses { peer_addr: addr.clone(), ..MemberAddresses::default() };
    let mut members: BTreeMap<u64, MemberAddresses> =
        options.peers.iter().map(|(id, addr)| (*id, peer(addr))).collect();
    members.entry(options.node_id).or_insert_with(|| peer(&options.peer_addr));
    members
}

fn raft_config(options: &Options) -> Config {
    let ms = |duration: Duration| duration.as_millis() as u64;
    Config {
        cluster_name: "aerodb".to_owned(),
        heartbeat_interval: ms(options.heartbeat),
        election_timeout_min: ms(options.election_min),
        election_timeout_max: ms(options.election_max),
        // The default is only 200 ms, which is too short to transfer a snapshot. The transfer has
        // its own idle timeout.
        install_snapshot_timeout: 10 * 60 * 1_000,
        // Upkeep triggers snapshots itself, by bytes and entries, to bound the size of the log.
        snapshot_policy: SnapshotPolicy::Never,
        // Upkeep also decides what to purge, so a new snapshot must not purge anything.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 64,
        // Off by default. It keeps a node that cannot win an election from disrupting the leader.
        enable_pre_vote: Some(true),
        // A restarted leader must not assume that it still leads, or it could serve stale reads.
        enable_leader_restore: Some(false),
        // A member that lost its data starts over (see `bootstrap`). Without this, the leader would
        // keep its old match index and never send it anything again.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}
