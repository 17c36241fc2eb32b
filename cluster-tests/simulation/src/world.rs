//! Shared state of a simulation: the disks, the nodes that run, and what clients have seen.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;

use aerodb_raft::Handle;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::call::{SimReply, SimRequest};
use crate::check::advisory_locks::AdvisoryLedger;
use crate::check::observed_history::ObservedHistory;
use crate::check::{DiskChecker, InvariantChecker, disk_space};
use crate::plan::SimPlan;
use crate::run::DEADLINE;
use crate::seams::Slowness;
use crate::store::{DiskFaultRates, SimDisk};

/// A request on its way into a node, and where its answer goes.
pub struct SimCall {
    pub(crate) ask: SimRequest,
    pub(crate) reply: oneshot::Sender<SimReply>,
}

/// A node's place in the world; it outlives the node's lives.
pub struct SimHost {
    /// The node's id.
    pub id: u64,
    /// Where real files lie.
    pub dir: PathBuf,
    /// Its disk.
    pub disk: SimDisk,
    /// How far its wall clock is off.
    pub skew_ms: Arc<AtomicI64>,
    /// How slow its storage is.
    pub slowness: Arc<Mutex<Slowness>>,
    /// Whether its disk can hold a snapshot only in place of the state.
    pub is_cramped: Arc<AtomicBool>,
    /// A node that lives here from now on joins the cluster; the founder is replaced.
    pub joins: AtomicBool,
    /// Counts its lives: each draws other random numbers.
    pub lives: Mutex<u64>,
    /// The way into the node, while it runs.
    pub inbox: Mutex<Option<mpsc::UnboundedSender<SimCall>>>,
    /// The running node.
    pub handle: Mutex<Option<Handle>>,
    /// Since when all its links to other nodes are cut, if they are.
    pub isolated_since: Mutex<Option<Duration>>,
    /// Why the node ended by itself, if it has.
    pub ended: Mutex<Option<String>>,
}

/// The world.
pub struct SimWorld {
    /// Plan of this run.
    pub plan: SimPlan,
    /// The nodes, by id.
    pub places: BTreeMap<u64, Arc<SimHost>>,
    /// The invariants.
    pub checker: Arc<Mutex<InvariantChecker>>,
    /// The clients' history.
    pub history: Mutex<ObservedHistory>,
    /// The clients that rely on advisory locks.
    pub advisory_locks: Mutex<AdvisoryLedger>,
    /// The host that a client wants the nemesis to isolate now.
    pub isolation_request: Mutex<Option<u64>>,
    /// The highest revision that any client has seen.
    pub floor: Mutex<u64>,
    /// When it rose, and to what; both ascending.
    rises: Mutex<Vec<(Duration, u64)>>,
    /// Clients so far: each needs a number of its own, or two would use one idempotency key.
    pub clients: Mutex<u64>,
    /// True once everything is healed: clients finish what they do, and then look at everything.
    pub healed: Mutex<bool>,
}

impl SimWorld {
    /// A world with empty disks and real files below `root`.
    pub fn new(plan: SimPlan, root: &std::path::Path) -> Self {
        let checker = Arc::new(Mutex::new(InvariantChecker::new(plan.nodes)));
        let place = |id: u64| {
            let eye = DiskChecker { host: id, checker: checker.clone() };
            let disk =
                SimDisk::new(plan.seed.wrapping_mul(1_000_003).wrapping_add(id), Arc::new(eye));
            disk.set_faults(healthy(&plan));
            disk.set_capacity(disk_space::choose_capacity(&plan, id));
            let place = SimHost {
                id,
                dir: root.join(crate::plan::name(id)),
                disk,
                skew_ms: Arc::default(),
                slowness: Arc::new(Mutex::new(plan.slowness)),
                is_cramped: Arc::default(),
                joins: AtomicBool::new(false),
                lives: Mutex::new(0),
                inbox: Mutex::default(),
                handle: Mutex::default(),
                isolated_since: Mutex::default(),
                ended: Mutex::default(),
            };
            (id, Arc::new(place))
        };
        Self {
            places: (1..=plan.count_hosts()).map(place).collect(),
            checker,
            history: Mutex::default(),
            advisory_locks: Mutex::default(),
            isolation_request: Mutex::default(),
            floor: Mutex::new(0),
            rises: Mutex::default(),
            clients: Mutex::new(0),
            healed: Mutex::new(false),
            plan,
        }
    }

    /// Sends a request into a node; `None` when the node does not run. The receiver fails when the
    /// node dies.
    pub fn send(&self, node: u64, ask: SimRequest) -> Option<oneshot::Receiver<SimReply>> {
        let (reply, answer) = oneshot::channel();
        let inbox = self.places.get(&node)?.inbox.lock().clone()?;
        inbox.send(SimCall { ask, reply }).ok()?;
        Some(answer)
    }

    /// Collections of which history may be given up meanwhile: those that keep little, and all when
    /// more than a minority of the clocks may be wrong.
    pub fn pruned_collections(&self) -> Vec<&'static str> {
        let turned = self.plan.turns_clocks() && !self.plan.few_wrong_clocks;
        let forgets =
            |seconds: u64| turned || Duration::from_secs(seconds) < self.plan.chaos + DEADLINE * 2;
        let collections = self.plan.collections().into_iter();
        collections.filter(|(_, seconds)| forgets(*seconds)).map(|(name, _)| name).collect()
    }

    /// A client has seen `revision`: no linearizable answer to a later request may be older.
    pub fn raise_floor(&self, revision: u64) {
        let mut floor = self.floor.lock();
        if revision > *floor {
            *floor = revision;
            self.rises.lock().push((now(), revision));
        }
    }

    /// The highest revision that any client had seen at `time`.
    pub fn floor_at(&self, time: Duration) -> u64 {
        let rises = self.rises.lock();
        let later = rises.partition_point(|&(at, _)| at <= time);
        later.checked_sub(1).map_or(0, |last| rises[last].1)
    }
}

/// The time since the simulation began.
pub fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// The disk of a run while nothing is wrong with it.
pub fn healthy(plan: &SimPlan) -> DiskFaultRates {
    DiskFaultRates {
        flushes: plan.flushes,
        flush_ends: 0.3,
        stalls: plan.stalls,
        lies: plan.lying_disks,
        ..DiskFaultRates::none()
    }
}
