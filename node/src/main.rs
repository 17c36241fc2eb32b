//! The `aerodb` binary: the database server, the supervisor for local clusters, and the
//! command-line client.
//!
//! This crate is outside the replicated state machine, so it may use clocks and random numbers.
#![allow(clippy::disallowed_methods)]

mod backup;
mod bench;
mod cli;
mod client;
mod commands;
mod data_folder;
mod exit;
mod export;
mod import;
mod logs;
mod migration;
mod os;
mod output;
mod panics;
mod secret;
mod server;
mod similar;
mod supervisor;
mod tls;
mod units;

use std::process::ExitCode;

/// A seventh of a write's processor time was spent in the system's allocator. RocksDB goes on using
/// that: in the place of `malloc` itself this one does not get along with `libfaketime`, by which
/// the fault harness sets clocks.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tls::install();
    cli::main()
}
