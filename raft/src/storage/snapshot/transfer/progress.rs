//! Progress of transfers, for the cluster's status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// The progress of one transfer.
#[derive(Debug, Default)]
pub(crate) struct TransferProgress {
    bytes_done: AtomicU64,
    bytes_total: AtomicU64,
}

impl TransferProgress {
    pub(crate) fn new(total: u64, done: u64) -> Self {
        Self { bytes_done: done.into(), bytes_total: total.into() }
    }

    pub(crate) fn add(&self, bytes: u64) {
        self.bytes_done.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The transferred and total bytes.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        (self.bytes_done.load(Ordering::Relaxed), self.bytes_total.load(Ordering::Relaxed))
    }
}

/// This node's outgoing transfers, by receiver.
#[derive(Debug, Default)]
pub(crate) struct OutgoingTransfers {
    running: Mutex<BTreeMap<u64, Arc<TransferProgress>>>,
}

impl OutgoingTransfers {
    /// Registers a transfer of `total` bytes to `target`, of which it already has `done`, until the
    /// guard is dropped.
    pub(crate) fn begin(&self, target: u64, total: u64, done: u64) -> TransferGuard<'_> {
        let progress = Arc::new(TransferProgress::new(total, done));
        self.running.lock().insert(target, progress.clone());
        TransferGuard { transfers: self, target, progress }
    }

    /// The running transfers, as target, transferred bytes and total bytes.
    pub(crate) fn running(&self) -> Vec<(u64, u64, u64)> {
        let running = self.running.lock();
        running
            .iter()
            .map(|(target, progress)| (*target, progress.bytes().0, progress.bytes().1))
            .collect()
    }
}

/// Keeps a transfer registered until dropped.
#[derive(Debug)]
pub(crate) struct TransferGuard<'a> {
    transfers: &'a OutgoingTransfers,
    target: u64,
    progress: Arc<TransferProgress>,
}

impl TransferGuard<'_> {
    /// The progress, for an observer that outlives the transfer.
    pub(crate) fn share(&self) -> Arc<TransferProgress> {
        self.progress.clone()
    }
}

impl std::ops::Deref for TransferGuard<'_> {
    type Target = TransferProgress;

    fn deref(&self) -> &TransferProgress {
        &self.progress
    }
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        let mut running = self.transfers.running.lock();
        // A newer transfer to the same node may have replaced this one.
        if running.get(&self.target).is_some_and(|shown| Arc::ptr_eq(shown, &self.progress)) {
            running.remove(&self.target);
        }
    }
}
