//! A read-only hash table in a temporary file. Its rows are sorted by the hash of their key, so a
//! lookup reads one block. Unlike a partitioned join, it keeps the order of the probing rows, and
//! any number of rows can share a key. Nulls are equal to each other.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

use super::record_file::RecordFile;
use super::row_sorter::split_record;
use super::{RowSorter, SpillOwner};
use crate::base::SqlResult;
use crate::run::SqlSession;
use crate::value::SqlValue;
use crate::value::collation::sort_key::{KeyOrder, write_list_key};
use crate::value::wire::LocalPacker;

const HASH_BYTES: usize = size_of::<u64>();

/// Replaces `encoded` with the hash of `key`, followed by its sort key.
fn encode_key(key: &[SqlValue], encoded: &mut Vec<u8>) {
    encoded.resize(HASH_BYTES, 0);
    write_list_key(key, KeyOrder::Plain, encoded);
    // An integer is its own hash, so that ascending lookups read the file sequentially.
    let hash = if let [SqlValue::Int(number)] = key {
        number.cast_unsigned()
    } else {
        let mut hasher = DefaultHasher::new();
        hasher.write(&encoded[HASH_BYTES..]);
        hasher.finish()
    };
    encoded[..HASH_BYTES].copy_from_slice(&hash.to_be_bytes());
}

/// Builds [`KeyedRows`].
pub(in crate::run) struct KeyedWriter(Box<RowSorter>);

impl KeyedWriter {
    pub(in crate::run) fn open(session: &mut SqlSession<'_>, owner: SpillOwner) -> SqlResult<Self> {
        Ok(Self(Box::new(RowSorter::open(session, owner)?)))
    }

    pub(super) fn count(&self) -> usize {
        self.0.count()
    }

    pub(in crate::run) fn push(
        &mut self,
        session: &mut SqlSession<'_>,
        key: &[SqlValue],
        row: &[SqlValue],
    ) -> SqlResult<()> {
        self.0.push(session, row, &|encoded| encode_key(key, encoded))
    }

    /// Adds all rows of `source`.
    pub(super) fn append(
        &mut self,
        session: &mut SqlSession<'_>,
        source: &KeyedRows,
    ) -> SqlResult<()> {
        let mut row = Vec::new();
        for number in 0..source.count() {
            source.records.read(number, |record| {
                let (key, values) = split_record(record);
                source.packer.unpack_row(values, &mut row)?;
                self.0.push(session, &row, &|encoded| encoded.extend_from_slice(key))
            })?;
        }
        Ok(())
    }

    /// Sorts the rows by the hash of their key, and writes them to the file that lookups read.
    pub(in crate::run) fn finish(self, session: &mut SqlSession<'_>) -> SqlResult<KeyedRows> {
        let mut records = Box::new(RecordFile::new(self.0.space.clone()));
        let mut sorted = RowSorter::finish(*self.0, session)?;
        while let Some(record) = sorted.records.peek() {
            records.push(record)?;
            sorted.records.advance()?;
            session.charge_stored_row()?;
        }
        Ok(KeyedRows { records, packer: sorted.packer, encoded_key: RefCell::default() })
    }
}

/// Rows that are found by their keys.
pub(in crate::run) struct KeyedRows {
    records: Box<RecordFile>,
    packer: LocalPacker,
    /// Reused for each lookup.
    encoded_key: RefCell<Vec<u8>>,
}

impl KeyedRows {
    pub(in crate::run) fn count(&self) -> usize {
        self.records.count()
    }

    /// The numbers of the rows with `key`, in the order in which they were added.
    pub(in crate::run) fn find(&self, key: &[SqlValue]) -> SqlResult<Range<usize>> {
        let mut encoded = self.encoded_key.borrow_mut();
        encode_key(key, &mut encoded);
        self.records.find_records(&encoded)
    }

    pub(in crate::run) fn get(&self, number: usize) -> SqlResult<Vec<SqlValue>> {
        let mut row = Vec::new();
        self.records
            .read(number, |record| self.packer.unpack_row(split_record(record).1, &mut row))?;
        Ok(row)
    }
}
