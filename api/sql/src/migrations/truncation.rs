//! Runs a `TRUNCATE` of an online migration as one transaction, or else deletes in batches.

use aerodb_ddl::{MigrationStep, StepAction};
use aerodb_engine::sql::interpreter::base::sqlstate;

use super::super::errors::has_sqlstate;
use super::super::transaction::PlannedTransaction;
use super::records::RunState;
use super::runner::{
    CurrentMigration, MigrationRunner, describe_for_audit, exceeds_limit, is_too_slow,
};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Problem;

/// Whether batches, which need no table lock and no reserve of disk space, may still succeed.
fn needs_batches(problem: &Problem) -> bool {
    let causes = [
        sqlstate::LOCK_NOT_AVAILABLE,
        sqlstate::DEADLOCK_DETECTED,
        sqlstate::SERIALIZATION_FAILURE,
        sqlstate::DISK_FULL,
    ];
    exceeds_limit(problem)
        || is_too_slow(problem)
        || causes.into_iter().any(|cause| has_sqlstate(problem, cause))
}

/// The next deletion of `step`, if that is a `TRUNCATE` that `run` has switched to batches.
pub(super) fn find_deletion<'s>(
    step: &'s MigrationStep,
    run: &RunState,
) -> Option<&'s MigrationStep> {
    let StepAction::Truncate { deletions, .. } = &step.action else { return None };
    deletions.iter().nth_back(run.deletions_left.checked_sub(1)?)
}

impl MigrationRunner<'_> {
    /// Commits the truncation of `step` with the progress, or switches to its deletions. An attempt
    /// that timed out cannot commit after that, because the progress has changed.
    pub(super) async fn truncate(
        &self,
        current: &CurrentMigration,
        step: &MigrationStep,
        deletion_count: usize,
    ) -> Result<(), Problem> {
        let planned =
            PlannedTransaction::build(self.state, &current.view, std::slice::from_ref(step))?;

        let mut next = current.run.clone().finish_step();
        next.progress.has_changes = true;
        next.progress.has_writes = true;
        next.only_drops_columns = false;
        let detail = describe_for_audit(&next.progress);
        let record = with_audit_entry(next.save()?, self.caller, "sql_executed", "sql", detail)?;
        match planned.commit(self.state, self.caller, record).await {
            Err(problem) if needs_batches(&problem) => {
                let mut batched = current.run.clone();
                batched.deletions_left = deletion_count;
                self.submit(batched.save()?).await
            }
            result => result.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_batched_truncation_ends_after_its_last_deletion() {
        let deletions = [1, 2].map(|line| json!({ "line": line, "action": { "load": [] } }));
        let action =
            json!({ "tables": [], "collections": [], "partitions": [], "deletions": deletions });
        let step = json!({ "line": 1, "action": { "truncate": action } });
        let step: MigrationStep = serde_json::from_value(step).unwrap();
        let mut run = RunState::default();
        assert!(find_deletion(&step, &run).is_none());
        run.deletions_left = 2;
        for line in [1, 2] {
            assert_eq!(run.progress.step, 0);
            assert_eq!(find_deletion(&step, &run).unwrap().line, line);
            run = run.finish_step();
        }
        assert_eq!(run.progress.step, 1);
    }
}
