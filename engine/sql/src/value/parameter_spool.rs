//! Holds bytes that can exceed memory: the rows of `COPY ... FROM` on the client's node, and on the
//! leader the parts of large parameters and results.

use std::ops::Range;
use std::sync::Arc;

use crate::base::spool::{SpoolDisk, SpoolFile};
use crate::base::{SqlResult, sqlstate};
use crate::value::wire::copy::CopyBatch;

/// A larger spool moves to a file.
const MEMORY_BYTES_MAX: u64 = 8 << 20;
/// Up to this size, a spool uses memory if the disk is full.
const FULL_DISK_MEMORY_BYTES_MAX: u64 = 128 << 20;

#[derive(Clone, Default)]
enum SpoolContent {
    #[default]
    Empty,
    Memory(Arc<Vec<u8>>),
    File {
        file: Arc<dyn SpoolFile>,
        length: u64,
    },
}

/// A byte buffer that is appended to, and then read any number of times. A spool that is created
/// with `default` has no disk, and stays in memory.
///
/// A clone serves as a savepoint: it does not see later appends. Clones share their file, so
/// appending to one invalidates those that are longer.
#[derive(Clone, Default)]
pub struct ParameterSpool {
    disk: Option<Arc<dyn SpoolDisk>>,
    content: SpoolContent,
}

impl ParameterSpool {
    /// Creates a spool that overflows to `disk`.
    pub fn new(disk: Arc<dyn SpoolDisk>) -> Self {
        Self { disk: Some(disk), content: SpoolContent::Empty }
    }

    /// The size in bytes.
    pub fn len(&self) -> u64 {
        match &self.content {
            SpoolContent::Empty => 0,
            SpoolContent::Memory(held) => held.len() as u64,
            SpoolContent::File { length, .. } => *length,
        }
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes that are in memory.
    pub fn measure_memory(&self) -> usize {
        match &self.content {
            SpoolContent::Memory(held) => held.len(),
            SpoolContent::Empty | SpoolContent::File { .. } => 0,
        }
    }

    /// Returns the content, and leaves this spool empty.
    #[must_use]
    pub fn take(&mut self) -> Self {
        Self { disk: self.disk.clone(), content: std::mem::take(&mut self.content) }
    }

    /// Adds `bytes` at the end. If the disk is full, the content moves back to memory, which
    /// increases [`Self::measure_memory`].
    pub fn append(&mut self, bytes: &[u8]) -> SqlResult<()> {
        let length = self.len() + bytes.len() as u64;
        let can_use_memory = length <= FULL_DISK_MEMORY_BYTES_MAX;
        // Trying a full disk again for each append would take quadratic time.
        let was_disk_full = self.measure_memory() as u64 > MEMORY_BYTES_MAX;
        if length <= MEMORY_BYTES_MAX || (was_disk_full && can_use_memory) {
            return self.extend_content(bytes);
        }
        match self.move_to_file().and_then(|()| self.extend_content(bytes)) {
            Err(error) if error.code == sqlstate::DISK_FULL && can_use_memory => {
                self.content = SpoolContent::Memory(Arc::new(self.read(0..self.len())?));
                self.extend_content(bytes)
            }
            result => result,
        }
    }

    /// Appends `bytes` to wherever the content is now, in memory or in the file.
    fn extend_content(&mut self, bytes: &[u8]) -> SqlResult<()> {
        match &mut self.content {
            SpoolContent::Empty => self.content = SpoolContent::Memory(Arc::new(bytes.to_vec())),
            SpoolContent::Memory(held) => Arc::make_mut(held).extend_from_slice(bytes),
            SpoolContent::File { file, length } => {
                file.write(*length, bytes)?;
                *length += bytes.len() as u64;
            }
        }
        Ok(())
    }

    /// Moves the content to a new file. Does nothing if it is already in one, or if there is no
    /// disk.
    fn move_to_file(&mut self) -> SqlResult<()> {
        let Some(disk) = &self.disk else { return Ok(()) };
        let held: &[u8] = match &self.content {
            SpoolContent::Empty => &[],
            SpoolContent::Memory(held) => held.as_slice(),
            SpoolContent::File { .. } => return Ok(()),
        };
        let file = disk.create_file()?;
        file.write(0, held)?;
        self.content = SpoolContent::File { file, length: self.len() };
        Ok(())
    }

    /// Returns the bytes in `range`.
    pub fn read(&self, range: Range<u64>) -> SqlResult<Vec<u8>> {
        if range.start > range.end || range.end > self.len() {
            bail!(sqlstate::INTERNAL_ERROR, "the parameters of the statement are truncated");
        }
        match &self.content {
            SpoolContent::Empty => Ok(Vec::new()),
            SpoolContent::Memory(held) => {
                Ok(held[range.start as usize..range.end as usize].to_vec())
            }
            SpoolContent::File { file, .. } => {
                let mut buffer = vec![0; (range.end - range.start) as usize];
                file.read(range.start, &mut buffer)?;
                Ok(buffer)
            }
        }
    }

    /// Adds a batch of rows, in the form that [`CopyInput`](super::CopyInput) reads.
    pub fn append_batch(&mut self, batch: &CopyBatch) -> SqlResult<()> {
        let Ok(length) = u32::try_from(batch.as_bytes().len()) else {
            bail!(sqlstate::PROGRAM_LIMIT_EXCEEDED, "a batch of rows exceeds 4 GiB");
        };
        self.append(&length.to_be_bytes())?;
        self.append(batch.as_bytes())
    }
}
