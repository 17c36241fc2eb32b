//! The collections from which the planner compiles the interpreter's catalog.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::Collection;

use super::CatalogDerivation;
use super::differences::TableDifferences;
use super::names::hash_bytes;
use super::records::{describe_native, describe_table};
use crate::model::{DefinitionModel, ModelTable};
use crate::syntax::names::ObjectKey;

/// Views and the tables of services have higher IDs.
const ID_RANGE: u32 = 1 << 24;

/// The tables in the order of `model`, followed by the native collections.
pub(crate) fn list_collections(
    model: &DefinitionModel,
    earlier: Option<&CatalogDerivation>,
) -> Vec<Arc<Collection>> {
    let differences = earlier.and_then(|earlier| TableDifferences::find(&earlier.model, model));
    let find_current = |key: &ObjectKey| {
        if differences.as_ref()?.stale.contains(key) {
            return None;
        }
        Some(earlier?.tables.get(key)?.collection.clone())
    };
    let mut collections = Vec::new();
    for (key, table) in &model.tables {
        let describe = || Arc::new(describe_collection(model, key, table));
        collections.push(find_current(key).unwrap_or_else(describe));
    }
    for (name, has_integer_ids) in &model.native_collections {
        collections.push(Arc::new(Collection {
            name: name.clone(),
            integer_ids: *has_integer_ids,
            sql_table: describe_native(model, name).map(Box::new),
            ..Collection::default()
        }));
    }
    assign_ids(&mut collections);
    collections
}

fn describe_collection(model: &DefinitionModel, key: &ObjectKey, table: &ModelTable) -> Collection {
    Collection {
        name: model.name_collection(key),
        integer_ids: model.find_integer_id(table).is_some(),
        id_name: match &table.primary_key[..] {
            [name] if name != "id" => name.clone(),
            _ => String::new(),
        },
        sql_table: Some(Box::new(describe_table(model, key, table))),
        ..Collection::default()
    }
}

/// A table is compiled again when its ID changes, so the ID does not depend on its position.
fn assign_ids(collections: &mut [Arc<Collection>]) {
    let mut taken = BTreeSet::new();
    for collection in collections {
        let mut id = 1 + hash_bytes(collection.name.bytes()) % ID_RANGE;
        while !taken.insert(id) {
            id += 1;
        }
        if collection.id != id {
            Arc::make_mut(collection).id = id;
        }
    }
}
