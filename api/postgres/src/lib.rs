//! Serves connections that use PostgreSQL's wire protocol.
//!
//! `listener` accepts a client, `startup` authenticates it, and `connection` handles its messages.
//! Statements run in a `DatabaseSession`, which owns transactions and settings. Their rows wait in
//! spools (`wire`) until the client has read them. `activity` lists the connections of all nodes.

// Connections are outside the replicated state machine, so they can use the clock and randomness.
#![allow(clippy::disallowed_methods)]
// Proving that the nested futures of a statement are `Send` exceeds the default.
#![recursion_limit = "256"]

mod activity;
mod client_ca;
mod connection;
pub mod fuzzing;
mod limits;
mod listener;
mod logins;
mod metrics;
mod routes;
mod service;
mod startup;
mod wire;

pub use listener::{PostgresListener, serve, serve_stream};
pub use logins::build_local_url;
pub use routes::admin_routes;
pub use service::{drain_connections, resume_connections, start};
