//! Iterates over the document keys or index entries of a SQL scan, in key order.
//!
//! On the leader, a scan must also see *changed* documents, whose writes are not applied to the
//! store yet. Their stored keys are skipped, and their new keys are merged in.

use std::sync::Arc;

use self_cell::self_cell;

use super::{KEY_UNITS, SEEK_UNITS, ScanSource};
use crate::document::index::{CompiledIndex, EntryRange, IndexScan};
use crate::storage::error::Error;
use crate::storage::kv::{Cf, KeyRange, KvScan, KvSnapshot};
use crate::storage::state::entry_id::EntryId;
use crate::storage::state::{DOC, INDEX, keys};

/// Keys of changed documents that are listed at a time.
const CHANGED_KEYS_MAX: usize = 64;
/// The maximum number of ranges that one iterator of the store reads.
const SHARED_RANGES_MAX: usize = 64;

/// A document key or an index entry.
#[derive(Clone, Copy)]
pub(super) struct WalkedKey<'a> {
    /// The key without the prefix of its collection or index.
    pub(super) position: &'a [u8],
    pub(super) id: &'a str,
    /// The stored value, or `None` for a changed document.
    pub(super) applied: Option<&'a [u8]>,
}

type BoxedScan<'a> = Box<dyn KvScan + 'a>;

self_cell!(
    /// A scan together with the snapshot that it borrows from.
    struct OwnedScan {
        owner: Arc<dyn KvSnapshot>,
        #[not_covariant]
        dependent: BoxedScan,
    }
);

/// An iterator over the next ranges of a walk.
struct OpenRanges {
    scan: OwnedScan,
    /// The number of ranges that follow those of `scan`.
    later_count: usize,
}

/// A walk that can be paused and resumed.
pub(super) struct KeyWalk {
    collection: u32,
    /// Without an index, the ranges are ranges of document IDs.
    pub(super) index: Option<Arc<CompiledIndex>>,
    /// What precedes a position in the keys of the store.
    prefix: Vec<u8>,
    reverse: bool,
    /// The unread ranges. The next one is last.
    ranges: Vec<EntryRange>,
    /// Kept while the walk is paused, if the source has no changed documents.
    open: Option<OpenRanges>,
    /// The SQL work units spent on seeks and skipped keys. The caller must deduct them from its
    /// budget.
    pub(super) units: usize,
}

impl KeyWalk {
    pub(super) fn over_ids(collection: u32, mut ranges: Vec<EntryRange>, reverse: bool) -> Self {
        if !reverse {
            ranges.reverse();
        }
        Self {
            collection,
            index: None,
            prefix: keys::doc(collection, &[]),
            reverse,
            ranges,
            open: None,
            units: 0,
        }
    }

    pub(super) fn over_index(collection: u32, scan: &IndexScan) -> Self {
        let index = Some(scan.index.clone());
        let prefix = keys::index_prefix(collection, scan.index.definition.id);
        Self { index, prefix, ..Self::over_ids(collection, scan.list_ranges(), scan.reverse) }
    }

    /// The unread keys, if they are one ascending range of document IDs.
    pub(super) fn as_ascending_ids(&self) -> Option<&EntryRange> {
        match &self.ranges[..] {
            [range] if self.index.is_none() && !self.reverse => Some(range),
            _ => None,
        }
    }

    /// Visits the next keys until `visit` returns false. Returns whether the walk is complete.
    pub(super) fn visit_keys<E: From<Error>>(
        &mut self,
        source: &dyn ScanSource,
        mut visit: impl FnMut(WalkedKey<'_>) -> Result<bool, E>,
    ) -> Result<bool, E> {
        while let Some(next) = self.ranges.last() {
            let stopped_at = if source.as_view().is_some() {
                let mut open = self.open_ranges(source.applied().1);
                let last = open
                    .scan
                    .with_dependent_mut(|_, scan| self.visit_applied(&mut **scan, &mut visit))?;
                self.advance_ranges(self.ranges.len() - open.later_count, last.as_deref());
                self.open = (self.ranges.len() > open.later_count).then_some(open);
                last
            } else {
                let range = (self.build_key(&next.0), self.build_key(&next.1));
                self.open = None;
                let last = self.visit_range(source, range, &mut visit)?;
                self.advance_ranges(1, last.as_deref());
                last
            };
            if stopped_at.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// How many of the next ranges can share an iterator, which is costly to create. They must
    /// ascend.
    fn count_shared_ranges(&self) -> usize {
        if self.reverse {
            return 1;
        }
        let pairs = self.ranges.windows(2).rev().take(SHARED_RANGES_MAX - 1);
        let ascending = pairs.take_while(|pair| {
            let (from, to) = &pair[1];
            let (next_from, next_to) = &pair[0];
            from < to && to <= next_from && next_from < next_to
        });
        1 + ascending.count()
    }

    /// Removes the next `count` ranges, or only their keys through the position `stopped_at`.
    fn advance_ranges(&mut self, count: usize, stopped_at: Option<&[u8]>) {
        for _ in 0..count {
            let Some(mut range) = self.ranges.pop() else { return };
            self.units += SEEK_UNITS;
            if let Some(last) = stopped_at
                && last < &range.1[..]
            {
                skip_through(&mut range, last, self.reverse);
                if range.0 < range.1 {
                    self.ranges.push(range);
                }
                return;
            }
        }
    }

    fn family(&self) -> Cf {
        if self.index.is_some() { INDEX } else { DOC }
    }

    fn build_key(&self, position: &[u8]) -> Vec<u8> {
        [&self.prefix[..], position].concat()
    }

    /// Takes the paused iterator, or opens one for the next ranges, of which there must be some.
    fn open_ranges(&mut self, snapshot: Arc<dyn KvSnapshot>) -> OpenRanges {
        if let Some(open) = self.open.take()
            && Arc::ptr_eq(open.scan.borrow_owner(), &snapshot)
        {
            return open;
        }
        let later_count = self.ranges.len() - self.count_shared_ranges();
        let scan = OwnedScan::new(snapshot, |snapshot| match &self.ranges[later_count..] {
            [(from, to)] => snapshot.scan(
                self.family(),
                &self.build_key(from),
                &self.build_key(to),
                self.reverse,
            ),
            shared => {
                let ranges = shared.iter().rev();
                let ranges = ranges.map(|(from, to)| (self.build_key(from), self.build_key(to)));
                snapshot.scan_ranges(self.family(), ranges.collect())
            }
        });
        OpenRanges { scan, later_count }
    }

    /// Like [`Self::visit_range`], for a source without changed documents.
    fn visit_applied<E: From<Error>>(
        &self,
        applied: &mut dyn KvScan,
        visit: &mut impl FnMut(WalkedKey<'_>) -> Result<bool, E>,
    ) -> Result<Option<Vec<u8>>, E> {
        while let Some((key, value)) = applied.next().map_err(Error::from)? {
            let position = &key[self.prefix.len()..];
            let id = self.read_id(position)?;
            if !visit(WalkedKey { position, id: id.as_str()?, applied: Some(value) })? {
                return Ok(Some(position.to_vec()));
            }
        }
        Ok(None)
    }

    /// Visits the keys of one range. Returns the last position if `visit` stopped the walk.
    fn visit_range<E: From<Error>>(
        &mut self,
        source: &dyn ScanSource,
        range: KeyRange,
        visit: &mut impl FnMut(WalkedKey<'_>) -> Result<bool, E>,
    ) -> Result<Option<Vec<u8>>, E> {
        let (collection, reverse) = (self.collection, self.reverse);
        let index = self.index.as_ref().map(|index| index.definition.id);
        let (_, snapshot) = source.applied();
        let mut applied = snapshot.scan(self.family(), &range.0, &range.1, reverse);
        let mut changed = ChangedKeys {
            source,
            collection,
            index,
            reverse,
            rest: Some(range),
            buffered: Vec::new(),
        };
        loop {
            let entry = applied.next().map_err(Error::from)?;
            while let Some(key) = changed.take_before(entry.map(|(key, _)| key))? {
                let position = &key[self.prefix.len()..];
                let id = self.read_id(position)?;
                if !visit(WalkedKey { position, id: id.as_str()?, applied: None })? {
                    return Ok(Some(position.to_vec()));
                }
            }
            let Some((key, value)) = entry else { return Ok(None) };
            let position = &key[self.prefix.len()..];
            let id = self.read_id(position)?;
            let id = id.as_str()?;
            if source.is_changed(collection, id) {
                self.units += KEY_UNITS;
            } else if !visit(WalkedKey { position, id, applied: Some(value) })? {
                return Ok(Some(position.to_vec()));
            }
        }
    }

    fn read_id<'p>(&self, position: &'p [u8]) -> Result<EntryId<'p>, Error> {
        // The ID follows the indexed values. A document key has only the ID.
        match &self.index {
            Some(index) => index.read_id(position),
            None => Ok(EntryId::Borrowed(position)),
        }
    }
}

pub(super) fn parse_id(id: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(id).map_err(|error| Error::malformed("a document ID", error))
}

/// Shrinks `range` to the keys that a scan reaches after `key`.
fn skip_through((from, to): &mut EntryRange, key: &[u8], reverse: bool) {
    if reverse {
        if key < &to[..] {
            *to = key.to_vec();
        }
    } else if key >= &from[..] {
        *from = [key, &[0]].concat();
    }
}

/// The keys of changed documents in one range, in the order of the scan.
struct ChangedKeys<'a> {
    source: &'a dyn ScanSource,
    collection: u32,
    index: Option<u32>,
    reverse: bool,
    /// The part of the range that has not been read into `buffered` yet.
    rest: Option<EntryRange>,
    /// The next key is last.
    buffered: Vec<Vec<u8>>,
}

impl ChangedKeys<'_> {
    /// The next key, unless the scan reaches `limit` before it.
    fn take_before(&mut self, limit: Option<&[u8]>) -> Result<Option<Vec<u8>>, Error> {
        if self.buffered.is_empty()
            && let Some(mut range) = self.rest.take().filter(|(from, to)| from < to)
        {
            let Self { source, collection, index, reverse, .. } = *self;
            self.buffered = source.list_changed_keys(
                collection,
                index,
                &range.0,
                &range.1,
                reverse,
                CHANGED_KEYS_MAX,
            )?;
            if let Some(last) = self.buffered.get(CHANGED_KEYS_MAX - 1) {
                skip_through(&mut range, last, reverse);
                self.rest = Some(range);
            }
            self.buffered.reverse();
        }
        let reverse = self.reverse;
        Ok(self.buffered.pop_if(|key| {
            limit.is_none_or(|limit| if reverse { &key[..] >= limit } else { &key[..] <= limit })
        }))
    }
}
