//! What the nodes know about themselves: records, past metrics, settings, slow queries, disk use.
//! Each node answers for itself, also without a leader; the one that is asked puts the answers
//! together.

mod advisors;
mod app_metrics;
pub(crate) mod directory_use;
pub(crate) mod disk_use;
mod log_level;
mod log_stream;
mod logs;
mod metric_query;
mod node_settings;
pub(crate) mod persisted_settings;
pub(crate) mod slow_queries;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aerodb_raft::LeaderStages;
use aerodb_telemetry::Telemetry;
use aerodb_telemetry::metrics::{MetricQuery, MetricQueryError, MetricSeries};
use aerodb_telemetry::records::{RecordPage, RecordQuery};
use aerodb_telemetry::stages::LeaderTimes;
use aerodb_telemetry::traces::TracedCommand;
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;

use advisors::unused_indexes::{observe_indexes, watch_indexes};
pub(crate) use app_metrics::APP_METRIC_PREFIX;
use app_metrics::{AppMetricKey, AppMetrics, ValueTime};
use log_level::LogLevelChange;
pub(crate) use metric_query::query_metrics;
use node_settings::NodeSettingsQuestion;
#[cfg(test)]
pub(crate) use node_settings::restore_persisted;

/// The messages of these routes.
const TOPIC: &str = "telemetry";
/// How long a node may search; its answer then has as long to arrive.
pub(super) const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);
/// How long the nodes have for their answers.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(1_800);

/// The routes of this folder.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(logs::list))
        .routes(routes!(log_stream::follow))
        .routes(routes!(log_level::read, log_level::put))
        .routes(routes!(node_settings::read, node_settings::change))
        .routes(routes!(metric_query::query))
        .routes(routes!(app_metrics::record))
        .routes(routes!(slow_queries::list))
        .routes(routes!(advisors::list))
        .routes(routes!(disk_use::read))
}

/// A question to a node, or news for it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum TelemetryMessage {
    Records(RecordQuery),
    Metrics(MetricQuery),
    LogLevel(Option<LogLevelChange>),
    NodeSettings(NodeSettingsQuestion),
    SlowQueries,
    IndexUsage,
    DiskUse,
    /// Another node has a value of this gauge.
    GaugeMoved(AppMetricKey, ValueTime),
}

/// Answers of nodes.
struct NodeAnswers<T> {
    /// By node, this one first.
    answers: Vec<(u64, T)>,
    /// Nodes that gave none in time.
    unanswered: Vec<u64>,
}

/// Has this node answer the others.
pub(crate) fn start(state: &ApiState) {
    app_metrics::start(state);
    slow_queries::start(state);
    tokio::spawn(state.shutdown().clone().run_until_cancelled_owned(watch_indexes(state.clone())));
    trace_commands(state);
    let restoring = node_settings::restore_persisted(state.clone());
    tokio::spawn(state.shutdown().clone().run_until_cancelled_owned(restoring));
    let (state, stopped) = (state.clone(), state.shutdown().clone());
    let mut inbox = state.messages().inbox(TOPIC);
    tokio::spawn(async move {
        while let Some(Some(message)) = stopped.run_until_cancelled(inbox.next()).await {
            // A newer version may ask what this one does not know: it gets no answer.
            let Ok(question) = serde_json::from_slice::<TelemetryMessage>(&message.body) else {
                continue;
            };
            let state = state.clone();
            tokio::spawn(async move {
                if let Ok(answer) = answer(&state, question).await {
                    message.answer(answer);
                }
            });
        }
    });
}

/// Sends spans of what this node does as the leader for requests at others.
fn trace_commands(state: &ApiState) {
    let (traces, leader) = (state.options().telemetry.traces.clone(), state.node_id());
    if !traces.are_sent() {
        return;
    }
    traces.name_node(leader);
    let observe = move |traceparent: &str, stages: LeaderStages| {
        let LeaderStages { queue, decide, commit, .. } = stages;
        if let Ok(parent) = traceparent.parse() {
            let times = LeaderTimes { leader, is_here: true, queue, decide, commit };
            traces.send_command(TracedCommand { parent, times, ended: SystemTime::now() });
        }
    };
    state.handle().observe_commands(Arc::new(observe));
}

/// This node's answer, as JSON.
async fn answer(state: &ApiState, question: TelemetryMessage) -> Result<Vec<u8>, Problem> {
    let telemetry = state.options().telemetry.clone();
    let answer = match question {
        TelemetryMessage::LogLevel(change) => {
            serde_json::to_vec(&log_level::apply(state, change.as_ref()))
        }
        TelemetryMessage::NodeSettings(question) => {
            serde_json::to_vec(&node_settings::apply(state, &question))
        }
        TelemetryMessage::GaugeMoved(gauge, since) => {
            state.service::<AppMetrics>().forget(&gauge, since);
            serde_json::to_vec(&())
        }
        TelemetryMessage::SlowQueries => serde_json::to_vec(&state.slow_queries().all()),
        TelemetryMessage::IndexUsage => {
            serde_json::to_vec(&observe_indexes(state, &*state.local()?))
        }
        TelemetryMessage::DiskUse => {
            let view = state.local()?;
            let answer = panics::spawn_blocking(move || disk_use::of_node(&view));
            serde_json::to_vec(&answer.await.map_err(Problem::from_join_error)??)
        }
        // These read files.
        question => {
            let answer = panics::spawn_blocking(move || look_up(&telemetry, &question));
            answer.await.map_err(Problem::from_join_error)?
        }
    };
    answer.map_err(Problem::internal)
}

fn look_up(telemetry: &Telemetry, question: &TelemetryMessage) -> serde_json::Result<Vec<u8>> {
    match question {
        TelemetryMessage::Records(query) => {
            let found = telemetry.records.search(query).inspect_err(|error| {
                tracing::warn!(%error, "cannot search this node's logs");
            });
            let page: RecordPage = found.unwrap_or_default();
            serde_json::to_vec(&page)
        }
        TelemetryMessage::Metrics(query) => {
            let series: Result<Vec<MetricSeries>, MetricQueryError> =
                telemetry.metrics.query(query);
            serde_json::to_vec(&series)
        }
        // The caller has answered these.
        _ => serde_json::to_vec(&()),
    }
}

/// The nodes of the cluster, this one first; only `node` if it is given.
fn nodes(state: &ApiState, node: Option<u64>) -> Vec<u64> {
    let all = std::iter::once(state.node_id()).chain(state.messages().others());
    all.filter(|id| node.is_none_or(|node| node == *id)).collect()
}

/// Asks each of `nodes` what `question` says for it.
async fn ask<T: DeserializeOwned>(
    state: &ApiState,
    nodes: &[u64],
    question: impl Fn(u64) -> TelemetryMessage,
) -> Result<NodeAnswers<T>, Problem> {
    let messages = state.messages();
    let asking = nodes.iter().map(|&node| {
        let (question, messages) = (question(node), messages.clone());
        async move {
            if node == state.node_id() {
                return (node, answer(state, question).await.ok());
            }
            let Ok(body) = serde_json::to_vec(&question) else { return (node, None) };
            let answer = messages.ask(node, TOPIC, body, ANSWER_TIME_MAX).await;
            (node, answer.ok().map(|answer| answer.to_vec()))
        }
    });
    let mut all = NodeAnswers { answers: Vec::new(), unanswered: Vec::new() };
    for (node, answer) in join_all(asking).await {
        match answer.and_then(|answer| serde_json::from_slice(&answer).ok()) {
            Some(answer) => all.answers.push((node, answer)),
            None => all.unanswered.push(node),
        }
    }
    Ok(all)
}
