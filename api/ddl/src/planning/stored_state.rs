//! Loads the stored definitions with their derivation.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aerodb_proto::SqlTableSchema;

use super::load::{LoadedCatalog, load_similar};
use super::{DefinitionError, StoredCatalog};
use crate::commands::reader::DefinitionReader;
use crate::derivation::CatalogDerivation;

/// The planner's latest derivations, from which the next one starts. Clones share them. They save
/// work, and never change a result.
#[derive(Clone, Default)]
pub struct PlannerCache(Arc<Mutex<CachedDerivations>>);

#[derive(Clone, Default)]
struct CachedDerivations {
    /// The catalog that was loaded last. Its own cache is empty, so that there is no cycle.
    loaded: Option<(Arc<StoredCatalog>, Arc<CatalogDerivation>)>,
    /// The result of the last load or plan.
    latest: Option<Arc<CatalogDerivation>>,
}

impl PlannerCache {
    fn lock(&self) -> MutexGuard<'_, CachedDerivations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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

/// The stored definitions in each of their forms.
pub(crate) struct StoredState<'s> {
    pub(crate) stored: &'s StoredCatalog,
    pub(crate) derivation: Arc<CatalogDerivation>,
}

impl<'s> StoredState<'s> {
    pub(crate) fn load(stored: &'s StoredCatalog) -> Result<Self, DefinitionError> {
        let CachedDerivations { loaded, latest } = stored.cache.lock().clone();
        if let Some((known, derivation)) = &loaded
            && is_same_catalog(known, stored)
        {
            return Ok(Self { stored, derivation: derivation.clone() });
        }
        let earlier =
            loaded.as_ref().map(|(stored, it)| LoadedCatalog { stored, model: &it.model });
        let mut reader = DefinitionReader::new(load_similar(stored, earlier)?);
        reader.earlier = latest;
        let derivation = Arc::new(reader.into_derivation()?);
        let known = Arc::new(StoredCatalog { cache: PlannerCache::default(), ..stored.clone() });
        *stored.cache.lock() = CachedDerivations {
            loaded: Some((known, derivation.clone())),
            latest: Some(derivation.clone()),
        };
        Ok(Self { stored, derivation })
    }

    pub(crate) fn find_record(&self, collection: &str) -> Option<&'s SqlTableSchema> {
        self.stored.collections.iter().find(|it| it.name == collection)?.table.as_ref()
    }

    /// A reader that changes a copy of these definitions.
    pub(crate) fn start_reader(&self) -> DefinitionReader {
        let mut reader = DefinitionReader::new(self.model.clone());
        reader.earlier = Some(self.derivation.clone());
        reader.compiled = Some(self.compiled.clone());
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
        let compiled = self.compile()?.clone();
        Ok(CatalogDerivation::new(self.model, compiled, self.earlier.as_deref()))
    }
}

fn is_same_catalog(left: &StoredCatalog, right: &StoredCatalog) -> bool {
    left.is_below_level_9 == right.is_below_level_9
        && left.is_below_level_10 == right.is_below_level_10
        && left.collections == right.collections
        && left.definitions == right.definitions
}
