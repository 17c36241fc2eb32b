//! The replication options of a node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::base::startup_status::StartupStatus;
use crate::storage::log::LogOptions;
use crate::storage::retention::ArchiveNeed;

/// Options of a node. Timeouts have the same meaning as in openraft unless noted otherwise.
#[derive(Clone, Debug)]
pub struct Options {
    /// This node's ID, which is never reused for another node. With 0, it comes from the data
    /// directory or the cluster assigns it.
    pub node_id: u64,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Where clients reach this node: host:port.
    pub http_addr: String,
    /// Where the other nodes reach this node: host:port.
    pub peer_addr: String,
    /// Where this node listens for the other nodes: host:port.
    pub listen_peer: String,
    /// The zone or rack of this node, for the topology.
    pub zone: String,
    /// Whether leadership should return to this node's zone.
    pub is_in_leader_zone: bool,
    /// Whether this node holds and grants leader leases, which assume a bounded clock drift.
    pub leader_leases: bool,
    /// This binary's version, for the topology.
    pub version: String,
    /// Whether this binary is fully optimized, for the topology.
    pub is_optimized: Option<bool>,
    /// The peer addresses of a new cluster's members, by ID, including this node.
    pub peers: BTreeMap<u64, String>,
    /// The addresses of members of a cluster to join if the data directory is empty.
    pub join: Vec<String>,
    /// Whether a joining node stays a read replica.
    pub learner: bool,
    /// The member that a joining node replaces, or 0 for none.
    pub replaces: u64,
    /// The certificate names of nodes that may join, if the CA also signs other certificates.
    pub peer_names: Vec<String>,
    /// The token that nodes must present to join such a cluster. Empty if none is set.
    pub join_token: String,
    /// The secret of the first service key, for a new cluster.
    pub service_key: String,
    /// The settings that must be the same on all nodes, by name, apart from the Vault key.
    pub shared_settings: BTreeMap<String, aerodb_proto::SharedSetting>,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election_min: Duration,
    /// The maximum election timeout. A follower also rejects other candidates for this long after
    /// its last contact with the leader.
    pub election_max: Duration,
    /// A new snapshot is taken once the log has grown by this many bytes since the last one.
    pub snapshot_log_bytes: u64,
    /// A new snapshot is taken once the log has grown by this many entries since the last one.
    pub snapshot_log_entries: u64,
    /// How far a member or the log archive may be behind and still catch up from the log. By
    /// default it follows from the sizes of the state and the disk.
    pub log_keep_bytes: Option<u64>,
    /// What the log archive needs until the first call of `Handle::set_archive_need`.
    pub archive_need: ArchiveNeed,
    /// The limits of the log store.
    pub log: LogOptions,
    /// The maximum size of a log entry. A larger batch is split into parts.
    pub entry_bytes_max: usize,
    /// The minimum pipeline depth: the number of entries that the leader can always have submitted
    /// but not yet applied (see `propose/pipeline_depth.rs`).
    pub entries_in_flight_min: usize,
    /// The maximum pipeline depth.
    pub entries_in_flight_max: usize,
    /// The maximum number of commands that wait for the leader's decision.
    pub intake_max: usize,
    /// The maximum total size of those commands.
    pub intake_bytes_max: usize,
    /// The maximum number of one node's commands in flight. The window shrinks while the leader is
    /// overloaded.
    pub session_window_max: usize,
    /// The maximum total size of those commands.
    pub session_window_bytes_max: usize,
    /// The maximum number of requests of interactive transactions that run on threads at once.
    /// Further ones wait, as for a lock.
    pub running_requests_max: usize,
    /// How far a replica may be behind, in entries, to be made the leader.
    pub promotion_lag_max: u64,
    /// How long a promotion waits for a replica that is a little behind.
    pub promotion_catch_up: Duration,
    /// The maximum number of documents in one batch of an index build. They are decided serially.
    pub build_batch_documents_max: usize,
    /// How often all data is read and verified; zero disables scheduled scrubs.
    pub scrub_interval: Duration,
    /// The maximum rate at which a scrub reads.
    pub scrub_bytes_per_second: u64,
    /// The maximum number of repairs in an hour. A node that needs more waits.
    pub repairs_per_hour_max: u32,
    /// The highest feature level that this node advertises. A value below the binary's own keeps
    /// the cluster at the older level, so that a downgrade remains possible.
    pub feature_level: u32,
    /// When the HTTPS certificate expires, in milliseconds since the epoch, or 0 without HTTPS. The
    /// server sets it, and the topology reports it.
    pub https_expires_ms: Arc<AtomicU64>,
    /// Where the node reports its progress during startup.
    pub starting: StartupStatus,
}

impl Options {
    /// Options with the default timeouts and limits.
    pub fn new(node_id: u64, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            node_id,
            data_dir: data_dir.into(),
            http_addr: String::new(),
            peer_addr: String::new(),
            listen_peer: String::new(),
            zone: String::new(),
            is_in_leader_zone: false,
            leader_leases: false,
            version: String::new(),
            is_optimized: None,
            peers: BTreeMap::new(),
            join: Vec::new(),
            learner: false,
            replaces: 0,
            peer_names: Vec::new(),
            join_token: String::new(),
            service_key: String::new(),
            shared_settings: BTreeMap::new(),
            heartbeat: Duration::from_millis(200),
            election_min: Duration::from_millis(250),
            election_max: Duration::from_millis(400),
            snapshot_log_bytes: 256 << 20,
            snapshot_log_entries: 200_000,
            log_keep_bytes: None,
            archive_need: ArchiveNeed::Nothing,
            log: LogOptions::default(),
            entry_bytes_max: 4 << 20,
            entries_in_flight_min: 1,
            entries_in_flight_max: 4,
            intake_max: 16_384,
            intake_bytes_max: 128 << 20,
            session_window_max: 4_096,
            session_window_bytes_max: 64 << 20,
            running_requests_max: 256,
            promotion_lag_max: 100,
            promotion_catch_up: Duration::from_secs(5),
            build_batch_documents_max: 1_000,
            scrub_interval: Duration::from_secs(7 * 24 * 3_600),
            scrub_bytes_per_second: 32 << 20,
            repairs_per_hour_max: 3,
            feature_level: aerodb_proto::FEATURE_LEVEL,
            https_expires_ms: Arc::default(),
            starting: StartupStatus::default(),
        }
    }

    /// When the HTTPS certificate expires, or `None` without HTTPS.
    pub(crate) fn https_certificate_expires_ms(&self) -> Option<u64> {
        Some(self.https_expires_ms.load(Ordering::Relaxed)).filter(|expires_ms| *expires_ms > 0)
    }
}
