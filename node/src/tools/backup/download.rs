//! The stream of a backup, from a node to a thread that may block.

use std::io::{self, Read};
use std::time::Duration;

use bytes::Bytes;
use reqwest::Response;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::shared::client::ClusterClient;

/// After so much silence a node is given up. One that is at work without sending says so every few
/// seconds.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Pieces that may wait to be written.
const PIECES_MAX: usize = 16;

/// The body of an answer, for a reader that blocks.
pub(super) struct BackupDownload {
    pieces: mpsc::Receiver<io::Result<Bytes>>,
    piece: Bytes,
}

/// Fetches the body of `response` for as long as `BackupDownload` is read.
pub(super) fn incoming(
    client: &ClusterClient,
    mut response: Response,
) -> (BackupDownload, impl Future<Output = ()>) {
    let (tx, pieces) = mpsc::channel(PIECES_MAX);
    let fetching = async move {
        loop {
            let piece = match timeout(SILENCE_MAX, client.read_chunk(&mut response)).await {
                Ok(Ok(Some(piece))) => Ok(piece),
                Ok(Ok(None)) => return,
                Ok(Err(error)) => Err(error),
                Err(_) => {
                    Err(io::Error::new(io::ErrorKind::TimedOut, "the node stopped responding"))
                }
            };
            let ends = piece.is_err();
            if tx.send(piece).await.is_err() || ends {
                return;
            }
        }
    };
    (BackupDownload { pieces, piece: Bytes::new() }, fetching)
}

impl Read for BackupDownload {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.pieces.blocking_recv() {
                Some(piece) => self.piece = piece?,
                None => return Ok(0),
            }
        }
        let bytes = self.piece.split_to(buffer.len().min(self.piece.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}
