//! The privileges that roles have on single columns of a table.

use std::collections::{BTreeMap, BTreeSet};

/// The granted columns, by role and operation. An entry is removed when its last column is.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ColumnGrants(pub(crate) BTreeMap<(String, &'static str), BTreeSet<String>>);

impl ColumnGrants {
    pub(crate) fn list_grantees(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|(role, _)| role.as_str())
    }

    /// Grants or revokes an operation on one column.
    pub(crate) fn change(&mut self, key: (String, &'static str), column: &str, is_granted: bool) {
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
    pub(crate) fn revoke_all(&mut self, grants: &[(String, &'static str)]) {
        self.0.retain(|key, _| !grants.contains(key));
    }

    /// Updates the grants for a column that is renamed, or dropped if `to` is `None`.
    pub(crate) fn rename_column(&mut self, from: &str, to: Option<&str>) {
        self.0.retain(|_, columns| {
            if columns.remove(from) {
                columns.extend(to.map(str::to_owned));
            }
            !columns.is_empty()
        });
    }

    /// The pairs of a role and an operation.
    pub(crate) fn list_holders(&self) -> impl Iterator<Item = &(String, &'static str)> {
        self.0.keys()
    }

    /// Each role, operation and column.
    pub(crate) fn list_entries(&self) -> impl Iterator<Item = (&str, &'static str, &str)> {
        self.0.iter().flat_map(|((role, operation), columns)| {
            columns.iter().map(move |column| (role.as_str(), *operation, column.as_str()))
        })
    }
}
