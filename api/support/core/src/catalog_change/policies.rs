//! Derives catalog changes from the current and the wanted policies of a collection.

use std::sync::Arc;

use aerodb_engine::policy::{SYSTEM_COLLECTIONS, inherit_array_check};
use aerodb_engine::{StateView, prepare};
use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::change_policies::Change as PolicyChange;

use super::collections::is_same_json;
use super::refuse_both_owners;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;

/// Validates the policies that SQL defines, and adds them to the `native` ones.
pub fn add_derived(
    mut native: Vec<proto::Policy>,
    derived: &[proto::Policy],
    state: &ApiState,
) -> Result<Vec<proto::Policy>, Problem> {
    for policy in derived {
        if native.iter().any(|own| own.name == policy.name) {
            return Err(refuse_both_owners("/name", &policy.name));
        }
        native.push(prepare::derived_policy(policy.clone(), state.limits())?);
    }
    Ok(native)
}

/// Returns the changes that turn the `old` policies of `collection` into the `new` ones.
pub fn list_policy_changes(
    collection: &str,
    old: &[proto::Policy],
    new: &[proto::Policy],
) -> Result<Vec<Change>, Problem> {
    let system = SYSTEM_COLLECTIONS
        .contains(&collection)
        .then(|| proto::SystemCollection { name: collection.to_owned(), ..Default::default() });
    let change = |change, expected: Option<&proto::Policy>| {
        Change::ChangePolicies(proto::ChangePolicies {
            collection: collection.to_owned(),
            change: Some(change),
            expected: expected.cloned(),
            system: system.clone(),
        })
    };
    let mut changes = Vec::new();
    for policy in old.iter().filter(|old| !new.iter().any(|new| new.name == old.name)) {
        changes.push(change(PolicyChange::Drop(policy.name.clone()), None));
    }
    for policy in new {
        let former = old.iter().find(|old| old.name == policy.name);
        let is_same = match former {
            Some(former) => former == policy || is_equivalent(former, policy)?,
            None => false,
        };
        if !is_same {
            changes.push(change(PolicyChange::Put(policy.clone()), former));
        }
    }
    Ok(changes)
}

/// Finds a collection that can have policies: a user collection, or a system collection that
/// supports them.
pub fn find_collection(view: &StateView, name: &str) -> Result<Arc<proto::Collection>, Problem> {
    if SYSTEM_COLLECTIONS.contains(&name) {
        // These are created with the first file or message, so a missing one counts as empty.
        return Ok(view.system_collection(name).unwrap_or_default());
    }
    view.collection(name).ok_or_else(|| Problem::collection_not_found(name))
}

/// Whether two policies differ at most in the order of the members of their filters.
pub fn is_equivalent(old: &proto::Policy, new: &proto::Policy) -> Result<bool, Problem> {
    if old.operation() == proto::PolicyOperation::Unknown {
        return Err(Problem::internal("the policy was written by a newer version of AeroDB"));
    }
    let mut with_old_filters =
        proto::Policy { using: old.using.clone(), check: old.check.clone(), ..new.clone() };
    inherit_array_check(&mut with_old_filters, old);
    Ok(*old == with_old_filters
        && is_same_json(&old.using, &new.using)
        && is_same_json(&old.check, &new.check))
}
