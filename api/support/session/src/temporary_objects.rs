//! Defines temporary functions, and transfers the rows of large temporary tables.
//!
//! Such a table keeps its rows in immutable chunks called *segments*, all of which are on the
//! client's node. A statement on the leader receives only the segments that it may read, and
//! returns those that it has written.

use aerodb_engine::sql::encode_segment;
use aerodb_proto::interactive_request::Action;
use aerodb_proto::{RunSql, SqlConnectionCall, SqlResults, SqlTableSegment};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use crate::DatabaseSession;

impl DatabaseSession {
    /// Creates or drops a function in `pg_temp`.
    pub(crate) async fn define_temporary_function(
        &mut self,
        text: &str,
        tag: &str,
    ) -> SqlResult<()> {
        self.authorize_definition(tag)?;
        let schema = self.read_session_view().await?.sql_schema().clone();
        let functions = self.variables.temporary_functions.clone();
        let text = text.to_owned();
        let apply = move || functions.apply(schema.catalog(), &text);
        self.variables.temporary_functions = self.run_on_thread(apply).await?;
        Ok(())
    }

    /// The segments that the statement `text` may need.
    pub(crate) async fn list_needed_segments(
        &mut self,
        text: &str,
    ) -> SqlResult<Vec<SqlTableSegment>> {
        if !self.variables.temporary_tables.has_segments() {
            return Ok(Vec::new());
        }
        let schema = Box::pin(self.read_session_view()).await?.sql_schema().clone();
        let tables = self.variables.temporary_tables.clone();
        let functions = self.variables.temporary_functions.list_needed(text);
        let text = text.to_owned();
        let list = move || {
            let catalog = schema.catalog().with_temporary_functions(&functions);
            tables.list_needed_segments(&catalog, &text)
        };
        Ok(Box::pin(self.run_on_thread(list)).await?.into_iter().map(encode_segment).collect())
    }

    /// Sends the segments that `text` may need to the transaction on the leader.
    pub(crate) async fn send_segments(&mut self, text: &str) -> SqlResult<()> {
        for segment in self.list_needed_segments(text).await? {
            let call = SqlConnectionCall { sent_segment: Some(segment), ..Default::default() };
            Box::pin(self.run_transfer(call)).await?;
        }
        Ok(())
    }

    /// Fetches the segments that a statement has written on the leader, and adds them to its
    /// `results`.
    pub(crate) async fn fetch_segments(&mut self, results: &mut SqlResults) -> SqlResult<()> {
        let last = results.results.last_mut().and_then(|set| set.connection.as_deref_mut());
        let Some(result) = last else { return Ok(()) };
        for _ in 0..result.queued_segments {
            let call = SqlConnectionCall { fetches_segment: true, ..Default::default() };
            let fetched = Box::pin(self.run_transfer(call)).await?.results.pop();
            let Some(segment) = fetched.and_then(|it| it.connection?.state?.segments.pop()) else {
                let message = "the leader has returned no rows for a temporary table";
                return Err(SqlError::new(sqlstate::INTERNAL_ERROR, message));
            };
            result.state.get_or_insert_default().segments.push(segment);
        }
        Ok(())
    }

    /// Checks the unique keys of temporary tables across their segments. An `INSERT` cannot check
    /// this itself, because it does not receive the existing segments.
    pub(crate) async fn check_segment_keys(&mut self) -> SqlResult<()> {
        let keys = std::mem::take(&mut self.segment_keys);
        let tables = self.variables.temporary_tables.clone();
        self.segment_keys = self.run_on_thread(move || keys.check(&tables)).await?;
        Ok(())
    }

    /// Sends a request to the leader's transaction that runs no statement and only transfers data.
    pub(crate) async fn run_transfer(&mut self, call: SqlConnectionCall) -> SqlResult<SqlResults> {
        let request = RunSql { connection: Some(Box::new(call)), ..RunSql::default() };
        self.run_request(Action::Run(request)).await
    }
}
