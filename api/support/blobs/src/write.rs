//! Writing content: a stream becomes chunks, and each is stored by a majority of the voters, or in
//! an object store of another service.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::ContentState;
use super::names::{CHUNK_BYTES_MAX, Chunk, ChunkHash, ChunkList, ContentLocation, UploadId};
use super::peers::{self, ChunkFrame, ChunkRefusal, HEAD_BYTES};
use super::store::ChunkWriteError;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// Chunks of one upload that are being stored while the next one arrives.
const STORING_MAX: usize = 3;
/// Memory that a chunk begins with while its length is unknown.
const FIRST_BYTES: usize = 64 << 10;
/// How long nodes beyond a majority may take for a chunk. Later ones fetch it by themselves.
const LATE_TIME_MAX: Duration = Duration::from_secs(2);

/// Content that is being written. Dropping it gives up what is not stored yet.
pub struct ContentWriter {
    shared: Arc<ContentState>,
    upload: UploadId,
    place: ContentLocation,
    /// Bytes that may still come.
    left: u64,
    /// The next chunk: begins as [`ChunkFrame::room`], or empty.
    filling: BytesMut,
    /// The room that `filling` takes among all uploads of this node.
    room: Option<OwnedSemaphorePermit>,
    storing: VecDeque<AbortOnDropHandle<Result<Chunk, Problem>>>,
    stored: ChunkList,
}

impl ContentWriter {
    pub(super) fn new(
        shared: Arc<ContentState>,
        upload: UploadId,
        place: ContentLocation,
        bytes_max: u64,
    ) -> Self {
        Self {
            shared,
            upload,
            place,
            left: bytes_max,
            filling: BytesMut::new(),
            room: None,
            storing: VecDeque::new(),
            stored: ChunkList::default(),
        }
    }

    /// Takes what comes next, and waits while too much is on its way to the disks.
    ///
    /// # Errors
    /// When it is more than allowed, or a majority cannot store it.
    pub async fn push(&mut self, mut part: Bytes) -> Result<(), Problem> {
        let bytes = part.len() as u64;
        self.left = self.left.checked_sub(bytes).ok_or_else(|| {
            Problem::new(
                Code::BodyTooLarge,
                "the content exceeds the size limit or its declared length",
            )
        })?;
        while !part.is_empty() {
            if self.filling.is_empty() {
                let expected = usize::try_from(self.left + part.len() as u64).unwrap_or(usize::MAX);
                let is_first = self.storing.is_empty() && self.stored.as_slice().is_empty();
                // The length may be unknown, and most files are short.
                self.filling = ChunkFrame::room(if is_first && expected > CHUNK_BYTES_MAX {
                    FIRST_BYTES
                } else {
                    expected
                });
            }
            let space = HEAD_BYTES + CHUNK_BYTES_MAX - self.filling.len();
            let now = part.split_to(space.min(part.len()));
            self.admit(self.filling.len() + now.len()).await?;
            self.filling.extend_from_slice(&now);
            if now.len() == space {
                self.store().await?;
            }
        }
        Ok(())
    }

    /// The bytes that stay in memory until more arrive.
    pub fn buffered_bytes(&self) -> usize {
        self.filling.len()
    }

    /// The chunks stored so far, from the beginning.
    ///
    /// # Errors
    /// When a majority cannot store it.
    pub async fn stored(&mut self) -> Result<&ChunkList, Problem> {
        while self.storing.front().is_some_and(|storing| storing.is_finished()) {
            self.settle().await?;
        }
        Ok(&self.stored)
    }

    /// Stores the rest.
    ///
    /// # Errors
    /// When a majority cannot store it.
    pub async fn finish(mut self) -> Result<ChunkList, Problem> {
        if self.filling.len() > HEAD_BYTES {
            self.store().await?;
        }
        while !self.storing.is_empty() {
            self.settle().await?;
        }
        Ok(self.stored)
    }

    /// Has room for a chunk of `bytes`.
    async fn admit(&mut self, bytes: usize) -> Result<(), Problem> {
        let held = self.room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = bytes.div_ceil(1024).saturating_sub(held);
        if more > 0 {
            let room = self.shared.room(&self.shared.writing, more).await?;
            match &mut self.room {
                Some(held) => held.merge(room),
                none => *none = Some(room),
            }
        }
        Ok(())
    }

    async fn store(&mut self) -> Result<(), Problem> {
        while self.storing.len() >= STORING_MAX {
            self.settle().await?;
        }
        let (filled, room) = (std::mem::take(&mut self.filling), self.room.take());
        let storing = store(self.shared.clone(), self.upload, self.place.clone(), filled, room);
        self.storing.push_back(AbortOnDropHandle::new(panics::spawn(storing)));
        Ok(())
    }

    async fn settle(&mut self) -> Result<(), Problem> {
        if let Some(storing) = self.storing.pop_front() {
            self.stored.push(storing.await.map_err(Problem::from_join_error)??);
        }
        Ok(())
    }
}

/// Has a majority of the voters write a chunk to their disks, and the other members as well if they
/// are there; or the object store that `place` names.
async fn store(
    shared: Arc<ContentState>,
    upload: UploadId,
    place: ContentLocation,
    filled: BytesMut,
    room: Option<OwnedSemaphorePermit>,
) -> Result<Chunk, Problem> {
    let hashed = panics::spawn_blocking(move || ChunkFrame::of(upload, filled));
    let (frame, chunk) = hashed.await.map_err(Problem::from_join_error)?;
    if !place.is_local() {
        shared.put_remote(&place, upload, &chunk, frame.into_content()).await?;
        return Ok(chunk);
    }
    let voters = shared.handle.voters();
    let needed = voters.len() / 2 + 1;
    let own = shared.handle.node_id();
    let mut asked = shared.reachable(&voters);
    let others = asked.iter().map(|node| remote(shared.clone(), *node, frame.clone()).boxed());
    let mut writing: FuturesUnordered<BoxFuture<'static, _>> = others.collect();
    writing.push(local(shared.clone(), upload, chunk.hash, frame.clone()).boxed());
    asked.insert(own);
    let mut skipped: Vec<u64> = voters.iter().copied().filter(|id| !asked.contains(id)).collect();
    let (mut stored, mut is_full) = (0, false);
    while let Some((node, written)) = writing.next().await {
        asked.remove(&node);
        match written {
            Ok(()) => stored += usize::from(voters.contains(&node)),
            Err(refused) => {
                tracing::debug!(node, ?refused, %upload, "a peer failed to store a chunk");
                is_full |= refused == ChunkRefusal::Full;
                shared.note_away(node);
                // In a rolling restart, the node that failed before this one is back by now.
                for voter in skipped.drain(..) {
                    asked.insert(voter);
                    writing.push(remote(shared.clone(), voter, frame.clone()).boxed());
                }
            }
        }
        if stored >= needed {
            if !writing.is_empty() {
                tokio::spawn(finish_late(shared, writing, asked, room));
            }
            return Ok(chunk);
        }
    }
    Err(match is_full {
        true => {
            Problem::new(Code::StorageFull, aerodb_engine::disk_budget::describe_storage_full())
        }
        false => Problem::new(
            Code::QuorumLost,
            "too few nodes are available to store the file; retry later",
        ),
    })
}

async fn local(
    shared: Arc<ContentState>,
    upload: UploadId,
    hash: ChunkHash,
    frame: ChunkFrame,
) -> (u64, Result<(), ChunkRefusal>) {
    let node = shared.handle.node_id();
    let written =
        panics::spawn_blocking(move || shared.store.put(upload, &hash, frame.content())).await;
    let result = match written {
        Ok(Ok(())) => Ok(()),
        Ok(Err(ChunkWriteError::Full)) => Err(ChunkRefusal::Full),
        Ok(Err(ChunkWriteError::Failed(error))) => {
            tracing::warn!(%error, %upload, "failed to write a chunk");
            Err(ChunkRefusal::Away(error.to_string()))
        }
        Err(error) => Err(ChunkRefusal::Away(error.to_string())),
    };
    (node, result)
}

async fn remote(
    shared: Arc<ContentState>,
    node: u64,
    frame: ChunkFrame,
) -> (u64, Result<(), ChunkRefusal>) {
    (node, peers::put(&shared.messages, node, frame).await)
}

/// Waits a little for nodes that a majority did not need. `room` is given back afterwards: slow
/// nodes cost a bounded amount of memory.
async fn finish_late(
    shared: Arc<ContentState>,
    mut writing: FuturesUnordered<BoxFuture<'static, (u64, Result<(), ChunkRefusal>)>>,
    mut asked: BTreeSet<u64>,
    room: Option<OwnedSemaphorePermit>,
) {
    let finishing = async {
        while let Some((node, written)) = writing.next().await {
            if written.is_ok() {
                asked.remove(&node);
            }
        }
    };
    let _ = timeout(LATE_TIME_MAX, finishing).await;
    asked.iter().for_each(|node| shared.note_away(*node));
    drop(room);
}

impl super::ContentService {
    /// Begins to write content of `upload` to `place`, at most `bytes_max` of it.
    pub fn write(
        &self,
        upload: UploadId,
        place: &ContentLocation,
        bytes_max: u64,
    ) -> ContentWriter {
        ContentWriter::new(self.0.clone(), upload, place.clone(), bytes_max)
    }
}

/// The next part of a body; `None` at its end.
///
/// # Errors
/// When it does not come within `time_max`, or the body breaks off.
pub async fn next_part<E>(
    body: &mut (impl Stream<Item = Result<Bytes, E>> + Unpin + Send),
    time_max: Duration,
) -> Result<Option<Bytes>, Problem> {
    match timeout(time_max, body.next()).await {
        Ok(None) => Ok(None),
        Ok(Some(Ok(part))) => Ok(Some(part)),
        Ok(Some(Err(_))) => Err(Problem::new(Code::BadRequest, "the request body was interrupted")),
        Err(_) => Err(Problem::new(Code::RequestTimeout, "timed out reading the request body")),
    }
}
