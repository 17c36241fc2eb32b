//! Applies a migration file atomically: one transaction of a session runs its statements, and
//! records it in the *ledger*, the list of applied migrations.

use std::sync::Arc;

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_session::{FailureCause, ScriptAccess, ScriptError, ScriptMode};
use aerodb_ddl::{
    DefinitionAuthor, RoutedStatement, StatementSource, UnappliedStatements, route_file,
};
use aerodb_engine::StateView;
use aerodb_proto as proto;
use futures::FutureExt;

use super::large_files::{LargeFile, PartReader};
use super::online_request::NO_TRANSACTION;
use super::runner::{BUILD_POLL_INTERVAL, MigrationRunner, describe_for_audit};
use crate::base::errors::{STATEMENT, STEP_LINE, convert_error, exceeds_limit, read_number};
use crate::base::planner_threads::run_planner;
use crate::catalog::builds;
use crate::catalog::migration_records::{MigrationLedger, MigrationProgress, RunState};
use crate::sessions::planning::PlanningRules;
use crate::sessions::results::RowOutput;
use crate::sessions::runner::{ScriptRunner, choose_leader_mode};
use crate::sessions::steps::clear_position;

/// The statements of a file.
enum FileContent<'f> {
    Whole(Vec<RoutedStatement>),
    Parts(&'f LargeFile),
}

/// Whether a table has a running index build or validation.
fn has_running_build(view: &StateView) -> bool {
    builds::list_unfinished(view).iter().any(|table| matches!(builds::is_building(table), Ok(true)))
}

/// Gives `problem`, which one of `statements` has caused, its [`STEP_LINE`] and position in the
/// file.
fn locate_in_file(problem: Problem, statements: &[RoutedStatement]) -> Problem {
    let index = read_number(&problem, STATEMENT).and_then(|it| usize::try_from(it).ok());
    let Some(start) = index.and_then(|it| statements.get(it)).map(|it| it.position) else {
        return problem;
    };
    let mut problem = problem.with(STATEMENT, serde_json::Value::Null);
    let mut line = start.line + read_number(&problem, STEP_LINE).unwrap_or(1) - 1;
    if let Some(mut failure) = problem.sql().cloned().filter(|it| it.line > 0) {
        if failure.line == 1 {
            failure.column += start.column.saturating_sub(1);
        }
        failure.line += line - 1;
        line = failure.line;
        problem = problem.with_sql(failure);
    }
    problem.with(STEP_LINE, line)
}

/// Runs `statements`, and sets `last_line` to the line of the last one.
async fn run_part(
    runner: &mut ScriptRunner<'_>,
    statements: &[RoutedStatement],
    last_line: &mut u64,
) -> Result<(), ScriptError> {
    let ran = runner.run_statements(statements, RowOutput::Discarded).await;
    ran.map_err(|error| error.map_problem(|problem| locate_in_file(problem, statements)))?;
    *last_line = statements.last().map_or(*last_line, |last| last.position.line);
    Ok(())
}

impl MigrationRunner<'_> {
    /// Applies and records the file `sql`. Returns warnings.
    pub(super) async fn apply_atomically(
        &self,
        view: Arc<StateView>,
        sql: &str,
        progress: &MigrationProgress,
    ) -> Result<Vec<String>, Problem> {
        let unapplied = UnappliedStatements::of_script(sql);
        let sql = sql.to_owned();
        let route = move || route_file(&sql).map_err(|error| convert_error(&error));
        let routed = run_planner(self.state, self.caller, route).await;
        let statements = routed.map_err(|it| it.with("version", progress.version.as_str()))?;
        self.commit_file(view, &FileContent::Whole(statements), unapplied, progress).boxed().await
    }

    /// Like [`Self::apply_atomically`], for a large file.
    pub(super) async fn apply_parts(
        &self,
        view: Arc<StateView>,
        file: &LargeFile,
        progress: &MigrationProgress,
    ) -> Result<Vec<String>, Problem> {
        self.commit_file(view, &FileContent::Parts(file), file.unapplied, progress).boxed().await
    }

    async fn commit_file(
        &self,
        view: Arc<StateView>,
        content: &FileContent<'_>,
        unapplied: UnappliedStatements,
        progress: &MigrationProgress,
    ) -> Result<Vec<String>, Problem> {
        let author = DefinitionAuthor::Script;
        let rules = PlanningRules { source: StatementSource::File, author, unapplied };
        let mut runner =
            ScriptRunner::open(self.state, self.caller, &view, rules, ScriptAccess::ReadWrite)
                .await?;
        // Its condition fails the commit if another client has applied a file since `view`.
        let ledger = MigrationLedger::read(&view)?;
        drop(view);
        runner.session.create_system_collections().await?;
        let mode = match content {
            FileContent::Whole(statements) => choose_leader_mode(statements),
            FileContent::Parts(_) => ScriptMode::Validated,
        };
        let mut attempts = runner.session.start_attempts(mode);
        let result = loop {
            let attempt = async {
                runner.begin(&mut attempts).await?;
                self.attempt_file(&mut runner, content, ledger.clone(), progress).await
            };
            let Err(error) = attempt.boxed().await else { break Ok(()) };
            if let Err(error) = runner.prepare_retry(&mut attempts, error).await {
                break Err(error);
            }
        };
        runner.session.release_locks().await;
        match result {
            Ok(()) => Ok(runner.take_notices().into_iter().map(|it| it.message).collect()),
            Err(error) => {
                Err(self.explain_failure(error).await?.with("version", progress.version.as_str()))
            }
        }
    }

    /// Runs the file, and commits it with its ledger entry, its buckets and an audit entry.
    async fn attempt_file(
        &self,
        runner: &mut ScriptRunner<'_>,
        content: &FileContent<'_>,
        mut ledger: MigrationLedger,
        progress: &MigrationProgress,
    ) -> Result<(), ScriptError> {
        let mut last_line = 1;
        match content {
            FileContent::Whole(statements) => run_part(runner, statements, &mut last_line).await?,
            FileContent::Parts(file) => {
                let mut reader = PartReader::new(file);
                while let Some(statements) = reader.read_next(self.state, self.caller).await? {
                    run_part(runner, &statements, &mut last_line).await?;
                }
            }
        }
        // A deferred constraint fails in the last statement.
        let locate = |error: ScriptError| {
            error.map_problem(|problem| clear_position(problem).with(STEP_LINE, last_line))
        };
        runner.session.finish_statements().await.map_err(locate)?;
        // The check of the file has reported these. Only the commit's warnings are returned.
        runner.take_notices();

        let mut record = RunState::require_none()?;
        if let Some(staged) = runner.session.staged_definitions() {
            let view = self.state.local()?;
            record = self.add_bucket_changes(&view, staged.list_bucket_changes(), record).await?;
        }
        ledger.record(progress.to_applied(self.state.now_ms()));
        let detail = describe_for_audit(progress);
        let record = ledger.save(record)?;
        let record = with_audit_entry(record, self.caller, "sql_migration_applied", "sql", detail)?;
        let header = proto::Command { audit: Some(record.message()), ..Default::default() };
        runner.session.commit_attempt(header).await.map(drop).map_err(locate)
    }

    /// Says what to do about a file that has exceeded a limit, or waited too long.
    async fn explain_failure(&self, error: ScriptError) -> Result<Problem, Problem> {
        let ScriptError { problem, cause } = error;
        // A large transaction cannot spill a table's rows to the log while a constraint on that
        // table is being built. The conflict makes the caller try again.
        if exceeds_limit(&problem) && has_running_build(&*self.state.local()?) {
            while has_running_build(&*self.state.local()?) {
                tokio::time::sleep(BUILD_POLL_INTERVAL).await;
            }
            return Ok(Problem::new(Code::Conflict, "an index was being built: retry the request"));
        }
        if exceeds_limit(&problem) || cause == FailureCause::LockTimeout {
            return Ok(
                problem.advising(&format!("the line `{NO_TRANSACTION}` runs the file in steps"))
            );
        }
        Ok(problem)
    }
}
