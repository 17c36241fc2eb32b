//! Finds the problems that prevent restoring collections from a named snapshot. Restored documents
//! must satisfy the current schema, indexes and references (foreign keys), and no document may
//! refer to one that the restore deletes.

use std::collections::HashSet;
use std::sync::Arc;

use aerodb_proto::{Collection, RestoreProblem};
use xxhash_rust::xxh3::xxh3_128;

use super::differences::{DifferenceKind, DifferenceWalk};
use super::orphans::{KeySide, OrphanSearch, find_orphans};
use super::past_rows::{PastRows, RowWalk};
use crate::catalog::snapshots::{RestoreJob, truncate_restore_error};
use crate::document::body;
use crate::document::index::CompiledIndex;
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::INDEX;
use crate::storage::state::entry_id::EntryId;

/// The maximum number of problems that are described. All are counted.
const DESCRIBED_MAX: usize = 20;
/// The maximum number of unique index values that are compared. Each takes 16 bytes.
const UNIQUE_VALUES_MAX: usize = 4_000_000;

/// Returns the first problems that prevent `job`, and their total number.
pub(super) fn find(
    view: &StateView,
    job: &RestoreJob,
) -> Result<(Vec<RestoreProblem>, u64), QueryError> {
    let mut search = ObstacleSearch { view, job, found: Vec::new(), count: 0 };
    for target in &job.collections {
        let Some(collection) = view.catalog.by_id(target.id) else { continue };
        match search.find_source(target.id) {
            Some(source) => search.check_collection(collection, &target.name, source)?,
            None => search.check_dropped(collection),
        }
    }
    search.check_column_keys()?;
    Ok((search.found, search.count))
}

struct ObstacleSearch<'v> {
    view: &'v StateView,
    job: &'v RestoreJob,
    found: Vec<RestoreProblem>,
    count: u64,
}

impl ObstacleSearch<'_> {
    fn record_obstacle(&mut self, collection: &str, id: &str, message: String) {
        self.count += 1;
        if self.found.len() < DESCRIBED_MAX {
            let (collection, id) = (collection.to_owned(), id.to_owned());
            let message = truncate_restore_error(&message);
            self.found.push(RestoreProblem { collection, id, message });
        }
    }

    /// The source that a collection is restored from, or `None` if the restore drops it or does not
    /// touch it.
    fn find_source(&self, collection: u32) -> Option<PastRows> {
        let target = self.job.collections.iter().find(|target| target.id == collection)?;
        // `goes` means that the restore drops the collection.
        self.view
            .select_restored_rows(self.view.catalog.by_id(collection)?)
            .filter(|_| !target.goes)
    }

    fn is_dropped(&self, collection: u32) -> bool {
        self.job.collections.iter().any(|target| target.id == collection && target.goes)
    }

    /// Checks that no other collection refers to one that the restore drops.
    fn check_dropped(&mut self, collection: &Collection) {
        let view = self.view;
        let referrers = view.catalog.referrers(collection.id).iter();
        let referrer_ids: Vec<u32> = referrers.map(|(referrer, _)| *referrer).collect();
        for referrer in referrer_ids {
            if referrer != collection.id && !self.is_dropped(referrer) {
                let referrer_name = view.catalog.by_id(referrer).map_or("", |found| &*found.name);
                let message = format!(
                    "{referrer_name:?} references this collection, which did not exist in the \
                     snapshot: drop that reference first"
                );
                self.record_obstacle(&collection.name, "", message);
            }
        }
    }

    /// Checks a collection that will get the documents of `source`. Problems are reported under
    /// `name`.
    fn check_collection(
        &mut self,
        collection: &Collection,
        name: &str,
        source: PastRows,
    ) -> Result<(), QueryError> {
        let view = self.view;
        // Every referenced collection must exist after the restore, even if no document uses the
        // reference yet. Otherwise no later document could use it.
        for index in view.catalog.indexes(collection.id) {
            let Some(reference) = index.reference() else { continue };
            if self.find_final_state(reference.collection_id).is_none() {
                let to = &reference.collection;
                let message = format!(
                    "it references collection {to:?}, which no longer exists: restore both \
                     collections"
                );
                self.record_obstacle(name, "", message);
            }
        }
        let indexes = view.catalog.indexes(collection.id).iter();
        for index in indexes.filter(|index| index.is_kept() && index.definition.unique) {
            // An index that was complete at that revision had no duplicates. A conversion has the
            // same constraint as its original.
            let is_newer = index.is_building() || index.first_ready_revision() > source.revision;
            if is_newer && !index.definition.is_conversion {
                self.check_unique(index, name, source)?;
            }
        }
        // When a dropped collection comes back, the targets of its references may have been deleted
        // in the meantime, so check its unchanged documents too.
        let was_dropped = collection.dropped().is_some();
        if was_dropped
            && view.catalog.indexes(collection.id).iter().any(|index| index.reference().is_some())
        {
            let mut documents = RowWalk::new(view, source, None, &|| false);
            while let Some(document) = documents.next()? {
                let id = String::from_utf8_lossy(document.id);
                self.check_references(collection.id, name, &id, document.body)?;
            }
        }
        // Compare the current state with the snapshot: `Deleted` means that the restore deletes the
        // document.
        let now = view.select_latest_rows(collection.id);
        let mut walk = DifferenceWalk::new(view, now, source, None, &|| false);
        while let Some(found) = walk.next()? {
            match found.kind {
                DifferenceKind::Deleted => self.check_referrers(collection.id, name, &found.id)?,
                _ if collection.is_partitioned() => {
                    let message = "no partition accepts it: create one".to_owned();
                    self.record_obstacle(name, &found.id, message);
                }
                DifferenceKind::Added | DifferenceKind::Changed => {
                    let document =
                        view.read_own_version(source.id, found.id.as_bytes(), source.revision)?;
                    let Some(document) = document else { continue };
                    self.check_document(collection.id, name, &found.id, &document.body)?;
                    if !was_dropped {
                        self.check_references(collection.id, name, &found.id, &document.body)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Checks the foreign keys that are no native references, if only one of their two tables is
    /// restored.
    fn check_column_keys(&mut self) -> Result<(), QueryError> {
        let view = self.view;
        let job = self.job;
        // A table that returns has a hidden name until the restore ends.
        let name_table = |table: &Collection| {
            let target = job.collections.iter().find(|target| target.id == table.id);
            target.map_or(&table.name, |target| &target.name).clone()
        };
        for table in view.catalog.iter() {
            let Some(record) = table.sql_table.as_deref() else { continue };
            let Some(after) = self.find_final_state(table.id) else { continue };
            let keys = record.foreign_keys.iter();
            for key in keys.filter(|key| !key.has_reference && key.partition.is_none()) {
                let parent = match job.collections.iter().find(|it| it.name == key.collection) {
                    Some(restored) => view.catalog.by_id(restored.id),
                    None => view.catalog.get(&key.collection),
                };
                let Some(parent) = parent.filter(|parent| parent.is_sql_table()) else { continue };
                let parts = view.catalog.list_with_partitions(parent.id);
                let is_restored = |id: &u32| self.find_source(*id).is_some();
                if self.find_final_state(parent.id).is_none()
                    || parts.iter().all(|part| is_restored(part) == is_restored(&table.id))
                {
                    continue;
                }
                let now = vec![view.select_latest_rows(table.id)];
                let child = KeySide { table, columns: &key.columns, now, after: vec![after] };
                let parent = KeySide {
                    table: parent,
                    columns: &key.referenced,
                    now: parts.iter().map(|it| view.select_latest_rows(*it)).collect(),
                    after: parts.iter().filter_map(|it| self.find_final_state(*it)).collect(),
                };
                let name = name_table(table);
                let link =
                    format!("foreign key {:?} of {name:?} to {:?}", key.name, key.collection);
                match find_orphans(view, &child, &parent, DESCRIBED_MAX)? {
                    OrphanSearch::Found(ids) => {
                        for id in ids {
                            let message = format!("it would violate {link}: restore both tables");
                            self.record_obstacle(&name, &id, message);
                        }
                    }
                    OrphanSearch::TooLarge => {
                        let message =
                            format!("{link} has too many rows to check: restore both tables");
                        self.record_obstacle(&name, "", message);
                    }
                }
            }
        }
        Ok(())
    }

    /// Checks that no two restored documents have the same values in a unique index.
    fn check_unique(
        &mut self,
        index: &Arc<CompiledIndex>,
        name: &str,
        source: PastRows,
    ) -> Result<(), QueryError> {
        let mut documents = RowWalk::new(self.view, source, None, &|| false);
        let (mut values_seen, index_name) = (HashSet::new(), &index.definition.name);
        while let Some(document) = documents.next()? {
            let Ok(entries) = index.entries(&read_indexed_fields(index, document.body)?) else {
                continue;
            };
            // `claims` selects the values that the unique constraint applies to.
            for values in entries.keys().filter(|values| index.claims(values)) {
                if values_seen.len() >= UNIQUE_VALUES_MAX {
                    let message = format!(
                        "unique index {index_name:?} was created after the snapshot, which has too \
                         many documents to check: drop the index first"
                    );
                    self.record_obstacle(name, "", message);
                    return Ok(());
                }
                if !values_seen.insert(xxh3_128(values)) {
                    let id = String::from_utf8_lossy(document.id).into_owned();
                    let message = format!("duplicate value violates unique index {index_name:?}");
                    self.record_obstacle(name, &id, message);
                }
            }
        }
        Ok(())
    }

    /// Checks that a restored document satisfies the schema and the indexes.
    fn check_document(
        &mut self,
        collection: u32,
        name: &str,
        id: &str,
        body: &[u8],
    ) -> Result<(), QueryError> {
        let view = self.view;
        for schema in
            view.catalog.schemas(collection).into_iter().flat_map(|found| found.enforced_schemas())
        {
            match schema.first_violation_of(body) {
                Ok(None) => {}
                Ok(Some(violation)) => {
                    let message = format!("it does not match the schema: {}", violation.message);
                    self.record_obstacle(name, id, message);
                }
                Err(problem) => {
                    self.record_obstacle(name, id, format!("the schema is invalid: {problem}"))
                }
            }
        }
        for index in view.catalog.indexes(collection).iter().filter(|index| index.is_kept()) {
            let fields = read_indexed_fields(index, body)?;
            let entries = index
                .check_comparable(&fields)
                .and_then(|()| index.check_level(&fields, view.feature_level()))
                .and_then(|()| index.entries(&fields));
            if let Err(error) = entries {
                self.record_obstacle(
                    name,
                    id,
                    format!("index {:?}: {error}", index.definition.name),
                );
            }
        }
        Ok(())
    }

    /// Checks that the targets of a restored document's references will exist after the restore.
    fn check_references(
        &mut self,
        collection: u32,
        name: &str,
        id: &str,
        body: &[u8],
    ) -> Result<(), QueryError> {
        let view = self.view;
        for index in view.catalog.indexes(collection) {
            let Some(reference) = index.reference() else { continue };
            let (found, at) = (index.ids(&read_indexed_fields(index, body)?), index.path());
            if let Some(kind) = found.invalid_type {
                let message = format!(
                    "a value of type {} in field {at:?} is not a valid reference",
                    kind.name()
                );
                self.record_obstacle(name, id, message);
            }
            for referenced in &found.ids {
                if !self.will_exist(reference.collection_id, referenced)? {
                    let to = &reference.collection;
                    let message = format!(
                        "field {at:?} references {referenced:?} in {to:?}, which does not exist"
                    );
                    self.record_obstacle(name, id, message);
                }
            }
        }
        Ok(())
    }

    /// The contents of a collection after the restore, or `None` if it will not exist.
    fn find_final_state(&self, collection: u32) -> Option<PastRows> {
        if let Some(source) = self.find_source(collection) {
            return Some(source);
        }
        let found = self.view.catalog.by_id(collection)?;
        let stays = !self.is_dropped(collection) && found.dropped().is_none();
        stays.then(|| self.view.select_latest_rows(collection))
    }

    /// Whether a document will exist after the restore.
    fn will_exist(&self, collection: u32, id: &str) -> Result<bool, QueryError> {
        let Some(state) = self.find_final_state(collection) else { return Ok(false) };
        Ok(self.view.document_at(state.id, id.as_bytes(), state.revision)?.is_some())
    }

    /// Checks that no remaining document refers to one that the restore deletes.
    fn check_referrers(&mut self, collection: u32, name: &str, id: &str) -> Result<(), QueryError> {
        let view = self.view;
        for (referrer, index) in view.catalog.referrers(collection) {
            if self.is_dropped(*referrer) {
                continue;
            }
            let key = index.referrers_key(*referrer, id);
            // Scan the reference index for the documents that refer to `id`. These are exactly the
            // keys with this prefix: no ID starts with 0xff, and no encoded value is a prefix of
            // another.
            let mut scan = view.snapshot.scan(INDEX, &key, &[&*key, &[u8::MAX]].concat(), false);
            while let Some((entry, _)) = scan.next()? {
                let referrer_id = &*EntryId::decode(entry.get(key.len()..).unwrap_or_default())?;
                // If the referring document is restored too, its restored version decides.
                let refers = match self.find_source(*referrer) {
                    None => true,
                    Some(source) => {
                        match view.read_own_version(source.id, referrer_id, source.revision)? {
                            Some(restored) => index
                                .ids(&read_indexed_fields(index, &restored.body)?)
                                .ids
                                .contains(id),
                            None => false,
                        }
                    }
                };
                if refers {
                    let referrer_id = String::from_utf8_lossy(referrer_id).into_owned();
                    let referrer_name =
                        view.catalog.by_id(*referrer).map_or("", |found| &*found.name);
                    let message = format!(
                        "it did not exist in the snapshot, but document {referrer_id:?} in \
                         {referrer_name:?} references it"
                    );
                    self.record_obstacle(name, id, message);
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Parses the members of a document that `index` needs.
fn read_indexed_fields(index: &CompiledIndex, body: &[u8]) -> Result<Value, Error> {
    body::read(body, &index.members).map_err(|e| Error::malformed("a document", e))
}
