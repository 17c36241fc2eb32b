//! `POST /admin/sql`. A script is divided into transactions ([`grouping`]) and checked as a whole
//! ([`check`]). Its [`transactions`] then run on one session.

mod check;
mod failures;
mod grouping;
mod inspection;
mod parameters;
pub(crate) mod partition_conversion;
mod replay;
mod responses;
mod transactions;

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use aerodb_api_session::ScriptAccess;
use aerodb_engine::StateView;
use aerodb_engine::sql::SqlInspection;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use futures::FutureExt;
use http::StatusCode;
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::base::planner_threads::{reserve_parsing, run_planner};
use check::CheckedScript;
use replay::KeyedScript;
use responses::{ScriptOutput, SqlScriptResults};
use transactions::ScriptRequest;

/// The maximum size of a request body.
const BODY_BYTES_MAX: usize = 1 << 20;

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
pub(crate) async fn run(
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
        Some(keyed) => keyed.run_once(&state, &caller, running).boxed().await?,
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
    let is_read_only = read_only || as_user.is_some();
    let access = if is_read_only { ScriptAccess::ReadOnly } else { ScriptAccess::ReadWrite };
    let planning = state.clone();
    let author = caller.clone();
    let checked_view = view.clone();
    let check = move || {
        let view = checked_view;
        let _memory = reserve_parsing(&planning, &author, &sql)
            .map_err(|problem| problem.with_sql_member("committed_statements", 0))?;
        let assumed = as_user.map(|name| inspection::resolve_user(&view, &name)).transpose()?;
        let explain = assumed.as_ref().and_then(|_| inspection::strip_explain(&mut sql));
        let (mut script, notices) = CheckedScript::check(&sql, access, &planning, &author, &view)?;
        if explain.is_some() {
            script.statements[0].command = inspection::EXPLAIN.to_owned();
        }
        let parameters = parameters::convert_parameters(&params, &script, &view)?;
        let inspection = SqlInspection { assumed, explain, ..SqlInspection::default() };
        Ok((Arc::new(script), parameters, notices, inspection))
    };
    let (script, parameters, notices, inspection) = run_planner(&state, &caller, check).await?;
    if key.is_some() && !script.accepts_key() {
        return Err(Problem::header(
            "Idempotency-Key",
            "supported only for a script that is one transaction of data statements or one BEGIN \
             block; omit it, or enclose the script in BEGIN and COMMIT",
        ));
    }
    let mut output = ScriptOutput::new(script.statements.len(), view.revision());
    output.notices = script.list_lock_warnings();
    let request =
        ScriptRequest { state: &state, caller: &caller, script: &script, parameters, key };
    if dry_run {
        output.notices.extend(notices);
    } else if inspection.is_active() {
        drop(view);
        request.run_as_user(&inspection, &mut output).boxed().await?;
    } else {
        request.run(view, access, &mut output).boxed().await?;
    }
    state.front().budgets().reserve_response(output.count_bytes()).await?;
    output.into_response(&script.statements)
}
