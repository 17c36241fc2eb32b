//! How a node takes part in replication.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::log::LogOptions;
use crate::start::startup_status::StartupStatus;

/// Options of a node. Times are those of openraft unless they say otherwise.
#[derive(Clone, Debug)]
pub struct Options {
    /// This node's id, 1 or more; never used again for another node. 0: the data folder knows it,
    /// or the cluster gives it.
    pub node_id: u64,
    /// Where everything is kept.
    pub data_dir: PathBuf,
    /// Where clients reach this node: host:port.
    pub http_addr: String,
    /// Where the other nodes reach this node: host:port.
    pub peer_addr: String,
    /// Where this node listens for the other nodes: host:port.
    pub listen_peer: String,
    /// The zone or rack of this node, for the topology.
    pub zone: String,
    /// This program's version, for the topology.
    pub version: String,
    /// Whether this binary is fully optimized, for the topology.
    pub is_optimized: Option<bool>,
    /// The members of a new cluster, by id: where the others reach them. This node is one of them.
    pub peers: BTreeMap<u64, String>,
    /// Members of a cluster that this node is to join, if its data folder is empty: where they are
    /// reached.
    pub join: Vec<String>,
    /// A node that joins is to stay a read replica.
    pub learner: bool,
    /// The member whose place a node that joins takes; 0: none.
    pub replaces: u64,
    /// Names in certificates of nodes that may join, where the CA signs for others, too.
    pub peer_names: Vec<String>,
    /// What nodes that join such a cluster have to show; empty: none is set.
    pub join_token: String,
    /// The secret of the first service key, for a new cluster.
    pub service_key: String,
    /// How often a leader says that it is alive.
    pub heartbeat: Duration,
    /// The shortest silence after which a follower stands for election.
    pub election_min: Duration,
    /// The longest, and the leader's lease.
    pub election_max: Duration,
    /// Bytes of the log since the last snapshot after which a new one is made.
    pub snapshot_log_bytes: u64,
    /// Entries of the log since the last snapshot after which a new one is made.
    pub snapshot_log_entries: u64,
    /// Entries kept behind a snapshot, so that a node that was away for a moment needs none.
    pub log_keep_entries: u64,
    /// Bytes of such entries at most; fewer are kept then.
    pub log_keep_bytes: u64,
    /// The bounds of the log store.
    pub log: LogOptions,
    /// Bytes of one log entry at most.
    pub entry_bytes_max: usize,
    /// Entries that the leader may always have handed to the log and not yet seen applied (see
    /// `propose/pipeline_depth.rs`).
    pub entries_in_flight_min: usize,
    /// Entries that the leader may have handed to the log and not yet seen applied, at most.
    pub entries_in_flight_max: usize,
    /// Commands that wait for the leader's decision, at most.
    pub intake_max: usize,
    /// Bytes of such commands, at most.
    pub intake_bytes_max: usize,
    /// Commands of one node without an answer, at most; fewer while the leader has too much to do.
    pub session_window_max: usize,
    /// Bytes of such commands, at most.
    pub session_window_bytes_max: usize,
    /// How far a replica may be behind, in entries, to be made the leader.
    pub promotion_lag_max: u64,
    /// How long a promotion waits for a replica that is a little behind.
    pub promotion_catch_up: Duration,
    /// Documents of one step of an index's build, at most: decided one after the other.
    pub build_step_documents_max: usize,
    /// How often all data is read and verified; zero disables scheduled scrubs.
    pub scrub_interval: Duration,
    /// The maximum rate at which a scrub reads.
    pub scrub_bytes_per_second: u64,
    /// The maximum number of repairs in an hour. A node that needs more waits.
    pub repairs_per_hour_max: u32,
    /// The highest feature level that this node says it supports. Below the program's own, a
    /// cluster stays at the older level, and the older program can still be put back.
    pub feature_level: u32,
    /// When the certificate that clients are shown expires, milliseconds since the epoch; 0: they
    /// are shown none. The program writes it, and the topology shows it.
    pub https_expires_ms: Arc<AtomicU64>,
    /// Where the node says what it is at until it takes part.
    pub starting: StartupStatus,
}

impl Options {
    /// Options with the usual times and bounds.
    pub fn new(node_id: u64, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            node_id,
            data_dir: data_dir.into(),
            http_addr: String::new(),
            peer_addr: String::new(),
            listen_peer: String::new(),
            zone: String::new(),
            version: String::new(),
            is_optimized: None,
            peers: BTreeMap::new(),
            join: Vec::new(),
            learner: false,
            replaces: 0,
            peer_names: Vec::new(),
            join_token: String::new(),
            service_key: String::new(),
            heartbeat: Duration::from_millis(200),
            election_min: Duration::from_millis(250),
            election_max: Duration::from_millis(400),
            snapshot_log_bytes: 256 << 20,
            snapshot_log_entries: 200_000,
            log_keep_entries: 20_000,
            log_keep_bytes: 256 << 20,
            log: LogOptions::default(),
            entry_bytes_max: 16 << 20,
            entries_in_flight_min: 1,
            entries_in_flight_max: 4,
            intake_max: 16_384,
            intake_bytes_max: 128 << 20,
            session_window_max: 4_096,
            session_window_bytes_max: 64 << 20,
            promotion_lag_max: 100,
            promotion_catch_up: Duration::from_secs(5),
            build_step_documents_max: 1_000,
            scrub_interval: Duration::from_secs(7 * 24 * 3_600),
            scrub_bytes_per_second: 32 << 20,
            repairs_per_hour_max: 3,
            feature_level: aerodb_proto::FEATURE_LEVEL,
            https_expires_ms: Arc::default(),
            starting: StartupStatus::default(),
        }
    }

    /// When the certificate that clients are shown expires; `None` without HTTPS.
    pub(crate) fn https_certificate_expires_ms(&self) -> Option<u64> {
        Some(self.https_expires_ms.load(Ordering::Relaxed)).filter(|expires_ms| *expires_ms > 0)
    }
}
