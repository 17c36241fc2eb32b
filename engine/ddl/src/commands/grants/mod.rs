//! `GRANT`, `REVOKE` and `ALTER DEFAULT PRIVILEGES`.
//!
//! Four cases differ from the ordinary grants on tables, views and sequences:
//!
//! - `service_role` needs no grant in `public`, on views or on sequences, so its revocations are
//!   recorded.
//! - Privileges on functions are passed to the interpreter's catalog.
//! - Privileges on types and on the database are only recorded, for the system catalog.
//! - Of Supabase's built-in tables, only `storage.objects` and `realtime.messages` have grants.
//!
//! A `REVOKE` that would not be enforced causes a warning or an error.

mod annotated;
mod app_objects;
mod change;
mod defaults;
mod service_objects;
mod unenforced;

use aerodb_engine::sql::AUTH_SERVICE_ROLE;
use aerodb_sql::SqlResult;

use self::annotated::DATABASE_PRIVILEGES;
use self::change::PrivilegeChange;
pub(super) use self::change::read_roles;
use crate::commands::reader::DefinitionReader;
use crate::model::names::is_app_schema;
use crate::model::roles::is_internal_role;
use crate::model::{ObjectName, report_missing_relation};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::names::ObjectKey;

impl DefinitionReader {
    /// Reads what follows `GRANT`, or `REVOKE` if `is_granted` is false.
    pub(super) fn change_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_granted: bool,
    ) -> SqlResult<()> {
        let preposition = if is_granted { "to" } else { "from" };
        let mut ahead = *cursor;
        if read_roles(&mut ahead).is_ok() && ahead.is_at(preposition) {
            return self.read_membership(cursor, is_granted);
        }
        let mut change = PrivilegeChange::read(cursor, is_granted)?;
        if !is_granted {
            self.review_revocation(*cursor, &change)?;
        }
        let mut routine = *cursor;
        if routine.eat_any(&["function", "procedure", "routine"]).is_some() {
            return self.change_function_privileges(cursor, routine, is_granted);
        }
        if routine.eat_any(&["all functions", "all procedures", "all routines"]).is_some() {
            return self.define_routine(cursor);
        }
        let kinds = [
            "all tables in schema",
            "all sequences in schema",
            "database",
            "schema",
            "sequence",
            "type",
            "domain",
            "table",
        ];
        let mut ahead = *cursor;
        // A table can have one of these names.
        if ahead.eat_any(&["language", "large object", "parameter", "tablespace"]).is_some()
            && ahead.eat_any(&["to", "from", ",", "."]).is_none()
        {
            return Err(
                cursor.refuse_next("Remove the statement; clients cannot use such objects.")
            );
        }
        let kind = cursor.eat_any(&kinds).unwrap_or("table");
        let mut objects = cursor.read_list(StatementCursor::read_key)?;
        change.read_grantees(cursor, self)?;
        if !["table", "all tables in schema"].contains(&kind) {
            change.refuse_columns()?;
        }
        if kind == "database" {
            self.warn_of_annotated(&DATABASE_PRIVILEGES, &change);
            if objects.iter().any(|(_, name)| name == "postgres") {
                let database = ObjectName::of_database();
                let initial = DATABASE_PRIVILEGES.list_initial();
                self.annotate_privileges(&database, &DATABASE_PRIVILEGES, initial, &change)?;
            }
            return Ok(());
        }
        if matches!(kind, "type" | "domain") {
            return self.change_type_privileges(objects, &change);
        }
        self.skip_service_objects(&mut objects, kind, &change)?;
        if kind.ends_with("schema") {
            objects.iter().try_for_each(|(_, schema)| self.require_known_schema(schema))?;
        }
        // Dumps grant Supabase's own objects to its internal roles, which needs no warning.
        let are_schemas = kind.ends_with("schema");
        if objects.iter().any(|key| is_app_schema(if are_schemas { &key.1 } else { &key.0 })) {
            self.warn_of_omitted_roles(&change);
        }
        match kind {
            "schema" => return self.change_schema_usage(&objects, &change),
            "all tables in schema" => {
                objects = [self.list_tables(&objects), self.list_views(&objects)].concat();
            }
            // The statement names only Supabase's internal roles, and often its internal tables.
            "table" if change.roles.is_empty() => return Ok(()),
            "sequence" => {
                if let Some(key) = objects.iter().find(|it| !self.model.sequences.contains_key(*it))
                {
                    return Err(report_missing_relation(key));
                }
                return self.change_sequence_privileges(&change, |key| objects.contains(key));
            }
            "all sequences in schema" => {
                let is_named = |key: &ObjectKey| objects.iter().any(|(_, schema)| *schema == key.0);
                return self.change_sequence_privileges(&change, is_named);
            }
            _ => {
                self.change_sequence_privileges(&change, |key| objects.contains(key))?;
                objects.retain(|key| !self.model.sequences.contains_key(key));
                objects.retain(|key| self.model.find_parent(key).is_none());
            }
        }
        // Dumps also grant the tables of extensions to the internal roles that never run SQL.
        if change.roles.iter().all(|role| is_internal_role(role) && role != AUTH_SERVICE_ROLE) {
            let model = &self.model;
            objects.retain(|key| model.tables.contains_key(key) || model.views.contains_key(key));
        }
        let mut column_roles = change.roles.clone();
        column_roles.retain(|role| self.model.postgres_rules || role != "service_role");
        let grants = change.list_table_grants();
        let entries = grants.len() + change.columns.len() * (1 + change.roles.len());
        self.spend(objects.len() * (1 + entries) / 8)?;
        self.change_service_revocations(&objects, &change);
        self.change_view_privileges(&mut objects, &grants, is_granted, !change.columns.is_empty())?;
        for key in &objects {
            let table = self.edit_table(key, "Control access to it with `aerodb policy`.")?;
            change.apply(&mut table.grants, grants.iter().cloned());
            change.apply(&mut table.grants, change.list_service_grants(&key.0));
            change.apply_to_columns(table, &column_roles)?;
        }
        Ok(())
    }
}
