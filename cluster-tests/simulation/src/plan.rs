//! Plan of a seed: number of nodes, their options, and the possible faults. Drawn once, before
//! anything runs.
//!
//! Each run allows another subset of the faults, and most bounds are either the usual ones or
//! absurdly small: both reach places that the average never reaches.

use std::path::PathBuf;
use std::time::Duration;

use aerodb_raft::{LogOptions, Options};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::check::model::{
    OracleFields, OracleValue, SimOperation, SimPrecondition, SimStepAction, SimTransactionStep,
};
use crate::client::{COLLECTIONS, indexed};
use crate::clocks;
use crate::nemesis::SimFaultKind;
use crate::seams::Slowness;
use crate::waits::RUNNING_REQUESTS_MAX;

/// Where lists are appended to, where values are fought over, and where indexes come and go.
pub const APPEND: &str = "append";
/// See [`APPEND`].
pub const UNIQUE: &str = "unique";
/// See [`APPEND`].
pub const INDEXED: &str = "indexed";

/// The seconds of history that these keep.
const RETENTION_SECONDS: u64 = 3_600;

/// The interval between scrubs, in most runs with corruption.
const SCRUB_INTERVAL: Duration = Duration::from_secs(2);
/// How much longer faults continue in a run with a stale copy.
const MOVE_TIME: Duration = Duration::from_secs(6);
/// A rate limit for repairs that no run reaches.
const REPAIRS_PER_HOUR_MAX: u32 = 10_000;

/// Additional workload of half of the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum SimWorkload {
    /// The same as the others.
    Documents,
    /// Transactions append to lists, and several lists are read at one revision.
    Append,
    /// Values of a unique index are claimed and given up.
    Unique,
    /// Indexes are made, built and dropped while their collection is written.
    Indexes,
    /// Queries, now and as of before, through indexes and without.
    Queries,
    /// SQL functions and triggers sell seats. It runs only on request, because adding it to the
    /// draw would change the workload of existing seeds.
    Sql,
    /// Cascading deletes and writes by filter run as large transactions. Like `sql`, it runs only
    /// on request.
    Large,
    /// Interactive transactions contend for locks. It also runs only on request.
    Locks,
    /// Clients contend for advisory locks. It also runs only on request.
    Advisory,
    /// Transactions spill their rows as hidden writes. It also runs only on request.
    Hidden,
    /// Rows move between partitions that are detached, truncated and rewritten. It also runs only
    /// on request.
    Partitions,
    /// The leader is isolated in the middle of transactions. It also runs only on request.
    Deposed,
    /// Inserts and deletions fill bounded disks. It also runs only on request.
    Disk,
    /// Followers fall behind, in a scenario that the seed selects. It also runs only on request.
    Retention,
    /// Transactions sleep, stall and idle on a healthy cluster. It also runs only on request.
    Waits,
}

/// How a follower falls behind in the `retention` workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionScenario {
    /// It is offline for less than the budget, and the leader changes meanwhile.
    Absence,
    /// It needs a snapshot, and is slow to install it.
    SlowTransfer,
    /// Its disk is slower than the writes.
    SlowFollower,
    /// Its disk is slow, and the quorum needs it.
    SlowQuorum,
    /// It has no space for a snapshot, and another voter is offline.
    CrampedWithoutQuorum,
    /// Two of five voters have no space for a snapshot.
    TwoCramped,
}

impl RetentionScenario {
    const ALL: [Self; 6] = [
        Self::Absence,
        Self::SlowTransfer,
        Self::SlowFollower,
        Self::SlowQuorum,
        Self::CrampedWithoutQuorum,
        Self::TwoCramped,
    ];
}

impl SimWorkload {
    /// The workload of the client with this index. Those that do not run this one write documents.
    pub(crate) fn assign_to(self, client: u64) -> Self {
        // A scenario of `waits` takes all threads of the leader, so only one can run at a time.
        let takes_part = if self == Self::Waits { client == 0 } else { client.is_multiple_of(2) };
        if takes_part { self } else { Self::Documents }
    }

    /// Whether its transactions keep only a few rows in memory.
    pub(crate) fn spills_rows(self) -> bool {
        matches!(self, Self::Hidden | Self::Partitions)
    }

    /// Where it works, if that is nowhere else.
    fn collection(self) -> Option<&'static str> {
        match self {
            Self::Documents
            | Self::Queries
            | Self::Sql
            | Self::Large
            | Self::Locks
            | Self::Advisory
            | Self::Hidden
            | Self::Partitions
            | Self::Deposed
            | Self::Disk
            | Self::Retention
            | Self::Waits => None,
            Self::Append => Some(APPEND),
            Self::Unique => Some(UNIQUE),
            Self::Indexes => Some(INDEXED),
        }
    }

    /// Operations before it begins.
    pub(crate) fn initial_operations(self, plan: &SimPlan) -> Vec<SimOperation> {
        let index = |collection: &str, index| SimOperation::CreateIndex {
            collection: collection.to_owned(),
            index,
        };
        match self {
            Self::Documents
            | Self::Sql
            | Self::Large
            | Self::Locks
            | Self::Advisory
            | Self::Hidden
            | Self::Partitions
            | Self::Deposed
            | Self::Disk
            | Self::Retention
            | Self::Waits => Vec::new(),
            Self::Append => {
                let empty = || {
                    SimStepAction::Insert(OracleFields::from([(
                        indexed::LIST.to_owned(),
                        OracleValue::List(Vec::new()),
                    )]))
                };
                let step = |n| SimTransactionStep {
                    collection: APPEND.to_owned(),
                    id: format!("l{n}"),
                    pre: SimPrecondition::Any,
                    act: empty(),
                };
                vec![SimOperation::Transact {
                    steps: (0..plan.lists).map(step).collect(),
                    read_revision: 0,
                }]
            }
            Self::Unique => vec![index(UNIQUE, indexed::unique_index())],
            Self::Indexes => {
                let fields = |n: u64| {
                    OracleFields::from([("a".to_owned(), OracleValue::Whole((n % 20) as i64))])
                };
                let documents =
                    (0..indexed::DOCUMENTS).map(|n| (format!("i{n:02}"), fields(n))).collect();
                vec![SimOperation::Insert { collection: INDEXED.to_owned(), documents }]
            }
            Self::Queries => {
                let all = COLLECTIONS
                    .iter()
                    .flat_map(|(name, _)| [0, 1, 2].map(|at| index(name, indexed::index(at))));
                all.collect()
            }
        }
    }
}

/// Options of a run, beside its seed.
#[derive(Clone, Debug, Default)]
pub struct SimOptions {
    /// So many nodes, instead of a number that follows from the seed.
    pub nodes: Option<u64>,
    /// No faults at all.
    pub calm: bool,
    /// The disks acknowledge before anything is durable: the run must fail.
    pub lying_disks: bool,
    /// Adds corruption and power cuts to the faults of the seed, and damaged snapshot transfers to
    /// every fourth seed.
    pub corruption: bool,
    /// Starts a stale copy of a node at a new address, if there are at least three nodes.
    pub stale_copy: bool,
    /// This workload, instead of one that is dealt by the seed.
    pub workload: Option<SimWorkload>,
    /// Where real files lie, instead of in a folder of this run's own.
    pub folder: Option<PathBuf>,
}

/// One run.
#[derive(Clone, Debug)]
pub struct SimPlan {
    /// The seed that it follows from.
    pub seed: u64,
    /// Nodes.
    pub nodes: u64,
    /// Clients that write and read.
    pub clients: u64,
    /// The pause of a client between two operations, at most, milliseconds. A leader that has
    /// nothing to write is another one than one that always has.
    pub pace_ms: u64,
    /// Documents of each collection that clients fight over.
    pub documents: u64,
    /// How long things break.
    pub chaos: Duration,
    /// The pause between two faults, at most.
    pub pause_max: Duration,
    /// The faults that may happen.
    pub kinds: Vec<SimFaultKind>,
    /// Latency of a message.
    pub latency: (Duration, Duration),
    /// How long storage takes.
    pub slowness: Slowness,
    /// Chance that a write begins a background flush of the state.
    pub flushes: f64,
    /// Chance that a store says that it is stalled.
    pub stalls: f64,
    /// The disks lie.
    pub lying_disks: bool,
    /// The options that all nodes share.
    pub options: Options,
    /// Where clocks are turned, only a minority of them is wrong at a time, and by days.
    pub few_wrong_clocks: bool,
    /// Clients use a key again for another request now and then.
    pub reuses_keys: bool,
    /// The bytes of idempotency keys that are remembered.
    pub idempotency_bytes_max: u64,
    /// Bytes of documents in a node's memory.
    pub document_cache_bytes_max: usize,
    /// Workload of half of the clients.
    pub workload: SimWorkload,
    /// Lists that are appended to.
    pub lists: u64,
    /// The node that moves, if any.
    pub stale_copy: Option<StaleCopyPlan>,
    /// The scenario that precedes the random faults, if any.
    pub scenario: Option<RetentionScenario>,
}

/// A node's move to a new address, with an outdated copy of its disk.
#[derive(Clone, Copy, Debug)]
pub struct StaleCopyPlan {
    /// The node, and the host of its original.
    pub node: u64,
    /// The additional host that runs the copy.
    pub host: u64,
    /// Whether the original keeps running, and is restarted whenever it exits.
    pub keeps_original: bool,
}

impl SimPlan {
    /// The run of `seed`.
    pub fn draw(seed: u64, asked: &SimOptions) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let rng = &mut rng;
        let drawn = *[3, 3, 3, 3, 5, 5, 7].choose(rng).unwrap_or(&3);
        let nodes = asked.nodes.unwrap_or(drawn);
        let kinds = SimFaultKind::ALL.into_iter().filter(|_| rng.random_bool(0.45)).collect();
        let latency_max = Duration::from_millis(*[2, 5, 20, 60].choose(rng).unwrap_or(&5));
        let micros = |rng: &mut SmallRng, most: &[u64]| {
            Duration::from_micros(*most.choose(rng).unwrap_or(&0))
        };
        let slowness = Slowness {
            blocking: micros(rng, &[0, 2_000, 30_000]),
            log: micros(rng, &[0, 0, 2_000, 10_000, 40_000]),
        };
        let options = options(rng);
        let mut drawn = Self {
            seed,
            nodes,
            clients: rng.random_range(2..=6),
            pace_ms: *[60, 60, 60, 600].choose(rng).unwrap_or(&60),
            documents: rng.random_range(2..=12),
            chaos: Duration::from_millis(rng.random_range(5_000..=12_000)),
            pause_max: Duration::from_millis(*[150, 500, 1_500].choose(rng).unwrap_or(&500)),
            kinds: if asked.calm { Vec::new() } else { kinds },
            latency: (Duration::from_millis(rng.random_range(0..=1)), latency_max),
            slowness,
            flushes: *[0.0, 0.02, 0.3].choose(rng).unwrap_or(&0.0),
            stalls: *[0.0, 0.0, 0.3].choose(rng).unwrap_or(&0.0),
            lying_disks: asked.lying_disks,
            // Drawn from nothing: the seeds that were there before it go on meaning what they
            // meant.
            reuses_keys: seed % 4 == 3,
            few_wrong_clocks: seed.is_multiple_of(2),
            // As large as it usually is, a few documents that drive each other out, and none.
            document_cache_bytes_max: [32 << 20, 2_000, 0][seed as usize % 3],
            options,
            idempotency_bytes_max: *[256 << 20, 256 << 20, 2_000].choose(rng).unwrap_or(&0),
            workload: SimWorkload::Documents,
            lists: 0,
            stale_copy: None,
            scenario: None,
        };
        // As above.
        if !asked.calm && seed.is_multiple_of(7) {
            drawn.kinds.push(SimFaultKind::Replace);
        }
        if asked.corruption {
            drawn.kinds.extend([
                SimFaultKind::Corruption,
                SimFaultKind::Corruption,
                SimFaultKind::PowerCut,
            ]);
        }
        if asked.corruption && seed.is_multiple_of(4) {
            drawn.kinds.push(SimFaultKind::DamagedTransfer);
            // A follower needs a snapshot only if the leader purges its log soon.
            drawn.options.snapshot_log_entries = 8;
            drawn.options.log_keep_bytes = Some(0);
        }
        if asked.stale_copy && nodes >= 3 {
            let node = rng.random_range(1..=nodes);
            drawn.stale_copy = Some(StaleCopyPlan {
                node,
                host: nodes + 1,
                keeps_original: seed.is_multiple_of(2),
            });
            drawn.chaos += MOVE_TIME;
            // A node that loses data waits for all voters, including the original.
            drawn.kinds.retain(|kind| {
                !matches!(
                    kind,
                    SimFaultKind::Corruption | SimFaultKind::Wipe | SimFaultKind::Replace
                )
            });
        }
        if asked.workload == Some(SimWorkload::Advisory) && !asked.calm {
            // Faults, and the terms between them, must be able to outlast a lease.
            drawn.chaos *= 3;
            drawn.pause_max = Duration::from_secs(8);
            drawn.kinds.extend([SimFaultKind::Partition, SimFaultKind::Promote].repeat(3));
        }
        if asked.workload == Some(SimWorkload::Deposed) && !asked.calm {
            // The clients choose when to partition, and the other nodes must then form a quorum.
            drawn.chaos *= 2;
            drawn.pause_max = Duration::from_secs(6);
            drawn.kinds.retain(|kind| *kind != SimFaultKind::Partition);
            drawn.kinds.push(SimFaultKind::SlowDisk);
        }
        if asked.workload == Some(SimWorkload::Retention) && !asked.calm {
            drawn = drawn.with_retention_scenario();
        }
        if asked.workload == Some(SimWorkload::Waits) {
            drawn = drawn.without_delays();
        }
        drawn.options.repairs_per_hour_max = REPAIRS_PER_HOUR_MAX;
        // Without scrubs, damage stays until something reads it.
        if drawn.kinds.contains(&SimFaultKind::Corruption) && !seed.is_multiple_of(5) {
            drawn.options.scrub_interval = SCRUB_INTERVAL;
        }
        drawn.deal(asked)
    }

    /// Scenarios expect events within seconds, so they need a busy cluster that is otherwise fast.
    fn with_retention_scenario(self) -> Self {
        use SimFaultKind::{Kill, Partition, PowerCut, Promote, SlowDisk};
        let scenario = RetentionScenario::ALL[self.seed as usize % RetentionScenario::ALL.len()];
        let usual = Options::new(0, "");
        let options = Options {
            snapshot_log_entries: 8,
            log_keep_bytes: (scenario != RetentionScenario::Absence).then_some(1_000),
            // Without group commit, a slow disk limits the throughput.
            log: LogOptions { write_batch_jobs_max: 1, ..usual.log.clone() },
            ..usual
        };
        Self {
            nodes: if scenario == RetentionScenario::TwoCramped { 5 } else { 3 },
            pace_ms: 60,
            chaos: Duration::from_secs(24),
            pause_max: Duration::from_millis(1_500),
            kinds: vec![Kill, Partition, PowerCut, Promote, SlowDisk],
            latency: (Duration::ZERO, Duration::from_millis(2)),
            slowness: Slowness::default(),
            options,
            stale_copy: None,
            scenario: Some(scenario),
            ..self
        }
    }

    /// The scenarios of `waits` treat any long delay as a violation, so nothing else may cause one.
    fn without_delays(self) -> Self {
        let options = Options { running_requests_max: RUNNING_REQUESTS_MAX, ..Options::new(0, "") };
        Self {
            chaos: Duration::from_secs(10),
            kinds: Vec::new(),
            latency: (Duration::ZERO, self.latency.1.min(Duration::from_millis(5))),
            slowness: Slowness::default(),
            stalls: 0.0,
            options,
            stale_copy: None,
            ..self
        }
    }

    /// Deals the workload. By a chance of its own: what else a seed means does not depend on it.
    fn deal(self, asked: &SimOptions) -> Self {
        use SimWorkload::{Append, Documents, Indexes, Queries, Unique};
        let mut rng = SmallRng::seed_from_u64(self.seed.wrapping_mul(32_452_843));
        let dealt = [Documents, Documents, Documents, Append, Unique, Indexes, Queries]
            .choose(&mut rng)
            .copied();
        let workload = asked.workload.or(dealt).unwrap_or(Documents);
        if workload == Documents {
            return self;
        }
        let options = Options {
            build_batch_documents_max: *[1, 3, 10, self.options.build_batch_documents_max]
                .choose(&mut rng)
                .unwrap_or(&1),
            ..self.options
        };
        // An index is worth its while only where it leads past most documents.
        let documents = if workload == Queries { rng.random_range(20..60) } else { self.documents };
        Self {
            workload,
            options,
            documents,
            clients: self.clients.max(4),
            lists: rng.random_range(2..6),
            ..self
        }
    }

    /// The collections, and the seconds of history that each keeps.
    pub fn collections(&self) -> Vec<(&'static str, u64)> {
        let own = self.workload.collection().map(|name| (name, RETENTION_SECONDS));
        let expiring = self.turns_clocks().then_some(clocks::EXPIRING);
        COLLECTIONS.into_iter().chain(own).chain(expiring).collect()
    }

    /// Whether wall clocks jump.
    pub fn turns_clocks(&self) -> bool {
        self.kinds.contains(&SimFaultKind::Clocks)
    }

    /// Whether nodes are scrubbed during the run.
    pub fn has_scrubs(&self) -> bool {
        self.options.scrub_interval == SCRUB_INTERVAL
    }

    /// The number of hosts, including that of a stale copy.
    pub fn count_hosts(&self) -> u64 {
        self.stale_copy.map_or(self.nodes, |copy| copy.host)
    }

    /// The hosts that must serve at the end.
    pub fn list_final_hosts(&self) -> Vec<u64> {
        let original = self.stale_copy.map(|copy| copy.node);
        (1..=self.count_hosts()).filter(|host| Some(*host) != original).collect()
    }

    /// The names of all nodes.
    pub fn names(&self) -> Vec<String> {
        (1..=self.nodes).map(name).collect()
    }
}

/// The host name of a node.
pub fn name(node: u64) -> String {
    format!("n{node}")
}

fn options(rng: &mut SmallRng) -> Options {
    let usual = Options::new(0, "");
    let log = usual.log.clone();
    // Either all is as usual, or each bound by chance.
    if rng.random_bool(0.2) {
        return usual;
    }
    let mut pick = |choices: &[u64]| choices.choose(rng).copied().unwrap_or_default();
    let entries_in_flight_max = pick(&[1, 2, 4, 16]) as usize;
    // Mostly all that are allowed: several in flight are what is hard.
    let entries_in_flight_min = if pick(&[0, 0, 1]) == 1 { 1 } else { entries_in_flight_max };
    Options {
        entries_in_flight_min,
        snapshot_log_entries: pick(&[8, 30, 120, 200_000]),
        snapshot_log_bytes: pick(&[4_000, 256 << 20, 256 << 20]),
        // The smaller of two draws, so that most runs need snapshots.
        log_keep_bytes: Some(pick(&[2_000, 256 << 20, 256 << 20]).min(pick(&[
            0,
            1_000,
            12_000,
            256 << 20,
        ]))),
        entry_bytes_max: pick(&[1, 600, 4_000, 16 << 20]) as usize,
        entries_in_flight_max,
        intake_max: pick(&[1, 8, 16_384, 16_384]) as usize,
        session_window_max: pick(&[1, 4, 4_096, 4_096]) as usize,
        promotion_lag_max: pick(&[0, 5, 100]),
        log: LogOptions {
            ring_bytes_max: pick(&[0, 700, 5_000, log.ring_bytes_max]),
            replication_read_bytes_max: pick(&[1, 900, log.replication_read_bytes_max]),
            stream_batch_entries_max: pick(&[1, 3, log.stream_batch_entries_max as u64]) as usize,
            write_batch_bytes_max: pick(&[1, 2_000, log.write_batch_bytes_max]),
            write_batch_jobs_max: pick(&[1, 2, log.write_batch_jobs_max as u64]) as usize,
        },
        ..usual
    }
}
