//! Runs a `TRUNCATE` of an online migration as one transaction.

use aerodb_ddl::MigrationStep;

use super::super::transaction::PlannedTransaction;
use super::runner::{CurrentMigration, MigrationRunner, describe_for_audit};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Problem;

impl MigrationRunner<'_> {
    /// Commits the truncation of `step` with the progress.
    pub(super) async fn truncate(
        &self,
        current: &CurrentMigration,
        step: &MigrationStep,
    ) -> Result<(), Problem> {
        let planned =
            PlannedTransaction::build(self.state, &current.view, std::slice::from_ref(step))?;

        let mut next = current.run.clone().finish_step();
        next.progress.has_changes = true;
        next.progress.has_writes = true;
        next.only_drops_columns = false;
        let detail = describe_for_audit(&next.progress);
        let record = with_audit_entry(next.save()?, self.caller, "sql_executed", "sql", detail)?;
        planned.commit(self.state, self.caller, record).await.map(drop)
    }
}
