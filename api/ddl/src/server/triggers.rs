//! Changes to triggers, which are stored as their `CREATE TRIGGER` statements.

use std::ops::Range;

use aerodb_sql::{SqlError, SqlResult};

use super::cursor::StatementCursor;
use super::model::{ObjectKey, is_key, name_collection};
use super::query_names::apply_edits;
use super::reader::{DefinitionReader, report_missing_relation};
use super::render::{quote_key, quote_name};
use super::rules::RULE_PREFIX;
use crate::definitions::tokens::tokenize;

/// A disabled trigger has a condition that starts with this, and so never fires.
pub(super) const DISABLED: &str = "when (false /* disabled */";

/// The parts of a `CREATE TRIGGER` statement.
struct TriggerParts {
    name: String,
    name_bytes: Range<usize>,
    table: ObjectKey,
    table_bytes: Range<usize>,
    /// The `WHEN` clause, which can be empty, up to `EXECUTE`.
    condition_bytes: Range<usize>,
}

impl TriggerParts {
    fn read(source: &str) -> SqlResult<Self> {
        let tokens = tokenize(source);
        let mut cursor = StatementCursor::new(source, &tokens);
        cursor.take_until(&["trigger"]);
        cursor.expect("trigger")?;
        let (start, name) = (cursor.offset(), cursor.read_name()?);
        let name_bytes = start..cursor.offset();
        cursor.take_until(&["on"]);
        cursor.expect("on")?;
        let (start, table) = (cursor.offset(), cursor.read_key()?);
        let table_bytes = start..cursor.offset();
        if !cursor.is_at("when") && !cursor.is_at("execute") {
            cursor.take_until(&["when", "execute"]);
        }
        let start = cursor.offset();
        if cursor.is_at("when") {
            cursor.take_until(&["execute"]);
        }
        Ok(Self { name, name_bytes, table, table_bytes, condition_bytes: start..cursor.offset() })
    }

    /// The bytes of the uses of a column in `UPDATE OF` and `WHEN`.
    fn find_column(&self, source: &str, column: &str) -> Vec<Range<usize>> {
        let tokens = tokenize(source);
        let uses = tokens.windows(2).filter(|pair| {
            let at = pair[1].offset;
            let is_listed = at < self.table_bytes.start && (pair[0].is("of") || pair[0].is(","));
            let is_tested = self.condition_bytes.contains(&at) && pair[0].is(".");
            pair[1].name() == Some(column) && (is_listed || is_tested)
        });
        uses.map(|pair| pair[1].offset..pair[1].end).collect()
    }
}

/// A query that binds the condition of a `CREATE TRIGGER` statement.
pub(super) fn render_condition_probe(source: &str) -> String {
    let Ok(parts) = TriggerParts::read(source) else { return source.to_owned() };
    let condition = source[parts.condition_bytes].get("when".len()..).unwrap_or("true");
    let table = quote_key(&parts.table);
    format!("select {condition} from {table} \"new\", {table} \"old\" where false")
}

/// Whether a `CREATE TRIGGER` statement is that of a disabled trigger.
fn is_disabled(source: &str, parts: &TriggerParts) -> bool {
    source[parts.condition_bytes.clone()].starts_with(DISABLED)
}

/// The statement with its trigger enabled or disabled.
fn switch_trigger(source: &str, parts: &TriggerParts, is_enabled: bool) -> SqlResult<String> {
    if is_disabled(source, parts) != is_enabled {
        return Ok(source.to_owned());
    }
    let clause = &source[parts.condition_bytes.clone()];
    let tokens = tokenize(clause);
    let mut cursor = StatementCursor::new(clause, &tokens);
    let has_condition = cursor.eat(if is_enabled { "when ( false and" } else { "when" });
    let clause = match (has_condition.then(|| cursor.take_group()).transpose()?, is_enabled) {
        (Some(condition), true) => format!("when ({condition}) "),
        (Some(condition), false) => format!("{DISABLED} and ({condition})) "),
        (None, true) => String::new(),
        (None, false) => format!("{DISABLED}) "),
    };
    Ok(apply_edits(source, vec![(parts.condition_bytes.clone(), clause)]))
}

/// A trigger as PostgreSQL keeps it.
pub(super) struct PlainTrigger {
    pub(super) name: String,
    pub(super) table: ObjectKey,
    /// Its statement, without the condition that disables it.
    pub(super) source: String,
    pub(super) is_disabled: bool,
}

pub(super) fn read_plain_trigger(stored: &str) -> SqlResult<PlainTrigger> {
    let parts = TriggerParts::read(stored)?;
    let (source, is_disabled) =
        (switch_trigger(stored, &parts, true)?, is_disabled(stored, &parts));
    Ok(PlainTrigger { name: parts.name, table: parts.table, source, is_disabled })
}

fn report_missing_trigger(name: &str, table: &ObjectKey) -> SqlError {
    SqlError::new("42704", format!("trigger \"{name}\" for table \"{}\" does not exist", table.1))
}

impl DefinitionReader {
    /// Skips the triggers of Supabase's own services, which schema diffs often include.
    pub(super) fn create_trigger(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_internal = TriggerParts::read(cursor.text).is_ok_and(|parts| {
            let schema = parts.table.0.as_str();
            let call = tokenize(&cursor.text[parts.condition_bytes.end..]);
            let [_, _, first, dot, ..] = &call[..] else { return false };
            matches!(schema, "storage" | "realtime") && first.name() == Some(schema) && dot.is(".")
        });
        if !is_internal {
            return self.define_routine(cursor);
        }
        cursor.take_until(&[]);
        self.notify("notice", "the triggers of Supabase's own services are skipped".to_owned());
        Ok(())
    }

    /// Replaces each trigger of a table by what `edit` returns, or drops it for `None`.
    fn edit_triggers(
        &mut self,
        key: &ObjectKey,
        mut edit: impl FnMut(&str, &TriggerParts) -> SqlResult<Option<String>>,
    ) -> SqlResult<()> {
        self.collect_routines();
        self.is_stale = true;
        let sources = if is_key(key, "auth", "users") || is_key(key, "storage", "objects") {
            &mut self.model.service_triggers
        } else {
            self.model.triggers.entry(name_collection(key)).or_default()
        };
        let mut edited = Vec::new();
        for source in sources.iter() {
            let parts = TriggerParts::read(source)?;
            edited.extend(if parts.table == *key {
                edit(source, &parts)?
            } else {
                Some(source.clone())
            });
        }
        *sources = edited;
        Ok(())
    }

    /// Reads what follows `ENABLE TRIGGER` or `DISABLE TRIGGER`.
    pub(super) fn switch_triggers(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &ObjectKey,
        is_enabled: bool,
    ) -> SqlResult<()> {
        let is_all = cursor.eat_any(&["all", "user"]).is_some();
        let name = (!is_all).then(|| cursor.read_name()).transpose()?;
        self.switch_named_triggers(key, name, is_enabled)
    }

    /// Enables or disables one trigger, or without a name all that do not stand for rules.
    pub(super) fn switch_named_triggers(
        &mut self,
        key: &ObjectKey,
        name: Option<String>,
        is_enabled: bool,
    ) -> SqlResult<()> {
        let mut is_found = false;
        self.edit_triggers(key, |source, parts| {
            let is_rule = parts.name.starts_with(RULE_PREFIX);
            if name.as_ref().map_or(is_rule, |name| *name != parts.name) {
                return Ok(Some(source.to_owned()));
            }
            is_found = true;
            switch_trigger(source, parts, is_enabled).map(Some)
        })?;
        name.filter(|_| !is_found).map_or(Ok(()), |name| Err(report_missing_trigger(&name, key)))
    }

    /// Reads what follows `ALTER TRIGGER`.
    pub(super) fn rename_trigger(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let from = cursor.read_name()?;
        cursor.expect("on")?;
        let key = cursor.read_key()?;
        cursor.expect("rename to")?;
        let (to, mut is_found) = (cursor.read_name()?, false);
        if !self.has_table(&key) {
            return Err(report_missing_relation(&key));
        }
        self.edit_triggers(&key, |source, parts| {
            if parts.name == to {
                let message = format!("trigger \"{to}\" for relation \"{}\" already exists", key.1);
                return Err(SqlError::new("42710", message));
            }
            is_found |= parts.name == from;
            let edit = (parts.name_bytes.clone(), quote_name(&to) + " ");
            let edits = if parts.name == from { vec![edit] } else { Vec::new() };
            Ok(Some(apply_edits(source, edits)))
        })?;
        if is_found { Ok(()) } else { Err(report_missing_trigger(&from, &key)) }
    }

    /// Moves the triggers of a renamed table.
    pub(super) fn move_triggers(&mut self, from: &ObjectKey, to: &ObjectKey) -> SqlResult<()> {
        self.edit_triggers(from, |source, parts| {
            Ok(Some(apply_edits(source, vec![(parts.table_bytes.clone(), quote_key(to) + " ")])))
        })?;
        let triggers = self.model.triggers.remove(&name_collection(from)).unwrap_or_default();
        self.model.triggers.insert(name_collection(to), triggers);
        Ok(())
    }

    /// Moves the triggers of a renamed view, or without a new name drops them.
    pub(super) fn move_view_triggers(
        &mut self,
        from: &ObjectKey,
        to: Option<&ObjectKey>,
    ) -> SqlResult<()> {
        self.collect_routines();
        let mut edited = Vec::new();
        for source in &self.model.service_triggers {
            let parts = TriggerParts::read(source)?;
            if parts.table != *from {
                edited.push(source.clone());
            } else if let Some(to) = to {
                edited.push(apply_edits(source, vec![(parts.table_bytes, quote_key(to) + " ")]));
            }
        }
        self.is_stale |= edited != self.model.service_triggers;
        self.model.service_triggers = edited;
        Ok(())
    }

    /// Makes the triggers of a table follow a renamed column.
    pub(super) fn rename_trigger_column(
        &mut self,
        key: &ObjectKey,
        from: &str,
        to: &str,
    ) -> SqlResult<()> {
        self.edit_triggers(key, |source, parts| {
            let edits = parts.find_column(source, from).into_iter().map(|it| (it, quote_name(to)));
            Ok(Some(apply_edits(source, edits.collect())))
        })
    }

    /// Removes the triggers that name a column, and describes them.
    pub(super) fn remove_column_triggers(
        &mut self,
        key: &ObjectKey,
        column: &str,
    ) -> SqlResult<Vec<String>> {
        let mut removed = Vec::new();
        self.edit_triggers(key, |source, parts| {
            let is_kept = parts.find_column(source, column).is_empty();
            removed.extend((!is_kept).then(|| format!("trigger {}", parts.name)));
            Ok(is_kept.then(|| source.to_owned()))
        })?;
        Ok(removed)
    }
}
