//! Compiles a catalog's SQL schema on first use, and carries it over to later catalogs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use aerodb_proto::{Collection, Index, IndexState, Schema, SqlDefinitions};
use aerodb_sql::{SqlResult, SystemCatalog, contain_panics};
use parking_lot::Mutex;

use super::system::{CatalogSources, find_provider};
use super::{BUCKETS_COLLECTION, OBJECTS_COLLECTION, SqlSchema};
use crate::catalog::credential::{SESSIONS, USERS};
use crate::catalog::is_system;
use crate::catalog::policy::OwnerRole;

/// A schema and what it was compiled from.
pub(crate) struct CompiledSchema {
    collections: Vec<Arc<Collection>>,
    definitions: Arc<SqlDefinitions>,
    pub(crate) schema: Arc<SqlSchema>,
    system: OnceLock<SqlResult<Arc<dyn SystemCatalog>>>,
    /// The results of [`Self::load_role`].
    roles: Mutex<BTreeMap<String, Arc<OwnerRole>>>,
}

impl CompiledSchema {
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
        let collections = self.collections.iter().map(Arc::as_ref);
        CatalogSources {
            collections: collections.filter(|it| !is_system(&it.name)).collect(),
            definitions: &self.definitions,
            schema: &self.schema,
        }
    }
}

/// The SQL schema of one catalog.
#[derive(Clone, Default)]
pub(crate) struct SchemaCache {
    current: OnceLock<Arc<CompiledSchema>>,
    /// The most recent compilation, shared by all versions of the catalog.
    latest: Arc<Mutex<Option<Arc<CompiledSchema>>>>,
}

impl SchemaCache {
    /// Creates the cache for the next version of the catalog. It shares the last compilation.
    pub(crate) fn create_successor(&self) -> Self {
        Self { current: OnceLock::new(), latest: self.latest.clone() }
    }

    /// The parts of `collection` that compilation reads. The leader's pending catalog and the
    /// applied one each have a copy of a collection, but get the same value from here.
    pub(crate) fn share_inputs(&self, collection: &Collection) -> Option<Arc<Collection>> {
        let inputs = extract_inputs(collection)?;
        let latest = self.latest.lock();
        let known = latest.iter().flat_map(|it| &it.collections).find(|it| it.id == inputs.id);
        Some(known.filter(|known| ***known == inputs).cloned().unwrap_or_else(|| Arc::new(inputs)))
    }

    /// The schema of `collections` and `definitions`, which must be the same for every call.
    pub(crate) fn load<'c>(
        &self,
        collections: impl Iterator<Item = Arc<Collection>>,
        definitions: impl FnOnce() -> Option<&'c SqlDefinitions>,
    ) -> &Arc<CompiledSchema> {
        self.current.get_or_init(|| {
            let collections: Vec<_> = collections.collect();
            let empty = SqlDefinitions::default();
            let definitions = definitions().unwrap_or(&empty);
            let mut latest = self.latest.lock();
            let mut replaced = None;
            if let Some(latest) = &*latest
                && latest.collections.iter().map(|it| it.id).eq(collections.iter().map(|it| it.id))
                && *latest.definitions == *definitions
            {
                let pairs = latest.collections.iter().zip(&collections);
                let changed = pairs.filter(|(old, new)| !is_same_input(old, new));
                let changed: Vec<_> = changed.map(|(_, new)| new.clone()).collect();
                if changed.is_empty() {
                    return latest.clone();
                }
                replaced =
                    latest.schema.replace_tables(&changed).zip(Some(latest.definitions.clone()));
            }
            let (schema, definitions) = replaced.unwrap_or_else(|| {
                let previous = latest.as_ref().map(|latest| &*latest.schema);
                let schema = SqlSchema::compile(&collections, definitions, previous);
                (schema, Arc::new(definitions.clone()))
            });
            let schema = Arc::new(schema);
            let compiled = CompiledSchema {
                collections,
                definitions,
                schema,
                system: OnceLock::new(),
                roles: Mutex::default(),
            };
            latest.insert(Arc::new(compiled)).clone()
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
