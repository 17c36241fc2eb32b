//! The containers of joins, groups and `DISTINCT`. They keep all rows in one array, so adding a row
//! allocates only when that array doubles, and finding one never does.
//!
//! Rows are numbered in the order in which they were added. The hash function has a random seed,
//! but no result or charge depends on it.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};

use super::count_row_bytes;
use crate::{SqlResult, SqlSession, SqlValue};

/// Rows of equal width.
#[derive(Default)]
pub(super) struct PackedRows {
    values: Vec<SqlValue>,
    width: usize,
    count: usize,
}

impl PackedRows {
    /// Appends a row, and returns its number.
    pub(super) fn push(&mut self, row: impl ExactSizeIterator<Item = SqlValue>) -> usize {
        assert!(self.count == 0 || self.width == row.len(), "rows differ in width");
        self.width = row.len();
        self.values.extend(row);
        self.count += 1;
        self.count - 1
    }

    #[inline]
    pub(super) fn get(&self, number: usize) -> &[SqlValue] {
        &self.values[number * self.width..(number + 1) * self.width]
    }
}

struct HashedKey {
    hash: u64,
    number: usize,
}

/// A set of keys of equal width, in which nulls are equal.
#[derive(Default)]
pub(super) struct KeyTable {
    keys: PackedRows,
    index: HashTable<HashedKey>,
    hasher: DefaultHashBuilder,
    /// The memory that [`SqlSession::add_key`] has retained.
    pub(super) bytes: usize,
}

impl KeyTable {
    pub(super) fn count(&self) -> usize {
        self.keys.count
    }

    pub(super) fn get(&self, number: usize) -> &[SqlValue] {
        self.keys.get(number)
    }

    /// The number of `key`, if it has been added.
    pub(super) fn find(&self, key: &[SqlValue]) -> Option<usize> {
        if self.count() <= 1 {
            return (self.count() == 1 && self.get(0) == key).then_some(0);
        }
        let hash = self.hasher.hash_one(key);
        let found = self.index.find(hash, |it| it.hash == hash && self.get(it.number) == key);
        found.map(|it| it.number)
    }

    /// Adds a key that is not in the table, and returns its number.
    pub(super) fn insert(&mut self, key: &[SqlValue]) -> usize {
        let hash = self.hasher.hash_one(key);
        let number = self.keys.push(key.iter().cloned());
        self.index.insert_unique(hash, HashedKey { hash, number }, |it| it.hash);
        number
    }

    /// The numbers of all keys, in the order of the keys.
    pub(super) fn list_sorted(&self) -> Vec<usize> {
        let mut numbers: Vec<usize> = (0..self.count()).collect();
        numbers.sort_by_key(|number| self.get(*number));
        numbers
    }
}

impl SqlSession<'_> {
    /// Finds or adds `key`, charges for that, and returns its number.
    pub(super) fn add_key(&mut self, table: &mut KeyTable, key: &[SqlValue]) -> SqlResult<usize> {
        self.charge_lookup(key)?;
        if let Some(number) = table.find(key) {
            return Ok(number);
        }
        let bytes = count_row_bytes(key);
        self.meter.retain(bytes)?;
        table.bytes += bytes;
        Ok(table.insert(key))
    }

    /// Like [`Self::add_key`], but returns whether the key is new.
    pub(super) fn insert_if_new(
        &mut self,
        table: &mut KeyTable,
        key: &[SqlValue],
    ) -> SqlResult<bool> {
        let count = table.count();
        Ok(self.add_key(table, key)? == count)
    }
}
