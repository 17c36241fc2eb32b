//! Describes the model's tables as collections, from which the SQL interpreter's catalog is
//! compiled. The planner needs that catalog to check definitions before they are stored, so these
//! collections exist only in memory and have made-up IDs.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::Collection;

use super::CatalogDerivation;
use super::differences::{TableDifferences, join_maps};
use super::names::hash_bytes;
use super::records::{describe_definitions, describe_native, describe_table};
use crate::model::{DefinitionModel, ModelTable};
use crate::syntax::names::ObjectKey;

/// The number of IDs for collections. Views and built-in tables have higher ones.
const ID_RANGE: u32 = 1 << 24;

/// The tables in the order of `model`, followed by the collections that SQL did not create.
/// Unchanged tables reuse their description from `earlier`.
pub(crate) fn list_collections(
    model: &DefinitionModel,
    earlier: Option<&CatalogDerivation>,
) -> Vec<Arc<Collection>> {
    let mut collections = Vec::new();
    if let Some(earlier) = earlier
        && let Some(differences) = TableDifferences::find(&earlier.model, model)
    {
        for (key, table, known) in join_maps(&model.tables, &earlier.tables) {
            collections.push(match known {
                Some(known) if !differences.stale.contains(key) => known.collection.clone(),
                _ => describe_collection(model, key, table),
            });
        }
    } else {
        collections
            .extend(model.tables.iter().map(|(key, it)| describe_collection(model, key, it)));
    }
    for (name, has_integer_ids) in &model.native_collections {
        collections.push(Arc::new(Collection {
            id: choose_id(name),
            name: name.clone(),
            integer_ids: *has_integer_ids,
            sql_table: describe_native(model, name).map(Box::new),
            ..Collection::default()
        }));
    }
    resolve_id_collisions(&mut collections);
    collections
}

impl CatalogDerivation {
    /// Whether compiling `model` would give the catalog that this derivation already has.
    pub(crate) fn has_compiled(&self, model: &DefinitionModel) -> bool {
        let Some(differences) = TableDifferences::find(&self.model, model) else { return false };
        // `stale` has the tables that the change may affect. Check whether it really does.
        let is_same = |key: &ObjectKey| {
            let wanted = model.tables.get(key).map(|table| describe_collection(model, key, table));
            wanted.as_ref() == self.tables.get(key).map(|known| &known.collection)
        };
        let mut native = model.native_collections.keys();
        differences.stale.into_iter().all(is_same)
            && native.all(|name| describe_native(model, name) == describe_native(&self.model, name))
            && describe_definitions(model) == describe_definitions(&self.model)
    }
}

pub(super) fn describe_collection(
    model: &DefinitionModel,
    key: &ObjectKey,
    table: &ModelTable,
) -> Arc<Collection> {
    let name = table.name_collection(key);
    Arc::new(Collection {
        id: choose_id(&name),
        name,
        integer_ids: model.find_integer_id(table).is_some(),
        // A single-column primary key is the document ID. An empty name stands for `id`.
        id_name: match &table.primary_key[..] {
            [name] if name != "id" => name.clone(),
            _ => String::new(),
        },
        sql_table: Some(Box::new(describe_table(model, key, table))),
        ..Collection::default()
    })
}

/// Hashes the name. Numbering by position would shift IDs whenever a table is added, and a table
/// whose ID changes must be compiled again.
fn choose_id(collection: &str) -> u32 {
    1 + hash_bytes(collection.bytes()) % ID_RANGE
}

/// Resolves hash collisions by taking the next free ID.
fn resolve_id_collisions(collections: &mut [Arc<Collection>]) {
    let mut taken = BTreeSet::new();
    for collection in collections {
        while !taken.insert(collection.id) {
            Arc::make_mut(collection).id += 1;
        }
    }
}
