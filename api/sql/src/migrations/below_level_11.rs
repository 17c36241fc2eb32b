//! Runs `BEGIN` blocks and migration files below feature level 11, where a transaction must fit
//! into one command. Below level 10, that command (`ApplyMigration`) can hold only one catalog
//! change followed by data statements.
//!
//! A file that does not fit runs *in steps*, which commit separately (see the module `runner`). A
//! block of DDL that does not fit runs online (see the module `online`).
//!
//! Delete this module and its calls when a node can no longer run below level 11.

use std::sync::Arc;

use aerodb_ddl::{MigrationStep, StepAction};
use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use serde_json::Value;

use super::super::builds::starts_build;
use super::super::errors::{STATEMENT, STEP_LINE, sql_problem};
use super::super::online::OnlineChange;
use super::super::{changes, run_planner, stored};
use super::DefinitionStep;
use super::atomic::AtomicOutcome;
use super::records::{MigrationPlan, MigrationProgress};
use super::runner::{MigrationRunner, describe_for_audit, exceeds_limit, is_too_slow};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::read_sql_outcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The maximum total size of the data statements of an atomic file.
const STATEMENTS_BYTES_MAX: usize = 1 << 20;

/// Whether all DDL outside a block must commit online. From level 11 on, only DDL that indexes or
/// validates existing rows does.
pub(crate) fn defines_online(view: &StateView) -> bool {
    view.feature_level() < proto::FEATURE_LEVEL_11
}

/// Fails with `message` below level 11, where DDL outside a block commits online and so cannot
/// validate rows before its commit.
pub(crate) fn check_can_validate_first(view: &StateView, message: &str) -> Result<(), Problem> {
    if defines_online(view) {
        return Err(sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}

/// Whether a block that has failed with `problem` can validate its rows in the background instead.
pub(crate) fn should_retry_block_online(state: &ApiState, problem: &Problem) -> bool {
    state.feature_level() < proto::FEATURE_LEVEL_11 && exceeds_limit(problem)
}

/// The caveat to show when a file is reported as atomic, or `None` if it is atomic at any size.
pub(super) fn describe_condition(view: &StateView, plan: &MigrationPlan) -> Option<&'static str> {
    if view.feature_level() >= proto::FEATURE_LEVEL_11 || !may_touch_rows(plan) {
        None
    } else if view.feature_level() >= proto::FEATURE_LEVEL_10 {
        Some("if its rows fit into one transaction")
    } else {
        Some("if it writes few rows, and indexes or validates no existing table")
    }
}

/// Whether the file has data statements, or changes a table that it does not create.
fn may_touch_rows(plan: &MigrationPlan) -> bool {
    let mut originals = plan.originals.iter();
    plan.script.steps.iter().any(|step| !matches!(step.action, StepAction::Define { .. }))
        || originals.any(|(name, script)| name != stored::DEFINITIONS_FILE && script.is_some())
}

/// Fails with the reason why a file is too long to be atomic.
pub(super) fn check_file_size(steps: &[MigrationStep]) -> Result<(), String> {
    let statements = steps.iter().flat_map(|step| match &step.action {
        StepAction::Run(statements) | StepAction::Load(statements) => statements.as_slice(),
        _ => &[],
    });
    if statements.map(String::len).sum::<usize>() > STATEMENTS_BYTES_MAX {
        return Err(format!("its data statements exceed {STATEMENTS_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// Returns the outcome that makes a file run in steps, if `problem` means that it is too large or
/// too slow for one command. Any other problem is returned as an error.
pub(super) fn fall_back_to_steps(problem: Problem) -> Result<AtomicOutcome, Problem> {
    // Falling back after a timeout is safe. Starting the steps changes the migration ledger, so the
    // attempt that timed out can no longer commit.
    if is_too_slow(&problem) {
        return Ok(AtomicOutcome::Prevented("one transaction did not finish in time".to_owned()));
    }
    if !exceeds_limit(&problem) {
        return Err(problem);
    }
    let reason = format!("it does not fit into one transaction ({})", problem.detail());
    Ok(AtomicOutcome::Prevented(reason))
}

/// Commits `operation` together with `record`, and returns the revision and the results.
pub(crate) async fn commit_steps(
    state: &ApiState,
    caller: &Caller,
    operation: proto::SqlTransaction,
    record: proto::SystemWrite,
) -> Result<(u64, proto::SqlResults), Problem> {
    let command = proto::Command {
        op: Some(proto::command::Op::SqlTransaction(operation)),
        audit: Some(record),
        ..Default::default()
    };
    let outcome = state.submit(caller, command).await?;
    let revision = outcome.revision;
    Ok((revision, read_sql_outcome(state, caller, outcome)?))
}

/// A file that fits into `ApplyMigration`.
#[derive(Default)]
pub(super) struct SimpleFile {
    definitions: Vec<String>,
    statements: Vec<String>,
    /// The indexes of the `statements` that were translated from `COPY ... FROM`.
    copy_positions: Vec<u32>,
    /// The line of each of `statements`.
    lines: Vec<u64>,
}

impl SimpleFile {
    /// Collects the statements of `plan`, or returns the reason why they do not fit one command.
    pub(super) fn read(plan: &MigrationPlan, feature_level: u32) -> Result<Self, String> {
        let mut file = Self::default();
        let can_write = feature_level >= proto::FEATURE_LEVEL_9;
        for step in &plan.script.steps {
            match &step.action {
                // Such a step only suspends or restores client access between other steps.
                StepAction::Define { statements, temporary: None, .. } if statements.is_empty() => {
                }
                // The one catalog change, which must come before all data statements.
                StepAction::Define { statements, is_rewrite: false, .. }
                    if file.definitions.is_empty() && file.statements.is_empty() =>
                {
                    file.definitions.clone_from(statements)
                }
                StepAction::Run(statements) if can_write => {
                    let first = file.statements.len() as u32;
                    file.copy_positions.extend(step.copy_positions.iter().map(|at| first + at));
                    file.statements.extend_from_slice(statements)
                }
                // `head` is an `UPDATE` or `DELETE` without its `WHERE` clause.
                StepAction::Write { rows, head, fires_triggers: true } if can_write => {
                    file.statements.push(format!("{head} where ({})", rows.filter))
                }
                _ => {
                    let line = step.line;
                    return Err(format!("below feature level 10, line {line} must commit alone"));
                }
            }
            // The statements that this step has added get its line.
            file.lines.resize(file.statements.len(), step.line);
        }
        Ok(file)
    }
}

impl MigrationRunner<'_> {
    /// Commits `plan`, which was made on `view`, together with `record`, if it is a simple file.
    pub(super) async fn apply_simple_file(
        &self,
        view: &Arc<StateView>,
        plan: &MigrationPlan,
        record: SystemWrite,
        progress: &MigrationProgress,
    ) -> Result<AtomicOutcome, Problem> {
        let Ok(file) = SimpleFile::read(plan, view.feature_level()) else {
            return Ok(AtomicOutcome::NeedsSteps);
        };
        let SimpleFile { definitions, statements, copy_positions, lines } = file;
        let state = self.state.clone();
        let snapshot = view.clone();
        let plan = move || {
            let step = DefinitionStep {
                statements: &definitions,
                is_rewrite: false,
                temporary: None,
                former_temporary: None,
                zone: Default::default(),
                connection: None,
            };
            changes::list_changes(&state, &snapshot, &step.plan(&snapshot)?)
        };
        let catalog_changes = run_planner(self.state, self.caller, plan).await?;
        if catalog_changes.iter().any(|change| starts_build(&catalog_changes, change)) {
            let reason =
                "below feature level 10, existing rows are indexed and validated afterwards";
            return Ok(AtomicOutcome::Prevented(reason.to_owned()));
        }
        if !statements.is_empty() {
            // Data statements are refused early if the node is overloaded.
            self.state.acquire_write()?;
        }

        let additions = proto::ApplyMigration { statements, copy_positions, ..Default::default() };
        OnlineChange { changes: catalog_changes, record, additions }
            .commit(self.state, self.caller, "sql_migration_applied", describe_for_audit(progress))
            .await
            .map_err(|problem| {
                // Convert the index of the failing statement to its line in the file.
                let index = problem.member(STATEMENT).and_then(Value::as_u64);
                let line = index.and_then(|index| lines.get(usize::try_from(index).ok()?));
                problem.with(STEP_LINE, line.copied().unwrap_or(1))
            })?;
        Ok(AtomicOutcome::Applied(Vec::new()))
    }
}
