//! Runs the transactions of a checked script on one session.

use std::ops::Range;
use std::sync::Arc;

use aerodb_api_core::audit::command_with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::RoleSuspension;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_session::{
    FailureCause, ScriptAccess, ScriptCommit, ScriptError, ScriptMode, SessionStatement,
    StatementNeed,
};
use aerodb_ddl::{RoutedStatement, StatementRoute, list_suspended_roles};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use futures::FutureExt;
use tokio_util::sync::CancellationToken;

use super::check::CheckedScript;
use super::failures::ScriptFailure;
use super::grouping::{ScriptTransaction, TransactionKind};
use super::parameters::bind_parameters;
use super::responses::ScriptOutput;
use crate::base::errors::{STATEMENT, exceeds_limit, read_number, sql_problem};
use crate::catalog::builds::list_unenforced;
use crate::online::BuildFailure;
use crate::online::planned_change::DefinitionPlanner;
use crate::online::statements::{OnlineCondition, OnlineDefinitions, OnlineOutcome};
use crate::sessions::results::{RowOutput, render_committed};
use crate::sessions::runner::{ScriptRunner, choose_leader_mode};
use crate::sessions::steps::clear_position;
use crate::vacuum::statement::run_vacuum;

/// The maximum total size of the rows in a response.
const RESULT_BYTES_MAX: usize = 32 << 20;

/// A script with the rest of its request.
pub(super) struct ScriptRequest<'a> {
    pub(super) state: &'a ApiState,
    pub(super) caller: &'a Caller,
    pub(super) script: &'a Arc<CheckedScript>,
    pub(super) parameters: Vec<proto::SqlParameter>,
    pub(super) key: Option<proto::IdempotencyKey>,
}

/// Fails if the results have become too large after `transaction`.
pub(super) fn check_output(
    output: &ScriptOutput,
    transaction: &ScriptTransaction,
) -> Result<(), ScriptFailure> {
    if output.count_bytes() <= RESULT_BYTES_MAX {
        return Ok(());
    }
    let message =
        format!("the results of the script exceed {RESULT_BYTES_MAX} bytes; split the script");
    Err(ScriptFailure::after(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message), transaction))
}

/// Omits the statements outside `own`, which the script does not have. Their errors are attributed
/// to the nearest one that it has.
fn keep_own_results(
    ran: Result<Vec<proto::SqlResultSet>, ScriptError>,
    own: Range<usize>,
) -> Result<Vec<proto::SqlResultSet>, ScriptError> {
    let attribute = |problem: Problem| {
        let index = read_number(&problem, STATEMENT).unwrap_or(0) as usize;
        problem.with(STATEMENT, index.clamp(own.start, own.end - 1) - own.start)
    };
    Ok(ran.map_err(|error| error.map_problem(attribute))?.drain(own).collect())
}

impl ScriptRequest<'_> {
    /// Runs the script, which was checked against `view`.
    pub(super) async fn run(
        &self,
        view: Arc<StateView>,
        access: ScriptAccess,
        output: &mut ScriptOutput,
    ) -> Result<(), Problem> {
        let rules = self.script.rules.clone();
        let mut runner = ScriptRunner::open(self.state, self.caller, &view, rules, access).await?;
        let mut view = Some(view);
        let mut result = Ok(());
        for transaction in &self.script.transactions {
            result =
                self.run_transaction(&mut runner, view.take(), transaction, output).boxed().await;
            result = result.and_then(|()| check_output(output, transaction));
            if result.is_err() {
                break;
            }
        }
        runner.session.release_locks().await;
        result.map_err(|failure| failure.into_problem(&self.script.statements))
    }

    /// `view` is absent if an earlier transaction may have outdated it.
    async fn run_transaction(
        &self,
        runner: &mut ScriptRunner<'_>,
        view: Option<Arc<StateView>>,
        transaction: &ScriptTransaction,
        output: &mut ScriptOutput,
    ) -> Result<(), ScriptFailure> {
        let script = self.script;
        let fail = |problem| ScriptFailure::within(problem, transaction, &script.statements);
        let start = transaction.statements.start;
        if let TransactionKind::Vacuum(statement) = &transaction.kind {
            // The vacuum waits until earlier views are closed.
            drop(view);
            let ran = run_vacuum(self.state, self.caller, statement).await;
            let (revision, notices) = ran.map_err(fail)?;
            output.add_transaction(
                revision,
                start,
                proto::SqlResults { notices, ..Default::default() },
            );
            return Ok(());
        }
        let view = match view {
            Some(view) => view,
            None => {
                self.state.read(self.caller, ReadConsistency::Linearizable).await.map_err(fail)?.0
            }
        };
        let statements = script.statements[transaction.statements.clone()].iter();
        let suspended = statements.flat_map(|it| list_suspended_roles(&it.command, &it.text));
        let _suspension = RoleSuspension::begin(self.state, self.caller, suspended.collect());

        let is_plain = transaction.is_planned() && runner.session.has_plain_settings(&view);
        if is_plain
            && script.prefers_online(transaction)
            && self.run_online(runner, transaction, output).boxed().await?
        {
            return Ok(());
        }
        let error = match self.run_in_session(runner, view, transaction).boxed().await {
            Ok(ScriptCommit { revision, results }) => {
                output.add_transaction(revision, start, results);
                return Ok(());
            }
            Err(error) => error,
        };
        // An online change needs no lock on the rows that it validates.
        if error.cause == FailureCause::LockTimeout
            && transaction.kind == TransactionKind::Mixed
            && is_plain
            && self.key.is_none()
            && script.can_run_online(transaction)
            && self.run_online(runner, transaction, output).boxed().await?
        {
            return Ok(());
        }
        let mut problem = error.problem;
        if transaction.kind == TransactionKind::Mixed && exceeds_limit(&problem) {
            problem = problem.advising("`aerodb sql --batched` runs larger changes in steps");
        }
        Err(fail(problem))
    }

    /// Commits the definitions of `transaction`, and then waits while existing rows are indexed and
    /// validated. Returns false, without a change, unless they need that and nothing else.
    async fn run_online(
        &self,
        runner: &mut ScriptRunner<'_>,
        transaction: &ScriptTransaction,
        output: &mut ScriptOutput,
    ) -> Result<bool, ScriptFailure> {
        let script = self.script.clone();
        let range = transaction.statements.clone();
        let statements = &self.script.statements;
        let definitions = OnlineDefinitions {
            planner: DefinitionPlanner::new(move |stored| {
                script.plan_change(stored, range.clone())
            }),
            condition: OnlineCondition::StartsBuild,
            audit_detail: transaction.describe_for_audit(statements).describe(),
            cancel: CancellationToken::new(),
        };
        let outcome =
            definitions.run(self.state, self.caller).await.map_err(|failure| match failure {
                BuildFailure::Undone(problem) => {
                    ScriptFailure::within(problem, transaction, statements).with_script_position()
                }
                BuildFailure::Committed(problem) => ScriptFailure::after(problem, transaction),
            })?;
        let OnlineOutcome::Committed { revision, notices } = outcome else { return Ok(false) };
        let results = proto::SqlResults { notices, ..Default::default() };
        output.add_transaction(revision, transaction.statements.start, results);
        let applied =
            self.apply_settings(runner, &statements[transaction.statements.clone()]).await;
        applied.map_err(|error| ScriptFailure::after(error.problem, transaction))?;
        Ok(true)
    }

    /// Runs the `SET`s among `statements`, whose definitions have committed online.
    async fn apply_settings(
        &self,
        runner: &mut ScriptRunner<'_>,
        statements: &[RoutedStatement],
    ) -> Result<(), ScriptError> {
        let settings = statements.iter().filter(|it| it.route == StatementRoute::Session);
        let settings: Vec<_> = settings.cloned().collect();
        let mut attempts = runner.session.start_attempts(ScriptMode::Snapshot(self.state.local()?));
        runner.begin(&mut attempts).await?;
        runner.run_statements(&settings, RowOutput::Discarded).await?;
        runner.session.commit_attempt(proto::Command::default()).await.map(drop)
    }

    /// Runs `transaction` in the cheapest way that its statements allow.
    async fn run_in_session(
        &self,
        runner: &mut ScriptRunner<'_>,
        view: Arc<StateView>,
        transaction: &ScriptTransaction,
    ) -> Result<ScriptCommit, ScriptError> {
        let (statements, added) = self.script.list_for_session(transaction);
        let mut notices = Vec::new();
        let mut need = StatementNeed::Transaction;
        if transaction.is_planned() {
            runner.session.create_system_collections().await?;
            notices = list_unenforced(&view);
        } else {
            if !self.parameters.is_empty() {
                let bound = bind_parameters(runner, &statements[0], &self.parameters).await;
                runner.parameters =
                    Some(Arc::new(bound.map_err(|it| runner.session.explain_error(it))?));
            }
            let queries;
            (need, queries) = runner.find_need(&view, &statements).await;
            if need == StatementNeed::Command
                && queries.len() == statements.len()
                && !transaction.is_undone(&self.script.statements)
                && let Some(committed) = self.run_as_command(runner, transaction, &queries).await?
            {
                return Ok(committed);
            }
        }
        let revision = view.revision();
        let mode = match need {
            StatementNeed::Snapshot => ScriptMode::Snapshot(view),
            StatementNeed::Command | StatementNeed::Transaction => {
                drop(view);
                choose_leader_mode(&statements)
            }
        };
        let mut attempts = runner.session.start_attempts(mode);
        loop {
            let attempt = async {
                runner.begin(&mut attempts).await?;
                let output = RowOutput::Json { earlier_bytes: 0 };
                let ran = runner.run_statements(&statements, output).await;
                let own = added..added + transaction.statements.len();
                let results = keep_own_results(ran, own)?;
                let notices = notices.clone();
                let results = proto::SqlResults { results, notices, ..Default::default() };
                let ran = ScriptCommit { revision, results };
                // A deferred constraint fails in the last statement.
                let last = transaction.statements.len() - 1;
                let ended = self.end_transaction(runner, transaction, ran).await;
                ended.map_err(|error| {
                    error.map_problem(|it| clear_position(it).with(STATEMENT, last))
                })
            };
            match attempt.boxed().await {
                Ok(committed) => return Ok(committed),
                Err(error) => runner.prepare_retry(&mut attempts, error).await?,
            }
        }
    }

    /// Tries to commit `queries`, which are all statements of `transaction`, as one command.
    async fn run_as_command(
        &self,
        runner: &mut ScriptRunner<'_>,
        transaction: &ScriptTransaction,
        queries: &[Arc<SessionStatement>],
    ) -> Result<Option<ScriptCommit>, ScriptError> {
        let header = self.build_header(transaction, Some("sql_executed"))?;
        let parameters = runner.parameters.as_deref();
        let description = parameters.map(|it| &it.description);
        let values = parameters.map(|it| it.values.as_slice()).unwrap_or_default();
        let committing = runner.session.commit_as_command(queries, description, values, &header);
        let Some(committed) = committing.boxed().await? else { return Ok(None) };
        self.render_results(runner, transaction, committed).map(Some)
    }

    fn render_results(
        &self,
        runner: &ScriptRunner<'_>,
        transaction: &ScriptTransaction,
        mut committed: ScriptCommit,
    ) -> Result<ScriptCommit, ScriptError> {
        let zone = runner.session.zone();
        let statements = &self.script.statements[transaction.statements.clone()];
        for (result, statement) in committed.results.results.iter_mut().zip(statements) {
            *result = render_committed(std::mem::take(result), &statement.command, &zone)?;
        }
        Ok(committed)
    }

    /// The idempotency key of a commit, and its audit entry if it has an `action`.
    fn build_header(
        &self,
        transaction: &ScriptTransaction,
        action: Option<&str>,
    ) -> Result<proto::Command, Problem> {
        let header = proto::Command { idempotency: self.key.clone(), ..Default::default() };
        let Some(action) = action else { return Ok(header) };
        let detail = transaction.describe_for_audit(&self.script.statements).describe();
        command_with_audit_entry(header, self.caller, action, "sql", detail)
    }

    /// Commits or rolls back `transaction`, whose statements have produced `ran`.
    async fn end_transaction(
        &self,
        runner: &mut ScriptRunner<'_>,
        transaction: &ScriptTransaction,
        mut ran: ScriptCommit,
    ) -> Result<ScriptCommit, ScriptError> {
        if transaction.is_undone(&self.script.statements) {
            ran.results.notices.extend(runner.take_notices());
            runner.roll_back().await;
            return Ok(ran);
        }
        runner.session.finish_statements().await?;
        ran.results.notices.extend(runner.take_notices());
        let has_changes = runner.session.staged_definitions().is_some_and(|it| it.has_changes());
        let mut statements = self.script.statements[transaction.statements.clone()].iter();
        // `TRUNCATE` is staged too.
        let only_truncates = transaction.is_planned()
            && statements.all(|it| {
                it.route != StatementRoute::Planner || it.as_borrowed().is_planned_write()
            });
        let action = if has_changes && !only_truncates {
            Some("sql_defined")
        } else {
            (has_changes || runner.session.has_written()).then_some("sql_executed")
        };
        let header = self.build_header(transaction, action)?;
        if self.key.is_some() {
            runner.session.store_results(ran.results.clone()).await?;
        }
        match runner.session.commit_attempt(header).await? {
            // They are the results of another request if that has committed first with the same
            // key.
            Some(stored) if self.key.is_some() => {
                ran = self.render_results(runner, transaction, stored)?
            }
            Some(committed) => ran.revision = committed.revision,
            None => {}
        }
        ran.results.notices.extend(runner.take_notices());
        Ok(ran)
    }
}
