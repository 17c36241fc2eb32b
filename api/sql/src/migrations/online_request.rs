//! Decides whether a migration file that asks to run online does so. An online file runs in steps
//! that commit separately, so that it does not block writers.
//!
//! Steps have drawbacks: deferred constraints are checked after each one, and a failure can leave
//! the file half applied. `--batched` and `CREATE INDEX CONCURRENTLY` are therefore ignored if the
//! file depends on being atomic, or if its tables are so small that writers would wait only
//! briefly.

use aerodb_api_core::redaction::contains_word;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{StepAction, StoredCatalog};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use serde::Serialize;
use utoipa::ToSchema;

use super::waiting_writers::list_bulk_writes;
use crate::base::errors::sql_problem;
use crate::catalog::migration_records::{MigrationPlan, OnlineRequest};

/// The line that `aerodb sql --batched` adds.
const BATCHED: &str = "-- aerodb:batched";

/// A file that contains this line always runs in steps, and is never tried as one transaction.
pub(super) const NO_TRANSACTION: &str = "-- aerodb:no-transaction";

/// The warning for a file that has `LOCK` and runs in steps, where a lock ends with its step. An
/// atomic file needs no warning, because it is serializable even without its locks.
pub(super) const LOCK_WARNING: &str = "LOCK does not block writers between steps; stop them first";

/// Whether a file takes effect completely or not at all.
#[derive(Serialize, ToSchema)]
pub(crate) struct MigrationAtomicity {
    version: String,
    is_atomic: bool,
    /// Why it is not atomic, or whose writers wait for it.
    remark: Option<String>,
}

impl MigrationAtomicity {
    /// Predicts whether a file with this plan will run as one transaction.
    pub(super) fn predict(version: &str, plan: &MigrationPlan) -> Self {
        let remark = plan.online_request.map(OnlineRequest::describe).map(|reason| {
            if plan.script.locks_tables { format!("{reason}. {LOCK_WARNING}") } else { reason }
        });
        Self { version: version.to_owned(), is_atomic: remark.is_none(), remark }
    }

    /// Makes `waits`, which says whose writers will be blocked, the remark of an atomic file.
    /// Clients print the remark after the words "is atomic".
    pub(super) fn with_waits(mut self, waits: Option<String>) -> Self {
        if self.is_atomic
            && let Some(waits) = waits
        {
            self.remark = Some(format!("but {waits}"));
        }
        self
    }
}

fn has_line(sql: &str, wanted: &str) -> bool {
    sql.lines().any(|line| line.trim() == wanted)
}

impl OnlineRequest {
    /// Whether the file `sql` always runs in steps.
    pub(super) fn is_forced(sql: &str) -> bool {
        has_line(sql, NO_TRANSACTION)
    }

    /// Whether the file `sql` can ask for steps. Only its plan tells whether it gets them.
    pub(super) fn is_possible(sql: &str) -> bool {
        Self::is_forced(sql) || has_line(sql, BATCHED) || contains_word(sql, "concurrently")
    }

    /// Returns why the file `sql` runs online, or `None` if it stays atomic. `catalog` is the
    /// result of its `plan`. Tables with up to `blocked_rows_max` rows in total count as small.
    pub(super) fn find(
        view: &StateView,
        catalog: &StoredCatalog,
        plan: &MigrationPlan,
        sql: &str,
        blocked_rows_max: usize,
    ) -> Result<Option<Self>, Problem> {
        let script = &plan.script;
        if Self::is_forced(sql) {
            let Some(feature) = &script.atomic_feature else {
                return Ok(Some(Self::NoTransaction));
            };
            let message = format!(
                "{feature} needs an atomic migration, but the file has the line \
                 `{NO_TRANSACTION}`: move one of them to a separate file"
            );
            return Err(sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if script.atomic_feature.is_some()
            || !(script.builds_concurrently || has_line(sql, BATCHED))
        {
            return Ok(None);
        }
        let data_step_count = script.steps.iter().filter(|it| is_data_step(&it.action)).count();
        if script.builds_concurrently && data_step_count == 0 {
            return Ok(Some(Self::ConcurrentIndex));
        }

        let blocked = &plan.altered | &list_bulk_writes(view, catalog, script);
        let has_deferrable_key =
            blocked.iter().filter_map(|name| catalog.collections.get(name)).any(|collection| {
                collection.table.as_ref().is_some_and(|table| !table.deferrable.is_empty())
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
        StepAction::Define { .. }
        | StepAction::Retype { .. }
        | StepAction::Truncate { .. }
        | StepAction::Verify { .. } => false,
    }
}
