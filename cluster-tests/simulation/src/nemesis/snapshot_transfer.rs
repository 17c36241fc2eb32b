//! Makes a follower need a snapshot while the leader's snapshot is damaged.
//!
//! Damage at random times almost never meets a transfer: a scrub or a read finds it first, or a
//! newer snapshot replaces the damaged one.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use turmoil::Sim;

use super::{Nemesis, SimNodeState, TemporaryFault};
use crate::check::SimCoverage;
use crate::trace;

/// How long other faults stay paused after the follower's restart, so that the transfer begins.
const TRANSFER_PAUSE: Duration = Duration::from_millis(500);

impl Nemesis {
    /// Stops a follower for long enough that the leader may purge the entries that it needs, and
    /// damages the snapshot that it is then sent. No other fault begins meanwhile.
    pub(super) fn damage_next_transfer(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let Some(leader) = self.leader() else { return };
        let mut followers = self.running();
        followers.retain(|id| *id != leader);
        // Without a quorum, the leader commits nothing and the follower does not fall behind.
        if followers.len() <= self.world.plan.nodes as usize / 2 {
            return;
        }
        let Some(follower) = followers.choose(&mut self.rng).copied() else { return };
        self.crash(sim, now, follower, false);
        let restart = now + Duration::from_millis(self.rng.random_range(1_500..2_500));
        self.next = restart + TRANSFER_PAUSE;
        self.lives.insert(follower, SimNodeState::Down(restart));
        if self.rng.random_bool(0.5) {
            trace::note(format!("new snapshots of n{leader} have a damaged block"));
            self.world.places[&leader].disk.set_damages_snapshots(true);
            self.damaged_hosts.insert(leader);
            self.passing.push((restart, TemporaryFault::DamagedSnapshotBlocks(leader)));
        } else {
            self.passing.push((restart, TemporaryFault::DamagedSnapshotTables));
        }
    }

    /// Damages the tables of the leader's snapshots, which then no longer match their manifests.
    pub(super) fn damage_snapshot_tables(&mut self) {
        let Some(leader) = self.leader() else { return };
        for path in self.list_snapshot_files(leader) {
            if path.extension().is_some_and(|suffix| suffix == "sst") {
                self.damage_file(leader, &path);
            }
        }
    }
}

/// Counts the exit of a node if its `reason` is damage in a snapshot that it was going to send.
pub(super) fn count_refused_transfer(coverage: &mut SimCoverage, reason: &str) {
    let is_refusal = reason.contains("the snapshot cannot be read")
        || reason.contains("the snapshot on this node is corrupt");
    if is_refusal && reason.contains("block checksum mismatch") {
        coverage.damaged_blocks_not_sent += 1;
    } else if is_refusal {
        coverage.damaged_files_not_sent += 1;
    }
}
