//! Changes a collection's policies. They are part of its record, so reads and writes use the new
//! ones from the revision of the change on.

use aerodb_proto as proto;
use proto::change_policies::Change;
use proto::{Collection, Effect, outcome};

use super::indexes;
use crate::catalog::is_system;
use crate::catalog::policy::{self, POLICIES_MAX, SYSTEM_COLLECTIONS};
use crate::decide::base::error::{DecideError, collection_not_found};
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::commands::system;
use crate::decide::overlay::Overlay;

/// Creates, replaces or drops one policy. `is_created_later` returns whether the same command later
/// creates a collection with the given name.
pub(in crate::decide) fn change(
    overlay: &mut Overlay,
    change: &proto::ChangePolicies,
    stamp: CommitStamp,
    is_created_later: impl Fn(&str) -> bool,
) -> Result<OperationDecision, DecideError> {
    let (before, created) = resolve_collection(overlay, change, stamp)?;
    let mut after = before.clone();
    let find_position = |name: &str| before.policies.iter().position(|policy| policy.name == name);
    let refuse_unknown = |name: &str| {
        refusal(
            "policy_not_found",
            format!("collection {:?} has no policy named {name:?}", before.name),
        )
    };
    let (name, requested) = match &change.change {
        Some(Change::Create(policy) | Change::Put(policy)) => (&policy.name, Some(policy)),
        Some(Change::Drop(name)) => (name, None),
        None => {
            return Err(refusal(
                "unknown_operation",
                "this server version does not support the operation",
            )
            .into());
        }
    };
    let at = find_position(name);
    if let Some(expected) = &change.expected
        && at.map(|at| &before.policies[at]) != Some(expected)
    {
        return Err(refusal(
            "conflict",
            format!("policy {name:?} was modified concurrently: read it again, then retry"),
        )
        .into());
    }
    let adapt = |policy: &proto::Policy| {
        let mut policy = policy.clone();
        if let Some(at) = at {
            policy::inherit_array_check(&mut policy, &before.policies[at]);
        }
        if overlay.feature_level() < proto::FEATURE_LEVEL_12 {
            policy::store_derived_check(&mut policy, Some(&before));
        }
        policy
    };
    match (requested, at) {
        (Some(_), Some(_)) if matches!(change.change, Some(Change::Create(_))) => {
            let detail =
                format!("collection {:?} already has a policy named {name:?}", before.name);
            return Err(refusal("policy_exists", detail).into());
        }
        (Some(policy), Some(at)) => after.policies[at] = adapt(policy),
        (Some(_), None) if before.policies.len() >= POLICIES_MAX => {
            let detail = format!(
                "the collection has reached the limit of {POLICIES_MAX} policies: drop one first"
            );
            return Err(refusal("too_many_policies", detail).into());
        }
        (Some(policy), None) => after.policies.push(adapt(policy)),
        (None, Some(at)) => drop(after.policies.remove(at)),
        (None, None) => return Err(refuse_unknown(name).into()),
    }
    if requested.is_some_and(|policy| !policy.fields.is_empty()) && is_system(&before.name) {
        let detail = format!("the policies of {:?} cannot have `fields`", before.name);
        return Err(refusal("invalid_policy", detail).into());
    }
    for membership in requested.map(policy::memberships).transpose()?.unwrap_or_default() {
        let name = &*membership.collection;
        let found = overlay.catalog().get(name);
        if !found.map_or_else(|| is_created_later(name), |found| !is_system(&found.name)) {
            let advice = "a policy cannot use it in `$from`";
            return Err(collection_not_found(name, advice).into());
        }
    }
    if after == before && created.is_none() {
        let info = proto::CollectionInfo { collection: Some(Box::new(after)) };
        return Ok(OperationDecision::Noop {
            revision: stamp.revision - 1,
            result: outcome::Result::Collection(info),
        });
    }
    indexes::replace_collection(overlay, after, stamp, Vec::new(), Vec::from_iter(created))
}

/// The collection to change. A system collection that supports policies is created if it is
/// missing.
fn resolve_collection(
    overlay: &mut Overlay,
    change: &proto::ChangePolicies,
    stamp: CommitStamp,
) -> Result<(Collection, Option<Effect>), DecideError> {
    let created = match &change.system {
        Some(requested)
            if SYSTEM_COLLECTIONS.contains(&&*requested.name)
                && requested.name == change.collection =>
        {
            system::ensure(overlay, requested, stamp)?
        }
        _ => None,
    };
    let supports_policies = |name: &str| !is_system(name) || SYSTEM_COLLECTIONS.contains(&name);
    let found =
        overlay.catalog().get(&change.collection).filter(|found| supports_policies(&found.name));
    let found =
        found.ok_or_else(|| collection_not_found(&change.collection, "no policy was changed"))?;
    Ok((Collection::clone(found), created))
}
