//! The server's global allocator.
//!
//! It has its own crate because every allocation passes through functions that are generated in the
//! crate that declares the allocator. This small crate can be optimized in all server builds,
//! unlike the binary's own large crate.

use mimalloc::sys::{mi_option_allow_thp, mi_option_arena_purge_mult};

/// Rust code uses mimalloc, because the system allocator took a seventh of a write's CPU time.
/// RocksDB still uses the system allocator: replacing `malloc` with mimalloc conflicts with
/// `libfaketime`, which the fault tests need.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Makes the allocator return freed memory page by page, after one second.
///
/// By default, mimalloc waits four seconds, and returns only aligned ranges of 2 MiB if the system
/// has transparent huge pages. A node does not use those, and one live allocation would keep such a
/// range resident.
pub fn configure() {
    mimalloc::option_set_enabled(mi_option_allow_thp, false);
    mimalloc::option_set(mi_option_arena_purge_mult, 1);
}

/// Returns freed memory to the system now. mimalloc does so only while it frees further pages,
/// which an idle process does not.
pub fn return_freed_memory() {
    let is_forced = true;
    mimalloc::collect(is_forced);
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    fn read_resident_mib() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim_end_matches("kB").trim().parse::<usize>().unwrap() / 1024
    }

    #[test]
    fn memory_between_live_allocations_returns_to_the_system() {
        super::configure();
        // 128 MiB in pages of 64 KiB. One block of each 1 MiB stays.
        let blocks: Vec<Vec<u8>> = (0..32_768).map(|_| black_box(vec![1; 4_096])).collect();
        let before = read_resident_mib();
        let kept: Vec<_> = blocks.into_iter().step_by(256).collect();
        super::return_freed_memory();
        let after = read_resident_mib();
        assert!(after + 64 < before, "{after} of {before} MiB are still resident");
        black_box(kept);
    }
}
