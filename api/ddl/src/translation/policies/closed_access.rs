//! How PostgreSQL responds to the operations that a table's policies leave closed: with an error,
//! or as if a policy admitted no row.

use aerodb_engine::policy::UNEXPOSED_POLICY;
use aerodb_proto::SqlClosedAccess;
use serde_json::{Value, json};

use super::facts::DatabaseFacts;
use super::free_name;
use super::grants::{CALLERS, TableAccess};
use crate::model::source_schema::{ROW_OPERATIONS, TableSchema};
use crate::translation::routines::may_use_schema;

/// The SQLSTATE of a missing privilege.
pub(super) const DENIED: &str = "42501";
/// The SQLSTATE of recursive policies.
pub(super) const RECURSIVE: &str = "42P17";

/// Closes a table that only SQL may reach to all other routes, if `bodies` open anything.
pub(in crate::translation) fn hide_unexposed(access: &TableAccess, bodies: &mut Vec<Value>) {
    if access.is_unexposed && !bodies.is_empty() {
        let body = json!({
            "name": free_name(UNEXPOSED_POLICY, bodies),
            "operation": "all",
            "roles": CALLERS,
            "kind": "restrictive",
            "using": { "id": { "$in": [] } },
        });
        bodies.push(body);
    }
}

/// The responses for `collection`, which stores `table` and has the policies `bodies`.
pub(in crate::translation) fn list_closed_access(
    facts: &DatabaseFacts<'_>,
    (table, collection): (&TableSchema, &str),
    access: &TableAccess,
    bodies: &[Value],
) -> Vec<SqlClosedAccess> {
    let mut found: Vec<SqlClosedAccess> = Vec::new();
    for role in CALLERS.into_iter().chain(facts.user_roles.iter().map(String::as_str)) {
        for operation in ROW_OPERATIONS {
            let opens = |body: &Value| {
                body.get("kind").is_none()
                    && (body["operation"] == operation || body["operation"] == "all")
                    && body["roles"].as_array().is_some_and(|all| all.iter().any(|it| it == role))
            };
            let (sqlstate, message) = if let Some(failure) = access.find_failure(role, operation) {
                (failure.sqlstate, failure.message.clone())
            } else if !may_use_schema(facts.schema, &table.schema, role) {
                (DENIED, format!("permission denied for schema {}", table.schema))
            } else if !access.has_privilege(role, operation) {
                (DENIED, format!("permission denied for table {}", table.name))
            } else if operation != "select"
                && facts.schema.is_exposed(&table.schema)
                && access.allows(role, operation)
                && !bodies.iter().any(opens)
            {
                ("", String::new())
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
                    sqlstate: sqlstate.to_owned(),
                    message,
                    is_function_denial,
                }),
            }
        }
    }
    found
}
