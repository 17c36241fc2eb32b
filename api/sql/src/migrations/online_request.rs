//! Decides whether a migration file that asks to run online does so. An online file runs in steps
//! that commit separately, so that it does not block writers.
//!
//! Steps have drawbacks: deferred constraints are checked after each one, and a failure can leave
//! the file half applied. `--batched` and `CREATE INDEX CONCURRENTLY` are therefore ignored if the
//! file depends on being atomic, or if its tables are so small that writers would wait only
//! briefly.

use aerodb_ddl::{StepAction, StoredCatalog};
use aerodb_engine::StateView;

use super::atomic::NO_TRANSACTION;
use super::records::MigrationPlan;
use super::waiting_writers::list_bulk_writes;
use aerodb_api_http::error::Problem;

/// The line that `aerodb sql --batched` adds.
const BATCHED: &str = "-- aerodb:batched";

/// Why a file runs in steps although it could be one transaction.
#[derive(Clone, Copy)]
pub(super) enum OnlineRequest {
    NoTransaction,
    ConcurrentIndex,
    Batched,
}

impl OnlineRequest {
    /// Returns why the file `sql` runs online, or `None` if it stays atomic. `catalog` is the
    /// result of its `plan`. Tables with up to `blocked_rows_max` rows in total count as small.
    pub(super) fn find(
        view: &StateView,
        catalog: &StoredCatalog,
        plan: &MigrationPlan,
        sql: &str,
        blocked_rows_max: usize,
    ) -> Result<Option<Self>, Problem> {
        let has_line = |wanted: &str| sql.lines().any(|line| line.trim() == wanted);
        if has_line(NO_TRANSACTION) {
            return Ok(Some(Self::NoTransaction));
        }
        let script = &plan.script;
        if script.restarts_identity || !(script.builds_concurrently || has_line(BATCHED)) {
            return Ok(None);
        }
        let data_step_count = script.steps.iter().filter(|it| is_data_step(&it.action)).count();
        if script.builds_concurrently && data_step_count == 0 {
            return Ok(Some(Self::ConcurrentIndex));
        }

        let blocked = &plan.altered | &list_bulk_writes(view, catalog, script);
        let has_deferrable_key = catalog.collections.iter().any(|collection| {
            blocked.contains(&collection.name)
                && collection.table.as_ref().is_some_and(|table| !table.deferrable.is_empty())
        });
        // A deferred constraint may be violated between two data steps, so they must commit
        // together.
        if has_deferrable_key && data_step_count > 1 {
            return Ok(None);
        }
        let mut row_count = 0;
        for collection in blocked.iter().filter_map(|name| view.collection(name)) {
            row_count += view.stats(&collection)?.documents;
        }
        if row_count <= blocked_rows_max as u64 {
            return Ok(None);
        }
        Ok(Some(if script.builds_concurrently { Self::ConcurrentIndex } else { Self::Batched }))
    }

    pub(super) fn describe(self) -> String {
        match self {
            Self::NoTransaction => format!("it has the line `{NO_TRANSACTION}`"),
            Self::ConcurrentIndex => "it has CREATE INDEX CONCURRENTLY".to_owned(),
            Self::Batched => "it changes large tables with --batched".to_owned(),
        }
    }
}

/// Whether a step runs data statements, as opposed to defining, converting or validating.
fn is_data_step(action: &StepAction) -> bool {
    match action {
        StepAction::Run(_) | StepAction::Load(_) => true,
        StepAction::Write { fires_triggers, .. } => *fires_triggers,
        StepAction::Define { .. } | StepAction::Truncate { .. } | StepAction::Verify { .. } => {
            false
        }
    }
}
