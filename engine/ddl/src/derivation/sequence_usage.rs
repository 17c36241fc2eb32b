//! Which roles can call `nextval`, `currval` and `setval` on each sequence.

use std::collections::BTreeSet;

use aerodb_proto::{SqlDefinitions, SqlSequenceUsage};
use aerodb_sql::{BACKEND_ROLE, FullName};

use super::records::is_id_counter;
use crate::model::grants::GrantObject;
use crate::model::{DefinitionModel, ModelSequence, ValueSource};

type SequenceEntry<'m> = (&'m FullName, &'m ModelSequence);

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
    /// The sequences without an owner and those of `tables`, ordered by name.
    pub(super) fn list_shared_sequences(&self, tables: &[&FullName]) -> Vec<SequenceEntry<'_>> {
        let owners = tables.iter().copied().map(Some).chain([None]);
        let mut sequences: Vec<_> = owners.flat_map(|it| self.list_owned_sequences(it)).collect();
        sequences.sort_by_key(|(key, _)| *key);
        sequences
    }

    /// The allowed roles for the sequences that `record` defines, and for the ID counters of
    /// `tables`. A sequence without these entries is open, so they must last as long as it does,
    /// even if the native API drops the table that owns it.
    pub(crate) fn describe_shared_usage(
        &self,
        record: &SqlDefinitions,
        tables: &[&FullName],
    ) -> Vec<SqlSequenceUsage> {
        let named = record.sequences.iter().map(|it| FullName::new(&it.schema, &it.name));
        let mut sequences = self.list_shared_sequences(tables);
        sequences.extend(named.filter_map(|key| self.sequences().get_key_value(&key)));
        sequences.sort_by_key(|(key, _)| *key);
        sequences.dedup_by_key(|(key, _)| *key);
        self.describe_sequence_usage(&sequences)
    }

    /// The allowed roles for the ID counter of `table`, if it has one.
    pub(super) fn describe_counter_usage(&self, table: &FullName) -> Vec<SqlSequenceUsage> {
        let mut sequences = self.list_owned_sequences(Some(table));
        sequences.retain(|(key, _)| is_id_counter(self, key));
        self.describe_sequence_usage(&sequences)
    }

    /// Returns the allowed roles for each sequence and each function that needs a privilege.
    fn describe_sequence_usage(&self, sequences: &[SequenceEntry<'_>]) -> Vec<SqlSequenceUsage> {
        let mut records = Vec::new();
        for &(key, sequence) in sequences {
            let grants = &sequence.grants;
            let owner = sequence.owner.as_ref();
            let owning_column =
                owner.and_then(|(table, name)| self.tables().get(table)?.find_column(name));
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
    pub(super) fn describe_login_sequences(
        &self,
        sequences: &[SequenceEntry<'_>],
    ) -> Vec<SqlSequenceUsage> {
        let mut records = Vec::new();
        for &(key, sequence) in sequences {
            let identity_table = sequence.owner.as_ref().and_then(|(table, column)| {
                let table = self.tables().get(table)?;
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
        let id = self.tables().get(table).and_then(|table| self.find_integer_id(table));
        let Some(ValueSource::Sequence(key)) = id.map(|id| &id.source) else { return true };
        let Some(sequence) = self.sequences().get(key) else { return true };
        let can_advance = sequence.grants.without_closure_mark().iter().any(|grant| {
            grantees.contains(grant.role.as_str()) && NEXT_VALUE.contains(&grant.privilege)
        });
        // A sequence that is not the collection's counter is checked by `nextval` itself.
        can_advance || !is_id_counter(self, key)
    }
}
