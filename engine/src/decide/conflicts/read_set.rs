//! The keys and key ranges that a detached run has read. The run conflicts if another command
//! writes one of them before it commits. Reads are recorded by a wrapper around the store's
//! snapshot, so higher layers cannot miss any.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_proto::IndexCounts;
use parking_lot::Mutex;
use prost::Message;

use crate::base::hash_maps::HashMap;
use crate::document::filter::Filter;
use crate::document::index::{EntryRole, EntryRoles};
use crate::planted;
use crate::storage::kv::{self, Cf, KeyValue, KvScan, KvSnapshot, StoreErrorKind};
use crate::storage::state::{CHANGE, DOC, INDEX, META, keys};

/// The maximum size of a read set. Beyond it, the ranges of the largest key space are discarded,
/// and that whole key space counts as read.
const READ_SET_BYTES_MAX: usize = 64 << 20;

/// The roles (kinds) of index entries that affect query plans: once an index has such an entry,
/// scans of it must read different ranges.
pub(super) const PLANNED_ROLES: [EntryRole; 2] = [EntryRole::Member, EntryRole::Unsortable];

/// A column family and a collection.
pub(super) type KeySpace = (Cf, u32);

/// A synthetic key in [`META`]'s key space that represents all entries of an index with this role.
pub(super) fn role_key(index: u32, role: EntryRole) -> Vec<u8> {
    [&index.to_be_bytes()[..], &[role.byte()]].concat()
}

/// What a run has read.
#[derive(Default)]
pub(in crate::decide) struct ReadSet {
    spaces: HashMap<KeySpace, ReadRanges>,
    bytes: usize,
    /// The collection and the filter of a write by filter. A document that starts to match it is a
    /// conflict.
    pub(super) filter: Option<(u32, Filter)>,
}

/// The reads in one key space.
#[derive(Default)]
struct ReadRanges {
    /// The entire key space counts as read.
    is_whole: bool,
    /// The concatenated ranges, prefix-compressed: each start key, followed by the end key without
    /// the prefix that the two share.
    bytes: Vec<u8>,
    /// For each range: `[start key length, shared prefix length, end suffix length]`.
    lengths: Vec<[u32; 3]>,
}

impl ReadRanges {
    fn size_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.lengths[..])
    }

    fn push(&mut self, from: &[u8], to: &[u8]) {
        let shared = from.iter().zip(to).take_while(|(a, b)| a == b).count();
        let rest = &to[shared..];
        let lengths = [from.len(), shared, rest.len()].map(|length| length as u32);
        // A document is often read several times in a row.
        let is_repeated = self.lengths.last() == Some(&lengths)
            && self.bytes.strip_suffix(rest).is_some_and(|bytes| bytes.ends_with(from));
        if !is_repeated {
            self.bytes.extend_from_slice(from);
            self.bytes.extend_from_slice(rest);
            self.lengths.push(lengths);
        }
    }

    /// Whether a range contains one of the `sorted` keys.
    fn intersects(&self, sorted: &[&[u8]]) -> bool {
        if self.is_whole {
            return !sorted.is_empty();
        }
        let mut bytes = &self.bytes[..];
        self.lengths.iter().any(|lengths| {
            let [length, shared, rest] = lengths.map(|length| length as usize);
            let (range, others) = bytes.split_at(length + rest);
            let (from, rest) = range.split_at(length);
            bytes = others;
            // Find the first key at or after the range's start, and test whether it precedes the
            // end.
            let first = sorted.get(sorted.partition_point(|key| *key < from));
            first.is_some_and(|key| key.iter().lt(from[..shared].iter().chain(rest)))
        })
    }
}

impl ReadSet {
    pub(in crate::decide) fn add_document(&mut self, collection: u32, id: &str) {
        self.add_key((DOC, collection), &keys::doc(collection, id.as_bytes()));
    }

    /// Makes every write to `collection` a conflict.
    pub(in crate::decide) fn add_collection(&mut self, collection: u32) {
        self.add_whole((DOC, collection));
    }

    /// Makes every change of the rows or index entries of `table` a conflict.
    pub(in crate::decide) fn add_cleared_table(&mut self, table: u32) {
        self.add_whole((DOC, table));
        self.add_whole((INDEX, table));
    }

    /// Forgets the reads of the documents of `collection`.
    pub(in crate::decide) fn remove_collection(&mut self, collection: u32) {
        self.bytes -= self.spaces.remove(&(DOC, collection)).map_or(0, |it| it.size_bytes());
    }

    fn add_key(&mut self, space: KeySpace, key: &[u8]) {
        // Appending a zero byte gives the next possible key, so the range contains only `key`.
        self.add_range(space, key, &[key, &[0]].concat());
    }

    fn add_range(&mut self, space: KeySpace, from: &[u8], to: &[u8]) {
        let ranges = self.spaces.entry(space).or_default();
        if ranges.is_whole {
            return;
        }
        let before = ranges.size_bytes();
        ranges.push(from, to);
        self.bytes += ranges.size_bytes() - before;
        if self.bytes > READ_SET_BYTES_MAX {
            let largest = self.spaces.iter().max_by_key(|(space, it)| (it.size_bytes(), **space));
            if let Some((&largest, _)) = largest {
                self.add_whole(largest);
            }
        }
    }

    fn add_whole(&mut self, space: KeySpace) {
        let whole = ReadRanges { is_whole: true, ..ReadRanges::default() };
        self.bytes -= self.spaces.insert(space, whole).map_or(0, |former| former.size_bytes());
    }

    /// Adds a read of the store's keys `from..to`.
    fn add_stored(&mut self, family: Cf, from: &[u8], to: &[u8]) {
        let Some(collection) = from.first_chunk().copied().map(u32::from_be_bytes) else { return };
        let is_filtered = self.filter.as_ref().is_some_and(|(filtered, _)| *filtered == collection);
        match family {
            // Counters and sessions are not recorded. They serve as estimates, or are checked again
            // at the commit.
            META => {}
            DOC | INDEX => self.add_range((family, collection), from, to),
            // A write by filter reads change events only to find new matches, which `filter`
            // already covers.
            CHANGE if is_filtered => {}
            _ => self.add_whole((DOC, collection)),
        }
    }

    /// Whether the run has read anything of `collection`.
    pub(in crate::decide) fn has_collection(&self, collection: u32) -> bool {
        self.spaces.keys().any(|(_, read)| *read == collection)
            || self.filter.as_ref().is_some_and(|(filtered, _)| *filtered == collection)
    }

    /// Whether the run has read one of the `sorted` keys of `space`.
    pub(super) fn intersects(&self, space: KeySpace, sorted: &[&[u8]]) -> bool {
        self.spaces.get(&space).is_some_and(|ranges| ranges.intersects(sorted))
    }
}

/// A snapshot that records what is read from it.
pub(in crate::decide) struct RecordingSnapshot {
    inner: Arc<dyn KvSnapshot>,
    revision: u64,
    /// `None` if no commit will validate the reads.
    reads: Option<Arc<Mutex<ReadSet>>>,
    is_cancelled: Arc<AtomicBool>,
    /// The latest range that was found to have no entries, by the key prefix of its index.
    index_gaps: Mutex<HashMap<Vec<u8>, kv::KeyRange>>,
}

/// Restores a read set when it is dropped, even by a panic.
struct SavedReads<'s> {
    snapshot: &'s RecordingSnapshot,
    reads: ReadSet,
}

impl Drop for SavedReads<'_> {
    fn drop(&mut self) {
        self.snapshot.set_reads(std::mem::take(&mut self.reads));
    }
}

impl RecordingSnapshot {
    pub(in crate::decide) fn new(
        inner: Arc<dyn KvSnapshot>,
        revision: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Self {
        let reads = Some(Arc::default());
        Self { inner, revision, reads, is_cancelled, index_gaps: Mutex::default() }
    }

    /// A copy that records nothing, and neither do the snapshots that are derived from it.
    pub(in crate::decide) fn without_recording(&self) -> Self {
        Self { reads: None, ..self.with_inner(self.inner.clone()) }
    }

    /// The snapshot of a transaction's next request, which adds to the same read set.
    pub(in crate::decide) fn followed_by(
        &self,
        inner: Arc<dyn KvSnapshot>,
        revision: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Self {
        let reads = self.reads.clone();
        Self { inner, revision, reads, is_cancelled, index_gaps: Mutex::default() }
    }

    /// Like [`Self::followed_by`], within one request.
    pub(in crate::decide) fn with_newer(&self, inner: Arc<dyn KvSnapshot>, revision: u64) -> Self {
        self.followed_by(inner, revision, self.is_cancelled.clone())
    }

    pub(in crate::decide) fn is_recording(&self) -> bool {
        self.reads.is_some()
    }

    /// Calls `change` with the read set, if there is one.
    fn record(&self, change: impl FnOnce(&mut ReadSet)) {
        if let Some(reads) = &self.reads {
            change(&mut reads.lock());
        }
    }

    /// A snapshot that reads `inner`, and adds to the same read set.
    pub(in crate::decide) fn with_inner(&self, inner: Arc<dyn KvSnapshot>) -> Self {
        Self {
            inner,
            revision: self.revision,
            reads: self.reads.clone(),
            is_cancelled: self.is_cancelled.clone(),
            index_gaps: Mutex::default(),
        }
    }

    pub(in crate::decide) fn forget_reads(&self) {
        self.take_reads();
    }

    pub(in crate::decide) fn take_reads(&self) -> ReadSet {
        self.reads.as_ref().map(|reads| std::mem::take(&mut *reads.lock())).unwrap_or_default()
    }

    pub(in crate::decide) fn set_reads(&self, reads: ReadSet) {
        self.record(|current| *current = reads);
    }

    /// Calls `read` without recording its reads. No result of the run may depend on them.
    pub(in crate::decide) fn read_unrecorded<T>(&self, read: impl FnOnce() -> T) -> T {
        let _saved = SavedReads { snapshot: self, reads: self.take_reads() };
        read()
    }

    pub(in crate::decide) fn measure_reads(&self) -> usize {
        self.reads.as_ref().map_or(0, |reads| reads.lock().bytes)
    }

    /// Records that the run depends on which documents of `collection` match `filter`.
    pub(in crate::decide) fn record_filter(&self, collection: u32, filter: &Filter) {
        if !planted!("range-not-recorded") {
            self.record(|reads| reads.filter = Some((collection, filter.clone())));
        }
    }

    pub(in crate::decide) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    fn check_cancelled(&self) -> kv::Result<()> {
        if !self.is_cancelled() {
            return Ok(());
        }
        Err(kv::Error::new(StoreErrorKind::Misuse, "read", "the transaction was cancelled"))
    }

    /// Records the read of a document through the document cache, which bypasses this snapshot.
    pub(in crate::decide) fn record_document(&self, key: &[u8]) -> kv::Result<()> {
        self.check_cancelled()?;
        self.record_key(DOC, key);
        Ok(())
    }

    /// Returns the first key in `from..to`, a range of one index, and records that range as read.
    ///
    /// The search continues to the next entry of the index, and remembers the gap before it. The
    /// keys of a bulk load often share a gap, and then need no further seek.
    pub(in crate::decide) fn find_index_key(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> kv::Result<Option<Vec<u8>>> {
        self.check_cancelled()?;
        self.record(|reads| reads.add_stored(INDEX, from, to));
        let prefix = &from[..from.len() - keys::index_parts(from).len()];
        let mut gaps = self.index_gaps.lock();
        if let Some((gap_start, gap_end)) = gaps.get(prefix)
            && gap_start.as_slice() <= from
            && to <= gap_end.as_slice()
        {
            return Ok(None);
        }
        let index_end = kv::prefix_end(prefix).unwrap_or_else(|| to.to_vec());
        let is_reversed = false;
        let mut scan = self.inner.scan(INDEX, from, &index_end, is_reversed);
        let next_key = scan.next()?.map_or(index_end, |(key, _)| key.to_vec());
        if next_key.as_slice() < to {
            return Ok(Some(next_key));
        }
        gaps.insert(prefix.to_vec(), (from.to_vec(), next_key));
        Ok(None)
    }

    fn record_key(&self, family: Cf, key: &[u8]) {
        self.record(|reads| reads.add_stored(family, key, &[key, &[0]].concat()));
    }

    /// Records that the run relies on the index having no entries of certain roles. Its plan omits
    /// the ranges for those roles, so adding such an entry is a conflict.
    fn record_absent_roles(&self, (collection, index): (u32, u32), counts: &[u8]) {
        let Some(reads) = &self.reads else { return };
        // Ignore a decoding error here, because the code that requested the record reports it.
        let roles = EntryRoles::at(&IndexCounts::decode(counts).unwrap_or_default(), self.revision);
        for role in PLANNED_ROLES.into_iter().filter(|role| !roles.may_contain(*role)) {
            let key = role_key(index, role);
            let mut reads = reads.lock();
            if !reads.intersects((META, collection), &[&key]) {
                reads.add_key((META, collection), &key);
            }
        }
    }
}

impl KvSnapshot for RecordingSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> kv::Result<Option<Vec<u8>>> {
        self.check_cancelled()?;
        let value = self.inner.get(cf, key)?;
        match keys::index_counts_parts(key).filter(|_| cf == META) {
            Some(index) => self.record_absent_roles(index, value.as_deref().unwrap_or_default()),
            None => self.record_key(cf, key),
        }
        Ok(value)
    }

    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> kv::Result<Vec<Option<Vec<u8>>>> {
        self.check_cancelled()?;
        keys.iter().for_each(|key| self.record_key(cf, key));
        self.inner.get_many(cf, keys)
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        let range =
            if self.is_recording() { (from.to_vec(), to.to_vec()) } else { Default::default() };
        Box::new(RecordingScan {
            inner: self.inner.scan(cf, from, to, reverse),
            snapshot: self,
            family: cf,
            range,
            is_reversed: reverse,
            last: Vec::new(),
            is_finished: false,
        })
    }

    fn share_files(&self, collection: u32) -> kv::Result<Arc<dyn KvSnapshot>> {
        self.inner.share_files(collection)
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(self.with_inner(self.inner.in_memory()))
    }
}

/// A scan that, when dropped, records the part of its range that it actually read.
struct RecordingScan<'a> {
    inner: Box<dyn KvScan + 'a>,
    snapshot: &'a RecordingSnapshot,
    family: Cf,
    range: kv::KeyRange,
    is_reversed: bool,
    /// The last key that it returned; empty before the first.
    last: Vec<u8>,
    is_finished: bool,
}

impl KvScan for RecordingScan<'_> {
    fn next(&mut self) -> kv::Result<Option<KeyValue<'_>>> {
        self.snapshot.check_cancelled()?;
        let pair = self.inner.next()?;
        match pair {
            Some(_) if !self.snapshot.is_recording() => {}
            Some((key, _)) => key.clone_into(&mut self.last),
            None => self.is_finished = true,
        }
        Ok(pair)
    }
}

impl Drop for RecordingScan<'_> {
    fn drop(&mut self) {
        let (from, to) = &self.range;
        let (from, to) = if self.is_finished {
            (from, to)
        } else if self.last.is_empty() {
            return;
        } else if self.is_reversed {
            (&self.last, to)
        } else {
            self.last.push(0);
            (from, &self.last)
        };
        if !planted!("range-not-recorded") {
            self.snapshot.record(|reads| reads.add_stored(self.family, from, to));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::kv::rocks::RocksEnv;
    use crate::storage::kv::{StoreEnv, WriteBatch};
    use crate::storage::state::SPEC;

    #[test]
    fn index_gaps_hide_no_entry_and_no_read() {
        let directory = tempfile::tempdir().unwrap();
        let store = RocksEnv::new(1 << 20).open(directory.path(), &SPEC).unwrap();
        let entry = |index: u32, value: u8| keys::index_position(1, index, &[value, b'a']);
        let stored = [entry(1, 3), entry(1, 6), entry(2, 4)];
        let mut batch = WriteBatch::new();
        for key in &stored {
            batch.put(INDEX, key.clone(), vec![0_u8]);
        }
        store.write(batch, false).unwrap();
        let snapshot = RecordingSnapshot::new(store.snapshot(), 1, Arc::default());
        for value in (0..9_u8).chain((0..9).rev()) {
            for index in [1, 2] {
                let key = entry(index, value);
                let from = keys::index_position(1, index, &[value]);
                let to = keys::index_position(1, index, &[value, u8::MAX]);
                let found = snapshot.find_index_key(&from, &to).unwrap();
                assert_eq!(found.as_ref(), stored.iter().find(|it| **it == key));
                let reads = snapshot.take_reads();
                assert!(reads.intersects((INDEX, 1), &[&key]));
                assert!(!reads.intersects((INDEX, 1), &[&entry(index, value + 1)]));
            }
        }
    }

    #[test]
    fn a_range_includes_its_start_and_excludes_its_end() {
        let mut ranges = ReadRanges::default();
        for (from, to) in [("b", "b\0"), ("b", "b\0"), ("da", "dc"), ("f", "h")] {
            ranges.push(from.as_bytes(), to.as_bytes());
        }
        assert_eq!(ranges.lengths.len(), 3);
        let keys = ["a", "b", "ba", "d", "da", "dbz", "dc", "f", "gz", "h"];
        let read: Vec<_> =
            keys.into_iter().filter(|it| ranges.intersects(&[it.as_bytes()])).collect();
        assert_eq!(read, ["b", "da", "dbz", "f", "gz"]);
        assert!(ranges.intersects(&[b"a", b"c", b"g"]) && !ranges.intersects(&[b"a", b"e", b"i"]));
    }

    #[test]
    fn an_oversized_read_set_widens_to_its_largest_collection() {
        let (mut reads, long) = (ReadSet::default(), "x".repeat(1 << 20));
        reads.add_document(1, "a");
        for number in 0..=READ_SET_BYTES_MAX >> 20 {
            reads.add_document(2, &format!("{number}{long}"));
        }
        assert!(reads.bytes < 100);
        let is_read = |id: u32| reads.intersects((DOC, id), &[&keys::doc(id, b"b")]);
        assert_eq!([is_read(1), is_read(2)], [false, true]);
    }
}
