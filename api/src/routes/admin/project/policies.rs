//! The policies of a collection as a file of a project: an array, by name. `aerodb policy create
//! --file` reads it, too.

use aerodb_engine::policy::SYSTEM_COLLECTIONS;
use aerodb_engine::prepare;
use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::change_policies::Change as PolicyChange;
use serde_json::Value;

use super::super::policies::PolicyDescription;
use super::sql_parts::refuse_both_owners;
use aerodb_api_core::project::file_of;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The file as a pull writes it.
pub(in crate::routes::admin) fn file(policies: &[proto::Policy]) -> Result<Value, Problem> {
    let mut policies: Vec<_> = policies.iter().collect();
    policies.sort_by(|a, b| a.name.cmp(&b.name));
    policies.into_iter().map(policy_file).collect()
}

fn policy_file(policy: &proto::Policy) -> Result<Value, Problem> {
    file_of(&PolicyDescription::of(policy)?)
}

/// Reads a file.
pub(in crate::routes::admin) fn read(
    file: &Value,
    state: &ApiState,
) -> Result<Vec<proto::Policy>, Problem> {
    let Some(items) = file.as_array() else {
        return Err(Problem::parameter("", "expected an array of policies"));
    };
    let mut policies: Vec<proto::Policy> = Vec::with_capacity(items.len());
    for (at, item) in items.iter().enumerate() {
        let policy = prepare::policy(item.to_string().as_bytes(), state.limits())
            .map_err(|error| Problem::from(error).under_path(&format!("/{at}")))?;
        if policies.iter().any(|other| other.name == policy.name) {
            let message = format!("duplicate policy name {:?}", policy.name);
            return Err(Problem::parameter(&format!("/{at}/name"), message));
        }
        policies.push(policy);
    }
    Ok(policies)
}

/// Validates the policies that SQL defines, and adds them to the `native` ones.
pub(in crate::routes::admin) fn add_derived(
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

/// The changes that make `new` of the policies that a collection has.
pub(in crate::routes::admin) fn changes(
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
            Some(former) => former == policy || policy_file(former)? == policy_file(policy)?,
            None => false,
        };
        if !is_same {
            changes.push(change(PolicyChange::Put(policy.clone()), former));
        }
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_are_compared_by_name() {
        let policy = |name: &str, using: &'static str| {
            let mut policy =
                proto::Policy { name: name.to_owned(), using: using.into(), ..Default::default() };
            policy.set_operation(proto::PolicyOperation::All);
            policy
        };
        let old = [policy("a", r#"{"n":1,"m":1}"#), policy("b", "{}"), policy("c", "{}")];
        let new = [policy("c", r#"{"n":1}"#), policy("a", r#"{"m":1,"n":1}"#)];
        let changes = changes("notes", &old, &new).unwrap();
        let [Change::ChangePolicies(drop), Change::ChangePolicies(put)] = &changes[..] else {
            panic!("{changes:?}");
        };
        assert_eq!(drop.change, Some(PolicyChange::Drop("b".to_owned())));
        assert_eq!(put.expected.as_ref(), Some(&old[2]));
        assert_eq!(file(&new).unwrap()[0]["name"], "a");
    }
}
