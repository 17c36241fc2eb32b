//! Deterministic simulation of the `raft` and `engine` crates. A whole cluster runs in one thread,
//! with a simulated network and simulated disks. One seed determines the schedule, the clients and
//! the faults, which include crashes, partitions and disk corruption.
//!
//! [`run::seed`] runs one seed, and [`soak`] runs many, each in its own process. README.md
//! describes the model and its limits.

// The simulation stands outside of what it simulates: it measures real time too.
#![allow(clippy::disallowed_methods)]

#[cfg(not(tokio_unstable))]
compile_error!(
    "without `--cfg tokio_unstable` tokio's `select!` draws by chance and no seed replays: see .cargo/config.toml"
);

pub mod advisory_locks;
pub mod call;
pub mod check;
pub mod client;
mod clocks;
pub mod connection;
mod cramped_disk;
pub mod echo;
mod finale;
pub mod freshness;
mod lockstep;
pub mod nemesis;
mod network;
mod node;
pub mod plan;
mod record;
pub mod results;
pub mod run;
mod scratch;
pub mod seams;
pub mod soak;
pub mod store;
pub mod trace;
pub mod waits;
pub mod world;
