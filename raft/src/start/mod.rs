//! The start of a node: with its data, as a new member, as part of a new cluster, or after its data
//! was lost.

pub(crate) mod bootstrap;
pub(crate) mod deferred;
pub(crate) mod disaster_recovery;
mod error;
pub(crate) mod joining;
pub(crate) mod loss_marker;
mod relearn;
pub(crate) mod startup_status;
mod storage;
pub(crate) mod survey;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_engine::Limits;
use aerodb_engine::kv::StoreEnv;
use aerodb_proto::LogLoss;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::bootstrap::{BootstrapContext, BootstrapMode};
use self::deferred::DeferredConsensus;
pub use self::error::StartError;
use self::joining::OwnRecord;
use self::storage::OpenStorage;
use crate::Raft;
use crate::applied_position::AppliedPosition;
use crate::convert;
use crate::fence::Fence;
use crate::handle::Handle;
use crate::integrity::{self, SnapshotRequest};
use crate::leadership;
use crate::maintenance::MaintenancePlans;
use crate::members::CertificateNames;
use crate::members::peers::Peers;
use crate::messages::Messages;
use crate::metrics::Metrics;
use crate::network::{
    Connector, NetworkOptions, NodeIdentity, PeerClientFactory, PeerConnections, PeerListener,
    PeerService, VoteGate, serve,
};
use crate::node::{NodeConsensus, NodeNetwork, NodeStorage, NodeUpkeep, RaftNode};
use crate::options::Options;
use crate::peer_handler::Handler;
use crate::propose::{Proposer, ProposerContext};
use crate::read::read_index::{LeaderReads, ReadIndexClient};
use crate::read::sole_voter::SoleVoter;
use crate::read::voter_check::{Voter, VoterCheck};
use crate::runtime::Random;
use crate::runtime::process_stats::{ProcessStats, ResourceMonitor};
use crate::runtime::spawn::{Spawner, run_consensus};
use crate::state_machine::StateMachine;
use crate::submit::{SubmitWindow, Submitter};
use crate::time::clock::Clock;
use crate::time::cluster_clock::ClusterClock;
use crate::types::MemberAddresses;
use crate::upkeep;

/// Services that a node is given from outside, so that tests and the simulation can replace them.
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
    /// Figures of the machine, for the topology.
    pub machine: Arc<dyn ResourceMonitor>,
    /// Where figures go.
    pub registry: Registry,
    /// The engine's bounds.
    pub limits: Limits,
    /// Set when this node can no longer guarantee its data.
    pub fence: Fence,
}

/// Starts a node. It takes part in its cluster from then on, until [`Handle::shutdown`].
///
/// # Errors
/// When the data, the address or the options are not good.
pub async fn start(mut options: Options, services: Services) -> Result<Handle, StartError> {
    let storage = OpenStorage::open(&options, &services).await?;
    let Services { env, clock, random, connector, spawner, machine, registry, fence, .. } =
        services;
    let data_dir = options.data_dir.display().to_string();
    let data = |reason: String| StartError::Data { dir: data_dir.clone(), reason };
    let process = ProcessStats::new(machine);
    let metrics = Metrics::new(&registry).map_err(|e| StartError::Options(e.to_string()))?;
    let metrics = Arc::new(metrics);

    let own = OwnRecord::load(&*storage.log_db, &options, &random, storage.content()?)?;
    options.node_id = own.node_id();
    let cluster_id = storage.cluster_id(&own)?;
    let needs_snapshot = storage.needs_snapshot();
    let membership = storage.membership_for_recovery()?;
    let OpenStorage { engine, log, log_db, snapshots, incoming, verifier, integrity, .. } = storage;
    let mut log_here = log.clone();

    let identity = NodeIdentity::new(options.node_id, &options.peer_addr, &cluster_id)
        .with_feature_level(options.feature_level);
    identity.set_cluster_level(engine.meta().level_in_force());
    let identity = Arc::new(identity);
    let network_options = NetworkOptions::for_election(options.election_max);
    let channels =
        Arc::new(PeerConnections::new(connector.clone(), spawner.clone(), network_options.clone()));
    let peers = Peers::new(channels.clone(), identity.clone(), first_members(&options, &own));
    let network = {
        let log = log.clone();
        PeerClientFactory::new(
            identity.clone(),
            channels.clone(),
            spawner.clone(),
            Arc::new(move || log.first_index()),
        )
        .with_verifier(verifier)
    };
    let (transfers, snapshot_sender) = (network.transfers().clone(), network.clone());
    let messages = Messages::new(peers.clone(), metrics.messages_dropped.clone());

    joining::check_cluster(&options, &channels, &identity).await?;

    // The port opens before Raft runs: nodes of a new cluster ask each other for their status.
    let gate = Arc::new(VoteGate::new(false));
    let consensus = Arc::new(DeferredConsensus::default());
    disaster_recovery::form_single_node_cluster(&options, &engine, &mut log_here, &*log_db)
        .await
        .map_err(|e| data(e.to_string()))?;
    let found = aerodb_proto::StatusResponse {
        membership: membership.clone(),
        ..bootstrap::data_status(&options, &own, &log, &engine, &integrity)
    };
    let is_new = !found.initialized;
    let handler = Arc::new(Handler::new(found, identity.clone(), options.starting.clone()));
    let learned = handler.told();
    learned.note_own(membership.as_ref());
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
        options: network_options,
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

    if needs_snapshot {
        let request = SnapshotRequest {
            next_index_min: log.first_index(),
            peers: &peers,
            learned: &learned,
            identity: &identity,
            messages: &messages,
            incoming: &incoming,
            starting: &options.starting,
        };
        let sink = deferred::SnapshotSink { store: snapshots.clone(), spawner: spawner.clone() };
        consensus.set_snapshot_sink(Some(sink)).await;
        gate.set_accept_appends(true);
        let received = request.wait_for(&snapshots).await;
        gate.set_accept_appends(false);
        consensus.set_snapshot_sink(None).await;
        received?;
    }
    storage::install_newer_snapshot(&engine, &snapshots, &*spawner)
        .await
        .map_err(|e| data(e.to_string()))?;
    identity.set_cluster_level(engine.meta().level_in_force());
    let applied_id = engine.meta().applied;
    if let Some(id) = &applied_id {
        log_here.align_with_state(convert::log_id(id)).await.map_err(|e| data(e.to_string()))?;
    }
    // A power cut may leave a snapshot that is older than the applied state. If the log ends before
    // the applied index, Raft starts it behind that index.
    let first = match applied_id {
        Some(id) if log.last_log_id().is_none_or(|last| last.index() < id.index) => id.index + 1,
        _ => log.first_index(),
    };
    snapshots.forget_before(first).map_err(|e| data(e.to_string()))?;
    let begin = if own.is_joining() && is_new {
        options.node_id = joining::join(&options, &own, &*log_db, &channels, &identity).await?;
        BootstrapMode::Join
    } else {
        let context = BootstrapContext {
            options: &options,
            log_db: &*log_db,
            peers: &peers,
            learned: &learned,
            identity: &identity,
            random: &random,
            applied_term: applied_id.map_or(0, |id| id.term),
        };
        context.decide(&mut log_here).await?
    };
    let marker = loss_marker::read(&*log_db).map_err(|e| data(e.to_string()))?;
    integrity.set_log_loss(marker.map_or(LogLoss::None, |marker| marker.loss));
    if !engine.cluster_id().map_err(|e| data(e.to_string()))?.is_empty() {
        identity.set_founded();
    }

    let (applied_tx, applied) = watch::channel(AppliedPosition::of(&engine.meta()));
    let (catalog_tx, catalog) = watch::channel(engine.meta().catalog_revision);
    let machine = StateMachine {
        engine: engine.clone(),
        snapshots: snapshots.clone(),
        applied: Arc::new(applied_tx),
        catalog: Arc::new(catalog_tx),
        spawner: spawner.clone(),
        clock: clock.clone(),
        metrics: metrics.clone(),
        fence: fence.clone(),
        identity: identity.clone(),
    };
    options.starting.set_step(match begin {
        BootstrapMode::Relearn => {
            "this node may have lost log entries and is catching up from the other members"
        }
        BootstrapMode::Join => "this node is waiting for the cluster's data",
        BootstrapMode::New | BootstrapMode::Resume => {
            "this node is replaying its log and catching up with the cluster"
        }
    });
    let config = Config { enable_elect: begin != BootstrapMode::Relearn, ..raft_config(&options) };
    let config = Arc::new(config.validate().map_err(|e| StartError::Options(e.to_string()))?);
    let raft =
        run_consensus(&*spawner, Raft::new(options.node_id, config, network, log.clone(), machine))
            .await;
    let raft = raft.map_err(|e| StartError::Raft(e.to_string()))?;
    peers.attach(raft.clone());
    fence_when_it_ends(&raft, fence.clone(), stop.clone());
    consensus.set(raft.clone());

    let leadership = leadership::follow(&raft);
    let patience = options.election_max;
    let node_id = options.node_id;
    let relearning = watch::Sender::new(begin == BootstrapMode::Relearn);
    let voter = Voter { log: log.clone(), relearning: relearning.subscribe() };
    let voter_check = VoterCheck::new(node_id, raft.clone(), peers.clone());
    // Mostly others ask it, and they ask there.
    let leader_reads = {
        let (raft, sole_voter) =
            (raft.clone(), SoleVoter::new(node_id, raft.clone(), peers.clone(), log.clone()));
        run_consensus(&*spawner, async move {
            LeaderReads::start(raft, sole_voter, voter_check, patience)
        })
        .await
    };
    let reads = ReadIndexClient::start(
        node_id,
        leader_reads.clone(),
        voter.clone(),
        leadership.clone(),
        peers.clone(),
        patience * 2,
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
        fence: fence.clone(),
        metrics: metrics.clone(),
        entry_bytes_max: options.entry_bytes_max,
        entries_in_flight_min: options.entries_in_flight_min,
        entries_in_flight_max: options.entries_in_flight_max,
        intake_max: options.intake_max,
        intake_bytes_max: options.intake_bytes_max,
    });
    let window = SubmitWindow::new(options.session_window_max, options.session_window_bytes_max);
    let submitter = Submitter::new(
        node_id,
        proposer.clone(),
        leadership.clone(),
        peers.clone(),
        window,
        metrics.clone(),
    );

    let names = CertificateNames::of(&options, connector.is_ca_shared());
    let node = Arc::new(RaftNode {
        options,
        storage: NodeStorage {
            engine,
            log,
            log_db,
            applied,
            catalog,
            files: Mutex::default(),
            incarnation: own.incarnation(),
            spawner,
            integrity,
            fence,
        },
        network: NodeNetwork { connector, identity, names, peers, messages, transfers, incoming },
        consensus: NodeConsensus {
            node_id,
            raft,
            gate,
            leadership,
            voter,
            leader_reads,
            reads,
            proposer,
            observer: OnceLock::new(),
            submitter,
            promoting: tokio::sync::Mutex::default(),
            joining: tokio::sync::Mutex::default(),
            relearning,
        },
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
            commit_reports: Mutex::default(),
            last_quorum: Mutex::default(),
            lag_clock: Mutex::default(),
            lag_samples: Mutex::default(),
            recovered: watch::Sender::new(false),
            named_cluster: watch::Sender::new(false),
            stop,
        },
    });
    handler.attach(node.clone());
    bootstrap::start_participating(&node, begin, learned).await?;
    upkeep::start(&node);
    integrity::start(&node, env, snapshot_sender);
    Ok(Handle::new(node))
}

/// Raft ends by itself only when it can no longer vouch for something, also where no store of ours
/// has said so (a damaged snapshot that it was sending). A process that lives on without it would
/// be asked for ever.
fn fence_when_it_ends(raft: &Raft, fence: Fence, stop: CancellationToken) {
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

/// The members of a new cluster. Every first member writes this as the first entry of its own log,
/// so it must come out the same on all of them: it holds only what all were told alike, and no
/// node's own word about itself.
fn first_members(options: &Options, own: &OwnRecord) -> BTreeMap<u64, MemberAddresses> {
    if own.is_joining() {
        return BTreeMap::new();
    }
    let peer =
        |addr: &String| MemberAddresses { http_addr: String::new(), peer_addr: addr.clone() };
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
        // Hazard 5: the default gives a snapshot 200 ms. The transfer has its own idle timeout.
        install_snapshot_timeout: 10 * 60 * 1_000,
        // Hazard 4: snapshots are made by our own upkeep, by bytes and entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: options.log_keep_entries,
        max_payload_entries: 64,
        // Hazard 5: off by default.
        enable_pre_vote: Some(true),
        // Hazard 1: a restarted leader must not believe that it still leads.
        enable_leader_restore: Some(false),
        // A member whose data was lost starts over (see `bootstrap`): without this the leader,
        // which remembers how far its log had come, never sends it anything again.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}
