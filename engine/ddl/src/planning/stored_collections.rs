//! The user collections as the planner sees them, and their conversion from the engine's catalog.

use std::sync::Arc;

use aerodb_engine::CollectionsById;
use aerodb_proto::SqlTableSchema;
use aerodb_sql::base::SharedMap;

use crate::model::CopyOnWrite;

/// A user collection.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredCollection {
    /// Its name.
    pub name: String,
    /// What SQL adds to it.
    pub table: Option<SqlTableSchema>,
    /// Whether its IDs are integers.
    pub has_integer_ids: bool,
}

type SharedCollection = CopyOnWrite<StoredCollection>;

/// User collections, ordered by name. Clones share those that neither has changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredCollections(SharedMap<String, SharedCollection>);

/// The collections that differ between two catalogs. A changed collection has its old version in
/// `removed` and its new version in `added`.
pub(super) struct CatalogDifference<'c> {
    pub(super) removed: Vec<&'c StoredCollection>,
    pub(super) added: Vec<&'c StoredCollection>,
}

impl StoredCollections {
    /// The collection called `name`.
    pub fn get(&self, name: &str) -> Option<&SharedCollection> {
        self.0.get(name)
    }

    /// The record of the collection `name`, for changing it.
    pub fn edit_table(&mut self, name: &str) -> Option<&mut Option<SqlTableSchema>> {
        self.0.get_mut(name).map(|collection| &mut collection.table)
    }

    /// All collections.
    pub fn iter(&self) -> impl Iterator<Item = &SharedCollection> {
        self.0.values()
    }

    /// All collections, for changing anything but their names.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut SharedCollection> {
        self.0.values_mut()
    }

    /// Adds `collection`, or replaces the one with its name.
    pub fn insert(&mut self, collection: SharedCollection) {
        self.0.insert(collection.name.clone(), collection);
    }

    /// Removes the collection called `name`.
    pub fn remove(&mut self, name: &str) -> Option<SharedCollection> {
        self.0.remove(name)
    }

    /// Removes the collections that fail `is_kept`.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&SharedCollection) -> bool) {
        self.0.retain(|_, collection| is_kept(collection));
    }

    pub(super) fn compare_with_earlier<'c>(&'c self, earlier: &'c Self) -> CatalogDifference<'c> {
        let mut difference = CatalogDifference { removed: Vec::new(), added: Vec::new() };
        for name in self.0.list_differences(&earlier.0, PartialEq::eq) {
            difference.removed.extend(earlier.get(name).map(|collection| &**collection));
            difference.added.extend(self.get(name).map(|collection| &**collection));
        }
        difference
    }
}

impl Extend<SharedCollection> for StoredCollections {
    fn extend<I: IntoIterator<Item = SharedCollection>>(&mut self, collections: I) {
        collections.into_iter().for_each(|collection| self.insert(collection));
    }
}

impl FromIterator<SharedCollection> for StoredCollections {
    fn from_iter<I: IntoIterator<Item = SharedCollection>>(collections: I) -> Self {
        let mut all = Self::default();
        all.extend(collections);
        all
    }
}

/// Converts the engine's collections, and keeps the result for the next version of its catalog.
#[derive(Default)]
pub(super) struct CollectionConverter {
    sources: CollectionsById,
    converted: StoredCollections,
}

impl CollectionConverter {
    /// The user collections among `sources`.
    pub(super) fn convert(&mut self, sources: &CollectionsById) -> StoredCollections {
        let mut converted = self.converted.clone();
        let ids = self.sources.list_differences(sources, Arc::ptr_eq);
        // Collections can swap their names, so all removals come first.
        for former in ids.iter().filter_map(|id| self.sources.get(*id)) {
            converted.remove(&former.name);
        }
        for source in ids.iter().filter_map(|id| sources.get(*id)) {
            if source.name.starts_with('_') {
                continue;
            }
            // Most changes of a collection, such as the progress of a build, do not concern SQL.
            let known = self.converted.get(&source.name).filter(|known| {
                known.table.as_ref() == source.sql_table.as_deref()
                    && known.has_integer_ids == source.integer_ids
            });
            converted.insert(known.cloned().unwrap_or_else(|| {
                CopyOnWrite::from(StoredCollection {
                    name: source.name.clone(),
                    table: source.sql_table.as_deref().cloned(),
                    has_integer_ids: source.integer_ids,
                })
            }));
        }
        *self = Self { sources: sources.clone(), converted: converted.clone() };
        converted
    }
}
