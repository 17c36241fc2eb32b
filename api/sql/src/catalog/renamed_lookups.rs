//! Makes the `$from` lookups of native policies follow a renamed table. The planner does that for
//! the policies that SQL defines.

use std::collections::BTreeMap;

use aerodb_api_core::catalog_change::policies::list_policy_changes;
use aerodb_api_http::error::Problem;
use aerodb_ddl::DefinitionPlan;
use aerodb_engine::StateView;
use aerodb_engine::json::{self, Value};
use aerodb_engine::policy::SYSTEM_COLLECTIONS;
use aerodb_proto::catalog_change::Change;
use aerodb_proto::{FORMER_TABLE, Policy};

use super::ownership::{OBJECTS, changes_file_policies, list_native_policies, read_recorded};

/// Returns `policies` with the `new_names` of the collections that they look up.
pub(crate) fn rename_lookups(
    mut policies: Vec<Policy>,
    new_names: &BTreeMap<String, String>,
) -> Result<Vec<Policy>, Problem> {
    if new_names.is_empty() {
        return Ok(policies);
    }
    let filters = policies.iter_mut().flat_map(|policy| [&mut policy.using, &mut policy.check]);
    for stored in filters.filter(|stored| !stored.is_empty()) {
        let mut filter = json::parse(stored, &json::STORED).map_err(Problem::internal)?;
        if replace_sources(&mut filter, new_names) {
            *stored = filter.to_bytes().into();
        }
    }
    Ok(policies)
}

/// Returns whether `value` has changed.
fn replace_sources(value: &mut Value, new_names: &BTreeMap<String, String>) -> bool {
    let mut has_changed = false;
    match value {
        Value::Array(items) => {
            for item in items {
                has_changed |= replace_sources(item, new_names);
            }
        }
        Value::Object(members) => {
            for (key, member) in members {
                let new = member.as_str().and_then(|name| new_names.get(name));
                match new {
                    // A change of the primary key sets the rows aside, but keeps the table's name.
                    Some(new) if key == "$from" && !new.ends_with(FORMER_TABLE) => {
                        *member = Value::from(new.as_str());
                        has_changed = true;
                    }
                    _ => has_changed |= replace_sources(member, new_names),
                }
            }
        }
        _ => {}
    }
    has_changed
}

/// The changes for the collections whose policies `plan` does not otherwise replace.
pub(crate) fn list_lookup_changes(
    view: &StateView,
    plan: &DefinitionPlan,
    new_names: &BTreeMap<String, String>,
) -> Result<Vec<Change>, Problem> {
    let mut collections = view.collections().to_vec();
    collections.extend(SYSTEM_COLLECTIONS.iter().filter_map(|name| view.system_collection(name)));
    let mut changes = Vec::new();
    for collection in collections.iter().filter(|it| !it.policies.is_empty()) {
        let name = collection.name.as_str();
        let mut planned = plan.collections.iter().filter(|it| it.stored_name() == name);
        if planned.any(|it| it.after.is_some() || super::stored::is_drop(it))
            || (name == OBJECTS && changes_file_policies(view, plan)?)
            || rename_lookups(collection.policies.clone(), new_names)? == collection.policies
        {
            continue;
        }
        let derived = read_recorded(view, name).unwrap_or_default().policies;
        let native = list_native_policies(view, name, &collection.policies, &derived)?;
        let renamed = rename_lookups(native.clone(), new_names)?;
        let new_name = new_names.get(name).map_or(name, String::as_str);
        changes.extend(list_policy_changes(new_name, &native, &renamed)?);
    }
    Ok(changes)
}
