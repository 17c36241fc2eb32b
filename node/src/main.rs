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

fn main() -> ExitCode {
    shared::os::record_binary_path();
    shared::tls::install();
    aerodb_ddl::install_system_catalog();
    cli::main()
}
