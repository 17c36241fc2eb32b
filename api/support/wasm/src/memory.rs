//! The memory of guests: bounded for each, and for all of them together.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use wasmtime::{Error, ResourceLimiterAsync, Result};

use crate::call::{Limit, LimitExceeded};

/// Entries of all tables of a guest.
const TABLE_ENTRIES_MAX: usize = 1_000_000;
/// Memories grow by pages of this size.
pub(crate) const PAGE_BYTES: usize = 64 << 10;
/// How long a guest waits for memory that others have. It keeps its own meanwhile, so that guests
/// may wait for each other.
const ROOM_TIME_MAX: Duration = Duration::from_secs(1);

/// The memory that all guests share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct MemoryPool {
    pages: Arc<Semaphore>,
    bytes_max: usize,
}

impl MemoryPool {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let pages = (bytes_max / PAGE_BYTES).min(Semaphore::MAX_PERMITS);
        Self { pages: Arc::new(Semaphore::new(pages)), bytes_max }
    }

    /// Takes `bytes`, once they are free. `None`: they were not in time.
    async fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let pages = u32::try_from(bytes.div_ceil(PAGE_BYTES)).ok()?;
        let taking = self.pages.clone().acquire_many_owned(pages);
        timeout(ROOM_TIME_MAX, taking).await.ok()?.ok()
    }
}

/// Bounds the memories and tables of an instance, all together. Dropped with it, it gives its
/// memory back.
pub(crate) struct MemoryLimiter {
    pool: MemoryPool,
    /// What it has of the pool.
    taken: Option<OwnedSemaphorePermit>,
    bytes_max: usize,
    /// Memories never shrink, so that this is also their peak.
    pub(crate) bytes: usize,
    entries: usize,
}

impl MemoryLimiter {
    pub(crate) fn new(pool: MemoryPool, bytes_max: usize) -> Self {
        Self { pool, taken: None, bytes_max, bytes: 0, entries: 0 }
    }
}

#[async_trait]
impl ResourceLimiterAsync for MemoryLimiter {
    async fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        _: Option<usize>,
    ) -> Result<bool> {
        // A refusal would end in a trap of the guest that does not name the limit.
        let exceeded = |limit| Err(Error::new(LimitExceeded(limit)));
        let more = desired.saturating_sub(current);
        if self.bytes + more > self.bytes_max {
            return exceeded(Limit::MemoryBytes(self.bytes_max));
        }
        let Some(taken) = self.pool.take(more).await else {
            return exceeded(Limit::AllMemoryBytes(self.pool.bytes_max));
        };
        match &mut self.taken {
            Some(held) => held.merge(taken),
            none => *none = Some(taken),
        }
        self.bytes += more;
        Ok(true)
    }

    async fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        _: Option<usize>,
    ) -> Result<bool> {
        let entries = self.entries + desired.saturating_sub(current);
        let fits = entries <= TABLE_ENTRIES_MAX;
        if fits {
            self.entries = entries;
        }
        Ok(fits)
    }
}
