//! Short byte strings that share their allocations.

use bytes::{Bytes, BytesMut};

/// The size of a shared allocation.
const CHUNK_BYTES: usize = 8 << 10;
/// The number of strings that get their own allocations before sharing begins. That is cheaper for
/// a small write, which would not fill a chunk.
const UNSHARED_COUNT: usize = 8;
/// The initial capacity for a string under construction.
const SCRATCH_BYTES: usize = 128;

/// Allocates byte strings from shared chunks. Use it for strings that are freed at about the same
/// time, because each keeps its whole chunk alive.
#[derive(Default)]
pub(crate) struct SharedBytes {
    count: usize,
    chunk: Option<BytesMut>,
    scratch: Vec<u8>,
}

impl SharedBytes {
    /// Returns what `write` appends to an empty buffer.
    #[inline]
    pub(crate) fn build(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        scratch.reserve(SCRATCH_BYTES);
        write(&mut scratch);
        let built = self.copy(&scratch);
        self.scratch = scratch;
        built
    }

    /// Returns a copy of `bytes`.
    #[inline]
    pub(crate) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        self.count += 1;
        if self.count <= UNSHARED_COUNT {
            return Bytes::copy_from_slice(bytes);
        }
        let chunk = self.chunk.get_or_insert_default();
        if chunk.capacity() < bytes.len() {
            *chunk = BytesMut::with_capacity(CHUNK_BYTES.max(bytes.len()));
        }
        chunk.extend_from_slice(bytes);
        chunk.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_keep_their_content() {
        let originals: Vec<_> = (0..100).map(|n: u8| vec![n; usize::from(n).pow(2)]).collect();
        let mut shared = SharedBytes::default();
        let copies: Vec<_> = originals.iter().map(|bytes| shared.copy(bytes)).collect();
        assert_eq!(copies, originals);
    }
}
