//! Communication between the nodes of a cluster: gRPC over connections from a [`Connector`].
//!
//! The sending side is [`PeerClientFactory`], which openraft drives, and [`PeerConnections`], which
//! our own calls also use. The receiving side is [`PeerService`]. Every message names its target
//! group, node and cluster ([`NodeIdentity`]), and a node rejects misaddressed messages.
//!
//! - Entries are pipelined over one stream per follower ([`pipeline`]).
//! - Heartbeats and votes have their own connection, so they never queue behind bulk data.
//! - A snapshot is offered first, and only the missing data is sent ([`snapshot`]).

mod channels;
mod client;
mod commit_delay;
mod connector;
mod consensus;
mod errors;
mod options;
pub(crate) mod peers;
mod pipeline;
mod refusals;
mod server;
mod snapshot;
mod wire;

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::fake;

pub(crate) use crate::base::identity::{GROUP, NodeIdentity, VoteGate};
pub(crate) use channels::{Lane, PeerConnections, PeerRpcClient};
pub(crate) use client::PeerClientFactory;
pub(crate) use commit_delay::AwaitedCommit;
pub use connector::{BoxedIo, Connector, PeerListener, RemotePeer, TcpConnector, Traffic};
pub(crate) use consensus::{Consensus, RaftStopped};
pub(crate) use options::NetworkOptions;
pub use refusals::Refusals;
pub(crate) use server::{PeerHandler, PeerService, serve};
pub(crate) use wire::{
    Append, AppendResult, Ballot, LeaderTransfer, LeaderTransferResult, VoteResult,
    append_from_wire,
};
