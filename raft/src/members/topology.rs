//! The cluster as this node sees it, for `/cluster`, the dashboard and promotions.

use std::collections::BTreeMap;

use aerodb_proto as proto;

use crate::base::time::cluster_clock::VoterClock;

/// The cluster as one node sees it.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    /// The cluster ID; empty until it is known.
    pub cluster_id: String,
    /// The Raft term.
    pub term: u64,
    /// The leader, if one is known and has a quorum.
    pub leader: Option<u64>,
    /// The revision that this node has applied.
    pub revision: u64,
    /// The cluster's feature level, as this node has applied it.
    pub feature_level: u32,
    /// Whether a majority can be reached.
    pub quorum: Quorum,
    /// All members, by id.
    pub nodes: Vec<NodeStatus>,
}

/// The health of the majority.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quorum {
    /// The number of voters.
    pub size: usize,
    /// Voters that respond and are not recovering.
    pub healthy: usize,
    /// True while a majority of the voters is healthy.
    pub ok: bool,
}

/// A member.
#[derive(Clone, Debug, Default)]
pub struct NodeStatus {
    /// Its id.
    pub id: u64,
    /// `leader`, `follower` or `learner`.
    pub role: &'static str,
    /// `healthy`, `lagging`, `recovering`, `paused`, `drained`, `unreachable`.
    pub state: &'static str,
    /// Why the process that responds at its address does not count as this member.
    pub unreachable_reason: Option<&'static str>,
    /// Its client address.
    pub http_addr: String,
    /// Its peer address.
    pub peer_addr: String,
    /// The version of its binary; empty while it is unreachable.
    pub version: String,
    /// Whether its binary is fully optimized, if it reports that.
    pub is_optimized: Option<bool>,
    /// The highest feature level that its binary supports; 0 if unknown.
    pub feature_level: u32,
    /// How far its clock is ahead of the majority's, in milliseconds. If no majority agrees, it is
    /// compared with this node's cluster time.
    pub clock_ahead_ms: Option<i64>,
    /// When its peer certificate expires, in Unix milliseconds.
    pub certificate_expires_ms: Option<u64>,
    /// When its HTTPS certificate expires, in Unix milliseconds.
    pub https_certificate_expires_ms: Option<u64>,
    /// Its zone.
    pub zone: String,
    /// Whether it is in the preferred zone and ready to lead.
    pub wants_leadership: bool,
    /// The uptime of its process, in milliseconds.
    pub uptime_ms: u64,
    /// CPU time that its process has used, microseconds.
    pub cpu_micros: u64,
    /// Resident memory of its process.
    pub memory_bytes: u64,
    /// Free space on its disk.
    pub disk_free_bytes: u64,
    /// Whether its disk has so little free space that writes are about to fail.
    pub is_disk_full: bool,
    /// Disk space used by its data.
    pub disk_used_bytes: u64,
    /// Milliseconds since this node last heard from it.
    pub last_contact_ms: Option<u64>,
    /// The last index of its log.
    pub last_index: u64,
    /// The last index at which its log is known to match the leader's; only on the leader.
    pub matched_index: Option<u64>,
    /// Last applied index.
    pub applied_index: u64,
    /// Last durably applied index.
    pub durable_index: u64,
    /// The revision that it has applied.
    pub revision: u64,
    /// How far it is behind the leader.
    pub lag: Lag,
    /// While it is not healthy, the estimated seconds until it has its snapshot or has caught up.
    /// Absent if its lag is not decreasing.
    pub catch_up_seconds: Option<f64>,
    /// Whether it is lagging, and its lag has not decreased in the last minutes.
    pub is_falling_behind: bool,
    /// Status of its files.
    pub files: FileStatus,
    /// The sent and total bytes of a snapshot being transferred to it.
    pub snapshot_transfer: Option<(u64, u64)>,
    /// Why it is recovering and which nodes it waits for; empty otherwise.
    pub recovery: String,
    /// Its repairs and scrubs.
    pub integrity: proto::IntegrityStatus,
    /// Its state digest differs from another node's, and no majority confirms it.
    pub is_diverged: bool,
    /// The settings that must be the same on all nodes but differ on this one.
    pub mismatched_settings: Vec<String>,
    /// Whether it has a Vault key.
    pub has_vault_key: bool,
}

/// Whether a node has all files that documents refer to. The user of this crate stores the files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileStatus {
    /// The node has not checked yet, or is fetching files.
    pub fetching: bool,
    /// The number of chunks that it could not fetch from any node.
    pub missing: u64,
}

/// Replication lag behind the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Lag {
    /// Log entries.
    pub entries: u64,
    /// The estimated size of those entries.
    pub bytes: u64,
    /// For how long it has been behind.
    pub seconds: f64,
    /// What it still lacks of the snapshot that it is receiving.
    pub snapshot_bytes: u64,
}

/// The lag of all members at one point in time.
#[derive(Clone, Debug)]
pub struct LagSample {
    /// Milliseconds since the epoch.
    pub time_ms: u64,
    /// By member.
    pub nodes: BTreeMap<u64, Lag>,
}

/// The status that a member reported, and when it arrived.
#[derive(Clone, Debug)]
pub(crate) struct MemberReport {
    pub(crate) status: proto::StatusResponse,
    /// On this node's monotonic clock.
    pub(crate) at: std::time::Duration,
    /// Its reported clock.
    pub(crate) clock: VoterClock,
}

/// A process that responds at a member's address but is not that member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForeignProcess {
    /// It has another cluster ID, as after a restore.
    OtherCluster,
    /// It runs on data from before the member's last move.
    FormerGeneration,
}

impl ForeignProcess {
    /// The cause and its remedy, for an operator.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::OtherCluster => {
                "the process at its address belongs to another cluster, as after a restore or \
                 recovery; choose the cluster to keep, and let the other nodes join it with empty \
                 data directories"
            }
            Self::FormerGeneration => {
                "the process at its address has data from before the node's last address change; \
                 complete `aerodb cluster readdress`, or start it with its current data directory"
            }
        }
    }
}
