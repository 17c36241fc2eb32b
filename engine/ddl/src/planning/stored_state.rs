//! Loads the stored SQL definitions for the planner, together with their *derivation*: the compiled
//! catalog, and the translation of each table into a collection with indexes and policies.
//!
//! Deriving a large schema is slow, so [`PlannerCache`] keeps the last results, and the next load
//! derives only the tables that a change affects. A table's *record* is the `SqlTableSchema` that
//! is stored with its collection.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use aerodb_proto::{Collection, SqlDefinitions, SqlTableSchema};
use aerodb_sql::FullName;

use super::access_conversion::convert_stored;
use super::load::{has_independent_records, load_similar, load_stored};
use super::{DefinitionError, StoredCatalog, StoredCollection};
use crate::commands::dependencies::SharedDependencies;
use crate::commands::reader::DefinitionReader;
use crate::derivation::{CatalogDerivation, ModelCompilation, list_different_keys};
use crate::model::{CopyOnWrite, DefinitionModel};

/// How many catalogs stay cached. The steps of a migration are planned once to check them, and then
/// again to run them.
const LOADED_CATALOGS_MAX: usize = 8;

/// Caches the latest derivations, so that the next one can be incremental. Clones share the cache.
/// It affects only speed, never the result of a plan.
#[derive(Clone, Default)]
pub struct PlannerCache(Arc<Mutex<CachedDerivations>>);

/// The cached input and result of one call of [`StoredState::load`].
pub(super) struct LoadedCatalog {
    /// A copy with an empty cache. Sharing the cache would create a cycle of `Arc`s.
    pub(super) stored: StoredCatalog,
    pub(super) derivation: Arc<CatalogDerivation>,
    outdated: BTreeSet<FullName>,
    /// The total length of the `source` of all collections.
    source_bytes: usize,
    /// The result of [`has_independent_records`].
    is_independent: bool,
    /// The result of [`CatalogDerivation::remove_table_entries`] for the shared record.
    shared_record: Arc<OnceLock<Option<SqlDefinitions>>>,
    /// The result of the last plan that started from this catalog.
    planned: Mutex<Option<Arc<CatalogDerivation>>>,
}

impl LoadedCatalog {
    /// Decodes and derives what differs from `earlier`.
    fn new(
        stored: &StoredCatalog,
        source_bytes: usize,
        earlier: Option<&Self>,
    ) -> Result<Self, DefinitionError> {
        let difference = earlier.map(|earlier| CatalogDifference::find(earlier, stored));
        // The conversion changes the model, so that it no longer follows from each record alone.
        let is_converted = stored.awaits_access_conversion();
        let similar = difference.iter().find(|it| it.earlier.is_independent && !is_converted);
        let similar = similar.map(|difference| load_similar(stored, difference)).transpose()?;
        let (model, is_independent) = match similar {
            Some(model) if has_independent_records(stored, &model) => (model, true),
            _ => {
                let mut model = load_stored(stored)?;
                if is_converted {
                    convert_stored(&mut model, &stored.user_roles);
                }
                let is_independent = !is_converted && has_independent_records(stored, &model);
                (model, is_independent)
            }
        };
        // The new catalog is most likely the result of the last plan.
        let base =
            earlier.map(|it| it.lock_planned().clone().unwrap_or_else(|| it.derivation.clone()));
        let compilation =
            ModelCompilation::new(model, base.as_ref().map(|it| &*it.compilation), None);
        let derivation = Arc::new(CatalogDerivation::new(Arc::new(compilation), base.as_deref()));
        let alike = earlier.filter(|it| {
            it.stored.definitions == stored.definitions
                && derivation.has_same_entries(&it.derivation)
        });
        Ok(Self {
            stored: StoredCatalog { cache: PlannerCache::default(), ..stored.clone() },
            outdated: list_outdated(stored, &derivation, difference.as_ref()),
            derivation,
            source_bytes,
            is_independent,
            shared_record: alike.map(|it| it.shared_record.clone()).unwrap_or_default(),
            planned: Mutex::default(),
        })
    }

    /// Whether it has the records of `stored`, in any order.
    fn has_records_of(&self, stored: &StoredCatalog) -> bool {
        self.stored.definitions == stored.definitions
            && self.stored.user_roles == stored.user_roles
            && {
                let CatalogDifference { removed, added, .. } =
                    CatalogDifference::find(self, stored);
                removed.is_empty() && added.is_empty()
            }
    }

    fn lock_planned(&self) -> MutexGuard<'_, Option<Arc<CatalogDerivation>>> {
        self.planned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The collections that differ from the `earlier` catalog. A changed collection has its old version
/// in `removed` and its new version in `added`.
pub(super) struct CatalogDifference<'c> {
    pub(super) earlier: &'c LoadedCatalog,
    pub(super) removed: Vec<&'c StoredCollection>,
    pub(super) added: Vec<&'c StoredCollection>,
}

impl<'c> CatalogDifference<'c> {
    fn find(earlier: &'c LoadedCatalog, stored: &'c StoredCatalog) -> Self {
        // Most collections are shared and in the same order. Only the others are compared by name.
        let mut before = BTreeMap::new();
        let mut after = BTreeMap::new();
        let mut unmatched = stored.collections.as_slice();
        for old in &earlier.stored.collections {
            if let [new, rest @ ..] = unmatched {
                if old.is_shared_with(new) {
                    unmatched = rest;
                    continue;
                }
                if old.name == new.name {
                    unmatched = rest;
                    after.insert(&new.name, new);
                }
            }
            before.insert(&old.name, old);
        }
        after.extend(unmatched.iter().map(|new| (&new.name, new)));
        let mut difference = Self { earlier, removed: Vec::new(), added: Vec::new() };
        for name in list_different_keys(&before, &after) {
            difference.removed.extend(before.get(name).map(|&collection| &**collection));
            difference.added.extend(after.get(name).map(|&collection| &**collection));
        }
        difference
    }
}

#[derive(Default)]
struct CachedDerivations {
    /// The engine's collections that were converted last, with their results.
    converted: Vec<(Arc<Collection>, CopyOnWrite<StoredCollection>)>,
    /// Likewise for the collection that holds the shared record.
    converted_shared: Option<(Arc<Collection>, CopyOnWrite<SqlDefinitions>)>,
    /// The most recently used catalog comes first.
    loaded: Vec<Arc<LoadedCatalog>>,
    dependencies: SharedDependencies,
}

impl PlannerCache {
    fn lock(&self) -> MutexGuard<'_, CachedDerivations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Converts the engine's `collections`, which must be sorted by name, into the planner's form.
    /// A collection that has not changed since the previous call reuses its conversion.
    pub fn convert_collections(
        &self,
        collections: Vec<Arc<Collection>>,
    ) -> Vec<CopyOnWrite<StoredCollection>> {
        let mut cached = self.lock();
        let mut previous_entries = std::mem::take(&mut cached.converted).into_iter().peekable();
        for collection in collections {
            // Both lists are sorted, so entries with smaller names can no longer match.
            while previous_entries.next_if(|(source, _)| source.name < collection.name).is_some() {}
            let converted =
                match previous_entries.next_if(|(source, _)| Arc::ptr_eq(source, &collection)) {
                    Some((_, converted)) => converted,
                    None => CopyOnWrite::from(StoredCollection {
                        name: collection.name.clone(),
                        table: collection.sql_table.as_deref().cloned(),
                        has_integer_ids: collection.integer_ids,
                    }),
                };
            cached.converted.push((collection, converted));
        }
        cached.converted.iter().map(|(_, converted)| converted.clone()).collect()
    }

    /// Like [`Self::convert_collections`], for the system collection that holds the shared record.
    pub fn convert_definitions(&self, holder: Arc<Collection>) -> CopyOnWrite<SqlDefinitions> {
        let mut cached = self.lock();
        let converted = match cached.converted_shared.take() {
            Some((source, converted)) if Arc::ptr_eq(&source, &holder) => converted,
            _ => holder.sql_definitions.as_deref().cloned().unwrap_or_default().into(),
        };
        cached.converted_shared = Some((holder, converted.clone()));
        converted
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
        let records = stored.collections.iter().filter_map(|collection| collection.table.as_ref());
        let source_bytes: usize = records.map(|record| record.source.len()).sum();
        let recent = stored.cache.lock().loaded.clone();
        let known =
            recent.iter().find(|it| it.source_bytes == source_bytes && it.has_records_of(stored));
        let loaded = match known {
            Some(known) => known.clone(),
            None => {
                Arc::new(LoadedCatalog::new(stored, source_bytes, recent.first().map(Arc::as_ref))?)
            }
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

    /// The total length of the `source` of all collections.
    pub(super) fn source_bytes(&self) -> usize {
        self.loaded.source_bytes
    }

    /// Keeps the result of a plan, which is likely to be planned again or stored next.
    pub(super) fn keep_planned(&self, derivation: Arc<CatalogDerivation>) {
        *self.loaded.lock_planned() = Some(derivation);
    }

    /// The kept derivation, if it is that of `model`.
    pub(super) fn find_planned(&self, model: &DefinitionModel) -> Option<Arc<CatalogDerivation>> {
        self.loaded.lock_planned().clone().filter(|planned| planned.model == *model)
    }

    /// Whether the stored shared record certainly equals `record` plus the entries of `wanted`.
    pub(super) fn keeps_shared_record(
        &self,
        wanted: &CatalogDerivation,
        record: &SqlDefinitions,
    ) -> bool {
        let remove_entries = || self.remove_table_entries(&self.stored.definitions);
        record.functions == self.stored.definitions.functions
            && wanted.has_same_entries(&self.derivation)
            && self.loaded.shared_record.get_or_init(remove_entries).as_ref() == Some(record)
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
        self.collections.iter().find(|it| it.name == collection)?.table.as_ref()
    }

    /// Whether a plan for one of the two catalogs is valid for the other.
    pub fn has_same_definitions(&self, other: &Self) -> bool {
        self.collections == other.collections && self.definitions == other.definitions
    }
}

/// Returns the tables whose stored record differs from the one derived from their definition. This
/// happens when a migration adds a temporary column, or a restore brings back an older record.
fn list_outdated(
    stored: &StoredCatalog,
    derivation: &CatalogDerivation,
    earlier: Option<&CatalogDifference<'_>>,
) -> BTreeSet<FullName> {
    // With an earlier result, only the tables that were outdated or have changed are candidates.
    let mut keys = BTreeSet::new();
    if let Some(CatalogDifference { earlier, added, .. }) = earlier {
        keys.clone_from(&earlier.outdated);
        keys.extend(added.iter().filter_map(|collection| collection.find_table_key()));
        keys.extend(derivation.list_unshared(&earlier.derivation).map(|(key, _)| key.clone()));
    } else {
        keys.extend(derivation.tables.keys().cloned());
    }

    let is_current = |derived: &Collection| {
        let both = stored.find_record(&derived.name).zip(derived.sql_table.as_ref());
        both.is_some_and(|(stored, derived)| {
            stored.columns == derived.columns
                && stored.checks == derived.checks
                && stored.foreign_keys == derived.foreign_keys
                && stored.referenced_by == derived.referenced_by
                && stored.service_denials == derived.service_denials
        })
    };
    keys.retain(|key| derivation.tables.get(key).is_some_and(|it| !is_current(&it.collection)));
    keys
}
