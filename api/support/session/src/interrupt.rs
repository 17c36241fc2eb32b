//! Ends the waits of a statement when it is cancelled or times out, and paces its retries.

use std::time::Duration;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::limits::RETRY_INTERVAL;

/// How long a statement is retried while the cluster has no leader.
const FAILOVER_WAIT_MAX: Duration = Duration::from_secs(15);

/// The cancellation and the `statement_timeout` of one statement. The default never interrupts.
#[derive(Clone, Default)]
pub(crate) struct StatementInterrupt {
    pub(crate) cancel: CancellationToken,
    pub(crate) deadline: Option<Instant>,
    pub(crate) sender: StatementSender,
}

/// Who waits for a statement.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum StatementSender {
    /// A driver, which would not retry it. The statement therefore waits for a new leader.
    #[default]
    Connection,
    /// An HTTP client, which can turn to another node.
    Script,
}

pub(crate) fn build_timeout_error() -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to statement timeout")
}

impl StatementInterrupt {
    pub(crate) fn time_left(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Awaits `work`, unless the statement is cancelled or times out first. `work` is then dropped,
    /// so it must be cancel-safe.
    pub(crate) async fn guard<T>(&self, work: impl Future<Output = T>) -> SqlResult<T> {
        let work = self.cancel.run_until_cancelled(work);
        let finished = match self.deadline {
            Some(deadline) => {
                timeout_at(deadline, work).await.map_err(|_| build_timeout_error())?
            }
            None => work.await,
        };
        let message = "canceling statement due to user request";
        finished.ok_or_else(|| SqlError::new(sqlstate::QUERY_CANCELED, message))
    }
}

/// Paces the retries of a request during a failover, and limits their total time.
#[derive(Default)]
pub(crate) struct FailoverRetries {
    first_failure: Option<Instant>,
}

impl FailoverRetries {
    /// Waits before the next attempt. Returns false if the time for retries has run out.
    pub(crate) async fn pause(&mut self, interrupt: &StatementInterrupt) -> SqlResult<bool> {
        if interrupt.sender == StatementSender::Script
            || self.first_failure.get_or_insert_with(Instant::now).elapsed() > FAILOVER_WAIT_MAX
        {
            return Ok(false);
        }
        interrupt.guard(sleep(RETRY_INTERVAL)).await.map(|()| true)
    }
}
