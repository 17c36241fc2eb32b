//! Runs reads and `EXPLAIN` on this node, and streams their rows.
//!
//! A *view* is a snapshot of the replicated state, with both schema and rows. It is not a SQL view.

use std::sync::Arc;

use aerodb_api_core::sql::{note_collection_reads, open_leader_sequences};
use aerodb_api_core::state::choose_read_priority;
use aerodb_engine::StateView;
use aerodb_engine::sql::{
    ConnectionRead, ExplainMode, SqlInspection, SqlReadContext, SqlReadOutcome, from_refusal,
};
use aerodb_engine::view::QueryError;
use aerodb_proto::SqlResultSet;
use aerodb_raft::{ReadConsistency, UNLIMITED_TIME};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{RowType, SqlError, SqlMeter, SqlResult, SqlType, SqlValue};
use serde_json::Value;

use super::errors::{build_hinted_error, is_transient};
use super::execution::send_rows;
use super::interrupt::{FailoverRetries, build_timeout_error};
use super::queries::{BoundQuery, returns_rows};
use super::{DatabaseSession, ResultSink, StatementOutcome};

/// Forwards the interpreter's rows to the connection's sink, or discards them if that is `None`.
struct ForwardingSink<'a>(Option<&'a mut dyn ResultSink>);

impl aerodb_sql::ResultSink for ForwardingSink<'_> {
    fn begin_result(&mut self, row_type: &Arc<RowType>) -> SqlResult<()> {
        self.0.as_mut().map_or(Ok(()), |sink| sink.begin(row_type))
    }

    fn push_row(&mut self, row: &[SqlValue], _: &mut SqlMeter) -> SqlResult<bool> {
        self.0.as_mut().map_or(Ok(()), |sink| sink.push(row)).map(|()| true)
    }
}

pub(super) fn choose_explain_mode(is_analyzed: bool) -> ExplainMode {
    if is_analyzed { ExplainMode::Analyze } else { ExplainMode::Plan }
}

/// Returns the columns of the result of `EXPLAIN`.
pub(super) fn describe_explain(mode: ExplainMode) -> SqlResult<Arc<RowType>> {
    let columns = mode.list_columns().iter().map(|(name, type_name)| {
        ((*name).to_owned(), if *type_name == "text" { SqlType::Text } else { SqlType::Int8 })
    });
    RowType::new(columns.collect())
}

/// Converts the JSON rows of an `EXPLAIN` report, whose cells are strings, integers or nulls.
fn parse_report(json: &[u8]) -> SqlResult<Vec<Vec<SqlValue>>> {
    let rows: Vec<Vec<Value>> = serde_json::from_slice(json)
        .map_err(|error| SqlError::new(sqlstate::INTERNAL_ERROR, error.to_string()))?;
    let convert = |cell: Value| match cell {
        Value::String(text) => SqlValue::text(text),
        other => other.as_i64().map_or(SqlValue::Null, SqlValue::Int),
    };
    Ok(rows.into_iter().map(|row| row.into_iter().map(convert).collect()).collect())
}

impl DatabaseSession {
    /// Returns a linearizable snapshot in which the login is valid. Retries during an election.
    pub(super) async fn read_current(&mut self) -> SqlResult<Arc<StateView>> {
        let mut retries = FailoverRetries::default();
        loop {
            let reading = self.state.read(&self.caller, ReadConsistency::Linearizable);
            let problem = match self.interrupt.guard(reading).await? {
                Ok((view, _)) => return Ok(view),
                Err(problem) => problem,
            };
            if !is_transient(&problem) || !retries.pause(&self.interrupt).await? {
                return Err(self.report_problem(&problem));
            }
        }
    }

    /// Returns the transaction's own view if it has one, and otherwise a linearizable snapshot.
    pub(super) async fn read_session_view(&mut self) -> SqlResult<Arc<StateView>> {
        // Even a transaction with a snapshot must notice that its login has been revoked.
        let current = self.read_current().await?;
        Ok(self.transaction.view().unwrap_or(current))
    }

    /// Returns the value of `now()`, which is the time at which the transaction started.
    pub(super) fn read_transaction_time_ms(&self) -> u64 {
        let start = self.transaction.start.as_ref();
        start.map_or_else(|| self.state.now_ms(), |start| start.time_ms)
    }

    /// Runs `query` once on a query thread.
    async fn attempt_read<S: ResultSink>(
        &mut self,
        view: Arc<StateView>,
        query: &BoundQuery<'_>,
        explain: Option<ExplainMode>,
        mut sink: S,
    ) -> SqlResult<(S, SqlReadOutcome)> {
        let who = self.caller.who(&view).map_err(|problem| self.report_problem(&problem))?;
        let mut request = self.build_request(query);
        if let Some(state) = request.connection.as_mut().and_then(|call| call.state.as_mut()) {
            state.segments = self.list_needed_segments(query.text).await?;
        }
        request.transaction_id = self.transaction.id;
        let now_ms = self.read_transaction_time_ms();
        let has_rows = returns_rows(query.verb);
        let state = self.state.clone();
        let caller = self.caller.clone();
        let activity = self.activity.clone();
        let snapshot = self.transaction.snapshot.as_ref().map(Arc::downgrade);
        let sequences = Some(open_leader_sequences(&self.state, Some(&self.caller)));

        // The outcome is `None` if the query times out.
        let work = move |is_cancelled: &(dyn Fn() -> bool + Sync)| {
            // Set the scheduling priority that this thread has if the query runs for long.
            choose_read_priority(&view.choose_read_limits(&who));
            let context = SqlReadContext { who: &who, now_ms, seed: rand::random(), is_cancelled };
            let inspection = SqlInspection { explain, sequences, ..SqlInspection::default() };
            let mut forwarder = ForwardingSink(if has_rows { Some(&mut sink) } else { None });
            let mut read = ConnectionRead {
                sink: Some(&mut forwarder),
                prepared: None,
                wrap_catalog: &|inner| activity.wrap_catalog(inner, snapshot.clone()),
                audited: Vec::new(),
            };
            let outcome = view.stream_sql(&request, &context, &inspection, Some(&mut read));
            note_collection_reads(&state, &caller, &read.audited);
            match outcome {
                Err(QueryError::OutOfTime { .. }) => Ok((sink, None)),
                other => Ok((sink, Some(other?))),
            }
        };

        let running = self.state.blocking_for(Some(&self.caller), UNLIMITED_TIME, work);
        // The statement can be interrupted, or the node can fail to run it.
        let finished = self.interrupt.guard(running).await?;
        let (sink, outcome) = finished.map_err(|problem| self.report_problem(&problem))?;
        Ok((sink, outcome.ok_or_else(build_timeout_error)?))
    }

    /// Runs `query`, and returns `sink` with its rows. `view` must come from
    /// [`Self::read_session_view`].
    pub(super) async fn run_read<S: ResultSink>(
        &mut self,
        view: Arc<StateView>,
        query: &BoundQuery<'_>,
        explain: Option<ExplainMode>,
        sink: S,
    ) -> SqlResult<(S, SqlResultSet)> {
        let (mut sink, mut outcome) = self.attempt_read(view.clone(), query, explain, sink).await?;
        if outcome.needs_transaction_id {
            self.transaction.id = Some(Box::pin(self.fetch_transaction_id()).await?);
            (sink, outcome) = self.attempt_read(view.clone(), query, explain, sink).await?;
        }
        let revision = view.revision();
        // `pg_sleep` waits below, and must not pin the snapshot.
        drop(view);

        // The query ran, but may have raised a SQL error.
        let mut results = outcome.result.map_err(|refusal| {
            self.accept_failure(refusal.sql.as_deref());
            from_refusal(&refusal)
        })?;
        for wire_result in results.results.iter_mut().filter_map(|set| set.connection.as_mut()) {
            wire_result.late_read_revision = revision;
        }
        let result = self.accept_results(results).await?;
        // The query has called `pg_notify`, and only the leader can store notifications.
        if let Some(statement) = &outcome.notifying_statement {
            Box::pin(self.send_notifications(statement)).await?;
        }
        Ok((sink, result))
    }

    /// Runs `EXPLAIN` on this node, where only committed rows are visible.
    pub(super) async fn explain<S: ResultSink>(
        &mut self,
        query: &BoundQuery<'_>,
        mode: ExplainMode,
        sink: S,
    ) -> SqlResult<StatementOutcome<S>> {
        if self.transaction.effects.definitions.is_some() {
            let message = "EXPLAIN after a definition in the same transaction is not supported";
            return Err(build_hinted_error(
                sqlstate::FEATURE_NOT_SUPPORTED,
                message,
                "Commit first.",
            ));
        }
        if self.transaction.effects.has_written {
            self.warn("EXPLAIN does not see the uncommitted writes of this transaction");
        }
        let view = self.read_session_view().await?;
        let (mut sink, report) = self.run_read(view, query, Some(mode), sink).await?;
        let count = send_rows(&mut sink, &describe_explain(mode)?, &parse_report(&report.json)?)?;
        Ok(query.complete(sink, count))
    }
}
