//! Fault injection: crashes, power cuts, partitions, failing disks, corruption, clock jumps, lost
//! disks and leadership transfers.

mod corruption;
mod retention;
mod snapshot_transfer;
mod stale_copy;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use turmoil::Sim;

use self::retention::ScenarioRun;
use self::snapshot_transfer::count_refused_transfer;
use self::stale_copy::MovePhase;
use crate::call::SimRequest;
use crate::check::disk_space::choose_final_capacity;
use crate::clocks;
use crate::cramped_disk::DISCARDS_STATE;
use crate::network::SimNetwork;
use crate::plan::name;
use crate::seams::Slowness;
use crate::store::{DiskFaultRates, SimStoreDamage, SimStoreRole};
use crate::trace;
use crate::world::{SimWorld, healthy};

/// How long a requested isolation lasts: enough for an election and a commit.
const ISOLATION_TIME: Duration = Duration::from_secs(3);

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimFaultKind {
    /// Processes end; their machines stay.
    Kill,
    /// Machines lose power.
    PowerCut,
    /// Links are cut, in some shape.
    Partition,
    /// One link flaps.
    Flap,
    /// Messages take long, or are lost.
    SlowLinks,
    /// Leadership is handed over.
    Promote,
    /// Wall clocks jump.
    Clocks,
    /// Disks fail.
    BadDisk,
    /// A disk is full for a while.
    FullDisk,
    /// Storage is slow for a while.
    SlowDisk,
    /// A log, state, snapshot or metadata file is damaged.
    Corruption,
    /// A node loses its data.
    Wipe,
    /// A node is gone for good, and another one joins in its place. Not drawn with the others.
    Replace,
    /// A follower needs a snapshot while the leader's is damaged. Only `--corruption` adds it,
    /// because drawing it with the others would change the faults of existing seeds.
    DamagedTransfer,
}

impl SimFaultKind {
    /// The kinds that a run draws from.
    pub const ALL: [Self; 12] = [
        Self::Kill,
        Self::PowerCut,
        Self::Partition,
        Self::Flap,
        Self::SlowLinks,
        Self::Promote,
        Self::Clocks,
        Self::BadDisk,
        Self::FullDisk,
        Self::SlowDisk,
        Self::Corruption,
        Self::Wipe,
    ];
}

/// How a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SimNodeState {
    Runs,
    /// Comes back at this time.
    Down(Duration),
}

/// The nemesis of one run.
pub(crate) struct Nemesis {
    world: Arc<SimWorld>,
    rng: SmallRng,
    network: SimNetwork,
    lives: BTreeMap<u64, SimNodeState>,
    /// Nodes whose current disk has ever been damaged. They may exit to repair themselves.
    damaged_hosts: BTreeSet<u64>,
    /// Nodes whose log or state is damaged or wiped, and not complete again yet.
    spoiled: BTreeSet<u64>,
    next: Duration,
    /// The fault that comes before the random ones, because it needs a healthy cluster.
    first_fault: Option<SimFaultKind>,
    /// Passing troubles and when each passes.
    passing: Vec<(Duration, TemporaryFault)>,
    /// The progress of the move of a stale copy.
    move_phase: MovePhase,
    /// The scenario of the `retention` workload. No random fault begins until it has ended.
    scenario: Option<ScenarioRun>,
    over: bool,
}

#[derive(Clone, Debug)]
enum TemporaryFault {
    Disk(u64),
    Slow(u64),
    Flapping { until: Duration, from: u64, to: u64, cut: bool },
    Links,
    Isolation(u64),
    LostEntries { victim: u64, holders: Vec<u64> },
    DamagedSnapshotBlocks(u64),
    DamagedSnapshotTables,
}

impl Nemesis {
    /// The nemesis of `world`.
    pub(crate) fn new(world: Arc<SimWorld>) -> Self {
        let rng = SmallRng::seed_from_u64(world.plan.seed.wrapping_mul(104_729));
        let lives = (1..=world.plan.nodes).map(|id| (id, SimNodeState::Runs)).collect();
        Self {
            rng,
            lives,
            network: SimNetwork::default(),
            damaged_hosts: BTreeSet::new(),
            spoiled: BTreeSet::new(),
            next: Duration::from_millis(1_500),
            first_fault: Some(SimFaultKind::DamagedTransfer)
                .filter(|kind| world.plan.kinds.contains(kind)),
            passing: Vec::new(),
            move_phase: MovePhase::BeforeCopy,
            scenario: world.plan.scenario.map(ScenarioRun::new),
            over: false,
            world,
        }
    }

    /// Called between two steps of the simulation.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, now: Duration) {
        self.clear_away(sim, now);
        self.revive(sim, now);
        self.pass(sim, now);
        self.advance_move(sim, now);
        self.isolate_on_request(sim, now);
        self.advance_scenario(sim, now);
        if !self.over && self.scenario.is_none() && now >= self.next {
            let pause = self.rng.random_range(20..=self.world.plan.pause_max.as_millis() as u64);
            self.next = now + Duration::from_millis(pause);
            let first_fault = self.first_fault.take();
            // Healing is as likely as breaking, so that things also work now and then.
            match first_fault.or_else(|| self.world.plan.kinds.choose(&mut self.rng).copied()) {
                Some(kind) if self.network.is_whole() || self.rng.random_bool(0.6) => {
                    self.strike(sim, now, kind)
                }
                Some(_) => {
                    trace::note("all links are mended".to_owned());
                    self.network.heal(sim);
                }
                None => {}
            }
        }
        self.note_isolation(now);
    }

    /// Isolates the host that a client has named, unless links are already cut.
    fn isolate_on_request(&mut self, sim: &Sim<'_>, now: Duration) {
        let Some(id) = self.world.isolation_request.lock().take() else { return };
        if self.over || !self.network.is_whole() {
            return;
        }
        trace::note(format!("n{id} is isolated"));
        self.world.checker.lock().coverage.partitions += 1;
        self.network.cut_between(sim, &[id], &self.others(id));
        self.passing.push((now + ISOLATION_TIME, TemporaryFault::Isolation(id)));
    }

    /// Records which nodes are cut off from all others.
    fn note_isolation(&self, now: Duration) {
        for (id, place) in &self.world.places {
            let others = self.lives.keys().copied().filter(|other| other != id);
            let mut since = place.isolated_since.lock();
            *since = self.network.is_isolated(*id, others).then(|| since.unwrap_or(now));
        }
    }

    /// Stops all faults, repairs everything and starts stopped nodes.
    pub(crate) fn heal(&mut self, sim: &mut Sim<'_>, now: Duration) {
        trace::note("everything is healed".to_owned());
        self.over = true;
        self.network.heal(sim);
        self.links_work(sim);
        self.passing.clear();
        self.scenario = None;
        self.set_cramped(&self.all(), false);
        let nodes: Vec<u64> = self.lives.keys().copied().collect();
        for id in nodes {
            let place = &self.world.places[&id];
            place.disk.set_faults(healthy(&self.world.plan));
            place.disk.set_capacity(choose_final_capacity(&self.world.plan, id));
            place.disk.set_damages_snapshots(false);
            *place.slowness.lock() = self.world.plan.slowness;
            place.skew_ms.store(0, Ordering::Relaxed);
            if let Some(SimNodeState::Down(at)) = self.lives.get_mut(&id) {
                *at = now;
            }
        }
    }

    /// The node starts only then.
    pub(crate) fn start_late(&mut self, sim: &mut Sim<'_>, id: u64, at: Duration) {
        sim.crash(name(id));
        self.lives.insert(id, SimNodeState::Down(at));
    }

    fn running(&self) -> Vec<u64> {
        self.lives
            .iter()
            .filter(|(_, life)| **life == SimNodeState::Runs)
            .map(|(id, _)| *id)
            .collect()
    }

    fn all(&self) -> Vec<u64> {
        self.lives.keys().copied().collect()
    }

    fn others(&self, node: u64) -> Vec<u64> {
        self.lives.keys().copied().filter(|id| *id != node).collect()
    }

    fn leader(&self) -> Option<u64> {
        self.world.checker.lock().leader().filter(|leader| self.running().contains(leader))
    }

    /// One node, the leader, a majority or all, of those that run.
    fn victims(&mut self) -> Vec<u64> {
        let mut running = self.running();
        running.shuffle(&mut self.rng);
        let majority = self.world.plan.nodes as usize / 2 + 1;
        match self.rng.random_range(0..10) {
            0..5 => running.into_iter().take(1).collect(),
            5..8 => self.leader().into_iter().collect(),
            8 => running.into_iter().take(majority).collect(),
            _ => running,
        }
    }

    fn strike(&mut self, sim: &mut Sim<'_>, now: Duration, kind: SimFaultKind) {
        match kind {
            SimFaultKind::Kill => {
                for id in self.victims() {
                    self.crash(sim, now, id, false);
                }
            }
            SimFaultKind::PowerCut => self.cut_power(sim, now),
            SimFaultKind::Partition => self.partition(sim),
            SimFaultKind::Flap => self.flap(now),
            SimFaultKind::SlowLinks => self.slow_links(sim, now),
            SimFaultKind::Promote => self.promote(),
            SimFaultKind::Clocks => self.turn_clocks(),
            SimFaultKind::BadDisk | SimFaultKind::FullDisk => self.spoil_disk(now, kind),
            SimFaultKind::SlowDisk => self.slow_disk(now),
            SimFaultKind::Corruption => self.corrupt(sim, now),
            SimFaultKind::Wipe => self.wipe_one(sim, now, false),
            SimFaultKind::Replace => self.wipe_one(sim, now, true),
            SimFaultKind::DamagedTransfer => self.damage_next_transfer(sim, now),
        }
    }

    /// Cuts the power of some nodes. In half of the cuts, most of them are writing to their log.
    fn cut_power(&mut self, sim: &mut Sim<'_>, now: Duration) {
        // A node with a torn tail waits for all voters, so none may be gone for good.
        let tears = self.rng.random_bool(0.5) && !self.is_replacing();
        let mut torn = 0;
        for id in self.victims() {
            self.crash(sim, now, id, true);
            let disk = &self.world.places[&id].disk;
            if tears
                && self.rng.random_bool(0.9)
                && let Some(what) = disk.damage(SimStoreRole::Log, SimStoreDamage::TornTail)
            {
                trace::note(format!("n{id}: {what}"));
                torn += 1;
            }
        }
        let coverage = &mut self.world.checker.lock().coverage;
        coverage.torn_tails += torn;
        coverage.all_torn_at_once += u64::from(torn == self.world.plan.nodes);
    }

    fn crash(&mut self, sim: &mut Sim<'_>, now: Duration, id: u64, power: bool) {
        trace::note(format!("n{id} {}", if power { "loses its power" } else { "is killed" }));
        let place = self.world.places[&id].clone();
        *place.inbox.lock() = None;
        *place.handle.lock() = None;
        *place.ended.lock() = None;
        let others = self.others(id);
        if power {
            self.network.silence(sim, id, &others);
        }
        sim.crash(name(id));
        if power {
            self.network.end_silence(sim, id, &others);
        }
        place.disk.crash();
        self.world.checker.lock().crashed(id);
        let away = *[20, 200, 600, 2_500].choose(&mut self.rng).unwrap_or(&200);
        let away = Duration::from_millis(self.rng.random_range(1..=away));
        self.lives.insert(id, SimNodeState::Down(now + away));
    }

    fn partition(&mut self, sim: &Sim<'_>) {
        let mut nodes = self.all();
        nodes.shuffle(&mut self.rng);
        self.world.checker.lock().coverage.partitions += 1;
        let shape = self.rng.random_range(0..6);
        match shape {
            0 => {
                let (one, rest) = nodes.split_at(1);
                self.network.cut_between(sim, one, rest);
            }
            1 => {
                if let Some(leader) = self.leader() {
                    self.network.cut_between(sim, &[leader], &self.others(leader));
                }
            }
            2 => {
                let (minority, majority) = nodes.split_at(nodes.len() / 2);
                self.network.cut_between(sim, minority, majority);
            }
            // One way only: the node hears and is not heard, or the other way round.
            3 | 4 => {
                let one = if shape == 3 { nodes[0] } else { self.leader().unwrap_or(nodes[0]) };
                let deaf = self.rng.random_bool(0.5);
                for other in self.others(one) {
                    let (from, to) = if deaf { (other, one) } else { (one, other) };
                    self.network.cut(sim, from, to);
                }
            }
            // A ring: each hears only its neighbours.
            _ => {
                for (at, &a) in nodes.iter().enumerate() {
                    for (other, &b) in nodes.iter().enumerate() {
                        let apart = at.abs_diff(other);
                        if apart != 1 && apart != nodes.len() - 1 {
                            self.network.cut(sim, a, b);
                        }
                    }
                }
                if nodes.len() == 3 {
                    self.network.cut_between(sim, &nodes[..1], &nodes[1..2]);
                }
            }
        }
        trace::note(format!("a partition of shape {shape}, drawn as {nodes:?}"));
    }

    fn flap(&mut self, now: Duration) {
        let mut nodes = self.all();
        nodes.shuffle(&mut self.rng);
        let until = now + Duration::from_millis(self.rng.random_range(300..2_000));
        trace::note(format!("the link between n{} and n{} flaps", nodes[0], nodes[1]));
        self.passing.push((
            now,
            TemporaryFault::Flapping { until, from: nodes[0], to: nodes[1], cut: false },
        ));
    }

    fn slow_links(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let worst = *[80, 250, 700].choose(&mut self.rng).unwrap_or(&80);
        let lossy = self.rng.random_bool(0.4);
        let mut nodes = self.all();
        nodes.shuffle(&mut self.rng);
        let one = nodes[0];
        let whole = self.rng.random_bool(0.3);
        for a in self.all() {
            for b in self.others(a) {
                if whole || a == one || b == one {
                    sim.set_link_max_message_latency(
                        name(a),
                        name(b),
                        Duration::from_millis(worst),
                    );
                    if lossy {
                        sim.set_link_fail_rate(name(a), name(b), 0.01);
                    }
                }
            }
        }
        trace::note(format!("links of n{one} take {worst} ms, whole {whole}, lossy {lossy}"));
        let until = now + Duration::from_millis(self.rng.random_range(200..2_000));
        self.passing.push((until, TemporaryFault::Links));
    }

    fn links_work(&mut self, sim: &mut Sim<'_>) {
        for a in self.all() {
            for b in self.others(a) {
                sim.set_link_max_message_latency(name(a), name(b), self.world.plan.latency.1);
                sim.set_link_fail_rate(name(a), name(b), 0.0);
            }
        }
    }

    fn promote(&mut self) {
        let (at, to) = (
            self.rng.random_range(1..=self.world.plan.nodes),
            self.rng.random_range(1..=self.world.plan.nodes),
        );
        trace::note(format!("n{at} is asked to make n{to} the leader"));
        self.world.checker.lock().coverage.promotions += 1;
        let node = self.world.checker.lock().node_on(to);
        drop(self.world.send(at, SimRequest::Promote(node, Duration::from_secs(3))));
    }

    fn turn_clocks(&mut self) {
        let id = self.rng.random_range(1..=self.world.plan.nodes);
        let skew =
            *[-3_600_000, -5_000, -30, 0, 30, 5_000, 3_600_000].choose(&mut self.rng).unwrap_or(&0);
        let skew = clocks::skew_ms(&self.world.plan, skew);
        let minority = (self.world.plan.nodes as usize - 1) / 2;
        let skew_of = |id: &u64| &self.world.places[id].skew_ms;
        let mut wrong = self.others(id);
        wrong.retain(|other| skew_of(other).load(Ordering::Relaxed) != 0);
        if self.world.plan.few_wrong_clocks && skew != 0 && wrong.len() >= minority {
            trace::note(format!("the clock of n{} is right again", wrong[0]));
            skew_of(&wrong[0]).store(0, Ordering::Relaxed);
        }
        trace::note(format!("the clock of n{id} is off by {skew} ms"));
        skew_of(&id).store(skew, Ordering::Relaxed);
    }

    fn spoil_disk(&mut self, now: Duration, kind: SimFaultKind) {
        let id = self.rng.random_range(1..=self.world.plan.nodes);
        let usual = healthy(&self.world.plan);
        let faults = match kind {
            SimFaultKind::FullDisk => DiskFaultRates { full: true, ..usual },
            _ => DiskFaultRates {
                write_fails: *[0.0, 0.02, 0.3].choose(&mut self.rng).unwrap_or(&0.0),
                read_fails: *[0.0, 0.01, 0.1].choose(&mut self.rng).unwrap_or(&0.0),
                ..usual
            },
        };
        trace::note(format!("the disk of n{id}: {faults:?}"));
        self.world.places[&id].disk.set_faults(faults);
        let until = now + Duration::from_millis(self.rng.random_range(10..1_500));
        self.passing.push((until, TemporaryFault::Disk(id)));
    }

    fn slow_disk(&mut self, now: Duration) {
        let id = self.rng.random_range(1..=self.world.plan.nodes);
        let slow = Duration::from_millis(*[30, 150, 600].choose(&mut self.rng).unwrap_or(&30));
        trace::note(format!("the disk of n{id} takes up to {} ms", slow.as_millis()));
        *self.world.places[&id].slowness.lock() = Slowness { blocking: slow, log: slow };
        let until = now + Duration::from_millis(self.rng.random_range(100..2_000));
        self.passing.push((until, TemporaryFault::Slow(id)));
    }

    /// Whether a majority keeps its data if `id` loses some. A node that has lost its log waits for
    /// all voters, so none may be gone for good.
    fn may_spoil(&self, id: u64) -> bool {
        let others = self.spoiled.iter().filter(|other| **other != id).count();
        others < (self.world.plan.nodes as usize - 1) / 2 && !self.is_replacing()
    }

    /// Whether a node that is gone for good may still be a voter.
    fn is_replacing(&self) -> bool {
        if self.world.plan.stale_copy.is_some() {
            return true;
        }
        self.world.places.iter().any(|(id, place)| {
            place.joins.load(Ordering::Relaxed) && !self.world.checker.lock().has_joined(*id)
        })
    }

    fn wipe_one(&mut self, sim: &mut Sim<'_>, now: Duration, replace: bool) {
        let Some(id) = self.running().choose(&mut self.rng).copied() else { return };
        // A member that lost its data before anything was written is like one that was never there.
        let has_data = self.world.checker.lock().canon.revision() > 0;
        // A node that joined has no id in its options, so it returns as a new member.
        let replace = replace || self.world.places[&id].joins.load(Ordering::Relaxed);
        let is_needed =
            replace && self.others(id).into_iter().any(|other| self.is_recovering(other));
        if has_data && self.may_spoil(id) && !is_needed {
            self.crash(sim, now, id, true);
            if replace {
                self.world.places[&id].joins.store(true, Ordering::Relaxed);
            }
            self.wipe(id);
        }
    }

    fn wipe(&mut self, id: u64) {
        trace::note(format!("n{id} has lost its data"));
        let place = &self.world.places[&id];
        place.disk.wipe();
        if let Err(error) = std::fs::remove_dir_all(&place.dir) {
            trace::note(format!("n{id}: {error}"));
        }
        let mut checker = self.world.checker.lock();
        checker.wiped(id);
        if place.joins.load(Ordering::Relaxed) {
            trace::note(format!("another node is to join in the place of n{id}"));
            checker.replaced(id);
        }
        drop(checker);
        self.damaged_hosts.remove(&id);
        self.spoiled.insert(id);
    }

    /// Clears away nodes that ended by themselves, as their supervisor does.
    fn clear_away(&mut self, sim: &mut Sim<'_>, now: Duration) {
        for id in self.all() {
            let ended = self.world.places[&id].ended.lock().clone();
            if ended.is_none() {
                continue;
            }
            self.world.checker.lock().coverage.fences += 1;
            let failed = self.world.places[&id].disk.has_failed();
            self.crash(sim, now, id, false);
            let reason = ended.unwrap_or_default();
            count_refused_transfer(&mut self.world.checker.lock().coverage, &reason);
            let is_original = self.world.plan.stale_copy.is_some_and(|copy| copy.node == id);
            if is_original && reason == aerodb_raft::SUPERSEDED {
                self.world.checker.lock().coverage.originals_fenced += 1;
                continue;
            }
            if reason == DISCARDS_STATE {
                self.note_discard(id);
                continue;
            }
            let damaged = self.damaged_hosts.contains(&id);
            if !is_excused(&reason, failed, damaged) {
                let disk = match (failed, damaged) {
                    (false, false) => "whole",
                    (true, false) => "failing",
                    (false, true) => "damaged",
                    (true, true) => "failing and damaged",
                };
                let problem = format!("n{id} ended by itself on a disk that was {disk}: {reason}");
                self.world.checker.lock().violate(problem);
            }
        }
    }

    /// Starts the nodes that are due, and notes which nodes have all their data again.
    fn revive(&mut self, sim: &mut Sim<'_>, now: Duration) {
        for id in self.spoiled.clone() {
            if self.is_complete(id) {
                trace::note(format!("n{id} has all its data again"));
                self.spoiled.remove(&id);
                self.world.checker.lock().note_repair(id);
            }
        }
        for (id, life) in self.lives.clone() {
            if matches!(life, SimNodeState::Down(at) if at <= now) {
                sim.bounce(name(id));
                self.lives.insert(id, SimNodeState::Runs);
            }
        }
    }

    /// Whether the node runs on intact stores and votes.
    fn is_complete(&self, id: u64) -> bool {
        let place = &self.world.places[&id];
        let has_joined =
            !place.joins.load(Ordering::Relaxed) || self.world.checker.lock().has_joined(id);
        has_joined
            && place.handle.lock().is_some()
            && place.ended.lock().is_none()
            && place.disk.has_learned()
            && !place.disk.is_damaged(SimStoreRole::Log)
            && !place.disk.is_damaged(SimStoreRole::State)
    }

    /// Whether the node needs a response from every voter, now or at its next start.
    fn is_recovering(&self, id: u64) -> bool {
        let disk = &self.world.places[&id].disk;
        self.spoiled.contains(&id) || disk.is_damaged(SimStoreRole::Log) || !disk.has_learned()
    }

    fn pass(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.passing).into_iter().partition(|(at, _)| *at <= now);
        self.passing = later;
        for (_, trouble) in due {
            match trouble {
                TemporaryFault::Disk(id) => {
                    self.world.places[&id].disk.set_faults(healthy(&self.world.plan))
                }
                TemporaryFault::Slow(id) => {
                    *self.world.places[&id].slowness.lock() = self.world.plan.slowness
                }
                TemporaryFault::Links => self.links_work(sim),
                TemporaryFault::Isolation(id) => {
                    for other in self.others(id) {
                        self.network.mend(sim, id, other);
                    }
                }
                TemporaryFault::LostEntries { victim, holders } => {
                    self.lose_latest_entries(sim, now, victim, &holders)
                }
                TemporaryFault::DamagedSnapshotBlocks(id) => {
                    self.world.places[&id].disk.set_damages_snapshots(false)
                }
                TemporaryFault::DamagedSnapshotTables => self.damage_snapshot_tables(),
                TemporaryFault::Flapping { until, from, to, cut } => {
                    if cut || now >= until {
                        self.network.mend(sim, from, to);
                    } else {
                        self.network.cut_between(sim, &[from], &[to]);
                    }
                    if now < until {
                        let at = now + Duration::from_millis(self.rng.random_range(5..150));
                        self.passing
                            .push((at, TemporaryFault::Flapping { until, from, to, cut: !cut }));
                    }
                }
            }
        }
    }
}

/// Whether a node may end for that reason: its disk gave it cause, and it says so. `failed`: its
/// disk did in this life; `damaged`: its disk was damaged.
fn is_excused(reason: &str, failed: bool, damaged: bool) -> bool {
    let says = |words: &[&str]| words.iter().any(|word| reason.contains(word));
    (failed && says(&["input/output error", "no space left on device", "an earlier write has failed"]))
        || (damaged && says(&["checksum", "damaged", "is corrupt", "missing", "repairs it"]))
        // The first task that notices a stop of replication says this; the disk may be the cause.
        || ((failed || damaged) && says(&["replication stopped unexpectedly"]))
}

#[cfg(test)]
mod tests {
    use super::is_excused;

    #[test]
    fn node_exit_is_excused_only_by_faults_of_its_disk() {
        let (full, damage) =
            ("writing: no space left on device", "reading: block checksum mismatch");
        assert!(is_excused(full, true, false));
        assert!(is_excused(damage, false, true));
        assert!(!is_excused(full, false, true), "the disk was not full");
        assert!(!is_excused(damage, true, false), "damage that came from elsewhere");
        for (failed, damaged) in [(false, false), (true, false), (false, true), (true, true)] {
            assert!(!is_excused(
                "the log does not fit the state: the log has a hole",
                failed,
                damaged
            ));
        }
        assert!(!is_excused("replication stopped unexpectedly", false, false));
    }
}
