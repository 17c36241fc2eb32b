//! Reads the statements that restart a sequence. They change no definition, only a value.

use aerodb_sql::FullName;

use super::cursor::StatementCursor;

/// `ALTER SEQUENCE ... RESTART`, or `ALTER TABLE ... ALTER COLUMN ... RESTART`.
pub(crate) struct SequenceRestart {
    /// The sequence, or the table of `column`.
    pub(crate) relation: FullName,
    /// The identity column.
    pub(crate) column: Option<String>,
    /// `IF EXISTS`.
    pub(crate) is_optional: bool,
    /// The next value, unless it is the sequence's start.
    pub(crate) value: Option<i64>,
}

impl SequenceRestart {
    pub(crate) fn read(mut cursor: StatementCursor<'_>) -> Option<Self> {
        let verb = cursor.eat_any(&["alter sequence", "alter table"])?;
        let is_optional = cursor.eat("if exists");
        let relation = cursor.read_table().ok()?;
        let mut column = None;
        if verb == "alter table" {
            cursor.eat_any(&["alter column", "alter"])?;
            column = Some(cursor.read_name().ok()?);
        }
        let has_value =
            cursor.eat_any(&["restart with", "restart"])? == "restart with" || !cursor.is_done();
        let value = if has_value { Some(cursor.read_integer().ok()?) } else { None };
        cursor.is_done().then_some(Self { relation, column, is_optional, value })
    }
}
