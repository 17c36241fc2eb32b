//! What SQL owns in a collection. From feature level 10, the table's record states it. For a record
//! that has not been [upgraded](super::upgrade) yet, the importer infers it.

use std::collections::BTreeMap;

use aerodb_ddl::{
    DefinitionPlan, InferredOwners, StoredCatalog, StoredCollection, decode_translation,
    infer_policy_owners,
};
use aerodb_engine::StateView;
use aerodb_proto::{NativeTable, Policy, SqlTranslation};

use super::super::policies::find_collection;
use super::errors::convert_error;
use super::stored;
use aerodb_api_http::error::Problem;

/// The collection whose policies `storage.objects` has.
pub(in crate::routes::admin) const OBJECTS: &str = "_objects";

fn find_record(view: &StateView, collection: &str) -> Option<Box<SqlTranslation>> {
    if collection == OBJECTS {
        view.sql_definitions().file_translation
    } else {
        view.collection(collection)?.sql_table.as_ref()?.translation.clone()
    }
}

/// What SQL owns in `collection`, if that is recorded.
pub(super) fn read_recorded(view: &StateView, collection: &str) -> Option<NativeTable> {
    find_record(view, collection).map(|it| decode_translation(collection, &it))
}

/// The further policies that SQL may own in a collection whose translation is `derived`. There are
/// none if its ownership is recorded.
pub(super) fn infer_unrecorded(
    view: &StateView,
    collection: &str,
    derived: &[Policy],
) -> Result<InferredOwners, Problem> {
    let live = find_collection(view, collection)?;
    let is_derived = |policy: &Policy| derived.contains(policy);
    if live.policies.iter().all(is_derived) || find_record(view, collection).is_some() {
        return Ok(InferredOwners::default());
    }
    let table = live.sql_table.as_deref().map(|table| StoredCollection {
        name: live.name.clone(),
        table: Some(table.clone()),
        has_integer_ids: live.integer_ids,
    });
    let catalog = StoredCatalog {
        definitions: view.sql_definitions(),
        collections: table.into_iter().map(Into::into).collect(),
        ..StoredCatalog::default()
    };
    infer_policy_owners(&catalog, collection, derived, &live.policies)
        .map_err(|error| convert_error(&error))
}

/// The policies that SQL owns in a collection whose translation is `derived`. Those that an earlier
/// release has added to it have only their names.
fn list_owned_policies(
    view: &StateView,
    collection: &str,
    derived: &[Policy],
) -> Result<Vec<Policy>, Problem> {
    let InferredOwners { former, contested, .. } = infer_unrecorded(view, collection, derived)?;
    let former = former.into_iter().map(|name| Policy { name, ..Policy::default() });
    Ok(derived.iter().filter(|it| !contested.contains(&it.name)).cloned().chain(former).collect())
}

/// Those of the `live` policies that SQL does not own.
pub(super) fn list_native_policies(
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

/// Whether `plan` changes the native policies of files. Before the upgrade, it can also drop a SQL
/// policy that only an earlier release has translated to any.
pub(super) fn changes_file_policies(
    view: &StateView,
    plan: &DefinitionPlan,
) -> Result<bool, Problem> {
    let derived = &plan.file_policies_before;
    if *derived != plan.file_policies_after {
        return Ok(true);
    }
    let Some(definitions) = &plan.definitions else { return Ok(false) };
    let former = infer_unrecorded(view, OBJECTS, derived)?.former;
    if former.is_empty() {
        return Ok(false);
    }
    let wanted = StoredCatalog { definitions: definitions.clone(), ..StoredCatalog::default() };
    let live = find_collection(view, OBJECTS)?;
    let remaining = infer_policy_owners(&wanted, OBJECTS, derived, &live.policies);
    Ok(remaining.map_err(|error| convert_error(&error))?.former != former)
}

/// What SQL owns in each collection of `view`, whose definitions are `catalog`. Use it only to
/// separate that from what the native API has added.
pub(in crate::routes::admin) fn list_owned(
    view: &StateView,
    catalog: &StoredCatalog,
) -> Result<BTreeMap<String, NativeTable>, Problem> {
    let mut tables = stored::read_translations(catalog)?;
    for (name, table) in &mut tables {
        table.policies = list_owned_policies(view, name, &table.policies)?;
    }
    Ok(tables)
}
