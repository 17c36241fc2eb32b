//! Determines which of a collection's policies and indexes SQL *owns*, meaning that they were
//! generated from SQL definitions. DDL must preserve the others, which the native API created.
//!
//! The generated objects are the table's *translation*. It is stored with the table. Until a table
//! from an earlier release is upgraded, ownership is inferred instead.

use std::collections::BTreeMap;

use aerodb_api_core::catalog_change::policies::find_collection;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{
    DefinitionPlan, InferredOwners, StoredCatalog, StoredCollection, decode_translation,
    infer_policy_owners,
};
use aerodb_engine::StateView;
use aerodb_proto::{NativeTable, Policy, SqlTranslation};

use super::stored;
use crate::base::errors::convert_error;

/// The collection whose policies `storage.objects` has.
pub const OBJECTS: &str = "_objects";

fn find_record(view: &StateView, collection: &str) -> Option<Box<SqlTranslation>> {
    if collection == OBJECTS {
        view.sql_definitions().file_translation.clone()
    } else {
        view.collection(collection)?.sql_table.as_ref()?.translation.clone()
    }
}

/// Returns the stored translation of `collection`, if it has one.
pub(crate) fn read_recorded(view: &StateView, collection: &str) -> Option<NativeTable> {
    find_record(view, collection).map(|it| decode_translation(collection, &it))
}

/// Infers which policies an earlier release generated for `collection`, besides the policies
/// `derived` by this one. The result is empty if the translation is stored.
pub(crate) fn infer_unrecorded(
    view: &StateView,
    collection: &str,
    derived: &[Policy],
) -> Result<InferredOwners, Problem> {
    let live = find_collection(view, collection)?;
    let is_derived = |policy: &Policy| derived.contains(policy);
    if live.policies.iter().all(is_derived) || find_record(view, collection).is_some() {
        return Ok(InferredOwners::default());
    }

    // The inference needs only this table and the definitions outside tables.
    let table = live.sql_table.as_deref().map(|table| StoredCollection {
        name: live.name.clone(),
        table: Some(table.clone()),
        has_integer_ids: live.integer_ids,
    });
    let catalog = StoredCatalog {
        definitions: view.sql_definitions().into(),
        collections: table.into_iter().map(Into::into).collect(),
        ..StoredCatalog::default()
    };
    infer_policy_owners(&catalog, collection, derived, &live.policies)
        .map_err(|error| convert_error(&error))
}

/// Lists the policies that SQL owns: the `derived` ones, and those that an earlier release
/// generated. Of the latter, only the names are set.
fn list_owned_policies(
    view: &StateView,
    collection: &str,
    derived: &[Policy],
) -> Result<Vec<Policy>, Problem> {
    // `former` names the policies of the earlier release. `contested` names users' policies that
    // have the same name as a derived one, and which SQL therefore does not own.
    let InferredOwners { former, contested, .. } = infer_unrecorded(view, collection, derived)?;
    let former = former.into_iter().map(|name| Policy { name, ..Policy::default() });
    Ok(derived.iter().filter(|it| !contested.contains(&it.name)).cloned().chain(former).collect())
}

/// Returns the `live` policies that SQL does not own.
pub(crate) fn list_native_policies(
    view: &StateView,
    collection: &str,
    live: &[Policy],
    derived: &[Policy],
) -> Result<Vec<Policy>, Problem> {
    let owned = list_owned_policies(view, collection, derived)?;
    Ok(live
        .iter()
        .filter(|policy| owned.iter().all(|it| it.name != policy.name))
        .cloned()
        .collect())
}

/// Whether `plan` changes the enforced policies of `storage.objects`. That includes dropping a SQL
/// policy whose only translation comes from an earlier release.
pub(crate) fn changes_file_policies(
    view: &StateView,
    plan: &DefinitionPlan,
) -> Result<bool, Problem> {
    let derived = &plan.file_policies_before;
    if *derived != plan.file_policies_after {
        return Ok(true);
    }

    // This release derives the same policies before and after the plan. Check whether each policy
    // of an earlier release still has a SQL definition afterwards.
    let Some(definitions) = &plan.definitions else { return Ok(false) };
    let former = infer_unrecorded(view, OBJECTS, derived)?.former;
    if former.is_empty() {
        return Ok(false);
    }
    let wanted =
        StoredCatalog { definitions: definitions.clone().into(), ..StoredCatalog::default() };
    let live = find_collection(view, OBJECTS)?;
    let remaining = infer_policy_owners(&wanted, OBJECTS, derived, &live.policies);
    Ok(remaining.map_err(|error| convert_error(&error))?.former != former)
}

/// Returns the objects that SQL owns, by collection. Some policies have only their names, so use
/// the result only to tell them from those of the native API.
pub fn list_owned(
    view: &StateView,
    catalog: &StoredCatalog,
) -> Result<BTreeMap<String, NativeTable>, Problem> {
    let mut tables = stored::read_translations(catalog)?;
    for (name, table) in &mut tables {
        table.policies = list_owned_policies(view, name, &table.policies)?;
    }
    Ok(tables)
}
