//! A load generator that sends requests over many connections and records their latencies.
//!
//! It is independent of the system under test: a [`LoadTarget`] opens connections, and each
//! [`LoadSession`] sends one request at a time. [`http`] provides a session for HTTP/1.1.
//! `aerodb bench` uses this crate to test AeroDB, and `cluster-tests/compare` uses it to run the
//! same workload against AeroDB and other systems.
//!
//! With a target rate, the load is *open-loop*: each request has a scheduled start time that does
//! not depend on earlier requests, and its latency is measured from that time. This avoids
//! coordinated omission, because a stall counts against every request that it delays. Without a
//! rate, the load is *closed-loop*: a connection sends its next request when a response arrives.

// This stands outside of what is simulated: it measures real time, and nothing has to be done by it
// twice.
#![allow(clippy::disallowed_methods)]

mod connection;
mod documents;
pub mod http;
mod keys;
mod machine;
mod pacer;
mod rest;
mod run;
mod stats;
mod target;
mod worker;

pub use documents::{DocumentMaker, id};
pub use keys::KeyDistribution;
pub use machine::{MachineInfo, describe};
pub use rest::RestApi;
pub use run::{LoadOptions, LoadRun, fill};
pub use stats::{RequestKind, Stats};
pub use target::{LoadRequest, LoadSession, LoadTarget, RequestFailure};
