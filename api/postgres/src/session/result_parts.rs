//! Fetches the rows of `COPY ... TO` from the leader's transaction, one part at a time.

use aerodb_engine::sql::unpack_columns;
use aerodb_proto::transaction_step::Action;
use aerodb_proto::{RunSql, SqlConnectionCall};
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::unpack_rows;
use aerodb_sql::{SqlError, SqlResult};

use super::queries::BoundQuery;
use super::{DatabaseSession, ResultSink};

fn report_missing_rows() -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "the leader has returned no result for COPY")
}

impl DatabaseSession {
    /// Runs `query`, which has no parameters, and returns the number of rows passed to `sink`.
    /// After an error, the rollback discards the remaining parts.
    pub(super) async fn copy_from_leader(
        &mut self,
        query: &BoundQuery<'_>,
        sink: &mut impl ResultSink,
    ) -> SqlResult<u64> {
        let mut request = self.build_request(query);
        if let Some(call) = &mut request.connection {
            call.accepts_result_parts = true;
        }
        let results = self.run_step(Action::Run(request)).await?;
        let result = self.accept_results(results).await?;
        let last = result.connection.ok_or_else(report_missing_rows)?;
        sink.begin(&unpack_columns(&last.row_type)?.ok_or_else(report_missing_rows)?)?;
        for part in &last.leading_parts {
            let call = SqlConnectionCall { result_part: Some(*part), ..Default::default() };
            let request = RunSql { connection: Some(Box::new(call)), ..RunSql::default() };
            let fetched = self.run_step(Action::Run(request)).await?.results.pop();
            let fetched = fetched.and_then(|it| it.connection).ok_or_else(report_missing_rows)?;
            unpack_rows(&fetched.rows)?.iter().try_for_each(|row| sink.push(row))?;
        }
        unpack_rows(&last.rows)?.iter().try_for_each(|row| sink.push(row))?;
        Ok(result.row_count)
    }
}
