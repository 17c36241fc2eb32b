//! Completes reads whose first rows have left while their query continues.
//!
//! Such a read has no effects on the session, so a cursor's can run beside later statements.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_api_http::error::Problem;
use aerodb_engine::sql::SqlReadOutcome;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::interrupt::{StatementInterrupt, build_timeout_error};
use crate::{DatabaseSession, ResultSink, StatementOutcome};

/// The sink of a query that has ended, with its outcome. That is `None` if it has timed out.
pub(crate) type EndedRead<S> = Result<(S, Option<Box<SqlReadOutcome>>), Problem>;

/// When a query last offered rows to its client. No statement waits for a query that computes
/// ahead, so the query stops by itself if its next rows take longer than `statement_timeout`.
#[derive(Clone)]
pub struct ReadPace(Arc<Mutex<Instant>>);

impl ReadPace {
    pub(crate) fn start() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    /// Records that the query has offered rows.
    pub fn restart(&self) {
        *self.0.lock() = Instant::now();
    }

    pub(crate) fn exceeds(&self, timeout: Duration) -> bool {
        self.0.lock().elapsed() > timeout
    }
}

/// A query that is still running. Dropping it cancels the query.
pub struct RunningRead<S> {
    pub(crate) query: AbortOnDropHandle<EndedRead<S>>,
    /// That of the statement or fetch that waits for its rows.
    pub(crate) interrupt: StatementInterrupt,
    /// Whether an implicit transaction commits after its last row.
    pub(crate) ends_transaction: bool,
}

impl DatabaseSession {
    /// Starts another fetch from `read`, which has its own timeout.
    pub fn begin_fetch<S>(&self, read: &mut RunningRead<S>, cancel: &CancellationToken) {
        read.interrupt = self.build_interrupt(cancel);
    }

    /// Awaits `work`, unless the statement that waits for `read` is cancelled or has timed out.
    pub async fn guard_read<S, T>(
        &mut self,
        read: &RunningRead<S>,
        work: impl Future<Output = T>,
    ) -> SqlResult<T> {
        // The rows for a slow client are always ready, which would hide the timeout.
        let result = if read.interrupt.time_left().is_some_and(|left| left.is_zero()) {
            Err(build_timeout_error())
        } else {
            read.interrupt.guard(work).await
        };
        result.map_err(|error| self.attribute_timeout(error))
    }

    /// Waits for the end of `read`, and returns the sink with its remaining rows. Call it once.
    pub async fn finish_read<S: ResultSink>(
        &mut self,
        read: &mut RunningRead<S>,
    ) -> SqlResult<StatementOutcome<S>> {
        self.interrupt = read.interrupt.clone();
        let result = self.accept_running_read(read).await;
        self.interrupt = StatementInterrupt::default();
        result.map_err(|error| self.attribute_timeout(error))
    }

    async fn accept_running_read<S: ResultSink>(
        &mut self,
        read: &mut RunningRead<S>,
    ) -> SqlResult<StatementOutcome<S>> {
        let ended = self.interrupt.guard(&mut read.query).await?;
        let ended = ended.unwrap_or_else(|error| Err(Problem::from_join_error(error)));
        let (sink, outcome) = ended.map_err(|problem| self.report_problem(&problem))?;
        let mut outcome = *outcome.ok_or_else(build_timeout_error)?;
        // The query returns the state that it began with, which later statements may have changed.
        match &mut outcome.result {
            Ok(results) => {
                for result in results.results.iter_mut().filter_map(|it| it.connection.as_mut()) {
                    result.state = None;
                }
            }
            Err(refusal) => refusal.sql.iter_mut().for_each(|it| it.connection_state = None),
        }
        let result = self.accept_read(outcome).await?;
        if read.ends_transaction {
            self.sync().await?;
        }
        Ok(StatementOutcome::new(sink, "SELECT", result.row_count))
    }

    /// Replaces the error of an interrupted statement if it was the transaction that timed out.
    pub(crate) fn attribute_timeout(&mut self, error: SqlError) -> SqlError {
        if error.code != sqlstate::QUERY_CANCELED {
            return error;
        }
        self.check_transaction_time().err().unwrap_or(error)
    }
}
