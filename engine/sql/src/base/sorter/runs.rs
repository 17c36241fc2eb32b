//! Writes sorted runs to a temporary file, and merges them. A run is a sequence of
//! prefix-compressed blocks, each preceded by its length.

use std::cmp::Ordering;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::ops::Range;
use std::sync::Arc;

use crate::base::spool::{SpoolDisk, SpoolFile};
use crate::base::{PrefixDecoder, PrefixEncoder, SqlResult, sqlstate};

/// A block ends once it has this size.
pub(super) const BLOCK_BYTES: usize = 32 << 10;
const LENGTH_BYTES: usize = size_of::<u64>();

/// A temporary file that holds sorted runs, one after the other.
pub(super) struct RunFile {
    file: Arc<dyn SpoolFile>,
    length: u64,
    /// The offsets of the complete runs.
    runs: Vec<Range<u64>>,
    /// The block that is being filled, and is not yet in the file.
    unwritten: PrefixEncoder,
}

impl RunFile {
    pub(super) fn create(disk: &dyn SpoolDisk) -> SqlResult<Self> {
        let file = disk.create_file()?;
        Ok(Self { file, length: 0, runs: Vec::new(), unwritten: PrefixEncoder::default() })
    }

    pub(super) fn count_runs(&self) -> usize {
        self.runs.len()
    }

    /// Appends `record` to the current run.
    pub(super) fn push(&mut self, record: &[u8]) -> SqlResult<()> {
        if self.unwritten.block().len() >= BLOCK_BYTES {
            self.write_block()?;
        }
        self.unwritten.push(record);
        Ok(())
    }

    /// Completes the current run, so that the next record starts a new one.
    pub(super) fn end_run(&mut self) -> SqlResult<()> {
        self.write_block()?;
        let start = self.runs.last().map_or(0, |run| run.end);
        self.runs.push(start..self.length);
        Ok(())
    }

    fn write_block(&mut self) -> SqlResult<()> {
        let block = std::mem::take(&mut self.unwritten).finish();
        let framed = [(block.len() as u64).to_be_bytes().as_slice(), block.as_slice()].concat();
        self.file.write(self.length, &framed)?;
        self.length += framed.len() as u64;
        Ok(())
    }

    /// Returns a new file that has one run for every `fan_in` runs of this one.
    pub(super) fn merge_groups(
        self,
        fan_in: usize,
        disk: &dyn SpoolDisk,
        is_cancelled: &dyn Fn() -> bool,
    ) -> SqlResult<Self> {
        let mut merged = Self::create(disk)?;
        for group in self.runs.chunks(fan_in) {
            let mut merger = RunMerger::open(self.file.clone(), group)?;
            while let Some(record) = merger.peek() {
                if is_cancelled() {
                    bail!(sqlstate::QUERY_CANCELED, "canceling statement due to user request");
                }
                merged.push(record)?;
                merger.advance()?;
            }
            merged.end_run()?;
        }
        Ok(merged)
    }

    /// Opens a reader that merges all runs, without writing another file.
    pub(super) fn merge_all(self) -> SqlResult<RunMerger> {
        RunMerger::open(self.file, &self.runs)
    }
}

/// A position in a run. Readers are ordered so that a max-heap yields the smallest record.
struct RunReader {
    block: PrefixDecoder<Vec<u8>>,
    /// The offsets of the remaining blocks.
    unread: Range<u64>,
}

impl RunReader {
    /// Moves to the next record. Returns false at the end of the run.
    fn advance(&mut self, file: &dyn SpoolFile) -> SqlResult<bool> {
        while self.block.read_next()?.is_none() {
            if self.unread.is_empty() {
                return Ok(false);
            }
            let mut length = [0; LENGTH_BYTES];
            file.read(self.unread.start, &mut length)?;
            let length = u64::from_be_bytes(length);
            let start = self.unread.start + LENGTH_BYTES as u64;
            if start.saturating_add(length) > self.unread.end {
                bail!(sqlstate::IO_ERROR, "the temporary file of a sort is corrupted");
            }
            let mut block = vec![0; length as usize];
            file.read(start, &mut block)?;
            self.block = PrefixDecoder::new(block);
            self.unread.start = start + length;
        }
        Ok(true)
    }
}

impl Ord for RunReader {
    fn cmp(&self, other: &Self) -> Ordering {
        other.block.record().cmp(self.block.record())
    }
}

impl PartialOrd for RunReader {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RunReader {
    fn eq(&self, other: &Self) -> bool {
        self.block.record() == other.block.record()
    }
}

impl Eq for RunReader {}

/// A k-way merge that returns the records of several runs in ascending order.
pub(super) struct RunMerger {
    file: Arc<dyn SpoolFile>,
    /// The runs that have records left.
    readers: BinaryHeap<RunReader>,
}

impl RunMerger {
    fn open(file: Arc<dyn SpoolFile>, runs: &[Range<u64>]) -> SqlResult<Self> {
        let mut readers = BinaryHeap::with_capacity(runs.len());
        for run in runs {
            let mut reader =
                RunReader { block: PrefixDecoder::new(Vec::new()), unread: run.clone() };
            if reader.advance(&*file)? {
                readers.push(reader);
            }
        }
        Ok(Self { file, readers })
    }

    pub(super) fn peek(&self) -> Option<&[u8]> {
        self.readers.peek().map(|reader| reader.block.record())
    }

    pub(super) fn advance(&mut self) -> SqlResult<()> {
        if let Some(mut reader) = self.readers.peek_mut()
            && !reader.advance(&*self.file)?
        {
            PeekMut::pop(reader);
        }
        Ok(())
    }
}
