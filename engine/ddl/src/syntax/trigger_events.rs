//! Reads when a trigger fires from its `CREATE TRIGGER` statement.

use aerodb_sql::SqlResult;

use super::cursor::StatementCursor;
use super::tokens::tokenize;

/// The events of a trigger, not all of which the interpreter's catalog keeps.
pub(crate) struct TriggerEvents {
    /// Such as `insert`.
    events: Vec<String>,
}

impl TriggerEvents {
    pub(crate) fn has_event(&self, event: &str) -> bool {
        self.events.iter().any(|it| it == event)
    }

    pub(crate) fn read(source: &str) -> SqlResult<Self> {
        let tokens = tokenize(source);
        let mut cursor = StatementCursor::new(source, &tokens);
        cursor.take_until(&["trigger"]);
        cursor.expect("trigger")?;
        cursor.read_name()?;
        cursor.eat_any(&["before", "after", "instead of"]);
        let mut events = Vec::new();
        loop {
            events.push(cursor.read_name()?);
            if cursor.eat("of") {
                cursor.read_list(StatementCursor::read_name)?;
            }
            if !cursor.eat("or") {
                return Ok(Self { events });
            }
        }
    }
}
