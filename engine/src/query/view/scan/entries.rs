//! Scans, counts and estimates the entries of an index at a revision.
//!
//! The column family `INDEX` has the current entries. `INDEX_HISTORY` has the *former* (removed)
//! ones, each with the interval of revisions in which it existed. [`RangeEntries`] merges both for
//! one key range, and [`IndexWalk`] reads a sequence of ranges in either direction.
//!
//! An entry's key is the encoded values of the indexed fields, followed by the document ID. A
//! *group* is a run of entries with equal values.

use std::collections::VecDeque;

use aerodb_proto::Collection;

use super::deadline::{self, DeadlineCheck};
use super::lookahead::LookaheadScan;
use crate::document::index::{CompiledIndex, EntryRange, EntryRole};
use crate::document::query_error::QueryError;
use crate::planted;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::{Cf, KvScan, prefix_end};
use crate::storage::state::entry_id::EntryId;
use crate::storage::state::record::IndexEntry;
use crate::storage::state::{INDEX, INDEX_HISTORY, keys};

/// RocksDB estimates sizes in whole blocks, so estimates below this size are unreliable.
const RELIABLE_SIZE_BYTES_MIN: u64 = 64 << 10;

/// Entries counted between two checks of the deadline.
const ENTRIES_PER_CHECK: u64 = 4_096;

/// A sample of many key ranges, evenly spread; the rest is extrapolated.
#[derive(Clone, Copy)]
pub(in crate::query::view) struct RangeSample<'s> {
    ranges: &'s [EntryRange],
    step: usize,
}

impl<'s> RangeSample<'s> {
    /// A sample of at most `max` ranges.
    pub(in crate::query::view) fn new(ranges: &'s [EntryRange], max: usize) -> Self {
        Self { ranges, step: ranges.len().div_ceil(max).max(1) }
    }

    fn iter(self) -> impl Iterator<Item = &'s EntryRange> {
        self.ranges.iter().step_by(self.step)
    }

    /// The factor for extrapolation.
    fn factor(self) -> f64 {
        self.ranges.len() as f64 / self.ranges.len().div_ceil(self.step).max(1) as f64
    }
}

/// The entries of one key range, ascending or descending by key.
struct RangeEntries<'a> {
    revision: u64,
    reverse: bool,
    current: LookaheadScan<'a>,
    /// `None` at the view's own revision, which has no former entries.
    former: Option<LookaheadScan<'a>>,
    /// Whether the scan is positioned on an entry of `current`, as opposed to `former`.
    is_from_current: bool,
    /// What that entry stands for, such as a whole value or an array element (`Member`).
    role: EntryRole,
    /// Skips the entries of array elements, by which documents are not sorted.
    sort_keys_only: bool,
}

impl StateView {
    fn entries<'a>(
        &'a self,
        collection: u32,
        index: &CompiledIndex,
        revision: u64,
        (from, to): &EntryRange,
        reverse: bool,
    ) -> RangeEntries<'a> {
        let id = index.definition.id;
        let key = |rest: &[u8]| keys::index_position(collection, id, rest);
        let (from, to) = (key(from), key(to));
        self.merge_entries(revision, reverse, |cf| self.snapshot.scan(cf, &from, &to, reverse))
    }

    /// The entries of several ranges, which are disjoint and in order.
    fn open_ranges<'a>(
        &'a self,
        collection: u32,
        index: &CompiledIndex,
        revision: u64,
        ranges: &[EntryRange],
    ) -> RangeEntries<'a> {
        let id = index.definition.id;
        let key = |rest: &[u8]| keys::index_position(collection, id, rest);
        let ranges: Vec<EntryRange> =
            ranges.iter().map(|(from, to)| (key(from), key(to))).collect();
        self.merge_entries(revision, false, |cf| self.snapshot.scan_ranges(cf, ranges.clone()))
    }

    /// Merges current and former entries, each from a `scan` of their column family.
    fn merge_entries<'a>(
        &'a self,
        revision: u64,
        reverse: bool,
        scan: impl Fn(Cf) -> Box<dyn KvScan + 'a>,
    ) -> RangeEntries<'a> {
        // `planted!` is false unless a test enables this deliberate bug.
        let past = revision < self.revision() && !planted!("former-entries-forgotten");
        let former = past.then(|| LookaheadScan::new(scan(INDEX_HISTORY)));
        let current = LookaheadScan::new(scan(INDEX));
        RangeEntries {
            revision,
            reverse,
            current,
            former,
            is_from_current: true,
            role: EntryRole::WHOLE,
            sort_keys_only: false,
        }
    }

    /// Passes each entry of `range` to `visit` in key order, until that returns false. Returns true
    /// if the scan reached the end. At the view's own revision, keys are not copied.
    pub(super) fn visit_entries(
        &self,
        collection: u32,
        index: &CompiledIndex,
        revision: u64,
        range: &EntryRange,
        expired: DeadlineCheck<'_>,
        mut visit: impl FnMut(&[u8], EntryRole) -> Result<bool, Error>,
    ) -> Result<bool, QueryError> {
        if revision < self.revision() {
            let mut entries =
                self.entries(collection, index, revision, range, false).with_deadline(expired);
            while entries.advance()? {
                if !visit(entries.key()?, entries.role)? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let bound = |rest: &[u8]| keys::index_position(collection, index.definition.id, rest);
        let mut scan = self.snapshot.scan(INDEX, &bound(&range.0), &bound(&range.1), false);
        let mut count = 0_u64;
        while let Some((key, value)) = scan.next()? {
            let entry = IndexEntry::decode(value)?;
            if entry.revision <= revision && !visit(keys::index_parts(key), entry.role)? {
                return Ok(false);
            }
            count += 1;
            if count.is_multiple_of(ENTRIES_PER_CHECK) {
                deadline::check(expired)?;
            }
        }
        Ok(true)
    }

    /// The number of entries in these ranges at `revision`. Checks `expired` periodically.
    pub(super) fn count_all_entries(
        &self,
        collection: u32,
        index: &CompiledIndex,
        revision: u64,
        ranges: &[EntryRange],
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<u64, QueryError> {
        let mut count = 0;
        for range in ranges {
            let mut entries =
                self.entries(collection, index, revision, range, false).with_deadline(expired);
            while entries.advance()? {
                count += 1;
                if count % ENTRIES_PER_CHECK == 0 && expired() {
                    return Err(QueryError::TooExpensive(
                        "the count timed out: narrow the filter".into(),
                    ));
                }
            }
        }
        Ok(count)
    }

    /// The number of current entries in these ranges, counted up to `max`.
    pub(in crate::query::view) fn count_entries(
        &self,
        collection: u32,
        index: &CompiledIndex,
        ranges: RangeSample<'_>,
        max: u64,
    ) -> Result<u64, QueryError> {
        let mut count = 0;
        let sample: Vec<EntryRange> = ranges.iter().cloned().collect();
        let mut entries = self.open_ranges(collection, index, self.revision(), &sample);
        while count < max && entries.advance()? {
            count += 1;
        }
        Ok(((count as f64 * ranges.factor()) as u64).min(max))
    }

    /// An estimate of the entries in these ranges.
    pub(in crate::query::view) fn estimate_entries_in(
        &self,
        collection: &Collection,
        index: &CompiledIndex,
        ranges: RangeSample<'_>,
    ) -> Result<f64, QueryError> {
        let all = self.index_counts(collection, index)?.entries;
        let (collection, id) = (collection.id, index.definition.id);
        let (prefix, end) = (keys::index_prefix(collection, id), keys::index_end(collection, id));
        self.estimate_pairs_in(INDEX, all as f64, (&prefix, &end), ranges)
    }

    /// Estimates the number of key-value pairs in `ranges`, given that there are `all` pairs
    /// between `prefix` and `end`. Flushed pairs are assumed to be proportional to bytes on disk.
    /// If there are too few bytes for that, half of the flushed pairs are assumed to be in
    /// `ranges`.
    pub(in crate::query::view) fn estimate_pairs_in(
        &self,
        cf: Cf,
        all: f64,
        (prefix, end): (&[u8], &[u8]),
        ranges: RangeSample<'_>,
    ) -> Result<f64, QueryError> {
        // Use sizes on disk but counts in memory, because compressed and uncompressed bytes are not
        // comparable.
        let between = |from: &[u8], to: &[u8]| -> Result<(u64, u64), QueryError> {
            let unflushed = self.snapshot.unflushed_between(cf, from, to)?;
            Ok((
                self.snapshot.bytes_between(cf, from, to)?.saturating_sub(unflushed.bytes),
                unflushed.pairs,
            ))
        };
        let (all_bytes, all_unflushed) = between(prefix, end)?;
        let (mut bytes, mut unflushed) = (0, 0);
        for (from, to) in ranges.iter() {
            let found = between(&[prefix, from].concat(), &[prefix, to].concat())?;
            (bytes, unflushed) = (bytes + found.0, unflushed + found.1);
        }
        let flushed_fraction = match all_bytes < RELIABLE_SIZE_BYTES_MIN {
            true => 0.5,
            false => (bytes as f64 * ranges.factor() / all_bytes as f64).min(1.0),
        };
        // The in-memory count can be too high, because it includes replaced pairs.
        let flushed = (all - all_unflushed as f64).max(0.0);
        Ok((unflushed as f64 * ranges.factor() + flushed * flushed_fraction).min(all))
    }
}

impl<'a> RangeEntries<'a> {
    /// Sets a deadline.
    fn with_deadline(mut self, expired: DeadlineCheck<'a>) -> Self {
        self.current.set_deadline(expired);
        if let Some(former) = &mut self.former {
            former.set_deadline(expired);
        }
        self
    }

    /// Advances to the next entry; false at the end.
    fn advance(&mut self) -> Result<bool, QueryError> {
        while self.advance_stored()? {
            // `entry.revision` is the revision that added a current entry, or that removed a former
            // one.
            let is_visible = match &self.former {
                Some(former) if !self.is_from_current => {
                    let ((_, added), entry) =
                        (split_history_key(former.key())?, IndexEntry::decode(former.value())?);
                    self.role = entry.role;
                    added <= self.revision && self.revision < entry.revision
                }
                _ => {
                    let entry = IndexEntry::decode(self.current.value())?;
                    self.role = entry.role;
                    entry.revision <= self.revision
                }
            };
            if is_visible && !(self.sort_keys_only && self.role == EntryRole::Member) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Advances by one stored entry, whether or not it exists at the revision; false at the end.
    fn advance_stored(&mut self) -> Result<bool, QueryError> {
        // Most scans have nothing to merge and need no look-ahead.
        let Some(former) = &mut self.former else { return self.current.advance() };
        self.is_from_current = match (self.current.peek()?, former.peek()?) {
            (None, None) => return Ok(false),
            (Some((current, _)), Some((former, _))) if self.reverse => {
                current >= split_history_key(former)?.0
            }
            (Some((current, _)), Some((former, _))) => current <= split_history_key(former)?.0,
            (current, _) => current.is_some(),
        };
        let source = if self.is_from_current { &mut self.current } else { former };
        source.consume();
        Ok(true)
    }

    /// The values and the id of the current entry.
    fn key(&self) -> Result<&[u8], QueryError> {
        let key = match &self.former {
            Some(former) if !self.is_from_current => split_history_key(former.key())?.0,
            _ => self.current.key(),
        };
        Ok(keys::index_parts(key))
    }
}

fn split_history_key(key: &[u8]) -> Result<(&[u8], u64), Error> {
    keys::split_index_history_key(key)
        .ok_or_else(|| Error::malformed("a historical index entry", "corrupt key"))
}

/// A scan through key ranges of an index, forwards or backwards. Entries with equal values come in
/// ascending order of ids either way: ids break ties.
pub(in crate::query::view) struct IndexWalk<'a> {
    view: &'a StateView,
    collection: u32,
    index: &'a CompiledIndex,
    revision: u64,
    expired: DeadlineCheck<'a>,
    /// Remaining ranges, the next one last.
    ranges: Vec<EntryRange>,
    reverse: bool,
    /// Entries with equal values come in descending order of IDs instead.
    reverses_ties: bool,
    sort_keys_only: bool,
    /// All ranges are read by one scan.
    single_scan: bool,
    /// The scan whose entries are returned directly, without buffering in `group`.
    active_range: Option<RangeEntries<'a>>,
    /// The end of the current range of a forward scan.
    end: Vec<u8>,
    /// The backward scan that fills `group`.
    backwards: Option<ReverseRange<'a>>,
    /// In a backward scan, the buffered keys of entries with equal values, starting with the
    /// current one.
    group: VecDeque<Vec<u8>>,
}

/// A key range that is read backwards.
struct ReverseRange<'a> {
    entries: RangeEntries<'a>,
    range: EntryRange,
    /// The key that was read ahead to detect the end of a group. It starts the next group.
    ahead: Option<Vec<u8>>,
}

/// The maximum number of entries with equal values that are reversed in memory. Larger groups are
/// read again with a forward scan.
const GROUP_MAX: usize = if cfg!(test) { 2 } else { 64 };

impl<'a> IndexWalk<'a> {
    /// Scans `ranges`, beginning with the last one if `reverse`.
    pub(in crate::query::view) fn new(
        view: &'a StateView,
        collection: u32,
        index: &'a CompiledIndex,
        revision: u64,
        mut ranges: Vec<EntryRange>,
        reverse: bool,
    ) -> Self {
        if !reverse {
            ranges.reverse();
        }
        let (active_range, end, backwards, group) = (None, Vec::new(), None, VecDeque::new());
        let (sort_keys_only, single_scan, expired) = (false, false, deadline::NEVER);
        Self {
            view,
            collection,
            index,
            revision,
            expired,
            ranges,
            reverse,
            reverses_ties: false,
            sort_keys_only,
            single_scan,
            active_range,
            end,
            backwards,
            group,
        }
    }

    /// Reads all ranges with one scan, which is cheaper but rules out [`IndexWalk::skip_to`].
    pub(super) fn single_scan(self) -> Self {
        Self { single_scan: !self.reverse && self.ranges.iter().rev().is_sorted(), ..self }
    }

    /// With `reverses_ties`, a backward scan returns all keys in descending order.
    pub(super) fn reversing_ties(self, reverses_ties: bool) -> Self {
        Self { reverses_ties, ..self }
    }

    /// Sets whether to return only the entry that each document is sorted by, and to skip those of
    /// array elements.
    pub(super) fn with_sort_keys_only(self, sort_keys_only: bool) -> Self {
        Self { sort_keys_only, ..self }
    }

    /// Sets a deadline.
    pub(in crate::query::view) fn with_deadline(self, expired: DeadlineCheck<'a>) -> Self {
        Self { expired, ..self }
    }

    /// Advances to the next entry; false at the end.
    pub(in crate::query::view) fn advance(&mut self) -> Result<bool, QueryError> {
        self.group.pop_front();
        while self.group.is_empty() {
            if self.active_range.as_mut().map(RangeEntries::advance).transpose()? == Some(true) {
                break;
            }
            self.active_range = None;
            let is_grouped = self.reverse && !self.reverses_ties;
            let more = if is_grouped { self.previous_group()? } else { self.next_range() };
            if !more {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The current entry's values and id, as stored in its key.
    pub(in crate::query::view) fn key(&self) -> Result<&[u8], QueryError> {
        match (self.group.front(), &self.active_range) {
            (Some(key), _) => Ok(key),
            (None, Some(active_range)) => active_range.key(),
            (None, None) => Ok(&[]),
        }
    }

    /// The role of the current entry. Valid only in forward scans.
    pub(in crate::query::view) fn role(&self) -> EntryRole {
        self.active_range.as_ref().map_or(EntryRole::WHOLE, |active_range| active_range.role)
    }

    /// The length of the first `fields` values in the current key.
    pub(in crate::query::view) fn leading_length(
        &self,
        fields: usize,
    ) -> Result<usize, QueryError> {
        Ok(self.index.leading_length(self.key()?, fields).ok_or_else(corrupt_entry_error)?)
    }

    /// Skips all entries before `key`. Valid only in forward scans.
    pub(in crate::query::view) fn skip_to(&mut self, key: Vec<u8>) {
        let range = (key, std::mem::take(&mut self.end));
        self.active_range = None;
        if range.0 < range.1 {
            self.ranges.push(range);
        }
    }

    /// The id of the current entry's document.
    pub(in crate::query::view) fn id(&self) -> Result<EntryId<'_>, QueryError> {
        Ok(self.index.read_id(self.key()?)?)
    }

    fn entries(&self, range: &EntryRange, reverse: bool) -> RangeEntries<'a> {
        let entries = self.view.entries(self.collection, self.index, self.revision, range, reverse);
        RangeEntries { sort_keys_only: self.sort_keys_only, ..entries.with_deadline(self.expired) }
    }

    fn next_range(&mut self) -> bool {
        if self.single_scan && self.ranges.len() > 1 {
            let ranges: Vec<EntryRange> =
                std::mem::take(&mut self.ranges).into_iter().rev().collect();
            let entries =
                self.view.open_ranges(self.collection, self.index, self.revision, &ranges);
            self.active_range = Some(RangeEntries {
                sort_keys_only: self.sort_keys_only,
                ..entries.with_deadline(self.expired)
            });
            return true;
        }
        let Some(range) = self.ranges.pop() else { return false };
        self.active_range = Some(self.entries(&range, self.reverse));
        self.end = range.1;
        true
    }

    /// Backward scans: loads the group of entries with the greatest remaining values; false if none
    /// are left.
    fn previous_group(&mut self) -> Result<bool, QueryError> {
        loop {
            let Some(backwards) = &mut self.backwards else {
                let Some(range) = self.ranges.pop() else { return Ok(false) };
                let (entries, ahead) = (self.entries(&range, true), None);
                self.backwards = Some(ReverseRange { entries, range, ahead });
                continue;
            };
            let last = match backwards.ahead.take() {
                Some(ahead) => ahead,
                None if backwards.entries.advance()? => backwards.entries.key()?.to_vec(),
                None => {
                    self.backwards = None;
                    continue;
                }
            };
            let values = slice_values(self.index, &last)?.len();
            self.group.push_front(last);
            while self.group.len() < GROUP_MAX {
                if !backwards.entries.advance()? {
                    return Ok(true);
                }
                let key = backwards.entries.key()?;
                // A prefix test suffices, because no encoded value is a prefix of another.
                if !key.starts_with(&self.group[0][..values]) {
                    backwards.ahead = Some(key.to_vec());
                    return Ok(true);
                }
                self.group.push_front(key.to_vec());
            }
            let values = self.group[0][..values].to_vec();
            self.walk_forwards(&values);
            return Ok(true);
        }
    }

    /// Scans a group forwards because it is too large to reverse in memory.
    fn walk_forwards(&mut self, values: &[u8]) {
        self.group.clear();
        let Some(ReverseRange { range: (from, to), .. }) = self.backwards.take() else { return };
        let end = prefix_end(values).map_or_else(|| to.clone(), |end| end.min(to.clone()));
        let begin = from.clone().max(values.to_vec());
        if *from < *values {
            self.ranges.push((from, values.to_vec()));
        }
        self.active_range = Some(self.entries(&(begin, end), false));
    }
}

/// The values in the key of an entry.
fn slice_values<'k>(index: &CompiledIndex, key: &'k [u8]) -> Result<&'k [u8], QueryError> {
    Ok(&key[..index.values_length(key).ok_or_else(corrupt_entry_error)?])
}

fn corrupt_entry_error() -> Error {
    Error::malformed("an index entry", "corrupt values")
}
