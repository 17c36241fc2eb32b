//! The document keys and index entries of pending and staged documents, in key order. With them, a
//! lookup in SQL does not have to examine every document that is not applied yet.
//!
//! An index is tracked from the first lookup in it until the catalog changes. A write only marks
//! its document as stale, and the next lookup computes the entries.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use super::Overlay;
use crate::base::hash_maps::{DocRef, HashMap};
use crate::decide::base::stored::parse_members;
use crate::document::index::{CompiledIndex, EntryRole};
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

/// The kinds of index entry that restrict how an index can be scanned: entries for array elements,
/// and entries for values that have no sort order.
const TRACKED_ROLES: [EntryRole; 2] = [EntryRole::Member, EntryRole::Unsortable];

/// The tracked indexes, by collection.
#[derive(Default)]
pub(super) struct ChangedKeys(HashMap<u32, Vec<TrackedIndex>>);

#[derive(Default)]
struct TrackedIndex {
    /// `None` for the order of document IDs.
    index: Option<Arc<CompiledIndex>>,
    /// Keys as in the store.
    keys: BTreeSet<Vec<u8>>,
    by_document: HashMap<String, Vec<(Vec<u8>, EntryRole)>>,
    /// The number of keys with each of `TRACKED_ROLES`.
    role_counts: [usize; 2],
    /// The documents whose keys must be computed.
    stale: hashbrown::HashSet<String>,
}

impl ChangedKeys {
    /// Forgets the keys of a document. `is_changed` tells whether it is still pending or staged.
    #[inline]
    pub(super) fn invalidate(
        &mut self,
        collection: u32,
        id: &str,
        is_changed: impl FnOnce() -> bool,
    ) {
        let Some(indexes) = self.0.get_mut(&collection) else { return };
        let is_changed = is_changed();
        for tracked in indexes {
            for (key, role) in tracked.by_document.remove(id).unwrap_or_default() {
                tracked.keys.remove(&key);
                if let Some(at) = TRACKED_ROLES.iter().position(|it| *it == role) {
                    tracked.role_counts[at] -= 1;
                }
            }
            if is_changed {
                tracked.stale.insert(id.to_owned());
            } else {
                tracked.stale.remove(id);
            }
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

pub(super) fn compute_keys(
    (collection, index): (u32, Option<&CompiledIndex>),
    id: &str,
    document: &DocumentRecord,
) -> Result<Vec<(Vec<u8>, EntryRole)>, Error> {
    let Some(index) = index else {
        return Ok(vec![(keys::doc(collection, id.as_bytes()), EntryRole::WHOLE)]);
    };
    let mut values = Vec::new();
    if let BodyView::Packed(packed) = document.body.view()
        && let Some(role) = index.encode_packed_entry(&packed, &mut values)
    {
        return Ok(vec![(index.entry_key(collection, &values, id.as_bytes()), role)]);
    }
    // Ignore an indexing error here. The document is refused when its command ends.
    let entries = index.entries(&parse_members(document, &index.members)?).unwrap_or_default();
    let key = |values: Vec<u8>| index.entry_key(collection, &values, id.as_bytes());
    Ok(entries.into_iter().map(|(values, role)| (key(values), role)).collect())
}

impl Overlay {
    /// Whether the document is pending or staged, so that the applied state may be out of date.
    pub(in crate::decide) fn is_changed(&self, collection: u32, id: &str) -> bool {
        self.is_staged(collection, id) || self.is_pending(collection, id)
    }

    /// Lists the first `limit` keys in `from..to` that belong to pending or staged documents,
    /// excluding deleted ones. These are keys of `index`, or primary keys if `index` is `None`.
    pub(in crate::decide) fn list_changed_keys(
        &self,
        (collection, index): (u32, Option<&Arc<CompiledIndex>>),
        (from, to): (&[u8], &[u8]),
        is_reversed: bool,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Error> {
        if from >= to {
            return Ok(Vec::new());
        }
        self.inspect_tracked(collection, index, |tracked| {
            let keys = tracked.keys.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
            if is_reversed {
                keys.rev().take(limit).cloned().collect()
            } else {
                keys.take(limit).cloned().collect()
            }
        })
    }

    /// Those of `TRACKED_ROLES` that pending and staged documents have in `index`.
    pub(in crate::decide) fn list_changed_roles(
        &self,
        collection: u32,
        index: &Arc<CompiledIndex>,
    ) -> Result<Vec<EntryRole>, Error> {
        self.inspect_tracked(collection, Some(index), |tracked| {
            let counts = TRACKED_ROLES.into_iter().zip(tracked.role_counts);
            counts.filter(|(_, count)| *count > 0).map(|(role, _)| role).collect()
        })
    }

    /// Starts tracking the index if necessary, recomputes the keys of its stale documents, and then
    /// calls `inspect`.
    fn inspect_tracked<T>(
        &self,
        collection: u32,
        index: Option<&Arc<CompiledIndex>>,
        inspect: impl FnOnce(&TrackedIndex) -> T,
    ) -> Result<T, Error> {
        let mut changed = self.changed_keys.borrow_mut();
        let indexes = changed.0.entry(collection).or_default();
        let is_same_index = |tracked: &TrackedIndex| {
            tracked.index.as_ref().map(Arc::as_ptr) == index.map(Arc::as_ptr)
        };
        let at = indexes.iter().position(is_same_index).unwrap_or_else(|| {
            let pending = self.pending_since(collection, 0).map(|(id, _)| id);
            let stale =
                pending.chain(self.list_staged_ids(collection)).map(str::to_owned).collect();
            indexes.push(TrackedIndex { index: index.cloned(), stale, ..TrackedIndex::default() });
            indexes.len() - 1
        });
        let tracked = &mut indexes[at];
        for id in std::mem::take(&mut tracked.stale) {
            let staged = self.staged.get(&DocRef(collection, &id)).map(|staged| &staged.now);
            if let Some(Some(document)) = staged.or_else(|| self.find_pending(collection, &id)) {
                let keys = compute_keys((collection, index.map(Arc::as_ref)), &id, document)?;
                for (key, role) in &keys {
                    tracked.keys.insert(key.clone());
                    if let Some(at) = TRACKED_ROLES.iter().position(|it| it == role) {
                        tracked.role_counts[at] += 1;
                    }
                }
                tracked.by_document.insert(id, keys);
            }
        }
        Ok(inspect(tracked))
    }

    /// Clears the cache. This is needed after a catalog change, and after a panic, which may have
    /// interrupted an update.
    pub(in crate::decide) fn forget_changed_keys(&mut self) {
        self.changed_keys.get_mut().clear();
    }
}
