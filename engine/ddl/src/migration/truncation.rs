//! Plans `TRUNCATE`, and the `RESTART` of sequences and identity columns.
//!
//! If `books` references `authors`, then `TRUNCATE authors RESTART IDENTITY CASCADE` empties
//! both in one step, and then calls `setval` on the sequences that they own.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SourcePosition, SqlError, SqlResult};

use super::{MigrationPlanner, MigrationStep, StepAction};
use crate::commands::script::ScriptStatement;
use crate::derivation::records::is_id_counter;
use crate::model::{
    DefinitionModel, ModelTable, ValueSource, describe_key, report_missing_relation,
};
use crate::rendering::{quote_key, quote_string};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::restarts::SequenceRestart;
use crate::syntax::tokens::tokenize;
use crate::syntax::trigger_events::TriggerEvents;

const ALTERNATIVE: &str = "Use DELETE.";

/// The other tables that have a foreign key to the table `key`.
fn list_referencing<'m>(model: &'m DefinitionModel, key: &FullName) -> Vec<&'m FullName> {
    // The rows of a partition are also those of its parent, which stands for the keys of all.
    let parent = model.tables().get(key).and_then(|it| model.find_parent(it)).map(|(key, _)| key);
    let partitions = model.list_partitions(key).into_iter().map(|(key, _)| key);
    let targets = partitions.chain(parent).chain([key]);
    let mut found: Vec<_> = targets.flat_map(|target| model.list_referencing(target)).collect();
    let keys: BTreeSet<_> = found.iter().map(|(key, _)| *key).collect();
    found.retain(|(other, table)| {
        *other != key
            && table
                .partition_of
                .as_ref()
                .is_none_or(|it| !keys.contains(&it.parent) && it.parent != *key)
    });
    found.into_iter().map(|(other, _)| other).collect()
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
    if is_only && model.tables().get(&key).is_some_and(|table| table.partitioning.is_some()) {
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
    let table = model.tables().get(key).ok_or_else(|| report_missing_relation(key))?;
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
        let sequence = model.sequences().get(key).ok_or_else(|| report_missing_relation(key))?;
        self.catalog.author.require_owner(model, key)?;
        let value = restart.value.unwrap_or(sequence.start);
        check_restart(model, key, value)?;
        self.push_restart(key, value, statement.position);
        Ok(())
    }

    fn push_restart(&mut self, sequence: &FullName, value: i64, position: SourcePosition) {
        let name = quote_string(&quote_key(sequence));
        let statement = format!("select setval({name}, {value}, false)");
        let step = MigrationStep::new(position.line, StepAction::Run(vec![statement]));
        self.planned.steps.push(MigrationStep { is_internal: true, ..step });
    }

    fn plan_truncation(
        &mut self,
        model: &DefinitionModel,
        statement: &ScriptStatement<'_>,
    ) -> SqlResult<()> {
        let TruncateStatement { tables, restarts_identity } =
            read_truncation(model, statement.text)?;
        tables.iter().try_for_each(|key| self.catalog.author.require_owner(model, key))?;
        for key in &tables {
            let table = self.require_truncatable(model, key)?;
            let collection = model.name_collection(key);
            // `populated` lists the tables that may have rows, and `uncertain` those among them
            // that may also be empty.
            if self.inputs.populated.contains(&collection) {
                if restarts_identity {
                    self.require_atomic_restart(model, table);
                }
                // The table is not certainly empty afterwards, because clients can insert rows.
                self.inputs.uncertain.insert(collection);
                let parent = model.find_parent(table).into_iter();
                for (related, _) in parent.chain(model.list_partitions(key)) {
                    self.inputs.uncertain.insert(model.name_collection(related));
                }
            }
        }
        let action = StepAction::Truncate {
            tables: tables.iter().map(quote_key).collect(),
            collections: tables.iter().map(|key| model.name_collection(key)).collect(),
            partitions: Vec::new(),
        };
        self.push(statement.position, action);
        if restarts_identity {
            for key in &tables {
                self.restart_sequences(model, key, statement.position);
            }
        }
        Ok(())
    }

    /// Returns the SQL table `key`. Fails for other relations, and for a table with a `TRUNCATE`
    /// trigger, which would not fire.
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
        if let Some(table) = model.tables().get(key) {
            return Ok(table);
        }
        let FullName { schema, .. } = key;
        let exists =
            model.views().contains_key(key) || self.catalog.collections.get(&collection).is_some();
        if schema == "public" && !exists {
            return Err(report_missing_relation(key));
        }
        Err(refuse(&format!("TRUNCATE of {}", describe_key(key)), ALTERNATIVE))
    }

    /// Outside a transaction, a client can insert a row between the deletion and the restart, and
    /// the sequence would later repeat that row's number. Only a collection's counter of document
    /// IDs is safe, because it skips numbers that are in use.
    fn require_atomic_restart(&mut self, model: &DefinitionModel, table: &ModelTable) {
        let mut sequences = table.columns.iter().filter_map(|it| it.source.sequence());
        if !self.inputs.is_transaction && sequences.any(|key| !is_id_counter(model, key)) {
            let feature = "RESTART IDENTITY of a table with rows".to_owned();
            self.planned.atomic_feature.get_or_insert(feature);
        }
    }

    /// Restarts the sequences that `table` owns.
    fn restart_sequences(
        &mut self,
        model: &DefinitionModel,
        table: &FullName,
        position: SourcePosition,
    ) {
        for (key, sequence) in model.sequences() {
            if sequence.owner.as_ref().is_some_and(|(owner, _)| owner == table) {
                self.push_restart(key, sequence.start, position);
            }
        }
    }
}
