//! The limits of connections.

use std::time::Duration;

/// Authenticated connections on one node.
pub(crate) const CONNECTIONS_MAX: usize = 1_000;
/// From accepting a connection until it is authenticated.
pub(crate) const STARTUP_TIME_MAX: Duration = Duration::from_secs(15);
/// A message before authentication.
pub(crate) const STARTUP_MESSAGE_BYTES_MAX: usize = 10_000;
/// A message, or a row of `COPY FROM`.
pub(crate) const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// How long a client can read nothing of a response, or send nothing of a started message.
pub(crate) const STALL_TIME_MAX: Duration = Duration::from_secs(60);
/// The part of a result that stays in memory. A larger result goes to a temporary file.
pub(crate) const SPOOL_MEMORY_BYTES_MAX: usize = 1 << 20;
/// The temporary files of all connections.
pub(crate) const NODE_SPOOL_BYTES_MAX: usize = 4 << 30;
/// The temporary files of one connection.
pub(crate) const CONNECTION_SPOOL_BYTES_MAX: usize = 2 << 30;
/// The messages, prepared statements, portals and unread results of all connections.
pub(crate) const NODE_MEMORY_BYTES_MAX: usize = 512 << 20;
/// The share of that memory which one connection can use.
pub(crate) const CONNECTION_MEMORY_BYTES_MAX: usize = 128 << 20;
/// The part of a query that `pg_stat_activity` shows.
pub(crate) const ACTIVITY_QUERY_BYTES_MAX: usize = 1_024;
