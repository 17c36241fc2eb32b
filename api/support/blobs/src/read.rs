//! Reading content. Every byte is compared with the hash that the replicated state names before any
//! client gets it. A chunk that is missing or damaged here comes from another node.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};

use super::names::{Chunk, ChunkList, ContentLocation, ContentRef, UploadId};
use super::peers;
use super::store::ChunkRead;
use super::{ContentService, ContentState};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::unread::hold_until_sent;

/// Chunks of one download in memory: one is sent while the next is read.
const READING_MAX: usize = 2;
/// Bytes of content that is read as a whole.
const WHOLE_BYTES_MAX: u64 = 256 << 20;

/// Lease that keeps the content of an upload on this node while it is read.
struct ContentLease {
    shared: Arc<ContentState>,
    upload: UploadId,
}

impl ContentLease {
    fn new(shared: &Arc<ContentState>, upload: UploadId) -> Arc<Self> {
        *shared.held.lock().entry(upload).or_default() += 1;
        Arc::new(Self { shared: shared.clone(), upload })
    }
}

impl Drop for ContentLease {
    fn drop(&mut self) {
        let mut held = self.shared.held.lock();
        let readers = held.get_mut(&self.upload).map(|readers| {
            *readers -= 1;
            *readers
        });
        if readers == Some(0) {
            held.remove(&self.upload);
        }
    }
}

impl ContentService {
    /// The bytes of `range`. The first of them are there when this returns.
    ///
    /// # Errors
    /// When no node that can be reached has them.
    pub async fn open(
        &self,
        content: &ContentRef,
        range: Range<u64>,
    ) -> Result<impl Stream<Item = io::Result<Bytes>> + Send + use<>, Problem> {
        let (shared, upload, place) = (self.0.clone(), content.upload, content.place.clone());
        let held = ContentLease::new(&shared, upload);
        let mut wanted = shared.chunks(content).await?.within(&range).into_iter();
        let first = match wanted.next() {
            Some((chunk, part)) => Some(shared.read(upload, &place, chunk, part).await?),
            None => None,
        };
        let rest = stream::iter(wanted).map(move |(chunk, part)| {
            let (shared, place) = (shared.clone(), place.clone());
            async move { shared.read(upload, &place, chunk, part).await }
        });
        let rest = rest.buffered(READING_MAX).map(move |read| {
            let _ = &held;
            read.map_err(|problem| io::Error::other(problem.detail().to_owned()))
        });
        Ok(stream::iter(first.map(Ok)).chain(rest))
    }

    /// All of `content`.
    ///
    /// # Errors
    /// When no node that can be reached has it, or it is longer than 256 MiB.
    pub async fn load(&self, content: &ContentRef) -> Result<Bytes, Problem> {
        if content.size > WHOLE_BYTES_MAX {
            return Err(Problem::new(
                Code::TooLarge,
                "the content is too large to load into memory (limit: 256 MiB)",
            ));
        }
        let mut parts = self.0.chunks(content).await?.within(&(0..content.size)).into_iter();
        let (Some((first, part)), None) = (parts.next(), parts.next()) else {
            let mut whole = Vec::with_capacity(usize::try_from(content.size).unwrap_or_default());
            for (chunk, part) in self.0.chunks(content).await?.within(&(0..content.size)) {
                whole.extend_from_slice(
                    &self.0.read(content.upload, &content.place, chunk, part).await?,
                );
            }
            return Ok(whole.into());
        };
        self.0.read(content.upload, &content.place, first, part).await
    }
}

impl ContentState {
    /// The chunks of `content`, in their order.
    pub(super) async fn chunks(
        self: &Arc<Self>,
        content: &ContentRef,
    ) -> Result<ChunkList, Problem> {
        if let Some(chunks) = &content.chunks {
            return Ok(chunks.clone());
        }
        let mut packed = Vec::new();
        for chunk in content.chunk_list.iter().flat_map(ChunkList::as_slice) {
            let bytes = chunk.bytes as usize;
            packed.extend_from_slice(
                &self.read(content.upload, &content.place, *chunk, 0..bytes).await?,
            );
        }
        ChunkList::unpack(&packed).ok_or_else(|| {
            Problem::internal(format!("cannot decode the chunk list of upload {}", content.upload))
        })
    }

    /// A part of a chunk, verified.
    async fn read(
        self: &Arc<Self>,
        upload: UploadId,
        place: &ContentLocation,
        chunk: Chunk,
        part: Range<usize>,
    ) -> Result<Bytes, Problem> {
        let room = self.room(&self.reading, (chunk.bytes as usize).div_ceil(1024)).await?;
        if !place.is_local() {
            let content = self.get_remote(place, upload, &chunk).await?;
            let given = content.clone();
            let verified = panics::spawn_blocking(move || Chunk::of(&given) == chunk);
            return match verified.await.map_err(Problem::from_join_error)? {
                true => Ok(hold_until_sent(content, room).slice(part)),
                false => Err(Problem::new(
                    Code::ContentUnavailable,
                    "the data from the object store failed checksum verification",
                )),
            };
        }
        let shared = self.clone();
        let read = panics::spawn_blocking(move || shared.store.get(upload, &chunk.hash));
        let content = match read.await.map_err(Problem::from_join_error)? {
            Ok(ChunkRead::Whole(content)) => Bytes::from(content),
            found => {
                let found = match found {
                    Err(error) => error.to_string(),
                    Ok(ChunkRead::Missing) => "missing".to_owned(),
                    Ok(_) => "damaged".to_owned(),
                };
                tracing::warn!(%upload, found, "chunk is missing or corrupted; fetching it from another node");
                self.fetch(upload, chunk).await?
            }
        };
        Ok(hold_until_sent(content, room).slice(part))
    }

    /// A chunk from another node, which this node then has as well.
    pub(super) async fn fetch(
        self: &Arc<Self>,
        upload: UploadId,
        chunk: Chunk,
    ) -> Result<Bytes, Problem> {
        for node in self.messages.others() {
            let Some(content) = peers::get(&self.messages, node, upload, &chunk).await else {
                continue;
            };
            let (shared, given) = (self.clone(), content.clone());
            let checked = panics::spawn_blocking(move || {
                if Chunk::of(&given) != chunk {
                    return false;
                }
                match shared.store.put(upload, &chunk.hash, &given) {
                    Ok(()) => shared.metrics.repaired.inc(),
                    Err(error) => {
                        tracing::warn!(?error, %upload, "failed to store a repaired chunk")
                    }
                }
                true
            });
            if checked.await.map_err(Problem::from_join_error)? {
                return Ok(content);
            }
        }
        let detail =
            "no reachable node has this part of the file; retry when more nodes are available";
        Err(Problem::new(Code::ContentUnavailable, detail))
    }
}
