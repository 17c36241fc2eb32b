//! Pauses deciding while a large write is replicated and applied as one entry.
//!
//! Below feature level 11, that is every large write. From then on, it is a detached run, or the
//! part of a transaction that cannot move to hidden steps.

use std::time::Duration;

use aerodb_engine::decide::WorkGrant;
use tokio::time::Instant;

use super::Epoch;

/// A large write that is decided and not applied yet.
pub(super) struct LargeCommit {
    seq: u64,
    began: Instant,
    bytes: usize,
    /// The number of detached runs that it needed.
    runs: u32,
    /// How long those runs blocked other writes.
    held_for: Duration,
}

#[inline]
pub(super) fn is_large(grant: &WorkGrant) -> bool {
    matches!(grant, WorkGrant::Detached(run) if run.is_large())
}

impl Epoch<'_> {
    /// Pauses deciding for the large write in the entry under construction.
    pub(super) fn begin_large_commit(&mut self, began: Instant, runs: u32, held_for: Duration) {
        let seq = self.decider.next_seq();
        let bytes = self.decider.building_bytes();
        self.large_commit = Some(LargeCommit { seq, began, bytes, runs, held_for });
        self.building_bulk += bytes;
    }

    /// Resumes deciding if the large write is applied.
    pub(super) fn end_large_commit(&mut self) {
        let applied_seq = self.applied_seq;
        let Some(commit) = self.large_commit.take_if(|it| it.seq <= applied_seq) else { return };
        self.callers.charge_exclusive(commit.began);
        tracing::info!(
            event = "large_write_applied",
            bytes = commit.bytes,
            runs = commit.runs,
            held_ms = commit.held_for.as_millis() as u64,
            pause_ms = commit.began.elapsed().as_millis() as u64,
            "a large write was applied"
        );
    }
}
