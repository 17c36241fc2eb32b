//! The rows of a connection's `COPY ... FROM STDIN`, as its statement reads them.
//!
//! They are a sequence of *batches*. Each is a [`CopyBatch`](super::wire::copy::CopyBatch),
//! preceded by its length. That sequence can arrive in *chunks*, which end at arbitrary bytes.

use std::sync::Arc;

use crate::base::{SqlResult, sqlstate};

/// The size of the length that precedes a batch.
const LENGTH_BYTES: usize = size_of::<u32>();

/// Delivers the batches of a `COPY` once, in order.
pub trait CopyStream: Send + Sync {
    /// Waits for the next chunk, and appends it to `buffer`. Returns false after the last one.
    fn read_chunk(&self, buffer: &mut Vec<u8>) -> SqlResult<bool>;
}

/// Splits the input of a `COPY` into its batches.
#[derive(Default)]
pub struct CopyInput {
    buffer: Vec<u8>,
    /// The bytes of `buffer` that have been returned.
    consumed: usize,
    /// Absent once all bytes have arrived.
    stream: Option<Arc<dyn CopyStream>>,
}

impl CopyInput {
    /// Reads batches that have all arrived.
    pub fn from_bytes(batches: Vec<u8>) -> Self {
        Self { buffer: batches, ..Self::default() }
    }

    /// Reads batches while they arrive.
    pub fn from_stream(stream: Arc<dyn CopyStream>) -> Self {
        Self { stream: Some(stream), ..Self::default() }
    }

    /// Waits for the next batch. Returns `None` after the last one.
    pub(crate) fn read_batch(&mut self) -> SqlResult<Option<&[u8]>> {
        self.fill(1)?;
        if self.consumed == self.buffer.len() {
            return Ok(None);
        }
        let mut length = [0; LENGTH_BYTES];
        length.copy_from_slice(self.read_exact(LENGTH_BYTES)?);
        self.read_exact(u32::from_be_bytes(length) as usize).map(Some)
    }

    fn read_exact(&mut self, count: usize) -> SqlResult<&[u8]> {
        self.fill(count)?;
        let Some(bytes) = self.buffer.get(self.consumed..self.consumed + count) else {
            bail!(sqlstate::INTERNAL_ERROR, "the rows of COPY are truncated");
        };
        self.consumed += count;
        Ok(bytes)
    }

    /// Waits until `count` bytes are unread, or the stream has ended.
    fn fill(&mut self, count: usize) -> SqlResult<()> {
        while self.buffer.len() - self.consumed < count
            && let Some(stream) = &self.stream
        {
            self.buffer.drain(..std::mem::take(&mut self.consumed));
            if !stream.read_chunk(&mut self.buffer)? {
                self.stream = None;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    const BATCHES: &[u8] = b"\0\0\0\x05first\0\0\0\x06second";

    struct FixedChunks {
        chunks: Vec<&'static [u8]>,
        next: AtomicUsize,
    }

    impl CopyStream for FixedChunks {
        fn read_chunk(&self, buffer: &mut Vec<u8>) -> SqlResult<bool> {
            let chunk = self.chunks.get(self.next.fetch_add(1, Ordering::Relaxed));
            buffer.extend_from_slice(chunk.copied().unwrap_or_default());
            Ok(chunk.is_some())
        }
    }

    fn read_all(bytes: &'static [u8], chunk_bytes: usize) -> SqlResult<Vec<Vec<u8>>> {
        let chunks = bytes.chunks(chunk_bytes).collect();
        let stream = FixedChunks { chunks, next: AtomicUsize::new(0) };
        let mut input = CopyInput::from_stream(Arc::new(stream));
        let mut batches = Vec::new();
        while let Some(batch) = input.read_batch()? {
            batches.push(batch.to_vec());
        }
        Ok(batches)
    }

    #[test]
    fn copy_chunks_can_end_anywhere_but_the_input_only_after_a_batch() {
        for chunk_bytes in 1..=BATCHES.len() {
            assert_eq!(read_all(BATCHES, chunk_bytes).unwrap(), [&b"first"[..], b"second"]);
            for length in [11, 13, 18] {
                assert!(read_all(&BATCHES[..length], chunk_bytes).is_err());
            }
        }
    }
}
