//! Counts the CPU time, allocations and written bytes of the whole process, which includes the
//! helper threads of scans. RocksDB's C++ allocations are not counted.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use mimalloc::MiMalloc;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::Result;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);
/// The size of the encoded log entries.
pub(crate) static LOG_BYTES: AtomicU64 = AtomicU64::new(0);
/// The size of the keys and values written to the store, before compression.
pub(crate) static STATE_BYTES: AtomicU64 = AtomicU64::new(0);

#[derive(Serialize, Deserialize)]
pub(crate) struct Costs {
    pub(crate) cpu_ns: u64,
    pub(crate) allocations: u64,
    pub(crate) log_bytes: u64,
    pub(crate) state_bytes: u64,
}

/// Measures `work`. It is never inlined, so that a profile can be restricted to its callees.
#[inline(never)]
pub(crate) fn measure(work: &mut dyn FnMut() -> Result<()>) -> Result<Costs> {
    for counter in [&ALLOCATIONS, &LOG_BYTES, &STATE_BYTES] {
        counter.store(0, Relaxed);
    }
    let start_ns = read_cpu_ns();
    work()?;
    Ok(Costs {
        cpu_ns: read_cpu_ns() - start_ns,
        allocations: ALLOCATIONS.load(Relaxed),
        log_bytes: LOG_BYTES.load(Relaxed),
        state_bytes: STATE_BYTES.load(Relaxed),
    })
}

fn read_cpu_ns() -> u64 {
    // `deploy/checks/counts` sets this variable to skip the clock under Valgrind, which unmaps the
    // vDSO through which rustix reads it.
    if std::env::var_os("AERODB_BENCH_UNTIMED").is_some() {
        return 0;
    }
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// The server's allocator with a counter. A reallocation counts as an allocation.
struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: every method passes its arguments unchanged to mimalloc, which has the same contract.
#[allow(unsafe_code, reason = "the trait of allocators is unsafe")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }
}
