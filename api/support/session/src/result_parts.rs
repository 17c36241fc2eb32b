//! Fetches a result that is too large for one response from the transaction on the leader, one part
//! at a time.

use aerodb_engine::sql::unpack_columns;
use aerodb_proto::{SqlConnectionCall, SqlConnectionResult};
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::unpack_rows;
use aerodb_sql::{SqlError, SqlResult};

use crate::queries::shows_columns;
use crate::{DatabaseSession, ResultSink};

fn report_missing_rows() -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "the leader has returned no rows for a part")
}

impl DatabaseSession {
    /// Passes all rows of a statement to `sink`. The statement's response, `last`, holds the final
    /// rows and lists the earlier parts, which are fetched first. After an error, the rollback
    /// discards the parts that remain on the leader.
    pub(crate) async fn send_result(
        &mut self,
        sink: &mut impl ResultSink,
        verb: &str,
        last: &SqlConnectionResult,
    ) -> SqlResult<()> {
        let columns = unpack_columns(&last.row_type)?;
        let Some(columns) = columns.filter(|it| shows_columns(verb, it)) else { return Ok(()) };
        sink.begin(&columns)?;
        for part in &last.leading_parts {
            let call = SqlConnectionCall { result_part: Some(*part), ..Default::default() };
            let fetched = Box::pin(self.run_transfer(call)).await?.results.pop();
            let fetched = fetched.and_then(|it| it.connection).ok_or_else(report_missing_rows)?;
            unpack_rows(&fetched.rows)?.iter().try_for_each(|row| sink.push(row))?;
        }
        unpack_rows(&last.rows)?.iter().try_for_each(|row| sink.push(row))?;
        sink.set_last_writing_row(last.last_writing_row);
        sink.set_suspended(last.is_suspended);
        Ok(())
    }
}
