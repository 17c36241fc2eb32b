//! Finds the calls whose meaning has changed with feature level 10. Before, `public.f()` called a
//! built-in function `f`, even if the app had defined its own.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{QualifiedName, list_built_in_signatures};

use super::ownership::OBJECTS;
use crate::derivation::CatalogDerivation;

/// Describes each such call, grouped by the collection of the definition that contains it. Calls
/// outside tables, such as in functions, are listed under `_objects`.
pub(super) fn list_rebound(derivation: &CatalogDerivation) -> BTreeMap<String, BTreeSet<String>> {
    let built_in = list_built_in_signatures().into_iter();
    // A user's function always took precedence over an extension's, except for `uuid_generate_v4`.
    let built_in = built_in.filter(|it| it.schema == "pg_catalog" || it.name == "uuid_generate_v4");
    let built_in: BTreeSet<_> = built_in.map(|it| it.name).collect();
    let names = derivation.compiled.catalog().functions().map(|function| function.name());
    let namesakes: BTreeSet<_> = names
        .filter(|(_, name)| built_in.contains(*name))
        .map(|(schema, name)| QualifiedName {
            schema: Some(schema.to_owned()),
            name: name.to_owned(),
        })
        .collect();
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    if namesakes.is_empty() {
        return found;
    }
    for definition in derivation.model.list_definitions(|_, _| true) {
        let table = derivation.tables.get(&definition.parent);
        let collection = table.map_or(OBJECTS, |table| &table.collection.name);
        for call in definition.collect_facts().calls.intersection(&namesakes) {
            let description = format!("{call}() in {}", definition.describe());
            found.entry(collection.to_owned()).or_default().insert(description);
        }
    }
    found
}
