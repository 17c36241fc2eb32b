//! `/admin/sql`: runs SQL scripts and lists the SQL definitions.
//!
//! A script is checked as a whole, and then runs as a series of transactions (`script`). DDL
//! statements, called *definitions*, commit as a `PlannedTransaction` (`transaction`). If they must
//! not block writers, they instead commit first and process existing rows afterwards (`online`).
//! Queries and writes, called *data statements*, run in the SQL interpreter. A `BEGIN` block can
//! have both kinds (`block`), and is planned as a list of *steps* that commit together.

// This crate is not part of the replicated state machine, so it may read the clock and generate
// random names.
#![allow(clippy::disallowed_methods)]

mod adopt;
mod block;
mod builds;
mod changes;
mod columns;
mod connections;
mod definitions;
mod dependencies;
mod dump;
mod errors;
pub mod guard;
mod inspection;
mod interactive;
mod listing;
mod migrations;
mod online;
mod ownership;
mod parameters;
mod planned_change;
mod renamed_lookups;
mod replay;
mod restore;
mod retries;
mod script;
mod secrets;
mod snapshot_tables;
mod spool;
pub mod stored;
mod table_copies;
mod transaction;
mod upgrade;
mod vacuum;
mod vacuum_requests;

use std::sync::Arc;

use aerodb_ddl::list_suspended_roles;
use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::SqlInspection;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{FREE_QUERY_BYTES, estimate_parsing_bytes};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use futures::FutureExt;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::redaction;
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::sql::{RoleSuspension, SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::Reservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use block::BlockScript;
use definitions::run_definitions;
use errors::{NEEDS_ONLINE, ScriptFailure, has_sqlstate};
use replay::KeyedScript;
use retries::retry_conflicts;
use script::{CheckedScript, OwnedStatement, ScriptTransaction, TransactionKind};
use transaction::{CommittedTransaction, PlannedTransaction};

pub use changes::{build_sql_change, check_empty, check_function_names};
pub use connections::ConnectionDefinitions;
pub use dependencies::{SqlDependencies, set_dependencies};
pub use migrations::check_idle;
pub use ownership::{OBJECTS, list_owned};
pub use restore::SqlBackupScripts;
pub use secrets::{hide_secrets, resolve_secrets};
pub use snapshot_tables::plan_restored_tables;
pub use table_copies::{create_table_copy, drop_table_copy};
pub use upgrade::{list_upgrading_tables, start_sql_upgrades, wait_for_definitions};
pub use vacuum_requests::{StartedVacuum, VacuumProgress};

/// The maximum size of a request body.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The maximum total size of the rows in a response.
const RESULT_BYTES_MAX: usize = 32 << 20;

/// The routes of `/admin/sql` and `/admin/vacuum`.
pub fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(run))
        .routes(routes!(listing::list))
        .routes(routes!(migrations::list, migrations::change, migrations::upload))
        .routes(routes!(restore::restore))
        .routes(routes!(adopt::adopt))
        .routes(routes!(dump::dump))
        .routes(routes!(vacuum_requests::read, vacuum_requests::start))
}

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
    /// Adds the revision and the notices of a committed transaction, and moves the results of its
    /// statements to `sets`.
    fn add_transaction(
        &mut self,
        revision: u64,
        sql: proto::SqlResults,
        sets: &mut [proto::SqlResultSet],
    ) {
        for (set, result) in sets.iter_mut().zip(sql.results) {
            *set = result;
        }
        self.add_notices(sql.notices);
        self.revision = self.revision.max(revision);
    }

    fn with_results(
        mut self,
        statements: &[OwnedStatement],
        sets: Vec<proto::SqlResultSet>,
    ) -> Result<Self, Problem> {
        for (statement, set) in statements.iter().zip(sets) {
            self.results.push(SqlStatementResult::new(&statement.command, set)?);
        }
        Ok(self)
    }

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
/// script that is one `BEGIN` block, or one transaction of data statements.
#[utoipa::path(
    post, path = "/admin/sql", tag = "admin", operation_id = "runSql", request_body = SqlScript,
    params(IdempotencyParam),
    responses((status = 200, body = SqlScriptResults), ProblemResponses)
)]
async fn run(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let body = body::read_body(&state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let mut request: SqlScript = serde_json::from_slice(&body.bytes).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!("invalid SQL request: {error}"))
    })?;
    request.read_only |= caller.is_read_only_key();
    if request.as_user.is_some() && caller.is_read_only_key() {
        // The user could call `security definer` functions, which can read secrets.
        let detail = "a read-only API key cannot use `as_user`: test policies with POST \
                      /admin/policies/test instead";
        return Err(Problem::new(Code::Forbidden, detail));
    }
    let path = parts.uri.path();
    let key = idempotency::build_scoped_key(&parts.headers, &parts.method, path, &body.bytes)?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let may_commit = !request.dry_run && !request.read_only && request.as_user.is_none();
    let keyed = match &key {
        Some(key) if may_commit => {
            KeyedScript::parse(&state, &caller, request.sql.clone(), key.clone()).await?
        }
        _ => None,
    };
    let running = run_script(state.clone(), caller.clone(), view, request, key).boxed();
    let response = match keyed {
        Some(keyed) => keyed.run_once(&state, &caller, running).await?,
        None => running.await?,
    };
    Ok(ReadRevision::revision(response.revision).add_to(serialized(StatusCode::OK, &response)?))
}

/// Checks the script against `view`, and runs its transactions.
async fn run_script(
    state: ApiState,
    caller: Caller,
    view: Arc<StateView>,
    request: SqlScript,
    key: Option<proto::IdempotencyKey>,
) -> Result<SqlScriptResults, Problem> {
    let SqlScript { mut sql, params, dry_run, read_only, as_user } = request;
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
        let parameters = parameters::convert_parameters(&params, &script, &view)?;
        Ok((script, parameters, notices, inspection))
    };
    let (script, parameters, notices, inspection) = run_planner(&state, &caller, check).await?;
    if key.is_some() && !script.accepts_key() {
        return Err(Problem::header(
            "Idempotency-Key",
            "supported only for a script that is one transaction of data statements or one BEGIN \
             block; omit it, or enclose the script in BEGIN and COMMIT",
        ));
    }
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
    response.with_results(&script.statements, sets)
}

/// Reserves the memory needed to parse `sql`, unless the script is small. This blocks until the
/// memory is available, so call it only inside [`run_planner`].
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
        let statements = self.script.statements[transaction.statements.clone()].iter();
        let suspended =
            statements.flat_map(|it| list_suspended_roles(&it.command, &it.text)).collect();
        let _suspension = RoleSuspension::begin(self.state, self.caller, suspended);
        match &transaction.kind {
            TransactionKind::Definitions => {
                return match self.apply_definitions(transaction, response).await {
                    Err(failure) if failure.needs_rewrite(transaction) => {
                        self.run_rewrite(transaction, sets, response).await
                    }
                    result => result,
                };
            }
            TransactionKind::Vacuum(statement) => {
                let ran = vacuum::run_vacuum(self.state, self.caller, statement).await;
                let (revision, notices) =
                    ran.map_err(|problem| ScriptFailure::of_data(problem, transaction))?;
                response.revision = response.revision.max(revision);
                response.add_notices(notices);
                return Ok(());
            }
            TransactionKind::Steps => return self.run_block(transaction, sets, response).await,
            TransactionKind::Rewrite => return self.run_rewrite(transaction, sets, response).await,
            TransactionKind::Data => {}
        }
        let ran = self.run_data(transaction, sets, response).await;
        ran.map_err(|problem| ScriptFailure::of_data(problem, transaction))?;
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

    /// Runs a transaction of data statements. It is first tried as a single command, which is much
    /// cheaper. If it is too large for that, or calls a function that contains DDL, it runs again
    /// as planned steps.
    async fn run_data(
        &self,
        transaction: &ScriptTransaction,
        sets: &mut [proto::SqlResultSet],
        response: &mut SqlScriptResults,
    ) -> Result<(), Problem> {
        let range = transaction.statements.clone();
        let statements = &self.script.statements[range.clone()];
        let can_use_transaction = self.mode == SqlMode::Inferred && !self.inspection.is_active();
        let sql = proto::RunSql {
            statements: statements.iter().map(|statement| statement.text.clone()).collect(),
            parameters: self.parameters.clone(),
            can_use_transaction,
            ..Default::default()
        };
        let request = SqlRequest {
            mode: self.mode,
            idempotency: self.key.clone(),
            audit: Some(("sql_executed", "sql".to_owned(), transaction.audit_detail.clone())),
            inspection: self.inspection.clone(),
            ..SqlRequest::new(sql)
        };
        let needs_transaction = sqlstate::NO_ACTIVE_SQL_TRANSACTION;
        let outcome = match run_sql(self.state, self.caller, request).await {
            Err(problem) if can_use_transaction && has_sqlstate(&problem, needs_transaction) => {
                return self.commit_atomically(transaction, sets, response).await;
            }
            Err(problem) if self.needs_expanded_calls(&problem) => {
                return self.commit_atomically(transaction, sets, response).await;
            }
            result => result?,
        };
        response.add_transaction(outcome.at.revision, outcome.results, &mut sets[range]);
        Ok(())
    }

    /// Whether the statement has failed because a function reached DDL, and can be retried with the
    /// planner expanding such function calls into steps.
    fn needs_expanded_calls(&self, problem: &Problem) -> bool {
        let routine = problem.sql().and_then(|failure| failure.object_names.get("routine"));
        routine.is_some_and(|name| name == aerodb_engine::sql::interpreter::UNPLANNED_DEFINITION)
            && self.mode == SqlMode::Inferred
            && !self.inspection.is_active()
            && self.parameters.is_empty()
    }

    /// Runs definitions that must rewrite or verify existing rows as one transaction. If that fails
    /// but a migration could succeed, the error tells the CLI to run one.
    async fn run_rewrite(
        &self,
        transaction: &ScriptTransaction,
        sets: &mut [proto::SqlResultSet],
        response: &mut SqlScriptResults,
    ) -> Result<(), ScriptFailure> {
        let ran = self.commit_atomically(transaction, sets, response).await;
        ran.map_err(|it| ScriptFailure::of_data(errors::refer_to_migration(it), transaction))
    }

    /// Whether `transaction` can fall back to an online change, which validates rows in the
    /// background. It must be a block without data statements or an idempotency key.
    fn can_run_online(&self, transaction: &ScriptTransaction) -> bool {
        let statements = &self.script.statements[transaction.statements.clone()];
        transaction.kind == TransactionKind::Steps
            && self.key.is_none()
            && !statements.iter().any(OwnedStatement::has_data)
    }

    /// Runs a block as one transaction. If it times out on a lock or needs online validation, it
    /// runs online where that is possible.
    async fn run_block(
        &self,
        transaction: &ScriptTransaction,
        sets: &mut [proto::SqlResultSet],
        response: &mut SqlScriptResults,
    ) -> Result<(), ScriptFailure> {
        let Err(mut problem) = self.commit_atomically(transaction, sets, response).await else {
            return Ok(());
        };
        // A lock timeout has the code `RateLimited`.
        let prefers_online =
            problem.code() == Code::RateLimited || problem.member(NEEDS_ONLINE).is_some();
        if prefers_online && self.can_run_online(transaction) {
            return self.apply_definitions(transaction, response).await;
        }
        if migrations::exceeds_limit(&problem) {
            problem = problem.advising("`aerodb sql --batched` runs larger changes in steps");
        }
        Err(ScriptFailure::of_data(problem, transaction))
    }

    /// Commits `transaction` atomically, and plans it again if the catalog changes meanwhile.
    async fn commit_atomically(
        &self,
        transaction: &ScriptTransaction,
        sets: &mut [proto::SqlResultSet],
        response: &mut SqlScriptResults,
    ) -> Result<(), Problem> {
        let range = transaction.statements.clone();
        let block = Arc::new(self.script.render_block(range.clone()));
        if transaction.kind != TransactionKind::Data {
            self.state.create_service_collections().await;
        }
        let mut result = retry_conflicts(|| self.commit_block(&block, transaction)).boxed().await;
        if result.as_ref().is_err_and(|problem| self.needs_expanded_calls(problem)) {
            let mut block = self.script.render_block(range.clone());
            block.expands_calls = true;
            let block = Arc::new(block);
            result = retry_conflicts(|| self.commit_block(&block, transaction)).boxed().await;
        }
        let committed = result?;
        response.add_transaction(committed.revision, committed.sql, &mut sets[range]);
        response.add_notices(committed.build_warnings);
        Ok(())
    }

    /// Plans `block` on the current catalog. Also returns the notices of its definitions.
    async fn plan_block(
        &self,
        block: &Arc<BlockScript>,
        transaction: &ScriptTransaction,
    ) -> Result<(PlannedTransaction, Vec<proto::SqlNotice>), Problem> {
        let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
        if transaction.kind == TransactionKind::Data && !block.expands_calls {
            let statements = &self.script.statements[transaction.statements.clone()];
            let step = proto::SqlStatementStep {
                statements: statements.iter().map(|statement| statement.text.clone()).collect(),
                parameters: self.parameters.clone(),
                is_query: true,
                skips_triggers: self.caller.skips_triggers(),
                ..Default::default()
            };
            return Ok((PlannedTransaction::of_data(&view, step, &block.list_lines()), Vec::new()));
        }
        migrations::check_idle(&view)?;
        let state = self.state.clone();
        let caller = self.caller.clone();
        let script = block.clone();
        let statements = &self.script.statements[transaction.statements.clone()];
        let has_data = statements.iter().any(OwnedStatement::has_data);
        let can_run_online = self.can_run_online(transaction);
        run_planner(self.state, self.caller, move || {
            let inputs = migrations::read_inputs(&state, &caller, &view)?;
            let plan = script.plan(&state, &view, &mut stored::read_catalog(&view), inputs)?;
            let built = if can_run_online {
                PlannedTransaction::build_unless_online(&state, &view, &plan.steps)
            } else {
                PlannedTransaction::build(&state, &view, &plan.steps)
            };
            let planned = built
                // A large plan is split into parts, whose results are discarded. Data statements
                // need their results, so a plan that has any is not split.
                .and_then(|it| if has_data { Ok(it) } else { it.split_if_large(&state) })
                .map_err(|problem| script.attribute(problem))?;
            Ok((planned, [plan.summary.notices, builds::list_unenforced(&view)].concat()))
        })
        .await
    }

    /// Plans `block`, and commits it with its audit entry.
    async fn commit_block(
        &self,
        block: &Arc<BlockScript>,
        transaction: &ScriptTransaction,
    ) -> Result<CommittedTransaction, Problem> {
        let (mut planned, notices) = self.plan_block(block, transaction).await?;
        let statements = &self.script.statements[transaction.statements.clone()];
        planned.key.clone_from(&self.key);
        planned.select_results(notices, |line| {
            let (_, position) = block.find_statement(line);
            (!statements[position].is_planned()).then_some(position)
        });
        let defines = block.expands_calls || statements.iter().any(OwnedStatement::is_definition);
        let action = if defines { "sql_defined" } else { "sql_executed" };
        let detail = transaction.audit_detail.clone();
        let entry = with_audit_entry(SystemWrite::new(), self.caller, action, "sql", detail)?;
        let committed = planned.commit(self.state, self.caller, entry).await;
        committed.map_err(|problem| block.attribute(problem))
    }

    /// Commits the definitions of `transaction` online: the catalog changes first, and this then
    /// waits while existing rows are indexed and validated in the background.
    async fn apply_definitions(
        &self,
        transaction: &ScriptTransaction,
        response: &mut SqlScriptResults,
    ) -> Result<(), ScriptFailure> {
        let cancel = CancellationToken::new();
        let committed =
            run_definitions(self.state, self.caller, self.script, transaction, cancel).await?;
        response.revision = response.revision.max(committed.revision);
        response.add_notices(committed.notices);
        Ok(())
    }
}
