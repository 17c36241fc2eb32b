//! Invariants.
//!
//! [`InvariantChecker`] watches every write to every disk, and so sees each vote, each entry and
//! each applied index at the moment at which it comes to be. [`canon`] replays what is committed.
//! [`oracle`] judges what clients were told.

pub mod advisory_locks;
pub mod append;
pub mod canon;
mod commit;
pub mod disk_space;
pub(crate) mod hidden_log;
pub mod hidden_writes;
pub mod large_writes;
pub mod locks;
mod log;
mod members;
pub mod model;
pub mod observed_history;
pub mod oracle;
pub mod partitions;
mod records;
pub mod references;
pub mod results;
pub mod seats;
mod snapshots;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use aerodb_engine::kv::WriteBatch;
use aerodb_proto as proto;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::store::{DiskObserver, SimStoreContent, SimStoreRole};
use crate::trace;
use canon::CommittedHistory;
use members::LoggedMemberships;

/// A place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimLogId {
    /// The index.
    pub index: u64,
    /// The term.
    pub term: u64,
}

impl From<proto::LogId> for SimLogId {
    fn from(id: proto::LogId) -> Self {
        Self { index: id.index, term: id.term }
    }
}

/// How far one node's log and state have come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SimLogPosition {
    pub(crate) purged: u64,
    pub(crate) last: u64,
    /// The number of snapshots that it has installed.
    pub(crate) installs: u64,
}

/// The invariants of the whole cluster. Shared by the disks of all nodes.
pub struct InvariantChecker {
    members: LoggedMemberships,
    violations: Vec<String>,
    nodes: BTreeMap<u64, CheckedNode>,
    /// Every entry that was ever written anywhere.
    entries: BTreeMap<SimLogId, CheckedEntry>,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// The first entry of each term.
    firsts: BTreeMap<u64, u64>,
    /// Every committed index.
    committed: BTreeMap<u64, CheckedCommit>,
    /// State after each applied index, and the first node that reported it.
    applied: BTreeMap<u64, (CheckedState, u64)>,
    /// The engine's digest of all that a node holds after an index is applied, and the first node
    /// that held it.
    digests: BTreeMap<u64, (String, u64)>,
    /// The snapshot files that fault injection has damaged: the host, and a hash of the result.
    damaged_files: BTreeSet<(u64, u64)>,
    /// The replayed committed log.
    pub canon: CommittedHistory,
    /// Observed events, which prove that a run reached the intended situations.
    pub coverage: SimCoverage,
}

/// Counts of what a run went through.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[allow(missing_docs, reason = "the names say it")]
pub struct SimCoverage {
    pub entries: u64,
    pub terms: u64,
    pub truncations: u64,
    pub purges: u64,
    pub snapshots_installed: u64,
    pub snapshots_damaged: u64,
    /// A node exited instead of sending a snapshot with a damaged block.
    pub damaged_blocks_not_sent: u64,
    /// A node exited instead of sending a snapshot with a damaged or missing file.
    pub damaged_files_not_sent: u64,
    pub logs_damaged: u64,
    pub states_damaged: u64,
    pub metadata_damaged: u64,
    pub torn_tails: u64,
    pub false_tails: u64,
    pub all_torn_at_once: u64,
    pub durable_entries_lost: u64,
    pub votes_lost: u64,
    pub states_lost: u64,
    pub repairs: u64,
    pub scrubs: u64,
    /// Replication stopped on a node that was still catching up.
    pub stopped_catching_up: u64,
    /// The next entry for a follower was purged while the stream to it was open.
    pub purged_under_stream: u64,
    /// The checks of the retention scenarios that have passed.
    pub caught_up_from_log: u64,
    pub caught_up_from_snapshot: u64,
    pub unneeded_logs_purged: u64,
    /// The writes during a snapshot transfer exceeded the log's budget.
    pub transfers_outrun: u64,
    /// A node gave up its state to make space for a snapshot.
    pub states_discarded: u64,
    /// A leader computed the age of a stale read while committed entries were not applied.
    pub ages_with_unapplied: u64,
    pub voids: u64,
    pub crashes: u64,
    pub fences: u64,
    pub wipes: u64,
    pub replaced: u64,
    /// Committed entries that a stale copy lacked when it started.
    pub entries_missing_from_copies: u64,
    /// Exits of a process whose node has moved.
    pub originals_fenced: u64,
    pub partitions: u64,
    pub promotions: u64,
    pub acknowledged: u64,
    pub refused: u64,
    pub unknown: u64,
    pub reads: u64,
    pub denied: u64,
    pub reused: u64,
    pub compared: u64,
    pub ages: u64,
    pub echoes: u64,
    pub appends: u64,
    pub conflicts: u64,
    pub unique_refused: u64,
    pub queries: u64,
    pub by_index: u64,
    pub indexes_ready: u64,
    pub indexes_failed: u64,
    pub indexes_verified: u64,
    /// Committed changes of the `partitions` workload.
    pub partition_updates: u64,
    pub partition_truncations: u64,
    pub partition_switches: u64,
    pub partition_rewrites: u64,
    /// Committed checks of a foreign key to its parent, and truncations of a referenced table.
    pub partition_key_checks: u64,
    pub referenced_truncations: u64,
    /// Its subscriber has rebuilt the table from events, or had to reload it.
    pub tables_rebuilt: u64,
    pub tables_reloaded: u64,
    pub seats_by_call: u64,
    pub seats_by_insert: u64,
    pub sold_out: u64,
    pub transactions_committed: u64,
    pub transactions_lost: u64,
    pub probes_committed: u64,
    /// Statements for which a deposed leader returned stale rows.
    pub stale_statements: u64,
    pub deadlocks: u64,
    pub advisory_grants: u64,
    pub holders_disconnected: u64,
    /// The lock of a frozen holder was granted again.
    pub holders_superseded: u64,
    pub overlaps_refused: u64,
    /// A function found its slot taken after it had locked the row that guards it.
    pub guards_held: u64,
    /// Complete results that the leader has returned in several parts.
    pub results_in_parts: u64,
    /// Complete results of a portal that the leader has suspended and resumed.
    pub portals_resumed: u64,
    /// Results whose transaction was lost after the first rows.
    pub results_lost: u64,
    /// Scenarios of the `waits` workload that have passed.
    pub waits_checked: u64,
    /// Large writes that were applied, and those among them that needed a second or a third run.
    pub large_writes: u64,
    pub large_writes_in_run_2: u64,
    pub large_writes_in_run_3: u64,
    pub large_writes_by_filter: u64,
    /// Hidden batches with rows, by how they ended.
    pub spills_committed: u64,
    pub spills_reverted: u64,
    /// Hidden batches of `TRUNCATE`.
    pub truncation_batches: u64,
    /// Hidden batches from the bulk writer.
    pub runs_loaded: u64,
    /// The committed rows of `COPY`.
    pub rows_copied: u64,
    /// Reads at a revision at which their table had hidden rows, and feed pages that start at one.
    pub reads_in_hidden_ranges: u64,
    /// Writes of the `hidden` workload that passed the validation of their read revision.
    pub validated_increments: u64,
    /// Writes of the `disk` workload on nearly full disks.
    pub growth_refused: u64,
    pub deletions_from_reserve: u64,
    pub deletions_refused: u64,
}

/// Committed entry at an index.
#[derive(Clone, Copy)]
struct CheckedCommit {
    term: u64,
    /// The term whose leader committed it, at the latest.
    by: u64,
}

struct CheckedEntry {
    /// The term of the entry before it; none when it is the first of the log.
    before: Option<u64>,
    hash: u64,
    /// The membership in force: its place in the list of [`LoggedMemberships`].
    members: usize,
    batch: Option<Bytes>,
    /// Hosts that ever had it durably, with the first term. Hosts that lost their data still count:
    /// the leader that it had acknowledged it to commits with that, and a member without memory
    /// lets no candidate be elected against it.
    holders: BTreeMap<u64, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CheckedState {
    term: u64,
    seq: u64,
    revision: u64,
    digest: u128,
}

/// One node, as its disk shows it.
#[derive(Default)]
struct CheckedNode {
    vote: Option<proto::Vote>,
    /// The log as it is written: index to term.
    log: BTreeMap<u64, u64>,
    /// Entries that it has had durably since its disk was new.
    held: BTreeSet<SimLogId>,
    /// Entries that are not durable yet, and the term under which each was written.
    unsynced: Vec<(SimLogId, u64)>,
    /// Entries that a write removed which has failed: they are there or not when the log is opened
    /// again.
    in_doubt: Vec<Range<u64>>,
    purged: Option<SimLogId>,
    applied: Option<proto::StateMeta>,
    /// The applied index that a power cut would leave.
    durable: u64,
    /// The durable applied index of the state before a snapshot, until the snapshot is written to.
    /// A node that ends while it installs one begins again with the state that it had.
    durable_before: Option<u64>,
    /// The number of snapshots that it has installed.
    installs: u64,
    /// Stores that are damaged and not repaired yet. Only these may lose durable data.
    damaged: BTreeSet<SimStoreRole>,
}

impl InvariantChecker {
    /// A checker for a cluster of `voters` nodes.
    pub fn new(voters: u64) -> Self {
        Self {
            members: LoggedMemberships::new(voters),
            violations: Vec::new(),
            nodes: (1..=voters).map(|id| (id, CheckedNode::default())).collect(),
            entries: BTreeMap::new(),
            leaders: BTreeMap::new(),
            firsts: BTreeMap::new(),
            committed: BTreeMap::new(),
            applied: BTreeMap::new(),
            digests: BTreeMap::new(),
            damaged_files: BTreeSet::new(),
            canon: CommittedHistory::default(),
            coverage: SimCoverage::default(),
        }
    }

    /// Violations so far.
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Notes that something went wrong.
    pub fn violate(&mut self, what: String) {
        trace::note(format!("VIOLATION {what}"));
        self.violations.push(what);
    }

    /// The last index known to be committed.
    pub fn committed(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// The host of the last leader.
    pub fn leader(&self) -> Option<u64> {
        self.leadership().map(|(leader, _)| leader)
    }

    /// The node ID of the last leader, and its term.
    pub(crate) fn find_last_election(&self) -> Option<(u64, u64)> {
        self.leaders.last_key_value().map(|(term, leader)| (*leader, *term))
    }

    /// The host of the last leader, and its term.
    pub fn leadership(&self) -> Option<(u64, u64)> {
        let (term, leader) = self.leaders.last_key_value()?;
        Some((self.find_voting_host(*leader)?, *term))
    }

    /// All data of the node on `host` is gone, and what it promised is forgotten. Its earlier
    /// acknowledgements remain valid.
    pub fn wiped(&mut self, host: u64) {
        let node = self.node_on(host);
        self.nodes.insert(node, CheckedNode::default());
        self.coverage.wipes += 1;
    }

    /// The store `role` on `host` is damaged, and may lose durable data until it is repaired.
    pub fn note_damage(&mut self, host: u64, role: SimStoreRole) {
        self.excuse_loss(host, role);
        match role {
            SimStoreRole::Log => self.coverage.logs_damaged += 1,
            SimStoreRole::State => self.coverage.states_damaged += 1,
        }
    }

    /// The store `role` on `host` may lose durable data until it is rebuilt.
    pub(crate) fn excuse_loss(&mut self, host: u64, role: SimStoreRole) {
        let node = self.node_on(host);
        self.node(node).damaged.insert(role);
    }

    pub(crate) fn locate_log(&mut self, host: u64) -> SimLogPosition {
        let node = self.node_on(host);
        let node = self.node(node);
        let purged = node.purged.map_or(0, |id| id.index);
        let last = node.log.last_key_value().map_or(purged, |(index, _)| *index);
        SimLogPosition { purged, last, installs: node.installs }
    }

    /// The stores on `host` are intact again.
    pub fn note_repair(&mut self, host: u64) {
        let node = self.node_on(host);
        self.node(node).damaged.clear();
    }

    /// The node on `host` lost what was not durable.
    pub fn crashed(&mut self, host: u64) {
        let node = self.node_on(host);
        if let Some(node) = self.nodes.get_mut(&node) {
            node.unsynced.clear();
        }
        self.coverage.crashes += 1;
    }

    fn node(&mut self, id: u64) -> &mut CheckedNode {
        self.nodes.entry(id).or_default()
    }
}

/// The disk of one host, watched.
pub struct DiskChecker {
    /// Whose disk it is.
    pub host: u64,
    /// The checker.
    pub checker: Arc<Mutex<InvariantChecker>>,
}

impl DiskObserver for DiskChecker {
    fn wrote(
        &self,
        role: SimStoreRole,
        batch: &WriteBatch,
        content: &SimStoreContent,
        durable: bool,
    ) {
        let mut checker = self.checker.lock();
        if role == SimStoreRole::Log
            && let Some(node) = records::node_in(batch)
        {
            checker.named(self.host, node);
        }
        let node = checker.node_on(self.host);
        match role {
            SimStoreRole::Log => checker.log_wrote(node, batch, content, durable),
            SimStoreRole::State => {
                checker.node(node).durable_before = None;
                checker.state_wrote(node, batch, content);
            }
        }
    }

    fn failed(&self, role: SimStoreRole, batch: &WriteBatch) {
        if role == SimStoreRole::Log {
            let mut checker = self.checker.lock();
            let node = checker.node_on(self.host);
            checker.log_failed(node, batch);
        }
    }

    fn durable(&self, role: SimStoreRole, content: &SimStoreContent) {
        if role == SimStoreRole::State {
            let mut checker = self.checker.lock();
            let node = checker.node_on(self.host);
            checker.state_durable(node, content);
        }
    }

    fn opened(&self, role: SimStoreRole, content: &SimStoreContent) {
        let mut checker = self.checker.lock();
        let node = checker.node_on(self.host);
        match role {
            SimStoreRole::Log => checker.opened_log(node, content),
            SimStoreRole::State => checker.opened_state(node, content),
        }
    }

    fn adopted_damage(&self) {
        self.checker.lock().report_damaged_install(self.host);
    }

    fn read_corrupt_snapshot(&self, table: &[u8]) {
        self.checker.lock().check_corrupt_table(self.host, table);
    }
}
