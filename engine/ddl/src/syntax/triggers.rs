//! Reads the parts of a stored `CREATE TRIGGER` statement.

use std::ops::Range;

use aerodb_sql::SqlResult;
use aerodb_sql::names::apply_edits;

use super::cursor::StatementCursor;
use super::names::ObjectKey;
use super::tokens::tokenize;

/// How the names of the triggers start that stand for rules.
pub(crate) const RULE_PREFIX: &str = "!rule ";

/// A disabled trigger has a condition that starts with this, and so never fires.
pub(crate) const DISABLED: &str = "when (false /* disabled */";

/// The parts of a `CREATE TRIGGER` statement.
pub(crate) struct TriggerParts {
    pub(crate) name: String,
    pub(crate) name_bytes: Range<usize>,
    pub(crate) table: ObjectKey,
    /// The `WHEN` clause, which can be empty, up to `EXECUTE`.
    condition_bytes: Range<usize>,
}

impl TriggerParts {
    pub(crate) fn read(source: &str) -> SqlResult<Self> {
        let tokens = tokenize(source);
        let mut cursor = StatementCursor::new(source, &tokens);
        cursor.take_until(&["trigger"]);
        cursor.expect("trigger")?;
        let start = cursor.offset();
        let name = cursor.read_name()?;
        let name_bytes = start..cursor.offset();
        cursor.take_until(&["on"]);
        cursor.expect("on")?;
        let table = cursor.read_key()?;
        if !cursor.is_at("when") && !cursor.is_at("execute") {
            cursor.take_until(&["when", "execute"]);
        }
        let start = cursor.offset();
        if cursor.is_at("when") {
            cursor.take_until(&["execute"]);
        }
        Ok(Self { name, name_bytes, table, condition_bytes: start..cursor.offset() })
    }
}

/// Whether a `CREATE TRIGGER` statement is that of a disabled trigger.
fn is_disabled(source: &str, parts: &TriggerParts) -> bool {
    source[parts.condition_bytes.clone()].starts_with(DISABLED)
}

/// The statement with its trigger enabled or disabled.
pub(crate) fn switch_trigger(
    source: &str,
    parts: &TriggerParts,
    is_enabled: bool,
) -> SqlResult<String> {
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
pub(crate) struct PlainTrigger {
    pub(crate) name: String,
    pub(crate) table: ObjectKey,
    /// Its statement, without the condition that disables it.
    pub(crate) source: String,
    pub(crate) is_disabled: bool,
}

pub(crate) fn read_plain_trigger(stored: &str) -> SqlResult<PlainTrigger> {
    let parts = TriggerParts::read(stored)?;
    let (source, is_disabled) =
        (switch_trigger(stored, &parts, true)?, is_disabled(stored, &parts));
    Ok(PlainTrigger { name: parts.name, table: parts.table, source, is_disabled })
}

/// The first argument with which a trigger calls `function`, a name with its schema.
pub(crate) fn find_argument(source: &str, function: &str) -> Option<String> {
    let tokens = tokenize(source);
    let mut cursor = StatementCursor::new(source, &tokens);
    cursor.take_until(&["execute function"]);
    cursor.expect("execute function").ok()?;
    let (schema, name) = cursor.read_key().ok()?;
    cursor.expect("(").ok()?;
    if format!("{schema}.{name}") == function { cursor.read_string().ok() } else { None }
}
