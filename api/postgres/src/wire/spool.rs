//! Holds a result, or a piece of one, until the client has read it.
//! A large one goes to a temporary file without a name, which a crash cannot leave behind.

use std::path::Path;
use std::sync::Arc;

use aerodb_api_http::panics;
use aerodb_api_session::quota::{ByteQuota, QuotaLease};
use aerodb_raft::{SpoolDirectory, TemporaryFile};
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::ByteReader;
use aerodb_sql::{SqlError, SqlResult};
use bytes::{Buf, Bytes, BytesMut};

use super::messages::{HEADER_BYTES, LENGTH_BYTES};
use crate::limits::{CONNECTION_SPOOL_BYTES_MAX, SPOOL_MEMORY_BYTES_MAX};

/// The least that is read from the file at a time.
const READ_BYTES: usize = 256 << 10;
/// A larger message is not copied when it is sent; see [`ResultSpool::take_message`].
pub(crate) const COPIED_BYTES_MAX: usize = SPOOL_MEMORY_BYTES_MAX;

/// The memory and disk space of one connection.
pub(crate) struct ConnectionStorage {
    pub(crate) memory: Arc<ByteQuota>,
    pub(crate) disk: Arc<ByteQuota>,
    pub(crate) directory: Arc<Path>,
    /// Set for a login with full rights, whose `COPY` is exempt from the quota `disk`.
    pub(crate) copy_directory: Option<Arc<SpoolDirectory>>,
}

/// What limits the file of a spool.
enum DiskLimit {
    Quota(QuotaLease),
    FreeSpace(Arc<SpoolDirectory>),
}

/// A queue of messages that is written completely, and then read.
pub(crate) struct ResultSpool {
    directory: Arc<Path>,
    /// While writing, the messages that are not in the file yet. While reading, the next ones.
    buffer: Vec<u8>,
    /// The bytes of `buffer` that have been read.
    consumed: usize,
    file: Option<Arc<TemporaryFile>>,
    /// The unread part of the file.
    unread: std::ops::Range<usize>,
    largest_message_bytes: usize,
    memory: QuotaLease,
    disk: DiskLimit,
}

fn report_io_error(error: impl std::fmt::Display) -> SqlError {
    SqlError::new(
        sqlstate::IO_ERROR,
        format!("cannot use a temporary file for the result: {error}"),
    )
}

impl ResultSpool {
    pub(crate) fn new(storage: &ConnectionStorage) -> Self {
        Self {
            directory: storage.directory.clone(),
            buffer: Vec::new(),
            consumed: 0,
            file: None,
            unread: 0..0,
            largest_message_bytes: 0,
            memory: storage.memory.open_lease(),
            disk: DiskLimit::Quota(storage.disk.open_lease()),
        }
    }

    /// Creates the spool of `COPY TO`.
    pub(crate) fn for_copy(storage: &ConnectionStorage) -> Self {
        let mut spool = Self::new(storage);
        if let Some(directory) = &storage.copy_directory {
            spool.disk = DiskLimit::FreeSpace(directory.clone());
        }
        spool
    }

    /// Adds a message, whose body `write` appends to its argument.
    pub(crate) fn append(
        &mut self,
        tag: u8,
        write: impl FnOnce(&mut Vec<u8>) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let start = self.buffer.len();
        // The zeros are replaced by the length, which counts itself but not the one-byte tag.
        self.buffer.extend_from_slice(&[tag, 0, 0, 0, 0]);
        write(&mut self.buffer)?;
        let length = self.buffer.len() - start - 1;
        self.buffer[start + 1..][..LENGTH_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
        self.largest_message_bytes = self.largest_message_bytes.max(length);
        if self.buffer.len() > SPOOL_MEMORY_BYTES_MAX { self.spill() } else { Ok(()) }
    }

    /// The size of its messages, until they are read.
    pub(crate) fn count_bytes(&self) -> usize {
        self.buffer.len() + self.unread.len()
    }

    /// Moves the buffered messages to the temporary file, which it creates if necessary.
    fn spill(&mut self) -> SqlResult<()> {
        match &mut self.disk {
            DiskLimit::Quota(lease) => lease.grow(self.buffer.len())?,
            DiskLimit::FreeSpace(directory) if self.unread.end < CONNECTION_SPOOL_BYTES_MAX => {
                directory.check_export_space(self.buffer.len())?;
            }
            DiskLimit::FreeSpace(directory) => directory.check_space(self.buffer.len())?,
        }
        let file = match self.file.take() {
            Some(file) => file,
            None => Arc::new(TemporaryFile::create(&self.directory).map_err(report_io_error)?),
        };
        let write = || {
            file.write(self.unread.end as u64, &self.buffer)?;
            file.flush()
        };
        // Cursors and writes fill their spools on the connection's task.
        tokio::task::block_in_place(write).map_err(report_io_error)?;
        self.file = Some(file);
        self.unread.end += self.buffer.len();
        self.buffer.clear();
        Ok(())
    }

    /// Ends writing, and reserves the memory for reading.
    pub(crate) fn finish(&mut self) -> SqlResult<()> {
        if self.file.is_none() {
            return self.memory.grow(self.buffer.capacity());
        }
        self.spill()?;
        self.buffer = Vec::new();
        let copied_bytes = self.largest_message_bytes.min(COPIED_BYTES_MAX);
        self.memory.grow(READ_BYTES + self.largest_message_bytes + copied_bytes)
    }

    /// The next message, with its header.
    pub(crate) async fn read_message(&mut self) -> SqlResult<Option<&[u8]>> {
        if self.consumed == self.buffer.len() && self.unread.is_empty() {
            return Ok(None);
        }
        self.fill(HEADER_BYTES).await?;
        let length = 1 + ByteReader(&self.buffer[self.consumed + 1..]).read_u32()? as usize;
        self.fill(length).await?;
        let message = ByteReader(&self.buffer[self.consumed..]).read_bytes(length)?;
        self.consumed += length;
        Ok(Some(message))
    }

    /// Returns the message of `length` that was just read, together with its memory.
    pub(crate) fn take_message(&mut self, length: usize) -> BytesMut {
        let rest = self.buffer.split_off(self.consumed);
        let mut message = BytesMut::from(Bytes::from(std::mem::replace(&mut self.buffer, rest)));
        message.advance(std::mem::take(&mut self.consumed) - length);
        message
    }

    /// Reads from the file until the buffer has at least `length` unread bytes.
    async fn fill(&mut self, length: usize) -> SqlResult<()> {
        let available = self.buffer.len() - self.consumed;
        if available >= length {
            return Ok(());
        }
        let file = self.file.clone().ok_or_else(|| report_io_error("it is truncated"))?;
        let count = (length - available).max(READ_BYTES).min(self.unread.len());
        let offset = self.unread.start as u64;
        let mut buffer = vec![0; available + count];
        buffer[..available].copy_from_slice(&self.buffer[self.consumed..]);
        let reading = panics::spawn_blocking(move || {
            file.read(offset, &mut buffer[available..]).map(|()| buffer)
        });
        self.buffer = reading.await.map_err(report_io_error)?.map_err(report_io_error)?;
        self.consumed = 0;
        self.unread.start += count;
        Ok(())
    }
}
