//! Runs a `TRUNCATE` of an online migration as one transaction, instead of deleting in batches.

use aerodb_ddl::MigrationStep;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;

use super::super::errors::has_sqlstate;
use super::super::transaction::PlannedTransaction;
use super::runner::{
    CurrentMigration, MigrationRunner, describe_for_audit, exceeds_limit, is_too_slow,
};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Problem;

/// Whether batches, which need no table lock and no reserve of disk space, may still succeed.
fn needs_batches(problem: &Problem) -> bool {
    let causes =
        [sqlstate::DEADLOCK_DETECTED, sqlstate::SERIALIZATION_FAILURE, sqlstate::DISK_FULL];
    exceeds_limit(problem)
        || is_too_slow(problem)
        || causes.into_iter().any(|cause| has_sqlstate(problem, cause))
}

impl MigrationRunner<'_> {
    /// Commits the truncation of `step` with the progress, or switches the step to batches.
    pub(super) async fn truncate(
        &self,
        current: &CurrentMigration,
        step: &MigrationStep,
    ) -> Result<(), Problem> {
        let collections = step.truncated_collections.clone();
        let mut step = step.clone();
        step.truncation = Some(proto::SqlTruncation { collections, emptied_referrers: Vec::new() });
        step.is_internal = true;
        let planned = PlannedTransaction::build(self.state, &current.view, &[step])?;

        let mut next = current.run.clone().finish_step();
        next.progress.has_changes = true;
        next.progress.has_writes = true;
        next.only_drops_columns = false;
        let detail = describe_for_audit(&next.progress);
        let record = with_audit_entry(next.save()?, self.caller, "sql_executed", "sql", detail)?;
        match planned.commit(self.state, self.caller, record).await {
            Err(problem) if needs_batches(&problem) => {
                let mut batched = current.run.clone();
                batched.is_batched = true;
                self.submit(batched.save()?).await
            }
            result => result.map(drop),
        }
    }
}
