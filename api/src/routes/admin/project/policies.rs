//! The policies of a collection as a file of a project: an array, by name. `aerodb policy create
//! --file` reads it, too.

use aerodb_engine::policy::{inherit_array_check, spell_out_check, store_derived_check};
use aerodb_engine::prepare;
use aerodb_proto as proto;
use serde_json::Value;

use super::super::policies::PolicyDescription;
use aerodb_api_core::catalog_change::policies::is_equivalent;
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
    let mut policy = policy.clone();
    spell_out_check(&mut policy);
    file_of(&PolicyDescription::of(&policy)?)
}

/// Replaces each of the `wanted` policies with the `stored` one that it describes. A policy of an
/// earlier release has two forms, with and without its check. Below feature level 12, so has a new
/// one.
pub(super) fn match_stored(
    wanted: &mut [proto::Policy],
    stored: &[proto::Policy],
    collection: Option<&proto::Collection>,
) -> Result<(), Problem> {
    for policy in wanted {
        let Some(stored) = stored.iter().find(|it| it.name == policy.name) else { continue };
        inherit_array_check(policy, stored);
        let mut explicit = policy.clone();
        store_derived_check(&mut explicit, collection);
        let mut pulled = stored.clone();
        spell_out_check(&mut pulled);
        if is_equivalent(&pulled, &explicit)? {
            policy.clone_from(stored);
        }
    }
    Ok(())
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
    fn a_policy_of_an_earlier_release_is_pulled_with_its_check() {
        let parse = |body: &Value| {
            let limits = aerodb_engine::Limits::default();
            prepare::policy(body.to_string().as_bytes(), &limits).unwrap()
        };
        for (operation, member) in [("all", "using"), ("insert", "check")] {
            let older = parse(&serde_json::json!({
                "name": "p", "operation": operation, member: { "members": "$auth.uid" },
            }));
            let stored = [proto::Policy { rejects_arrays: false, ..older.clone() }];
            let pulled = parse(&file(&stored).unwrap()[0]);
            assert!(!pulled.rejects_arrays);
            for form in [older, pulled] {
                let mut wanted = [form];
                match_stored(&mut wanted, &stored, None).unwrap();
                assert_eq!(wanted, stored);
            }
        }
    }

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
