//! Iterates over the document keys or index entries of a SQL scan, in key order.
//!
//! On the leader, a scan must also see *changed* documents, whose writes are not applied to the
//! store yet. Their stored keys are skipped, and their new keys are merged in.

use std::sync::Arc;

use super::{KEY_STEPS, SEEK_STEPS, ScanSource};
use crate::document::index::{CompiledIndex, EntryRange, IndexScan};
use crate::storage::error::Error;
use crate::storage::state::{DOC, INDEX, keys};

/// Keys of changed documents that are listed at a time.
const CHANGED_KEYS_MAX: usize = 64;

/// A document key or an index entry.
#[derive(Clone, Copy)]
pub(super) struct WalkedKey<'a> {
    /// The key without the prefix of its collection or index.
    pub(super) position: &'a [u8],
    pub(super) id: &'a str,
    /// The stored value, or `None` for a changed document.
    pub(super) applied: Option<&'a [u8]>,
}

/// A walk that can be paused and resumed.
pub(super) struct KeyWalk {
    collection: u32,
    /// Without an index, the ranges are ranges of document IDs.
    pub(super) index: Option<Arc<CompiledIndex>>,
    reverse: bool,
    /// The unread ranges. The next one is last.
    ranges: Vec<EntryRange>,
    /// The SQL steps spent on seeks and skipped keys. The caller must deduct them from its budget.
    pub(super) steps: usize,
}

impl KeyWalk {
    pub(super) fn over_ids(collection: u32, mut ranges: Vec<EntryRange>, reverse: bool) -> Self {
        if !reverse {
            ranges.reverse();
        }
        Self { collection, index: None, reverse, ranges, steps: 0 }
    }

    pub(super) fn over_index(collection: u32, scan: &IndexScan) -> Self {
        let index = Some(scan.index.clone());
        Self { index, ..Self::over_ids(collection, scan.list_ranges(), scan.reverse) }
    }

    /// Visits the next keys until `visit` returns false. Returns whether the walk is complete.
    pub(super) fn visit_keys<E: From<Error>>(
        &mut self,
        source: &dyn ScanSource,
        mut visit: impl FnMut(WalkedKey<'_>) -> Result<bool, E>,
    ) -> Result<bool, E> {
        while let Some(mut range) = self.ranges.pop() {
            self.steps += SEEK_STEPS;
            if let Some(last) = self.visit_range(source, &range, &mut visit)? {
                skip_through(&mut range, &last, self.reverse);
                self.ranges.extend(Some(range).filter(|(from, to)| from < to));
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Visits the keys of one range. Returns the last position if `visit` stopped the walk.
    fn visit_range<E: From<Error>>(
        &mut self,
        source: &dyn ScanSource,
        (from, to): &EntryRange,
        visit: &mut impl FnMut(WalkedKey<'_>) -> Result<bool, E>,
    ) -> Result<Option<Vec<u8>>, E> {
        let (collection, reverse) = (self.collection, self.reverse);
        let index = self.index.as_ref().map(|index| index.definition.id);
        let (family, prefix) = match index {
            Some(index) => (INDEX, keys::index_prefix(collection, index)),
            None => (DOC, keys::doc(collection, &[])),
        };
        let range = ([&prefix[..], &from[..]].concat(), [&prefix[..], &to[..]].concat());
        let (_, snapshot) = source.applied();
        let mut applied = snapshot.scan(family, &range.0, &range.1, reverse);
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
                let position = &key[prefix.len()..];
                if !visit(WalkedKey { position, id: self.read_id(position)?, applied: None })? {
                    return Ok(Some(position.to_vec()));
                }
            }
            let Some((key, value)) = entry else { return Ok(None) };
            let position = &key[prefix.len()..];
            let id = self.read_id(position)?;
            if source.is_changed(collection, id) {
                self.steps += KEY_STEPS;
            } else if !visit(WalkedKey { position, id, applied: Some(value) })? {
                return Ok(Some(position.to_vec()));
            }
        }
    }

    fn read_id<'p>(&self, position: &'p [u8]) -> Result<&'p str, Error> {
        // The ID follows the indexed values. A document key has only the ID.
        let values = self.index.as_ref().map_or(Some(0), |index| index.values_length(position));
        let id = values.and_then(|length| position.get(length..));
        parse_id(id.ok_or_else(|| Error::malformed("an index entry", "corrupt values"))?)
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
