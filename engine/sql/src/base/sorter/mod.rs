//! An external merge sort of byte strings, in lexicographic order.
//!
//! Records collect in a buffer. A full buffer is sorted and written to a temporary file as a *run*,
//! and reading merges the runs. The [`SpoolDisk`] limits the disk space, which is freed when the
//! sorter or its result is dropped.

mod buffer;
mod runs;

use std::sync::Arc;

use buffer::SortBuffer;
use runs::{BLOCK_BYTES, RunFile, RunMerger};

use crate::base::SqlResult;
use crate::base::spool::SpoolDisk;

/// The disk to which a sort spills, and the memory that it can use before it does.
#[derive(Clone)]
pub struct SortSpace {
    /// Provides the files.
    pub disk: Arc<dyn SpoolDisk>,
    /// The memory for the buffer, and later for the merge.
    pub memory_bytes: usize,
}

/// Collects the records to sort. It must not be used again after an error.
pub struct ExternalSorter {
    space: Option<SortSpace>,
    buffer: SortBuffer,
    file: Option<RunFile>,
    largest_record_bytes: usize,
}

impl ExternalSorter {
    /// Creates a sorter. Without a `space`, all records stay in memory.
    pub fn new(space: Option<SortSpace>) -> Self {
        Self { space, buffer: SortBuffer::default(), file: None, largest_record_bytes: 0 }
    }

    /// Adds `record`.
    pub fn push(&mut self, record: &[u8]) -> SqlResult<()> {
        if let Some(space) = &self.space
            && self.buffer.measure_memory() >= space.memory_bytes
        {
            let mut file = match self.file.take() {
                Some(file) => file,
                None => RunFile::create(&*space.disk)?,
            };
            write_run(&mut self.buffer, &mut file)?;
            self.file = Some(file);
        }
        self.largest_record_bytes = self.largest_record_bytes.max(record.len());
        self.buffer.push(record);
        Ok(())
    }

    /// Sorts the records. If there are too many runs to merge at once, this first merges them into
    /// longer ones, which takes twice the disk space and stops once `is_cancelled` returns true.
    pub fn finish(self, is_cancelled: &dyn Fn() -> bool) -> SqlResult<SortedRecords> {
        let Self { space, mut buffer, file, largest_record_bytes } = self;
        let (Some(space), Some(mut file)) = (space, file) else {
            buffer.sort();
            return Ok(SortedRecords(RecordSource::Memory { buffer, read_count: 0 }));
        };
        write_run(&mut buffer, &mut file)?;
        drop(buffer);
        // Merge as many runs at once as fit into memory. The reader of each run holds one block,
        // which can exceed `BLOCK_BYTES` by the largest record, and one decoded record.
        let fan_in = (space.memory_bytes / (BLOCK_BYTES + 2 * largest_record_bytes)).max(2);
        while file.count_runs() > fan_in {
            file = file.merge_groups(fan_in, &*space.disk, is_cancelled)?;
        }
        Ok(SortedRecords(RecordSource::Runs(file.merge_all()?)))
    }
}

/// Sorts the records of `buffer`, and moves them to `file` as one run.
fn write_run(buffer: &mut SortBuffer, file: &mut RunFile) -> SqlResult<()> {
    buffer.sort();
    for record in buffer.records() {
        file.push(record)?;
    }
    buffer.clear();
    file.end_run()
}

/// The sorted records, in ascending order. It must not be used again after an error.
pub struct SortedRecords(RecordSource);

enum RecordSource {
    Memory { buffer: SortBuffer, read_count: usize },
    Runs(RunMerger),
}

impl SortedRecords {
    /// The smallest remaining record.
    pub fn peek(&self) -> Option<&[u8]> {
        match &self.0 {
            RecordSource::Memory { buffer, read_count } => buffer.get(*read_count),
            RecordSource::Runs(merger) => merger.peek(),
        }
    }

    /// Removes the smallest remaining record.
    pub fn advance(&mut self) -> SqlResult<()> {
        match &mut self.0 {
            RecordSource::Memory { read_count, .. } => *read_count += 1,
            RecordSource::Runs(merger) => merger.advance()?,
        }
        Ok(())
    }
}
