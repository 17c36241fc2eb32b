//! `/admin/sql`: runs SQL scripts and lists the SQL definitions.
//!
//! A script is checked as a whole, and then runs as a series of transactions ([`script`]).
//! Definitions become one catalog change ([`changes`]); data statements run in the interpreter. A
//! `BEGIN` block can have both ([`block`], [`transaction`]).

pub(super) mod adopt;
pub(super) mod assumed_calls;
mod block;
mod builds;
pub(super) mod changes;
mod columns;
pub(super) mod connections;
pub(super) mod dump;
mod errors;
pub(super) mod guard;
mod inspection;
mod interactive;
pub(super) mod listing;
pub(super) mod migrations;
pub(super) mod ownership;
mod parameters;
pub(super) mod restore;
mod script;
pub(super) mod secrets;
pub(super) mod snapshot_tables;
pub(super) mod stored;
mod transaction;
mod undo;
pub(super) mod upgrade;
mod vacuum;

use std::sync::Arc;

use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::SqlInspection;
use aerodb_engine::sql::interpreter::{FREE_QUERY_BYTES, estimate_parsing_bytes, sqlstate};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
pub(super) use aerodb_api_core::redaction;
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::sql::{SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::Reservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use block::BlockScript;
use errors::ScriptFailure;
use script::{CheckedScript, OwnedStatement, ScriptTransaction, TransactionKind};
use transaction::{CommittedTransaction, PlannedTransaction};

/// The size of a request.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The total size of the rows in a response.
const RESULT_BYTES_MAX: usize = 32 << 20;

/// A SQL script to run.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SqlScript {
    /// One or more statements, separated by semicolons.
    sql: String,
    /// The values of `$1`, `$2` and so on, for a script that is one query or write.
    #[serde(default)]
    #[schema(value_type = Vec<Value>)]
    params: Vec<Box<RawValue>>,
    /// If true, parse the script and plan its definitions without running anything.
    #[serde(default)]
    dry_run: bool,
    /// If true, reject a script that contains a definition or can write. Always true for a
    /// read-only API key.
    #[serde(default)]
    read_only: bool,
    /// Run with the rights of this caller: a user ID, an email address, or `anon`. Implies
    /// `read_only`. Admins cannot be chosen.
    as_user: Option<String>,
}

/// The results of a script.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct SqlScriptResults {
    /// One result for each statement.
    results: Vec<SqlStatementResult>,
    notices: Vec<SqlScriptNotice>,
    /// The revision after the last statement.
    revision: u64,
}

/// The result of one statement.
#[derive(Serialize, ToSchema)]
struct SqlStatementResult {
    /// The type of the statement, such as `SELECT` or `CREATE TABLE`.
    command: String,
    /// Empty if the statement does not return rows.
    columns: Vec<SqlTypedName>,
    /// One array of values for each row.
    #[schema(value_type = Vec<Vec<Value>>)]
    rows: Box<RawValue>,
    /// The number of rows that were returned or written.
    row_count: u64,
}

/// A column of a result.
#[derive(Serialize, ToSchema)]
struct SqlTypedName {
    name: String,
    /// The SQL type, such as `integer` or `text[]`.
    #[serde(rename = "type")]
    sql_type: String,
}

/// A message from `RAISE NOTICE`, or about a definition.
#[derive(Serialize, ToSchema)]
struct SqlScriptNotice {
    /// Such as `notice` or `warning`.
    level: String,
    message: String,
}

impl SqlScriptResults {
    fn add_notices(&mut self, notices: Vec<proto::SqlNotice>) {
        let convert = |proto::SqlNotice { level, message }| SqlScriptNotice { level, message };
        self.notices.extend(notices.into_iter().map(convert));
    }
}

impl SqlStatementResult {
    fn new(command: &str, set: proto::SqlResultSet) -> Result<Self, Problem> {
        let rows: &[u8] = if set.json.is_empty() { b"[]" } else { &set.json };
        let convert = |proto::SqlResultColumn { name, sql_type }| SqlTypedName { name, sql_type };
        Ok(Self {
            command: command.to_owned(),
            rows: serde_json::from_slice(rows).map_err(Problem::internal)?,
            columns: set.columns.into_iter().map(convert).collect(),
            row_count: set.row_count,
        })
    }
}

/// Runs a SQL script.
///
/// The whole script is parsed, and its definitions are planned, before anything changes.
/// Consecutive definitions are applied atomically, and consecutive data statements run as one
/// transaction. If a statement fails, earlier transactions stay committed, and the error's
/// `sql.committed_statements` counts their statements. `Idempotency-Key` is accepted only for a
/// script that is one transaction of data statements.
#[utoipa::path(
    post, path = "/admin/sql", tag = "admin", operation_id = "runSql", request_body = SqlScript,
    params(IdempotencyParam),
    responses((status = 200, body = SqlScriptResults), ProblemResponses)
)]
pub(super) async fn run(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let body = body::read_body(&state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let SqlScript { mut sql, params, dry_run, read_only, as_user } =
        serde_json::from_slice(&body.bytes).map_err(|error| {
            Problem::new(Code::InvalidParameter, format!("invalid SQL request: {error}"))
        })?;
    let read_only = read_only || caller.is_read_only_key();
    if as_user.is_some() && caller.is_read_only_key() {
        // The user could call `security definer` functions, which can read secrets.
        let detail = "a read-only API key cannot use `as_user`: test policies with POST \
                      /admin/policies/test instead";
        return Err(Problem::new(Code::Forbidden, detail));
    }
    let path = parts.uri.path();
    let key = idempotency::build_scoped_key(&parts.headers, &parts.method, path, &body.bytes)?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    stored::check_feature_level(&view)?;
    let mut response = SqlScriptResults { revision: view.revision(), ..Default::default() };
    let planning = state.clone();
    let author = caller.clone();
    let check = move || {
        let _memory = reserve_parsing(&planning, &author, &sql)
            .map_err(|problem| problem.with_sql_member("committed_statements", 0))?;
        let assumed = as_user.map(|name| inspection::resolve_user(&view, &name)).transpose()?;
        let explain = inspection::strip_explain(&mut sql)?;
        let inspection = SqlInspection { assumed, explain, ..SqlInspection::default() };
        let is_read_only = read_only || inspection.is_active();
        let (mut script, notices) =
            CheckedScript::check(&sql, is_read_only, &planning, &author, &view)?;
        if let (Some(_), [statement]) = (inspection.explain, &mut script.statements[..]) {
            statement.command = inspection::EXPLAIN.to_owned();
        }
        Ok((script, notices, inspection))
    };
    let (script, notices, inspection) = run_planner(&state, &caller, check).await?;
    if key.is_some() && !script.is_one_data_transaction() {
        return Err(Problem::header(
            "Idempotency-Key",
            "supported only for a script that is one transaction of data statements; omit it, \
             and make definitions repeatable with IF NOT EXISTS or OR REPLACE",
        ));
    }
    let parameters = parameters::convert_parameters(&params, &script)?;
    let script = Arc::new(script);
    let mut sets = vec![proto::SqlResultSet::default(); script.statements.len()];
    response.add_notices(script.list_lock_warnings());
    if dry_run {
        response.add_notices(notices);
    } else {
        let mode = if read_only { SqlMode::ReadOnly } else { SqlMode::Inferred };
        if let Some(assumed) = &inspection.assumed {
            inspection::audit_assumed_run(&state, &caller, assumed, &script).await?;
        }
        let runner = ScriptRunner {
            state: &state,
            caller: &caller,
            script: &script,
            parameters,
            mode,
            key,
            inspection,
        };
        for transaction in &script.transactions {
            let ran = runner.run_transaction(transaction, &mut sets, &mut response).await;
            ran.map_err(|failure| failure.into_problem(&script.statements))?;
        }
    }
    for (statement, set) in script.statements.iter().zip(sets) {
        response.results.push(SqlStatementResult::new(&statement.command, set)?);
    }
    Ok(ReadRevision::revision(response.revision).add_to(serialized(StatusCode::OK, &response)?))
}

/// Blocks a thread of [`run_planner`] until the node has the memory to parse `sql`.
fn reserve_parsing(
    state: &ApiState,
    caller: &Caller,
    sql: &str,
) -> Result<Option<Reservation>, Problem> {
    let bytes = estimate_parsing_bytes(sql).map_err(|error| errors::convert_error(&error))?;
    if bytes <= FREE_QUERY_BYTES {
        return Ok(None);
    }
    tokio::runtime::Handle::current().block_on(state.reserve_query_memory(caller, bytes)).map(Some)
}

/// Runs CPU-bound parsing or planning on a blocking thread, under a query permit.
async fn run_planner<T: Send + 'static>(
    state: &ApiState,
    caller: &Caller,
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let permit = state.query_permit(Some(caller)).await?;
    let planned = state.fetching(move || {
        let _permit = permit;
        Ok(work())
    });
    planned.await?
}

/// Runs the transactions of one script.
struct ScriptRunner<'a> {
    state: &'a ApiState,
    caller: &'a Caller,
    script: &'a Arc<CheckedScript>,
    parameters: Vec<proto::SqlParameter>,
    mode: SqlMode,
    key: Option<proto::IdempotencyKey>,
    inspection: SqlInspection,
}

impl ScriptRunner<'_> {
    /// Runs `transaction`, and stores the result of each of its statements in `sets`.
    async fn run_transaction(
        &self,
        transaction: &ScriptTransaction,
        sets: &mut [proto::SqlResultSet],
        response: &mut SqlScriptResults,
    ) -> Result<(), ScriptFailure> {
        let range = transaction.statements.clone();
        match &transaction.kind {
            TransactionKind::Definitions => {
                return self.apply_definitions(transaction, response).await;
            }
            TransactionKind::Vacuum(statement) => {
                let ran = vacuum::run_vacuum(self.state, self.caller, statement, response).await;
                return ran.map_err(|problem| ScriptFailure::of_data(problem, transaction));
            }
            TransactionKind::Steps => return self.run_steps(transaction, sets, response).await,
            TransactionKind::Data => {}
        }
        let statements = &self.script.statements[range.clone()];
        let sql = proto::RunSql {
            statements: statements.iter().map(|statement| statement.text.clone()).collect(),
            parameters: self.parameters.clone(),
            ..Default::default()
        };
        let request = SqlRequest {
            mode: self.mode,
            idempotency: self.key.clone(),
            audit: Some(("sql_executed", "sql".to_owned(), transaction.audit_detail.clone())),
            inspection: self.inspection.clone(),
            ..SqlRequest::new(sql)
        };
        let outcome = match run_sql(self.state, self.caller, request).await {
            Ok(outcome) => outcome,
            Err(problem) => {
                // As on a connection, one command is tried first, because it is much cheaper.
                let fail = |problem| ScriptFailure::of_data(problem, transaction);
                if self.can_lift_limit(&problem)
                    && self.can_write(transaction).await.map_err(fail)?
                {
                    return self.run_steps(transaction, sets, response).await;
                }
                return Err(fail(problem));
            }
        };
        for (set, result) in sets[range].iter_mut().zip(outcome.results.results) {
            *set = result;
        }
        response.add_notices(outcome.results.notices);
        response.revision = response.revision.max(outcome.at.revision);
        if sets.iter().map(|set| set.json.len()).sum::<usize>() > RESULT_BYTES_MAX {
            let message = format!(
                "the results of the script exceed {RESULT_BYTES_MAX} bytes; split the script"
            );
            return Err(ScriptFailure::after(
                errors::sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message),
                transaction,
            ));
        }
        Ok(())
    }

    /// Whether writes that one command has refused can run again without its limits. Steps have no
    /// parameters, always fire triggers, and store no results for an idempotency key.
    fn can_lift_limit(&self, problem: &Problem) -> bool {
        migrations::exceeds_limit(problem)
            && problem.code() != Code::QuotaExceeded
            && self.state.feature_level() >= proto::FEATURE_LEVEL_11
            && self.mode == SqlMode::Inferred
            && !self.inspection.is_active()
            && self.parameters.is_empty()
            && self.key.is_none()
            && !self.caller.skips_triggers()
    }

    /// Uses the current catalog, because the script may have defined the functions that it calls.
    async fn can_write(&self, transaction: &ScriptTransaction) -> Result<bool, Problem> {
        let view = self.state.local()?;
        let script = self.script.clone();
        let range = transaction.statements.clone();
        run_planner(self.state, self.caller, move || {
            let schema = view.sql_schema();
            let mut statements = script.statements[range].iter();
            Ok(statements.any(|it| matches!(schema.catalog().can_source_write(&it.text), Ok(true))))
        })
        .await
    }

    async fn run_steps(
        &self,
        transaction: &ScriptTransaction,
        sets: &mut [proto::SqlResultSet],
        response: &mut SqlScriptResults,
    ) -> Result<(), ScriptFailure> {
        let range = transaction.statements.clone();
        let statements = &self.script.statements[range.clone()];
        let block = Arc::new(self.script.render_block(range.clone()));
        let mut attempts = 0;
        let committed = loop {
            attempts += 1;
            let mut problem = match self.commit_block(&block, transaction).await {
                Ok(committed) => break committed,
                Err(problem) => problem,
            };
            if problem.code() == Code::Conflict && attempts < changes::ATTEMPTS_MAX {
                tokio::time::sleep(changes::RETRY_STEP * (attempts - 1)).await;
                continue;
            }
            let is_too_large = migrations::exceeds_limit(&problem);
            // Without data statements, the rows can be validated in the background instead.
            if (is_too_large || problem.code() == Code::RateLimited)
                && !statements.iter().any(OwnedStatement::has_data)
            {
                return self.apply_definitions(transaction, response).await;
            }
            if is_too_large {
                problem = problem.advising("`aerodb sql --batched` runs larger changes in steps");
            }
            return Err(ScriptFailure::of_data(problem, transaction));
        };
        for (line, result) in committed.results {
            let (_, position) = block.find_statement(line);
            if !statements[position].is_planned() {
                sets[range.start + position] = result;
            }
        }
        response.add_notices(committed.notices);
        response.add_notices(committed.build_warnings);
        response.revision = response.revision.max(committed.revision);
        Ok(())
    }

    /// Plans `block` on the current catalog, and commits it with its audit entry.
    async fn commit_block(
        &self,
        block: &Arc<BlockScript>,
        transaction: &ScriptTransaction,
    ) -> Result<CommittedTransaction, Problem> {
        let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
        migrations::check_idle(&view)?;
        let state = self.state.clone();
        let caller = self.caller.clone();
        let script = block.clone();
        let (planned, mut notices) = run_planner(self.state, self.caller, move || {
            let inputs = migrations::read_inputs(&state, &caller, &view)?;
            let plan = script.plan(&state, &view, &mut stored::read_catalog(&view), inputs)?;
            let planned = PlannedTransaction::build(&state, &view, &plan.steps)
                .map_err(|problem| script.attribute(problem))?;
            Ok((planned, [plan.summary.notices, builds::list_unenforced(&view)].concat()))
        })
        .await?;
        let statements = &self.script.statements[transaction.statements.clone()];
        let defines = statements.iter().any(OwnedStatement::is_definition);
        let action = if defines { "sql_defined" } else { "sql_executed" };
        let detail = transaction.audit_detail.clone();
        let entry = with_audit_entry(SystemWrite::new(), self.caller, action, "sql", detail)?;
        let committed = planned.commit(self.state, self.caller, entry).await;
        let mut committed = committed.map_err(|problem| block.attribute(problem))?;
        notices.append(&mut committed.notices);
        Ok(CommittedTransaction { notices, ..committed })
    }

    async fn apply_definitions(
        &self,
        transaction: &ScriptTransaction,
        response: &mut SqlScriptResults,
    ) -> Result<(), ScriptFailure> {
        let (script, range) = (self.script.clone(), transaction.statements.clone());
        let plan = move |stored: &_| script.plan_definitions(stored, range.clone());
        let entry = ("sql_defined", transaction.audit_detail.clone());
        let mut applied =
            changes::apply(self.state, self.caller, plan, entry).await.map_err(|problem| {
                ScriptFailure::of_definitions(problem, transaction, &self.script.statements)
            })?;
        response.revision = response.revision.max(applied.revision);
        response.add_notices(std::mem::take(&mut applied.notices));
        let (problem, undone) = match applied.settle(self.state, self.caller).await {
            Ok(pending) => {
                response.add_notices(pending);
                return Ok(());
            }
            Err((problem, None)) => return Err(ScriptFailure::after(problem, transaction)),
            Err((problem, Some(undone))) => (problem, undone),
        };
        Err(match undone {
            Ok(()) => ScriptFailure::of_definitions(problem, transaction, &self.script.statements),
            Err(failure) => {
                let advice = format!(
                    "the definitions could not be undone ({}), so the constraint is defined but \
                     not enforced; drop it, fix the rows and create it again",
                    failure.detail()
                );
                ScriptFailure::after(problem.advising(&advice), transaction)
            }
        })
    }
}
