//! `ALTER DEFAULT PRIVILEGES`, and the grants that new objects start with.

use std::collections::BTreeSet;

use aerodb_sql::SqlResult;

use super::change::{PrivilegeChange, read_roles};
use crate::commands::reader::DefinitionReader;
use crate::model::API_ROLES;
use crate::model::names::is_app_schema;
use crate::model::roles::is_internal_role;
use crate::model::sequence_grants::SEQUENCE_PRIVILEGES;
use crate::model::service_revocations::change_revocations;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::syntax::cursor::StatementCursor;

impl DefinitionReader {
    /// Whether a new object gets the default privileges of `role`. Project files and stored
    /// definitions also create the objects that are older than the defaults, and reset only the
    /// API's roles on them.
    pub(in crate::commands) fn applies_defaults_of(&self, role: &str) -> bool {
        self.is_strict() || API_ROLES.contains(&role)
    }

    /// The roles and privileges that a table, view or function in `schema` starts with.
    pub(in crate::commands) fn list_initial_grants(
        &self,
        schema: &str,
    ) -> Vec<(String, &'static str)> {
        let mut grants = self.model.list_defaults(schema);
        grants.retain(|(role, _)| self.applies_defaults_of(role));
        grants
    }

    /// The roles besides those of the API that have default privileges.
    pub(in crate::commands) fn list_default_grantees(&self) -> BTreeSet<String> {
        let defaults = self.model.default_privileges.iter().chain(&self.model.sequence_defaults);
        let roles = defaults.map(|(_, role, _)| role);
        roles.filter(|role| !API_ROLES.contains(&role.as_str())).cloned().collect()
    }

    /// Records what `service_role` loses or regains on the future sequences of `schema`.
    fn change_service_sequence_defaults(&mut self, schema: &str, change: &PrivilegeChange) {
        if !self.model.postgres_rules {
            return;
        }
        for privilege in change.list_service_privileges(&SEQUENCE_PRIVILEGES) {
            let entry = (schema.to_owned(), "service_role".to_owned(), privilege);
            if schema != "public" {
                change.apply(&mut self.model.sequence_defaults, [entry.clone()]);
            }
            if change.is_granted {
                self.model.revoked_sequence_defaults.remove(&entry);
            } else {
                self.model.revoked_sequence_defaults.insert(entry);
            }
        }
    }

    pub(in crate::commands) fn alter_default_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let mut schemas = vec![String::new()];
        let mut applies = true;
        while let Some(option) = cursor.eat_any(&["for role", "for user", "in schema"]) {
            if option == "in schema" {
                schemas = cursor.read_list(StatementCursor::read_name)?;
                schemas.iter().try_for_each(|schema| self.require_known_schema(schema))?;
            } else {
                // No other role creates objects.
                let creators = read_roles(cursor)?;
                applies = creators.iter().any(|role| role == "postgres");
                for role in creators.iter().filter(|role| !is_internal_role(role)) {
                    let message = format!(
                        "default privileges FOR ROLE {role} have no effect; only postgres creates \
                         objects"
                    );
                    self.notify("warning", message);
                }
            }
        }
        let verb = cursor.eat_any(&["grant", "revoke"]);
        let verb = verb.ok_or_else(|| cursor.reject("GRANT or REVOKE"))?;
        let mut change = PrivilegeChange::read(cursor, verb == "grant")?;
        change.refuse_columns()?;
        let kind = cursor.eat_any(&["tables", "functions", "routines", "sequences", "types"]);
        let kind = kind.ok_or_else(|| cursor.refuse_next("Grant on each object."))?;
        change.read_grantees(cursor, self)?;
        if verb == "revoke"
            && change.roles.iter().any(|role| role == "service_role")
            && !self.model.postgres_rules
        {
            self.warn_of_service_role();
        }
        schemas.retain(|schema| applies && is_app_schema(schema));
        if kind == "types" {
            return schemas.iter().try_for_each(|it| self.change_type_defaults(it, &change));
        }
        if !schemas.is_empty() {
            self.warn_of_omitted_roles(&change);
        }
        if !self.stores_all_grantees() {
            let others = change.roles.extract_if(.., |role| !API_ROLES.contains(&role.as_str()));
            for role in others.filter(|_| verb == "grant").collect::<Vec<_>>() {
                let message = format!(
                    "default privileges for {role} have no effect without aerodb.postgres_rules \
                     and feature level 10; grant each object"
                );
                self.notify("warning", message);
            }
        }
        let grants = match kind {
            "tables" => change.list_table_grants(),
            "functions" | "routines" if change.includes("execute") => {
                change.roles.iter().map(|role| (role.clone(), "execute")).collect()
            }
            "sequences" => {
                self.warn_of_unenforced(&change);
                change.list_sequence_grants()
            }
            _ => Vec::new(),
        };
        self.spend(schemas.len() * grants.len())?;
        for schema in &schemas {
            let entries = grants.iter().map(|(role, it)| (schema.clone(), role.clone(), *it));
            if kind == "sequences" {
                change.apply(&mut self.model.sequence_defaults, entries);
                self.change_service_sequence_defaults(schema, &change);
                continue;
            }
            change.apply(&mut self.model.default_privileges, entries);
            if kind == "tables" && schema == "public" && self.model.postgres_rules {
                let revoked = &mut self.model.default_service_revocations;
                change_revocations(
                    revoked,
                    &change.list_service_privileges(&ROW_OPERATIONS),
                    change.is_granted,
                );
            }
            if kind == "tables" {
                let grants = change.list_service_grants(schema).into_iter();
                let entries = grants.map(|(role, it)| (schema.clone(), role, it));
                change.apply(&mut self.model.default_privileges, entries);
            }
        }
        Ok(())
    }
}
