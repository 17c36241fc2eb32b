//! How nodes hand each other chunks: questions under one topic. They have connections that the
//! consensus thread does not serve.

use std::sync::Arc;
use std::time::Duration;

use aerodb_raft::{Inbox, Message, MessageError, Messages};
use bytes::{BufMut, Bytes, BytesMut};

use super::ContentState;
use super::names::{CHUNK_BYTES_MAX, Chunk, ChunkHash, UploadId};
use super::store::{ChunkRead, ChunkWriteError};

const TOPIC: &str = "content";
/// How long a node may take to write a chunk, or to send one.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// Pauses before a node is asked again that has too much to do.
const BUSY_PAUSE: Duration = Duration::from_millis(50);
/// Questions that this node works on at once.
const WORKING_MAX: usize = 8;

/// Kind of request: the first byte of a message.
const PUT: u8 = 1;
const GET: u8 = 2;
/// The first byte of an answer.
const DONE: u8 = 0;
const FULL: u8 = 1;
const FAILED: u8 = 2;

/// Bytes before the content of a chunk: what is asked, the upload's revision and document, the
/// hash.
pub(super) const HEAD_BYTES: usize = 1 + 8 + 16 + 32;

/// A chunk on its way: head and content in one piece of memory.
#[derive(Clone)]
pub(super) struct ChunkFrame(Bytes);

impl ChunkFrame {
    /// Room for a chunk of about `bytes`.
    pub(super) fn room(bytes: usize) -> BytesMut {
        let mut room = BytesMut::with_capacity(HEAD_BYTES + bytes.min(CHUNK_BYTES_MAX));
        room.put_bytes(0, HEAD_BYTES);
        room
    }

    /// `filled`, which began as [`ChunkFrame::room`], as a chunk of `upload`. Computes its hash.
    pub(super) fn of(upload: UploadId, mut filled: BytesMut) -> (Self, Chunk) {
        let chunk = Chunk::of(&filled[HEAD_BYTES..]);
        filled[..HEAD_BYTES].copy_from_slice(&head(PUT, upload, &chunk.hash));
        (Self(filled.freeze()), chunk)
    }

    pub(super) fn content(&self) -> &[u8] {
        &self.0[HEAD_BYTES..]
    }

    pub(super) fn into_content(self) -> Bytes {
        self.0.slice(HEAD_BYTES..)
    }
}

fn head(kind: u8, upload: UploadId, hash: &ChunkHash) -> [u8; HEAD_BYTES] {
    let mut head = [0; HEAD_BYTES];
    let mut to = &mut head[..];
    to.put_u8(kind);
    to.put_u64(upload.revision);
    to.put_slice(upload.document.as_bytes());
    to.put_slice(hash);
    head
}

/// Splits `message` into the chunk's name and the rest; `None` if it is too short.
fn read(message: &[u8]) -> Option<(UploadId, ChunkHash, &[u8])> {
    let (head, content) = message.split_at_checked(HEAD_BYTES)?;
    let upload = UploadId {
        revision: u64::from_be_bytes(head[1..9].try_into().ok()?),
        document: uuid::Uuid::from_slice(&head[9..25]).ok()?,
    };
    Some((upload, head[25..].try_into().ok()?, content))
}

/// Why another node has not taken a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChunkRefusal {
    Full,
    Away(String),
}

/// Has `node` write a chunk to its disk.
pub(super) async fn put(
    messages: &Messages,
    node: u64,
    frame: ChunkFrame,
) -> Result<(), ChunkRefusal> {
    let answer = ask(messages, node, frame.0)
        .await
        .map_err(|error| ChunkRefusal::Away(error.to_string()))?;
    match answer.first() {
        Some(&DONE) => Ok(()),
        Some(&FULL) => Err(ChunkRefusal::Full),
        _ => Err(ChunkRefusal::Away(format!("node {node} failed to write the chunk"))),
    }
}

/// The chunk as `node` has it; `None` if it does not.
pub(super) async fn get(
    messages: &Messages,
    node: u64,
    upload: UploadId,
    chunk: &Chunk,
) -> Option<Bytes> {
    let question = Bytes::copy_from_slice(&head(GET, upload, &chunk.hash));
    let mut answer =
        ask(messages, node, question).await.ok().filter(|answer| answer.first() == Some(&DONE))?;
    let content = answer.split_off(1);
    (content.len() == chunk.bytes as usize).then_some(content)
}

async fn ask(messages: &Messages, node: u64, question: Bytes) -> Result<Bytes, MessageError> {
    let asking = async {
        loop {
            match messages.ask(node, TOPIC, question.clone(), ANSWER_TIME_MAX).await {
                Err(MessageError::Busy(_)) => tokio::time::sleep(BUSY_PAUSE).await,
                answer => return answer,
            }
        }
    };
    tokio::time::timeout(ANSWER_TIME_MAX, asking).await.unwrap_or(Err(MessageError::TimedOut(node)))
}

/// Opens this node to the questions of others.
pub(super) fn open(messages: &Messages) -> Inbox {
    messages.inbox(TOPIC)
}

/// Answers other nodes until another inbox takes over the topic.
pub(super) async fn serve(shared: Arc<ContentState>, mut inbox: Inbox) {
    let working = Arc::new(tokio::sync::Semaphore::new(WORKING_MAX));
    while let Some(message) = inbox.next().await {
        let Ok(turn) = working.clone().acquire_owned().await else { return };
        let shared = shared.clone();
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            answer(&shared, message);
        });
    }
}

fn answer(shared: &ContentState, message: Message) {
    if !message.expects_response() {
        return;
    }
    let body = message.body.clone();
    let answer = match (body.first(), read(&body)) {
        (Some(&PUT), Some((upload, hash, content))) => taken(shared, upload, &hash, content),
        (Some(&GET), Some((upload, hash, _))) => given(shared, upload, hash),
        _ => vec![FAILED],
    };
    message.answer(answer);
}

fn taken(shared: &ContentState, upload: UploadId, hash: &ChunkHash, content: &[u8]) -> Vec<u8> {
    if blake3::hash(content).as_bytes() != hash {
        return vec![FAILED];
    }
    vec![match shared.store.put(upload, hash, content) {
        Ok(()) => DONE,
        Err(ChunkWriteError::Full) => FULL,
        Err(ChunkWriteError::Failed(error)) => {
            tracing::warn!(%error, %upload, "failed to write a replicated chunk");
            FAILED
        }
    }]
}

fn given(shared: &ContentState, upload: UploadId, hash: ChunkHash) -> Vec<u8> {
    match shared.store.get(upload, &hash) {
        Ok(ChunkRead::Whole(content)) => {
            let mut answer = Vec::with_capacity(1 + content.len());
            answer.push(DONE);
            answer.extend_from_slice(&content);
            answer
        }
        _ => vec![FAILED],
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn chunk_frame_carries_the_upload_and_hash() {
        let upload = UploadId { revision: 9, document: Uuid::from_u128(5) };
        let mut room = ChunkFrame::room(5);
        room.extend_from_slice(b"hello");
        let (frame, chunk) = ChunkFrame::of(upload, room);
        assert_eq!(frame.content(), b"hello");
        assert_eq!(read(&frame.0), Some((upload, chunk.hash, &b"hello"[..])));
        assert_eq!(read(&frame.0[..HEAD_BYTES - 1]), None);
    }
}
