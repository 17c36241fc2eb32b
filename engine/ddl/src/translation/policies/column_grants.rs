//! Translates privileges on columns into field policies.

use aerodb_engine::field_access::HIDDEN_KEY_POLICY;
use aerodb_proto::Policy;

use super::formula::Formula;
use super::grants::{CALLERS, TableAccess};
use super::restrictions::is_key_hidden;
use super::{PolicyRule, add_policy, is_policy_role};
use crate::model::table_parts::COLUMN_OPERATIONS;
use crate::translation::layout::TableLayout;

/// Adds field policies to `bodies` for each operation that some role has on some columns only.
pub(in crate::translation) fn add_field_policies(
    table: &TableLayout,
    access: &TableAccess,
    bodies: &mut Vec<Policy>,
) {
    let own_roles = access.list_roles().into_iter();
    let own_roles = own_roles.filter(|role| is_policy_role(role));
    let roles: Vec<&str> = CALLERS.into_iter().chain(own_roles).collect();
    let lacks_key =
        |role: &&str| access.allows(role, "select") && is_key_hidden(table, access, role);
    let without_key: Vec<&str> = roles.iter().copied().filter(lacks_key).collect();
    if !without_key.is_empty() {
        let closed = PolicyRule::new("select", Formula::NEVER);
        add_policy(bodies, HIDDEN_KEY_POLICY, closed.require(&without_key));
    }
    for operation in COLUMN_OPERATIONS {
        // Each list of fields, with its roles. `None` is all fields.
        let mut lists: Vec<(Option<Vec<String>>, Vec<&str>)> = Vec::new();
        for role in roles.iter().copied().filter(|role| access.allows(role, operation)) {
            let columns = access.find_column_limit(role, operation);
            let fields = columns.map(|columns| list_fields(table, &columns));
            match lists.iter_mut().find(|(known, _)| *known == fields) {
                Some((_, holders)) => holders.push(role),
                None => lists.push((fields, vec![role])),
            }
        }
        if lists.iter().all(|(fields, _)| fields.is_none()) {
            continue;
        }
        for (fields, holders) in lists {
            let name = format!("columns to {operation} for {}", holders.join(" and "));
            let fields = fields.unwrap_or_else(|| vec!["*".to_owned()]);
            let all_rows = PolicyRule::new(operation, Formula::ALWAYS).require(&holders);
            add_policy(bodies, &name, Policy { fields, ..all_rows });
        }
    }
}

/// The document fields that store `columns`.
fn list_fields(table: &TableLayout, columns: &[&str]) -> Vec<String> {
    let fields = columns.iter().filter_map(|column| table.find_field(column));
    fields.map(|field| field.name.clone()).collect()
}
