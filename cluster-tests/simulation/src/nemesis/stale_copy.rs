//! Copies a running node's disk, and later starts the copy at a new address.
//!
//! The copy lacks the entries that were committed in between. The network is then partitioned, to
//! check that the original (`copy.node`) and the copy (`copy.host`) never both count as voters.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use rand::RngExt;
use rand::seq::SliceRandom;
use turmoil::Sim;

use super::{Nemesis, SimNodeState};
use crate::plan::StaleCopyPlan;
use crate::trace;

/// The maximum time between two phases.
const PHASE_MS_MAX: u64 = 4_000;

/// The next step of the move.
#[derive(Clone, Copy, Debug)]
pub(super) enum MovePhase {
    BeforeCopy,
    BeforeStart { due: Duration, committed_at_copy: u64 },
    BeforeSplit { due: Duration },
    Done,
}

impl Nemesis {
    /// Performs the next phase if it is due: copy the disk, start the copy, or split the network.
    pub(super) fn advance_move(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let Some(copy) = self.world.plan.stale_copy else { return };
        let committed = self.world.checker.lock().committed();
        self.move_phase = match self.move_phase {
            MovePhase::BeforeCopy if self.can_move(copy.node) => {
                self.copy_disk(copy);
                MovePhase::BeforeStart {
                    due: now + self.draw_delay(),
                    committed_at_copy: committed,
                }
            }
            MovePhase::BeforeStart { due, committed_at_copy } if now >= due => {
                trace::note(format!("n{} starts as a stale copy of n{}", copy.host, copy.node));
                self.world.checker.lock().coverage.entries_missing_from_copies +=
                    committed - committed_at_copy;
                if !copy.keeps_original {
                    let loses_power = self.rng.random();
                    self.crash(sim, now, copy.node, loses_power);
                    self.lives.remove(&copy.node);
                }
                // Marking the host as down until now makes the nemesis start it.
                self.lives.insert(copy.host, SimNodeState::Down(now));
                MovePhase::BeforeSplit { due: now + self.draw_delay() }
            }
            MovePhase::BeforeSplit { due } if now >= due && !self.over => {
                self.split_between_copies(sim, copy);
                MovePhase::Done
            }
            unchanged => unchanged,
        };
    }

    fn draw_delay(&mut self) -> Duration {
        Duration::from_millis(self.rng.random_range(1..=PHASE_MS_MAX))
    }

    fn can_move(&self, node: u64) -> bool {
        let handle = self.world.places[&node].handle.lock();
        handle.as_ref().is_some_and(|it| it.feature_level() >= aerodb_proto::FEATURE_LEVEL_MIN)
    }

    fn copy_disk(&self, copy: StaleCopyPlan) {
        trace::note(format!("the disk of n{} is copied to n{}", copy.node, copy.host));
        let source = &self.world.places[&copy.node];
        let target = &self.world.places[&copy.host];
        target.disk.copy_from(&source.disk);
        let mut checker = self.world.checker.lock();
        checker.note_copy(copy.host, copy.node);
        if let Err(error) = copy_directory(&source.dir, &target.dir) {
            checker.violate(format!("cannot copy the files of n{}: {error}", copy.node));
        }
    }

    /// Partitions the hosts so that both sides would have a majority if both copies counted.
    fn split_between_copies(&mut self, sim: &Sim<'_>, copy: StaleCopyPlan) {
        let mut with_original: Vec<u64> =
            (1..=self.world.plan.nodes).filter(|id| *id != copy.node).collect();
        with_original.shuffle(&mut self.rng);
        let mut with_copy = with_original.split_off(with_original.len() / 2);
        with_original.push(copy.node);
        with_copy.push(copy.host);
        trace::note(format!("a partition separates {with_original:?} from {with_copy:?}"));
        self.network.heal(sim);
        self.network.cut_between(sim, &with_original, &with_copy);
    }
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
