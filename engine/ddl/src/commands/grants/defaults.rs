//! `ALTER DEFAULT PRIVILEGES`.

use std::collections::BTreeSet;

use aerodb_sql::SqlResult;

use super::change::{PrivilegeChange, read_roles};
use crate::commands::reader::DefinitionReader;
use crate::model::API_ROLES;
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::roles::{BUILT_IN_MARK, is_built_in_default, is_internal_role};
use crate::model::sequence_grants::SEQUENCE_PRIVILEGES;
use crate::model::service_revocations::change_revocations;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::syntax::cursor::StatementCursor;

/// The objects that default privileges apply to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FutureObjects {
    Tables,
    Functions,
    Sequences,
    Types,
}

impl FutureObjects {
    fn read(cursor: &mut StatementCursor<'_>) -> SqlResult<Self> {
        match cursor.eat_any(&["tables", "functions", "routines", "sequences", "types"]) {
            Some("tables") => Ok(Self::Tables),
            Some("functions" | "routines") => Ok(Self::Functions),
            Some("sequences") => Ok(Self::Sequences),
            Some("types") => Ok(Self::Types),
            _ => Err(cursor.refuse_next("Grant on each object.")),
        }
    }
}

impl DefinitionReader {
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
        let is_granted = cursor.eat("grant");
        if !is_granted && !cursor.eat("revoke") {
            return Err(cursor.reject("GRANT or REVOKE"));
        }
        let mut change = PrivilegeChange::read(cursor, is_granted)?;
        change.refuse_columns()?;
        let objects = FutureObjects::read(cursor)?;
        change.read_grantees(cursor, self)?;
        if !is_granted && change.names("service_role") && !self.model.postgres_rules {
            self.warn_of_service_role();
        }
        if !applies {
            schemas.clear();
        }
        for schema in schemas.extract_if(.., |schema| !is_app_schema(schema)) {
            self.warn_of_service_defaults(&schema, objects, &change);
        }
        if objects != FutureObjects::Types {
            if !schemas.is_empty() {
                self.warn_of_omitted_roles(&change);
            }
            self.remove_unstored_grantees(&mut change);
        }
        if objects == FutureObjects::Sequences {
            self.warn_of_unenforced(&change);
        }
        let is_built_in = is_granted && cursor.text.contains(BUILT_IN_MARK);
        if !is_built_in && !self.is_below_level_11 {
            schemas.iter().for_each(|schema| self.declare_defaults(schema, objects, &change));
        }
        schemas.iter().try_for_each(|schema| match objects {
            FutureObjects::Tables => self.change_table_defaults(schema, &change),
            FutureObjects::Functions => self.change_function_defaults(schema, &change),
            FutureObjects::Sequences => self.change_sequence_defaults(schema, &change),
            FutureObjects::Types => self.change_type_defaults(schema, &change),
        })
    }

    /// Records the built-in default privileges that `change` names. Once a statement has granted
    /// one, it also applies to the objects that connections create.
    fn declare_defaults(&mut self, schema: &str, objects: FutureObjects, change: &PrivilegeChange) {
        let model = &mut self.model;
        let (declared, grants) = match objects {
            FutureObjects::Tables => (&mut model.declared_defaults, change.list_table_grants()),
            FutureObjects::Sequences => {
                (&mut model.declared_sequence_defaults, change.list_sequence_grants())
            }
            FutureObjects::Functions if change.includes("execute") => {
                let grants = change.roles.iter().map(|role| (role.clone(), "execute"));
                (&mut model.declared_defaults, grants.collect())
            }
            FutureObjects::Functions | FutureObjects::Types => return,
        };
        let entries = grants.into_iter().map(|(role, it)| (schema.to_owned(), role, it));
        change.apply(declared, entries.filter(is_built_in_default));
    }

    /// Default privileges in Supabase's schemas are not stored. Warns if the app can create objects
    /// in `schema` that would lack a grant.
    fn warn_of_service_defaults(
        &mut self,
        schema: &str,
        objects: FutureObjects,
        change: &PrivilegeChange,
    ) {
        let is_missed = match objects {
            FutureObjects::Tables | FutureObjects::Sequences => schema == EXTENSIONS_SCHEMA,
            FutureObjects::Functions => {
                let public_default = (String::new(), "public".to_owned(), "execute");
                matches!(schema, "auth" | "storage")
                    && !self.model.default_privileges.contains(&public_default)
            }
            FutureObjects::Types => false,
        };
        let names_app_role = change.roles.iter().any(|role| !is_internal_role(role));
        if is_missed && change.is_granted && names_app_role {
            let message =
                format!("default privileges in {schema} have no effect; grant each object");
            self.notify("warning", message);
        }
    }

    /// Removes the roles whose default privileges cannot be stored.
    fn remove_unstored_grantees(&mut self, change: &mut PrivilegeChange) {
        if self.stores_all_grantees() {
            return;
        }
        for role in change.roles.extract_if(.., |role| !API_ROLES.contains(&role.as_str())) {
            if change.is_granted {
                let message = format!(
                    "default privileges for {role} have no effect without aerodb.postgres_rules \
                     and feature level 10; grant each object"
                );
                self.notify("warning", message);
            }
        }
    }

    fn change_table_defaults(&mut self, schema: &str, change: &PrivilegeChange) -> SqlResult<()> {
        let mut grants = change.list_table_grants();
        self.spend(grants.len())?;
        grants.extend(change.list_service_grants(schema));
        let entries = grants.into_iter().map(|(role, it)| (schema.to_owned(), role, it));
        change.apply(&mut self.model.default_privileges, entries);
        if schema == "public" && self.model.postgres_rules {
            let operations = change.list_service_privileges(&ROW_OPERATIONS);
            let revoked = &mut self.model.default_service_revocations;
            change_revocations(revoked, &operations, change.is_granted);
        }
        Ok(())
    }

    fn change_function_defaults(
        &mut self,
        schema: &str,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if !change.includes("execute") {
            return Ok(());
        }
        self.spend(change.roles.len())?;
        let entries = change.roles.iter().map(|role| (schema.to_owned(), role.clone(), "execute"));
        change.apply(&mut self.model.default_privileges, entries);
        Ok(())
    }

    fn change_sequence_defaults(
        &mut self,
        schema: &str,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let grants = change.list_sequence_grants();
        self.spend(grants.len())?;
        let entries = grants.into_iter().map(|(role, it)| (schema.to_owned(), role, it));
        change.apply(&mut self.model.sequence_defaults, entries);
        self.change_service_sequence_defaults(schema, change);
        Ok(())
    }
}
