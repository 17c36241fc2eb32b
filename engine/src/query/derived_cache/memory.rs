//! Memory accounting. A segment counts against the limit until its last user drops it, even if the
//! cache has already evicted it.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The sum of all charges.
#[derive(Clone, Default)]
pub(super) struct MemoryUsage(Arc<AtomicUsize>);

impl MemoryUsage {
    pub(super) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// A charge of zero bytes.
    pub(super) fn start_charge(&self) -> MemoryCharge {
        MemoryCharge { usage: self.clone(), bytes: 0 }
    }
}

/// Bytes that count as used until this is dropped.
pub(super) struct MemoryCharge {
    usage: MemoryUsage,
    bytes: usize,
}

impl MemoryCharge {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn set(&mut self, bytes: usize) {
        if bytes >= self.bytes {
            self.usage.0.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else {
            self.usage.0.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A segment with the charge for its memory.
pub(crate) struct ChargedSegment<S> {
    segment: S,
    _charge: MemoryCharge,
}

impl<S> ChargedSegment<S> {
    pub(super) fn new(segment: S, charge: MemoryCharge) -> Self {
        Self { segment, _charge: charge }
    }
}

impl<S> Deref for ChargedSegment<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.segment
    }
}
