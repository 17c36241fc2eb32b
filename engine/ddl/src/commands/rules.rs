//! Rules. Only an unconditional `DO INSTEAD NOTHING` is supported. It is stored as a trigger whose
//! name sorts first, so that it precedes the table's other triggers.

use aerodb_sql::{FullName, SqlResult, TriggerState};

use super::reader::DefinitionReader;
use crate::rendering::{quote_always, quote_key};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::names::truncate_name;
use crate::syntax::tokens::tokenize;
use crate::syntax::triggers::RULE_PREFIX;

pub(super) fn read_trigger_name(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let name = format!("{RULE_PREFIX}{}", cursor.read_name()?);
    Ok(truncate_name(&name, 0).to_owned())
}

/// The `CREATE TRIGGER` statement that stands for a `CREATE RULE` statement.
pub(super) fn lower_rule(source: &str) -> SqlResult<String> {
    let tokens = tokenize(source);
    let mut cursor = StatementCursor::new(source, &tokens);
    cursor.expect("create")?;
    let verb = if cursor.eat("or replace") { "create or replace" } else { "create" };
    cursor.expect("rule")?;
    let name = quote_always(&read_trigger_name(&mut cursor)?);
    cursor.expect("as on")?;
    let event = cursor.eat_any(&["insert", "update", "delete"]);
    let event = event.ok_or_else(|| cursor.refuse_next("Use a view."))?;
    cursor.expect("to")?;
    let table = quote_key(&cursor.read_key()?);
    if !cursor.eat("do instead nothing") {
        let what = "a rule other than an unconditional DO INSTEAD NOTHING";
        return Err(cursor.locate(refuse(what, "Use a row trigger.")));
    }
    cursor.eat(";");
    cursor.expect_end()?;
    Ok(format!(
        "{verb} trigger {name} before {event} on {table} for each row \
         execute function aerodb_guards.do_nothing()"
    ))
}

impl DefinitionReader {
    pub(super) fn create_rule(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let trigger = lower_rule(cursor.text)?;
        self.define(&trigger).map_err(|error| cursor.locate(error))?;
        cursor.take_until(&[]);
        Ok(())
    }

    /// Reads what follows `DROP RULE`.
    pub(super) fn drop_rule(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let start = *cursor;
        let condition = if cursor.eat("if exists") { "if exists " } else { "" };
        let name = quote_always(&read_trigger_name(cursor)?);
        cursor.expect("on")?;
        let table = quote_key(&cursor.read_key()?);
        cursor.read_cascade();
        let statement = format!("drop trigger {condition}{name} on {table}");
        self.drop_trigger(&statement).map_err(|error| start.locate(error))
    }

    /// Reads what follows `ENABLE RULE` or `DISABLE RULE`.
    pub(super) fn switch_rule(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        state: TriggerState,
    ) -> SqlResult<()> {
        let name = read_trigger_name(cursor)?;
        self.switch_named_triggers(key, Some(name), state)
    }
}
