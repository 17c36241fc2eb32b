//! A temporary file of byte strings, which are appended and then read by their numbers.
//!
//! Each record is preceded by its length. Consecutive records form a *block*, which is the unit of
//! reading. An in-memory index has one entry for each block.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;

use crate::base::spool::SpoolFile;
use crate::base::{SortSpace, SqlResult, sqlstate};

/// Blocks are small, because a lookup by key reads a whole one.
const BLOCK_BYTES_MIN: usize = 2 << 10;
/// A block is at least as large as its file offset divided by this. Blocks therefore grow with the
/// file, and the index grows only logarithmically.
const BLOCK_GROWTH_DIVISOR: u64 = 1 << 16;
/// Finished blocks are buffered until their total size reaches this, and then written together.
const WRITE_BYTES: usize = 64 << 10;
/// Several blocks are cached, because a window function reads at several positions of its
/// partition.
const CACHED_BLOCKS_MAX: usize = 6;
const LENGTH_BYTES: usize = size_of::<u32>();

struct BlockEntry {
    offset: u64,
    first_number: usize,
    /// The first eight bytes of the block's first record, for finding the block of a key.
    prefix: u64,
}

#[derive(Default)]
struct LoadedBlock {
    numbers: Range<usize>,
    bytes: Vec<u8>,
    /// The position of each record in `bytes`.
    records: Vec<Range<usize>>,
}

pub(super) struct RecordFile {
    space: SortSpace,
    /// Created by the first write.
    file: Option<Arc<dyn SpoolFile>>,
    written_bytes: u64,
    /// The last blocks, which are still buffered. They start at the offset `written_bytes`.
    unwritten: Vec<u8>,
    blocks: Vec<BlockEntry>,
    count: usize,
    /// The most recently used block comes first.
    cache: RefCell<[LoadedBlock; CACHED_BLOCKS_MAX]>,
}

/// The first eight bytes of `record` as a number that sorts like them, or 0 if it is shorter.
fn read_prefix(record: &[u8]) -> u64 {
    record.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

impl RecordFile {
    pub(super) fn new(space: SortSpace) -> Self {
        Self {
            space,
            file: None,
            written_bytes: 0,
            unwritten: Vec::new(),
            blocks: Vec::new(),
            count: 0,
            cache: RefCell::default(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    fn count_bytes(&self) -> u64 {
        self.written_bytes + self.unwritten.len() as u64
    }

    /// Appends `record`, and starts a new block first if the current one is full.
    pub(super) fn push(&mut self, record: &[u8]) -> SqlResult<()> {
        let offset = self.count_bytes();
        let bytes_min = BLOCK_BYTES_MIN.min(self.space.memory_bytes) as u64;
        let block_bytes = bytes_min.max(offset / BLOCK_GROWTH_DIVISOR);
        if self.blocks.last().is_none_or(|block| offset - block.offset >= block_bytes) {
            if self.unwritten.len() >= WRITE_BYTES.min(self.space.memory_bytes) {
                self.write_blocks()?;
            }
            let prefix = read_prefix(record);
            self.blocks.push(BlockEntry { offset, first_number: self.count, prefix });
        }
        let Ok(length) = u32::try_from(record.len()) else {
            bail!(sqlstate::PROGRAM_LIMIT_EXCEEDED, "a row is too large for a temporary file");
        };
        self.unwritten.extend_from_slice(&length.to_be_bytes());
        self.unwritten.extend_from_slice(record);
        self.count += 1;
        Ok(())
    }

    fn write_blocks(&mut self) -> SqlResult<()> {
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.space.disk.create_file()?,
        };
        file.write(self.written_bytes, &self.unwritten)?;
        self.file = Some(file);
        self.written_bytes = self.count_bytes();
        self.unwritten.clear();
        Ok(())
    }

    /// Passes the record with this `number` to `visit`.
    pub(super) fn read<T>(
        &self,
        number: usize,
        visit: impl FnOnce(&[u8]) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let mut cache = self.cache.borrow_mut();
        if !cache[0].numbers.contains(&number) {
            let cached = cache.iter().position(|block| block.numbers.contains(&number));
            // Move the block to the front. On a miss, reuse the least recently used entry.
            cache[..=cached.unwrap_or(CACHED_BLOCKS_MAX - 1)].rotate_right(1);
            if cached.is_none() {
                self.load_block(number, &mut cache[0])?;
            }
        }
        let block = &cache[0];
        visit(&block.bytes[block.records[number - block.numbers.start].clone()])
    }

    /// Fills `block` with the block that contains the record `number`, from the buffer or the file.
    fn load_block(&self, number: usize, block: &mut LoadedBlock) -> SqlResult<()> {
        let next = self.blocks.partition_point(|entry| entry.first_number <= number);
        let entry = &self.blocks[next - 1];
        let end = self.blocks.get(next).map_or(self.count_bytes(), |entry| entry.offset);
        let length = (end - entry.offset) as usize;
        // Invalidate the cache entry first, in case the read fails.
        block.numbers = Range::default();
        block.records.clear();
        block.bytes.resize(length, 0);
        if let Some(start) = entry.offset.checked_sub(self.written_bytes) {
            block.bytes.copy_from_slice(&self.unwritten[start as usize..][..length]);
        } else if let Some(file) = &self.file {
            file.read(entry.offset, &mut block.bytes)?;
        }
        let mut position = 0;
        while let Some(header) = block.bytes.get(position..).and_then(|rest| rest.first_chunk()) {
            let start = position + LENGTH_BYTES;
            position = start + u32::from_be_bytes(*header) as usize;
            block.records.push(start..position);
        }
        let numbers = entry.first_number..self.find_block_start(next);
        if position != length || block.records.len() != numbers.len() {
            bail!(sqlstate::IO_ERROR, "a temporary file of the query is corrupted");
        }
        block.numbers = numbers;
        Ok(())
    }

    /// The number of the first record of `block`, or the number of records if there is no such
    /// block.
    fn find_block_start(&self, block: usize) -> usize {
        self.blocks.get(block).map_or(self.count, |entry| entry.first_number)
    }

    /// The numbers of the records that start with `key`. The records must be sorted, and they and
    /// `key` must have at least eight bytes.
    pub(super) fn find_records(&self, key: &[u8]) -> SqlResult<Range<usize>> {
        let prefix = read_prefix(key);
        // Start one block early, because matches can begin in the middle of that block.
        let first = self.blocks.partition_point(|entry| entry.prefix < prefix).saturating_sub(1);
        let next = self.blocks.partition_point(|entry| entry.prefix <= prefix);
        let end = self.find_block_start(next);
        let start = search_numbers(self.find_block_start(first)..end, &|number| {
            self.read(number, |record| Ok(record < key))
        })?;
        let end = search_numbers(start..end, &|number| {
            self.read(number, |record| Ok(record.starts_with(key)))
        })?;
        Ok(start..end)
    }
}

/// Returns the first of `numbers` for which `is_before` is false, or the end of the range if there
/// is none. This is an exponential search, so it reads few blocks if the result is near the start.
pub(in crate::run) fn search_numbers(
    mut numbers: Range<usize>,
    is_before: &dyn Fn(usize) -> SqlResult<bool>,
) -> SqlResult<usize> {
    let mut stride: usize = 0;
    while !numbers.is_empty() {
        let probe = numbers.start + stride.min(numbers.len() / 2);
        if is_before(probe)? {
            numbers.start = probe + 1;
            stride = stride.saturating_add(1).saturating_mul(2);
        } else {
            numbers.end = probe;
        }
    }
    Ok(numbers.start)
}
