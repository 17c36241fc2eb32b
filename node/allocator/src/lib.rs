//! The server's global allocator.
//!
//! Every allocation passes through functions that are generated in the crate that declares the
//! allocator. This crate is optimized in all server builds, unlike the binary's own large crate.

/// The system allocator took a seventh of a write's CPU time. RocksDB still uses it: as a
/// replacement for `malloc`, mimalloc conflicts with `libfaketime`, which the fault tests need.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
