//! Infers which policies of a collection an earlier release generated from SQL, and which a user
//! created through the admin API. Below feature level 10, that was not recorded. An upgrade must
//! replace the first kind and keep the second.
//!
//! A SQL policy `p` became the native policies `p`, `p 2` and so on, called its *parts*: one for
//! each group of roles, each granted operation, and each alternative that reads an optional claim.
//! The naming rules here are those of the earlier releases, and must not change.

use aerodb_engine::field_access::HIDDEN_KEY_POLICY;
use aerodb_engine::policy::{READABLE_POLICY, UNEXPOSED_POLICY};
use aerodb_proto::{Policy, PolicyOperation, SqlPolicyDeclaration};
use aerodb_sql::SqlResult;
use serde_json::Value;

use crate::model::api_bodies::{name_operation, read_json};
use crate::model::table_parts::PolicyStatement;
use crate::planning::load::load_stored;
use crate::planning::ownership::OBJECTS;
use crate::planning::{StoredCatalog, run_guarded};

const NAME_BYTES_MAX: usize = 64;
/// The restrictive policies that belong to no single SQL policy.
const FIXED_NAMES: [&str; 3] = [READABLE_POLICY, UNEXPOSED_POLICY, HIDDEN_KEY_POLICY];

/// The names of the native policies that look generated but differ from the current translation,
/// grouped by their likely origin.
#[derive(Debug, Default, PartialEq)]
pub struct InferredOwners {
    /// Policies that an earlier release generated from SQL.
    pub former: Vec<String>,
    /// Policies that could come from either an earlier release or a user.
    pub ambiguous: Vec<String>,
    /// Policies that a user created under a name that the new translation needs.
    pub contested: Vec<String>,
}

/// Classifies the `live` policies, which are installed on `collection`. `derived` has the policies
/// that this release generates for it. `stored` can omit all other collections.
pub fn infer_policy_owners(
    stored: &StoredCatalog,
    collection: &str,
    derived: &[Policy],
    live: &[Policy],
) -> SqlResult<InferredOwners> {
    let model = run_guarded(|| load_stored(stored)).map_err(|failure| failure.error)?;
    let table = model.tables().iter().find(|(key, _)| model.name_collection(key) == collection);
    let declared = match table {
        Some((_, table)) => &table.policies,
        None if collection == OBJECTS => &model.file_policies,
        None => return Ok(InferredOwners::default()),
    };
    let mut owners = InferredOwners::default();
    for policy in live {
        if derived.iter().any(|it| it.name == policy.name) {
            if is_contested(declared, policy, derived, live) {
                owners.contested.push(policy.name.clone());
            }
            continue;
        }
        let mut sources = declared.iter().filter(|source| can_generate(source, policy)).peekable();

        // A policy that does not look generated is the user's, and is not listed.
        let group = if sources.peek().is_some() {
            let is_former = sources.any(|source| is_former_part(source, policy, derived, live));
            if is_former { &mut owners.former } else { &mut owners.ambiguous }
        } else if is_table_rule(policy) {
            // On `_objects`, such a name can also come from `aerodb move`, without any SQL.
            if table.is_some() { &mut owners.former } else { &mut owners.ambiguous }
        } else if !policy.restrictive && live.iter().any(|it| it.name == HIDDEN_KEY_POLICY) {
            // For a table with `HIDDEN_KEY_POLICY`, release 0.2.0 generated fewer policies than its
            // successor. During that upgrade, `DROP POLICY` on an old node could therefore leave
            // behind policies that an upgraded node had generated.
            &mut owners.ambiguous
        } else {
            continue;
        };
        group.push(policy.name.clone());
    }
    Ok(owners)
}

/// Whether `policy` is a user's, although the new translation has a part with its name.
fn is_contested(
    declared: &[PolicyStatement],
    policy: &Policy,
    derived: &[Policy],
    live: &[Policy],
) -> bool {
    // An entry of `derived` without an operation is a placeholder, which marks its name as
    // generated. Any other entry must have the same rule as the installed policy.
    let is_generated = derived
        .iter()
        .filter(|it| it.name == policy.name)
        .any(|it| it.operation() == PolicyOperation::Unknown || is_same_rule(policy, it));

    // Part 1 has the SQL policy's own name, so only a name such as `p 2` can be contested.
    let number = declared.iter().filter_map(|it| find_part_number(&it.name, &policy.name)).min();
    let mut sources = declared.iter().filter(|source| can_generate(source, policy));
    !is_generated
        && number > Some(1)
        && !sources.any(|source| is_former_part(source, policy, derived, live))
}

fn shorten(name: &str, bytes_max: usize) -> &str {
    name[..name.floor_char_boundary(bytes_max)].trim()
}

/// Returns which part of the SQL policy `base` is called `name`: 1 for `p`, 2 for `p 2`, and `None`
/// for an unrelated name. `base` is first sanitized and truncated, as generated names were.
fn find_part_number(base: &str, name: &str) -> Option<u8> {
    let base = base.replace(|it: char| it.is_control() || "/\\?#%".contains(it), "-");
    let base = match shorten(&base, NAME_BYTES_MAX) {
        "" | "." | ".." => "policy",
        base => base,
    };
    if name == base {
        return Some(1);
    }
    let number = name.rsplit_once(' ')?.1.parse::<u8>().ok().filter(|number| *number > 1)?;
    let suffix = format!(" {number}");
    (name.strip_suffix(&suffix)? == shorten(base, NAME_BYTES_MAX - suffix.len())).then_some(number)
}

/// Finds the SQL policy among `declared` from which the policy `name` was generated.
pub fn find_policy_source<'d>(
    declared: &'d [SqlPolicyDeclaration],
    name: &str,
) -> Option<&'d SqlPolicyDeclaration> {
    let sources = declared.iter().filter_map(|it| Some((find_part_number(&it.name, name)?, it)));
    sources.min_by_key(|(number, _)| *number).map(|(_, source)| source)
}

/// Whether the generated policy `name` can depend on the SQL policy `source`: it is one of its
/// parts, or a part of the table-wide `READABLE_POLICY`.
pub(super) fn depends_on(name: &str, source: &str) -> bool {
    [source, READABLE_POLICY].iter().any(|base| find_part_number(base, name).is_some())
}

/// Whether the name, kind and operation of `policy` fit a part of the SQL policy `source`.
fn can_generate(source: &PolicyStatement, policy: &Policy) -> bool {
    find_part_number(&source.name, &policy.name).is_some()
        && source.restrictive == policy.restrictive
        && ["all", name_operation(policy)].contains(&source.operation.as_str())
        && policy.fields.is_empty()
        && !policy.disabled
}

/// Whether `policy` is most likely a part of `source`: its number continues the series, `source`
/// applies to its roles, and an earlier release had a reason to generate it.
fn is_former_part(
    source: &PolicyStatement,
    policy: &Policy,
    derived: &[Policy],
    live: &[Policy],
) -> bool {
    let find_number = |name: &str| find_part_number(&source.name, name);
    let number = find_number(&policy.name);
    let parts = live.iter().filter(|other| can_generate(source, other));
    let preceding_parts: Vec<_> = parts.filter(|other| find_number(&other.name) < number).collect();
    // Parts are numbered without gaps.
    if number.map(usize::from) != Some(preceding_parts.len() + 1) {
        return false;
    }

    let current_parts: Vec<_> =
        derived.iter().filter(|it| find_number(&it.name).is_some()).collect();
    let applies_to_role = |role: &String| {
        source.roles.is_empty()
            || source.roles.iter().any(|it| it == role || it == "public")
            || current_parts.iter().any(|part| part.roles.contains(role))
    };

    // If the preceding parts already cover the current translation, this extra part is unlikely to
    // be generated.
    let is_surplus = !current_parts.is_empty()
        && current_parts
            .iter()
            .all(|part| preceding_parts.iter().any(|known| is_same_rule(known, part)));

    // An *alternative* is a further part for the same operation and role.
    let is_alternative = preceding_parts.iter().any(|other| {
        other.operation == policy.operation
            && other.roles.iter().any(|it| policy.roles.contains(it))
    });
    // Only a condition on optional claims was split into alternatives.
    let has_claims = reads_claims(policy) || preceding_parts.iter().copied().any(reads_claims);
    let admits_all_rows = policy.using[..] == *b"{}" && policy.check.is_empty();
    // Without current parts there is nothing to compare with, so any alternative is accepted.
    let is_plausible =
        !is_alternative || current_parts.is_empty() || (has_claims && !admits_all_rows);
    policy.roles.iter().all(applies_to_role) && !is_surplus && is_plausible
}

/// Whether a filter of `policy` reads a JWT claim that some users lack, such as `$auth.email`.
fn reads_claims(policy: &Policy) -> bool {
    let filters = [&policy.using, &policy.check];
    filters.into_iter().any(|json| {
        serde_json::from_slice::<Value>(json).is_ok_and(|it| contains_optional_claim(&it))
    })
}

fn is_optional_claim(variable: &str) -> bool {
    variable.strip_prefix("$auth.").is_some_and(|claim| !matches!(claim, "uid" | "role"))
}

fn contains_optional_claim(filter: &Value) -> bool {
    match filter {
        Value::String(operand) => is_optional_claim(operand),
        Value::Array(items) => items.iter().any(contains_optional_claim),
        Value::Object(members) => {
            members.iter().any(|(name, it)| is_optional_claim(name) || contains_optional_claim(it))
        }
        _ => false,
    }
}

fn is_same_rule(policy: &Policy, derived: &Policy) -> bool {
    policy.operation == derived.operation
        && policy.restrictive == derived.restrictive
        && policy.roles.len() == derived.roles.len()
        && policy.roles.iter().all(|role| derived.roles.contains(role))
        && read_json(&policy.using) == read_json(&derived.using)
        && read_json(&policy.check) == read_json(&derived.check)
}

/// Whether `policy` has the name and form of a policy that is generated from a table's grants or
/// settings, such as `granted select to anon`, rather than from `CREATE POLICY`.
fn is_table_rule(policy: &Policy) -> bool {
    let operation = name_operation(policy);
    if !policy.restrictive {
        policy.name.starts_with(&format!("granted {operation} to ")) && policy.using[..] == *b"{}"
    } else if policy.fields.is_empty() {
        FIXED_NAMES.iter().any(|base| find_part_number(base, &policy.name).is_some())
    } else {
        policy.name.starts_with(&format!("columns to {operation} for "))
    }
}
