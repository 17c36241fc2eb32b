//! The privileges that roles have on single columns of a table.

use std::collections::{BTreeMap, BTreeSet};

use super::model::ObjectKey;
use super::render::{quote_key, quote_name};
use crate::TableGrant;

/// The columns on which each role has each operation. No set is empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ColumnGrants(pub(super) BTreeMap<(String, &'static str), BTreeSet<String>>);

impl ColumnGrants {
    pub(super) fn list_grantees(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|(role, _)| role.as_str())
    }

    /// Grants or revokes an operation on one column.
    pub(super) fn change(&mut self, key: (String, &'static str), column: &str, is_granted: bool) {
        if is_granted {
            self.0.entry(key).or_default().insert(column.to_owned());
        } else if let Some(columns) = self.0.get_mut(&key) {
            columns.remove(column);
            if columns.is_empty() {
                self.0.remove(&key);
            }
        }
    }

    /// Revoking a privilege on a table also revokes it on each column.
    pub(super) fn revoke_all(&mut self, grants: &[(String, &'static str)]) {
        self.0.retain(|key, _| !grants.contains(key));
    }

    /// Follows a column that is renamed, or dropped if `to` is `None`.
    pub(super) fn rename_column(&mut self, from: &str, to: Option<&str>) {
        self.0.retain(|_, columns| {
            if columns.remove(from) {
                columns.extend(to.map(str::to_owned));
            }
            !columns.is_empty()
        });
    }

    /// The pairs of a role and an operation.
    pub(super) fn list_holders(&self) -> impl Iterator<Item = &(String, &'static str)> {
        self.0.keys()
    }

    /// Each role, operation and column.
    pub(super) fn list_entries(&self) -> impl Iterator<Item = (&str, &'static str, &str)> {
        self.0.iter().flat_map(|((role, operation), columns)| {
            columns.iter().map(move |column| (role.as_str(), *operation, column.as_str()))
        })
    }

    /// The statements that grant these privileges on `table`.
    pub(super) fn render(&self, table: &ObjectKey) -> Vec<String> {
        let table = quote_key(table);
        let statements = self.0.iter().map(|((role, operation), columns)| {
            let columns: Vec<_> = columns.iter().map(|column| quote_name(column)).collect();
            let (columns, role) = (columns.join(", "), quote_name(role));
            format!("grant {operation} ({columns}) on table {table} to {role}")
        });
        statements.collect()
    }

    /// These privileges on `table`, for the translation into policies.
    pub(super) fn describe(&self, table: &ObjectKey) -> Vec<TableGrant> {
        let grants = self.0.iter().map(|((role, operation), columns)| TableGrant {
            schema: table.0.clone(),
            table: Some(table.1.clone()),
            roles: vec![role.clone()],
            columns: columns.iter().map(|column| (*operation, column.clone())).collect(),
            ..TableGrant::default()
        });
        grants.collect()
    }
}
