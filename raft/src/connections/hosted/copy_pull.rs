//! Pulls the rows of `COPY FROM` from the client's node while the statement runs on the leader.
//!
//! The interpreter cannot pause, so the statement's thread waits whenever it is ahead of its
//! client. Only a few statements may do that. Any other starts when one of those has ended, or when
//! all its rows have reached the client's node.

use std::sync::Arc;

use aerodb_engine::decide::pause_if_simulated;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{CopyStream, SqlError, SqlResult};
use aerodb_proto::{CopyChunk, CopyChunkRequest};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::sleeps::RequestPermits;
use super::{HostedConnection, LeaseContext};
use crate::connections::COPY_TOPIC;
use crate::connections::limits::{RETRY_DELAY, UNLIMITED_TIME};

/// The next chunk, or `None` after the last one.
type PulledChunk = SqlResult<Option<Bytes>>;

/// The statement's end of the channel. The channel closes early if the attempt is cancelled.
struct ChunkReceiver(Mutex<mpsc::Receiver<PulledChunk>>);

fn report_cancellation() -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, "the call was cancelled")
}

impl CopyStream for ChunkReceiver {
    fn read_chunk(&self, buffer: &mut Vec<u8>) -> SqlResult<bool> {
        let mut chunks = self.0.lock();
        while chunks.is_empty()
            && !chunks.is_closed()
            && let Some(flow) = pause_if_simulated()
        {
            if flow.is_break() {
                return Err(report_cancellation());
            }
        }
        let chunk = chunks.blocking_recv().ok_or_else(report_cancellation)?;
        let Some(chunk) = chunk? else { return Ok(false) };
        buffer.extend_from_slice(&chunk);
        Ok(true)
    }
}

impl LeaseContext {
    /// Asks the client's node until it responds. The lease ends if that node is unreachable.
    async fn fetch_chunk(&self, request: CopyChunkRequest) -> SqlResult<CopyChunk> {
        let body = Bytes::from(request.encode_to_vec());
        let messages = &self.node.network.messages;
        loop {
            let response =
                messages.ask(self.key.node_id, COPY_TOPIC, body.clone(), UNLIMITED_TIME).await;
            let Some(chunk) = response.ok().and_then(|it| CopyChunk::decode(it).ok()) else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            let Some(failure) = &chunk.failure else { return Ok(chunk) };
            let message = format!("cannot read the rows of COPY: {failure}");
            return Err(SqlError::new(sqlstate::IO_ERROR, message));
        }
    }

    /// Sends all chunks of `source` to `chunks`, unless its receiver is dropped.
    async fn forward_chunks(
        &self,
        source: u64,
        chunks: &mpsc::Sender<PulledChunk>,
    ) -> SqlResult<()> {
        let mut offset = 0;
        loop {
            let chunk = self.fetch_chunk(CopyChunkRequest { source, offset: Some(offset) }).await?;
            offset += chunk.data.len() as u64;
            if chunks.send(Ok(Some(chunk.data))).await.is_err() || chunk.is_last {
                return Ok(());
            }
        }
    }
}

impl HostedConnection {
    /// Waits until a statement may wait for its client, or no longer has to. It must keep the
    /// returned permits while it runs.
    pub(super) async fn admit_copy(&mut self, source: u64) -> RequestPermits {
        let of_role = self.role_share.as_ref().map(|share| &share.copies);
        let of_leader = &self.context.node.consensus.proposer.host().streamed_copies;
        let mut permits =
            RequestPermits::new(of_role.into_iter().chain([of_leader]).cloned().collect());
        tokio::select! {
            biased;
            () = permits.acquire() => permits,
            // After a failure, the statement does not wait either: its first read fails too.
            _ = self.context.fetch_chunk(CopyChunkRequest { source, offset: None }) => {
                RequestPermits::new(Vec::new())
            }
        }
    }

    /// Starts to pull `source` from its first byte, for one attempt. That stops at `cancel`, or
    /// when the returned guard is dropped.
    pub(super) fn pull_copy_rows(
        &self,
        source: u64,
        cancel: &CancellationToken,
    ) -> (Arc<dyn CopyStream>, DropGuard) {
        // One chunk waits here while the next is fetched, so the statement rarely waits for either.
        let (chunks, receiver) = mpsc::channel(1);
        let context = self.context.clone();
        let stop = cancel.child_token();
        let guard = stop.clone().drop_guard();
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            let end = context.forward_chunks(source, &chunks).await;
            // The statement may have ended already.
            drop(chunks.send(end.map(|()| None)).await);
        }));
        (Arc::new(ChunkReceiver(Mutex::new(receiver))), guard)
    }
}
