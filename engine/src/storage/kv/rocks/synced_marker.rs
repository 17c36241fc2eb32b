//! The file `SYNCED` next to a write-ahead log: the sequence number of the last synced write.
//!
//! A log that was cut at a record boundary looks intact, and a damaged last record looks like an
//! interrupted write. This file proves that writes are missing. It is overwritten after each fsync
//! and is never synced itself, so it can lag behind the log after a power cut but is never ahead.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use parking_lot::Mutex;

use super::super::{Error, Result, StoreErrorKind};

/// The name of the file.
pub(super) const FILE_NAME: &str = "SYNCED";

/// The open file: a CRC-32C followed by the sequence number, both little-endian.
pub(super) struct SyncedMarker(Mutex<File>);

impl SyncedMarker {
    pub(super) fn open(dir: &Path) -> Result<Self> {
        open_file(dir).map(|file| Self(Mutex::new(file)))
    }

    /// Opens the file again, which recreates it if it was deleted.
    pub(super) fn reopen(&self, dir: &Path) -> Result<()> {
        *self.0.lock() = open_file(dir)?;
        Ok(())
    }

    /// Records that all writes up to `sequence` are durable.
    pub(super) fn advance(&self, sequence: u64) -> Result<()> {
        let (mut bytes, sequence) = ([0; 12], sequence.to_le_bytes());
        bytes[..4].copy_from_slice(&crc32c::crc32c(&sequence).to_le_bytes());
        bytes[4..].copy_from_slice(&sequence);
        self.0.lock().write_all_at(&bytes, 0).map_err(wrap_io_error)
    }
}

fn open_file(dir: &Path) -> Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false);
    options.open(dir.join(FILE_NAME)).map_err(wrap_io_error)
}

/// The sequence number recorded in `dir`; 0 if the file is missing or damaged.
pub(super) fn read(dir: &Path) -> Result<u64> {
    let bytes = match fs::read(dir.join(FILE_NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        other => other.map_err(wrap_io_error)?,
    };
    let sequence = bytes.split_first_chunk().and_then(|(crc, rest)| {
        let sequence: &[u8; 8] = rest.first_chunk()?;
        (crc32c::crc32c(sequence) == u32::from_le_bytes(*crc)).then_some(*sequence)
    });
    Ok(sequence.map_or(0, u64::from_le_bytes))
}

fn wrap_io_error(error: io::Error) -> Error {
    Error::new(StoreErrorKind::Io, "accessing the SYNCED marker file", error.to_string())
}
