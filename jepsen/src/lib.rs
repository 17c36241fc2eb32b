//! Fault injection for real AeroDB clusters. Workloads run against real processes while faults are
//! injected, and checkers verify the history that the clients recorded. The crate uses only the
//! binary, its data files and its HTTP API, and does not link the server's crates.
//!
//! `runner` coordinates a run: `world` starts the nodes, `workload` sends requests through
//! `client`, and `nemesis` injects faults. `history` records the events, `checker` verifies them,
//! and `report` presents the result. `soak` is a separate test of resource usage over time.

// A test tool stands outside of what is decided alike on every node: it may read clocks.
#![allow(clippy::disallowed_methods)]

pub mod cells;
pub mod checker;
pub mod client;
pub mod history;
pub mod matrix;
pub mod nemesis;
pub mod planted;
pub mod report;
pub mod runner;
pub mod soak;
pub mod workload;
pub mod world;
