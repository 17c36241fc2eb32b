//! The collections from which the planner compiles the interpreter's catalog.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::Collection;

use super::CatalogDerivation;
use super::differences::{TableDifferences, join_maps};
use super::names::hash_bytes;
use super::records::{describe_definitions, describe_native, describe_table};
use crate::model::{DefinitionModel, ModelTable};
use crate::syntax::names::ObjectKey;

/// Views and the tables of services have higher IDs.
const ID_RANGE: u32 = 1 << 24;

/// The tables in the order of `model`, followed by the native collections.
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
    separate_ids(&mut collections);
    collections
}

impl CatalogDerivation {
    /// Whether its compiled form is also that of `model`, as after a plan has been stored.
    pub(crate) fn has_compiled(&self, model: &DefinitionModel) -> bool {
        let Some(differences) = TableDifferences::find(&self.model, model) else { return false };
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
        id_name: match &table.primary_key[..] {
            [name] if name != "id" => name.clone(),
            _ => String::new(),
        },
        sql_table: Some(Box::new(describe_table(model, key, table))),
        ..Collection::default()
    })
}

/// A table is compiled again when its ID changes, so the ID does not depend on its position.
fn choose_id(collection: &str) -> u32 {
    1 + hash_bytes(collection.bytes()) % ID_RANGE
}

fn separate_ids(collections: &mut [Arc<Collection>]) {
    let mut taken = BTreeSet::new();
    for collection in collections {
        while !taken.insert(collection.id) {
            Arc::make_mut(collection).id += 1;
        }
    }
}
