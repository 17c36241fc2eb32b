//! Runs reads and `EXPLAIN` on this node, and streams their rows.
//!
//! A *view* is a snapshot of the replicated state, with both schema and rows. It is not a SQL view.

use std::sync::Arc;
use std::time::Duration;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::{note_collection_reads, open_leader_sequences};
use aerodb_api_core::state::{ApiState, QueryParking, choose_read_priority};
use aerodb_api_http::error::Problem;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_engine::StateView;
use aerodb_engine::sql::{
    ConnectionRead, ReadSleeper, SqlInspection, SqlReadContext, SqlReadOutcome, from_refusal,
    list_explain_columns,
};
use aerodb_engine::view::QueryError;
use aerodb_proto::{IsolationLevel, SqlResultSet};
use aerodb_raft::{ReadConsistency, UNLIMITED_TIME};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ExplainOptions, JsonText, RowType, SqlError, SqlMeter, SqlResult, SqlType, SqlValue,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use crate::errors::{build_hinted_error, convert_problem, is_transient};
use crate::execution::send_rows;
use crate::interrupt::{FailoverRetries, StatementInterrupt, build_timeout_error};
use crate::queries::{BoundQuery, shows_columns};
use crate::running_reads::{EndedRead, ReadPace};
use crate::{DatabaseSession, ResultSink, RunningRead, StatementOutcome};

/// What a read returns, and when.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// Its rows, once it has ended.
    Whole,
    /// Its rows while it runs, if the sink accepts that.
    Streamed,
    /// A report instead of its rows.
    Explain(ExplainOptions),
}

/// A read that has produced its result `T`, or its first rows.
pub(crate) enum ReadProgress<S, T> {
    Ended(S, T),
    Streaming(S, RunningRead<S>),
}

/// What a query on another thread has done first.
enum ReadEvent<S> {
    Ended(EndedRead<S>),
    /// It has sent rows to this sink. The future completes when it has ended.
    Streaming(S, BoxFuture<'static, EndedRead<S>>),
}

/// Waits until `query` ends, or its first rows leave through `stream`.
async fn await_first_event<S: ResultSink>(
    mut query: BoxFuture<'static, EndedRead<S>>,
    stream: Option<oneshot::Receiver<S>>,
) -> ReadEvent<S> {
    let Some(mut stream) = stream else { return ReadEvent::Ended(query.await) };
    tokio::select! {
        biased;
        Ok(reader) = &mut stream => ReadEvent::Streaming(reader, query),
        // Both can have happened since `stream` was polled.
        ended = &mut query => match stream.try_recv() {
            Ok(reader) => ReadEvent::Streaming(reader, std::future::ready(ended).boxed()),
            Err(_) => ReadEvent::Ended(ended),
        },
    }
}

/// Forwards the interpreter's rows to the connection's sink.
struct ForwardingSink<'a> {
    verb: &'static str,
    /// `None` once the rows have turned out not to be for the client.
    sink: Option<&'a mut dyn ResultSink>,
}

impl aerodb_sql::ResultSink for ForwardingSink<'_> {
    fn begin_result(&mut self, row_type: &Arc<RowType>) -> SqlResult<()> {
        if !shows_columns(self.verb, row_type) {
            self.sink = None;
        }
        self.sink.as_mut().map_or(Ok(()), |sink| sink.begin(row_type))
    }

    fn push_row(&mut self, row: &[SqlValue], _: &mut SqlMeter) -> SqlResult<bool> {
        self.sink.as_mut().map_or(Ok(()), |sink| sink.push(row)).map(|()| true)
    }
}

/// Takes a linearizable snapshot, and retries during an election. The outer error is an interrupt.
async fn read_linearizable(
    state: &ApiState,
    caller: &Caller,
    interrupt: &StatementInterrupt,
) -> SqlResult<Result<Arc<StateView>, Problem>> {
    let mut retries = FailoverRetries::default();
    loop {
        let problem =
            match interrupt.guard(state.read(caller, ReadConsistency::Linearizable)).await? {
                Ok((view, _)) => return Ok(Ok(view)),
                Err(problem) => problem,
            };
        if !is_transient(&problem) || !retries.pause(interrupt).await? {
            return Ok(Err(problem));
        }
    }
}

/// Runs `pg_sleep` on the thread of a read.
struct QuerySleeper<'a> {
    state: &'a ApiState,
    caller: &'a Caller,
    isolation: IsolationLevel,
}

impl ReadSleeper for QuerySleeper<'_> {
    fn sleep(&self, duration: Duration) -> SqlResult<()> {
        if duration.is_zero() {
            return Ok(());
        }
        // The timer can be created only inside the runtime.
        let wake = async { tokio::time::sleep(duration).await };
        QueryParking::new(self.state, self.caller).sleep_until(wake)
    }

    fn read_latest(&self) -> SqlResult<Option<Arc<StateView>>> {
        if self.isolation != IsolationLevel::ReadCommitted {
            return Ok(None);
        }
        // The parking ends the wait if the query is cancelled.
        let interrupt = StatementInterrupt::default();
        let reading = Box::pin(read_linearizable(self.state, self.caller, &interrupt));
        let view = QueryParking::new(self.state, self.caller).sleep_until(reading)??;
        view.map(Some).map_err(|problem| convert_problem(&problem))
    }
}

/// Returns the columns of the result of `EXPLAIN`.
pub(crate) fn describe_explain(options: ExplainOptions) -> SqlResult<Arc<RowType>> {
    let columns = list_explain_columns(options).iter().map(|(name, type_name)| {
        let column_type = match *type_name {
            "text" => SqlType::Text,
            "json" => SqlType::Json,
            _ => SqlType::Int8,
        };
        ((*name).to_owned(), column_type)
    });
    RowType::new(columns.collect())
}

/// Converts the JSON rows of an `EXPLAIN` report, whose cells are strings, integers, nulls or the
/// array of `FORMAT JSON`.
fn parse_report(json: &[u8]) -> SqlResult<Vec<Vec<SqlValue>>> {
    let fail =
        |error: serde_json::Error| SqlError::new(sqlstate::INTERNAL_ERROR, error.to_string());
    let rows: Vec<Vec<Box<RawValue>>> = serde_json::from_slice(json).map_err(fail)?;
    let convert = |cell: &str| -> SqlResult<SqlValue> {
        Ok(match serde_json::from_str::<Value>(cell).map_err(fail)? {
            Value::String(text) => SqlValue::text(text),
            // The source keeps the order of the members.
            Value::Array(_) => SqlValue::JsonText(JsonText::parse(cell)?),
            other => other.as_i64().map_or(SqlValue::Null, SqlValue::Int),
        })
    };
    let mut converted = Vec::with_capacity(rows.len());
    for row in &rows {
        converted.push(row.iter().map(|cell| convert(cell.get())).collect::<SqlResult<Vec<_>>>()?);
    }
    Ok(converted)
}

impl DatabaseSession {
    /// Returns a linearizable snapshot in which the login is valid. Retries during an election.
    pub(crate) async fn read_current(&mut self) -> SqlResult<Arc<StateView>> {
        let view = read_linearizable(&self.state, &self.caller, &self.interrupt).await?;
        view.map_err(|problem| self.report_problem(&problem))
    }

    /// Returns the transaction's own view if it has one, and otherwise a linearizable snapshot.
    pub(crate) async fn read_session_view(&mut self) -> SqlResult<Arc<StateView>> {
        // Even a transaction with a snapshot must notice that its login has been revoked.
        let current = self.read_current().await?;
        Ok(self.transaction.view().unwrap_or(current))
    }

    /// Returns the value of `now()`, which is the time at which the transaction started.
    pub(crate) fn read_transaction_time_ms(&self) -> u64 {
        let start = self.transaction.start.as_ref();
        start.map_or_else(|| self.state.now_ms(), |start| start.time_ms)
    }

    /// Runs `query` once on a query thread.
    async fn attempt_read<S: ResultSink>(
        &mut self,
        view: Arc<StateView>,
        query: &BoundQuery<'_>,
        mode: ReadMode,
        mut sink: S,
    ) -> SqlResult<ReadProgress<S, SqlReadOutcome>> {
        let who = self.caller.who(&view).map_err(|problem| self.report_problem(&problem))?;
        let mut request = self.build_request(query);
        if let Some(state) = request.connection.as_mut().and_then(|call| call.state.as_mut()) {
            state.segments = self.list_needed_segments(query.text).await?;
        }
        request.transaction_id = self.transaction.id;
        let now_ms = self.read_transaction_time_ms();
        let verb = query.verb;
        let state = self.state.clone();
        let caller = self.caller.clone();
        let activity = self.activity.clone();
        let snapshot = self.transaction.snapshot.as_ref().map(Arc::downgrade);
        let sequences = Some(open_leader_sequences(&self.state, Some(&self.caller)));
        let isolation = self.isolation();
        let pace = ReadPace::start();
        let timeout = self.variables.settings.read_timeout("statement_timeout");
        let (explain, stream) = match mode {
            ReadMode::Whole => (None, None),
            ReadMode::Streamed => {
                (None, sink.allow_streaming(QueryParking::new(&state, &caller), pace.clone()))
            }
            ReadMode::Explain(explain) => (Some(explain), None),
        };

        // A script has the limit of any query over HTTP.
        let time_max = match self.script {
            Some(_) => Duration::from_millis(state.live_limits().query_ms_max()),
            None => UNLIMITED_TIME,
        };
        let has_own_timeout = timeout.is_some_and(|it| it < time_max) || self.script.is_none();

        // The outcome is `None` if the query exceeds `statement_timeout`.
        let work = move |is_cancelled: &(dyn Fn() -> bool + Sync)| {
            // Set the scheduling priority that this thread has if the query runs for long.
            choose_read_priority(&view.choose_read_limits(&who));
            let is_cancelled = &|| is_cancelled() || timeout.is_some_and(|it| pace.exceeds(it));
            let context = SqlReadContext { who: &who, now_ms, seed: rand::random(), is_cancelled };
            let inspection = SqlInspection { explain, sequences, ..SqlInspection::default() };
            let mut forwarder = ForwardingSink { verb, sink: Some(&mut sink) };
            let sleeper = QuerySleeper { state: &state, caller: &caller, isolation };
            let mut read = ConnectionRead {
                sink: Some(&mut forwarder),
                prepared: None,
                wrap_catalog: &|inner| activity.wrap_catalog(inner, snapshot.clone()),
                sleeper: Some(&sleeper),
                audited: Vec::new(),
            };
            let outcome = view.stream_sql(&request, &context, &inspection, Some(&mut read));
            note_collection_reads(&state, &caller, &read.audited);
            sink.end_stream();
            match outcome {
                Err(QueryError::OutOfTime { .. }) if has_own_timeout => Ok((sink, None)),
                other => Ok((sink, Some(Box::new(other?)))),
            }
        };

        let state = self.state.clone();
        let caller = self.caller.clone();
        let running = async move { state.blocking_for(Some(&caller), time_max, work).await };
        // The statement can be interrupted, or the node can fail to run it.
        match self.interrupt.guard(await_first_event(running.boxed(), stream)).await? {
            ReadEvent::Ended(ended) => {
                let (sink, outcome) = ended.map_err(|problem| self.report_problem(&problem))?;
                Ok(ReadProgress::Ended(sink, *outcome.ok_or_else(build_timeout_error)?))
            }
            ReadEvent::Streaming(reader, running) => {
                let read = RunningRead {
                    query: AbortOnDropHandle::new(tokio::spawn(running)),
                    interrupt: self.interrupt.clone(),
                    ends_transaction: false,
                };
                Ok(ReadProgress::Streaming(reader, read))
            }
        }
    }

    /// Runs `query`, and returns a sink with its rows. `view` must come from
    /// [`Self::read_session_view`].
    pub(crate) async fn run_read<S: ResultSink>(
        &mut self,
        view: Arc<StateView>,
        query: &BoundQuery<'_>,
        mode: ReadMode,
        sink: S,
    ) -> SqlResult<ReadProgress<S, SqlResultSet>> {
        let mut progress = self.attempt_read(view.clone(), query, mode, sink).await?;
        // A read is repeated only if none of its rows has left.
        progress = match progress {
            ReadProgress::Ended(sink, outcome) if outcome.needs_transaction_id => {
                self.transaction.id = Some(Box::pin(self.fetch_transaction_id()).await?);
                self.attempt_read(view, query, mode, sink).await?
            }
            other => other,
        };
        Ok(match progress {
            ReadProgress::Ended(sink, outcome) => {
                ReadProgress::Ended(sink, self.accept_read(outcome).await?)
            }
            ReadProgress::Streaming(sink, read) => ReadProgress::Streaming(sink, read),
        })
    }

    /// Applies the effects of a read, and returns its result.
    pub(crate) async fn accept_read(&mut self, outcome: SqlReadOutcome) -> SqlResult<SqlResultSet> {
        // The query ran, but may have raised a SQL error.
        let results = outcome.result.map_err(|refusal| {
            self.accept_failure(refusal.sql.as_deref());
            if let Some(script) = &mut self.script {
                let revision = self.transaction.view().map_or(0, |view| view.revision());
                script.failure = Some(refusal_problem(refusal.clone(), revision).into());
            }
            from_refusal(&refusal)
        })?;
        let result = self.accept_results(results)?;
        // The query has called `pg_notify`, and only the leader can store notifications.
        if let Some(statement) = &outcome.notifying_statement {
            Box::pin(self.send_notifications(statement)).await?;
        }
        Ok(result)
    }

    /// Runs `EXPLAIN` on this node, where only committed rows are visible.
    pub(crate) async fn explain<S: ResultSink>(
        &mut self,
        query: &BoundQuery<'_>,
        options: ExplainOptions,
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
        let progress = self.run_read(view, query, ReadMode::Explain(options), sink).await?;
        let ReadProgress::Ended(mut sink, report) = progress else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "EXPLAIN has streamed its report"));
        };
        let count =
            send_rows(&mut sink, &describe_explain(options)?, &parse_report(&report.json)?)?;
        Ok(query.complete(sink, count))
    }
}
