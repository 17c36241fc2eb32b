//! Reads named snapshots: their retained data, their differences from the current state, and the
//! batches of a restore.
//!
//! A named snapshot copies no data. It *pins* a revision, so that garbage collection keeps the
//! versions that were current then, even below the *watermark* at which history otherwise ends. A
//! dropped collection stays in the catalog while it is pinned. An *automatic* snapshot is taken
//! before a destructive operation.

mod differences;
mod obstacles;
mod orphans;
mod past_rows;
mod restore;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use aerodb_proto::Collection;

pub use self::differences::{DifferenceKind, DifferencePage, DocumentDifference, PastCollection};
pub use self::restore::RestoreWork;

use crate::catalog::Catalog;
use crate::catalog::CollectionProperty;
use crate::catalog::snapshots::last_pin;
use crate::catalog::snapshots::{
    NamedSnapshot, RESTORES, RestoreJob, SNAPSHOTS, SnapshotSummary, sort_for_eviction,
};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::keys;

/// An automatic snapshot that retains less than this is kept even on a nearly full disk.
const RECLAIMED_BYTES_MIN: u64 = 1 << 20;

impl StateView {
    /// All snapshots, the oldest first.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn snapshots(&self) -> Result<Vec<NamedSnapshot>, QueryError> {
        let Some(collection) = self.system_collection(SNAPSHOTS.name) else {
            return Ok(Vec::new());
        };
        let all = keys::ids_after(None);
        let mut documents = self.documents_at(collection.id, self.revision(), &all, false);
        let mut found = Vec::new();
        while let Some(document) = documents.next()? {
            found.push(NamedSnapshot::decode(document.body)?);
        }
        found.sort_by(|a, b| (a.revision, &a.name).cmp(&(b.revision, &b.name)));
        Ok(found)
    }

    /// All snapshots by name, without the settings of their collections.
    pub(super) fn snapshot_summaries(&self) -> Result<Arc<[SnapshotSummary]>, QueryError> {
        match self.system_collection(SNAPSHOTS.name) {
            Some(collection) => Ok(self.snapshot_index.all(&*self.snapshot, collection.id)?),
            None => Ok(Arc::default()),
        }
    }

    /// The snapshot of this name.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn snapshot(&self, name: &str) -> Result<Option<NamedSnapshot>, QueryError> {
        let Some(collection) = self.system_collection(SNAPSHOTS.name) else { return Ok(None) };
        let document = self.get(&collection, name)?;
        Ok(document.map(|document| NamedSnapshot::decode(&document.body)).transpose()?)
    }

    /// The bytes retained for a snapshot, which are freed once it and all earlier ones are deleted.
    /// Counts only what this node's garbage collection has seen so far.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn snapshot_bytes(&self, snapshot: &NamedSnapshot) -> Result<u64, QueryError> {
        self.bytes_kept_at(snapshot.revision, snapshot.collections.iter().map(|saved| saved.id))
    }

    /// The size of the retired generation that has expired, and whose last pin is `revision`.
    fn count_retired_bytes(&self, collection: u32, revision: u64) -> Result<u64, QueryError> {
        let retired = self.generations.list_retired(collection);
        let Some(pinned) = retired.iter().find(|it| it.lifetime().contains(&revision)) else {
            return Ok(0);
        };
        let Range { start, end } = pinned.lifetime();
        let is_last = last_pin(self.pins()?.of(collection), start, end) == Some(revision);
        Ok(if is_last && end <= self.watermark(collection)? { pinned.record.bytes } else { 0 })
    }

    fn bytes_kept_at(
        &self,
        revision: u64,
        collections: impl Iterator<Item = u32>,
    ) -> Result<u64, QueryError> {
        let mut bytes = 0;
        for id in collections {
            let revision = self.stable_revision(id, revision);
            bytes += self.retained.bytes(id, revision) + self.count_retired_bytes(id, revision)?;
            // A dropped collection counts entirely toward the last snapshot that pins it.
            let dropped = self.catalog.by_id(id).filter(|found| found.dropped().is_some());
            if let Some(dropped) = dropped
                && self.pins()?.of(id).last() == Some(&revision)
            {
                let stats = self.stats(dropped)?;
                bytes += stats.bytes + stats.history_bytes;
            }
        }
        Ok(bytes)
    }

    /// The revisions below the watermark at which a collection can still be read, because snapshots
    /// pin them. Its documents have changed since.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn pinned_revisions(&self, collection: &Collection) -> Result<&[u64], QueryError> {
        Ok(self.pins()?.of(collection.id))
    }

    /// The revision of the rows and columns that a snapshot at `revision` has of a collection. It
    /// is earlier if a large transaction was writing to the collection then.
    pub fn stable_revision(&self, collection: u32, revision: u64) -> u64 {
        self.catalog.stable_revision(collection, revision)
    }

    /// The collection that had this name at `revision`: the current one, or a dropped one that a
    /// snapshot pins at this revision.
    pub fn collection_at(&self, name: &str, revision: u64) -> Option<Arc<Collection>> {
        let current = self.collection(name);
        if revision >= self.revision() {
            return current;
        }
        let is_kept = |dropped: &&Arc<Collection>| {
            let revision = self.stable_revision(dropped.id, revision);
            self.pins().is_ok_and(|pins| pins.of(dropped.id).contains(&revision))
        };
        let former = self.catalog.dropped_at(name, revision).filter(is_kept).map(|dropped| {
            Arc::new(Collection { name: name.to_owned(), ..Collection::clone(dropped) })
        });
        former.or(current.filter(|current| !current.was_absent(revision)))
    }

    /// Previews the catalog after restoring the collections `names` (all if empty) from `snapshot`.
    /// Returns a view with that catalog, for planning only, and the names of the dropped
    /// collections that would be recreated. Returns `None` if no SQL table would be recreated or
    /// dropped.
    ///
    /// # Errors
    /// When the record of a dropped collection is damaged.
    pub fn preview_restored_tables(
        &self,
        snapshot: &NamedSnapshot,
        names: &[String],
    ) -> Result<Option<(Self, Vec<String>)>, QueryError> {
        let (mut catalog, mut recreated) = (Catalog::clone(&self.catalog), Vec::new());
        let mut has_tables = false;
        let is_requested = |saved: &&crate::catalog::snapshots::SnapshotCollection| {
            let is_named = |name: &str| names.iter().any(|it| it == name);
            names.is_empty()
                || is_named(&saved.name)
                || saved.settings().is_some_and(|it| it.parent_name().is_some_and(is_named))
        };
        for saved in snapshot.collections.iter().filter(is_requested) {
            match (self.catalog.get(&saved.name), self.catalog.by_id(saved.id)) {
                // ID 0 means that the collection did not exist when the snapshot was taken.
                (Some(current), _) if saved.id == 0 => {
                    has_tables |= current.sql_table.is_some();
                    catalog.remove(&saved.name);
                }
                (None, Some(dropped))
                    if dropped.dropped().is_some_and(|it| it.name == saved.name) =>
                {
                    has_tables |= dropped.sql_table.is_some();
                    recreated.push(saved.name.clone());
                    catalog.remove(&dropped.name);
                    let name = saved.name.clone();
                    let earlier = snapshot.find_earlier_definition(&self.catalog, dropped);
                    let definition = earlier.unwrap_or_else(|| Collection::clone(dropped));
                    catalog.insert(Collection { name, past: None, ..definition })?;
                }
                _ => {}
            }
        }
        let view = Self { catalog: Arc::new(catalog), ..self.with_snapshot(self.snapshot.clone()) };
        Ok(has_tables.then_some((view, recreated)))
    }

    /// Whether a collection that was dropped is still kept for a snapshot.
    pub fn keeps_dropped(&self, collection: &Collection) -> bool {
        self.catalog.by_id(collection.id).is_some_and(|found| found.dropped().is_some())
    }

    /// The dropped collections that are still kept for snapshots.
    pub fn list_dropped_collections(&self) -> Vec<Arc<Collection>> {
        self.catalog.list_with(CollectionProperty::Dropped).cloned().collect()
    }

    /// A dropped collection that no snapshot needs any more.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn unneeded_collection(&self) -> Result<Option<u32>, QueryError> {
        for collection in self.catalog.list_with(CollectionProperty::Dropped) {
            if self.pins()?.of(collection.id).is_empty() {
                return Ok(Some(collection.id));
            }
        }
        Ok(None)
    }

    /// Chooses the oldest automatic snapshot for deletion, if automatic snapshots together exceed
    /// their size limit.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn surplus_snapshot(&self) -> Result<Option<String>, QueryError> {
        let snapshots = self.snapshot_summaries()?;
        let mut bytes = 0;
        // Only automatic snapshots have `before`, the operation that they preceded.
        for automatic in snapshots.iter().filter(|found| found.before.is_some()) {
            let collections = automatic.collections.iter().map(|saved| saved.id);
            bytes += self.bytes_kept_at(automatic.revision, collections)?;
        }
        if bytes <= self.limits.automatic_snapshot_bytes_max {
            return Ok(None);
        }
        let removable = sort_for_eviction(snapshots.to_vec(), &self.restore_jobs()?);
        Ok(removable.into_iter().next().map(|oldest| oldest.name))
    }

    /// Chooses the oldest automatic snapshot whose deletion would free a useful amount of space.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_reclaimable_snapshot(&self) -> Result<Option<String>, QueryError> {
        let snapshots = self.snapshot_summaries()?;
        // A named snapshot keeps all of a dropped collection, whatever else is deleted.
        let is_kept = |id: u32| {
            let mut named = snapshots.iter().filter(|found| found.before.is_none());
            self.catalog.by_id(id).is_some_and(|found| found.dropped().is_some())
                && named.any(|found| found.collections.iter().any(|saved| saved.id == id))
        };
        for automatic in sort_for_eviction(snapshots.to_vec(), &self.restore_jobs()?) {
            let ids = automatic.collections.iter().map(|saved| saved.id).filter(|id| !is_kept(*id));
            if self.bytes_kept_at(automatic.revision, ids)? >= RECLAIMED_BYTES_MIN {
                return Ok(Some(automatic.name));
            }
        }
        Ok(None)
    }

    /// The restores that are running or ended within the last day.
    pub(super) fn restore_jobs(&self) -> Result<Vec<RestoreJob>, QueryError> {
        let Some(collection) = self.system_collection(RESTORES.name) else { return Ok(Vec::new()) };
        let all = keys::ids_after(None);
        let mut documents = self.documents_at(collection.id, self.revision(), &all, false);
        let mut found = Vec::new();
        while let Some(document) = documents.next()? {
            found.push(RestoreJob::decode(document.body)?);
        }
        Ok(found)
    }

    /// A restore, by its id.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn restore_job(&self, id: &str) -> Result<Option<RestoreJob>, QueryError> {
        let Some(collection) = self.system_collection(RESTORES.name) else { return Ok(None) };
        let document = self.get(&collection, id)?;
        Ok(document.map(|document| RestoreJob::decode(&document.body)).transpose()?)
    }

    /// The running restore.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn running_restore(&self) -> Result<Option<RestoreJob>, QueryError> {
        let Some(id) = self.catalog.list_restores().next().map(|restore| &restore.job) else {
            return Ok(None);
        };
        match self.restore_job(id)? {
            Some(job) => Ok(Some(job)),
            None => {
                Err(Error::Inconsistent(format!("the record of restore {id} is missing")).into())
            }
        }
    }
}
