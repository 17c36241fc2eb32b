//! The in-memory catalog: every collection's record at one revision, with its compiled indexes,
//! schemas, policies and references (foreign keys).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use aerodb_proto::{
    ChangeSqlObjects, Collection, CollectionRestore, ColumnChange, SqlDefinitions, StateMeta,
};
use aerodb_sql::RowOperation;
use aerodb_sql::base::SharedMap;
use prost::Message;

use crate::catalog::credential::{SESSIONS, USERS};
use crate::catalog::marks::RevisionMarks;
use crate::catalog::partitions::PartitionIndex;
use crate::catalog::policy::CollectionPolicies;
use crate::catalog::schema::Schema;
use crate::catalog::schema::versions::SchemaVersions;
use crate::catalog::sql::{
    BUCKETS_COLLECTION, CompiledSchema, OBJECTS_COLLECTION, ObjectRecords, SQL_COLLECTION,
    SchemaCache, SqlSchema,
};
use crate::catalog::{CollectionProperty, column_changes};
use crate::document::date_time::InCollection;
use crate::document::index::CompiledIndex;
use crate::document::json::{self, MemberNames, Value};
use crate::document::order::list_sql_columns;
use crate::storage::error::Error;
use crate::storage::kv::{KvSnapshot, WriteBatch};
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{META, keys};

/// The id of the system collection of API keys.
pub(crate) const API_KEYS: u32 = 1;
/// The name of the system collection of API keys.
pub const API_KEYS_NAME: &str = "_api_keys";

/// True for the names of collections that belong to the system.
pub(crate) fn is_system(name: &str) -> bool {
    name.starts_with('_')
}

/// Collections by their IDs. Comparing two versions costs only as much as their difference.
pub type CollectionsById = SharedMap<u32, Arc<Collection>>;

/// The collections by name. A change makes a new version, which shares all that it leaves alone.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The revision of the last change.
    pub revision: u64,
    collections: SharedMap<Arc<str>, Arc<CatalogEntry>>,
    /// The same collections, by ID.
    by_id: CollectionsById,
    /// The collections that have each property, by name.
    by_property: [SharedMap<Arc<str>, Arc<Collection>>; CollectionProperty::ALL.len()],
    /// The indexes of each collection that has some, by the collection's id.
    indexes: SharedMap<u32, CollectionIndexes>,
    /// The JSON Schemas of each collection that has some, by the collection's id.
    schemas: SharedMap<u32, SchemaVersions>,
    /// The policies of each collection that has some, by the collection's id.
    policies: SharedMap<u32, Arc<CollectionPolicies>>,
    /// The default fields of each collection that has some, by the collection's ID.
    defaults: SharedMap<u32, Arc<Value>>,
    /// The references (foreign keys) to each collection, by its ID.
    referrers: SharedMap<u32, Arc<Vec<Referrer>>>,
    pub(super) partitions: PartitionIndex,
    marks: RevisionMarks,
    /// The added, renamed and dropped columns that must be applied when older rows are read, by the
    /// collection's ID.
    column_changes: SharedMap<u32, Arc<[ColumnChange]>>,
    sql_objects: ObjectRecords,
    /// The result of [`Self::share_sql_definitions`], which clones share until it changes.
    sql_definitions: Arc<OnceLock<Option<Arc<SqlDefinitions>>>>,
    sql: SchemaCache,
    /// The result of [`Self::awaits_access_conversion`], which every request of a client needs.
    awaits_access_conversion: OnceLock<bool>,
}

/// The encoded records that a batch writes. `None` stands for a deleted one.
#[derive(Default)]
pub(crate) struct WrittenRecords {
    collections: BTreeMap<u32, Option<Box<[u8]>>>,
    sql_objects: BTreeMap<Vec<u8>, Option<Box<[u8]>>>,
}

/// A collection, and the index that defines one of its references.
type Referrer = (u32, Arc<CompiledIndex>);

/// One version of a collection, which all catalogs share until it changes.
#[derive(Debug)]
struct CatalogEntry {
    collection: Arc<Collection>,
    /// The bytes that it was decoded from, if it was read from storage.
    record: Option<Box<[u8]>>,
}

/// The indexes of a collection.
#[derive(Clone, Debug)]
struct CollectionIndexes {
    all: Arc<[Arc<CompiledIndex>]>,
    /// The fields that all indexes need.
    members: Arc<MemberNames>,
}

impl Catalog {
    /// Reads the collections that `snapshot` holds. [`Self::refresh`] adds the marks.
    pub(crate) fn load(snapshot: &dyn KvSnapshot, revision: u64) -> Result<Self, Error> {
        Self::default().reload(snapshot, revision)
    }

    /// Like [`Self::load`], but shares the collections that are the same as in this catalog.
    pub(crate) fn reload(&self, snapshot: &dyn KvSnapshot, revision: u64) -> Result<Self, Error> {
        let mut removed: BTreeSet<u32> = self.by_id.keys().copied().collect();
        let mut changed = Vec::new();
        let (from, to) = keys::collections();
        let mut scan = snapshot.scan(META, &from, &to, false);
        while let Some((key, value)) = scan.next()? {
            match keys::parse_collection(key) {
                Some(id) if self.find_record(id) == Some(value) => drop(removed.remove(&id)),
                _ => changed.push(value.into()),
            }
        }
        let mut catalog = self.replace_records(revision, removed, changed)?;
        catalog.replace_sql_objects(ObjectRecords::load(snapshot)?);
        Ok(catalog)
    }

    /// The stored form of the collection `id`, if it was read from storage.
    fn find_record(&self, id: u32) -> Option<&[u8]> {
        self.collections.get(self.by_id(id)?.name.as_str())?.record.as_deref()
    }

    /// A copy at `revision`, without the collections `removed`, and then with the `added` records.
    fn replace_records(
        &self,
        revision: u64,
        removed: impl IntoIterator<Item = u32>,
        added: Vec<Box<[u8]>>,
    ) -> Result<Self, Error> {
        let mut catalog = Self { revision, ..self.clone() };
        // Collections can swap their names, so all removals come first.
        for collection in removed.into_iter().filter_map(|id| self.by_id(id)) {
            catalog.remove(&collection.name);
        }
        for record in added {
            let collection =
                Collection::decode(&*record).map_err(|e| Error::malformed("a collection", e))?;
            catalog.insert_decoded(collection, Some(record))?;
        }
        Ok(catalog)
    }

    /// The last version of each record that `batch` writes.
    pub(crate) fn list_written(batch: &WriteBatch) -> WrittenRecords {
        let mut written = WrittenRecords::default();
        for (key, value) in batch.single_writes(META) {
            if let Some(id) = keys::parse_collection(key) {
                written.collections.insert(id, value.map(Box::from));
            } else if let Some(object) = keys::parse_sql_object(key) {
                written.sql_objects.insert(object.to_vec(), value.map(Box::from));
            }
        }
        written
    }

    /// The catalog at `revision`, after the batch that has `written` these records.
    pub(crate) fn advance(&self, revision: u64, written: WrittenRecords) -> Result<Self, Error> {
        let WrittenRecords { collections, sql_objects } = written;
        let ids: Vec<u32> = collections.keys().copied().collect();
        let added = collections.into_values().flatten().collect();
        let mut catalog = self.replace_records(revision, ids, added)?;
        let mut objects = self.sql_objects.clone();
        for (key, stored) in &sql_objects {
            objects.set_stored(key, stored.as_deref())?;
        }
        catalog.replace_sql_objects(objects);
        Ok(catalog)
    }

    /// Whether the collections and marks are those of the state whose counters are `meta`.
    pub(crate) fn is_current(&self, meta: &StateMeta) -> bool {
        self.revision == meta.catalog_revision && self.marks.version == meta.marks_version
    }

    /// A copy with the collections and marks of `snapshot`, whose counters are `meta`.
    pub(crate) fn refresh(
        &self,
        snapshot: &dyn KvSnapshot,
        meta: &StateMeta,
    ) -> Result<Self, Error> {
        let mut catalog = if self.revision == meta.catalog_revision {
            self.clone()
        } else {
            self.reload(snapshot, meta.catalog_revision)?
        };
        if catalog.marks.version != meta.marks_version {
            catalog.marks.reload(snapshot, meta.marks_version)?;
        }
        Ok(catalog)
    }

    pub(crate) fn marks(&self) -> &RevisionMarks {
        &self.marks
    }

    /// Changing the marks affects neither the catalog's revision nor its compiled SQL.
    pub(crate) fn marks_mut(&mut self) -> &mut RevisionMarks {
        &mut self.marks
    }

    /// The compiled SQL definitions. The first call after a change compiles them.
    pub fn sql(&self) -> &Arc<SqlSchema> {
        &self.compile_sql().schema
    }

    pub(crate) fn compile_sql(&self) -> &Arc<CompiledSchema> {
        self.sql.load(&self.by_id, || self.share_sql_definitions())
    }

    /// The stored SQL definitions that belong to no collection.
    pub fn sql_definitions(&self) -> Option<&SqlDefinitions> {
        self.share_sql_definitions().map(Arc::as_ref)
    }

    /// Like [`Self::sql_definitions`], for keeping them without a copy.
    pub(crate) fn share_sql_definitions(&self) -> Option<&Arc<SqlDefinitions>> {
        let assemble = || Some(Arc::new(self.sql_objects.assemble(self.find_shared_record()?)));
        self.sql_definitions.get_or_init(assemble).as_ref()
    }

    /// The part of the SQL definitions that the record of `_sql` holds.
    pub(crate) fn find_shared_record(&self) -> Option<&SqlDefinitions> {
        self.get(SQL_COLLECTION)?.sql_definitions.as_deref()
    }

    pub(crate) fn sql_objects(&self) -> &ObjectRecords {
        &self.sql_objects
    }

    /// Replaces the records of SQL objects, and returns the change, unless they are the same.
    pub(crate) fn replace_sql_objects(&mut self, new: ObjectRecords) -> Option<ChangeSqlObjects> {
        let change = self.sql_objects.describe_change(&new)?;
        self.sql_objects = new;
        self.sql.discard_current();
        self.forget_derived(SQL_COLLECTION);
        Some(change)
    }

    /// Discards what was derived from the record of the collection `name`.
    fn forget_derived(&mut self, name: &str) {
        if name == SQL_COLLECTION {
            self.sql_definitions = Arc::default();
        }
        self.awaits_access_conversion.take();
    }

    /// Whether an earlier release has stored SQL definitions with `aerodb.postgres_rules` off, and
    /// they have not been converted yet.
    pub fn awaits_access_conversion(&self) -> bool {
        *self.awaits_access_conversion.get_or_init(|| match self.sql_definitions() {
            Some(definitions) if definitions.postgres_rules => false,
            Some(definitions) if definitions.has_objects() => true,
            _ => self.iter().any(|it| it.sql_table.is_some() && !is_system(&it.name)),
        })
    }

    /// Whether this kind of write must go through the SQL interpreter, because of typed columns,
    /// checks, foreign keys or triggers. Also returns true if a trigger does not compile, so that
    /// the write is refused.
    pub fn has_sql_behavior(&self, collection: &Collection, operation: RowOperation) -> bool {
        let has_triggers = match &collection.sql_table {
            // A dropped collection is hidden under a system name, and SQL does not know it.
            Some(_) if is_system(&collection.name) => false,
            Some(table) => {
                let has_columns = table.defines_table() || !table.checks.is_empty();
                let is_referenced = !table.referenced_by.is_empty();
                // Only the interpreter finds the partition of a row, and its parent's triggers.
                let is_routed = table.partitioning.is_some() || table.partition_of.is_some();
                if has_columns && (is_referenced || is_routed || operation != RowOperation::Delete)
                {
                    return true;
                }
                !table.triggers.is_empty()
            }
            // A SQL table can have a foreign key to a storage object or bucket.
            None if operation == RowOperation::Delete
                && [OBJECTS_COLLECTION, BUCKETS_COLLECTION].contains(&collection.name.as_str())
                && self
                    .sql()
                    .table(collection.id)
                    .is_some_and(|it| !it.referenced_by().is_empty()) =>
            {
                return true;
            }
            None => {
                [USERS.name, SESSIONS.name, OBJECTS_COLLECTION].contains(&collection.name.as_str())
                    && self.sql_definitions().is_some_and(|all| !all.service_triggers.is_empty())
            }
        };
        let fires_on = |operation| self.sql().has_triggers(collection.id, operation);
        // Inserting a user can also fire update triggers, because confirming the new user counts as
        // an update.
        let may_confirm = || operation == RowOperation::Insert && collection.name == USERS.name;
        // `auth.identities` and `auth.mfa_factors` are stored in the user's document, so any write
        // to it can fire their triggers.
        let has_identity_or_factor_triggers = || {
            collection.name == USERS.name
                && self.sql().list_user_views_with_triggers().next().is_some()
        };
        has_triggers
            && (fires_on(operation)
                || has_identity_or_factor_triggers()
                || (may_confirm() && fires_on(RowOperation::Update)))
    }

    /// The collection called `name`.
    pub fn get(&self, name: &str) -> Option<&Arc<Collection>> {
        self.collections.get(name).map(|entry| &entry.collection)
    }

    /// All collections, by name; system collections (their names begin with `_`) too.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Collection>> {
        self.collections.values().map(|entry| &entry.collection)
    }

    /// The collections that have `property`, by name.
    pub fn list_with(
        &self,
        property: CollectionProperty,
    ) -> impl Iterator<Item = &Arc<Collection>> {
        self.by_property[property as usize].values()
    }

    /// The number of collections that have `property`.
    pub(crate) fn count_with(&self, property: CollectionProperty) -> usize {
        self.by_property[property as usize].len()
    }

    /// The restores that are running.
    pub(crate) fn list_restores(&self) -> impl Iterator<Item = &CollectionRestore> {
        self.list_with(CollectionProperty::Restoring).filter_map(|found| found.restore())
    }

    /// All collections, by ID.
    pub fn collections_by_id(&self) -> &CollectionsById {
        &self.by_id
    }

    /// The collections of this catalog that `other` lacks or does not share, by ID. Their records
    /// can still be equal.
    pub(crate) fn list_unshared<'c>(
        &'c self,
        other: &'c Self,
    ) -> impl Iterator<Item = &'c Arc<Collection>> {
        let ids = self.by_id.list_differences(&other.by_id, Arc::ptr_eq);
        ids.into_iter().filter_map(|id| self.by_id.get(id))
    }

    /// The collections of this catalog that are dropped or different in `later`, by ID.
    pub(crate) fn list_redefined<'c>(
        &'c self,
        later: &'c Self,
    ) -> impl Iterator<Item = &'c Arc<Collection>> {
        self.list_unshared(later).filter(|before| later.by_id(before.id) != Some(before))
    }

    /// The number of collections.
    pub fn len(&self) -> usize {
        self.collections.len()
    }

    /// True when there is none.
    pub fn is_empty(&self) -> bool {
        self.collections.is_empty()
    }

    /// The collection of this id.
    pub(crate) fn by_id(&self, id: u32) -> Option<&Arc<Collection>> {
        self.by_id.get(&id)
    }

    /// The dropped collection that had this name at `revision`, if a snapshot still needs it.
    pub(crate) fn dropped_at(&self, name: &str, revision: u64) -> Option<&Arc<Collection>> {
        let had_name = |collection: &&Arc<Collection>| {
            let dropped = collection.dropped().filter(|dropped| dropped.name == name);
            dropped.is_some_and(|dropped| {
                (collection.created_revision..=dropped.revision).contains(&revision)
                    && !collection.was_absent(revision)
            })
        };
        self.list_with(CollectionProperty::Dropped).find(had_name)
    }

    /// Returns `revision` or, if it is unsettled, the last revision before its mark.
    pub(crate) fn settled_revision(&self, collection: u32, revision: u64) -> u64 {
        self.marks.settled_revision(collection, revision)
    }

    /// Returns the column changes to apply when reading older rows of a collection.
    #[inline]
    pub(crate) fn column_changes(&self, collection: u32) -> &[ColumnChange] {
        self.column_changes.get(&collection).map_or(&[], |changes| changes)
    }

    /// Converts a stored document version to the collection's current columns.
    #[inline]
    pub(crate) fn upgrade_record(
        &self,
        collection: u32,
        mut record: Option<DocumentRecord>,
    ) -> Result<Option<DocumentRecord>, Error> {
        if let Some(record) = &mut record {
            column_changes::upgrade_record(self.column_changes(collection), record)?;
        }
        Ok(record)
    }

    /// A copy of the catalog that reads the rows of `collection` with the columns that they had at
    /// `revision`. The collection's indexes and policies still refer to its current columns.
    pub(crate) fn with_columns_at(&self, collection: u32, revision: u64) -> Self {
        let earlier = self.column_changes(collection).iter().filter(|it| it.revision <= revision);
        let mut catalog = self.clone();
        catalog.column_changes.insert(collection, earlier.cloned().collect());
        catalog
    }

    /// Whether a restore is writing to a collection.
    pub(crate) fn is_restoring(&self, collection: u32) -> bool {
        self.marks.is_restoring(collection)
    }

    /// The indexes of a collection, whatever their state.
    pub(crate) fn indexes(&self, collection: u32) -> &[Arc<CompiledIndex>] {
        self.indexes.get(&collection).map_or(&[], |indexes| &*indexes.all)
    }

    /// The fields that the indexes of a collection need.
    pub(crate) fn indexed_members(&self, collection: u32) -> Option<&MemberNames> {
        self.indexes.get(&collection).map(|indexes| &*indexes.members)
    }

    /// The first index that is being built in an unmarked collection, and that collection.
    pub(crate) fn building(&self) -> Option<(u32, &Arc<CompiledIndex>)> {
        let ids = self.list_with(CollectionProperty::UnfinishedIndex).map(|it| it.id);
        let all = ids.flat_map(|id| self.indexes(id).iter().map(move |index| (id, index)));
        // No user waits for a conversion, so it yields to other builds and to schema checks.
        all.filter(|(id, index)| index.is_building() && self.marks().find_open(*id).is_none())
            .min_by_key(|(id, index)| (index.definition.is_conversion, *id))
            .filter(|(_, it)| !it.definition.is_conversion || self.unchecked_schema().is_none())
    }

    /// References to a collection: the referring collections and their indexes.
    pub(crate) fn referrers(&self, target: u32) -> &[(u32, Arc<CompiledIndex>)] {
        self.referrers.get(&target).map_or(&[], |referrers| referrers)
    }

    /// True when there is any reference.
    pub(crate) fn has_references(&self) -> bool {
        !self.referrers.is_empty()
    }

    /// Removes the foreign keys that `collection` defines from `referrers`. Its indexes must still
    /// be those with which they were added.
    fn remove_referrers(&mut self, collection: u32) {
        let Some(indexes) = self.indexes.get(&collection) else { return };
        for reference in indexes.all.iter().filter_map(|index| index.reference()) {
            let Some(referrers) = self.referrers.get_mut(&reference.collection_id) else {
                continue;
            };
            Arc::make_mut(referrers).retain(|(referrer, _)| *referrer != collection);
            if referrers.is_empty() {
                self.referrers.remove(&reference.collection_id);
            }
        }
    }

    /// Adds the foreign keys that `collection` defines to `referrers`.
    fn add_referrers(&mut self, collection: u32) {
        let Some(indexes) = self.indexes.get(&collection) else { return };
        for index in indexes.all.iter() {
            let Some(reference) = index.reference() else { continue };
            let referrers = Arc::make_mut(self.referrers.get_or_default(reference.collection_id));
            referrers.push((collection, index.clone()));
            // Sort deterministically, because this determines the order of a command's effects.
            referrers.sort_by_key(|(referrer, index)| (*referrer, index.definition.id));
        }
    }

    /// Schemas of a collection, if it has any.
    pub(crate) fn schemas(&self, collection: u32) -> Option<&SchemaVersions> {
        self.schemas.get(&collection)
    }

    /// Policies of a collection, if it has any.
    pub(crate) fn policies(&self, collection: u32) -> Option<&Arc<CollectionPolicies>> {
        self.policies.get(&collection)
    }

    /// The default fields of new documents in a collection.
    pub(crate) fn defaults(&self, collection: u32) -> Option<&Arc<Value>> {
        self.defaults.get(&collection)
    }

    /// The first JSON Schema that existing documents have yet to be validated against, and its
    /// collection's ID.
    pub(crate) fn unchecked_schema(&self) -> Option<(u32, &Arc<Schema>)> {
        self.list_with(CollectionProperty::UncheckedSchema)
            .filter(|it| self.marks().find_open(it.id).is_none())
            .filter_map(|it| Some((it.id, self.schemas(it.id)?.schema_awaiting_validation()?)))
            .min_by_key(|(id, _)| *id)
    }

    /// Adds or replaces a collection.
    ///
    /// # Errors
    /// When an index of it is damaged.
    pub(crate) fn insert(&mut self, collection: Collection) -> Result<(), Error> {
        self.insert_decoded(collection, None)
    }

    fn insert_decoded(
        &mut self,
        collection: Collection,
        record: Option<Box<[u8]>>,
    ) -> Result<(), Error> {
        // Reuse compiled indexes, because one command can change a collection many times.
        let known = self.indexes(collection.id);
        let columns = list_sql_columns(&collection);
        let has_same_columns =
            || self.by_id(collection.id).is_some_and(|it| list_sql_columns(it) == columns);
        let compile = |definition: &aerodb_proto::Index| {
            // Filters and the order of numbers depend on the types of the columns.
            let known = known.iter().find(|known| {
                known.definition == *definition
                    && (known.fits_columns(columns) || has_same_columns())
            });
            let new = || {
                CompiledIndex::compile(definition.clone())
                    .map(|index| Arc::new(index.with_number_order(columns)))
            };
            known.map_or_else(new, |known| Ok(known.clone()))
        };
        let all: Arc<[Arc<CompiledIndex>]> =
            collection.indexes.iter().map(compile).collect::<Result<_, _>>()?;
        self.remove_referrers(collection.id);
        match all.is_empty() {
            true => drop(self.indexes.remove(&collection.id)),
            false => {
                let mut members = MemberNames::default();
                all.iter().for_each(|index| members.extend(&index.members));
                self.indexes
                    .insert(collection.id, CollectionIndexes { all, members: Arc::new(members) });
            }
        }
        // The foreign keys of a dropped collection are not enforced, except while it is being
        // restored, so that their targets are not deleted meanwhile.
        if collection.dropped().is_none() || collection.restore().is_some() {
            self.add_referrers(collection.id);
        }
        match SchemaVersions::from_collection(&collection, self.schemas.get(&collection.id)) {
            Some(schemas) => drop(self.schemas.insert(collection.id, schemas)),
            None => drop(self.schemas.remove(&collection.id)),
        }
        let has_same_policies = self.get(&collection.name).is_some_and(|former| {
            (former.id, &former.policies, &former.date_times)
                == (collection.id, &collection.policies, &collection.date_times)
                && list_sql_columns(former) == list_sql_columns(&collection)
                && former.schema == collection.schema
        });
        match collection.policies.is_empty() {
            true => drop(self.policies.remove(&collection.id)),
            false if has_same_policies => {}
            false => {
                let former = self.policies.get(&collection.id).cloned().unwrap_or_default();
                let policies = former.parse_reusing(&collection.policies)?;
                self.policies.insert(collection.id, Arc::new(policies.in_collection(&collection)));
            }
        }
        match &collection.defaults {
            None => drop(self.defaults.remove(&collection.id)),
            Some(defaults) => {
                let defaults = json::parse(&defaults.json, &json::STORED);
                let defaults = defaults.map_err(|e| Error::malformed("defaults", e))?;
                self.defaults.insert(collection.id, Arc::new(defaults));
            }
        }
        if let Some(former) = self.by_id.get(&collection.id) {
            self.partitions.remove(former);
        }
        self.partitions.add(&collection);
        self.marks.set_restores(&collection);
        let changes = collection.column_changes.iter().filter(|it| column_changes::alters_rows(it));
        let changes: Arc<[ColumnChange]> = changes.cloned().collect();
        if changes.is_empty() {
            self.column_changes.remove(&collection.id);
        } else {
            self.column_changes.insert(collection.id, changes);
        }
        let collection = Arc::new(collection);
        let name = Arc::<str>::from(collection.name.as_str());
        for property in CollectionProperty::ALL {
            let applies = property.applies(&collection, self.indexes(collection.id));
            let listed = applies.then(|| collection.clone());
            self.by_property[property as usize].set(name.clone(), listed);
        }
        let entry = Arc::new(CatalogEntry { collection: collection.clone(), record });
        // If another collection had this name, remove it from `by_id`, unless it is already listed
        // there under a new name.
        if let Some(former) = self.collections.insert(name, entry)
            && self.by_id.get(&former.collection.id).is_some_and(|it| it.name == collection.name)
        {
            self.by_id.remove(&former.collection.id);
            self.sql.note_removal(former.collection.id);
            if former.collection.id != collection.id {
                self.partitions.remove(&former.collection);
            }
        }
        self.sql.note_change(collection.id);
        self.forget_derived(&collection.name);
        self.by_id.insert(collection.id, collection);
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if let Some(entry) = self.collections.remove(name) {
            let collection = &entry.collection;
            self.by_id.remove(&collection.id);
            self.partitions.remove(collection);
            self.remove_referrers(collection.id);
            self.indexes.remove(&collection.id);
            self.schemas.remove(&collection.id);
            self.policies.remove(&collection.id);
            self.defaults.remove(&collection.id);
            self.marks.remove_restores(collection.id);
            self.column_changes.remove(&collection.id);
            for listed in &mut self.by_property {
                listed.remove(name);
            }
            self.sql.note_removal(collection.id);
            self.forget_derived(name);
        }
    }
}
