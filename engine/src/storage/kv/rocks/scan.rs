//! A scan of one key range, whose cost follows the live keys in it.
//!
//! RocksDB steps over tombstones one by one. Here its iterator gives up after a few of them. The
//! scan then searches only where the snapshot is not known to be empty, and records the range that
//! it has crossed (see `range_tracker`).

use rocksdb::ErrorKind;

use super::empty_ranges::key_after;
use super::{RawIterator, RocksSnapshot};
use crate::storage::kv::{Cf, Error, KeyRange, KeyValue, KvScan, Result};

/// The longest run of tombstones and old versions that a scan steps over. It costs about as much as
/// the two iterators that seeking past a run takes.
pub(super) const STEPPED_OVER_KEYS_MAX: u64 = 32;

/// The order of a scan.
#[derive(Clone, Copy)]
pub(super) enum ScanOrder {
    Ascending,
    Descending,
}

enum ScanPosition<'a> {
    Start,
    /// At a pair, with an iterator over the rest of the range.
    Stepping(RawIterator<'a>),
    /// At the first pair after a run of tombstones, with an iterator that may end early.
    AfterTombstones(RawIterator<'a>),
    End,
    Failed(Error),
}

/// A scan of one range.
pub(super) struct RangeScan<'a> {
    snapshot: &'a RocksSnapshot,
    cf: Cf,
    order: ScanOrder,
    /// The part of the range that follows the current pair.
    rest: KeyRange,
    position: ScanPosition<'a>,
}

impl<'a> RangeScan<'a> {
    /// A scan that is positioned before its first pair.
    pub(super) fn new(
        snapshot: &'a RocksSnapshot,
        cf: Cf,
        range: KeyRange,
        order: ScanOrder,
    ) -> Self {
        Self { snapshot, cf, order, rest: range, position: ScanPosition::Start }
    }

    /// The current pair.
    pub(super) fn pair(&self) -> Option<KeyValue<'_>> {
        self.position.pair()
    }

    /// Moves to the next live pair, or to the end of the range.
    fn advance(&mut self) -> Result<()> {
        let (from, to) = &self.rest;
        match &mut self.position {
            ScanPosition::Stepping(iterator) => match self.order {
                ScanOrder::Ascending => iterator.next(),
                ScanOrder::Descending => iterator.prev(),
            },
            ScanPosition::Failed(error) => return Err(error.clone()),
            // There is no iterator over the whole rest of the range, so open one.
            ScanPosition::Start | ScanPosition::AfterTombstones(_) if from < to => {
                let mut options = self.snapshot.options();
                options.set_max_skippable_internal_keys(STEPPED_OVER_KEYS_MAX);
                self.position = ScanPosition::Stepping(self.seek(&self.rest, options)?);
            }
            _ => self.position = ScanPosition::End,
        }
        if let ScanPosition::Stepping(iterator) = &self.position
            && !iterator.valid()
        {
            self.position = match iterator.status() {
                Ok(()) => ScanPosition::End,
                // `Incomplete` means that the iterator gave up on a run of tombstones. In a
                // memory-only scan it can also be a cache miss, which the search reports.
                Err(error) if error.kind() == ErrorKind::Incomplete => self.cross_tombstones()?,
                Err(error) => return Err(self.snapshot.error("scanning", &error)),
            };
        }
        Ok(())
    }

    /// An iterator at the first pair of `range` in the scan's order.
    fn seek(&self, range: &KeyRange, options: rocksdb::ReadOptions) -> Result<RawIterator<'a>> {
        let (from, to) = range;
        let mut iterator = self.snapshot.open_iterator(self.cf, from, to, options)?;
        match self.order {
            ScanOrder::Ascending => iterator.seek_to_first(),
            ScanOrder::Descending => iterator.seek_to_last(),
        }
        Ok(iterator)
    }

    /// Finds the next pair, however many tombstones precede it.
    fn cross_tombstones(&self) -> Result<ScanPosition<'a>> {
        let tracked = self.snapshot.shared.empty_ranges.as_ref();
        let known = tracked.map(|ranges| ranges.known(self.cf)).unwrap_or_default();
        let (mut from, mut to) = self.rest.clone();

        // Search each gap between the known empty ranges, until one has a live key.
        let position = loop {
            let unknown = match self.order {
                ScanOrder::Ascending => known.first_unknown(&from, &to),
                ScanOrder::Descending => known.last_unknown(&from, &to),
            };
            let Some(unknown) = unknown else { break ScanPosition::End };
            let iterator = self.seek(&unknown, self.snapshot.options())?;
            if iterator.valid() {
                break ScanPosition::AfterTombstones(iterator);
            }
            iterator.status().map_err(|error| self.snapshot.error("scanning", &error))?;
            let (searched_from, searched_to) = unknown;
            match self.order {
                ScanOrder::Ascending => from = searched_to,
                ScanOrder::Descending => to = searched_from,
            }
        };

        // Everything up to that key is empty. Record this, unless it is already known.
        let (mut empty_from, mut empty_to) = self.rest.clone();
        if let Some((key, _)) = position.pair() {
            match self.order {
                ScanOrder::Ascending => empty_to = key.to_vec(),
                ScanOrder::Descending => empty_from = key_after(key),
            }
        }
        if let Some(tracked) = tracked
            && known.first_unknown(&empty_from, &empty_to).is_some()
        {
            tracked.record_empty(self.cf, &empty_from, &empty_to);
        }
        Ok(position)
    }
}

impl ScanPosition<'_> {
    fn pair(&self) -> Option<KeyValue<'_>> {
        match self {
            Self::Stepping(iterator) | Self::AfterTombstones(iterator) => iterator.item(),
            Self::Start | Self::End | Self::Failed(_) => None,
        }
    }
}

impl KvScan for RangeScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        if let Err(error) = self.advance() {
            self.position = ScanPosition::Failed(error.clone());
            return Err(error);
        }
        let Some((key, value)) = self.position.pair() else { return Ok(None) };

        // Remove the returned key from `rest`. Appending a zero byte gives the next possible key.
        let (from, to) = &mut self.rest;
        match self.order {
            ScanOrder::Ascending => {
                key.clone_into(from);
                from.push(0);
            }
            ScanOrder::Descending => key.clone_into(to),
        }
        Ok(Some((key, value)))
    }
}
