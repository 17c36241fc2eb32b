//! `TRUNCATE`, as deletions in batches that fire no triggers, and restarts of sequences.

use aerodb_sql::{SourcePosition, SqlError, SqlResult, sqlstate};

use super::rewrite::has_text_key;
use super::{MigrationPlanner, RowSelection, StepAction};
use crate::commands::script::ScriptStatement;
use crate::derivation::records::{describe_table, is_id_counter};
use crate::model::{DefinitionModel, ValueSource, describe_key, report_missing_relation};
use crate::rendering::{quote_always, quote_key, quote_string};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::names::ObjectKey;
use crate::syntax::restarts::SequenceRestart;
use crate::syntax::tokens::tokenize;
use crate::syntax::trigger_events::TriggerEvents;

const ALTERNATIVE: &str = "Use DELETE.";

fn list_referencing<'m>(model: &'m DefinitionModel, key: &ObjectKey) -> Vec<&'m ObjectKey> {
    let others = model.tables.iter().filter(|(other, _)| *other != key);
    let found = others.filter(|(_, table)| table.foreign_keys.iter().any(|it| it.table == *key));
    found.map(|(other, _)| other).collect()
}

/// Empties tables that reference each other. Foreign keys are checked when a statement ends.
fn delete_together(tables: &[ObjectKey]) -> StepAction {
    let deletions = tables.iter().enumerate();
    let deletions: Vec<_> = deletions
        .map(|(at, key)| format!("aerodb_deleted_{at} as (delete from {})", quote_key(key)))
        .collect();
    StepAction::Load(vec![format!("with {} select 1", deletions.join(", "))])
}

fn read_truncated(
    model: &DefinitionModel,
    cursor: &mut StatementCursor<'_>,
) -> SqlResult<ObjectKey> {
    let is_only = cursor.is_at("only");
    let key = cursor.read_table()?;
    if is_only && model.tables.get(&key).is_some_and(|table| table.partitioning.is_some()) {
        let message = "cannot truncate only a partitioned table; remove ONLY";
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    Ok(key)
}

/// The name of the sequence that `restart` is about.
fn find_restarted<'m>(
    model: &'m DefinitionModel,
    restart: &'m SequenceRestart,
) -> SqlResult<&'m ObjectKey> {
    let key = &restart.relation;
    let Some(name) = &restart.column else { return Ok(key) };
    let table = model.tables.get(key).ok_or_else(|| report_missing_relation(key))?;
    if let Some(ValueSource::Identity { sequence, .. }) =
        table.find_column(name).map(|it| &it.source)
    {
        return Ok(sequence);
    }
    let message = format!("\"{name}\" is not an identity column of {}", describe_key(key));
    Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}

impl MigrationPlanner<'_, '_> {
    /// Plans `TRUNCATE` or `RESTART`.
    pub(super) fn plan_write(
        &mut self,
        model: &DefinitionModel,
        statement: &ScriptStatement<'_>,
    ) -> SqlResult<()> {
        let tokens = tokenize(statement.text);
        let Some(restart) = SequenceRestart::read(StatementCursor::new(statement.text, &tokens))
        else {
            return self.plan_truncation(model, statement);
        };
        if restart.is_optional && !model.has_relation(&restart.relation) {
            return Ok(());
        }
        let key = find_restarted(model, &restart)?;
        let sequence = model.sequences.get(key).ok_or_else(|| report_missing_relation(key))?;
        self.push_restart(key, restart.value.unwrap_or(sequence.start), statement.position);
        Ok(())
    }

    fn push_restart(&mut self, sequence: &ObjectKey, value: i64, position: SourcePosition) {
        let name = quote_string(&quote_key(sequence));
        let statement = format!("select setval({name}, {value}, false)");
        self.push_internal(position, StepAction::Run(vec![statement]));
    }

    fn plan_truncation(
        &mut self,
        model: &DefinitionModel,
        statement: &ScriptStatement<'_>,
    ) -> SqlResult<()> {
        let tokens = tokenize(statement.text);
        let mut cursor = StatementCursor::new(statement.text, &tokens);
        cursor.eat_any(&["truncate table", "truncate"]);
        let mut pending = cursor.read_list(|cursor| read_truncated(model, cursor))?;
        cursor.eat("continue identity");
        let (restarts, cascades) = (cursor.eat("restart identity"), cursor.read_cascade());
        cursor.expect_end()?;
        let mut at = 0;
        while let Some(key) = pending.get(at).cloned() {
            for other in list_referencing(model, &key) {
                if !pending.contains(other) {
                    let what =
                        format!("truncating a table that {} references", describe_key(other));
                    cascades.then_some(()).ok_or_else(|| refuse(&what, "Add CASCADE."))?;
                    pending.push(other.clone());
                }
            }
            at += 1;
        }
        while !pending.is_empty() {
            // Referencing tables come first.
            let is_free = |key| list_referencing(model, key).iter().all(|it| !pending.contains(it));
            let next = pending.iter().position(is_free);
            if next.is_none() && self.inputs.is_transaction {
                self.push_internal(statement.position, delete_together(&pending));
            }
            let key = pending.remove(next.unwrap_or(0));
            let collection = model.name_collection(&key);
            for source in model.triggers.get(&collection).into_iter().flatten() {
                if TriggerEvents::read(source)?.has_event("truncate") {
                    let what = format!("TRUNCATE of {} with a trigger", describe_key(&key));
                    return Err(refuse(&what, ALTERNATIVE));
                }
            }
            let Some(table) = model.tables.get(&key) else {
                let exists = model.views.contains_key(&key)
                    || self.catalog.collections.iter().any(|found| found.name == collection);
                if key.0 == "public" && !exists {
                    let message = format!("relation \"{}\" does not exist", key.1);
                    return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
                }
                return Err(refuse(&format!("TRUNCATE of {}", describe_key(&key)), ALTERNATIVE));
            };
            if self.inputs.populated.contains(&collection) {
                // Between steps, a new row could take a number that is then assigned again. Only a
                // counter of IDs skips the numbers that are taken.
                let mut sequences = table.columns.iter().filter_map(|it| it.source.sequence());
                if restarts
                    && !self.inputs.is_transaction
                    && sequences.any(|sequence| !is_id_counter(model, sequence))
                {
                    return Err(refuse("RESTART IDENTITY of a table with rows", "Omit it."));
                }
                self.inputs.uncertain.insert(collection);
            }
            let is_recursive = table.foreign_keys.iter().any(|it| it.table == key);
            let rows = RowSelection {
                table: quote_key(&key),
                alias: quote_always(&key.1),
                key: table.primary_key.first().filter(|_| !is_recursive).map(|it| quote_always(it)),
                is_key_text: has_text_key(&describe_table(model, &key, table)),
                filter: "true".to_owned(),
            };
            let head = format!("delete from {}", quote_key(&key));
            self.push(statement.position, StepAction::Write { rows, head, fires_triggers: false });
            if restarts {
                self.restart_sequences(model, &key, statement.position)?;
            }
        }
        Ok(())
    }

    /// Restarts the sequences that a table owns. A counter of IDs needs feature level 9.
    fn restart_sequences(
        &mut self,
        model: &DefinitionModel,
        table: &ObjectKey,
        position: SourcePosition,
    ) -> SqlResult<()> {
        for (key, sequence) in &model.sequences {
            if sequence.owner.as_ref().is_none_or(|owner| owner.0 != *table) {
                continue;
            }
            if is_id_counter(model, key) && self.catalog.is_below_level_9 {
                let message = format!(
                    "RESTART IDENTITY does not reset the IDs of {}; new rows continue after the \
                     highest ID that was ever assigned",
                    describe_key(table)
                );
                self.warn(message)?;
            } else {
                self.push_restart(key, sequence.start, position);
            }
        }
        Ok(())
    }
}
