//! Checks a migration's data statements, and finds those that can run in batches.

use aerodb_sql::SqlResult;

use super::{MigrationPlanner, RowSelection, StepAction};
use crate::commands::data_statements::{check_statement, list_write_targets};
use crate::commands::script::ScriptStatement;
use crate::derivation::CatalogDerivation;
use crate::derivation::records::describe_table;
use crate::model::{DefinitionModel, name_collection};
use crate::planning::stored_state::StoredState;
use crate::rendering::{quote_always, quote_key};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{TokenCursor, tokenize};

/// The size up to which consecutive statements share a transaction.
const TRANSACTION_BYTES_MAX: usize = 8 << 10;
/// Of a longer `INSERT`, only the first part is checked, because the parser would refuse the whole.
const CHECKED_BYTES_MAX: usize = 512 << 10;
/// The rows of one part of a long `INSERT`.
const INSERT_ROWS_MAX: usize = 100;

impl MigrationPlanner<'_, '_> {
    pub(super) fn plan_data(&mut self, group: &[ScriptStatement<'_>]) -> SqlResult<()> {
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let derivation = stored.derivation;
        let CatalogDerivation { model, compiled, .. } = &*derivation;
        self.function_targets = None;
        for statement in group {
            let text = statement.text;
            if statement.command == "TRUNCATE" {
                self.plan_truncation(model, statement).map_err(|it| statement.locate_error(it))?;
                continue;
            }
            if self.inputs.is_transaction {
                self.plan_verbatim(statement);
                continue;
            }
            let is_replica = self.replica_sections.contains(statement.position);
            let parts = split_insert(model, text, is_replica);
            let first_part = parts.as_ref().filter(|_| text.len() > CHECKED_BYTES_MAX);
            check_statement(compiled, first_part.map_or(text, |parts| &parts[0]))
                .map_err(|error| statement.locate_error(error))?;
            self.note_writes(model, text);
            if self.plan_assumed(compiled, statement)? {
                continue;
            }
            if !is_replica && let Some(action) = read_batched_write(model, text) {
                self.push(statement.position, action);
                continue;
            }
            for text in parts.unwrap_or_else(|| vec![text.to_owned()]) {
                if let Some(last) = self.planned.steps.last_mut()
                    && let (StepAction::Run(earlier), false) | (StepAction::Load(earlier), true) =
                        (&mut last.action, is_replica)
                    && earlier.iter().map(String::len).sum::<usize>() + text.len()
                        <= TRANSACTION_BYTES_MAX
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

    /// Notes the tables that a statement may fill or empty.
    fn note_writes(&mut self, model: &DefinitionModel, text: &str) {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        let verb = cursor.eat_any(&["insert into", "update", "delete from"]);
        let own =
            verb.and_then(|_| cursor.read_key().ok()).filter(|it| model.tables.contains_key(it));
        let (own, inputs) = (own.as_ref().map(name_collection), &mut *self.inputs);
        if verb != Some("insert into")
            && own.as_ref().is_some_and(|it| !inputs.populated.contains(it))
        {
            return;
        }
        // Any function may run, through a call or a trigger.
        let direct = list_write_targets(text);
        let sources = model.functions.iter().map(|it| it.source.as_str());
        let indirect = self
            .function_targets
            .get_or_insert_with(|| sources.flat_map(list_write_targets).collect());
        for key in model.tables.keys() {
            let (name, collection) = (key.1.to_lowercase(), name_collection(key));
            let is_own = own.as_ref() == Some(&collection);
            if is_own && verb == Some("insert into") && !cursor.tokens.contains("select") {
                inputs.uncertain.remove(&collection);
                inputs.populated.insert(collection);
            } else if (direct.contains(&name) || indirect.contains(&name))
                && (inputs.populated.insert(collection.clone())
                    || (direct.contains(&name) && !matches!(verb, Some("insert into" | "update"))))
            {
                inputs.uncertain.insert(collection);
            }
        }
    }
}

/// Divides a long `INSERT ... VALUES` into statements that each fit into a transaction.
fn split_insert(model: &DefinitionModel, text: &str, is_replica: bool) -> Option<Vec<String>> {
    let tokens = (text.len() > TRANSACTION_BYTES_MAX).then(|| tokenize(text))?;
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat("insert into").then_some(())?;
    let key = cursor.read_key().ok()?;
    // A row must not see, or depend on, other rows of the same statement.
    let table = model.tables.get(&key);
    (table.is_some() || is_replica).then_some(())?;
    let is_recursive = table.is_some_and(|it| it.foreign_keys.iter().any(|it| it.table == key));
    let reads_itself = cursor.tokens.read_tables().any(|name| name.resolve() == key);
    if !cursor.is_at("values") {
        cursor.take_until(&["values", "select", "with"]);
    }
    (cursor.eat("values") && !is_recursive && !reads_itself).then_some(())?;
    let head = &text[..cursor.offset()];
    let rows = cursor.read_list(StatementCursor::take_group).ok()?;
    (cursor.is_done() || cursor.is_at("on conflict") || cursor.is_at("returning")).then_some(())?;
    let (tail, bytes) = (&text[cursor.offset()..], cursor.offset() - head.len());
    let count = (TRANSACTION_BYTES_MAX * rows.len() / bytes).clamp(1, INSERT_ROWS_MAX);
    Some(rows.chunks(count).map(|rows| format!("{head}({}) {tail}", rows.join("), ("))).collect())
}

/// An `UPDATE` or `DELETE` whose effect on a row does not depend on the table's other rows.
fn read_batched_write(model: &DefinitionModel, text: &str) -> Option<StepAction> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    let verb = cursor.eat_any(&["update", "delete from"])?;
    cursor.eat("only");
    let key = cursor.read_key().ok()?;
    let table = model.tables.get(&key)?;
    let column = table.primary_key.first()?;
    let rest = cursor.tokens;
    let reads_itself = rest.positions().any(|mut at| {
        at.eat_any(&["from", "join", "using", ","])
            && at.qualified_name().is_some_and(|name| name.resolve() == key)
    });
    // A cascade within the table would delete rows that later batches still have to match.
    let is_recursive = verb != "update" && table.foreign_keys.iter().any(|it| it.table == key);
    if reads_itself || is_recursive || rest.contains("returning") {
        return None;
    }
    let has_alias =
        !cursor.is_done() && !["set", "using", "where"].iter().any(|it| cursor.is_at(it));
    cursor.eat("as");
    let alias = if has_alias { cursor.read_name().ok()? } else { key.1.clone() };
    let mut clauses = cursor.tokens;
    let assigns_key = |mut assignment: TokenCursor<'_>| {
        assignment.take_until(&["="]).0.iter().any(|it| it.name() == Some(column.as_str()))
    };
    if clauses.eat("set") && clauses.take_until(&["where"]).split(",").into_iter().any(assigns_key)
    {
        return None;
    }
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
