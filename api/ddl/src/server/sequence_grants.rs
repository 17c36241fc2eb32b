//! The privileges on sequences, which are enforced under PostgreSQL's rules.

use std::collections::BTreeSet;

use aerodb_proto::SqlSequenceUsage;

use super::model::{DefinitionModel, ModelSequence, ObjectKey, ValueSource};
use super::records::is_id_counter;
use super::render::{quote_key, quote_name};

pub(super) const SEQUENCE_PRIVILEGES: [&str; 3] = ["select", "update", "usage"];
/// The privileges of which `nextval` needs one.
const NEXT_VALUE: &[&str] = &["update", "usage"];
/// The same for each function.
const FUNCTIONS: [(&str, &[&str]); 3] =
    [("currval", &["select", "usage"]), ("nextval", NEXT_VALUE), ("setval", &["update"])];

pub(super) type SequenceGrants = BTreeSet<(String, &'static str)>;

pub(super) fn list_default_grants() -> SequenceGrants {
    let roles = ["anon", "authenticated"].into_iter();
    roles.flat_map(|role| SEQUENCE_PRIVILEGES.map(|it| (role.to_owned(), it))).collect()
}

impl ModelSequence {
    pub(super) fn change_grants(&mut self, change: impl FnOnce(&mut SequenceGrants)) {
        let mut grants = self.grants.take().unwrap_or_else(list_default_grants);
        change(&mut grants);
        self.grants = Some(grants).filter(|grants| *grants != list_default_grants());
    }

    fn list_grants(&self) -> SequenceGrants {
        self.grants.clone().unwrap_or_else(list_default_grants)
    }

    /// A project file is applied after the default privileges, and must not depend on them.
    pub(super) fn render_grants(&self, model: &DefinitionModel, key: &ObjectKey) -> Vec<String> {
        let grants = self.list_grants();
        if self.grants.is_none() && model.list_sequence_defaults(&key.0) == grants {
            return Vec::new();
        }
        let name = quote_key(key);
        let mut statements =
            vec![format!("revoke all on sequence {name} from public, anon, authenticated")];
        statements.extend(grants.iter().map(|(role, privilege)| {
            format!("grant {privilege} on sequence {name} to {}", quote_name(role))
        }));
        statements
    }
}

impl DefinitionModel {
    /// The roles and privileges that a new sequence in `schema` gets.
    pub(super) fn list_sequence_defaults(&self, schema: &str) -> SequenceGrants {
        if !self.postgres_rules {
            return list_default_grants();
        }
        let own = self.sequence_defaults.iter().filter(|it| it.0.is_empty() || it.0 == schema);
        own.map(|(_, role, privilege)| (role.clone(), *privilege)).collect()
    }

    pub(super) fn describe_sequence_usage(&self) -> Vec<SqlSequenceUsage> {
        let mut records = Vec::new();
        for (key, sequence) in self.sequences.iter().filter(|_| self.postgres_rules) {
            let grants = sequence.list_grants();
            let owner = sequence.owner.as_ref();
            let owner = owner.and_then(|(table, name)| self.tables.get(table)?.find_column(name));
            let is_identity =
                owner.is_some_and(|it| matches!(it.source, ValueSource::Identity { .. }));
            for (function, privileges) in FUNCTIONS {
                // An identity column needs no privilege.
                if is_identity && function == "nextval" {
                    continue;
                }
                let held = grants.iter().filter(|(_, privilege)| privileges.contains(privilege));
                let grantees = held.map(|(role, _)| role.clone()).chain(["scoped_key".to_owned()]);
                records.push(SqlSequenceUsage {
                    sequence: format!("{}.{}", key.0, key.1),
                    function: function.to_owned(),
                    grantees: grantees.collect(),
                });
            }
        }
        records
    }

    /// False if the table has a `serial` key whose sequence none of `grantees` can advance. The
    /// collection's counter fills such a key, so no call of `nextval` would fail.
    pub(super) fn can_use_id_counter(&self, table: &ObjectKey, grantees: &BTreeSet<&str>) -> bool {
        let id = self.tables.get(table).and_then(|table| self.find_integer_id(table));
        let Some(ValueSource::Sequence(key)) = id.map(|id| &id.source) else { return true };
        let Some(grants) = self.sequences.get(key).map(ModelSequence::list_grants) else {
            return true;
        };
        grants.iter().any(|(role, it)| grantees.contains(role.as_str()) && NEXT_VALUE.contains(it))
            || !is_id_counter(self, key)
    }
}
