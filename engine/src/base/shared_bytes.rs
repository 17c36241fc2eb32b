//! Short byte strings that share their allocations.

use bytes::{Bytes, BytesMut};

/// The size of a shared allocation.
const CHUNK_BYTES: usize = 8 << 10;
/// This many strings get their own allocations first, which is cheaper for a small write.
const UNSHARED_COUNT: usize = 8;

/// Allocates strings that are freed at about the same time. Each keeps its whole chunk alive.
#[derive(Default)]
pub(crate) struct SharedBytes {
    count: usize,
    chunk: Option<BytesMut>,
}

impl SharedBytes {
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
