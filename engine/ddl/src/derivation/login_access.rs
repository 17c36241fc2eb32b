//! Builds the record with which the interpreter limits login roles and their code: the confined
//! roles (see `DefinitionModel::is_confined`), the owners of objects, and the grants on sequences.

use aerodb_proto::sql_login_access::{ConfinedRole, Ownership};
use aerodb_proto::{SqlLoginAccess, SqlName, SqlTableAccess};
use aerodb_sql::FullName;

use crate::model::roles::Role;
use crate::model::{DefinitionModel, ObjectName};

impl DefinitionModel {
    /// Returns that record for the shared objects and `tables`, or `None` if it would be empty.
    pub(super) fn describe_login_access(
        &self,
        tables: &[&FullName],
    ) -> Option<Box<SqlLoginAccess>> {
        let mut access = SqlLoginAccess::default();
        for name in self.roles.select(Role::is_for_logins).filter(|name| self.is_confined(name)) {
            let grantees = self.list_grantees(name);
            access.roles.push(ConfinedRole {
                name: name.clone(),
                can_connect: grantees.iter().any(|it| self.has_database_privilege(it, "connect")),
                grantees: grantees.into_iter().map(str::to_owned).collect(),
                assumable: self
                    .roles
                    .list_all_groups(name)
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
            });
        }
        let mut owners = self.list_shared_owners();
        owners.extend(tables.iter().filter_map(|&key| {
            Some((ObjectName::Relation(key.clone()), self.find_relation_owner(key)?))
        }));
        for (object, role) in &owners {
            // Include only tables, views and domains. The interpreter looks up the owner only of
            // objects that can contain code.
            let key = match object {
                ObjectName::Relation(key) if !self.sequences().contains_key(key) => key,
                ObjectName::Type(key)
                    if self.domains().contains_key(key) && !self.has_relation(key) =>
                {
                    key
                }
                _ => continue,
            };
            access.owners.push(self.describe_ownership(key, role));
        }
        if !access.roles.is_empty() {
            access.sequence_usage =
                self.describe_login_sequences(&self.list_shared_sequences(tables));
        }
        (access != SqlLoginAccess::default()).then(|| Box::new(access))
    }

    /// The entries of the table `key` that concern login roles.
    pub(super) fn describe_login_entries(&self, key: &FullName) -> SqlTableAccess {
        let mut usage = self.describe_login_sequences(&self.list_owned_sequences(Some(key)));
        usage.retain(|it| !it.grantees.is_empty());
        SqlTableAccess {
            owner: self.find_relation_owner(key).map(|role| self.describe_ownership(key, role)),
            login_sequence_usage: usage,
            ..SqlTableAccess::default()
        }
    }

    fn describe_ownership(&self, key: &FullName, role: &str) -> Ownership {
        Ownership {
            object: Some(SqlName { schema: key.schema.clone(), name: key.name.clone() }),
            role: role.to_owned(),
            is_subject_to_policies: self.is_row_security_forced(key)
                && !self.roles.get(role).bypasses_policies,
        }
    }
}
