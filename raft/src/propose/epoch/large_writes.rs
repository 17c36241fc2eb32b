//! Tracks large writes until their commits are applied. It then logs each one, and charges its
//! duration to the budget of time during which other writers may be blocked.

use std::time::Duration;

use aerodb_engine::decide::WorkGrant;
use tokio::time::Instant;

use super::Epoch;
use crate::propose::worker::{RunBatches, RunHistory};

/// A large write whose commit is decided and not applied yet.
pub(super) struct LargeWrite {
    /// The sequence number of the entry that commits it.
    seq: u64,
    began: Instant,
    bytes: usize,
    /// Set if its rows were logged in hidden batches before that entry.
    batches: Option<RunBatches>,
    /// The number of detached runs that it needed.
    runs: u32,
    /// How long those runs blocked other writes.
    held_for: Duration,
}

#[inline]
pub(super) fn is_large(grant: &WorkGrant) -> bool {
    match grant {
        WorkGrant::Detached(run) => run.is_large(),
        WorkGrant::AfterBatches => true,
        _ => false,
    }
}

impl Epoch<'_> {
    /// Starts to track the large write in the entry under construction. `runs` describes its
    /// detached runs, and is `None` for the commit of an interactive transaction.
    pub(super) fn track_large_write(&mut self, began: Instant, runs: Option<&RunHistory>) {
        let bytes = self.decider.building_bytes();
        self.large_writes.push_back(LargeWrite {
            seq: self.decider.next_seq(),
            began,
            bytes,
            batches: runs.and_then(|it| it.batches),
            runs: runs.map_or(1, |it| it.count),
            held_for: runs.map_or(Duration::ZERO, |it| it.held_for),
        });
        self.building_bulk += bytes;
    }

    /// Charges and logs the large writes whose entries have been applied, and stops tracking them.
    pub(super) fn complete_large_writes(&mut self) {
        while self.large_writes.front().is_some_and(|it| it.seq <= self.applied_seq) {
            let Some(write) = self.large_writes.pop_front() else { break };
            self.callers.charge_exclusive(write.began);
            let began = write.batches.map_or(write.began, |it| it.began);
            tracing::info!(
                event = "large_write_applied",
                bytes = write.batches.map_or(write.bytes, |it| it.effect_bytes),
                runs = write.runs,
                held_ms = write.held_for.as_millis() as u64,
                pause_ms = began.elapsed().as_millis() as u64,
                "a large write was applied"
            );
        }
    }
}
