//! The server's global allocator.
//!
//! It has its own crate because every allocation passes through functions that are generated in the
//! crate that declares the allocator. This small crate can be optimized in all server builds,
//! unlike the binary's own large crate.

/// Rust code uses mimalloc, because the system allocator took a seventh of a write's CPU time.
/// RocksDB still uses the system allocator: replacing `malloc` with mimalloc conflicts with
/// `libfaketime`, which the fault tests need.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
