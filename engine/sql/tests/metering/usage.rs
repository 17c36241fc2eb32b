//! Measures the CPU time and memory of the current thread, which other processes do not affect.

#![allow(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use rustix::time::{ClockId, clock_gettime};

thread_local! {
    /// The bytes allocated since the measurement began, and their maximum.
    static BYTES: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn count(change: isize) {
    BYTES.with(|bytes| {
        let (live, peak) = bytes.get();
        bytes.set((live + change, peak.max(live + change)));
    });
}

// SAFETY: every call is forwarded unchanged, and counting does not allocate.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as isize - layout.size() as isize);
        unsafe { System.realloc(pointer, layout, size) }
    }
}

fn read_cpu_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// The result of `work`, its CPU time in nanoseconds, and its peak memory in bytes.
pub(crate) fn measure<T>(work: impl FnOnce() -> T) -> (T, u64, usize) {
    BYTES.set((0, 0));
    let began = read_cpu_ns();
    let result = work();
    (result, read_cpu_ns() - began, BYTES.get().1 as usize)
}
