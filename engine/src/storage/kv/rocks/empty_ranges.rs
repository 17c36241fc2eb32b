//! A bounded set of key ranges that are known to contain no live key.
//!
//! The set may forget a range at any time, but must never include a live key. Clones share their
//! memory, so every snapshot can have one.

use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Included, Unbounded};

use rpds::RedBlackTreeMapSync;

use crate::storage::kv::KeyRange;

/// The maximum size of a set. When it is exceeded, the less useful half is forgotten.
const SET_BYTES_MAX: usize = 1 << 20;
/// The memory that a range uses besides its two keys.
const RANGE_OVERHEAD_BYTES: usize = 160;
/// Only inserts in key order split a range more often than this. The parts between such keys rarely
/// contain tombstones, so they are forgotten first.
const SPLITS_USUAL: u32 = 24;

/// Disjoint, non-adjacent key ranges of one column family.
#[derive(Clone, Default)]
pub(super) struct EmptyRanges {
    /// The ranges, by their inclusive start.
    by_start: RedBlackTreeMapSync<Vec<u8>, EmptyRange>,
    /// The approximate memory use.
    bytes: usize,
    /// The number of calls to `insert`.
    insertions: u64,
}

#[derive(Clone)]
struct EmptyRange {
    /// The exclusive end.
    end: Vec<u8>,
    /// The value of `insertions` when the range last grew.
    inserted_at: u64,
    /// How often a put has split the range since then.
    splits: u32,
}

/// The smallest key that is greater than `key`.
pub(super) fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl EmptyRanges {
    /// The start and end of each range, in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.by_start.iter().map(|(start, range)| (start.as_slice(), range.end.as_slice()))
    }

    /// Adds `from..to`, and merges it with the ranges that it touches.
    pub(super) fn insert(&mut self, from: &[u8], to: &[u8]) {
        let mut start = from.to_vec();
        let mut end = to.to_vec();
        while let Some((other_start, other)) = self.last_starting_by(&end)
            && other.end >= start
        {
            let other_start = other_start.clone();
            end = end.max(other.end.clone());
            self.remove(&other_start);
            start = start.min(other_start);
        }
        self.insertions += 1;
        self.add(start, EmptyRange { end, inserted_at: self.insertions, splits: 0 });
        self.enforce_limit();
    }

    /// Splits the range that contains `key`, which is now live.
    pub(super) fn record_put(&mut self, key: &[u8]) {
        let Some((start, range)) = self.last_starting_by(key) else { return };
        if *range.end <= *key {
            return;
        }
        let start = start.clone();
        let upper = EmptyRange { splits: range.splits.saturating_add(1), ..range.clone() };
        self.remove(&start);
        self.add(start, EmptyRange { end: key.to_vec(), ..upper });
        self.add(key_after(key), upper);
        self.enforce_limit();
    }

    /// Extends the ranges next to `key`, which was deleted. This undoes `record_put`.
    pub(super) fn record_delete(&mut self, key: &[u8]) {
        if self.by_start.is_empty() {
            return;
        }
        let next_key = key_after(key);
        if self.last_starting_by(&next_key).is_some_and(|(_, range)| *range.end >= *key) {
            self.insert(key, &next_key);
        }
    }

    /// The lowest part of `from..to` that may contain live keys.
    pub(super) fn first_unknown(&self, from: &[u8], to: &[u8]) -> Option<KeyRange> {
        let start = self.last_starting_by(from).map_or(from, |(_, range)| from.max(&range.end));
        let next = self.by_start.range::<[u8], _>((Excluded(start), Unbounded)).next();
        let end = next.map_or(to, |(next_start, _)| to.min(next_start));
        (start < end).then(|| (start.to_vec(), end.to_vec()))
    }

    /// The highest part of `from..to` that may contain live keys.
    pub(super) fn last_unknown(&self, from: &[u8], to: &[u8]) -> Option<KeyRange> {
        let mut below = self.by_start.range::<[u8], _>((Unbounded, Excluded(to))).rev().peekable();
        let covering = below.next_if(|(_, range)| *range.end >= *to);
        let end = covering.map_or(to, |(start, _)| start.as_slice());
        let start = below.next().map_or(from, |(_, range)| from.max(&range.end));
        (start < end).then(|| (start.to_vec(), end.to_vec()))
    }

    /// The last range that starts at or before `key`.
    fn last_starting_by(&self, key: &[u8]) -> Option<(&Vec<u8>, &EmptyRange)> {
        // Every write gets here, and creating an iterator allocates.
        if self.by_start.is_empty() {
            return None;
        }
        self.by_start.range::<[u8], _>((Unbounded, Included(key))).next_back()
    }

    /// Adds a range that touches no other.
    fn add(&mut self, start: Vec<u8>, range: EmptyRange) {
        if start < range.end {
            self.bytes += RANGE_OVERHEAD_BYTES + start.len() + range.end.len();
            self.by_start.insert_mut(start, range);
        }
    }

    fn remove(&mut self, start: &[u8]) {
        if let Some(range) = self.by_start.get(start) {
            self.bytes -= RANGE_OVERHEAD_BYTES + start.len() + range.end.len();
            self.by_start.remove_mut(start);
        }
    }

    fn enforce_limit(&mut self) {
        if self.bytes <= SET_BYTES_MAX {
            return;
        }
        let all = std::mem::take(&mut self.by_start);
        self.bytes = 0;
        let mut useful: Vec<_> =
            all.iter().filter(|(_, range)| range.splits <= SPLITS_USUAL).collect();
        useful.sort_by_key(|(_, range)| (Reverse(range.inserted_at), range.splits));
        for (start, range) in useful {
            if self.bytes >= SET_BYTES_MAX / 2 {
                break;
            }
            self.add(start.clone(), range.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appended_keys_do_not_displace_the_range_before_them() {
        let key = |number: u32| number.to_be_bytes();
        let mut ranges = EmptyRanges::default();
        ranges.insert(&key(0), &key(u32::MAX));
        for number in 1_000..20_000 {
            ranges.record_put(&key(number));
            assert!(ranges.bytes <= SET_BYTES_MAX);
        }
        assert_eq!(ranges.first_unknown(&key(0), &key(1_000)), None);
        for number in 1_000..20_000 {
            assert!(ranges.first_unknown(&key(number), &key_after(&key(number))).is_some());
        }
    }
}
