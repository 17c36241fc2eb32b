//! The recent calls and the output of a function, from all nodes.

use aerodb_raft::ReadConsistency;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::activity::{Invocation, LogLine};
use super::node::{FunctionQuery, ask_everywhere};
use super::record::{function_in, function_not_found};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const ITEMS: u64 = 100;
const ITEMS_MAX: u64 = 1_000;

/// Log lines, oldest first.
#[derive(Serialize, ToSchema)]
#[schema(as = FunctionLines)]
pub(crate) struct LogLines {
    items: Vec<LogLine>,
    /// Nodes that did not respond. Their log lines are not included.
    unanswered: Vec<u64>,
}

/// Invocations, oldest first.
#[derive(Serialize, ToSchema)]
#[schema(as = FunctionInvocations)]
pub(crate) struct InvocationList {
    pub(super) items: Vec<Invocation>,
    /// Nodes that did not respond. Their invocations are not included.
    pub(super) unanswered: Vec<u64>,
}

/// The parameters of a request.
struct LogQuery {
    since: String,
    request_id: Option<String>,
    limit: usize,
}

async fn asked(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    query: Option<&str>,
) -> Result<LogQuery, Problem> {
    let mut params = QueryParams::parse(query)?;
    let since = match params.take("since") {
        None => String::new(),
        Some(text) => {
            let time: jiff::Timestamp = text.parse().map_err(|_| {
                Problem::parameter(
                    "since",
                    "expected an RFC 3339 timestamp such as 2026-12-20T12:00:00Z",
                )
            })?;
            aerodb_engine::rfc3339(u64::try_from(time.as_millisecond()).unwrap_or(0))
        }
    };
    let limit = params.take_number("limit", 1, ITEMS_MAX)?.unwrap_or(ITEMS);
    let asked = LogQuery {
        since,
        request_id: params.take("request_id"),
        limit: usize::try_from(limit).unwrap_or(1),
    };
    params.finish()?;
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    function_in(&view, name)?.ok_or_else(|| function_not_found(name))?;
    Ok(asked)
}

/// The last of `items` in the order of their times.
pub(super) fn newest<T>(mut items: Vec<T>, limit: usize, time: impl Fn(&T) -> &str) -> Vec<T> {
    items.sort_by(|one, other| time(one).cmp(time(other)));
    items.drain(..items.len().saturating_sub(limit));
    items
}

/// Lists a function's recent log lines. Nodes keep them in memory.
#[utoipa::path(
    get, path = "/admin/functions/{name}/logs", tag = "functions", operation_id = "readFunctionLogs",
    params(
        ("name" = String, Path, description = "The function name"),
        ("since" = Option<String>, Query, description = "Only lines written after this time (RFC 3339)"),
        ("request_id" = Option<String>, Query, description = "Only lines from this invocation"),
        ("limit" = Option<u64>, Query, description = "Maximum number of results (default 100, maximum 1000)"),
    ),
    responses((status = 200, body = LogLines), ProblemResponses)
)]
pub(crate) async fn lines(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let LogQuery { since, request_id, limit } =
        asked(&state, &caller, &name, request.uri().query()).await?;
    let question = FunctionQuery::Lines { function: name, since, request_id, limit };
    let (answers, unanswered) = ask_everywhere(&state, question).await?;
    let items =
        newest(answers.into_iter().flat_map(|answer| answer.lines).collect(), limit, |line| {
            &line.time
        });
    serialized(StatusCode::OK, &LogLines { items, unanswered })
}

/// Lists a function's recent invocations with their results and resource use. Nodes keep them in
/// memory.
#[utoipa::path(
    get, path = "/admin/functions/{name}/invocations", tag = "functions", operation_id = "listFunctionInvocations",
    params(
        ("name" = String, Path, description = "The function name"),
        ("since" = Option<String>, Query, description = "Only invocations that started after this time (RFC 3339)"),
        ("limit" = Option<u64>, Query, description = "Maximum number of results (default 100, maximum 1000)"),
    ),
    responses((status = 200, body = InvocationList), ProblemResponses)
)]
pub(crate) async fn invocations(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let LogQuery { since, limit, .. } =
        asked(&state, &caller, &name, request.uri().query()).await?;
    let (answers, unanswered) =
        ask_everywhere(&state, FunctionQuery::Invocations { function: name, since, limit }).await?;
    let items =
        newest(answers.into_iter().flat_map(|answer| answer.invocations).collect(), limit, |one| {
            &one.time
        });
    serialized(StatusCode::OK, &InvocationList { items, unanswered })
}
