//! Changes to triggers, which are stored as their `CREATE TRIGGER` statements.

use aerodb_engine::sql::StoredTrigger;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::apply_edits;
use aerodb_sql::{FullName, SqlError, SqlResult, SqlStatement, TriggerState};

use super::reader::DefinitionReader;
use crate::model::{AnnotationKind, ObjectName, ObjectPart, PartKind, report_missing_relation};
use crate::rendering::quote_name;
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::triggers::{RULE_PREFIX, TriggerParts, switch_trigger};

/// The trigger functions of Supabase's storage service. A pulled schema can define them, but they
/// depend on tables and settings that only that service has.
const STORAGE_TRIGGER_FUNCTIONS: &str = "delete_prefix_hierarchy_trigger \
    enforce_bucket_name_length objects_delete_cleanup objects_insert_prefix_trigger \
    objects_update_cleanup objects_update_level_trigger objects_update_prefix_trigger \
    prefixes_delete_cleanup prefixes_insert_trigger protect_delete update_updated_at_column";

/// Precedes `USER` where a migration has substituted it for `ALL`.
pub(crate) const REPLACED_ALL_COMMENT: &str = "/* instead of all */";

fn report_missing_trigger(name: &str, table: &FullName) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("trigger \"{name}\" for table \"{}\" does not exist", table.name),
    )
}

/// Whether the table belongs to a service that fires its triggers.
fn has_service_triggers(schema: &str, table: &str) -> bool {
    matches!(
        (schema, table),
        ("auth", "users" | "identities" | "mfa_factors" | "sessions") | ("storage", "objects")
    )
}

/// Refuses a trigger on a table whose service writes it without running SQL.
fn check_service_table(schema: &str, table: &str) -> SqlResult<()> {
    if has_service_triggers(schema, table) {
        return Ok(());
    }
    let alternative = match schema {
        "auth" => {
            "Use a trigger on auth.users, auth.sessions, auth.identities or auth.mfa_factors."
        }
        "storage" => "Use a trigger on storage.objects, and configure buckets in migrations.",
        _ => return Ok(()),
    };
    let mut error = refuse(&format!("a trigger on {schema}.{table}"), alternative);
    error.message += &format!(": the {schema} service would never fire it");
    Err(error)
}

/// Whether the `action` of a foreign key changes the referencing rows.
pub(crate) fn is_writing_action(action: &str) -> bool {
    !["no action", "restrict"].contains(&action)
}

/// Returns the error for an attempt to disable a foreign key's `ON DELETE` or `ON UPDATE` action.
pub(crate) fn refuse_suspension(foreign_key: &str) -> SqlError {
    let what = format!("disabling the actions of foreign key \"{foreign_key}\"");
    refuse(&what, "Use DISABLE TRIGGER USER, or drop the key and add it again.")
}

impl DefinitionReader {
    /// Applies `CREATE TRIGGER`. The internal triggers of Supabase's services, which generated
    /// schema diffs often include, are skipped with a notice.
    pub(crate) fn create_trigger(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let statement = SqlStatement::parse(cursor.text)?;
        let Some((target, function)) = statement.created_name().zip(statement.trigger_function())
        else {
            return self.define_routine(cursor);
        };
        if matches!(target.schema.as_str(), "storage" | "realtime")
            && function.schema == target.schema
            && (STORAGE_TRIGGER_FUNCTIONS.split(' ').any(|name| name == function.name)
                || !self.compile()?.has_function(&function.schema, &function.name))
        {
            cursor.take_until(&[]);
            let message = format!(
                "the triggers of Supabase's own services are skipped: {}.{}() does not run",
                function.schema, function.name
            );
            self.notify("notice", message);
            return Ok(());
        }
        check_service_table(&target.schema, &target.name)?;
        self.define_routine(cursor)?;
        if self.is_strict() {
            let table = ObjectName::Relation(FullName::new(target.schema, target.name));
            let part = ObjectPart::new(PartKind::Trigger, &target.trigger.unwrap_or_default());
            self.model.objects.assign_ids(&table, &[part]);
        }
        Ok(())
    }

    /// Applies the `DROP TRIGGER` statement `source`.
    pub(super) fn drop_trigger(&mut self, source: &str) -> SqlResult<()> {
        self.define(source)?;
        for dropped in SqlStatement::parse(source)?.dropped_names() {
            let table = FullName::new(dropped.schema, dropped.name);
            self.release_trigger(table, &dropped.trigger.unwrap_or_default());
        }
        Ok(())
    }

    /// Removes a dropped trigger from the record of its table.
    pub(super) fn release_trigger(&mut self, table: FullName, name: &str) {
        let table = ObjectName::Relation(table);
        let part = ObjectPart::new(PartKind::Trigger, name);
        // If an equal trigger replaces it, nothing but the comment changes in the table.
        if self.model.objects.find_comment(&table, &part).is_some() {
            self.touch_record(&table);
        }
        if self.model.objects.contains(&table) {
            self.model.objects.edit(&table).parts.remove(&part);
        }
    }

    /// Whether the triggers of `key` are in `service_triggers`, because it has no table record.
    fn has_shared_triggers(&self, key: &FullName) -> bool {
        has_service_triggers(&key.schema, &key.name)
            || (self.model.views().contains_key(key) && !self.model.tables().contains_key(key))
    }

    /// Replaces each trigger of a table by what `edit` returns, or drops it for `None`.
    fn edit_triggers(
        &mut self,
        key: &FullName,
        mut edit: impl FnMut(&StoredTrigger, &TriggerParts) -> SqlResult<Option<StoredTrigger>>,
    ) -> SqlResult<()> {
        // Copy new triggers into the model first, and have the catalog recompiled after the edit.
        self.collect_routines();
        self.is_stale = true;
        let triggers = if self.has_shared_triggers(key) {
            &mut self.model.service_triggers
        } else {
            let collection = self.model.name_collection(key);
            self.model.triggers.get_or_default(collection)
        };
        let mut edited = Vec::new();
        for trigger in triggers.iter() {
            let parts = TriggerParts::read(&trigger.source)?;
            edited.extend(if parts.table == *key {
                edit(trigger, &parts)?
            } else {
                Some(trigger.clone())
            });
        }
        *triggers = edited;
        Ok(())
    }

    /// Reads what follows `ENABLE TRIGGER` or `DISABLE TRIGGER`.
    pub(super) fn switch_triggers(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        state: TriggerState,
    ) -> SqlResult<()> {
        if state == TriggerState::Disabled
            && cursor.is_at("all")
            && self.feature_level < aerodb_proto::FEATURE_LEVEL_12
        {
            self.check_no_key_actions(key)?;
        }
        let includes_keys = cursor.is_at("all") || cursor.is_after_comment(REPLACED_ALL_COMMENT);
        if includes_keys && self.model.tables().contains_key(key) {
            if state == TriggerState::Disabled {
                self.annotate(key, ObjectPart::WHOLE, AnnotationKind::DisabledKeys, Vec::new());
            } else {
                self.remove_annotation(key, ObjectPart::WHOLE, AnnotationKind::DisabledKeys);
            }
        }
        let is_all = cursor.eat_any(&["all", "user"]).is_some();
        let name = (!is_all).then(|| cursor.read_name()).transpose()?;
        self.switch_named_triggers(key, name, state)
    }

    /// In PostgreSQL, `DISABLE TRIGGER ALL` also suspends foreign keys. A leader of release 0.4.0
    /// runs their actions, so reloading the table would delete or change the referencing rows.
    fn check_no_key_actions(&self, target: &FullName) -> SqlResult<()> {
        for key in self.model.list_keys_to(target) {
            if is_writing_action(&key.on_delete) || is_writing_action(&key.on_update) {
                return Err(refuse_suspension(&key.name));
            }
        }
        Ok(())
    }

    /// Enables or disables the trigger `name`. Without a name, it changes all triggers of the table
    /// except those that implement a `CREATE RULE`.
    pub(super) fn switch_named_triggers(
        &mut self,
        key: &FullName,
        name: Option<String>,
        state: TriggerState,
    ) -> SqlResult<()> {
        let mut is_found = false;
        self.edit_triggers(key, |trigger, parts| {
            let is_selected = match &name {
                Some(name) => *name == parts.name,
                None => !parts.name.starts_with(RULE_PREFIX),
            };
            if !is_selected {
                return Ok(Some(trigger.clone()));
            }
            is_found = true;
            switch_trigger(&trigger.source, parts, state).map(Some)
        })?;
        match name {
            Some(name) if !is_found => Err(report_missing_trigger(&name, key)),
            _ => Ok(()),
        }
    }

    /// Reads what follows `ALTER TRIGGER`.
    pub(super) fn rename_trigger(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let from = cursor.read_name()?;
        cursor.expect("on")?;
        let key = cursor.read_key()?;
        if !cursor.eat("rename to") {
            return Err(cursor.refuse_next("A trigger can only be renamed."));
        }
        let to = cursor.read_name()?;
        let mut is_found = false;
        if !self.has_table(&key) && !self.has_shared_triggers(&key) {
            return Err(report_missing_relation(&key));
        }
        self.edit_triggers(&key, |trigger, parts| {
            if parts.name == to {
                let message =
                    format!("trigger \"{to}\" for relation \"{}\" already exists", key.name);
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
            }
            is_found |= parts.name == from;
            let edit = (parts.name_bytes.clone(), quote_name(&to) + " ");
            let edits = if parts.name == from { vec![edit] } else { Vec::new() };
            let source = apply_edits(&trigger.source, edits);
            Ok(Some(StoredTrigger { source, state: trigger.state }))
        })?;
        if !is_found {
            return Err(report_missing_trigger(&from, &key));
        }
        self.model.objects.rename_part(&ObjectName::Relation(key), PartKind::Trigger, &from, &to);
        Ok(())
    }

    pub(super) fn remove_view_triggers(&mut self, view: &FullName) -> SqlResult<()> {
        for trigger in std::mem::take(&mut self.model.service_triggers) {
            if TriggerParts::read(&trigger.source)?.table != *view {
                self.model.service_triggers.push(trigger);
            }
        }
        Ok(())
    }
}
