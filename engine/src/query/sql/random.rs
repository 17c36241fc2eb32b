//! Random bytes for SQL, derived from a secret seed.

use sha2::{Digest, Sha256};

/// SHA-256 in counter mode. Its output is used as tokens, so the seed must be secret and must not
/// be used twice.
#[derive(Clone)]
pub struct SqlRandom {
    seed: [u8; 32],
    counter: u64,
}

impl SqlRandom {
    /// The stream that `seed` determines.
    pub fn new(seed: [u8; 32]) -> Self {
        Self { seed, counter: 0 }
    }

    /// Fills `bytes` with the next bytes of the stream.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(Sha256::output_size()) {
            self.counter += 1;
            let block =
                Sha256::new().chain_update(self.seed).chain_update(self.counter.to_be_bytes());
            chunk.copy_from_slice(&block.finalize()[..chunk.len()]);
        }
    }
}
