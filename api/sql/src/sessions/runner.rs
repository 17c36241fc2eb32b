//! Feeds a session the statements of a script or a migration file.

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_session::planners::{DefinitionService, OnlineStatement, StagedDefinitions};
use aerodb_api_session::{
    DatabaseSession, ResultSink, ScriptAccess, ScriptAttempts, ScriptError, ScriptMode,
    SessionStatement, StatementDescription, StatementNeed, StatementRun,
};
use aerodb_ddl::{
    NameResolution, RoutedStatement, StatementKind, StatementRoute, StatementSource, count_planned,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlError, SqlResult, SqlValue};
use aerodb_proto::{SqlNotice, SqlResultSet};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::named_objects::NamedObjects;
use super::planning::PlanningRules;
use super::results::{ResponseRows, RowOutput};
use super::staged::TransactionDefinitions;
use crate::base::errors::{STATEMENT, read_number, sql_problem};
use crate::base::planner_threads::run_planner;

/// The notices that one transaction returns.
const NOTICES_MAX: usize = 1_000;

/// The values of a statement's parameters, with their types.
pub(crate) struct BoundParameters {
    pub(crate) description: StatementDescription,
    pub(crate) values: Vec<SqlValue>,
}

impl BoundParameters {
    /// Truncates each value of a type such as `name`.
    pub(crate) fn new(description: StatementDescription, mut values: Vec<SqlValue>) -> Self {
        for (value, declared) in values.iter_mut().zip(&description.declared_parameters) {
            declared.truncate(value);
        }
        Self { description, values }
    }
}

/// The session of one script or file.
pub(crate) struct ScriptRunner<'a> {
    state: &'a ApiState,
    caller: &'a Caller,
    source: StatementSource,
    access: ScriptAccess,
    pub(crate) session: DatabaseSession,
    pub(super) named: NamedObjects,
    /// What `named` was when the transaction began.
    named_at_start: NamedObjects,
    /// Those of a script that is one statement.
    pub(crate) parameters: Option<Arc<BoundParameters>>,
    /// Stops the running statement.
    cancel: CancellationToken,
    notices: Vec<SqlNotice>,
}

impl DefinitionService for PlanningRules {
    fn begin(
        &self,
        state: &ApiState,
        caller: &Caller,
        view: Arc<StateView>,
    ) -> Arc<dyn StagedDefinitions> {
        TransactionDefinitions::begin(state, caller, self.clone(), view)
    }

    fn run_without_transaction<'a>(
        &self,
        _: &'a ApiState,
        _: &'a Caller,
        _: OnlineStatement,
        _: CancellationToken,
    ) -> BoxFuture<'a, Result<Vec<SqlNotice>, Problem>> {
        let message = "this statement cannot run inside a transaction block";
        Box::pin(std::future::ready(Err(sql_problem(sqlstate::ACTIVE_SQL_TRANSACTION, message))))
    }
}

/// The mode for `statements` that need the leader.
pub(crate) fn choose_leader_mode(statements: &[RoutedStatement]) -> ScriptMode {
    let only_defines = statements.iter().all(|statement| match statement.route {
        StatementRoute::Session | StatementRoute::Boundary => true,
        _ => {
            statement.kind == StatementKind::Definition
                && statement.command != "DO"
                && !statement.as_borrowed().copies_rows()
        }
    });
    if only_defines { ScriptMode::Definitions } else { ScriptMode::Validated }
}

impl<'a> ScriptRunner<'a> {
    pub(crate) async fn open(
        state: &'a ApiState,
        caller: &'a Caller,
        view: &StateView,
        rules: PlanningRules,
        access: ScriptAccess,
    ) -> Result<Self, Problem> {
        let source = rules.source;
        let opening =
            DatabaseSession::open_for_script(state, caller, view, Arc::new(rules), access);
        Ok(Self {
            state,
            caller,
            source,
            access,
            session: Box::pin(opening).await?,
            named: NamedObjects::default(),
            named_at_start: NamedObjects::default(),
            parameters: None,
            cancel: CancellationToken::new(),
            notices: Vec::new(),
        })
    }

    /// Finds what `statements` need in `view`. Also returns those that are plain queries or writes.
    pub(crate) async fn find_need(
        &self,
        view: &StateView,
        statements: &[RoutedStatement],
    ) -> (StatementNeed, Vec<Arc<SessionStatement>>) {
        let mut need = StatementNeed::Snapshot;
        let mut queries = Vec::new();
        if self.access == ScriptAccess::ReadOnly {
            return (need, queries);
        }
        let description = self.parameters.as_ref().map(|it| &it.description);
        for routed in statements {
            let own = match (routed.route, routed.command.as_str()) {
                (StatementRoute::Session, _)
                | (StatementRoute::Indirect, "EXPLAIN" | "FETCH" | "MOVE") => continue,
                (StatementRoute::Query, _) => {
                    // It fails when its turn comes.
                    let Ok(statement) = self.parse_routed(routed).await else { continue };
                    let own = self.session.find_need(view, &statement, description).await;
                    queries.push(statement);
                    own
                }
                _ => StatementNeed::Transaction,
            };
            need = need.max(own);
            if need == StatementNeed::Transaction {
                break;
            }
        }
        (need, queries)
    }

    /// Begins the next attempt at a transaction.
    pub(crate) async fn begin(&mut self, attempts: &mut ScriptAttempts) -> Result<(), ScriptError> {
        self.named.end_transaction();
        self.named_at_start = self.named.clone();
        self.session.begin_attempt(attempts).boxed().await
    }

    /// Rolls back after `error`. Returns it with the notices so far, unless another attempt can
    /// succeed.
    pub(crate) async fn prepare_retry(
        &mut self,
        attempts: &mut ScriptAttempts,
        error: ScriptError,
    ) -> Result<(), ScriptError> {
        let notices = self.take_notices();
        self.named = std::mem::take(&mut self.named_at_start);
        let error = error.map_problem(|problem| match problem.sql().cloned() {
            Some(failure) if !notices.is_empty() => {
                problem.with_sql(aerodb_proto::SqlFailure { notices, ..failure })
            }
            _ => problem,
        });
        self.session.prepare_attempt(attempts, error).boxed().await
    }

    /// Ends the transaction as `ROLLBACK` does.
    pub(crate) async fn roll_back(&mut self) {
        self.named.restore_cursors(&self.named_at_start);
        self.session.cancel_attempt().await;
    }

    /// The notices since the last call.
    pub(crate) fn take_notices(&mut self) -> Vec<SqlNotice> {
        self.collect_notices();
        std::mem::take(&mut self.notices)
    }

    fn collect_notices(&mut self) {
        self.notices.append(&mut self.session.take_notices());
        if self.notices.len() > NOTICES_MAX {
            self.notices.truncate(NOTICES_MAX - 1);
            let message = format!("further notices exceed notices_max ({NOTICES_MAX})");
            self.notices.push(SqlNotice { level: "warning".to_owned(), message });
        }
    }

    /// Runs `statements` in the open transaction, and returns their results. An error has
    /// [`STATEMENT`], and its line and column refer to that statement.
    pub(crate) async fn run_statements(
        &mut self,
        statements: &[RoutedStatement],
        mut output: RowOutput,
    ) -> Result<Vec<SqlResultSet>, ScriptError> {
        let mut results = Vec::with_capacity(statements.len());
        while results.len() < statements.len() {
            let start = results.len();
            let ran = self.run_next(&statements[start..], output, &mut results).boxed().await;
            self.collect_notices();
            ran.map_err(|error| {
                error.map_problem(|problem| {
                    let offset = read_number(&problem, STATEMENT).unwrap_or(0);
                    problem.with(STATEMENT, start as u64 + offset)
                })
            })?;
            if let RowOutput::Json { earlier_bytes } = &mut output {
                *earlier_bytes += results[start].json.len();
            }
        }
        Ok(results)
    }

    /// Runs the first of `statements`, together with those that are planned with it.
    async fn run_next(
        &mut self,
        statements: &[RoutedStatement],
        output: RowOutput,
        results: &mut Vec<SqlResultSet>,
    ) -> Result<(), ScriptError> {
        let first = &statements[0];
        // A definition can contain a password.
        let shown = if first.kind == StatementKind::Data { &first.text } else { &first.command };
        self.cancel = self.session.announce_statement(shown);
        let count = self.count_definitions(statements).await?;
        if count > 0 {
            let texts = statements[..count].iter().map(|it| it.text.clone()).collect();
            self.session.define(&first.command, texts).await?;
            results.resize(results.len() + count, SqlResultSet::default());
            return Ok(());
        }
        let result = self.run_statement(first, output).await.map_err(|error| {
            self.session.explain_error(error).map_problem(|problem| problem.with(STATEMENT, 0))
        })?;
        results.push(result);
        Ok(())
    }

    /// The number of leading `statements` that the planner runs.
    async fn count_definitions(
        &self,
        statements: &[RoutedStatement],
    ) -> Result<usize, ScriptError> {
        let first = &statements[0];
        let may_define = match first.route {
            StatementRoute::Planner => true,
            StatementRoute::Query => {
                first.command != "INSERT"
                    && self.access == ScriptAccess::ReadWrite
                    && self.parameters.is_none()
            }
            _ => false,
        };
        if !may_define {
            return Ok(0);
        }
        let view = self.session.view()?;
        let names = self.session.resolve_names(&view);
        if first.route == StatementRoute::Planner {
            return Ok(count_planned(statements, names));
        }
        if names == NameResolution::Custom
            || !first.may_call_definitions(view.sql_schema().catalog())
        {
            return Ok(0);
        }
        let source = self.source;
        let call = first.clone();
        let decide =
            move || Ok(source.needs_planner(&call.as_borrowed(), view.sql_schema().catalog()));
        Ok(run_planner(self.state, self.caller, decide).await?.into())
    }

    /// Runs a statement that the session handles by itself.
    async fn run_statement(
        &mut self,
        routed: &RoutedStatement,
        output: RowOutput,
    ) -> SqlResult<SqlResultSet> {
        if routed.route == StatementRoute::Boundary {
            if routed.kind != StatementKind::Begin {
                self.session.end_inner_transaction();
                self.named.end_transaction();
            }
            return Ok(SqlResultSet::default());
        }
        let statement = self.parse_routed(routed).await?;
        // These have no result, even if they are written as a query.
        let is_silent = routed.kind == StatementKind::Definition;
        let output = if is_silent { RowOutput::Discarded } else { output };
        let sink = ResponseRows::new(output, self.session.zone());
        self.session.set_loading(routed.route == StatementRoute::Load);
        let (sink, row_count) = if statement.is_for_protocol() {
            self.run_protocol_command(&routed.text, sink).boxed().await?
        } else {
            let parameters = self.parameters.clone();
            self.execute(&statement, parameters.as_deref(), sink).await?
        };
        self.session.set_loading(false);
        sink.finish(if is_silent { 0 } else { row_count })
    }

    /// Converts `routed` for the session.
    pub(crate) async fn parse_routed(
        &self,
        routed: &RoutedStatement,
    ) -> SqlResult<Arc<SessionStatement>> {
        if routed.command == "COPY" {
            return Ok(Arc::new(SessionStatement::for_copy(routed.text.clone())));
        }
        self.parse_single(&routed.text).await
    }

    pub(super) async fn parse_single(&self, text: &str) -> SqlResult<Arc<SessionStatement>> {
        match <[_; 1]>::try_from(self.session.parse(text).await?) {
            Ok([statement]) => Ok(statement),
            Err(_) => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "expected one statement")),
        }
    }

    /// Returns `sink` with the rows of `statement`, and their count.
    pub(super) async fn execute<S: ResultSink>(
        &mut self,
        statement: &Arc<SessionStatement>,
        parameters: Option<&BoundParameters>,
        sink: S,
    ) -> SqlResult<(S, u64)> {
        let run = StatementRun {
            statement,
            copy: None,
            description: parameters.map(|it| &it.description),
            parameters: parameters.map(|it| it.values.clone()).unwrap_or_default(),
            is_last: false,
            rows_max: None,
            fetch: None,
            cancel: &self.cancel,
        };
        let outcome = self.session.execute(run, sink).await?;
        Ok((outcome.sink, outcome.row_count))
    }
}
