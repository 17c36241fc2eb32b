//! Plans the data statements of a migration, so that no transaction becomes too large.
//!
//! - An `UPDATE` or `DELETE` that treats each row independently runs in batches.
//! - A long `INSERT ... VALUES` or `COPY` is divided into shorter ones.
//! - Other statements run unchanged, and consecutive short ones share a transaction.
//!
//! A *batched* step repeats one statement for successive ranges of the primary key. [`CodeFacts`]
//! list the tables and functions that a statement uses.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use aerodb_sql::{CodeFacts, CodeFeature, FullName, SqlResult, TriggerMode, TriggerState};

use super::copies::{has_plain_lines, quote_rows};
use super::reloads::ReloadFinder;
use super::{MigrationPlanner, RowSelection, StepAction};
use crate::commands::data_statements::check_statement;
use crate::commands::script::ScriptStatement;
use crate::derivation::records::describe_table;
use crate::derivation::{CatalogDerivation, ModelCompilation};
use crate::model::DefinitionModel;
use crate::planning::stored_state::StoredState;
use crate::rendering::{quote_always, quote_key};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::targets::INSERT_VERBS;
use crate::syntax::tokens::tokenize;

/// The size up to which consecutive statements share a transaction.
const TRANSACTION_BYTES_MAX: usize = 8 << 10;
/// The same for the statements of a reload; see [`super::reloads`].
const RELOAD_BYTES_MAX: usize = 1 << 20;
/// The maximum size of an `INSERT` that is checked as a whole. The parser would refuse a longer
/// one, so only its first part is checked.
const CHECKED_BYTES_MAX: usize = 512 << 10;
/// The maximum number of rows in one part of a long `INSERT`.
const INSERT_ROWS_MAX: usize = 100;
/// The same in replica mode, if a constraint may read the whole table for each row.
const SEARCHED_ROWS_MAX: usize = 10;

impl MigrationPlanner<'_, '_> {
    /// Checks consecutive data statements, and adds the steps that run them.
    pub(super) fn plan_data(&mut self, group: &[ScriptStatement<'_>]) -> SqlResult<()> {
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let derivation = stored.derivation;
        let ModelCompilation { model, compiled, .. } = &*derivation.compilation;
        let reloads = LazyCell::new(|| ReloadFinder::new(group));
        let mut reload_end: Option<usize> = None;
        for (index, statement) in group.iter().enumerate() {
            let text = statement.text;
            // `TRUNCATE` and the `RESTART` of a sequence have steps of their own.
            if statement.is_planned_write() {
                self.plan_truncate_or_restart(model, statement)
                    .map_err(|it| statement.locate_error(it))?;
                continue;
            }
            // If all steps share one transaction, dividing a statement gains nothing.
            if self.inputs.is_transaction {
                self.plan_verbatim(statement);
                continue;
            }
            // Under `session_replication_role = replica`, triggers do not fire. Such statements
            // become `Load` steps instead of `Run` steps.
            let mode = self.replica_sections.find_mode(statement.position);
            let is_replica = mode.is_load();
            let is_in_reload = reload_end.is_some_and(|end| index <= end);
            let bytes_max = if is_in_reload { RELOAD_BYTES_MAX } else { TRANSACTION_BYTES_MAX };
            if is_replica {
                reload_end = reload_end.max(reloads.find_end(index, model, &self.inputs.populated));
            }
            let parts = split_insert(&derivation, text, mode);
            let checked = match &parts {
                Some(parts) if text.len() > CHECKED_BYTES_MAX => parts[0].as_str(),
                _ => text,
            };
            check_statement(compiled, checked).map_err(|error| statement.locate_error(error))?;
            let mut facts = CodeFacts::of_script(checked);
            compiled.catalog().add_partitioned_tables(&mut facts);
            self.update_populated_tables(&derivation, text, &facts);
            // Once a statement, or a function that it calls, may have set the role or JWT claims,
            // the remaining statements must share its step.
            let mut with_calls = facts.clone();
            compiled.catalog().add_called_code(&mut with_calls);
            // In a function, `LOCK` is parsed as this call.
            self.planned.locks_tables |=
                with_calls.calls.iter().any(|it| it.can_mean("aerodb_guards", "lock_table"));
            if self.try_add_to_identity_step(&with_calls, statement) {
                continue;
            }
            if !is_replica && let Some(action) = read_batched_write(model, text, &facts) {
                self.push(statement.position, action);
                continue;
            }
            for text in parts.unwrap_or_else(|| vec![text.to_owned()]) {
                // Join the previous step if it has the same trigger mode and enough space.
                let previous = match self.planned.steps.last_mut().map(|step| &mut step.action) {
                    Some(StepAction::Run(statements)) if !is_replica => Some(statements),
                    Some(StepAction::Load(statements)) if is_replica => Some(statements),
                    _ => None,
                };
                if let Some(earlier) = previous
                    && earlier.iter().map(String::len).sum::<usize>() + text.len() <= bytes_max
                {
                    earlier.push(text);
                } else {
                    let build = if is_replica { StepAction::Load } else { StepAction::Run };
                    self.push(statement.position, build(vec![text]));
                }
            }
        }
        Ok(())
    }

    /// Updates which tables may have rows (`populated`) and which of those may also be empty
    /// (`uncertain`). That decides whether later schema changes must rewrite rows.
    fn update_populated_tables(
        &mut self,
        derivation: &CatalogDerivation,
        text: &str,
        facts: &CodeFacts,
    ) {
        let ModelCompilation { model, compiled, .. } = &*derivation.compilation;
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        let verb = cursor.eat_any(&["insert into", "copy", "update", "delete from"]);
        let is_insert = verb.is_some_and(|it| INSERT_VERBS.contains(&it));
        let target =
            verb.and_then(|_| cursor.read_key().ok()).filter(|it| model.tables().contains_key(it));
        let catalog = compiled.catalog();
        let has_statement_trigger = target
            .as_ref()
            .and_then(|key| catalog.table(&key.schema, &key.name))
            .is_some_and(|table| catalog.triggers(table).iter().any(|it| !it.is_per_row()));
        let target = target.as_ref().map(|key| model.name_collection(key));
        let inputs = &mut *self.inputs;
        // Updating or deleting from an empty table only fires its statement triggers.
        if !is_insert
            && !has_statement_trigger
            && target.as_ref().is_some_and(|it| !inputs.populated.contains(it))
        {
            return;
        }
        // Any function may run, through a call or a trigger.
        let functions = catalog.functions();
        let written_by_functions: BTreeSet<_> =
            functions.flat_map(|it| &it.facts().writes).map(|it| &it.name).collect();
        for (key, table) in model.tables() {
            let collection = model.name_collection(key);
            let parent = table.partition_of.as_ref().map(|link| &link.parent);
            let is_written =
                |key: &FullName| facts.writes.iter().any(|it| it.can_mean(&key.schema, &key.name));
            let is_direct = is_written(key) || parent.is_some_and(is_written);
            let is_target = target.as_ref() == Some(&collection);
            if is_target && is_insert && !facts.has(CodeFeature::InsertedQuery) {
                // After `INSERT ... VALUES`, the table certainly has rows.
                inputs.uncertain.remove(&collection);
                inputs.populated.insert(collection);
            } else if is_direct
                || parent.into_iter().chain([key]).any(|it| written_by_functions.contains(&it.name))
            {
                let was_empty = inputs.populated.insert(collection.clone());
                let may_delete = is_direct && !is_insert && verb != Some("update");
                // An empty table may have gained rows, or a populated one may have lost them.
                if was_empty || may_delete {
                    inputs.uncertain.insert(collection);
                }
            }
        }
    }
}

/// An `INSERT ... VALUES` or `COPY` whose rows can be divided between several statements.
struct ListedRows<'s> {
    table: FullName,
    /// The text before the rows and after them, which each piece repeats.
    head: &'s str,
    tail: &'s str,
    rows: RowList<'s>,
    /// The size of all rows.
    bytes: usize,
}

enum RowList<'s> {
    Values(Vec<&'s str>),
    /// The lines of a `COPY` in the text format.
    Lines(String),
}

impl<'s> ListedRows<'s> {
    fn read(text: &'s str) -> Option<Self> {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        let is_copy = cursor.eat_any(&INSERT_VERBS)? == "copy";
        let table = cursor.read_key().ok()?;
        let keyword = if is_copy { "from rows" } else { "values" };
        if !cursor.is_at(keyword) {
            cursor.take_until(&["from", "values", "select", "with"]);
        }
        if !cursor.eat(keyword) {
            return None;
        }
        let start = cursor.offset();
        let rows = if is_copy {
            RowList::Lines(cursor.read_string().ok()?)
        } else {
            let mut rows = Vec::new();
            for row in cursor.read_list(StatementCursor::take_group).ok()? {
                // The row is a slice of `text`, but borrowed only for as long as `tokens`.
                let offset = row.as_ptr().addr() - text.as_ptr().addr();
                rows.push(&text[offset..offset + row.len()]);
            }
            RowList::Values(rows)
        };
        let end = cursor.offset();
        let can_divide = if is_copy {
            has_plain_lines(&text[end..])
        } else {
            cursor.is_done() || cursor.is_at("on conflict") || cursor.is_at("returning")
        };
        let listed =
            Self { table, head: &text[..start], tail: &text[end..], rows, bytes: end - start };
        (can_divide && listed.count() > 0).then_some(listed)
    }

    fn count(&self) -> usize {
        match &self.rows {
            RowList::Values(rows) => rows.len(),
            RowList::Lines(lines) => lines.split_terminator('\n').count(),
        }
    }

    /// Returns statements of about `bytes` and at most `rows_max` rows each, unless the rows read
    /// their own table.
    fn divide(&self, bytes: usize, rows_max: usize) -> Option<Vec<String>> {
        let size = (bytes * self.count() / self.bytes).clamp(1, rows_max);
        let enclose = |rows: String| format!("{}{rows} {}", self.head, self.tail);
        match &self.rows {
            RowList::Lines(lines) => {
                let lines: Vec<_> = lines.split_terminator('\n').collect();
                Some(lines.chunks(size).map(quote_rows).map(enclose).collect())
            }
            RowList::Values(rows) => {
                let lists = rows.chunks(size).map(|rows| format!("({})", rows.join("), (")));
                let pieces: Vec<_> = lists.map(enclose).collect();
                let reads_itself =
                    pieces.iter().any(|it| reads_table(&CodeFacts::of_script(it), &self.table));
                (!reads_itself).then_some(pieces)
            }
        }
    }
}

/// Divides an `INSERT ... VALUES` or `COPY` that is too long for the parser.
pub(super) fn split_long_insert(text: &str) -> Option<Vec<String>> {
    if text.len() <= CHECKED_BYTES_MAX {
        return None;
    }
    ListedRows::read(text)?.divide(CHECKED_BYTES_MAX / 2, usize::MAX)
}

/// Divides a long `INSERT ... VALUES` or `COPY` into statements that each fit into a transaction.
/// Returns `None` if it is short and cheap, or if dividing it could change its result.
fn split_insert(
    derivation: &CatalogDerivation,
    text: &str,
    mode: TriggerMode,
) -> Option<Vec<String>> {
    let is_replica = mode.is_load();
    let is_short = text.len() <= TRANSACTION_BYTES_MAX;
    if is_short && !is_replica {
        return None;
    }
    let listed = ListedRows::read(text)?;
    let key = &listed.table;

    // A table that SQL did not create, such as `auth.users`, is divided only in replica mode.
    let table = derivation.model.tables().get(key);
    // With a foreign key to its own table, a row could reference one in a later part.
    let is_recursive = table.is_some_and(|it| it.foreign_keys.iter().any(|it| it.table == *key));
    if (table.is_none() && !is_replica) || is_recursive {
        return None;
    }
    let is_searched = is_replica
        && listed.count() > SEARCHED_ROWS_MAX
        && derivation.tables.get(key).is_some_and(|it| !it.translation.row_constraints.is_empty());
    // A trigger could observe the parts, and `DO UPDATE` fails if one statement repeats a key.
    let is_observable = (mode == TriggerMode::Replica
        && fires_in_replica_mode(&derivation.model, key))
        || tokenize(listed.tail).iter().any(|token| token.is("update"));
    if is_short && (!is_searched || is_observable) {
        return None;
    }
    listed.divide(
        TRANSACTION_BYTES_MAX,
        if is_searched { SEARCHED_ROWS_MAX } else { INSERT_ROWS_MAX },
    )
}

/// Whether a table has an `ALWAYS` or `REPLICA` trigger.
fn fires_in_replica_mode(model: &DefinitionModel, key: &FullName) -> bool {
    let collection = model.name_collection(key);
    let mut triggers = model.triggers.get(&collection).into_iter().flatten();
    triggers.any(|trigger| trigger.state != TriggerState::Origin)
}

fn reads_table(facts: &CodeFacts, FullName { schema, name }: &FullName) -> bool {
    facts
        .reads
        .iter()
        .any(|it| it.schema.as_deref().unwrap_or("public") == schema && it.name == *name)
}

/// Returns a batched step for an `UPDATE` or `DELETE` whose effect on a row does not depend on the
/// table's other rows. Batches are ranges of the primary key, which must not be assigned.
fn read_batched_write(
    model: &DefinitionModel,
    text: &str,
    facts: &CodeFacts,
) -> Option<StepAction> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    let verb = cursor.eat_any(&["update", "delete from"])?;
    cursor.eat("only");
    let key = cursor.read_key().ok()?;
    let table = model.tables().get(&key)?;
    let column = table.primary_key.first()?;
    // A cascade within the table would delete rows that later batches still have to match.
    let is_recursive = verb != "update" && table.foreign_keys.iter().any(|it| it.table == key);
    if reads_table(facts, &key)
        || is_recursive
        || facts.has(CodeFeature::Returning)
        || facts.assigned_columns.contains(column)
    {
        return None;
    }

    // Split the statement at `WHERE`, so that each batch can add its key range to the filter.
    let has_alias =
        !cursor.is_done() && !["set", "using", "where"].iter().any(|it| cursor.is_at(it));
    cursor.eat("as");
    let alias = if has_alias { cursor.read_name().ok()? } else { key.name.clone() };
    if !cursor.is_at("where") {
        cursor.take_until(&["where"]);
    }
    let head = format!("{}\n", &text[..cursor.offset()]);
    let filter = if cursor.eat("where") { cursor.take_until(&[]) } else { "true" };
    let rows = RowSelection {
        table: quote_key(&key),
        alias: quote_always(&alias),
        key: Some(quote_always(column)),
        is_key_text: super::rewrite::has_text_key(&describe_table(model, &key, table)),
        filter: filter.to_owned(),
    };
    Some(StepAction::Write { rows, head, fires_triggers: true })
}
