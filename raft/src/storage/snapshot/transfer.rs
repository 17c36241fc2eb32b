//! Resumable, chunked transfer of a snapshot between nodes.
//!
//! [`SnapshotReader`] is the sender and [`SnapshotReceiver`] the receiver; the transport is in
//! `network/`. Received files are stored under `snapshots/incoming/`. They may be deleted at any
//! time, and are then sent again.

mod incoming;
mod outgoing;
mod progress;
mod space;
#[cfg(test)]
mod tests;

pub(crate) use incoming::{AcceptedOffer, ReceivedSnapshot, SnapshotReceiver};
pub(crate) use outgoing::{SnapshotFileChunk, SnapshotReadError, SnapshotReader};
pub(crate) use progress::{OutgoingTransfers, TransferProgress};
pub(crate) use space::{SpaceCheck, SpaceShortage};

/// The maximum size of a chunk.
pub(crate) const CHUNK_BYTES_MAX: usize = 1 << 20;
