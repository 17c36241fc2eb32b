//! Lists keys as they were before the current statement, for scans that must not see its writes.
//!
//! The overlay tracks only the keys of the latest versions. For the documents that the statement
//! has written, this module computes the earlier keys from the undo log, once for each write. If
//! the earlier version is the stored one, the scan finds it in the store instead.
//!
//! For example, `INSERT INTO t SELECT * FROM t` must not read the rows that it inserts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::Overlay;
use super::changed_keys::compute_keys;
use crate::base::work::WorkMeter;
use crate::document::index::CompiledIndex;
use crate::storage::error::Error;
use crate::storage::state::entry_id::EntryId;
use crate::storage::state::keys;

/// Work units that it costs to find the earlier version of a document.
const VERSION_UNITS: usize = 50;

/// The factor by which a listing grows when it has too few keys of unwritten documents.
const LISTING_GROWTH: usize = 4;

/// If a listing skips this many keys of written documents, the keys of the other changed documents
/// are cached too. Otherwise every page of a scan would skip them again.
const SKIPPED_KEYS_MAX: usize = 4_096;

/// Sorts after every key, because a key starts with the ID of its collection.
const END_OF_KEYS: [u8; 8] = [u8::MAX; 8];

/// Identifies the keys of a collection or index, as one statement sees them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeySpace {
    /// The position in the undo log at which the statement began.
    pub(super) statement_start: usize,
    earlier_revision: Option<u64>,
    collection: u32,
    index: Option<u32>,
}

/// The former keys of the documents that a statement has written.
#[derive(Default)]
pub(super) struct EarlierKeys {
    /// The number of the statement's writes that are included.
    write_count: usize,
    /// The IDs of the written documents.
    ids: BTreeSet<Vec<u8>>,
    /// The keys that those documents had before the statement, unless the store has them.
    keys: BTreeSet<Vec<u8>>,
    /// Whether `keys` also covers the changed documents that the statement has not written.
    is_complete: bool,
}

pub(super) type EarlierKeyCache = BTreeMap<KeySpace, EarlierKeys>;

/// A request for the first keys in `from..to` of a collection, or of one of its indexes.
pub(in crate::decide) struct KeyListing<'a> {
    pub(in crate::decide) collection: u32,
    pub(in crate::decide) index: Option<&'a Arc<CompiledIndex>>,
    pub(in crate::decide) from: &'a [u8],
    pub(in crate::decide) to: &'a [u8],
    pub(in crate::decide) is_reversed: bool,
    pub(in crate::decide) limit: usize,
}

impl KeyListing<'_> {
    /// Extracts the document ID from a document key or an index key.
    fn find_id<'k>(&self, key: &'k [u8]) -> Option<EntryId<'k>> {
        let Some(index) = self.index else { return Some(EntryId::Borrowed(keys::doc_id(key))) };
        index.read_id(keys::index_parts(key)).ok()
    }
}

impl Overlay {
    /// Like [`Self::list_changed_keys`], for the state before the current statement. The result is
    /// incomplete if `meter` is exceeded, which is safe because the command is then refused.
    pub(in crate::decide) fn list_earlier_keys(
        &self,
        listing: &KeyListing<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<Vec<Vec<u8>>, Error> {
        if self.statement_start() == 0 && self.documents.is_empty() {
            return Ok(Vec::new());
        }
        let KeyListing { collection, index, from, to, is_reversed, limit } = *listing;
        let list_latest =
            |limit| self.list_changed_keys((collection, index), (from, to), is_reversed, limit);
        // The latest keys are correct if the statement cannot have written any in the range.
        if from >= to || !self.may_have_staged(collection) || self.find_statement_write(0).is_none()
        {
            return list_latest(limit);
        }
        let statement_start = self.statement_start();
        let space = KeySpace {
            statement_start,
            earlier_revision: self.earlier_revision(),
            collection,
            index: index.map(|it| it.definition.id),
        };
        let mut cache = self.log.earlier_keys.borrow_mut();
        let earlier = cache.entry(space).or_default();
        self.add_earlier_keys(earlier, listing, meter)?;

        // Read more of the latest keys until enough belong to documents that were not written.
        let mut batch_size = limit;
        let mut visible_keys = loop {
            if earlier.is_complete {
                break Vec::new();
            }
            let mut latest = list_latest(batch_size)?;
            let count = latest.len();
            latest.retain(|key| listing.find_id(key).is_some_and(|id| !earlier.ids.contains(&*id)));
            let is_exceeded = meter.spend((count - latest.len()) * VERSION_UNITS).is_err();
            if count - latest.len() >= SKIPPED_KEYS_MAX && !is_exceeded {
                let everything = (&b""[..], &END_OF_KEYS[..]);
                let mut all =
                    self.list_changed_keys((collection, index), everything, false, usize::MAX)?;
                all.retain(|key| {
                    listing.find_id(key).is_some_and(|id| !earlier.ids.contains(&*id))
                });
                earlier.keys.extend(all);
                earlier.is_complete = true;
            } else if count < batch_size || latest.len() >= limit || is_exceeded {
                break latest;
            }
            batch_size = batch_size.saturating_mul(LISTING_GROWTH);
        };

        // Merge in the former keys of the written documents.
        let former = earlier.keys.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        if is_reversed {
            visible_keys.extend(former.rev().take(limit).cloned());
            visible_keys.sort_by(|a, b| b.cmp(a));
        } else {
            visible_keys.extend(former.take(limit).cloned());
            visible_keys.sort();
        }
        visible_keys.truncate(limit);
        Ok(visible_keys)
    }

    /// Adds the documents that the statement has written since `earlier` was last used.
    fn add_earlier_keys(
        &self,
        earlier: &mut EarlierKeys,
        listing: &KeyListing<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<(), Error> {
        // Each iteration is charged at the start of the next, so a write is never left half added.
        let mut units = 0;
        while meter.spend(units).is_ok()
            && let Some((collection, id)) = self.find_statement_write(earlier.write_count)
        {
            earlier.write_count += 1;
            units = 1;
            if collection != listing.collection || !earlier.ids.insert(id.as_bytes().to_vec()) {
                continue;
            }
            units += VERSION_UNITS;
            if !self.is_changed_before_statement(collection, id) {
                continue;
            }
            let Some(document) = self.before_statement(collection, id)? else { continue };
            units += listing.index.map_or(0, |_| document.body.len());
            let former = compute_keys((collection, listing.index.map(Arc::as_ref)), id, &document)?;
            earlier.keys.extend(former.into_iter().map(|(key, _)| key));
        }
        Ok(())
    }
}
