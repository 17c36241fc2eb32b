//! Privileges on the app's functions, relations and schemas.

use std::collections::BTreeSet;

use aerodb_engine::sql::AUTH_SERVICE_ROLE;
use aerodb_sql::catalog::names::{SourceEdit, apply_edits, quote_name};
use aerodb_sql::{BACKEND_ROLE, FullName, SqlResult};

use super::change::PrivilegeChange;
use crate::commands::ownership::CURRENT_ROLE_KEYWORDS;
use crate::commands::reader::DefinitionReader;
use crate::model::grants::{GrantObject, GrantSet, SEQUENCE_PRIVILEGES, is_inert};
use crate::model::names::is_app_schema;
use crate::model::roles::{SERVICE_ROLE, is_internal_role};
use crate::model::table_parts::ROW_OPERATIONS;
use crate::syntax::cursor::StatementCursor;

impl DefinitionReader {
    /// Applies a statement about named functions. `cursor` is at the first name.
    pub(super) fn change_function_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_granted: bool,
    ) -> SqlResult<()> {
        let mut routine = *cursor;
        let key = routine.read_key()?;
        // Dumps also grant each function that an extension has created in `public`. Every role
        // can execute those that are built in.
        let is_foreign = (!is_app_schema(&key.schema) || !self.model.extensions.is_empty())
            && !self.compile()?.has_function(&key.schema, &key.name);
        if routine.is_at("(") {
            routine.take_group()?;
        }
        if is_granted && is_foreign && !routine.is_at(",") {
            cursor.take_until(&[]);
            let message = "grants on functions that no statement has defined are skipped";
            self.notify("notice", message.to_owned());
            return Ok(());
        }
        self.apply_routine_grant(cursor)
    }

    /// Passes the statement to the interpreter's catalog, which does not know the current role.
    pub(super) fn apply_routine_grant(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let mut edits: Vec<SourceEdit> = Vec::new();
        for pair in cursor.tokens.0.windows(2) {
            // After a schema, the keyword is the name of a function.
            if !pair[0].is(".") && CURRENT_ROLE_KEYWORDS.iter().any(|it| pair[1].is(it)) {
                edits.push((pair[1].offset..pair[1].end, quote_name(self.author.role())));
            }
        }
        cursor.take_until(&["to"]);
        if cursor.eat("to") && self.limits_public() {
            let grantees = cursor.tokens.0.iter().filter(|token| token.name() == Some("public"));
            edits.extend(grantees.map(|token| (token.offset..token.end, BACKEND_ROLE.to_owned())));
        }
        cursor.take_until(&[]);
        self.define(&apply_edits(cursor.text, edits))
    }

    /// Applies a statement about tables and views.
    pub(super) fn change_table_privileges(
        &mut self,
        mut objects: Vec<FullName>,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        // Dumps also grant the tables of extensions to the internal roles that never run SQL.
        if change.roles.iter().all(|role| is_internal_role(role) && role != AUTH_SERVICE_ROLE) {
            let model = &self.model;
            objects
                .retain(|key| model.tables().contains_key(key) || model.views().contains_key(key));
        }
        let grants = change.list_table_grants();
        // Inert privileges do not count against the budget.
        let enforced = grants.iter().filter(|(_, privilege)| !is_inert(privilege)).count();
        let entries = enforced + change.columns.len() * (1 + change.roles.len());
        self.spend(objects.len() * (1 + entries) / 8)?;
        self.change_service_revocations(&objects, change);
        let has_columns = !change.columns.is_empty();
        self.change_view_privileges(&mut objects, &grants, change.is_granted, has_columns)?;
        for key in &objects {
            let table = self.edit_table(key, "Control access to it with `aerodb policy`.")?;
            let entries = grants.iter().cloned().chain(change.list_service_grants(&key.schema));
            table.grants.change(GrantObject::Itself, entries, change.is_granted);
            change.apply_to_columns(table, &change.roles)?;
        }
        Ok(())
    }

    /// Records what `service_role` loses or regains on tables and views.
    fn change_service_revocations(&mut self, objects: &[FullName], change: &PrivilegeChange) {
        let operations = change.list_service_privileges(&ROW_OPERATIONS);
        if operations.is_empty() {
            return;
        }
        // Outside `public`, the file of a table starts by undoing the default privileges.
        let is_reset = self.is_reading_files && !change.is_granted && change.privileges == ["all"];
        let edit = |grants: &mut GrantSet| {
            grants.change_implied(
                GrantObject::Itself,
                SERVICE_ROLE,
                &operations,
                change.is_granted,
            );
        };
        for key in objects {
            if let Some(view) = self.model.objects.views_mut().get_mut(key) {
                edit(&mut view.grants);
            } else if let Some(table) = self.model.objects.tables_mut().get_mut(key)
                && (key.schema == "public" || !is_reset)
            {
                edit(&mut table.grants);
            }
        }
    }

    pub(super) fn change_sequence_privileges(
        &mut self,
        change: &PrivilegeChange,
        is_named: impl Fn(&FullName) -> bool,
    ) -> SqlResult<()> {
        let entries = change.list_sequence_grants();
        let service_privileges = change.list_service_privileges(&SEQUENCE_PRIVILEGES);
        let replaces_mark = change.names(BACKEND_ROLE) && self.is_strict() && self.limits_public();
        let mut changed = 0;
        let named: Vec<_> =
            self.model.sequences().keys().filter(|key| is_named(key)).cloned().collect();
        for key in &named {
            let Some(sequence) = self.model.objects.sequences_mut().get_mut(key) else { continue };
            if replaces_mark {
                sequence.grants.remove_closure_mark();
            }
            sequence.grants.change(GrantObject::Itself, entries.iter().cloned(), change.is_granted);
            sequence.grants.change_implied(
                GrantObject::Itself,
                SERVICE_ROLE,
                &service_privileges,
                change.is_granted,
            );
            changed += entries.len() + service_privileges.len();
        }
        self.spend(changed / 8)
    }

    /// The tables of `ALL TABLES IN SCHEMA`.
    pub(super) fn list_tables(&mut self, schemas: &[FullName]) -> Vec<FullName> {
        let schemas: BTreeSet<_> =
            schemas.iter().map(|FullName { name: schema, .. }| schema.as_str()).collect();
        if schemas.contains("public") {
            self.warn_of_native_collections();
        }
        self.model
            .tables()
            .keys()
            .filter(|key| schemas.contains(key.schema.as_str()))
            .cloned()
            .collect()
    }

    pub(super) fn change_schema_usage(
        &mut self,
        schemas: &[FullName],
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        self.spend(schemas.len() * change.roles.len())?;
        if change.includes("create") && self.stores_owners() {
            for FullName { name: schema, .. } in schemas {
                // The API's roles cannot run definitions.
                let roles = change
                    .roles
                    .iter()
                    .filter(|it| *it == "public" || self.model.roles.contains(it));
                let entries: Vec<_> = roles.map(|role| (role, "create")).collect();
                self.model.grants.change(GrantObject::schema(schema), entries, change.is_granted);
            }
        }
        if !change.includes("usage") {
            return Ok(());
        }
        for FullName { name: schema, .. } in schemas {
            let roles =
                change.roles.iter().filter(|it| *it != "service_role" || schema != "public");
            let object = GrantObject::schema(schema);
            self.model.grants.change(
                object.clone(),
                roles.map(|role| (role, "usage")),
                change.is_granted,
            );
            if schema == "public" && change.names("service_role") {
                self.model.grants.change_implied(
                    object,
                    SERVICE_ROLE,
                    &["usage"],
                    change.is_granted,
                );
            }
            if schema == "public" && !change.is_granted {
                self.warn_of_native_collections();
            }
        }
        self.is_stale = true;
        Ok(())
    }
}
