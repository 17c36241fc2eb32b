//! Runs a `TRUNCATE` of an online migration as one transaction.

use std::time::Duration;

use aerodb_ddl::MigrationStep;
use aerodb_engine::sql::interpreter::base::sqlstate;

use super::super::errors::has_sqlstate;
use super::super::interactive::is_contention;
use super::super::transaction::PlannedTransaction;
use super::atomic::has_running_build;
use super::runner::{BUILD_POLL_INTERVAL, CurrentMigration, MigrationRunner, describe_for_audit};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Problem;

/// How long an attempt waits for a lock. It is short, because other writers of the table queue
/// behind the attempt.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before the next attempt, in which the queued writers can run.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

fn is_blocked(problem: &Problem) -> bool {
    has_sqlstate(problem, sqlstate::LOCK_NOT_AVAILABLE) || is_contention(problem)
}

impl MigrationRunner<'_> {
    /// Runs the `TRUNCATE` of `step`, and commits it together with the migration's progress. If a
    /// table is busy, this returns `Ok` without advancing, so the step is retried for as long as a
    /// client keeps driving the migration.
    pub(super) async fn truncate(
        &self,
        current: &CurrentMigration,
        step: &MigrationStep,
    ) -> Result<(), Problem> {
        // A table cannot be truncated while one of its constraints is being built.
        if has_running_build(&current.view, &current.plan) {
            tokio::time::sleep(BUILD_POLL_INTERVAL).await;
            return Ok(());
        }
        let mut planned =
            PlannedTransaction::build(self.state, &current.view, std::slice::from_ref(step))?;
        planned.lock_timeout = Some(LOCK_TIMEOUT);

        let mut next = current.run.clone().finish_step();
        next.progress.has_changes = true;
        next.progress.has_writes = true;
        next.only_drops_columns = false;
        let detail = describe_for_audit(&next.progress);
        let record = with_audit_entry(next.save()?, self.caller, "sql_executed", "sql", detail)?;
        match planned.commit(self.state, self.caller, record).await {
            Err(problem) if is_blocked(&problem) => {
                tokio::time::sleep(RETRY_PAUSE).await;
                Ok(())
            }
            result => result.map(drop),
        }
    }
}
