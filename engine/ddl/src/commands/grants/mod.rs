//! `GRANT`, `REVOKE` and `ALTER DEFAULT PRIVILEGES`.
//!
//! Four cases differ from the ordinary grants on tables, views and sequences:
//!
//! - `service_role` needs no grant in `public`, on views or on sequences, so its revocations are
//!   recorded.
//! - Privileges on functions are passed to the interpreter's catalog.
//! - Privileges on types, languages and the database limit only login roles.
//! - Of Supabase's built-in tables, only `storage.objects` and `realtime.messages` have grants.
//!
//! A change of access that would not be enforced causes a warning or an error.

mod annotated;
mod app_objects;
mod change;
mod defaults;
mod fixed_privileges;
mod initial;
mod languages;
mod service_objects;
mod target;
mod unenforced;

use aerodb_sql::{FullName, SqlResult};

use self::change::PrivilegeChange;
pub(super) use self::change::read_roles;
use self::target::GrantTarget;
use crate::commands::reader::DefinitionReader;
use crate::model::report_missing_relation;
use crate::syntax::cursor::StatementCursor;

impl DefinitionReader {
    /// Reads what follows `GRANT`, or `REVOKE` if `is_granted` is false.
    pub(super) fn change_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_granted: bool,
    ) -> SqlResult<()> {
        let preposition = if is_granted { "to" } else { "from" };
        let mut ahead = *cursor;
        if read_roles(&mut ahead, &self.author).is_ok() && ahead.is_at(preposition) {
            return self.read_membership(cursor, is_granted);
        }
        let mut change = PrivilegeChange::read(cursor, is_granted)?;
        let target = GrantTarget::read(cursor)?;
        let mut ahead = *cursor;
        ahead.take_until(&[preposition]);
        if ahead.eat(preposition) {
            self.require_grantees(&read_roles(&mut ahead, &self.author)?, is_granted)?;
        }
        if is_granted {
            self.warn_of_grant_option(*cursor);
        } else {
            self.review_revocation(*cursor, target, &change)?;
        }
        match target {
            GrantTarget::Function => {
                self.review_built_in_functions(*cursor, target, change)?;
                return self.change_function_privileges(cursor, is_granted);
            }
            GrantTarget::AllProcedures => return self.apply_routine_grant(cursor),
            GrantTarget::AllFunctions => {
                self.review_built_in_functions(*cursor, target, change)?;
                return self.apply_routine_grant(cursor);
            }
            _ => {}
        }
        let objects = cursor.read_list(StatementCursor::read_key)?;
        change.read_grantees(cursor, self)?;
        if !target.covers_tables() {
            change.refuse_columns()?;
        }
        match target {
            GrantTarget::Database => self.change_database_privileges(&objects, &change),
            GrantTarget::Language => self.change_language_privileges(&objects, &change),
            GrantTarget::Type => self.change_type_privileges(objects, &change),
            GrantTarget::Schema => self.change_enforced_privileges(objects, target, &change),
            _ => {
                change.resolve_public(self);
                self.change_enforced_privileges(objects, target, &change)
            }
        }
    }

    /// Applies a statement about schemas or relations.
    fn change_enforced_privileges(
        &mut self,
        mut objects: Vec<FullName>,
        target: GrantTarget,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        self.take_service_objects(&mut objects, target, change)?;
        if target.names_schemas() {
            objects
                .iter()
                .try_for_each(|FullName { name: schema, .. }| self.require_known_schema(schema))?;
        }
        match target {
            GrantTarget::Schema => self.change_schema_usage(&objects, change),
            GrantTarget::AllTables => {
                self.review_native_collections(&objects, change)?;
                let relations = [self.list_tables(&objects), self.list_views(&objects)].concat();
                self.change_table_privileges(relations, change)
            }
            GrantTarget::Sequence => {
                let missing = objects.iter().find(|key| !self.model.sequences().contains_key(key));
                if let Some(key) = missing {
                    return Err(report_missing_relation(key));
                }
                self.change_sequence_privileges(change, |key| objects.contains(key))
            }
            GrantTarget::AllSequences => {
                let is_named = |key: &FullName| {
                    objects.iter().any(|FullName { name: schema, .. }| *schema == key.schema)
                };
                self.change_sequence_privileges(change, is_named)
            }
            // The statement names only Supabase's internal roles, and often its internal tables.
            _ if change.roles.is_empty() => Ok(()),
            _ => {
                self.change_sequence_privileges(change, |key| objects.contains(key))?;
                objects.retain(|key| !self.model.sequences().contains_key(key));
                objects.retain(|key| self.model.find_shared_table(key).is_none());
                self.warn_of_partitions(&objects, change);
                self.change_table_privileges(objects, change)
            }
        }
    }
}
