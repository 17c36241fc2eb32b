//! Receives the rows of a script's statements.

use std::sync::Arc;

use aerodb_api_session::{ResultSink, shows_columns};
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::value::wire::unpack_rows;
use aerodb_engine::sql::interpreter::{RowType, SessionZone, SqlError, SqlResult, SqlValue};
use aerodb_engine::sql::{JsonRows, READ_RESULT_BYTES_MAX, unpack_columns};
use aerodb_proto::SqlResultSet;

/// The rows of a query as values.
#[derive(Clone, Default)]
pub(crate) struct ValueRows {
    pub(crate) columns: Option<Arc<RowType>>,
    pub(crate) rows: Vec<Vec<SqlValue>>,
    pub(crate) bytes: usize,
}

impl ResultSink for ValueRows {
    fn begin(&mut self, columns: &Arc<RowType>) -> SqlResult<()> {
        *self = Self { columns: Some(columns.clone()), ..Self::default() };
        Ok(())
    }

    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()> {
        self.bytes += SqlValue::count_bytes(row);
        self.rows.push(row.to_vec());
        check_held_bytes(self.bytes)
    }
}

/// Fails if a script keeps too many rows in memory.
pub(crate) fn check_held_bytes(bytes: usize) -> SqlResult<()> {
    if bytes <= READ_RESULT_BYTES_MAX {
        return Ok(());
    }
    let message =
        format!("the cursors of the script exceed result_bytes_max ({READ_RESULT_BYTES_MAX})");
    let mut error = SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
    error.hint = Some("Close cursors, or use a connection.".to_owned());
    Err(error)
}

/// What happens to the rows of statements.
#[derive(Clone, Copy)]
pub(crate) enum RowOutput {
    Discarded,
    /// They are rendered. Earlier statements of their transaction have returned this many bytes.
    Json {
        earlier_bytes: usize,
    },
}

/// Renders the result of one statement for the response.
pub(crate) struct ResponseRows {
    output: RowOutput,
    zone: SessionZone,
    rows: Option<JsonRows>,
}

impl ResponseRows {
    pub(crate) fn new(output: RowOutput, zone: SessionZone) -> Self {
        Self { output, zone, rows: None }
    }

    /// The result of a statement that has returned or written `row_count` rows.
    pub(crate) fn finish(self, row_count: u64) -> SqlResult<SqlResultSet> {
        match self.rows {
            Some(rows) => rows.finish(row_count),
            None => Ok(SqlResultSet { row_count, ..SqlResultSet::default() }),
        }
    }
}

impl ResultSink for ResponseRows {
    fn begin(&mut self, columns: &Arc<RowType>) -> SqlResult<()> {
        if let RowOutput::Json { earlier_bytes } = self.output {
            let zone = self.zone.clone();
            self.rows =
                Some(JsonRows::new(columns.clone(), zone, earlier_bytes, READ_RESULT_BYTES_MAX));
        }
        Ok(())
    }

    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()> {
        self.rows.as_mut().map_or(Ok(()), |rows| rows.push(row))
    }
}

/// Renders the result of a statement with the tag `command` that has committed in a command, unless
/// the leader has stored it as JSON.
pub(crate) fn render_committed(
    result: SqlResultSet,
    command: &str,
    zone: &SessionZone,
) -> SqlResult<SqlResultSet> {
    let Some(packed) = &result.connection else { return Ok(result) };
    let mut rendered = ResponseRows::new(RowOutput::Json { earlier_bytes: 0 }, zone.clone());
    if let Some(columns) = unpack_columns(&packed.row_type)?.filter(|it| shows_columns(command, it))
    {
        rendered.begin(&columns)?;
        unpack_rows(&packed.rows)?.iter().try_for_each(|row| rendered.push(row))?;
    }
    rendered.finish(result.row_count)
}
