//! Keeps the rows of `COPY FROM` on the client's node, and serves them to the leader.
//!
//! A request names an offset and changes nothing, so the leader can repeat it, and every attempt
//! at the statement reads the same bytes from their start. The leader sees an end only after the
//! client has sent one, so a statement can never succeed with a part of its rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::planted;
use aerodb_engine::sql::interpreter::value::wire::copy::CopyBatch;
use aerodb_engine::sql::interpreter::{ParameterSpool, SqlResult};
use aerodb_proto::{CopyChunk, CopyChunkRequest};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::watch;

use super::COPY_TOPIC;
use super::limits::COPY_CHUNK_BYTES_MAX;
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;

/// How much of the input the client has sent.
#[derive(Clone, Copy, Default)]
struct CopyProgress {
    bytes: u64,
    is_complete: bool,
}

/// What the requests for one source read.
#[derive(Clone)]
struct SourceReader {
    spool: Arc<Mutex<ParameterSpool>>,
    progress: watch::Receiver<CopyProgress>,
}

/// The sources of a node, by ID.
#[derive(Default)]
pub(super) struct CopySources(Mutex<BTreeMap<u64, SourceReader>>);

/// The rows of one `COPY FROM`. Leaders can read them until this is dropped.
pub struct CopyRows {
    node: Arc<RaftNode>,
    id: u64,
    spool: Arc<Mutex<ParameterSpool>>,
    progress: watch::Sender<CopyProgress>,
}

impl CopyRows {
    pub(super) fn open(node: Arc<RaftNode>, spool: ParameterSpool) -> Self {
        let id = super::lease::draw_id(&node);
        let spool = Arc::new(Mutex::new(spool));
        let progress = watch::Sender::default();
        let reader = SourceReader { spool: spool.clone(), progress: progress.subscribe() };
        node.consensus.proposer.host().copy_sources.0.lock().insert(id, reader);
        Self { node, id, spool, progress }
    }

    /// The value for `InteractiveRequest::copy_source`.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Adds `batch`, and returns the memory that the rows then use. Blocks the thread, unless all
    /// rows so far fit in memory.
    ///
    /// # Errors
    /// If the temporary file cannot be written. No further batch may follow.
    pub fn append(&self, batch: &CopyBatch) -> SqlResult<usize> {
        let mut spool = self.spool.lock();
        spool.append_batch(batch)?;
        self.progress.send_modify(|progress| progress.bytes = spool.len());
        Ok(spool.measure_memory())
    }

    /// Records that the client has sent all rows.
    pub fn finish(&self) {
        self.progress.send_modify(|progress| progress.is_complete = true);
    }

    /// Waits for [`Self::finish`].
    pub async fn wait_for_end(&self) {
        // This cannot fail, because `self` has the sender.
        drop(self.progress.subscribe().wait_for(|progress| progress.is_complete).await);
    }

    /// Returns all batches if they have arrived and fit in one chunk, and so in memory.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn read_if_small(&self) -> SqlResult<Option<Bytes>> {
        let CopyProgress { bytes, is_complete } = *self.progress.borrow();
        if !is_complete || bytes > COPY_CHUNK_BYTES_MAX {
            return Ok(None);
        }
        Ok(Some(self.spool.lock().read(0..bytes)?.into()))
    }
}

impl Drop for CopyRows {
    fn drop(&mut self) {
        self.node.consensus.proposer.host().copy_sources.0.lock().remove(&self.id);
    }
}

/// Serves the requests of leaders until the node stops.
pub(super) fn start(node: &Arc<RaftNode>) {
    let mut inbox = node.network.messages.inbox(COPY_TOPIC);
    let node = node.clone();
    tokio::spawn(async move {
        while let Some(Some(message)) = node.upkeep.stop.run_until_cancelled(inbox.next()).await {
            let node = node.clone();
            tokio::spawn(async move {
                let chunk = read_chunk(&node, message.body.clone()).await;
                let report = |failure| CopyChunk { failure: Some(failure), ..CopyChunk::default() };
                message.answer(chunk.unwrap_or_else(report).encode_to_vec());
            });
        }
    });
}

/// Waits until the client has sent what `request` asks for.
async fn read_chunk(node: &RaftNode, request: Bytes) -> Result<CopyChunk, String> {
    const ENDED: &str = "the statement has ended on the client's node";

    let request = CopyChunkRequest::decode(request).map_err(|error| error.to_string())?;
    let sources = &node.consensus.proposer.host().copy_sources;
    let reader = sources.0.lock().get(&request.source).cloned();
    let SourceReader { spool, mut progress } = reader.ok_or(ENDED)?;
    let is_ready =
        |now: &CopyProgress| now.is_complete || request.offset.is_some_and(|it| it < now.bytes);
    let now = *progress.wait_for(is_ready).await.map_err(|_| ENDED)?;
    let Some(start) = request.offset else { return Ok(CopyChunk::default()) };

    let end = now.bytes.min(start.saturating_add(COPY_CHUNK_BYTES_MAX));
    let is_last = now.is_complete && end == now.bytes;
    let read = move || {
        let mut spool = spool.lock();
        if is_last && planted!("copy-rows-sent-once") {
            return Ok(spool.take().read(start..end).unwrap_or_default());
        }
        spool.read(start..end)
    };
    let data = run_blocking(node.storage.spawner.as_ref(), read).await;
    Ok(CopyChunk {
        data: data.map_err(|error| error.message.clone())?.into(),
        is_last,
        failure: None,
    })
}
