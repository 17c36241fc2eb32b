//! Loads the stored SQL definitions for the planner, together with their *derivation*: the compiled
//! catalog, and the translation of each table into a collection with indexes and policies.
//!
//! Deriving a large schema is slow, so [`PlannerCache`] keeps the last result, and the next load
//! derives only the tables that a change affects. A table's *record* is the `SqlTableSchema` that
//! is stored with its collection.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aerodb_proto::{Collection, SqlTableSchema};

use super::load::{load_similar, load_stored};
use super::{DefinitionError, StoredCatalog, StoredCollection};
use crate::commands::reader::DefinitionReader;
use crate::derivation::{CatalogDerivation, list_different_keys};
use crate::model::CopyOnWrite;
use crate::syntax::names::ObjectKey;

/// Caches the latest derivations, so that the next one can be incremental. Clones share the cache.
/// It affects only speed, never the result of a plan.
#[derive(Clone, Default)]
pub struct PlannerCache(Arc<Mutex<CachedDerivations>>);

/// The cached input and result of one call of [`StoredState::load`].
pub(super) struct LoadedCatalog {
    /// A copy with an empty cache. Sharing the cache would create a cycle of `Arc`s.
    pub(super) stored: StoredCatalog,
    pub(super) derivation: Arc<CatalogDerivation>,
    outdated: BTreeSet<ObjectKey>,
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
        let index = |catalog: &'c StoredCatalog| -> BTreeMap<_, _> {
            catalog.collections.iter().map(|collection| (&collection.name, collection)).collect()
        };
        let before = index(&earlier.stored);
        let after = index(stored);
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
    /// The catalog that was loaded last.
    loaded: Option<Arc<LoadedCatalog>>,
    /// The result of the last load or plan.
    latest: Option<Arc<CatalogDerivation>>,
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

    /// Keeps the result of a plan, which is likely to be stored next.
    pub(super) fn keep_planned(&self, derivation: Arc<CatalogDerivation>) {
        self.lock().latest = Some(derivation);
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
    /// The tables whose records the next plan writes again.
    pub(super) outdated: BTreeSet<ObjectKey>,
}

impl<'s> StoredState<'s> {
    /// Decodes and derives `stored`, reusing as much of the cached result as possible.
    pub(crate) fn load(stored: &'s StoredCatalog) -> Result<Self, DefinitionError> {
        let from_loaded = |loaded: &LoadedCatalog| Self {
            stored,
            derivation: loaded.derivation.clone(),
            outdated: loaded.outdated.clone(),
        };
        let earlier = stored.cache.lock().loaded.clone();
        if let Some(earlier) = &earlier
            && earlier.stored.has_same_definitions(stored)
        {
            return Ok(from_loaded(earlier));
        }

        let difference = earlier.as_ref().map(|earlier| CatalogDifference::find(earlier, stored));
        let mut reader = DefinitionReader::new(match &difference {
            Some(difference) => load_similar(stored, difference)?,
            None => load_stored(stored)?,
        });
        reader.earlier.clone_from(&stored.cache.lock().latest);
        let derivation = Arc::new(reader.into_derivation()?);

        let loaded = Arc::new(LoadedCatalog {
            stored: StoredCatalog { cache: PlannerCache::default(), ..stored.clone() },
            outdated: list_outdated(stored, &derivation, difference.as_ref()),
            derivation: derivation.clone(),
        });
        let mut cached = stored.cache.lock();
        cached.latest = Some(derivation);
        cached.loaded = Some(loaded.clone());
        Ok(from_loaded(&loaded))
    }

    pub(crate) fn find_record(&self, collection: &str) -> Option<&'s SqlTableSchema> {
        self.stored.find_record(collection)
    }

    /// Returns a reader that applies DDL statements to a copy of these definitions.
    pub(crate) fn start_reader(&self) -> DefinitionReader {
        let mut reader = DefinitionReader::new(self.model.clone());
        reader.earlier = Some(self.derivation.clone());
        reader.compiled = Some(self.compiled.clone());
        reader.zone = self.stored.zone.clone();
        reader.is_below_level_10 = self.stored.is_below_level_10;
        reader.is_below_level_11 = self.stored.is_below_level_11;
        reader.initial_grants = self.stored.initial_grants;
        reader
    }
}

impl Deref for StoredState<'_> {
    type Target = CatalogDerivation;

    fn deref(&self) -> &CatalogDerivation {
        &self.derivation
    }
}

impl DefinitionReader {
    fn into_derivation(mut self) -> Result<CatalogDerivation, DefinitionError> {
        let compiled = match self.earlier.clone() {
            Some(earlier) if earlier.has_compiled(&self.model) => earlier.compiled.clone(),
            _ => self.compile()?.clone(),
        };
        Ok(CatalogDerivation::new(self.model, compiled, self.earlier.as_deref()))
    }
}

impl StoredCatalog {
    fn find_record(&self, collection: &str) -> Option<&SqlTableSchema> {
        self.collections.iter().find(|it| it.name == collection)?.table.as_ref()
    }

    /// Whether a plan for one of the two catalogs is valid for the other.
    pub fn has_same_definitions(&self, other: &Self) -> bool {
        self.is_below_level_9 == other.is_below_level_9
            && self.is_below_level_10 == other.is_below_level_10
            && self.is_below_level_11 == other.is_below_level_11
            && self.collections == other.collections
            && self.definitions == other.definitions
    }
}

/// Returns the tables whose stored record differs from the one derived from their definition. This
/// happens when a migration adds a temporary column, or a restore brings back an older record.
fn list_outdated(
    stored: &StoredCatalog,
    derivation: &CatalogDerivation,
    earlier: Option<&CatalogDifference<'_>>,
) -> BTreeSet<ObjectKey> {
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
