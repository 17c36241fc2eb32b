//! Tests of the client and server over real loopback connections, with a fake Raft.

pub(crate) mod fake;

mod appends;
mod guards;
mod snapshots;
mod votes;
