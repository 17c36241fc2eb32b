//! The interface to the temporary files that hold what does not fit into memory.

use std::sync::Arc;

use crate::base::SqlResult;

/// Provides temporary files.
pub trait SpoolDisk: Send + Sync {
    /// Creates an empty file, whose space is freed when it is dropped.
    fn create_file(&self) -> SqlResult<Arc<dyn SpoolFile>>;
}

/// A temporary file. Its methods block.
pub trait SpoolFile: Send + Sync {
    /// Writes all of `bytes` at `offset`.
    fn write(&self, offset: u64, bytes: &[u8]) -> SqlResult<()>;

    /// Fills `buffer` with the bytes at `offset`.
    fn read(&self, offset: u64, buffer: &mut [u8]) -> SqlResult<()>;
}
