//! Scans several key ranges with one iterator, because creating an iterator costs more than reading
//! a few pairs with it.

use rocksdb::ErrorKind;

use super::scan::{RangeScan, STEPPED_OVER_KEYS_MAX, ScanOrder};
use super::{RawIterator, RocksSnapshot};
use crate::storage::kv::{Cf, KeyRange, KeyValue, KvScan, Result};

/// A scan of several ranges in sequence.
pub(super) struct MultiRangeScan<'a> {
    snapshot: &'a RocksSnapshot,
    cf: Cf,
    /// The iterator over all ranges. It detects the end of a range by advancing to the next key. It
    /// gives up after too many tombstones, because those may lie between two ranges, where reading
    /// them is wasted work.
    shared: RawIterator<'a>,
    /// A scan of the rest of the current range, used once `shared` has given up.
    fallback: Option<RangeScan<'a>>,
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
        options.set_max_skippable_internal_keys(STEPPED_OVER_KEYS_MAX);
        let shared = snapshot.open_iterator(cf, from, to, options)?;
        let (ranges, rest) = (ranges.into_iter(), KeyRange::default());
        Ok(Some(Self { snapshot, cf, shared, fallback: None, ranges, rest, is_within: false }))
    }

    /// Returns whether the iterator is at a pair in the current range, switching to `fallback` if
    /// needed.
    fn check_position(&mut self) -> Result<bool> {
        let (from, to) = &mut self.rest;
        if let Some(key) = self.shared.key() {
            let is_within = *key < **to;
            if is_within {
                key.clone_into(from);
                from.push(0);
            }
            return Ok(is_within);
        }
        match self.shared.status() {
            Ok(()) => Ok(false),
            Err(error) if error.kind() == ErrorKind::Incomplete => {
                let rest = self.rest.clone();
                let scan = RangeScan::new(self.snapshot, self.cf, rest, ScanOrder::Ascending);
                Ok(self.fallback.insert(scan).next()?.is_some())
            }
            Err(error) => Err(self.snapshot.error("scanning ranges", &error)),
        }
    }
}

impl KvScan for MultiRangeScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        if let Some(fallback) = &mut self.fallback {
            self.is_within = fallback.next()?.is_some();
        } else if self.is_within {
            self.shared.next();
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
        match &self.fallback {
            Some(fallback) => Ok(fallback.pair()),
            None => Ok(self.shared.item()),
        }
    }
}
