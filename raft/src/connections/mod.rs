//! Interactive transactions and session-level locks, for database connections on any node.
//!
//! A connection's [`LeaderConnection`] sends each request of a transaction to the leader, which
//! runs it and waits for its locks ([`hosted`]). On the leader itself, that is a call ([`local`]).
//! Requests are never resent, so a lost message aborts the transaction. The leader's state belongs
//! to its epoch ([`registry`]), and lasts only while the connection's node renews a [`lease`].
//!
//! A commit has two parts. The leader first prepares it, and keeps the result under a *ticket*. An
//! ordinary numbered command then names that ticket, so it can be resent: any leader finds the
//! command's outcome, commits the ticket, or knows that no leader ever will. For a small
//! transaction, a follower sends only the command.

mod claims;
mod client;
mod copy_source;
mod error;
mod hosted;
mod lease;
mod limits;
mod local;
mod query_disk;
mod registry;
mod revocation;
mod server;
mod spool_directory;

pub use claims::LockWatch;
pub use client::{LeaderConnection, StatementControl};
pub use copy_source::CopyRows;
pub use error::TransactionError;
pub(crate) use hosted::submit_forwarded;
pub use lease::ObstructionWatch;
pub use limits::{SLEEPING_REQUESTS_MAX, UNLIMITED_TIME};
pub(crate) use query_disk::QueryDisk;
pub(crate) use registry::{ConnectionHost, ConnectionRegistry};
pub(crate) use server::start;
pub use spool_directory::SpoolDirectory;

/// The message topic of requests.
const REQUEST_TOPIC: &str = "transactions";
/// Large requests have their own inbox. They occupy it while they wait for locks, which must not
/// keep out the commit that releases those locks.
const LARGE_REQUEST_TOPIC: &str = "transactions-large";
/// The topic on which the leader asks a connection's node for the rows of `COPY FROM`.
const COPY_TOPIC: &str = "copy-rows";
