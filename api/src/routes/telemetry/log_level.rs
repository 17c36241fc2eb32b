//! `/admin/log-level`: more log lines for a while, on one node or all.

use std::time::Duration;

use aerodb_telemetry::LogLevelStatus;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use super::{NodeAnswers, TelemetryMessage, ask, nodes};
use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::clock::now_ms;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const MINUTES: u64 = 10;
const MINUTES_MAX: u64 = 24 * 60;
const BODY_BYTES_MAX: usize = 4 << 10;

/// A temporary log level change.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogLevelChange {
    /// `error`, `warn`, `info` or `debug`, or per-module levels such as `info,aerodb_raft=debug`.
    /// Null restores the configured level immediately.
    level: Option<String>,
    /// The number of minutes until the configured level is restored. Defaults to 10; the maximum is
    /// one day.
    #[serde(default)]
    minutes: Option<u64>,
    /// The node to change. Defaults to all nodes.
    #[serde(default)]
    node: Option<u64>,
}

impl LogLevelChange {
    /// Another level for the usual time; none returns to the usual level.
    pub(super) fn for_usual_time(level: Option<String>) -> Self {
        Self { level, minutes: None, node: None }
    }
}

/// The log levels of all nodes.
#[derive(Serialize, ToSchema)]
pub(crate) struct LogLevels {
    nodes: Vec<NodeLogLevel>,
    /// Nodes that did not respond.
    unanswered: Vec<u64>,
}

/// The log level of a node.
#[derive(Serialize, ToSchema)]
pub(crate) struct NodeLogLevel {
    node: u64,
    #[serde(flatten)]
    status: LogLevelStatus,
}

/// A node's answer: its level, or why the change cannot be made.
pub(super) type LogLevelAnswer = Result<LogLevelStatus, String>;

/// Makes the change on this node, if there is one.
pub(super) fn apply(state: &ApiState, change: Option<&LogLevelChange>) -> LogLevelAnswer {
    let control = state.options().telemetry.log_level.clone();
    match change {
        None => {}
        Some(LogLevelChange { level: None, .. }) => control.restore(None),
        Some(LogLevelChange { level: Some(level), minutes, .. }) => {
            let time = Duration::from_secs(60 * minutes.unwrap_or(MINUTES));
            let until_ms = now_ms() + time.as_millis() as u64;
            let number = control.override_level(level, until_ms)?;
            let control = control.clone();
            tokio::spawn(async move {
                tokio::time::sleep(time).await;
                control.restore(Some(number));
            });
        }
    }
    Ok(control.status())
}

/// Returns the log level of each node.
#[utoipa::path(
    get, path = "/admin/log-level", tag = "operations", operation_id = "readLogLevel",
    responses((status = 200, body = LogLevels), ProblemResponses)
)]
pub(crate) async fn read(
    State(state): State<ApiState>,
    _caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let nodes = nodes(&state, None);
    shown(ask(&state, &nodes, |_| TelemetryMessage::LogLevel(None)).await?)
}

/// Temporarily changes the log level of one node or all nodes.
#[utoipa::path(
    put, path = "/admin/log-level", tag = "operations", operation_id = "putLogLevel",
    request_body = LogLevelChange, responses((status = 200, body = LogLevels), ProblemResponses)
)]
pub(crate) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(change): JsonBody<LogLevelChange, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    if change.minutes.is_some_and(|minutes| !(1..=MINUTES_MAX).contains(&minutes)) {
        let detail = format!("minutes: expected 1 to {MINUTES_MAX}");
        return Err(Problem::new(Code::InvalidParameter, detail));
    }
    let nodes = nodes(&state, change.node);
    if let (true, Some(node)) = (nodes.is_empty(), change.node) {
        return Err(Problem::new(
            Code::NodeNotFound,
            format!("node {node} is not a member of the cluster"),
        ));
    }
    let answer =
        shown(ask(&state, &nodes, |_| TelemetryMessage::LogLevel(Some(change.clone()))).await?)?;
    // Without a leader the answer does not wait for the entry.
    panics::spawn(async move {
        let target = change.node.map_or_else(|| "all nodes".to_owned(), |node| node.to_string());
        record_action(&state, &caller, "log_level_changed", &target, json!(change)).await;
    });
    Ok(answer)
}

fn shown(found: NodeAnswers<LogLevelAnswer>) -> Result<Response, Problem> {
    let mut nodes = Vec::new();
    for (node, answer) in found.answers {
        let status = answer.map_err(|why| {
            Problem::new(Code::InvalidParameter, format!("level: rejected by node {node}: {why}"))
        })?;
        nodes.push(NodeLogLevel { node, status });
    }
    serialized(StatusCode::OK, &LogLevels { nodes, unanswered: found.unanswered })
}
