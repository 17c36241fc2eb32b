//! The `aerodb` binary: the database server, the supervisor for local clusters, and the
//! command-line client.
//!
//! This crate is outside the replicated state machine, so it may use clocks and random numbers.
#![allow(clippy::disallowed_methods)]

mod cli;
mod server;
mod shared;
mod tools;

use std::process::ExitCode;

/// A seventh of a write's processor time was spent in the system's allocator. RocksDB goes on using
/// that: in the place of `malloc` itself this one does not get along with `libfaketime`, by which
/// the fault harness sets clocks.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    shared::os::record_binary_path();
    shared::tls::install();
    aerodb_ddl::install_system_catalog();
    cli::main()
}
