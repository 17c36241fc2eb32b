//! The memory of guests: bounded for each invocation, for each caller and for the node.
//!
//! A running instance reserves its whole size. Most of a JavaScript instance is its shared image,
//! so while it waits, it keeps only the pages that it has written (`private_pages`).

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Notify;
use tokio::time::timeout;
use wasmtime::{ResourceLimiterAsync, Result};

use crate::call::{Limit, LimitExceeded, Limits};
use crate::callers::CallerShare;

/// Entries of all tables of a guest.
const TABLE_ENTRIES_MAX: usize = 1_000_000;
/// Memories grow by pages of this size.
pub(crate) const PAGE_BYTES: usize = 64 << 10;
/// The memory of an instance besides its linear memory: the stack, tables and page tables.
const INSTANCE_BYTES: usize = 128 << 10;
/// How long a guest waits for more memory. It keeps its own meanwhile, so guests can wait for each
/// other.
const GROWTH_WAIT_MAX: Duration = Duration::from_secs(1);
/// Images that are kept in memory can take this fraction of the pool.
const IMAGE_SHARE_DIVISOR: usize = 4;

/// What memory is needed for. This decides how much of the pool one caller can get.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MemoryClaim {
    Start,
    Growth,
    Resumption,
    /// Memory of the host, which cannot be waited for.
    Buffer,
}

impl MemoryClaim {
    /// Whether `bytes` can be added to `usage`, for a caller whose other invocations have
    /// `others_bytes`.
    fn is_granted(self, bytes: usize, others_bytes: usize, usage: &PoolUsage, max: usize) -> bool {
        // Otherwise waiting invocations that fill the pool could never finish. It is overdrawn by
        // at most one instance.
        if self == Self::Resumption && usage.running_count == 0 {
            return usage.bytes <= max;
        }
        let free_bytes_min = match self {
            // One caller fills seven eighths of the pool, and two fill 47 % each. The rest is for
            // other callers, and for running invocations.
            Self::Start => others_bytes / 7,
            Self::Growth => others_bytes / 31,
            Self::Resumption => max / 16,
            Self::Buffer => 0,
        };
        usage.bytes + bytes + free_bytes_min <= max
    }
}

/// The memory that all guests share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct MemoryPool(Arc<PoolState>);

struct PoolState {
    bytes_max: usize,
    usage: Mutex<PoolUsage>,
    released: Notify,
    /// Held by the waiting invocation that is the next to resume.
    resume_turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct PoolUsage {
    bytes: usize,
    /// The part of `bytes` that images have.
    image_bytes: usize,
    /// The instances that have started and are not suspended.
    running_count: usize,
}

/// The memory of an image that is not backed by a file. It is released on drop.
pub(crate) struct ImageReservation {
    pool: MemoryPool,
    bytes: usize,
}

impl MemoryPool {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Arc::new(PoolState {
            bytes_max,
            usage: Mutex::default(),
            released: Notify::new(),
            resume_turn: tokio::sync::Mutex::default(),
        }))
    }

    pub(crate) fn reserve_image(&self, bytes: usize) -> Option<ImageReservation> {
        let mut usage = self.lock();
        if usage.image_bytes + bytes > self.0.bytes_max / IMAGE_SHARE_DIVISOR
            || usage.bytes + bytes > self.0.bytes_max
        {
            return None;
        }
        usage.image_bytes += bytes;
        usage.bytes += bytes;
        Some(ImageReservation { pool: self.clone(), bytes })
    }

    fn release(&self, bytes: usize) {
        self.lock().bytes -= bytes;
        self.0.released.notify_waiters();
    }

    fn lock(&self) -> MutexGuard<'_, PoolUsage> {
        self.0.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ImageReservation {
    fn drop(&mut self) {
        self.pool.lock().image_bytes -= self.bytes;
        self.pool.release(self.bytes);
    }
}

/// The memory of one invocation: its instance, and what the host holds for it.
pub(crate) struct MemoryAccount {
    pool: MemoryPool,
    caller: CallerShare,
    bytes_max: usize,
    /// What counts against `bytes_max`.
    counted_bytes: AtomicUsize,
    /// What the invocation has of the pool.
    reserved_bytes: AtomicUsize,
}

impl MemoryAccount {
    /// Counts memory of the host until the result is dropped.
    pub(crate) fn hold(self: &Arc<Self>, bytes: usize) -> Result<HeldBytes, Limit> {
        self.check_limit(bytes)?;
        if !self.try_reserve(bytes, MemoryClaim::Buffer) {
            return Err(Limit::AllMemoryBytes(self.pool.0.bytes_max));
        }
        self.counted_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(HeldBytes { account: self.clone(), bytes })
    }

    fn check_limit(&self, more_bytes: usize) -> Result<(), Limit> {
        let bytes = self.counted_bytes.load(Ordering::Relaxed).saturating_add(more_bytes);
        if bytes > self.bytes_max { Err(Limit::MemoryBytes(self.bytes_max)) } else { Ok(()) }
    }

    fn try_reserve(&self, bytes: usize, claim: MemoryClaim) -> bool {
        let mut usage = self.pool.lock();
        let own_bytes = self.reserved_bytes.load(Ordering::Relaxed);
        let others_bytes = self.caller.0.bytes.load(Ordering::Relaxed).saturating_sub(own_bytes);
        if !claim.is_granted(bytes, others_bytes, &usage, self.pool.0.bytes_max) {
            return false;
        }
        usage.bytes += bytes;
        if matches!(claim, MemoryClaim::Start | MemoryClaim::Resumption) {
            usage.running_count += 1;
        }
        self.reserved_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.caller.0.bytes.fetch_add(bytes, Ordering::Relaxed);
        true
    }

    async fn reserve(
        &self,
        bytes: usize,
        claim: MemoryClaim,
        wait_max: Duration,
    ) -> Result<(), Limit> {
        let pool = &self.pool.0;
        let reserving = async {
            // Only the first in line is woken when memory is released.
            let _turn = match claim {
                MemoryClaim::Start => Some(self.caller.0.start_turn.lock().await),
                MemoryClaim::Resumption => Some(pool.resume_turn.lock().await),
                MemoryClaim::Growth | MemoryClaim::Buffer => None,
            };
            loop {
                let released = pin!(pool.released.notified());
                if self.try_reserve(bytes, claim) {
                    return;
                }
                released.await;
            }
        };
        timeout(wait_max, reserving).await.map_err(|_| Limit::AllMemoryBytes(pool.bytes_max))
    }

    fn release(&self, bytes: usize) {
        self.reserved_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.caller.0.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.pool.release(bytes);
    }
}

/// Memory that the host holds for an invocation.
pub(crate) struct HeldBytes {
    account: Arc<MemoryAccount>,
    bytes: usize,
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.account.counted_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.account.release(self.bytes);
    }
}

/// What happens when a guest asks for more than its `memory_bytes_max`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemoryRefusal {
    /// The invocation ends. The guest would otherwise trap without naming the limit.
    EndsCall,
    /// The allocation fails. The JavaScript engine then collects garbage, or throws an exception.
    FailsAllocation,
}

/// Bounds the memories and tables of an instance together, and releases them on drop.
pub(crate) struct MemoryLimiter {
    pub(crate) account: Arc<MemoryAccount>,
    refusal: MemoryRefusal,
    /// The limit for which an allocation has failed.
    pub(crate) exceeded: Option<Limit>,
    /// How long the invocation waits for the memory to start or resume.
    turn_wait_max: Duration,
    /// Memories never shrink, so this is also their peak.
    pub(crate) bytes: usize,
    /// What the instance has of the pool.
    reserved_bytes: usize,
    is_running: bool,
    entries: usize,
}

impl MemoryLimiter {
    pub(crate) fn new(
        pool: &MemoryPool,
        caller: &CallerShare,
        limits: &Limits,
        refusal: MemoryRefusal,
    ) -> Self {
        let account = Arc::new(MemoryAccount {
            pool: pool.clone(),
            caller: caller.clone(),
            bytes_max: limits.memory_bytes_max,
            counted_bytes: AtomicUsize::new(0),
            reserved_bytes: AtomicUsize::new(0),
        });
        Self {
            account,
            refusal,
            exceeded: None,
            // The error must name the memory, and not the run time.
            turn_wait_max: Duration::from_millis(limits.wall_ms_max / 2),
            bytes: 0,
            reserved_bytes: 0,
            is_running: false,
            entries: 0,
        }
    }

    /// Whether more than half of the pool is in use.
    pub(crate) fn is_pool_short(&self) -> bool {
        let pool = &self.account.pool;
        pool.lock().bytes > pool.0.bytes_max / 2
    }

    /// Releases all but `private_bytes`. The instance must not run until [`Self::resume`].
    pub(crate) fn suspend(&mut self, private_bytes: usize) {
        let shared_bytes = self.reserved_bytes.saturating_sub(private_bytes + INSTANCE_BYTES);
        self.stop(shared_bytes);
    }

    fn stop(&mut self, released_bytes: usize) {
        if std::mem::take(&mut self.is_running) {
            self.account.pool.lock().running_count -= 1;
        }
        self.reserved_bytes -= released_bytes;
        self.account.release(released_bytes);
    }

    /// Reserves the whole size of the instance again.
    pub(crate) async fn resume(&mut self) -> Result<(), LimitExceeded> {
        let bytes = self.bytes + INSTANCE_BYTES - self.reserved_bytes;
        self.reserve(bytes, MemoryClaim::Resumption).await
    }

    async fn reserve(&mut self, bytes: usize, claim: MemoryClaim) -> Result<(), LimitExceeded> {
        let wait_max = match claim {
            MemoryClaim::Growth | MemoryClaim::Buffer => GROWTH_WAIT_MAX,
            MemoryClaim::Start | MemoryClaim::Resumption => self.turn_wait_max,
        };
        self.account.reserve(bytes, claim, wait_max).await.map_err(LimitExceeded)?;
        self.reserved_bytes += bytes;
        self.is_running = true;
        Ok(())
    }
}

impl Drop for MemoryLimiter {
    fn drop(&mut self) {
        self.stop(self.reserved_bytes);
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
        let more = desired.saturating_sub(current);
        let is_start = self.reserved_bytes == 0;
        if let Err(limit) = self.account.check_limit(more) {
            if is_start || self.refusal == MemoryRefusal::EndsCall {
                return Err(LimitExceeded(limit).into());
            }
            self.exceeded = Some(limit);
            return Ok(false);
        }
        if is_start {
            self.reserve(more + INSTANCE_BYTES, MemoryClaim::Start).await?;
        } else {
            self.reserve(more, MemoryClaim::Growth).await?;
        }
        self.account.counted_bytes.fetch_add(more, Ordering::Relaxed);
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

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// An instance of 10 MiB, unless it finds no memory.
    async fn start(pool: &MemoryPool, caller: &CallerShare) -> Option<MemoryLimiter> {
        let limits = Limits {
            cpu_ms_max: 1,
            wall_ms_max: 2,
            memory_bytes_max: 12 * MIB,
            response_bytes_max: 1,
            requests_max: 1,
        };
        let mut limiter = MemoryLimiter::new(pool, caller, &limits, MemoryRefusal::EndsCall);
        limiter.memory_growing(0, 10 * MIB, None).await.ok().map(|_| limiter)
    }

    #[tokio::test]
    async fn one_caller_leaves_memory_for_others() {
        let pool = MemoryPool::new(200 * MIB);
        let greedy = CallerShare::new(1);
        let mut running = Vec::new();
        while let Some(limiter) = start(&pool, &greedy).await {
            running.push(limiter);
        }
        assert_eq!(running.len(), 17);
        assert!(start(&pool, &CallerShare::new(1)).await.is_some());
        drop(running);
        assert_eq!(pool.lock().bytes, 0);
    }

    #[tokio::test]
    async fn waiting_instances_keep_only_their_private_pages() {
        let pool = MemoryPool::new(100 * MIB);
        let caller = CallerShare::new(1);
        let mut waiting = Vec::new();
        for _ in 0..50 {
            let mut limiter = start(&pool, &caller).await.unwrap();
            limiter.suspend(MIB);
            waiting.push(limiter);
        }
        for mut limiter in waiting {
            limiter.resume().await.unwrap();
        }
        assert_eq!(pool.lock().bytes, 0);
    }

    #[tokio::test]
    async fn waiting_instances_can_finish_after_they_have_filled_the_pool() {
        let pool = MemoryPool::new(100 * MIB);
        let caller = CallerShare::new(1);
        let mut waiting = Vec::new();
        for _ in 0..32 {
            let mut limiter = start(&pool, &caller).await.unwrap();
            limiter.suspend(MIB);
            waiting.push(limiter);
        }
        for limiter in &mut waiting {
            limiter.resume().await.unwrap();
            limiter.suspend(3 * MIB - INSTANCE_BYTES);
        }
        assert_eq!(pool.lock().bytes, 96 * MIB);
        for mut limiter in waiting {
            limiter.resume().await.unwrap();
        }
        assert_eq!(pool.lock().running_count, 0);
    }

    #[tokio::test]
    async fn buffers_of_the_host_count_against_the_limit() {
        let pool = MemoryPool::new(100 * MIB);
        let mut limiter = start(&pool, &CallerShare::new(1)).await.unwrap();
        let held = limiter.account.hold(2 * MIB).unwrap();
        assert_eq!(limiter.account.hold(1).err(), Some(Limit::MemoryBytes(12 * MIB)));
        assert!(limiter.memory_growing(0, PAGE_BYTES, None).await.is_err());
        drop(held);
        assert!(limiter.memory_growing(0, PAGE_BYTES, None).await.unwrap());
    }
}
