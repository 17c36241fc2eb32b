//! Applies a file as one command: its definitions, then its data statements, then its record.

use std::sync::Arc;

use aerodb_ddl::StepAction;
use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::super::errors::STATEMENT;
use super::super::{builds, changes, run_planner};
use super::definitions;
use super::records::{MigrationLedger, MigrationPlan, MigrationProgress, RunState};
use super::runner::{MigrationRunner, describe_for_audit, exceeds_limit, is_too_slow};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Problem;

/// The size of the data statements of an atomic file.
const STATEMENTS_BYTES_MAX: usize = 1 << 20;

/// Whether a file takes effect completely or not at all.
#[derive(Serialize, ToSchema)]
pub(crate) struct MigrationAtomicity {
    version: String,
    is_atomic: bool,
    /// Why it is not atomic, or the condition under which it is.
    remark: Option<String>,
}

/// The result of [`MigrationRunner::apply_atomically`].
pub(super) enum AtomicOutcome {
    Applied,
    NeedsSteps,
    /// The file could be one command, but not with these rows or at this time.
    Prevented(String),
}

/// The contents of a file that can be one command.
#[derive(Default)]
struct AtomicScript {
    definitions: Vec<String>,
    statements: Vec<String>,
    /// The line of each statement's step.
    lines: Vec<u64>,
    /// Whether a statement could run in batches instead.
    can_batch: bool,
}

impl AtomicScript {
    /// Fails with the reason why the file needs steps.
    fn read(plan: &MigrationPlan, feature_level: u32) -> Result<Self, String> {
        let mut script = Self::default();
        for step in &plan.script.steps {
            let line = step.line;
            match &step.action {
                // These only close or open tables.
                StepAction::Define { statements, temporary: None, .. } if statements.is_empty() => {
                }
                StepAction::Define { .. } if !script.statements.is_empty() => {
                    return Err(format!("the definition at line {line} follows a data statement"));
                }
                StepAction::Define { statements, is_rewrite: false, .. }
                    if script.definitions.is_empty() =>
                {
                    script.definitions.clone_from(statements);
                }
                StepAction::Run(statements) => script.statements.extend(statements.iter().cloned()),
                StepAction::Write { rows, head, fires_triggers: true } => {
                    script.statements.push(format!("{head} where ({})", rows.filter));
                    script.can_batch = true;
                }
                StepAction::Load(_) => return Err(format!("line {line} runs without triggers")),
                _ => return Err(format!("line {line} rewrites, verifies or truncates a table")),
            }
            script.lines.resize(script.statements.len(), line);
        }
        if let Some(name) = plan.builds.first() {
            return Err(format!("the rows of {name} are indexed or validated in the background"));
        }
        if !plan.script.buckets.is_empty() {
            return Err("it changes buckets".to_owned());
        }
        if script.statements.iter().map(String::len).sum::<usize>() > STATEMENTS_BYTES_MAX {
            return Err(format!("its data statements exceed {STATEMENTS_BYTES_MAX} bytes"));
        }
        let is_mixed = !script.definitions.is_empty() && !script.statements.is_empty();
        if is_mixed && feature_level < proto::FEATURE_LEVEL_9 {
            return Err("definitions with data statements need feature level 9".to_owned());
        }
        Ok(script)
    }

    /// The line of the statement that `problem` is about, or else of the first one.
    fn find_line(&self, problem: &Problem) -> u64 {
        let index = problem.member(STATEMENT).and_then(Value::as_u64);
        let line = index.and_then(|index| self.lines.get(usize::try_from(index).ok()?));
        line.or(self.lines.first()).copied().unwrap_or(1)
    }
}

/// Fails if a table of the file has an earlier build. Steps wait for it, and report its failure.
fn check_settled(view: &StateView, plan: &MigrationPlan) -> Result<(), String> {
    let mut tables = plan.originals.keys().filter_map(|name| view.collection(name));
    match tables.find(|table| !matches!(builds::is_building(table), Ok(false))) {
        Some(table) => {
            Err(format!("{} has an unfinished or failed index or validation", table.name))
        }
        None => Ok(()),
    }
}

pub(super) fn describe_atomicity(
    version: &str,
    plan: &MigrationPlan,
    view: &StateView,
) -> MigrationAtomicity {
    let script = AtomicScript::read(plan, view.feature_level());
    let (is_atomic, remark) = match check_settled(view, plan).and(script) {
        Ok(script) if script.statements.is_empty() => (true, None),
        Ok(_) => (true, Some("if its data statements fit into one transaction".to_owned())),
        Err(reason) => (false, Some(reason)),
    };
    MigrationAtomicity { version: version.to_owned(), is_atomic, remark }
}

impl MigrationRunner<'_> {
    /// Applies and records the file that was planned on `view`, if it can be one command.
    pub(super) async fn apply_atomically(
        &self,
        view: &Arc<StateView>,
        plan: &Arc<MigrationPlan>,
        progress: &MigrationProgress,
    ) -> Result<AtomicOutcome, Problem> {
        let Ok(script) = AtomicScript::read(plan, view.feature_level()) else {
            return Ok(AtomicOutcome::NeedsSteps);
        };
        if let Err(reason) = check_settled(view, plan) {
            return Ok(AtomicOutcome::Prevented(reason));
        }
        let mut ledger = MigrationLedger::read(view)?;
        ledger.record(progress.to_applied(self.state.now_ms()));
        let (record, statements) =
            (ledger.save(RunState::require_none()?)?, script.statements.clone());
        let result = if script.definitions.is_empty() {
            self.write_and_record(statements, record, progress).await
        } else {
            let (state, view, plan) = (self.state.clone(), view.clone(), plan.clone());
            let (texts, mut run) = (script.definitions.clone(), RunState::default());
            // As the last step, it closes nothing.
            run.progress.step_count = 1;
            let list = run_planner(self.state, self.caller, move || {
                let (planned, _) =
                    definitions::plan_step(&view, &plan, run, (&texts, false, None))?;
                changes::list_changes(&state, &view, &planned)
            });
            let rest = proto::ApplyMigration { statements, ..Default::default() };
            let change = (list.await?, record);
            self.commit(change, rest, "sql_migration_applied", progress).await.map(drop)
        };
        let can_be_slow = script.can_batch && script.definitions.is_empty();
        match result {
            Ok(()) => Ok(AtomicOutcome::Applied),
            Err(problem) if exceeds_limit(&problem) || (can_be_slow && is_too_slow(&problem)) => {
                let reason = format!("it does not fit into one transaction ({})", problem.detail());
                Ok(AtomicOutcome::Prevented(reason))
            }
            Err(problem) => {
                let line = script.find_line(&problem);
                Err(problem.with("step_line", line))
            }
        }
    }

    /// Without a catalog change, the statements can be a large transaction.
    async fn write_and_record(
        &self,
        statements: Vec<String>,
        record: SystemWrite,
        progress: &MigrationProgress,
    ) -> Result<(), Problem> {
        let detail = describe_for_audit(progress);
        let record = with_audit_entry(record, self.caller, "sql_migration_applied", "sql", detail)?;
        if !statements.is_empty() {
            self.state.acquire_write()?;
            let sql = proto::RunSql { statements, ..Default::default() };
            let command = proto::Command {
                op: Some(proto::command::Op::RunSql(sql)),
                audit: Some(record.clone().message()),
                ..Default::default()
            };
            self.state.submit(self.caller, command).await?;
            // The leader skips `audit` if the statements changed nothing.
            let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
            let applied = MigrationLedger::read(&view)?.applied;
            if applied.iter().any(|it| it.version == progress.version) {
                return Ok(());
            }
        }
        self.submit(record).await
    }
}
