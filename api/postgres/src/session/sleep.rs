//! Waits for the `pg_sleep` calls of a statement that has already run, so that no thread sleeps.
//!
//! Under `READ COMMITTED`, a query that begins after a sleep has to see the commits during it. The
//! statement fails if one of them changes what such a *late read* has returned.

use std::sync::Arc;
use std::time::Duration;

use aerodb_proto::{IsolationLevel, SqlConnectionResult, SqlLateRead};
use aerodb_raft::TransactionError;
use aerodb_sql::SqlResult;
use aerodb_sql::base::sqlstate;
use tokio::time::{Instant, sleep_until};

use super::DatabaseSession;
use super::errors::build_hinted_error;
use super::leader::KEEPALIVE_INTERVAL;

/// The shortest pause between two validations of late reads.
const VALIDATION_INTERVAL_MIN: Duration = Duration::from_millis(20);

impl DatabaseSession {
    /// Waits for the sleeps of `result`, and validates each late read up to its own time.
    pub(super) async fn sleep(&mut self, result: &SqlConnectionResult) -> SqlResult<()> {
        let start = Instant::now();
        if self.isolation() == IsolationLevel::ReadCommitted {
            let mut pending = Arc::new(result.late_reads.clone());
            let mut revision = result.late_read_revision;
            while let Some(next_micros) = pending.iter().map(|read| read.slept_micros).min() {
                let remaining = Duration::from_micros(next_micros).saturating_sub(start.elapsed());
                let pause = remaining.clamp(VALIDATION_INTERVAL_MIN, KEEPALIVE_INTERVAL);
                self.pause_until(Instant::now() + pause).await?;
                let slept = start.elapsed();
                revision = self.validate_late_reads(pending.clone(), revision).await?;
                Arc::make_mut(&mut pending)
                    .retain(|read| Duration::from_micros(read.slept_micros) > slept);
            }
        }
        self.pause_until(start + Duration::from_micros(result.sleep_micros)).await
    }

    /// Fails if a commit after the revision `since` affects `reads`. Returns the current revision.
    async fn validate_late_reads(
        &mut self,
        reads: Arc<Vec<SqlLateRead>>,
        since: u64,
    ) -> SqlResult<u64> {
        let view = self.read_current().await?;
        let revision = view.revision();
        if revision <= since {
            return Ok(since);
        }
        let work = move |is_cancelled: &(dyn Fn() -> bool + Sync)| {
            view.has_changed_reads(&reads, since, is_cancelled)
        };
        let running = self.state.blocking_of(Some(&self.caller), work);
        let finished = self.interrupt.guard(running).await?;
        if finished.map_err(|problem| self.report_problem(&problem))? {
            return Err(build_hinted_error(
                sqlstate::SERIALIZATION_FAILURE,
                "could not serialize access due to a concurrent write during pg_sleep",
                "Retry the statement, or call pg_sleep in a statement of its own.",
            ));
        }
        Ok(revision)
    }

    /// Waits until `end`, while keeping the transaction alive and enforcing its timeouts.
    async fn pause_until(&mut self, end: Instant) -> SqlResult<()> {
        while Instant::now() < end {
            let wakeup = end.min(Instant::now() + KEEPALIVE_INTERVAL);
            self.interrupt.guard(sleep_until(wakeup)).await?;
            self.keep_transaction_alive().await;
            self.check_usable()?;
            self.check_transaction_time()?;
            if self.transaction.leader.is_some() && !self.leader.is_in_transaction() {
                return Err(self.report_leader_error(&TransactionError::Lost));
            }
        }
        Ok(())
    }
}
