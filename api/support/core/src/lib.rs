//! Functionality shared by all API services.
//!
//! - [`state`]: access to the cluster, and this node's limits and permits
//! - [`caller`]: the caller of a request and the permissions of its key or token
//! - [`request`]: request parsing: authentication, body, parameters, preconditions
//! - [`access`]: policy-checked document reads and writes
//! - [`sql`]: running SQL on this node or on the leader
//! - [`feed`]: the node-local change feed
//! - [`outbox`]: a transactional outbox for jobs that follow a write, such as sending email
//! - [`audit`]: the audit log
//! - [`catalog_change`]: atomic changes to several collections, indexes and policies
//! - [`redaction`]: SQL without its literals
//! - [`slow_queries`]: slow query statistics, grouped by query shape
//! - [`postgrest_query`]: translation of PostgREST query syntax into filters and sort orders
//! - [`project`]: the cluster's configuration as project files
//! - [`rate_limits`]: rate limit rules and their counters
//!
//! Services depend on this crate. It must not depend on any of them.

// This crate is not part of the replicated state machine, so it may read the clock and generate
// random request and document IDs.
#![allow(clippy::disallowed_methods)]

pub mod access;
pub mod audit;
pub mod caller;
pub mod catalog_change;
pub mod channel_policies;
pub mod feed;
pub mod outbox;
pub mod postgrest_query;
pub mod project;
pub mod rate_limits;
pub mod readiness;
pub mod request;
pub mod slow_queries;
pub mod sql;
pub mod state;

pub use aerodb_engine::sql::interpreter::base::redaction;

/// The system collections of this crate that can be created before their first write.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] =
    &[caller::DATABASE_LOGINS, caller::keys::AUTH_KEYS, outbox::OUTBOX];
