//! Scans several key ranges with one iterator, because creating an iterator costs more than reading
//! a few pairs with it.

use rocksdb::ErrorKind;

use super::{RawIterator, RocksSnapshot, SKIPPED_AT_ONCE_MAX};
use crate::storage::kv::{Cf, KeyRange, KeyValue, KvScan, Result};

/// A scan of several ranges in sequence.
pub(super) struct MultiRangeScan<'a> {
    snapshot: &'a RocksSnapshot,
    cf: Cf,
    /// The iterator over all ranges. It detects the end of a range by advancing to the next key. It
    /// gives up after too many tombstones, because those may lie between two ranges, where reading
    /// them is wasted work.
    shared: RawIterator<'a>,
    /// A fallback iterator over the rest of the current range, used once `shared` has given up.
    fallback: Option<RawIterator<'a>>,
    /// The next ranges.
    ranges: std::vec::IntoIter<KeyRange>,
    /// The rest of the current range, after the last returned pair.
    rest: KeyRange,
    /// Whether an iterator is positioned at a pair in the current range.
    is_within: bool,
}

impl<'a> MultiRangeScan<'a> {
    /// A scan of `ranges`; `None` if there are none.
    pub(super) fn new(
        snapshot: &'a RocksSnapshot,
        cf: Cf,
        ranges: Vec<KeyRange>,
    ) -> Result<Option<Self>> {
        let (Some((from, _)), Some((_, to))) = (ranges.first(), ranges.last()) else {
            return Ok(None);
        };
        if from >= to {
            return Ok(None);
        }
        let mut options = snapshot.options();
        options.set_max_skippable_internal_keys(SKIPPED_AT_ONCE_MAX);
        let shared = snapshot.open_iterator(cf, from, to, options)?;
        let (ranges, rest) = (ranges.into_iter(), KeyRange::default());
        Ok(Some(Self { snapshot, cf, shared, fallback: None, ranges, rest, is_within: false }))
    }

    /// Returns whether the iterator is at a pair in the current range, switching to `fallback` if
    /// needed.
    fn check_position(&mut self) -> Result<bool> {
        let (from, to) = &mut self.rest;
        if self.fallback.is_none() {
            if let Some(key) = self.shared.key() {
                let is_within = *key < **to;
                if is_within {
                    key.clone_into(from);
                    from.push(0);
                }
                return Ok(is_within);
            }
            match self.shared.status() {
                Ok(()) => return Ok(false),
                // The shared iterator has skipped too many tombstones, so use the fallback.
                Err(error) if error.kind() == ErrorKind::Incomplete && self.snapshot.reads_disk => {
                }
                Err(error) => return Err(self.snapshot.error("scanning ranges", &error)),
            }
            if from >= to {
                return Ok(false);
            }
            let mut fallback =
                self.snapshot.open_iterator(self.cf, from, to, self.snapshot.options())?;
            fallback.seek_to_first();
            self.fallback = Some(fallback);
        }
        let Some(fallback) = &self.fallback else { return Ok(false) };
        match fallback.valid() {
            true => Ok(true),
            false => fallback
                .status()
                .map(|()| false)
                .map_err(|e| self.snapshot.error("scanning a range", &e)),
        }
    }
}

impl KvScan for MultiRangeScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        if self.is_within {
            self.fallback.as_mut().unwrap_or(&mut self.shared).next();
            self.is_within = self.check_position()?;
        }
        while !self.is_within {
            let Some(range) = self.ranges.next() else { return Ok(None) };
            // The shared iterator may already be at the first key of this range.
            let is_positioned = self.fallback.take().is_none()
                && self.shared.key().is_some_and(|key| *key >= *range.0);
            if !is_positioned {
                self.shared.seek(&range.0);
            }
            self.rest = range;
            self.is_within = self.check_position()?;
        }
        Ok(self.fallback.as_ref().unwrap_or(&self.shared).item())
    }
}
