//! Tells the replication streams when a ReadIndex round is waiting for heartbeats.
//!
//! openraft ends such a round once a quorum has acknowledged requests that were sent after it
//! began. It matches responses to requests by log ID, and a commit notice has the log ID of the
//! request before it. The response to that earlier request would therefore count as a response to
//! the notice, and a deposed leader could confirm a read with acknowledgments that were delayed.
//!
//! During a round, the streams drop each acknowledgment that a notice follows; the next one covers
//! it. A later round is not affected, because it begins after the notice was created. The age of
//! stale reads relies on the same times, so an acknowledgment is also dropped if the notice was
//! created long after its request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the rounds in progress. Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct HeartbeatRounds(Arc<AtomicUsize>);

impl HeartbeatRounds {
    /// Counts a round until the result is dropped.
    pub(crate) fn begin(&self) -> HeartbeatRound<'_> {
        self.0.fetch_add(1, Ordering::SeqCst);
        HeartbeatRound(&self.0)
    }

    pub(super) fn are_in_progress(&self) -> bool {
        self.0.load(Ordering::SeqCst) > 0
    }
}

/// A round in progress.
pub(crate) struct HeartbeatRound<'a>(&'a AtomicUsize);

impl Drop for HeartbeatRound<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
