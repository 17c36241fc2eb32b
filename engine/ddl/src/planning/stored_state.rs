//! Loads the stored SQL definitions for the planner, together with their *derivation*: the compiled
//! catalog, and the translation of each table into a collection with indexes and policies.
//!
//! Deriving a large schema is slow, so [`PlannerCache`] keeps the last results, and the next load
//! derives only the tables that a change affects. A table's *record* is the `SqlTableSchema` that
//! is stored with its collection.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aerodb_engine::CollectionsById;
use aerodb_proto::{FEATURE_LEVEL_12, SqlTableSchema};
use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;

use super::loaded_model::{AccessRules, LoadedModel};
use super::stored_collections::CollectionConverter;
use super::{DefinitionError, StoredCatalog, StoredCollections};
use crate::commands::dependencies::SharedDependencies;
use crate::commands::reader::DefinitionReader;
use crate::derivation::{CatalogDerivation, ModelCompilation};
use crate::model::DefinitionModel;

/// How many catalogs stay cached. The steps of a migration are planned once to check them, and then
/// again to run them.
const LOADED_CATALOGS_MAX: usize = 8;

/// Caches the latest derivations, so that the next one can be incremental. Clones share the cache.
/// It affects only speed, never the result of a plan.
#[derive(Clone, Default)]
pub struct PlannerCache(Arc<Mutex<CachedDerivations>>);

/// The cached input and result of one call of [`StoredState::load`].
struct LoadedCatalog {
    records: LoadedModel,
    /// See [`StoredCatalog::user_roles`].
    user_roles: BTreeSet<String>,
    derivation: Arc<CatalogDerivation>,
    /// The tables that fail [`is_record_current`].
    outdated: BTreeSet<FullName>,
    /// The tables whose entries are still in the shared record.
    unconverted: SharedMap<FullName, ()>,
    /// The result of the last plan that started from this catalog.
    planned: Mutex<Option<Arc<CatalogDerivation>>>,
}

impl LoadedCatalog {
    /// Decodes and derives what differs from `earlier`.
    fn new(stored: &StoredCatalog, earlier: Option<&Self>) -> Result<Self, DefinitionError> {
        let records =
            LoadedModel::new(stored, AccessRules::Converted, earlier.map(|it| &it.records))?;
        // The new catalog is most likely the result of the last plan.
        let base =
            earlier.map(|it| it.lock_planned().clone().unwrap_or_else(|| it.derivation.clone()));
        let base_compilation = base.as_ref().map(|it| &*it.compilation);
        let compilation = ModelCompilation::new(records.model.clone(), base_compilation, None);
        let derivation = Arc::new(CatalogDerivation::new(Arc::new(compilation), base.as_deref()));
        let mut outdated = BTreeSet::new();
        let mut unconverted = SharedMap::default();
        // With an earlier result, only the tables that were outdated or have changed need a look.
        if let Some(earlier) = earlier {
            outdated.clone_from(&earlier.outdated);
            unconverted.clone_from(&earlier.unconverted);
            let difference = stored.collections.compare_with_earlier(&earlier.records.collections);
            outdated.extend(difference.added.iter().filter_map(|it| it.find_table_key()));
            let tables = &earlier.derivation.tables;
            outdated.extend(
                derivation.tables.list_differences(tables, Arc::ptr_eq).into_iter().cloned(),
            );
        } else {
            outdated.extend(derivation.tables.keys().cloned());
        }
        for key in &outdated {
            let record =
                derivation.tables.get(key).and_then(|it| stored.find_record(&it.collection.name));
            unconverted
                .set(key.clone(), record.is_some_and(|it| it.access.is_none()).then_some(()));
        }
        outdated.retain(|key| !is_record_current(stored, &derivation, key));
        let user_roles = stored.user_roles.clone();
        Ok(Self {
            records,
            user_roles,
            derivation,
            outdated,
            unconverted,
            planned: Mutex::default(),
        })
    }

    fn has_records_of(&self, stored: &StoredCatalog) -> bool {
        self.records.collections == stored.collections
            && self.records.definitions == stored.definitions
            && self.user_roles == stored.user_roles
    }

    fn lock_planned(&self) -> MutexGuard<'_, Option<Arc<CatalogDerivation>>> {
        self.planned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
struct CachedDerivations {
    converter: CollectionConverter,
    /// The most recently used catalog comes first.
    loaded: Vec<Arc<LoadedCatalog>>,
    dependencies: SharedDependencies,
}

impl PlannerCache {
    fn lock(&self) -> MutexGuard<'_, CachedDerivations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Converts the user collections among the engine's `collections` into the planner's form. A
    /// collection that has not changed since the previous call reuses its conversion.
    pub fn convert_collections(&self, collections: &CollectionsById) -> StoredCollections {
        self.lock().converter.convert(collections)
    }
}

impl fmt::Debug for PlannerCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlannerCache").finish_non_exhaustive()
    }
}

/// A stored catalog with its derivation, which is the starting point of a plan.
pub(crate) struct StoredState<'s> {
    pub(crate) stored: &'s StoredCatalog,
    pub(crate) derivation: Arc<CatalogDerivation>,
    loaded: Arc<LoadedCatalog>,
}

impl<'s> StoredState<'s> {
    /// Decodes and derives `stored`, reusing as much of the cached result as possible.
    pub(crate) fn load(stored: &'s StoredCatalog) -> Result<Self, DefinitionError> {
        let recent = stored.cache.lock().loaded.clone();
        let loaded = match recent.iter().find(|it| it.has_records_of(stored)) {
            Some(known) => known.clone(),
            None => Arc::new(LoadedCatalog::new(stored, recent.first().map(Arc::as_ref))?),
        };
        let mut cached = stored.cache.lock();
        cached.loaded.retain(|other| !Arc::ptr_eq(other, &loaded));
        cached.loaded.insert(0, loaded.clone());
        cached.loaded.truncate(LOADED_CATALOGS_MAX);
        Ok(Self { stored, derivation: loaded.derivation.clone(), loaded })
    }

    /// The tables whose records the next plan writes again.
    pub(super) fn outdated(&self) -> &BTreeSet<FullName> {
        &self.loaded.outdated
    }

    /// Whether each object that a plan writes has a record with all of its own entries.
    pub(super) fn has_separate_records(&self) -> bool {
        self.stored.feature_level >= FEATURE_LEVEL_12
    }

    /// The tables whose entries are in the shared record, ordered by name.
    pub(super) fn list_unconverted(&self) -> impl Iterator<Item = &FullName> {
        self.loaded.unconverted.keys()
    }

    /// Keeps the result of a plan, which is likely to be planned again or stored next.
    pub(super) fn keep_planned(&self, derivation: Arc<CatalogDerivation>) {
        *self.loaded.lock_planned() = Some(derivation);
    }

    /// The kept derivation, if it is that of `model`.
    pub(super) fn find_planned(&self, model: &DefinitionModel) -> Option<Arc<CatalogDerivation>> {
        self.loaded.lock_planned().clone().filter(|planned| planned.model == *model)
    }

    pub(crate) fn find_record(&self, collection: &str) -> Option<&'s SqlTableSchema> {
        self.stored.find_record(collection)
    }

    /// Returns a reader that applies DDL statements to a copy of these definitions.
    pub(crate) fn start_reader(&self) -> DefinitionReader {
        let mut reader = DefinitionReader::new(self.model.clone());
        reader.earlier = Some(self.derivation.clone());
        reader.compiled = Some(self.compiled.clone());
        reader.dependencies = self.stored.cache.lock().dependencies.clone();
        reader.zone = self.stored.zone.clone();
        reader.settings = self.stored.settings.clone();
        reader.initial_grants = self.stored.initial_grants;
        reader.author = self.stored.author.clone();
        reader.connection_login = self.stored.connection_login.clone();
        reader.unapplied = self.stored.unapplied;
        reader.has_native_policies = self.stored.has_native_policies;
        reader.feature_level = self.stored.feature_level;
        reader
    }
}

impl Deref for StoredState<'_> {
    type Target = CatalogDerivation;

    fn deref(&self) -> &CatalogDerivation {
        &self.derivation
    }
}

impl StoredCatalog {
    fn find_record(&self, collection: &str) -> Option<&SqlTableSchema> {
        self.collections.get(collection)?.table.as_ref()
    }

    /// Whether a plan for one of the two catalogs is valid for the other.
    pub fn has_same_definitions(&self, other: &Self) -> bool {
        self.collections == other.collections && self.definitions == other.definitions
    }
}

/// Whether the stored record of the table `key` is the one derived from its definition, or there is
/// no such table. It is not while a migration has added a temporary column, or after a restore has
/// brought back an older record.
fn is_record_current(
    stored: &StoredCatalog,
    derivation: &CatalogDerivation,
    key: &FullName,
) -> bool {
    let Some(table) = derivation.tables.get(key) else { return true };
    let both = stored.find_record(&table.collection.name).zip(table.collection.sql_table.as_ref());
    both.is_some_and(|(stored, derived)| {
        stored.columns == derived.columns
            && stored.checks == derived.checks
            && stored.foreign_keys == derived.foreign_keys
            && stored.referenced_by == derived.referenced_by
            && stored.service_denials == derived.service_denials
            && stored.access.as_deref().is_none_or(|it| *it == derivation.describe_access(key))
    })
}
