//! The limits of connections.

use std::time::Duration;

/// The rights of a login. Part of each node's capacity is reserved for logins with full rights, so
/// that a reporting tool cannot lock the application out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoginRights {
    Full,
    ReadOnly,
}

/// The maximum number of authenticated connections on one node. `max_connections` repeats it.
pub(crate) const CONNECTIONS_MAX: usize = 1_000;
/// The last connections of a node, which read-only logins cannot take.
pub(crate) const RESERVED_CONNECTIONS: usize = 100;
/// The maximum time that a client can take to authenticate.
pub(crate) const STARTUP_TIME_MAX: Duration = Duration::from_secs(15);
/// The part of [`STARTUP_TIME_MAX`] in which a new connection retries to reach a leader.
pub(crate) const STARTUP_LEADER_WAIT_MAX: Duration = Duration::from_secs(9);
/// The pause between two attempts to reach a leader.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum size of a message before authentication.
pub(crate) const STARTUP_MESSAGE_BYTES_MAX: usize = 10_000;
/// The maximum size of a message, and of a row of `COPY FROM`.
pub(crate) const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// The maximum time that a client can pause while it reads a response or sends a message.
pub(crate) const STALL_TIME_MAX: Duration = Duration::from_secs(60);
/// The maximum size of a result in memory. A larger result goes to a temporary file.
pub(crate) const SPOOL_MEMORY_BYTES_MAX: usize = 1 << 20;
/// The maximum total size of the temporary files of all connections.
pub(crate) const NODE_SPOOL_BYTES_MAX: usize = 4 << 30;
/// The maximum total size of the temporary files of one connection.
pub(crate) const CONNECTION_SPOOL_BYTES_MAX: usize = 2 << 30;
/// The maximum memory for the messages, prepared statements, portals and unread results of all
/// connections.
pub(crate) const NODE_MEMORY_BYTES_MAX: usize = 512 << 20;
/// The last part of [`NODE_MEMORY_BYTES_MAX`], which read-only logins cannot use.
pub(crate) const RESERVED_MEMORY_BYTES: usize = 128 << 20;
/// The maximum share of [`NODE_MEMORY_BYTES_MAX`] that one connection can use.
pub(crate) const CONNECTION_MEMORY_BYTES_MAX: usize = 128 << 20;
/// The maximum length of a query in `pg_stat_activity`. Longer queries are truncated.
pub(crate) const ACTIVITY_QUERY_BYTES_MAX: usize = 1_024;
