//! Compiles a catalog's SQL schema on first use, and carries it over to later catalogs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use aerodb_proto::{Collection, Index, IndexState, Schema, SqlDefinitions};
use aerodb_sql::base::SharedMap;
use aerodb_sql::{SqlResult, SystemCatalog, contain_panics};
use parking_lot::Mutex;

use super::system::{CatalogSources, find_provider};
use super::{BUCKETS_COLLECTION, OBJECTS_COLLECTION, SchemaChange, SqlSchema};
use crate::catalog::credential::{SESSIONS, USERS};
use crate::catalog::policy::OwnerRole;
use crate::catalog::{CollectionsById, is_system};

/// A schema and what it was compiled from.
pub(crate) struct CompiledSchema {
    /// The results of [`extract_inputs`].
    inputs: CollectionsById,
    definitions: Arc<SqlDefinitions>,
    pub(crate) schema: Arc<SqlSchema>,
    system: OnceLock<SqlResult<Arc<dyn SystemCatalog>>>,
    /// The results of [`Self::load_role`].
    roles: Mutex<BTreeMap<String, Arc<OwnerRole>>>,
}

impl CompiledSchema {
    fn new(inputs: CollectionsById, definitions: Arc<SqlDefinitions>, schema: SqlSchema) -> Self {
        Self {
            inputs,
            definitions,
            schema: Arc::new(schema),
            system: OnceLock::new(),
            roles: Mutex::default(),
        }
    }

    fn compile(inputs: CollectionsById, definitions: &Arc<SqlDefinitions>) -> Self {
        let collections: Vec<_> = inputs.values().cloned().collect();
        let schema = SqlSchema::compile(&collections, definitions, None);
        Self::new(inputs, definitions.clone(), schema)
    }

    /// Compiles what differs from this schema, or returns it if nothing does. The leader's pending
    /// catalog and the applied one thus share their schema, and the plans that are cached in it.
    fn update(
        self: &Arc<Self>,
        wanted: &CollectionsById,
        definitions: &Arc<SqlDefinitions>,
    ) -> Arc<Self> {
        let mut inputs = self.inputs.clone();
        let mut change = SchemaChange::default();
        for &id in self.inputs.list_differences(wanted, is_same_input) {
            inputs.set(id, wanted.get(&id).cloned());
            change.removed.push(id);
            change.added.extend(wanted.get(&id).cloned());
        }
        if !Arc::ptr_eq(&self.definitions, definitions) && self.definitions != *definitions {
            change.definitions = Some(definitions);
        } else if change.removed.is_empty() {
            return self.clone();
        }
        let schema = self.schema.update(&change, None);
        Arc::new(Self::new(inputs, definitions.clone(), schema))
    }

    /// The content of `pg_catalog`. Like the schema, it is built once, at its first use.
    pub(crate) fn open_system_catalog(&self) -> SqlResult<Arc<dyn SystemCatalog>> {
        let describe = || contain_panics(|| find_provider()?.describe(&self.list_sources()));
        self.system.get_or_init(describe).clone()
    }

    /// The rights of the custom role `name`, which must exist. They are derived at their first use.
    pub(crate) fn load_role(&self, name: &str) -> SqlResult<Arc<OwnerRole>> {
        if let Some(known) = self.roles.lock().get(name) {
            return Ok(known.clone());
        }
        let derived =
            contain_panics(|| find_provider()?.describe_role(&self.list_sources(), name))?;
        let role = Arc::new(OwnerRole::new(derived));
        self.roles.lock().insert(name.to_owned(), role.clone());
        Ok(role)
    }

    fn list_sources(&self) -> CatalogSources<'_> {
        CatalogSources {
            collections: &self.inputs,
            definitions: &self.definitions,
            schema: &self.schema,
        }
    }
}

/// The SQL schema of one catalog.
#[derive(Clone, Default)]
pub(crate) struct SchemaCache {
    current: OnceLock<Arc<CompiledSchema>>,
    /// The inputs of the last ancestor of this catalog that was compiled.
    earlier_inputs: CollectionsById,
    /// The IDs of the collections that have changed since then.
    changed: SharedMap<u32, ()>,
    /// The most recent compilation, shared by all versions of the catalog.
    latest: Arc<Mutex<Option<Arc<CompiledSchema>>>>,
}

impl SchemaCache {
    /// Records that the collection `id` was created or changed.
    pub(crate) fn note_change(&mut self, id: u32) {
        self.discard_current();
        self.changed.insert(id, ());
    }

    /// Records that the collection `id` was removed.
    pub(crate) fn note_removal(&mut self, id: u32) {
        self.discard_current();
        self.changed.remove(&id);
        self.earlier_inputs.remove(&id);
    }

    /// Records that the definitions outside collections have changed.
    pub(crate) fn discard_current(&mut self) {
        if let Some(compiled) = self.current.take() {
            self.earlier_inputs = compiled.inputs.clone();
            self.changed = SharedMap::default();
        }
    }

    /// The schema of `collections` and `definitions`, which must be those of this cache's catalog.
    pub(crate) fn load<'c>(
        &self,
        collections: &CollectionsById,
        definitions: impl FnOnce() -> Option<&'c Arc<SqlDefinitions>>,
    ) -> &Arc<CompiledSchema> {
        self.current.get_or_init(|| {
            let mut inputs = self.earlier_inputs.clone();
            for id in self.changed.keys() {
                inputs
                    .set(*id, collections.get(id).and_then(|it| extract_inputs(it)).map(Arc::new));
            }
            let empty = Arc::default();
            let definitions = definitions().unwrap_or(&empty);
            let mut latest = self.latest.lock();
            let compiled = match &*latest {
                Some(latest) => latest.update(&inputs, definitions),
                None => Arc::new(CompiledSchema::compile(inputs, definitions)),
            };
            latest.insert(compiled).clone()
        })
    }
}

impl fmt::Debug for SchemaCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SchemaCache").finish_non_exhaustive()
    }
}

/// Copies only the parts of a collection that compilation reads, for use as the cache key. A change
/// to policies, settings or index build progress thus keeps the compiled schema and its plans.
fn extract_inputs(collection: &Collection) -> Option<Collection> {
    let name = collection.name.as_str();
    let inputs = [
        USERS.name,
        SESSIONS.name,
        OBJECTS_COLLECTION,
        BUCKETS_COLLECTION,
        super::SQL_NOTIFICATIONS.name,
    ];
    if is_system(name) && !inputs.contains(&name) {
        return None;
    }
    let indexes = collection.indexes.iter().filter(|index| index.state() != IndexState::Failed);
    let indexes = indexes.map(|index| Index {
        id: index.id,
        name: index.name.clone(),
        fields: index.fields.clone(),
        unique: index.unique,
        filter: index.filter.clone(),
        reference: index.reference.clone(),
        replaces: index.replaces,
        ..Index::default()
    });
    let schema = collection.schema.as_ref().filter(|_| !collection.date_time_fields().is_empty());
    let schema = schema.map(|schema| {
        let (json, validation) = (schema.json.clone(), schema.validation);
        Box::new(Schema { json, validation, ..Schema::default() })
    });
    Some(Collection {
        id: collection.id,
        name: name.to_owned(),
        indexes: indexes.collect(),
        schema,
        integer_ids: collection.integer_ids,
        date_times: collection.date_times.clone(),
        id_name: collection.id_name.clone(),
        sql_table: collection.sql_table.clone(),
        ..Collection::default()
    })
}

/// Most inputs are shared, and need no comparison of their content.
pub(super) fn is_same_input(left: &Arc<Collection>, right: &Arc<Collection>) -> bool {
    Arc::ptr_eq(left, right) || left == right
}
