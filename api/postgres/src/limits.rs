//! The limits of connections.

use std::time::Duration;

use aerodb_api_session::shares::NodeCapacity;

/// The authenticated connections on one node. `max_connections` repeats the total.
pub(crate) const NODE_CONNECTIONS: NodeCapacity =
    NodeCapacity { name: "connections_max", total: 1_000, reserve: 100 };
/// The maximum time that a client can take to authenticate.
pub(crate) const STARTUP_TIME_MAX: Duration = Duration::from_secs(15);
/// The part of [`STARTUP_TIME_MAX`] in which a new connection retries to reach a leader.
pub(crate) const STARTUP_LEADER_WAIT_MAX: Duration = Duration::from_secs(9);
/// The maximum size of a message before authentication. Later ones count against
/// [`CONNECTION_MEMORY_BYTES_MAX`].
pub(crate) const STARTUP_MESSAGE_BYTES_MAX: usize = 10_000;
/// The maximum size of a result in memory. A larger result goes to a temporary file.
pub(crate) const SPOOL_MEMORY_BYTES_MAX: usize = 1 << 20;
/// How far a query computes rows ahead of its client.
pub(crate) const AHEAD_BYTES_MAX: usize = 1 << 20;
/// How long a query waits for its client to read. It then writes its rows to a temporary file.
pub(crate) const PARKED_TIME_MAX: Duration = Duration::from_secs(60);
/// The bytes in the temporary files of all connections.
pub(crate) const NODE_SPOOL_BYTES: NodeCapacity =
    NodeCapacity { name: "node_spool_bytes_max", total: 4 << 30, reserve: 1 << 30 };
/// The maximum total size of the temporary files of one connection.
pub(crate) const CONNECTION_SPOOL_BYTES_MAX: usize = 2 << 30;
/// The memory for the messages, prepared statements, portals and unread results of all connections.
pub(crate) const NODE_MEMORY_BYTES: NodeCapacity =
    NodeCapacity { name: "node_memory_bytes_max", total: 512 << 20, reserve: 128 << 20 };
/// The maximum share of [`NODE_MEMORY_BYTES`] that one connection can use.
pub(crate) const CONNECTION_MEMORY_BYTES_MAX: usize = 128 << 20;
/// The maximum length of a query in `pg_stat_activity`. Longer queries are truncated.
pub(crate) const ACTIVITY_QUERY_BYTES_MAX: usize = 1_024;
