//! Plans `TRUNCATE`, and the `RESTART` of sequences and identity columns.
//!
//! If `books` references `authors`, then `TRUNCATE authors RESTART IDENTITY CASCADE` empties
//! `books`, then `authors`, and calls `setval` on the sequences that these tables own.
//!
//! Each step also has the form of a `DELETE` without triggers. Leaders below feature level 11 need
//! it, and so does an online migration that cannot lock the tables.

use std::collections::BTreeSet;

use aerodb_proto::SqlTruncation;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SourcePosition, SqlError, SqlResult};

use super::rewrite::has_text_key;
use super::{MigrationPlanner, RowSelection, StepAction};
use crate::commands::script::ScriptStatement;
use crate::derivation::records::{describe_table, is_id_counter};
use crate::model::{
    DefinitionModel, ModelTable, ValueSource, describe_key, report_missing_relation,
};
use crate::rendering::{quote_always, quote_key, quote_string};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::restarts::SequenceRestart;
use crate::syntax::tokens::tokenize;
use crate::syntax::trigger_events::TriggerEvents;

const ALTERNATIVE: &str = "Use DELETE.";

/// The other tables that have a foreign key to the table `key`.
fn list_referencing<'m>(model: &'m DefinitionModel, key: &FullName) -> Vec<&'m FullName> {
    let others = model.tables.iter().filter(|(other, _)| *other != key);
    let found = others.filter(|(_, table)| table.foreign_keys.iter().any(|it| it.table == *key));
    found.map(|(other, _)| other).collect()
}

/// `tables`, and the tables that reference them directly or indirectly.
fn list_with_referencing<'m>(
    model: &'m DefinitionModel,
    tables: &'m [FullName],
) -> BTreeSet<&'m FullName> {
    let mut found = BTreeSet::new();
    let mut pending: Vec<&FullName> = tables.iter().collect();
    while let Some(key) = pending.pop() {
        if found.insert(key) {
            pending.extend(list_referencing(model, key));
        }
    }
    found
}

/// Whether one of `tables` has a foreign key that forbids deleting referenced rows of `key`.
fn is_deletion_blocked(model: &DefinitionModel, key: &FullName, tables: &[FullName]) -> bool {
    let others = tables.iter().filter(|other| *other != key);
    let mut foreign_keys =
        others.filter_map(|other| model.tables.get(other)).flat_map(|it| &it.foreign_keys);
    foreign_keys
        .any(|it| it.table == *key && !matches!(it.on_delete.as_str(), "cascade" | "set null"))
}

/// Empties `tables` in one statement. This works even if they reference each other, because
/// foreign keys are checked when the statement ends. A `Load` step fires no triggers.
fn delete_together(tables: &[FullName]) -> StepAction {
    let deletions = tables.iter().enumerate();
    let deletions: Vec<_> = deletions
        .map(|(at, key)| format!("aerodb_deleted_{at} as (delete from {})", quote_key(key)))
        .collect();
    StepAction::Load(vec![format!("with {} select 1", deletions.join(", "))])
}

/// Empties one table in batches.
fn delete_all_rows(model: &DefinitionModel, key: &FullName, table: &ModelTable) -> StepAction {
    // Rows that can reference each other must be deleted in a single batch.
    let references_itself = table.foreign_keys.iter().any(|it| it.table == *key);
    let batch_column = if references_itself { None } else { table.primary_key.first() };
    let FullName { name, .. } = key;
    let rows = RowSelection {
        table: quote_key(key),
        alias: quote_always(name),
        key: batch_column.map(|column| quote_always(column)),
        is_key_text: has_text_key(&describe_table(model, key, table)),
        filter: "true".to_owned(),
    };
    let head = format!("delete from {}", quote_key(key));
    StepAction::Write { rows, head, fires_triggers: false }
}

/// A parsed `TRUNCATE` statement.
struct TruncateStatement {
    /// Each table once, including those that `CASCADE` adds.
    tables: Vec<FullName>,
    restarts_identity: bool,
}

fn read_truncation(model: &DefinitionModel, text: &str) -> SqlResult<TruncateStatement> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&["truncate table", "truncate"]);
    let mut tables = cursor.read_list(|cursor| read_truncated_table(model, cursor))?;
    cursor.eat("continue identity");
    let restarts_identity = cursor.eat("restart identity");
    let cascades = cursor.read_cascade();
    cursor.expect_end()?;

    let mut seen = BTreeSet::new();
    tables.retain(|key| seen.insert(key.clone()));
    // The list grows while it is visited, so indirect references are found too.
    let mut visited = 0;
    while let Some(key) = tables.get(visited).cloned() {
        for referencing in list_referencing(model, &key) {
            if !seen.insert(referencing.clone()) {
                continue;
            }
            if !cascades {
                let what =
                    format!("truncating a table that {} references", describe_key(referencing));
                return Err(refuse(&what, "Add CASCADE."));
            }
            tables.push(referencing.clone());
        }
        visited += 1;
    }
    Ok(TruncateStatement { tables, restarts_identity })
}

fn read_truncated_table(
    model: &DefinitionModel,
    cursor: &mut StatementCursor<'_>,
) -> SqlResult<FullName> {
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
) -> SqlResult<&'m FullName> {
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

/// Fails if `value` is known to be outside the bounds of the sequence `key`.
fn check_restart(model: &DefinitionModel, key: &FullName, value: i64) -> SqlResult<()> {
    let (minimum, maximum) = model.find_sequence_range(key).into_inner();
    let is_declared = model.has_declared_range(key);
    let message = if value < minimum && (is_declared || is_id_counter(model, key)) {
        format!("RESTART value ({value}) cannot be less than MINVALUE ({minimum})")
    } else if value > maximum && is_declared {
        format!("RESTART value ({value}) cannot be greater than MAXVALUE ({maximum})")
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message))
}

impl MigrationPlanner<'_, '_> {
    /// Plans `TRUNCATE` or `RESTART`.
    pub(super) fn plan_truncate_or_restart(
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
        self.catalog.author.require_owner(model, key)?;
        let value = restart.value.unwrap_or(sequence.start);
        check_restart(model, key, value)?;
        self.push_restart(key, value, statement.position);
        Ok(())
    }

    fn push_restart(&mut self, sequence: &FullName, value: i64, position: SourcePosition) {
        let name = quote_string(&quote_key(sequence));
        let statement = format!("select setval({name}, {value}, false)");
        self.push_internal(position, StepAction::Run(vec![statement]));
    }

    fn plan_truncation(
        &mut self,
        model: &DefinitionModel,
        statement: &ScriptStatement<'_>,
    ) -> SqlResult<()> {
        let TruncateStatement { tables: mut pending, restarts_identity } =
            read_truncation(model, statement.text)?;
        for partition in pending.clone() {
            let Some(parent) = model.find_parent(&partition) else { continue };
            pending.retain(|key| *key != partition);
            if !pending.contains(&parent) {
                self.empty_partition(model, &parent, partition, statement.position)?;
            }
        }
        pending.iter().try_for_each(|key| self.catalog.author.require_owner(model, key))?;
        while !pending.is_empty() {
            let key = self.take_next_table(model, &mut pending, statement.position);
            let table = self.require_truncatable(model, &key)?;
            let collection = model.name_collection(&key);
            // `populated` lists the tables that may have rows, and `uncertain` those among them
            // that may also be empty.
            if self.inputs.populated.contains(&collection) {
                if restarts_identity {
                    self.require_atomic_restart(model, table)?;
                }
                // The table is not certainly empty afterwards, because clients can insert rows.
                self.inputs.uncertain.insert(collection);
            }
            self.push(statement.position, delete_all_rows(model, &key, table));
            self.attach_truncation(model, std::slice::from_ref(&key));
            if restarts_identity {
                self.restart_sequences(model, &key, statement.position)?;
            }
        }
        Ok(())
    }

    /// Deletes the rows of one partition, as `pg_restore --jobs` requests before it loads them.
    fn empty_partition(
        &mut self,
        model: &DefinitionModel,
        parent: &FullName,
        partition: FullName,
        position: SourcePosition,
    ) -> SqlResult<()> {
        self.catalog.author.require_owner(model, parent)?;
        if model.tables.values().flat_map(|it| &it.foreign_keys).any(|it| it.table == *parent) {
            return Err(refuse("truncating a partition of a referenced table", ALTERNATIVE));
        }
        let collection = model.name_collection(parent);
        if self.inputs.populated.contains(&collection) {
            self.inputs.uncertain.insert(collection);
        }
        self.push(position, delete_together(&[partition]));
        Ok(())
    }

    /// Lets a transaction truncate `tables`, instead of running the deletion in the last step.
    fn attach_truncation(&mut self, model: &DefinitionModel, tables: &[FullName]) {
        if !self.catalog.is_below_level_11
            && let Some(step) = self.planned.steps.last_mut()
        {
            let referrers = tables.iter().flat_map(|key| list_referencing(model, key));
            step.truncation = Some(SqlTruncation {
                collections: tables.iter().map(|key| model.name_collection(key)).collect(),
                emptied_referrers: referrers.map(|key| model.name_collection(key)).collect(),
            });
            let all = list_with_referencing(model, tables).into_iter();
            step.truncated_collections = all.map(|key| model.name_collection(key)).collect();
        }
    }

    /// Removes the table to empty next from `pending`: one that no other pending table references.
    /// If there is none, the foreign keys form a cycle, and this may add a step that empties all
    /// pending tables at once.
    fn take_next_table(
        &mut self,
        model: &DefinitionModel,
        pending: &mut Vec<FullName>,
        position: SourcePosition,
    ) -> FullName {
        let is_unreferenced =
            |key: &FullName| list_referencing(model, key).iter().all(|it| !pending.contains(it));
        if let Some(index) = pending.iter().position(is_unreferenced) {
            return pending.remove(index);
        }
        // One statement must fit into one transaction, so a migration prefers batches if the
        // foreign keys allow them. Below feature level 9, it has no `Load` step to use instead.
        if self.inputs.is_transaction
            || (!self.catalog.is_below_level_9 && is_deletion_blocked(model, &pending[0], pending))
        {
            self.push_internal(position, delete_together(pending));
            self.attach_truncation(model, pending);
        }
        pending.remove(0)
    }

    /// Returns the SQL table `key`. Fails for other relations, and for a table with a `TRUNCATE`
    /// trigger, which the deletions would not fire.
    fn require_truncatable<'m>(
        &self,
        model: &'m DefinitionModel,
        key: &FullName,
    ) -> SqlResult<&'m ModelTable> {
        let collection = model.name_collection(key);
        for trigger in model.triggers.get(&collection).into_iter().flatten() {
            if TriggerEvents::read(&trigger.source)?.has_event("truncate") {
                let what = format!("TRUNCATE of {} with a trigger", describe_key(key));
                return Err(refuse(&what, ALTERNATIVE));
            }
        }
        if let Some(table) = model.tables.get(key) {
            return Ok(table);
        }
        let FullName { schema, .. } = key;
        let exists = model.views.contains_key(key)
            || self.catalog.collections.iter().any(|found| found.name == collection);
        if schema == "public" && !exists {
            return Err(report_missing_relation(key));
        }
        Err(refuse(&format!("TRUNCATE of {}", describe_key(key)), ALTERNATIVE))
    }

    /// Outside a transaction, a client can insert a row between the deletion and the restart, and
    /// the sequence would later repeat that row's number. Only a collection's counter of document
    /// IDs is safe, because it skips numbers that are in use.
    fn require_atomic_restart(
        &mut self,
        model: &DefinitionModel,
        table: &ModelTable,
    ) -> SqlResult<()> {
        let mut sequences = table.columns.iter().filter_map(|it| it.source.sequence());
        if self.inputs.is_transaction || sequences.all(|sequence| is_id_counter(model, sequence)) {
            return Ok(());
        }
        if self.catalog.is_below_level_11 {
            return Err(refuse("RESTART IDENTITY of a table with rows", "Omit it."));
        }
        self.planned.restarts_identity = true;
        Ok(())
    }

    /// Restarts the sequences that `table` owns. Below feature level 9, a counter of document IDs
    /// cannot be restarted, which causes a warning.
    fn restart_sequences(
        &mut self,
        model: &DefinitionModel,
        table: &FullName,
        position: SourcePosition,
    ) -> SqlResult<()> {
        for (key, sequence) in &model.sequences {
            if sequence.owner.as_ref().is_none_or(|(owner, _)| owner != table) {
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
