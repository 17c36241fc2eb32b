//! The table privileges of `supabase_auth_admin`, the role of triggers on the `auth` tables. No
//! client has this role, so it gets no native policies.

use std::collections::BTreeSet;

use aerodb_engine::sql::AUTH_SERVICE_ROLE;
use aerodb_proto::SqlAuthGrant;
use aerodb_sql::{BACKEND_ROLE, FullName};

use crate::model::grants::GrantObject;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::model::{DefinitionModel, ModelTable};
use crate::translation::sql::is_literal_true;

/// The role is `NOINHERIT`, so memberships do not count.
const GRANTEES: [&str; 3] = [AUTH_SERVICE_ROLE, BACKEND_ROLE, "public"];

/// Lists each operation on each table that the role may perform, with the rows that it covers.
pub(super) fn describe_auth_grants(
    model: &DefinitionModel,
    tables: &[(&FullName, &ModelTable)],
) -> Vec<SqlAuthGrant> {
    let mut grants = Vec::new();
    let grantees = BTreeSet::from(GRANTEES);
    let usage = model.grants.list_usage().filter(|(_, role)| grantees.contains(*role));
    let schemas: BTreeSet<_> = usage.map(|(schema, _)| schema).collect();
    for &(key, table) in tables {
        if !table.grants.list_roles().any(|role| GRANTEES.contains(&role))
            || !schemas.contains(key.schema.as_str())
        {
            continue;
        }
        for operation in ROW_OPERATIONS {
            let is_whole =
                GRANTEES.iter().any(|role| table.grants.has(GrantObject::Itself, role, operation));
            let mut held = table.grants.iter().filter(|it| grantees.contains(it.role.as_str()));
            if held.any(|grant| grant.privilege == operation)
                && (operation != "insert" || model.can_use_id_counter(key, &grantees))
            {
                grants.push(SqlAuthGrant {
                    collection: model.name_collection(key),
                    operation: operation.to_owned(),
                    // With privileges on some columns only, the result depends on the statement.
                    admits_rows: if is_whole { evaluate_policies(table, operation) } else { None },
                });
            }
        }
    }
    grants
}

/// Returns `Some(true)` if the policies admit all rows for the role, `Some(false)` if they admit
/// none, and `None` if that depends on a condition.
fn evaluate_policies(table: &ModelTable, operation: &str) -> Option<bool> {
    if !table.has_row_security {
        return Some(true);
    }
    let mut has_permissive = false;
    let mut is_open = false;
    let mut is_restricted = false;
    for policy in &table.policies {
        let is_for_role =
            policy.roles.is_empty() || policy.roles.iter().any(|it| GRANTEES.contains(&&**it));
        if !is_for_role || !["all", operation].contains(&policy.operation.as_str()) {
            continue;
        }
        let using = policy.using.as_ref();
        let check = policy.check.as_ref();
        let is_true = |condition: Option<&String>| condition.is_some_and(|it| is_literal_true(it));
        let admits_all = (operation == "insert" || is_true(using))
            && (["select", "delete"].contains(&operation) || is_true(check.or(using)));
        has_permissive |= !policy.restrictive;
        is_open |= !policy.restrictive && admits_all;
        is_restricted |= policy.restrictive && !admits_all;
    }
    if has_permissive { (is_open && !is_restricted).then_some(true) } else { Some(false) }
}
