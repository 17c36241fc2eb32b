//! The containers of joins, groups and `DISTINCT`. They keep rows in segments, so adding a row
//! rarely allocates, finding one never does, and at most one segment has unused memory.
//!
//! Rows are numbered in the order in which they were added. The hash function has a random seed,
//! but no result or charge depends on it.

use std::hash::BuildHasher;
use std::ops::Range;

use hashbrown::{DefaultHashBuilder, HashTable};

use crate::base::SqlResult;
use crate::run::{SqlSession, count_row_bytes};
use crate::value::{SqlMeter, SqlValue};

/// The maximum size of a segment, unless one row is larger.
const SEGMENT_BYTES_MAX: usize = 32 << 10;

/// Rows of equal width.
#[derive(Default)]
pub(in crate::run) struct PackedRows<T = SqlValue> {
    segments: Vec<Vec<T>>,
    /// A full segment has `1 << segment_bits` rows.
    segment_bits: u32,
    width: usize,
    count: usize,
}

impl<T> PackedRows<T> {
    /// Appends a row, and returns its number.
    pub(in crate::run) fn push(&mut self, row: impl ExactSizeIterator<Item = T>) -> usize {
        if self.count == 0 {
            self.width = row.len();
            let row_bytes = self.width.max(1) * size_of::<T>();
            self.segment_bits = (SEGMENT_BYTES_MAX / row_bytes).max(1).ilog2();
            // The first segment grows on demand, because most tables are small.
            self.segments.push(Vec::with_capacity(self.width));
        }
        assert_eq!(self.width, row.len(), "rows differ in width");
        let segment = self.count >> self.segment_bits;
        if segment == self.segments.len() {
            self.segments.push(Vec::with_capacity(self.width << self.segment_bits));
        }
        self.segments[segment].extend(row);
        self.count += 1;
        self.count - 1
    }

    pub(in crate::run) fn count(&self) -> usize {
        self.count
    }

    /// The first row, if there is one.
    pub(in crate::run) fn first(&self) -> Option<&[T]> {
        (self.count > 0).then(|| self.get(0))
    }

    /// The position of a row in its segment.
    #[inline]
    fn locate_row(&self, number: usize) -> Range<usize> {
        let start = (number & ((1 << self.segment_bits) - 1)) * self.width;
        start..start + self.width
    }

    #[inline]
    pub(in crate::run) fn get(&self, number: usize) -> &[T] {
        &self.segments[number >> self.segment_bits][self.locate_row(number)]
    }

    #[inline]
    pub(in crate::run) fn get_mut(&mut self, number: usize) -> &mut [T] {
        let range = self.locate_row(number);
        &mut self.segments[number >> self.segment_bits][range]
    }
}

/// An entry of the hash index. Even a half-empty index fits into the overhead that
/// [`count_row_bytes`] counts for each key.
struct HashedKey {
    hash: u32,
    number: u32,
}

/// [`HashTable`] takes the bucket from the low bits of a hash, and a tag from the high ones.
#[inline]
fn widen_hash(hash: u32) -> u64 {
    (u64::from(hash) << u32::BITS) | u64::from(hash)
}

/// A set of keys of equal width, in which nulls are equal.
#[derive(Default)]
pub(in crate::run) struct KeyTable {
    keys: PackedRows,
    index: HashTable<HashedKey>,
    hasher: DefaultHashBuilder,
    /// The memory that [`Self::find_or_add`] has retained.
    pub(in crate::run) bytes: usize,
}

impl KeyTable {
    pub(in crate::run) fn count(&self) -> usize {
        self.keys.count
    }

    pub(in crate::run) fn get(&self, number: usize) -> &[SqlValue] {
        self.keys.get(number)
    }

    /// The number of `key`, if it has been added.
    pub(in crate::run) fn find(&self, key: &[SqlValue]) -> Option<usize> {
        if self.count() <= 1 {
            return (self.count() == 1 && self.get(0) == key).then_some(0);
        }
        let hash = self.hasher.hash_one(key) as u32;
        let is_match = |it: &HashedKey| it.hash == hash && self.get(it.number as usize) == key;
        self.index.find(widen_hash(hash), is_match).map(|it| it.number as usize)
    }

    /// Finds or adds `key`, and returns its number. It counts the memory of a new key, and the
    /// caller charges for the lookup.
    pub(in crate::run) fn find_or_add(
        &mut self,
        key: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<usize> {
        if let Some(number) = self.find(key) {
            return Ok(number);
        }
        let bytes = count_row_bytes(key);
        meter.retain(bytes)?;
        self.bytes += bytes;
        Ok(self.insert(key))
    }

    /// Like [`Self::find_or_add`], but returns whether the key is new.
    pub(in crate::run) fn add_if_new(
        &mut self,
        key: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<bool> {
        let count = self.count();
        Ok(self.find_or_add(key, meter)? == count)
    }

    /// Adds a key that is not in the table, and returns its number.
    pub(in crate::run) fn insert(&mut self, key: &[SqlValue]) -> usize {
        let hash = self.hasher.hash_one(key) as u32;
        let number = self.keys.push(key.iter().cloned());
        let entry = HashedKey { hash, number: number.try_into().expect("memory limits the keys") };
        self.index.insert_unique(widen_hash(hash), entry, |it| widen_hash(it.hash));
        number
    }
}

impl SqlSession<'_> {
    /// Finds or adds `key`, charges for that, and returns its number.
    pub(in crate::run) fn add_key(
        &mut self,
        table: &mut KeyTable,
        key: &[SqlValue],
    ) -> SqlResult<usize> {
        self.charge_lookup(key)?;
        table.find_or_add(key, &mut self.meter)
    }

    /// Like [`Self::add_key`], but returns whether the key is new.
    pub(in crate::run) fn insert_if_new(
        &mut self,
        table: &mut KeyTable,
        key: &[SqlValue],
    ) -> SqlResult<bool> {
        self.charge_lookup(key)?;
        table.add_if_new(key, &mut self.meter)
    }
}
