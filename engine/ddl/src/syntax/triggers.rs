//! Parses and edits the `CREATE TRIGGER` statement as which a trigger is stored.
//!
//! The stored form has no flag for `DISABLE TRIGGER`. Instead, the statement's condition is
//! rewritten: `WHEN (c)` becomes `when (false /* disabled */ and (c))`.

use std::ops::Range;

use aerodb_engine::sql::StoredTrigger;
use aerodb_sql::catalog::names::apply_edits;
use aerodb_sql::{FullName, SqlResult, TriggerState};

use super::cursor::StatementCursor;
use super::tokens::tokenize;

/// A rule (`CREATE RULE`) is stored as a trigger whose name starts with this prefix.
pub(crate) const RULE_PREFIX: &str = "!rule ";

/// A disabled trigger has a condition that starts with this, and so never fires.
pub(crate) const DISABLED: &str = "when (false /* disabled */";

/// The parts of a `CREATE TRIGGER` statement.
pub(crate) struct TriggerParts {
    pub(crate) name: String,
    /// The byte range of the name in the statement.
    pub(crate) name_bytes: Range<usize>,
    pub(crate) table: FullName,
    /// The byte range of the `WHEN` clause. Without one, it is an empty range before `EXECUTE`.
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

/// The words before `TRIGGER` or `RULE` in the action of `ALTER TABLE` that sets `state`.
pub(crate) fn render_switch(state: TriggerState) -> &'static str {
    match state {
        TriggerState::Origin => "enable",
        TriggerState::Replica => "enable replica",
        TriggerState::Always => "enable always",
        TriggerState::Disabled => "disable",
    }
}

/// Consumes the start of such an action, if it is about this `kind` of object.
pub(crate) fn eat_switch(cursor: &mut StatementCursor<'_>, kind: &str) -> Option<TriggerState> {
    use TriggerState::{Always, Disabled, Origin, Replica};
    for state in [Origin, Replica, Always, Disabled] {
        let mut ahead = *cursor;
        if ahead.eat(render_switch(state)) && ahead.eat(kind) {
            *cursor = ahead;
            return Some(state);
        }
    }
    None
}

/// Returns the stored form of the trigger `source` in `state`.
pub(crate) fn switch_trigger(
    source: &str,
    parts: &TriggerParts,
    state: TriggerState,
) -> SqlResult<StoredTrigger> {
    let is_enabled = state != TriggerState::Disabled;
    let source = switch_condition(source, parts, is_enabled)?;
    Ok(StoredTrigger { source, state: if is_enabled { state } else { TriggerState::Origin } })
}

/// Returns `source` with its `WHEN` clause rewritten to enable or disable the trigger.
fn switch_condition(source: &str, parts: &TriggerParts, is_enabled: bool) -> SqlResult<String> {
    let was_enabled = !is_disabled(source, parts);
    if was_enabled == is_enabled {
        return Ok(source.to_owned());
    }
    let clause = &source[parts.condition_bytes.clone()];
    let tokens = tokenize(clause);
    let mut cursor = StatementCursor::new(clause, &tokens);
    let has_condition = cursor.eat(if is_enabled { "when ( false and" } else { "when" });
    let user_condition = if has_condition { Some(cursor.take_group()?) } else { None };
    let clause = match (user_condition, is_enabled) {
        (Some(condition), true) => format!("when ({condition}) "),
        (Some(condition), false) => format!("{DISABLED} and ({condition})) "),
        (None, true) => String::new(),
        (None, false) => format!("{DISABLED}) "),
    };
    Ok(apply_edits(source, vec![(parts.condition_bytes.clone(), clause)]))
}

/// A trigger as PostgreSQL represents it: the user's statement, and a separate state.
pub(crate) struct PlainTrigger {
    pub(crate) name: String,
    pub(crate) table: FullName,
    /// Its statement, without the condition that disables it.
    pub(crate) source: String,
    pub(crate) state: TriggerState,
}

pub(crate) fn read_plain_trigger(stored: &StoredTrigger) -> SqlResult<PlainTrigger> {
    let parts = TriggerParts::read(&stored.source)?;
    let source = switch_trigger(&stored.source, &parts, TriggerState::Origin)?.source;
    let state =
        if is_disabled(&stored.source, &parts) { TriggerState::Disabled } else { stored.state };
    Ok(PlainTrigger { name: parts.name, table: parts.table, source, state })
}

/// The first argument with which a trigger calls `function`, a name with its schema.
pub(crate) fn find_argument(source: &str, function: &str) -> Option<String> {
    let tokens = tokenize(source);
    let mut cursor = StatementCursor::new(source, &tokens);
    cursor.take_until(&["execute function"]);
    cursor.expect("execute function").ok()?;
    let FullName { schema, name } = cursor.read_key().ok()?;
    cursor.expect("(").ok()?;
    if format!("{schema}.{name}") == function { cursor.read_string().ok() } else { None }
}
