//! Random bytes for SQL, derived from a secret seed.

use sha2::{Digest, Sha256};

const BLOCK_BYTES: usize = 32;

/// SHA-256 in counter mode. Its output is used as tokens, so the seed must be secret and must not
/// be used twice.
#[derive(Clone)]
pub struct SqlRandom {
    seed: [u8; 32],
    counter: u64,
    block: [u8; BLOCK_BYTES],
    /// The number of bytes of `block` that have been returned.
    used_bytes: usize,
}

impl SqlRandom {
    /// The stream that `seed` determines.
    pub fn new(seed: [u8; 32]) -> Self {
        Self { seed, counter: 0, block: [0; BLOCK_BYTES], used_bytes: BLOCK_BYTES }
    }

    /// Fills `bytes` from the stream. The rest of a block is skipped if it is too short.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(BLOCK_BYTES) {
            if self.used_bytes + chunk.len() > BLOCK_BYTES {
                self.counter += 1;
                let input =
                    Sha256::new().chain_update(self.seed).chain_update(self.counter.to_be_bytes());
                self.block = input.finalize().into();
                self.used_bytes = 0;
            }
            chunk.copy_from_slice(&self.block[self.used_bytes..][..chunk.len()]);
            self.used_bytes += chunk.len();
        }
    }
}
