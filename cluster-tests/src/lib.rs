//! The harness for AeroDB's cluster tests. It runs the `aerodb` binary as real processes and
//! injects faults.
//!
//! ```no_run
//! # async fn demo() -> anyhow::Result<()> {
//! use cluster_tests::{Cluster, Options};
//! use std::time::Duration;
//!
//! let cluster = Cluster::start(3, Options::default()).await?;
//! let leader = cluster.wait_leader(Duration::from_secs(5)).await?;
//! cluster.node(leader.id).kill()?;
//! let next = cluster.wait_leader_after(leader.term, Duration::from_secs(5)).await?;
//! cluster.node(leader.id).start()?;
//! cluster.client(next.id).put("/api/notes/a", &serde_json::json!({"n": 1})).await?;
//! cluster.wait_converged(Duration::from_secs(10)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The harness provides:
//!
//! - **Condition-based waits.** [`wait_until`] polls a condition until a deadline and reports the
//!   last observed state on timeout.
//! - **Process cleanup.** Nodes are killed when the [`Cluster`] is dropped or the test process
//!   exits for any reason.
//! - **Port isolation.** Ports are leased through file locks ([`PortLease`]), so tests can run in
//!   parallel.
//! - **Failure diagnostics.** When a test panics or a wait times out, the harness prints the tail
//!   of each log and keeps the test directory. Prefer panics (`unwrap`, `assert!`) to returning an
//!   `Err` from the test.
//!
//! The harness uses only the binary and its public HTTP API, never crate internals.

// The harness stands outside of what is simulated: it waits in real time and picks free ports by
// chance.
#![allow(clippy::disallowed_methods)]

mod client;
mod cluster;
mod damage;
mod dice;
mod figures;
mod logins;
mod network;
mod node;
mod owner;
mod ports;
mod postgres;
pub mod process;
mod prometheus;
mod s3_server;
mod same_value;
mod scrub;
mod skip;
mod sql;
mod stalls;
mod supabase_project;
pub mod users;
mod wait;
pub mod workload;

pub use client::{TestAnswer, TestClient, TestRequest, http};
pub use cluster::{
    CERTIFICATES, Cluster, ClusterTestLeader, ConvergedState, Options, SERVICE_KEY, binary,
    make_certificates,
};
pub use damage::{DataFileClass, FileDamage};
pub use dice::SeededDice;
pub use figures::{figure, longest, median, rounds};
pub use logins::DatabaseLogin;
pub use network::{
    BlockedTraffic, LinkTreatment, ProxyCounts, ProxyOptions, ProxyRoute, TestNetwork,
    TrafficSource,
};
pub use node::TestNode;
pub use ports::PortLease;
pub use postgres::PostgresServer;
pub use process::{ChildGuard, spawn};
pub use prometheus::Exposition;
pub use s3_server::{S3Server, url_path};
pub use same_value::{different_members, is_same_value};
pub use scrub::{ScrubStep, ScrubWatch, find_member};
pub use skip::skip_test;
pub use stalls::StallRecorder;
pub use supabase_project::{SupabaseProject, credentials, file_content};
pub use wait::{give_up, wait_until};

/// The number of a node, from 1.
pub type NodeId = u64;

/// The server flag that makes transactions spill their rows to the log about every three rows.
pub const SPILL_EARLY_FLAG: &str = "--limit=transaction_memory_rows_max=3";
