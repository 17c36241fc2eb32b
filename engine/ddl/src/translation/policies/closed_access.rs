//! Records how to respond to a *closed* operation: one that no native policy allows to a role.
//!
//! PostgreSQL distinguishes the causes. A `DELETE` without the privilege fails with "permission
//! denied for table", but one that merely has no policy succeeds and deletes nothing. Native
//! policies cannot express that difference, so it is stored beside them.

use aerodb_engine::policy::UNEXPOSED_POLICY;
use aerodb_proto::{Policy, SqlClosedAccess};
use aerodb_sql::SqlState;
use aerodb_sql::base::sqlstate;

use super::facts::DatabaseFacts;
use super::formula::Formula;
use super::grants::{CALLERS, TableAccess};
use super::{PolicyRule, add_policy};
use crate::model::api_bodies::name_operation;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::translation::layout::TableLayout;

/// The SQLSTATE of a missing privilege.
pub(super) const DENIED: SqlState = sqlstate::INSUFFICIENT_PRIVILEGE;
/// The SQLSTATE of recursive policies.
pub(super) const RECURSIVE: SqlState = sqlstate::INVALID_OBJECT_DEFINITION;

/// If the table's schema is not exposed, adds a restrictive policy that keeps every route except
/// SQL away from it. A table without policies is inaccessible anyway.
pub(in crate::translation) fn hide_unexposed(access: &TableAccess, policies: &mut Vec<Policy>) {
    if access.is_unexposed && !policies.is_empty() {
        let closed = PolicyRule::new("all", Formula::NEVER);
        add_policy(policies, UNEXPOSED_POLICY, closed.require(&CALLERS));
    }
}

/// Lists the response to each closed operation on `table`, given its native `policies`. The
/// operations of a role that have the same response share one entry.
pub(crate) fn list_closed_access(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    collection: &str,
    access: &TableAccess,
    policies: &[Policy],
) -> Vec<SqlClosedAccess> {
    let mut responses: Vec<SqlClosedAccess> = Vec::new();
    for role in CALLERS.into_iter().chain(facts.user_roles.iter().map(String::as_str)) {
        for operation in ROW_OPERATIONS {
            let permits_operation = |policy: &Policy| {
                !policy.restrictive
                    && [operation, "all"].contains(&name_operation(policy))
                    && policy.roles.iter().any(|it| it == role)
            };
            // The causes are tried in order: a policy that always fails, missing `USAGE` on the
            // schema, a missing table privilege, and a granted write without a policy.
            let (sqlstate, message) = if let Some(failure) = access.find_failure(role, operation) {
                (failure.sqlstate.to_string(), failure.message.clone())
            } else if !facts.may_use_schema(&table.key.schema, role) {
                (DENIED.to_string(), format!("permission denied for schema {}", table.key.schema))
            } else if !access.has_privilege(role, operation) {
                (DENIED.to_string(), format!("permission denied for table {}", table.key.name))
            } else if operation != "select"
                && facts.model.is_exposed(&table.key.schema)
                && access.allows(role, operation)
                && !policies.iter().any(permits_operation)
            {
                // An empty SQLSTATE means that the write runs as if a policy admitted no row.
                (String::new(), String::new())
            } else {
                continue;
            };
            // Mark a read that fails only because a policy calls a function without `EXECUTE`. With
            // column privileges, the read could also fail because of a column, so it is not marked.
            let is_function_denial = operation == "select"
                && access.find_failure(role, operation).is_some_and(|it| it.is_function_denial)
                && access.find_column_limit(role, operation).is_none();
            match responses.iter_mut().find(|known| known.role == role && known.message == message)
            {
                Some(known) => {
                    known.operations.push(operation.to_owned());
                    known.is_function_denial |= is_function_denial;
                }
                None => responses.push(SqlClosedAccess {
                    collection: collection.to_owned(),
                    role: role.to_owned(),
                    operations: vec![operation.to_owned()],
                    sqlstate,
                    message,
                    is_function_denial,
                }),
            }
        }
    }
    responses
}
