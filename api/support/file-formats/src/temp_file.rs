//! Bytes that are read more than once: a file without a name, which goes with its last reader.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// A reader of such a file, with a place of its own in it.
#[derive(Clone, Debug)]
pub struct TempFileReader {
    file: Arc<File>,
    at: u64,
}

impl TempFileReader {
    /// A reader at the start of `file`.
    #[must_use]
    pub fn new(file: Arc<File>) -> Self {
        Self { file, at: 0 }
    }
}

impl Read for TempFileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}
