//! Applies `ALTER DEFAULT PRIVILEGES`, which sets the grants that future objects start with.
//!
//! The defaults for the objects of `postgres` are stored in the model's grants, and those for the
//! objects of a custom role in that role. An empty schema name stands for all schemas.
//! `model::grants` explains implied privileges and the states of a grant.

use std::collections::BTreeSet;

use aerodb_sql::SqlResult;

use super::change::PrivilegeChange;
use crate::commands::reader::DefinitionReader;
use crate::model::API_ROLES;
use crate::model::grants::{
    FutureKind, GrantObject, GrantState, Privilege, SEQUENCE_PRIVILEGES, is_built_in_default,
};
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::roles::{BUILT_IN_MARK, SERVICE_ROLE, is_internal_role};
use crate::model::table_parts::ROW_OPERATIONS;
use crate::syntax::cursor::StatementCursor;

impl FutureKind {
    /// The pairs of a role and a privilege that `change` grants or revokes on future objects of
    /// this kind in `schema`.
    fn list_entries(self, schema: &str, change: &PrivilegeChange) -> Vec<(String, Privilege)> {
        match self {
            Self::Tables => {
                [change.list_table_grants(), change.list_service_grants(schema)].concat()
            }
            Self::Sequences => change.list_sequence_grants(),
            Self::Functions if change.includes("execute") => {
                change.roles.iter().map(|role| (role.clone(), "execute")).collect()
            }
            Self::Functions | Self::Types => Vec::new(),
        }
    }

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
    /// The roles that receive default privileges, except for `API_ROLES`.
    pub(in crate::commands) fn list_default_grantees(&self) -> BTreeSet<String> {
        let roles = self.model.grants.list_defaults().map(|default| default.role);
        roles.filter(|role| !API_ROLES.contains(role)).map(str::to_owned).collect()
    }

    /// Parses and applies what follows `ALTER DEFAULT PRIVILEGES`.
    pub(in crate::commands) fn alter_default_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        // Without `IN SCHEMA`, the statement applies to all schemas, written as the empty name.
        let mut schemas = vec![String::new()];
        let mut creators = vec![self.author.role().to_owned()];
        while let Some(option) = cursor.eat_any(&["for role", "for user", "in schema"]) {
            if option == "in schema" {
                schemas = cursor.read_list(StatementCursor::read_name)?;
                schemas.iter().try_for_each(|schema| self.require_known_schema(schema))?;
            } else {
                creators = cursor.read_list(|cursor| self.author.read_role(cursor))?;
            }
        }
        let is_granted = cursor.eat("grant");
        if !is_granted && !cursor.eat("revoke") {
            return Err(cursor.reject("GRANT or REVOKE"));
        }
        let mut change = PrivilegeChange::read(cursor, is_granted)?;
        change.refuse_columns()?;
        self.warn_of_grant_option(*cursor);
        let objects = FutureKind::read(cursor)?;
        change.read_grantees(cursor, self)?;
        self.require_roles(&creators)?;
        self.require_grantees(&change.roles, is_granted)?;
        for creator in creators.iter().filter(|role| !is_internal_role(role)) {
            self.change_role_defaults(creator, objects, &schemas, &change)?;
        }
        // Custom roles were handled above, and the code below changes the defaults of `postgres`.
        // If the statement is not for `postgres`, empty `schemas`, so that the loops below do
        // nothing.
        if creators.iter().all(|role| role != "postgres") {
            schemas.clear();
        }
        // Remove Supabase's own schemas from the list, because their defaults are not stored.
        for schema in schemas.extract_if(.., |schema| !is_app_schema(schema)) {
            self.warn_of_ignored_schema_defaults(&schema, objects, &change);
        }
        // Every project starts with *built-in* default grants, such as those to `anon` in `public`,
        // which apply only if a setting turns them on. Granting one of them explicitly makes it
        // *declared* (`GrantState::Declared`), and it then applies without that. A dump lists the
        // built-in grants as well, but adds the SQL comment `BUILT_IN_MARK`, so that restoring the
        // dump does not declare them.
        let is_built_in = is_granted && cursor.text.contains(BUILT_IN_MARK);
        let is_declared = is_granted && !is_built_in;
        if objects != FutureKind::Types && !is_built_in {
            change.resolve_public(self);
        }
        for schema in &schemas {
            if objects == FutureKind::Types {
                self.change_type_defaults(schema, &change)?;
                continue;
            }
            let entries = objects.list_entries(schema, &change);
            self.spend(entries.len())?;
            let object = GrantObject::future(objects, schema);
            for (role, privilege) in entries {
                if is_declared && is_built_in_default(schema, &role, privilege) {
                    self.model.grants.set(object.clone(), &role, privilege, GrantState::Declared);
                } else {
                    self.model.grants.change(object.clone(), [(role, privilege)], is_granted);
                }
            }
            self.change_service_defaults(objects, schema, &change);
        }
        Ok(())
    }

    /// Changes the default privileges of the objects that the custom role `creator` creates.
    fn change_role_defaults(
        &mut self,
        creator: &str,
        kind: FutureKind,
        schemas: &[String],
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if !self.stores_owners() || !self.model.roles.contains(creator) || kind == FutureKind::Types
        {
            let what = format!("these default privileges FOR ROLE {creator}");
            if !change.is_granted {
                let alternative = "Revoke the privilege on each object.";
                return self.reject_restriction(&format!("revoking {what}"), alternative);
            }
            self.notify("warning", format!("{what} have no effect"));
            return Ok(());
        }
        for schema in schemas {
            let object = GrantObject::future(kind, schema);
            let entries = kind.list_entries(schema, change);
            self.spend(entries.len())?;
            self.model.roles.edit(creator, |role| {
                role.grants.change(object.clone(), entries, change.is_granted);
                // `EXECUTE` for `public` in all schemas is implied, so its revocation is stored.
                if kind == FutureKind::Functions && schema.is_empty() && change.names("public") {
                    role.grants.change_implied(object, "public", &["execute"], change.is_granted);
                }
            });
        }
        Ok(())
    }

    /// Records the privileges that `service_role` loses or regains on future objects. That role has
    /// them without a grant, so they are stored as revocations.
    fn change_service_defaults(
        &mut self,
        kind: FutureKind,
        schema: &str,
        change: &PrivilegeChange,
    ) {
        let privileges = match kind {
            FutureKind::Tables if schema == "public" => {
                change.list_service_privileges(&ROW_OPERATIONS)
            }
            FutureKind::Sequences => change.list_service_privileges(&SEQUENCE_PRIVILEGES),
            _ => return,
        };
        let object = GrantObject::future(kind, schema);
        if change.is_granted && schema != "public" {
            // Store an explicit grant, because a revocation can be for one schema and the grant for
            // all schemas, or the reverse. The grant then overrides it.
            self.model.grants.grant(object, privileges.into_iter().map(|it| (SERVICE_ROLE, it)));
        } else {
            self.model.grants.change_implied(object, SERVICE_ROLE, &privileges, change.is_granted);
        }
    }

    /// Default privileges in Supabase's schemas are not stored. Warns if the app can create objects
    /// in `schema` that would lack a grant.
    fn warn_of_ignored_schema_defaults(
        &mut self,
        schema: &str,
        objects: FutureKind,
        change: &PrivilegeChange,
    ) {
        let would_lack_grant = match objects {
            FutureKind::Tables | FutureKind::Sequences => schema == EXTENSIONS_SCHEMA,
            FutureKind::Functions => {
                matches!(schema, "auth" | "storage")
                    && !self.model.grants.has(GrantObject::future(objects, ""), "public", "execute")
            }
            FutureKind::Types => false,
        };
        let names_app_role = change.roles.iter().any(|role| !is_internal_role(role));
        if would_lack_grant && change.is_granted && names_app_role {
            let message =
                format!("default privileges in {schema} have no effect; grant each object");
            self.notify("warning", message);
        }
    }
}
