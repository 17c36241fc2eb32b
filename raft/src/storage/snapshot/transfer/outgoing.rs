//! Reads a snapshot in chunks for sending, skipping the bytes that the receiver already has.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use aerodb_engine::planted;
use aerodb_proto as proto;
use bytes::Bytes;

use crate::storage::snapshot::SnapshotDir;

use super::CHUNK_BYTES_MAX;

/// Why a snapshot cannot be sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotReadError {
    /// A newer snapshot replaced it during the transfer.
    #[error("the snapshot no longer exists: {0}")]
    Gone(io::Error),
    /// The receiver's reported progress does not match the manifest.
    #[error("the peer's response does not match the snapshot: {0}")]
    Offer(String),
    /// A file is corrupted.
    #[error("the snapshot on this node is corrupt: {0}")]
    Damaged(String),
    /// The disk failed.
    #[error("the snapshot cannot be read: {0}")]
    Io(io::Error),
}

impl From<io::Error> for SnapshotReadError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound { Self::Gone(error) } else { Self::Io(error) }
    }
}

/// A chunk of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SnapshotFileChunk {
    /// Position of the file in the manifest.
    pub(crate) file: u32,
    /// The chunk's offset in the file.
    pub(crate) offset: u64,
    /// Its bytes.
    pub(crate) data: Bytes,
}

/// Reads a snapshot's files in order, each from where the other node's copy ends.
#[derive(Debug)]
pub(crate) struct SnapshotReader {
    snapshot: SnapshotDir,
    /// Bytes of each file that the other node has.
    have: Vec<u64>,
    /// The file that is being read.
    current: usize,
    open: Option<SnapshotFileReader>,
}

/// A file that is being read.
#[derive(Debug)]
struct SnapshotFileReader {
    file: File,
    offset: u64,
    /// The checksum so far; None when the file is not read from its beginning.
    crc: Option<u32>,
}

impl SnapshotReader {
    /// Reads what is missing when the other node has `have` bytes of each file.
    pub(crate) fn new(snapshot: &SnapshotDir, have: Vec<u64>) -> Result<Self, SnapshotReadError> {
        let files = &snapshot.manifest.files;
        if have.len() != files.len() {
            return Err(SnapshotReadError::Offer(format!(
                "the peer reports {} files, expected {}",
                have.len(),
                files.len()
            )));
        }
        if let Some((file, _)) =
            files.iter().zip(&have).find(|(file, have)| **have > file.size_bytes)
        {
            return Err(SnapshotReadError::Offer(format!(
                "the peer reports an offset beyond the end of {}",
                file.name
            )));
        }
        Ok(Self { snapshot: snapshot.clone(), have, current: 0, open: None })
    }

    /// Reads the next chunk, or returns `None` after the last one. Blocks.
    pub(crate) fn next(&mut self) -> Result<Option<SnapshotFileChunk>, SnapshotReadError> {
        while let Some(file) = self.snapshot.manifest.files.get(self.current) {
            let mut open = match self.open.take() {
                Some(open) => open,
                None if self.have[self.current] == file.size_bytes => {
                    self.current += 1;
                    continue;
                }
                None => {
                    let offset = self.have[self.current];
                    let path = self.snapshot.path().join(&file.name);
                    SnapshotFileReader {
                        file: File::open(path)?,
                        offset,
                        crc: (offset == 0).then_some(0),
                    }
                }
            };
            let piece = open.read(file, self.current)?;
            if open.offset == file.size_bytes {
                open.check(file)?;
                self.current += 1;
            } else {
                self.open = Some(open);
            }
            return Ok(Some(piece));
        }
        Ok(None)
    }
}

impl SnapshotFileReader {
    fn read(
        &mut self,
        file: &proto::SnapshotFile,
        index: usize,
    ) -> Result<SnapshotFileChunk, SnapshotReadError> {
        let length = (file.size_bytes - self.offset).min(CHUNK_BYTES_MAX as u64) as usize;
        let mut data = vec![0; length];
        self.file.read_exact_at(&mut data, self.offset).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                SnapshotReadError::Damaged(format!("{} is truncated", file.name))
            }
            _ => SnapshotReadError::Io(error),
        })?;
        let piece =
            SnapshotFileChunk { file: index as u32, offset: self.offset, data: data.into() };
        self.offset += length as u64;
        self.crc = self.crc.map(|crc| crc32c::crc32c_append(crc, &piece.data));
        Ok(piece)
    }

    /// Checks the file's checksum against the manifest, if the whole file was read.
    fn check(&self, file: &proto::SnapshotFile) -> Result<(), SnapshotReadError> {
        match self.crc {
            Some(crc) if crc != file.crc32c && !planted!("checksum-ignored") => {
                Err(SnapshotReadError::Damaged(format!("checksum mismatch in {}", file.name)))
            }
            _ => Ok(()),
        }
    }
}
