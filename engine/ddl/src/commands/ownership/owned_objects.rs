//! `REASSIGN OWNED` and `DROP OWNED`, which prepare a role for `DROP ROLE`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::CatalogObject;
use aerodb_sql::{SqlError, SqlResult};

use crate::commands::grants::read_roles;
use crate::commands::reader::DefinitionReader;
use crate::model::ObjectName;
use crate::model::grants::GrantSet;
use crate::model::roles::is_built_in;
use crate::model::table_parts::PolicyStatement;
use crate::syntax::cursor::{StatementCursor, refuse};

/// Removes `roles` from the policies, and drops those that applied to no other role.
fn remove_policy_roles(policies: &mut Vec<PolicyStatement>, roles: &[String]) {
    policies.retain_mut(|policy| {
        let is_for_everyone = policy.roles.is_empty();
        policy.roles.retain(|role| !roles.contains(role));
        is_for_everyone || !policy.roles.is_empty()
    });
}

impl DefinitionReader {
    /// Parses a list of roles, each of which must have been defined by `CREATE ROLE`.
    fn read_created_roles(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<Vec<String>> {
        let roles = read_roles(cursor, &self.author)?;
        match roles.iter().find(|role| !self.model.roles.contains(role)) {
            None => Ok(roles),
            Some(role) if is_built_in(role) => {
                Err(refuse(&format!("OWNED BY {role}"), "Name each object instead."))
            }
            Some(role) => {
                let message = format!("role \"{role}\" does not exist");
                Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message))
            }
        }
    }

    /// The schemas, relations and types that one of `roles` owns.
    fn list_owned_objects(&self, roles: &[String]) -> Vec<ObjectName> {
        let mut owners = self.model.list_owners();
        owners.retain(|(_, owner)| roles.iter().any(|role| role == owner));
        owners.into_iter().map(|(object, _)| object.clone()).collect()
    }

    /// Parses and applies what follows `REASSIGN OWNED BY`.
    pub(in crate::commands) fn reassign_owned(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let roles = self.read_created_roles(cursor)?;
        cursor.expect("to")?;
        let owner = self.read_new_owner(cursor)?;
        self.collect_routines();
        for object in self.list_owned_objects(&roles) {
            self.set_owner(&object, owner.as_deref());
        }
        for function in self.model.functions.iter_mut() {
            if let Some(former) = function.owner.take_if(|former| roles.contains(former)) {
                function.grants.remove_if(|grant| grant.role == former);
                function.owner.clone_from(&owner);
            }
        }
        self.is_stale = true;
        Ok(())
    }

    /// Parses and applies what follows `DROP OWNED BY`. It removes the roles from all policies,
    /// drops their objects, and revokes their privileges.
    pub(in crate::commands) fn drop_owned(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let roles = self.read_created_roles(cursor)?;
        let cascades = cursor.read_cascade();
        self.collect_routines();
        let model = &mut self.model;
        for table in model.objects.tables_mut().values_mut() {
            if table.policies.iter().flat_map(|it| &it.roles).any(|role| roles.contains(role)) {
                remove_policy_roles(&mut table.policies, &roles);
            }
        }
        remove_policy_roles(&mut model.file_policies, &roles);
        for policies in model.service_policies.values_mut() {
            remove_policy_roles(policies, &roles);
        }
        self.is_stale = true;
        self.drop_owned_objects(&roles, cascades)?;
        for name in &roles {
            self.revoke_all_privileges(name);
            self.model.roles.edit(name, |role| role.grants = GrantSet::EMPTY);
        }
        Ok(())
    }

    /// Drops the functions, relations, types and schemas that one of `roles` owns.
    fn drop_owned_objects(&mut self, roles: &[String], cascades: bool) -> SqlResult<()> {
        let catalog = self.compile()?.catalog();
        let mut objects = Vec::new();
        for function in catalog.functions() {
            if roles.iter().any(|role| function.owner() == Some(role.as_str())) {
                objects.push(catalog.identify_function(function));
            }
        }
        let mut sequences = Vec::new();
        let mut schemas = Vec::new();
        for object in self.list_owned_objects(roles) {
            match object {
                ObjectName::Relation(key) if self.model.sequences().contains_key(&key) => {
                    sequences.push(key)
                }
                ObjectName::Relation(key) => objects.push(CatalogObject::Relation(key)),
                ObjectName::Type(key) => objects.push(CatalogObject::Type(key)),
                // `public` cannot be dropped, so give it back to `postgres` instead.
                ObjectName::Schema(ref name) if name == "public" => self.set_owner(&object, None),
                ObjectName::Schema(name) => schemas.push(name),
                _ => {}
            }
        }
        // Drop them in one call, so that dependencies among them need no `CASCADE`.
        let subject = format!("an object of {}", roles.join(", "));
        self.drop_with_dependents(objects, &subject, cascades)?;
        self.collect_routines();
        self.model.functions.retain(|it| it.owner.as_ref().is_none_or(|it| !roles.contains(it)));
        self.is_stale = true;
        // Pass `true` for `IF EXISTS`, because an earlier drop may already have removed the object.
        sequences.iter().try_for_each(|key| self.drop_sequence(key, true, cascades))?;
        schemas.iter().try_for_each(|name| self.drop_schema(name, true, cascades))
    }
}
