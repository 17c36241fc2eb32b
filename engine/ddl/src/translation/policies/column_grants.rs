//! Translates privileges on columns, such as `GRANT SELECT (id, name) ON users TO anon`, into field
//! policies: restrictive native policies that list the fields which a role can use.

use aerodb_engine::field_access::HIDDEN_KEY_POLICY;
use aerodb_proto::Policy;

use super::formula::Formula;
use super::grants::{CALLERS, TableAccess};
use super::restrictions::is_key_hidden;
use super::{PolicyRule, add_policy, is_policy_role};
use crate::model::table_parts::COLUMN_OPERATIONS;
use crate::translation::layout::TableLayout;

/// Adds field policies for each operation that some role has on some columns only.
pub(in crate::translation) fn add_field_policies(
    table: &TableLayout,
    access: &TableAccess,
    policies: &mut Vec<Policy>,
) {
    let custom_roles = access.list_roles().into_iter();
    let custom_roles = custom_roles.filter(|role| is_policy_role(role));
    let roles: Vec<&str> = CALLERS.into_iter().chain(custom_roles).collect();
    // A document always reveals its ID, so a role that cannot select the primary key may read the
    // table only through SQL.
    let lacks_key =
        |role: &&str| access.allows(role, "select") && is_key_hidden(table, access, role);
    let without_key: Vec<&str> = roles.iter().copied().filter(lacks_key).collect();
    if !without_key.is_empty() {
        let closed = PolicyRule::new("select", Formula::NEVER);
        add_policy(policies, HIDDEN_KEY_POLICY, closed.require(&without_key));
    }
    for operation in COLUMN_OPERATIONS {
        // Roles with the same fields share a policy. `None` stands for all fields.
        let mut roles_by_fields: Vec<(Option<Vec<String>>, Vec<&str>)> = Vec::new();
        for role in roles.iter().copied().filter(|role| access.allows(role, operation)) {
            let columns = access.find_column_limit(role, operation);
            let fields = columns.map(|columns| list_fields(table, &columns));
            match roles_by_fields.iter_mut().find(|(known, _)| *known == fields) {
                Some((_, holders)) => holders.push(role),
                None => roles_by_fields.push((fields, vec![role])),
            }
        }
        if roles_by_fields.iter().all(|(fields, _)| fields.is_none()) {
            continue;
        }
        for (fields, holders) in roles_by_fields {
            let name = format!("columns to {operation} for {}", holders.join(" and "));
            let fields = fields.unwrap_or_else(|| vec!["*".to_owned()]);
            let all_rows = PolicyRule::new(operation, Formula::ALWAYS).require(&holders);
            add_policy(policies, &name, Policy { fields, ..all_rows });
        }
    }
}

/// The document fields that store `columns`.
fn list_fields(table: &TableLayout, columns: &[&str]) -> Vec<String> {
    let fields = columns.iter().filter_map(|column| table.find_field(column));
    fields.map(|field| field.name.clone()).collect()
}
