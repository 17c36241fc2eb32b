//! Which roles can call `nextval`, `currval` and `setval` on each sequence.

use std::collections::BTreeSet;

use aerodb_proto::SqlSequenceUsage;
use aerodb_sql::{BACKEND_ROLE, FullName};

use super::records::is_id_counter;
use crate::model::grants::GrantObject;
use crate::model::{DefinitionModel, ValueSource};

/// `nextval` needs any one of these privileges.
const NEXT_VALUE: &[&str] = &["update", "usage"];
/// Each sequence function, and `SELECT`, with the privileges that allow it.
const FUNCTIONS: [(&str, &[&str]); 4] = [
    ("currval", &["select", "usage"]),
    ("nextval", NEXT_VALUE),
    ("setval", &["update"]),
    ("select", &["select"]),
];

impl DefinitionModel {
    /// Returns the allowed roles for each sequence and each function that needs a privilege.
    pub(crate) fn describe_sequence_usage(&self) -> Vec<SqlSequenceUsage> {
        let mut records = Vec::new();
        for (key, sequence) in &self.sequences {
            let grants = &sequence.grants;
            let owner = sequence.owner.as_ref();
            let owning_column =
                owner.and_then(|(table, name)| self.tables.get(table)?.find_column(name));
            let is_identity =
                owning_column.is_some_and(|it| matches!(it.source, ValueSource::Identity { .. }));
            for (function, privileges) in FUNCTIONS {
                // An identity column needs no privilege.
                if is_identity && function == "nextval" {
                    continue;
                }
                let sufficient = grants
                    .list(GrantObject::Itself)
                    .filter(|(_, privilege)| privileges.contains(privilege));
                let mut grantees: Vec<_> = sufficient.map(|(role, _)| role.to_owned()).collect();
                // Always allow scoped API keys here, because the leader checks them against their
                // scope instead of grants.
                if function != "select" {
                    grantees.push("scoped_key".to_owned());
                }
                // `service_role` needs no grant. It is denied only if it has lost every privilege
                // that allows the function, and `public` has none of them.
                let revoked = grants.list_service_revocations();
                let is_denied_to_service = privileges.iter().all(|it| revoked.contains(it))
                    && grantees.iter().all(|it| it != "public")
                    && !privileges.iter().any(|it| {
                        grants.without_closure_mark().has(GrantObject::Itself, BACKEND_ROLE, it)
                    });
                records.push(SqlSequenceUsage {
                    sequence: format!("{}.{}", key.schema, key.name),
                    function: function.to_owned(),
                    grantees,
                    is_denied_to_service,
                });
            }
        }
        records
    }

    /// Like [`Self::describe_sequence_usage`], but for login roles.
    pub(super) fn describe_login_sequences(&self) -> Vec<SqlSequenceUsage> {
        let mut records = Vec::new();
        for (key, sequence) in &self.sequences {
            let identity_table = sequence.owner.as_ref().and_then(|(table, column)| {
                let table = self.tables.get(table)?;
                matches!(table.find_column(column)?.source, ValueSource::Identity { .. })
                    .then_some(table)
            });
            let held = sequence.grants.without_closure_mark();
            for (function, privileges) in FUNCTIONS {
                let mut grants: Vec<_> =
                    held.iter().filter(|it| privileges.contains(&it.privilege)).collect();
                // Whoever can insert a row can generate its identity.
                if let (Some(table), "nextval") = (identity_table, function) {
                    grants.extend(table.grants.iter().filter(|it| it.privilege == "insert"));
                }
                let roles: BTreeSet<_> = grants.into_iter().map(|it| it.role.clone()).collect();
                records.push(SqlSequenceUsage {
                    sequence: format!("{}.{}", key.schema, key.name),
                    function: function.to_owned(),
                    grantees: roles.into_iter().collect(),
                    is_denied_to_service: false,
                });
            }
        }
        records
    }

    /// Returns false if the table has a `serial` key whose sequence none of `grantees` can advance.
    /// The collection's counter fills such a key without calling `nextval`, so the caller must deny
    /// the insert itself.
    pub(super) fn can_use_id_counter(&self, table: &FullName, grantees: &BTreeSet<&str>) -> bool {
        let id = self.tables.get(table).and_then(|table| self.find_integer_id(table));
        let Some(ValueSource::Sequence(key)) = id.map(|id| &id.source) else { return true };
        let Some(sequence) = self.sequences.get(key) else { return true };
        let can_advance = sequence.grants.without_closure_mark().iter().any(|grant| {
            grantees.contains(grant.role.as_str()) && NEXT_VALUE.contains(&grant.privilege)
        });
        // A sequence that is not the collection's counter is checked by `nextval` itself.
        can_advance || !is_id_counter(self, key)
    }
}
