//! The in-memory catalog: every collection's record at one revision, with its compiled indexes,
//! schemas, policies and references (foreign keys).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use aerodb_proto::{Collection, ColumnChange, SqlDefinitions, StateMeta};
use aerodb_sql::RowOperation;
use prost::Message;

use crate::catalog::credential::{SESSIONS, USERS};
use crate::catalog::marks::RevisionMarks;
use crate::catalog::policy::CollectionPolicies;
use crate::catalog::schema::Schema;
use crate::catalog::schema::versions::SchemaVersions;
use crate::catalog::sql::{
    BUCKETS_COLLECTION, CompiledSchema, OBJECTS_COLLECTION, SQL_COLLECTION, SchemaCache, SqlSchema,
};
use crate::catalog::{column_changes, index_replacements};
use crate::document::date_time::InCollection;
use crate::document::index::CompiledIndex;
use crate::document::json::{self, MemberNames, Value};
use crate::document::order::list_sql_columns;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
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

/// The collections by name. Immutable: a change makes a new one.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The revision of the last change.
    pub revision: u64,
    collections: BTreeMap<Arc<str>, Arc<CatalogEntry>>,
    /// The same collections, by ID.
    by_id: BTreeMap<u32, Arc<Collection>>,
    /// The indexes of each collection that has some, by the collection's id.
    indexes: BTreeMap<u32, CollectionIndexes>,
    /// The JSON Schemas of each collection that has some, by the collection's id.
    schemas: BTreeMap<u32, SchemaVersions>,
    /// The policies of each collection that has some, by the collection's id.
    policies: BTreeMap<u32, Arc<CollectionPolicies>>,
    /// The default fields of each collection that has some, by the collection's ID.
    defaults: BTreeMap<u32, Arc<Value>>,
    /// The references (foreign keys) to each collection, by its ID: the referring collection and
    /// the index that defines the reference.
    referrers: BTreeMap<u32, Vec<(u32, Arc<CompiledIndex>)>>,
    marks: RevisionMarks,
    /// The added, renamed and dropped columns that must be applied when older rows are read, by the
    /// collection's ID.
    column_changes: BTreeMap<u32, Arc<[ColumnChange]>>,
    sql: SchemaCache,
    /// The result of [`Self::awaits_access_conversion`], which every request of a client needs.
    awaits_access_conversion: OnceLock<bool>,
}

/// One version of a collection, which all catalogs share until it changes.
#[derive(Debug)]
struct CatalogEntry {
    collection: Arc<Collection>,
    /// The bytes that it was decoded from, if it was read from storage.
    record: Option<Box<[u8]>>,
    /// The parts from which its SQL table is compiled.
    sql_inputs: OnceLock<Option<Arc<Collection>>>,
    has_current_indexes: OnceLock<bool>,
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
        let entries = self.collections.values();
        let mut outdated: BTreeMap<_, _> = entries.map(|it| (it.collection.id, it)).collect();
        let mut changed: Vec<Box<[u8]>> = Vec::new();
        let (from, to) = keys::collections();
        let mut scan = snapshot.scan(META, &from, &to, false);
        while let Some((key, value)) = scan.next()? {
            if let Some(id) = key.last_chunk().copied().map(u32::from_be_bytes)
                && outdated.get(&id).is_some_and(|known| known.record.as_deref() == Some(value))
            {
                outdated.remove(&id);
            } else {
                changed.push(value.into());
            }
        }
        let mut catalog = Self { revision, ..self.clone() };
        // Collections can swap their names, so all removals come first.
        for entry in outdated.values() {
            catalog.remove(&entry.collection.name);
        }
        for record in changed {
            let collection =
                Collection::decode(&*record).map_err(|e| Error::malformed("a collection", e))?;
            catalog.insert_decoded(collection, Some(record))?;
        }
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
        let inputs = self.collections.values().filter_map(|entry| {
            entry.sql_inputs.get_or_init(|| self.sql.share_inputs(&entry.collection)).clone()
        });
        self.sql.load(inputs, || self.sql_definitions())
    }

    /// The collections in which an index may have to be replaced.
    pub(crate) fn list_rebuild_candidates(&self) -> impl Iterator<Item = &Arc<Collection>> {
        self.collections.values().filter_map(|entry| {
            let check = || index_replacements::has_current_indexes(&entry.collection);
            (!entry.has_current_indexes.get_or_init(check)).then_some(&entry.collection)
        })
    }

    /// The stored SQL definitions that belong to no collection.
    pub fn sql_definitions(&self) -> Option<&SqlDefinitions> {
        self.get(SQL_COLLECTION)?.sql_definitions.as_deref()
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
                if has_columns && (is_referenced || operation != RowOperation::Delete) {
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
        self.iter().find(had_name)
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
        let all = self
            .indexes
            .iter()
            .flat_map(|(&id, indexes)| indexes.all.iter().map(move |index| (id, index)));
        // No user waits for a conversion, so it yields to other builds and to schema checks.
        all.filter(|(id, index)| index.is_building() && self.marks().find_open(*id).is_none())
            .min_by_key(|(_, index)| index.definition.is_conversion)
            .filter(|(_, it)| !it.definition.is_conversion || self.unchecked_schema().is_none())
    }

    /// References to a collection: the referring collections and their indexes.
    pub(crate) fn referrers(&self, target: u32) -> &[(u32, Arc<CompiledIndex>)] {
        self.referrers.get(&target).map_or(&[], Vec::as_slice)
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
            referrers.retain(|(referrer, _)| *referrer != collection);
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
            let referrers = self.referrers.entry(reference.collection_id).or_default();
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
        self.schemas
            .iter()
            .filter(|(id, _)| self.marks().find_open(**id).is_none())
            .find_map(|(&id, schemas)| Some((id, schemas.schema_awaiting_validation()?)))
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
            // The meaning of a filter depends on the types of the columns.
            let known = known.iter().find(|known| {
                known.definition == *definition && (known.filter.is_none() || has_same_columns())
            });
            let new = || {
                CompiledIndex::compile(definition.clone()).map(|mut index| {
                    index.filter = index.filter.take().map(|filter| filter.with_nan_order(columns));
                    Arc::new(index)
                })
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
        self.marks.set_restores(&collection);
        let changes = collection.column_changes.iter().filter(|it| column_changes::alters_rows(it));
        let changes: Arc<[ColumnChange]> = changes.cloned().collect();
        if changes.is_empty() {
            self.column_changes.remove(&collection.id);
        } else {
            self.column_changes.insert(collection.id, changes);
        }
        let collection = Arc::new(collection);
        let entry = Arc::new(CatalogEntry {
            collection: collection.clone(),
            record,
            sql_inputs: OnceLock::new(),
            has_current_indexes: OnceLock::new(),
        });
        // If another collection had this name, remove it from `by_id`, unless it is already listed
        // there under a new name.
        if let Some(former) = self.collections.insert(collection.name.as_str().into(), entry)
            && self.by_id.get(&former.collection.id).is_some_and(|it| it.name == collection.name)
        {
            self.by_id.remove(&former.collection.id);
        }
        self.by_id.insert(collection.id, collection);
        self.sql = self.sql.create_successor();
        self.awaits_access_conversion.take();
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if let Some(entry) = self.collections.remove(name) {
            let collection = &entry.collection;
            self.by_id.remove(&collection.id);
            self.remove_referrers(collection.id);
            self.indexes.remove(&collection.id);
            self.schemas.remove(&collection.id);
            self.policies.remove(&collection.id);
            self.defaults.remove(&collection.id);
            self.marks.remove_restores(collection.id);
            self.column_changes.remove(&collection.id);
            self.sql = self.sql.create_successor();
            self.awaits_access_conversion.take();
        }
    }
}
