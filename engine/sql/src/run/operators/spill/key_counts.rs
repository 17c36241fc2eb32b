//! Counts keys for `DISTINCT` and set operations. When the keys outgrow memory, they move to a
//! log-structured merge tree in temporary files. Unlike a sort, this still lets the operator keep
//! or drop each row as it arrives, which a recursive `UNION` requires.

use std::hash::BuildHasher;

use hashbrown::DefaultHashBuilder;

use super::{KeyedRows, KeyedWriter, SpillOwner};
use crate::base::{MemoryLease, SqlResult};
use crate::run::SqlSession;
use crate::run::operators::row_table::KeyTable;
use crate::value::SqlValue;

/// The number of bits that each key sets in the Bloom filter. All are in the same 64-bit word.
const FILTER_BITS_PER_KEY: u32 = 3;

/// The keys that have left memory.
#[derive(Default)]
struct StoredCounts {
    /// Each level is newer and smaller than the one before it. A key can occur in several levels,
    /// and several times in a merged one. Its current count is its first row in the newest level
    /// that has it.
    levels: Vec<KeyedRows>,
    /// A Bloom filter of the stored keys, so that looking up a new key rarely reads a file.
    filter: Vec<u64>,
    hasher: DefaultHashBuilder,
    lease: MemoryLease,
}

impl StoredCounts {
    /// The word of the filter for `key`, and its bits in that word.
    fn locate_bits(&self, key: &[SqlValue]) -> (usize, u64) {
        let mut hash = self.hasher.hash_one(key);
        let mut bits = 0;
        for _ in 0..FILTER_BITS_PER_KEY {
            bits |= 1_u64 << (hash % u64::from(u64::BITS));
            hash /= u64::from(u64::BITS);
        }
        (hash as usize % self.filter.len(), bits)
    }

    /// The count of `key` in the newest level that has it, or 0 if none does.
    fn get(&self, key: &[SqlValue]) -> SqlResult<usize> {
        let (word, bits) = self.locate_bits(key);
        if self.filter[word] & bits == bits {
            for level in self.levels.iter().rev() {
                if let Some(number) = level.find(key)?.next() {
                    return Ok(level.get(number)?[0].int() as usize);
                }
            }
        }
        Ok(0)
    }
}

/// A count for each key, which is 0 at first. Nulls are equal.
#[derive(Default)]
pub(in crate::run) struct KeyCounts {
    /// The keys that are in memory. Their counts override those in `stored`.
    recent: KeyTable,
    /// The count of each key in `recent`, by its number. Keys beyond the end have the count 1, so
    /// `add_if_new` does not need to store any.
    counts: Vec<usize>,
    stored: Option<Box<StoredCounts>>,
}

impl KeyCounts {
    /// The memory that the meter counts for the keys.
    pub(in crate::run) fn count_bytes(&self) -> usize {
        self.recent.bytes
    }

    pub(in crate::run) fn get(&self, key: &[SqlValue]) -> SqlResult<usize> {
        match (self.recent.find(key), &self.stored) {
            (Some(number), _) => Ok(self.counts.get(number).copied().unwrap_or(1)),
            (None, Some(stored)) => stored.get(key),
            (None, None) => Ok(0),
        }
    }

    pub(in crate::run) fn set(
        &mut self,
        session: &mut SqlSession<'_>,
        key: &[SqlValue],
        count: usize,
    ) -> SqlResult<()> {
        let number = self.recent.find_or_add(key, &mut session.meter)?;
        self.counts.resize(self.recent.count(), 1);
        self.counts[number] = count;
        self.spill_if_full(session)
    }

    /// Gives a new `key` the count 1, and returns whether it is new. Do not combine this with
    /// [`Self::set`].
    #[inline]
    pub(in crate::run) fn add_if_new(
        &mut self,
        session: &mut SqlSession<'_>,
        key: &[SqlValue],
    ) -> SqlResult<bool> {
        let is_new = (self.stored.is_none() || self.get(key)? == 0)
            && self.recent.add_if_new(key, &mut session.meter)?;
        if is_new {
            self.spill_if_full(session)?;
        }
        Ok(is_new)
    }

    #[inline]
    fn spill_if_full(&mut self, session: &mut SqlSession<'_>) -> SqlResult<()> {
        if session.meter.must_spill(self.recent.count(), self.recent.bytes) {
            self.write_level(session)?;
        }
        Ok(())
    }

    /// Moves the keys in memory to a new level, and merges the small levels into it.
    #[cold]
    fn write_level(&mut self, session: &mut SqlSession<'_>) -> SqlResult<()> {
        let mut writer = KeyedWriter::open(session, SpillOwner::Distinct)?;
        let stored = self.stored.get_or_insert_default();
        if stored.filter.is_empty() {
            let filter_bytes = session.meter.limits.spill.map_or(0, |it| it.choose_buffer_bytes());
            stored.lease.cover(filter_bytes)?;
            // The extra word ensures that the filter is never empty.
            stored.filter.resize(1 + filter_bytes / size_of::<u64>(), 0);
        }

        let mut counts = std::mem::take(&mut self.counts).into_iter();
        for number in 0..self.recent.count() {
            let key = self.recent.get(number);
            let (word, bits) = stored.locate_bits(key);
            stored.filter[word] |= bits;
            writer.push(session, key, &[SqlValue::Int(counts.next().unwrap_or(1) as i64)])?;
        }
        session.meter.release(std::mem::take(&mut self.recent).bytes);
        // Merge until each level has at least twice the rows of the next, so that the number of
        // levels stays logarithmic.
        while let Some(level) = stored.levels.pop_if(|level| level.count() < 2 * writer.count()) {
            writer.append(session, &level)?;
        }
        stored.levels.push(writer.finish(session)?);
        Ok(())
    }
}
