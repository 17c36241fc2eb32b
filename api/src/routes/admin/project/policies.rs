//! The policies of a collection as a file of a project: an array, by name. `aerodb policy create
//! --file` reads it, too.

use aerodb_engine::prepare;
use aerodb_proto as proto;
use serde_json::Value;

use super::super::policies::PolicyDescription;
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

#[cfg(test)]
mod tests {
    use aerodb_api_core::catalog_change::policies::list_policy_changes;
    use proto::catalog_change::Change;
    use proto::change_policies::Change as PolicyChange;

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
        let changes = list_policy_changes("notes", &old, &new).unwrap();
        let [Change::ChangePolicies(drop), Change::ChangePolicies(put)] = &changes[..] else {
            panic!("{changes:?}");
        };
        assert_eq!(drop.change, Some(PolicyChange::Drop("b".to_owned())));
        assert_eq!(put.expected.as_ref(), Some(&old[2]));
        assert_eq!(file(&new).unwrap()[0]["name"], "a");
    }
}
