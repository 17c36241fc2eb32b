//! How PostgreSQL responds to the operations that a table's policies leave closed: with an error,
//! or as if a policy admitted no row.

use aerodb_engine::policy::UNEXPOSED_POLICY;
use aerodb_proto::{Policy, SqlClosedAccess};
use aerodb_sql::{SqlState, sqlstate};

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

/// Closes a table that only SQL may reach to all other routes, if `bodies` open anything.
pub(in crate::translation) fn hide_unexposed(access: &TableAccess, bodies: &mut Vec<Policy>) {
    if access.is_unexposed && !bodies.is_empty() {
        let closed = PolicyRule::new("all", Formula::NEVER);
        add_policy(bodies, UNEXPOSED_POLICY, closed.require(&CALLERS));
    }
}

/// The responses for `collection`, which stores `table` and has the policies `bodies`.
pub(crate) fn list_closed_access(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    collection: &str,
    access: &TableAccess,
    bodies: &[Policy],
) -> Vec<SqlClosedAccess> {
    let mut found: Vec<SqlClosedAccess> = Vec::new();
    for role in CALLERS.into_iter().chain(facts.user_roles.iter().map(String::as_str)) {
        for operation in ROW_OPERATIONS {
            let opens = |policy: &Policy| {
                !policy.restrictive
                    && [operation, "all"].contains(&name_operation(policy))
                    && policy.roles.iter().any(|it| it == role)
            };
            let (sqlstate, message) = if let Some(failure) = access.find_failure(role, operation) {
                (failure.sqlstate.to_string(), failure.message.clone())
            } else if !facts.may_use_schema(&table.key.0, role) {
                (DENIED.to_string(), format!("permission denied for schema {}", table.key.0))
            } else if !access.has_privilege(role, operation) {
                (DENIED.to_string(), format!("permission denied for table {}", table.key.1))
            } else if operation != "select"
                && facts.model.is_exposed(&table.key.0)
                && access.allows(role, operation)
                && !bodies.iter().any(opens)
            {
                (String::new(), String::new())
            } else {
                continue;
            };
            // With column privileges, a statement could also fail because of a column.
            let is_function_denial = operation == "select"
                && access.find_failure(role, operation).is_some_and(|it| it.is_function_denial)
                && access.find_column_limit(role, operation).is_none();
            match found.iter_mut().find(|known| known.role == role && known.message == message) {
                Some(known) => {
                    known.operations.push(operation.to_owned());
                    known.is_function_denial |= is_function_denial;
                }
                None => found.push(SqlClosedAccess {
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
    found
}
