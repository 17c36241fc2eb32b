//! Sends a snapshot: offers it, streams the data that the receiver lacks, and waits until it is
//! installed.

use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use bytes::Bytes;
use openraft::errors::{ErrorSource, StreamingError};
use openraft::{RPCTypes, StorageError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::base::convert;
use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::base::types::{TypeConfig, Vote};
use crate::storage::snapshot::transfer::{
    OutgoingTransfers, SnapshotFileChunk, SnapshotReadError, SnapshotReader, TransferProgress,
};
use crate::storage::snapshot::{SnapshotDir, SnapshotVerifier};

use super::channels::Lane;
use super::client::PeerLink;
use super::errors::{self, RpcError};
use crate::base::identity::GROUP;

/// The number of chunks read ahead of the connection.
const READ_AHEAD: usize = 2;

type SnapshotStreamError = StreamingError<TypeConfig>;

/// Sends `snapshot` and waits for its installation, which may take `install_timeout` after the last
/// byte. Returns the receiver's vote; if it is higher than `vote`, this node is no longer the
/// leader.
pub(super) async fn send(
    link: &PeerLink,
    transfers: &OutgoingTransfers,
    spawner: &Arc<dyn Spawner>,
    verifier: Option<&SnapshotVerifier>,
    vote: Vote,
    snapshot: &SnapshotDir,
    install_timeout: Duration,
) -> Result<Vote, SnapshotStreamError> {
    let offer = match offer(link, vote, snapshot).await? {
        OfferResponse::Declined(known) => return Ok(known),
        OfferResponse::Accepted(offer) => offer,
    };
    let total = snapshot.manifest.files.iter().map(|file| file.size_bytes).sum();
    let progress = transfers.begin(link.to(), total, offer.have_bytes.iter().sum());
    link.retention.begin_catch_up(link.to(), snapshot.next_index(), progress.share());
    if let Some(verifier) = verifier {
        let (verifier, snapshot) = (verifier.clone(), snapshot.clone());
        let verified = run_blocking(spawner.as_ref(), move || verifier.verify(&snapshot)).await;
        verified.map_err(SnapshotReadError::Io)?;
    }
    let reader = SnapshotReader::new(snapshot, offer.have_bytes)?;

    let (pieces, outgoing) = mpsc::channel(READ_AHEAD);
    let feed =
        SnapshotFeeder { link, spawner, progress: &progress, transfer: offer.transfer, pieces };
    let mut client = link.client(Lane::Snapshot);
    let call = client.send_snapshot(ReceiverStream::new(outgoing));
    let sending = async {
        tokio::select! {
            biased;
            // The receiver could not continue from this snapshot, so a newer one is sent instead.
            () = link.retention.wait_until_released(snapshot.next_index()) => {
                return Err(errors::broken("the log after the snapshot has been purged").into());
            }
            fed = feed.run(reader) => fed?,
        }
        tokio::time::sleep(install_timeout).await;
        Err(link.timeout(RPCTypes::InstallSnapshot, install_timeout).into())
    };
    let response = tokio::select! {
        biased;
        // The response may arrive early if the receiver rejects a chunk.
        response = call => response.map_err(|status| errors::from_status(&status))?,
        failure = sending => return failure,
    };
    let found = convert::required_vote(response.into_inner().vote.as_ref());
    found.map_err(|malformed| errors::broken(malformed).into())
}

/// The receiver's response to an offer.
enum OfferResponse {
    Accepted(proto::OfferSnapshotResponse),
    /// It knows a higher vote, or it has the sender's vote and the snapshot's entries.
    Declined(Vote),
}

async fn offer(
    link: &PeerLink,
    vote: Vote,
    snapshot: &SnapshotDir,
) -> Result<OfferResponse, RpcError> {
    let request = proto::OfferSnapshotRequest {
        target: Some(link.target()),
        vote: Some(convert::vote_proto(&vote)),
        manifest: Some(snapshot.manifest.clone()),
    };
    let mut client = link.client(Lane::Snapshot);
    let limit = link.options().snapshot_idle_timeout;
    let response =
        link.with_timeout(RPCTypes::InstallSnapshot, limit, client.offer_snapshot(request)).await?;
    Ok(match &response.declined_with_vote {
        Some(known) => OfferResponse::Declined(convert::vote(known)),
        None => OfferResponse::Accepted(response),
    })
}

/// Reads a snapshot and feeds it to the connection.
struct SnapshotFeeder<'a> {
    link: &'a PeerLink,
    spawner: &'a Arc<dyn Spawner>,
    progress: &'a TransferProgress,
    transfer: String,
    pieces: mpsc::Sender<proto::SnapshotChunk>,
}

impl SnapshotFeeder<'_> {
    /// Sends all chunks, then closes the stream. Fails if the connection accepts nothing for the
    /// idle timeout.
    async fn run(self, mut reader: SnapshotReader) -> Result<(), SnapshotStreamError> {
        let idle = self.link.options().snapshot_idle_timeout;
        // An empty chunk identifies the transfer even if no data is missing.
        self.send_chunk(
            self.build_chunk(SnapshotFileChunk { file: 0, offset: 0, data: Bytes::new() }),
            idle,
        )
        .await?;
        loop {
            let read;
            (reader, read) = run_blocking(self.spawner.as_ref(), move || {
                let read = reader.next();
                (reader, read)
            })
            .await;
            let Some(piece) = read? else { return Ok(()) };
            let bytes = piece.data.len() as u64;
            self.send_chunk(self.build_chunk(piece), idle).await?;
            self.progress.add(bytes);
        }
    }

    async fn send_chunk(
        &self,
        chunk: proto::SnapshotChunk,
        idle: Duration,
    ) -> Result<(), SnapshotStreamError> {
        match tokio::time::timeout(idle, self.pieces.send(chunk)).await {
            Ok(Ok(())) => Ok(()),
            // The call has ended, and its result gives the reason.
            Ok(Err(_)) => std::future::pending().await,
            Err(_) => Err(self.link.timeout(RPCTypes::InstallSnapshot, idle).into()),
        }
    }

    fn build_chunk(&self, piece: SnapshotFileChunk) -> proto::SnapshotChunk {
        proto::SnapshotChunk {
            group: GROUP,
            transfer: self.transfer.clone(),
            file: piece.file,
            offset: piece.offset,
            crc32c: crc32c::crc32c(&piece.data),
            data: piece.data,
            target: Some(self.link.target()),
        }
    }
}

impl From<SnapshotReadError> for SnapshotStreamError {
    fn from(error: SnapshotReadError) -> Self {
        match error {
            // The snapshot was replaced, or the receiver's response was invalid. openraft retries
            // with the current snapshot.
            SnapshotReadError::Gone(_) | SnapshotReadError::Offer(_) => {
                errors::broken(error).into()
            }
            // This node's own storage is damaged, so it must stop rather than lead (A7).
            SnapshotReadError::Damaged(_) | SnapshotReadError::Io(_) => {
                StorageError::read_snapshot(None, ErrorSource::from_string(&error)).into()
            }
        }
    }
}
