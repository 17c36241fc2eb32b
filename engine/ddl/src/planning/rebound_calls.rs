//! Finds the stored calls that resolve to a different function after the upgrade to feature level
//! 10, so that the upgrade can report them. Such a call is *rebound*.
//!
//! Suppose that an app defines its own `public.lower`. Below level 10, `public.lower(name)` still
//! called the built-in `lower`. From level 10, it calls the app's function.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{QualifiedName, list_built_in_signatures};

use super::ownership::OBJECTS;
use crate::derivation::CatalogDerivation;

/// Returns a description of each rebound call, grouped by the collection of the table whose
/// definition contains the call. Calls outside tables, such as in functions, are listed under
/// `_objects`, the collection whose upgrade also covers the shared definitions.
pub(super) fn list_rebound(derivation: &CatalogDerivation) -> BTreeMap<String, BTreeSet<String>> {
    let conflicting_functions = list_conflicting_functions(derivation);
    let mut calls_by_collection = BTreeMap::<_, BTreeSet<_>>::new();
    if conflicting_functions.is_empty() {
        return calls_by_collection;
    }

    for definition in derivation.model.list_definitions(|_, _| true) {
        let table = derivation.tables.get(&definition.parent);
        let collection = table.map_or(OBJECTS, |table| &table.collection.name);
        for call in definition.collect_facts().calls.intersection(&conflicting_functions) {
            let description = format!("{call}() in {}", definition.describe());
            calls_by_collection.entry(collection.to_owned()).or_default().insert(description);
        }
    }
    calls_by_collection
}

/// Returns the app's functions that a built-in function of the same name used to hide.
fn list_conflicting_functions(derivation: &CatalogDerivation) -> BTreeSet<QualifiedName> {
    // A user's function always took precedence over an extension's, except for `uuid_generate_v4`.
    let built_in_names: BTreeSet<_> = list_built_in_signatures()
        .into_iter()
        .filter(|function| function.schema == "pg_catalog" || function.name == "uuid_generate_v4")
        .map(|function| function.name)
        .collect();

    let mut conflicting = BTreeSet::new();
    for function in derivation.compiled.catalog().functions() {
        let (schema, name) = function.name();
        if built_in_names.contains(name) {
            conflicting
                .insert(QualifiedName { schema: Some(schema.to_owned()), name: name.to_owned() });
        }
    }
    conflicting
}
