//! Corruption of a node's log, state, snapshots and metadata. Nodes must repair it themselves.
//!
//! Only a minority of the nodes has a damaged log or state at any time, so an intact copy of each
//! committed entry always exists. Snapshots and `integrity` hold no entry of their own, so they are
//! damaged on any node.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use turmoil::Sim;

use super::{Nemesis, SimNodeState, TemporaryFault};
use crate::store::{SimStoreDamage, SimStoreRole};
use crate::trace;

/// Bytes that a zeroed block covers. The simulation's files are small.
const BLOCK_BYTES: usize = 64;

/// The ways in which a log loses entries or its vote at once.
const LOG_LOSSES: [SimStoreDamage; 4] = [
    SimStoreDamage::FalseTail,
    SimStoreDamage::FalseTail,
    SimStoreDamage::LostTail,
    SimStoreDamage::Unreadable,
];

impl Nemesis {
    /// Damages one node.
    pub(super) fn corrupt(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let Some(any) = self.running().choose(&mut self.rng).copied() else { return };
        // The leader's data is what other nodes receive.
        let id = self.leader().filter(|_| self.rng.random_bool(0.4)).unwrap_or(any);
        let dir = self.world.places[&id].dir.clone();
        let role = if self.rng.random_bool(0.5) { SimStoreRole::Log } else { SimStoreRole::State };
        match self.rng.random_range(0..16) {
            0..2 => self.damage_snapshot(id),
            2 => {
                if self.rng.random_bool(0.5) {
                    self.crash(sim, now, id, false);
                }
                self.damage_file(id, &dir.join("integrity"));
            }
            _ if !self.may_spoil(id) => {}
            3..6 => {
                self.damage_store(id, role, SimStoreDamage::Block);
                // A follower that falls behind may need a snapshot of the damaged state.
                if role == SimStoreRole::State && id != any {
                    self.crash(sim, now, any, false);
                }
            }
            6..9 => self.isolate_minority(sim, now),
            9..11 => {
                self.crash(sim, now, id, true);
                self.lose_log_entries(id);
            }
            11..14 => {
                self.crash(sim, now, id, true);
                let damage = [SimStoreDamage::Block, SimStoreDamage::Unreadable];
                let damage = damage[self.rng.random_range(0..damage.len())];
                self.damage_store(id, role, damage);
                // The state shares its tables with the snapshot through hard links.
                if role == SimStoreRole::State && self.rng.random_bool(0.5) {
                    self.damage_snapshot(id);
                }
            }
            14 => {
                self.crash(sim, now, id, true);
                if self.damage_file(id, &dir.join("state").join("CURRENT")) {
                    self.note_store_damage(id, SimStoreRole::State);
                }
            }
            _ => {
                self.crash(sim, now, id, true);
                let name = if role == SimStoreRole::Log { "log" } else { "state" };
                if fs::remove_dir_all(dir.join(name)).is_ok() {
                    trace::note(format!("n{id}: the directory {name} is deleted"));
                    self.damaged_hosts.insert(id);
                    self.note_store_damage(id, role);
                }
            }
        }
    }

    /// Cuts off a minority, so that new entries depend on every other node, and schedules
    /// [`Self::lose_latest_entries`].
    fn isolate_minority(&mut self, sim: &Sim<'_>, now: Duration) {
        let Some(leader) = self.leader() else { return };
        let mut followers = self.others(leader);
        followers.shuffle(&mut self.rng);
        let outdated = followers.split_off(followers.len().div_ceil(2));
        let victim = followers[0];
        followers.push(leader);
        trace::note(format!("{outdated:?} are cut off before n{victim} loses entries"));
        self.network.cut_between(sim, &outdated, &followers);
        followers.remove(0);
        let at = now + Duration::from_millis(self.rng.random_range(100..400));
        self.passing.push((at, TemporaryFault::LostEntries { victim, holders: followers }));
    }

    /// Makes `victim` lose acknowledged entries while their other `holders` are offline. The victim
    /// and the outdated minority form a majority, but must not elect a leader.
    pub(super) fn lose_latest_entries(
        &mut self,
        sim: &mut Sim<'_>,
        now: Duration,
        victim: u64,
        holders: &[u64],
    ) {
        if !self.may_spoil(victim) || !self.running().contains(&victim) {
            return;
        }
        self.crash(sim, now, victim, false);
        self.lose_log_entries(victim);
        self.lives.insert(victim, SimNodeState::Down(now));
        let offline = Duration::from_millis(self.rng.random_range(1_000..2_500));
        for holder in holders {
            self.crash(sim, now, *holder, false);
            self.lives.insert(*holder, SimNodeState::Down(now + offline));
        }
        self.network.heal(sim);
    }

    fn lose_log_entries(&mut self, id: u64) {
        let damage = LOG_LOSSES[self.rng.random_range(0..LOG_LOSSES.len())];
        self.damage_store(id, SimStoreRole::Log, damage);
    }

    fn damage_store(&mut self, id: u64, role: SimStoreRole, damage: SimStoreDamage) {
        let Some(what) = self.world.places[&id].disk.damage(role, damage) else { return };
        trace::note(format!("n{id}, {role:?}: {what}"));
        self.damaged_hosts.insert(id);
        self.note_store_damage(id, role);
        if damage == SimStoreDamage::FalseTail {
            self.world.checker.lock().coverage.false_tails += 1;
        }
    }

    fn note_store_damage(&mut self, id: u64, role: SimStoreRole) {
        self.spoiled.insert(id);
        self.world.checker.lock().note_damage(id, role);
    }

    /// Damages a table or the manifest of a snapshot, which may still be in transfer.
    fn damage_snapshot(&mut self, id: u64) {
        let files = self.list_snapshot_files(id);
        if let Some(path) = files.choose(&mut self.rng) {
            self.damage_file(id, path);
        }
    }

    /// Lists the tables and manifests of the snapshots on `id`.
    pub(super) fn list_snapshot_files(&self, id: u64) -> Vec<PathBuf> {
        list_tables_and_manifests(&self.world.places[&id].dir.join("snapshots"))
    }

    /// Flips a bit in a real file, zeroes a block of it, truncates it or deletes it. Returns
    /// whether the file has changed.
    pub(super) fn damage_file(&mut self, id: u64, path: &Path) -> bool {
        let Some(intact) = fs::read(path).ok().filter(|bytes| !bytes.is_empty()) else {
            return false;
        };
        let mut bytes = intact.clone();
        let at = self.rng.random_range(0..bytes.len());
        let (what, done) = match self.rng.random_range(0..5) {
            0 => ("deleted", fs::remove_file(path)),
            1 => ("truncated", fs::write(path, &bytes[..at])),
            2 => {
                bytes[at..].iter_mut().take(BLOCK_BYTES).for_each(|byte| *byte = 0);
                ("zeroed", fs::write(path, &bytes))
            }
            _ => {
                bytes[at] ^= 1 << self.rng.random_range(0..8);
                ("flipped", fs::write(path, &bytes))
            }
        };
        if done.is_err() || fs::read(path).is_ok_and(|now| now == intact) {
            return false;
        }
        let inside = path.strip_prefix(&self.world.places[&id].dir).unwrap_or(path);
        trace::note(format!("n{id}: {} is {what} at byte {at}", inside.display()));
        self.damaged_hosts.insert(id);
        let mut checker = self.world.checker.lock();
        if inside.starts_with("snapshots") {
            checker.coverage.snapshots_damaged += 1;
            if let Ok(damaged) = fs::read(path) {
                checker.note_damaged_file(id, &damaged);
            }
        } else {
            checker.coverage.metadata_damaged += 1;
        }
        true
    }
}

/// Lists the tables and manifests below `dir`, in the same order in every run.
fn list_tables_and_manifests(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(list_tables_and_manifests(&path));
        } else if path.extension().is_some_and(|suffix| suffix == "sst" || suffix == "aerodb") {
            found.push(path);
        }
    }
    found.sort();
    found
}
