//! Removes the data of dropped collections, which apply only marks in `meta`.
//!
//! Files that hold nothing else are deleted, which needs neither time nor disk space. That bypasses
//! the store's snapshots and is durable at once, so the drop must be flushed first, and the readers
//! from before it must have finished. Checkpoints have their own links to the files.
//!
//! Range tombstones then delete the rest, together with the mark. They come last, because deleting
//! a file can uncover older values.

use super::Engine;
use super::readers::OpenViews;
use crate::planted;
use crate::query::engine_state::EngineState;
use crate::storage::error::Error;
use crate::storage::kv::{KeySpan, KvSnapshot, KvStore, StoreFile, WriteBatch};
use crate::storage::state::{COLLECTION_FAMILIES, META, keys};

/// A dropped collection whose files are deleted once its readers have finished.
pub(super) struct PendingPurge {
    collection: u32,
    readers: OpenViews,
}

/// The IDs of the dropped collections that still have data.
pub(super) fn list_unpurged(snapshot: &dyn KvSnapshot) -> Result<Vec<u32>, Error> {
    let (from, to) = keys::all_dropped();
    let mut scan = snapshot.scan(META, &from, &to, false);
    let mut ids = Vec::new();
    while let Some((key, _)) = scan.next()? {
        let id = keys::dropped_id(key);
        ids.push(id.ok_or_else(|| Error::malformed("a dropped collection", "corrupt key"))?);
    }
    Ok(ids)
}

/// Deletes all keys of a dropped collection, and its mark.
pub(super) fn delete_keys(store: &dyn KvStore, collection: u32) -> Result<(), Error> {
    let mut batch = WriteBatch::new();
    for cf in COLLECTION_FAMILIES {
        batch.delete_range(
            cf,
            keys::collection_prefix(collection),
            keys::collection_end(collection),
        );
    }
    batch.delete(META, keys::dropped(collection));
    Ok(store.write(batch, false)?)
}

/// A span that has all keys of `collection`, and no others.
fn span_collection(collection: u32) -> KeySpan {
    let prefix = keys::collection_prefix(collection);
    prefix.clone()..=[&prefix[..], &super::state_pairs::KEYS_END[..]].concat()
}

impl Engine {
    /// Purges the dropped collections that do not have to wait for readers. Those that have files
    /// of their own take turns in `pending`.
    pub(super) fn purge_dropped_collections(
        &self,
        current: &EngineState,
        snapshot: &dyn KvSnapshot,
        pending: &mut Option<PendingPurge>,
    ) -> Result<(), Error> {
        let store = &current.store;
        let dropped = list_unpurged(snapshot)?;
        pending.take_if(|it| !it.readers.belong_to(store) || !dropped.contains(&it.collection));
        if dropped.is_empty() {
            return Ok(());
        }
        let families = store.list_files();
        for collection in dropped {
            let span = span_collection(collection);
            let is_inside = |file: &StoreFile| {
                span.contains(file.keys.start()) && span.contains(file.keys.end())
            };
            let has_own_files = COLLECTION_FAMILIES
                .iter()
                .filter_map(|cf| families.get(cf.index()))
                .any(|family| family.levels.iter().flatten().any(is_inside));
            if has_own_files {
                let begin = || PendingPurge { collection, readers: OpenViews::of(store) };
                let turn = pending.get_or_insert_with(begin);
                let is_unread =
                    self.are_closed(&turn.readers) || planted!("files-deleted-under-readers");
                if turn.collection != collection || !is_unread {
                    continue;
                }
                if !planted!("files-deleted-before-flush") {
                    store.flush()?;
                }
                for cf in COLLECTION_FAMILIES {
                    store.discard_files(cf, span.start(), span.end())?;
                }
                *pending = None;
            }
            delete_keys(&**store, collection)?;
        }
        Ok(())
    }
}
