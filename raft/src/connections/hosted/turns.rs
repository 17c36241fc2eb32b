//! Makes the long requests of one login role take turns on the CPU, one per core, in round-robin
//! order. The OS shares the CPU by thread, so a role with many of them would otherwise starve the
//! threads that decide and replicate writes.
//!
//! Long reads also lower their priority. These requests do not: they hold locks, and their threads
//! return to a shared pool, where they could not raise it again.

use std::cell::Cell;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::connections::limits::{TURN_TIME, TURN_TIME_MAX};

/// The turns of one attempt. The first needs no permit, so a short request never waits.
pub(super) struct AttemptTurns {
    /// The role's permits.
    permits: Arc<Semaphore>,
    /// When the current turn began.
    began: Cell<Instant>,
    /// Releases the permit of that turn when it is dropped.
    release: Cell<Option<DropGuard>>,
}

impl AttemptTurns {
    pub(super) fn new(permits: Arc<Semaphore>) -> Self {
        Self { permits, began: Cell::new(Instant::now()), release: Cell::new(None) }
    }

    pub(super) fn is_turn_over(&self) -> bool {
        self.began.get().elapsed() >= TURN_TIME
    }

    pub(super) fn release_permit(&self) {
        self.release.set(None);
    }

    /// Rejoins the back of the queue, and blocks the thread until its next turn or until `cancel`.
    pub(super) fn wait_for_turn(&self, runtime: &Handle, cancel: &CancellationToken) {
        self.release_permit();
        let acquiring = cancel.run_until_cancelled(self.permits.clone().acquire_owned());
        let permit = runtime.block_on(acquiring);
        let released = CancellationToken::new();
        self.release.set(Some(released.clone().drop_guard()));
        self.began.set(Instant::now());
        // A task keeps the permit, because the thread can block in the middle of a turn, for
        // example on the client of a `COPY`.
        runtime.spawn(async move {
            let _ = timeout(TURN_TIME_MAX, released.cancelled()).await;
            drop(permit);
        });
    }
}
