//! Runs a `TRUNCATE` of an online migration as one transaction.

use std::time::Duration;

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Problem;
use aerodb_api_session::{FailureCause, ScriptAccess, ScriptError, ScriptMode};
use aerodb_ddl::{DefinitionAuthor, StatementSource, UnappliedStatements};
use aerodb_proto as proto;
use proto::sql_transaction_step::Action;

use super::runner::{BUILD_POLL_INTERVAL, CurrentMigration, MigrationRunner, describe_for_audit};
use crate::catalog::builds;
use crate::sessions::planning::PlanningRules;
use crate::sessions::runner::ScriptRunner;

/// How long an attempt waits for a lock. It is short, because other writers of the table queue
/// behind the attempt.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before the next attempt, in which the queued writers can run.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl MigrationRunner<'_> {
    /// Runs `truncation`, and commits it together with the migration's progress. If a
    /// table is busy, this returns `Ok` without advancing, so the step is retried for as long as a
    /// client keeps driving the migration.
    pub(super) async fn truncate(
        &self,
        current: &CurrentMigration,
        truncation: proto::SqlTruncation,
    ) -> Result<(), Problem> {
        // A table cannot be truncated while one of its constraints is being built.
        let view = &current.view;
        let mut tables = current.plan.affected.iter().filter_map(|name| view.collection(name));
        if tables.any(|table| matches!(builds::is_building(&table), Ok(true))) {
            tokio::time::sleep(BUILD_POLL_INTERVAL).await;
            return Ok(());
        }
        let operation = proto::SqlTransaction {
            catalog_revision: view.catalog_revision(),
            steps: vec![proto::SqlTransactionStep { action: Some(Action::Truncate(truncation)) }],
            ..Default::default()
        };

        let mut next = current.run.clone().finish_step();
        next.progress.has_changes = true;
        next.progress.has_writes = true;
        next.only_drops_columns = false;
        let detail = describe_for_audit(&next.progress);
        let record = with_audit_entry(next.save()?, self.caller, "sql_executed", "sql", detail)?;
        let header = proto::Command { audit: Some(record.message()), ..Default::default() };

        let rules = PlanningRules {
            source: StatementSource::File,
            author: DefinitionAuthor::Script,
            unapplied: UnappliedStatements::Refuse,
        };
        let mut runner =
            ScriptRunner::open(self.state, self.caller, view, rules, ScriptAccess::ReadWrite)
                .await?;
        runner.session.limit_lock_waits(LOCK_TIMEOUT);
        let result = commit_operation(&mut runner, operation, header).await;
        runner.session.release_locks().await;
        match result {
            Ok(()) => Ok(()),
            Err(ScriptError { problem, cause: FailureCause::Other }) => Err(problem),
            Err(_) => {
                tokio::time::sleep(RETRY_PAUSE).await;
                Ok(())
            }
        }
    }
}

async fn commit_operation(
    runner: &mut ScriptRunner<'_>,
    operation: proto::SqlTransaction,
    header: proto::Command,
) -> Result<(), ScriptError> {
    let mut attempts = runner.session.start_attempts(ScriptMode::Definitions);
    runner.begin(&mut attempts).await?;
    runner.session.run_planned(operation).await?;
    runner.session.commit_attempt(header).await.map(drop)
}
