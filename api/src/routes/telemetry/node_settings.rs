//! `/admin/nodes/{node}/settings`: what a node runs with, and changes at runtime.

use std::collections::BTreeMap;
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use aerodb_telemetry::records::{FieldValue, Record, RecordLevel};
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::log_level::{self, LogLevelChange};
use super::persisted_settings::PersistedSettings;
use super::{ANSWER_TIME_MAX, TOPIC, TelemetryMessage, nodes};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::request::path::NodePath;
use aerodb_api_core::state::{ApiState, NodeSetting, SettingSource};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// The setting that `/admin/log-level` changes, too.
const LOG: &str = "log";
const BODY_BYTES: &str = "body_bytes_max";
const BODY_BYTES_MAX: usize = 4 << 10;
/// How long an answer waits for its audit entry: without a leader there is none.
const AUDIT_TIME_MAX: Duration = Duration::from_millis(150);

/// The settings of a node.
#[derive(Serialize, ToSchema)]
pub(crate) struct NodeSettingList {
    node: u64,
    /// The settings, in the same order as in `aerodb server --help`.
    settings: Vec<NodeSetting>,
}

/// New values keyed by setting name, as strings or numbers. Null restores the startup value.
#[derive(Deserialize, ToSchema)]
pub(crate) struct NodeSettingChanges(BTreeMap<String, Value>);

/// What a node is asked: its settings, once these changes are made.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NodeSettingsQuestion {
    changes: BTreeMap<String, Option<String>>,
    /// The id of the caller, for the records.
    caller: String,
    /// Whether the changes will be persisted. Null then restores the configured value instead of
    /// the persisted one.
    #[serde(default)]
    persists: bool,
}

/// A change that a node refuses.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RefusedSetting {
    name: String,
    why: String,
}

/// A node's answer.
pub(super) type NodeSettingsAnswer = Result<Vec<NodeSetting>, RefusedSetting>;

/// Makes all changes on this node or none, and says what it runs with.
pub(super) fn apply(state: &ApiState, question: &NodeSettingsQuestion) -> NodeSettingsAnswer {
    // Settings can be read and changed even if this node's state is unreadable.
    let persisted = read_persisted(state).unwrap_or_default();
    let mut limits = Vec::new();
    for (name, text) in &question.changes {
        let refused = |why: String| RefusedSetting { name: name.clone(), why };
        let text = text.as_ref().or(persisted.values.get(name).filter(|_| !question.persists));
        let limit = parse(state, name, text.map(String::as_str)).map_err(refused)?;
        limits.extend(limit.map(|value| (name, value, text.is_none())));
    }
    if let Some(level) = question.changes.get(LOG) {
        let change = LogLevelChange::for_usual_time(level.clone());
        log_level::apply(state, Some(&change))
            .map_err(|why| RefusedSetting { name: LOG.to_owned(), why })?;
        record(state, question, LOG, None);
    }
    for (name, value, is_restored) in limits {
        match is_restored {
            true => state.live_limits().restore(name, value),
            false => state.live_limits().change(name, value),
        }
        record(state, question, name, Some(value));
    }
    let mut settings = in_force(state);
    persisted.mark_sources(&mut settings);
    Ok(settings)
}

fn read_persisted(state: &ApiState) -> Result<PersistedSettings, Problem> {
    PersistedSettings::read(&*state.local()?, state.node_id())
}

/// Applies this node's persisted settings once it has caught up after its start.
pub(crate) async fn restore_persisted(state: ApiState) {
    state.handle().wait_recovered().await;
    let persisted = read_persisted(&state).unwrap_or_else(|problem| {
        tracing::error!(detail = problem.detail(), "cannot read the persisted node settings");
        PersistedSettings::default()
    });
    // A change since the start takes precedence.
    let changed = state.live_limits().changed();
    for (name, text) in persisted.values.iter().filter(|(name, _)| !changed.contains_key(*name)) {
        match parse(&state, name, Some(text.as_str())) {
            Ok(Some(value)) => state.live_limits().change(name, value),
            Ok(None) => {}
            Err(why) => tracing::warn!("ignoring the persisted setting {name}: {why}"),
        }
    }
}

/// The value of a bound that can change, or why it cannot be changed to `text`. The log level has a
/// parser of its own.
fn parse(state: &ApiState, name: &str, text: Option<&str>) -> Result<Option<u64>, String> {
    let settings = &state.options().node_settings;
    let setting = settings.at_start().iter().find(|setting| setting.name == name);
    let setting =
        setting.ok_or("unknown setting; send a `GET` request to this path to list the settings")?;
    if !is_changeable(state, name) {
        let ways = [setting.flag.as_deref(), setting.variable.as_deref()];
        let ways = ways.into_iter().flatten().collect::<Vec<_>>().join(" or ");
        return Err(format!("cannot be changed at runtime; set {ways} and restart the node"));
    }
    if name == LOG {
        return Ok(None);
    }
    let text = text.or(setting.value.as_deref()).unwrap_or_default();
    let value = settings.parse_limit(name, text)?;
    // It holds for this route, too: a smaller one could not be taken back.
    if name == BODY_BYTES && value < BODY_BYTES_MAX as u64 {
        return Err(format!("must be at least {BODY_BYTES_MAX} when changed at runtime"));
    }
    Ok(Some(value))
}

fn is_changeable(state: &ApiState, name: &str) -> bool {
    name == LOG || state.live_limits().has(name)
}

/// The settings at the start, with what has changed since.
fn in_force(state: &ApiState) -> Vec<NodeSetting> {
    let changed = state.live_limits().changed();
    let log = state.options().telemetry.log_level.status();
    let mut settings = state.options().node_settings.at_start().to_vec();
    for setting in &mut settings {
        setting.is_changeable = is_changeable(state, &setting.name);
        if let Some(value) = changed.get(&setting.name) {
            setting.value = Some(value.to_string());
            setting.source = SettingSource::Changed;
        }
        if setting.name == LOG && log.until_ms.is_some() {
            setting.value = Some(log.level.clone());
            setting.source = SettingSource::Changed;
            setting.until_ms = log.until_ms;
        }
    }
    settings
}

/// Records the change on this node, where it is found also without a leader.
fn record(state: &ApiState, question: &NodeSettingsQuestion, name: &str, value: Option<u64>) {
    let text = "Setting changed";
    let record = Record::new(RecordLevel::Info, "setting_changed", text)
        .with("setting", FieldValue::name_of(name))
        .by(Some(question.caller.as_str().into()));
    state.options().telemetry.records.write(match value {
        Some(value) => record.with("value", value),
        None => record,
    });
}

/// Returns a node's settings and the source of each value.
///
/// Secrets are never returned.
#[utoipa::path(
    get, path = "/admin/nodes/{node}/settings", tag = "operations", operation_id = "readNodeSettings",
    params(NodePath),
    responses((status = 200, body = NodeSettingList), ProblemResponses)
)]
pub(crate) async fn read(
    State(state): State<ApiState>,
    _caller: Caller,
    NodePath(node): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let settings = ask_node(&state, node, NodeSettingsQuestion::default()).await?;
    serialized(StatusCode::OK, &NodeSettingList { node, settings })
}

/// Changes a node's settings at runtime.
///
/// The changes are applied atomically and last until the node restarts, unless they are persisted.
/// `log` reverts after 10 minutes.
#[utoipa::path(
    patch, path = "/admin/nodes/{node}/settings", tag = "operations", operation_id = "changeNodeSettings",
    params(NodePath, ("persist" = Option<bool>, Query, description = "If `true`, the changes survive restarts, and null removes a persisted value")),
    request_body = NodeSettingChanges,
    responses((status = 200, body = NodeSettingList), ProblemResponses)
)]
pub(crate) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(node): NodePath,
    mut params: QueryParams,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let persists = params.take_bool("persist")?.unwrap_or(false);
    params.finish()?;
    let NodeSettingChanges(changes) = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidParameter, error.to_string()))?;
    let changes = changes.into_iter().map(|(name, value)| {
        let text = match value {
            Value::Null => None,
            Value::String(text) => Some(text),
            Value::Number(number) => Some(number.to_string()),
            _ => {
                return Err(Problem::parameter(
                    &format!("/{name}"),
                    "expected a string, a number or null",
                ));
            }
        };
        Ok((name, text))
    });
    let changes = changes.collect::<Result<BTreeMap<_, _>, _>>()?;
    let question =
        NodeSettingsQuestion { changes: changes.clone(), caller: caller.id().to_owned(), persists };
    if persists && !changes.is_empty() {
        let settings = change_and_persist(&state, &caller, node, question).await?;
        return serialized(StatusCode::OK, &NodeSettingList { node, settings });
    }
    let settings = ask_node(&state, node, question).await?;
    if !changes.is_empty() {
        audit(&state, &caller, node, json!(changes)).await?;
    }
    serialized(StatusCode::OK, &NodeSettingList { node, settings })
}

/// Has `node` validate and apply the changes, and then stores them. This needs a leader.
async fn change_and_persist(
    state: &ApiState,
    caller: &Caller,
    node: u64,
    question: NodeSettingsQuestion,
) -> Result<Vec<NodeSetting>, Problem> {
    let changes = question.changes.clone();
    if changes.contains_key(LOG) {
        let reason = "cannot be persisted; set `log` in the node's configuration";
        return Err(Problem::parameter("/log", reason));
    }
    let (mut persisted, revision) = {
        let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
        (PersistedSettings::read(&view, node)?, view.revision())
    };
    let mut settings = ask_node(state, node, question).await?;
    for name in changes.keys() {
        persisted.update(name, &settings);
    }
    let (write, target) = (persisted.write(node, revision)?, format!("node {node}"));
    let write =
        with_audit_entry(write, caller, "node_settings_persisted", &target, json!(changes))?;
    state.write_as_service(write, Some(caller)).await.map_err(|problem| {
        problem.advising("the change is in effect but may not be persisted; repeat the request")
    })?;
    persisted.mark_sources(&mut settings);
    Ok(settings)
}

/// Writes the audit entry of changes that are made. They hold without one, too: they are needed
/// most when the log stands still.
async fn audit(
    state: &ApiState,
    caller: &Caller,
    node: u64,
    changes: Value,
) -> Result<(), Problem> {
    let (target, action) = (format!("node {node}"), "node_settings_changed");
    let write = with_audit_entry(SystemWrite::new(), caller, action, &target, changes)?;
    let (state, caller) = (state.clone(), caller.clone());
    let writing = panics::spawn(async move {
        if let Err(problem) = state.write_as_service(write, Some(&caller)).await {
            let code = problem.code().name();
            tracing::warn!(
                code,
                "cannot write the audit entry for a settings change; the change is recorded only \
                 in the node's logs"
            );
        }
    });
    // It goes on behind the answer.
    let _ = tokio::time::timeout(AUDIT_TIME_MAX, writing).await;
    Ok(())
}

/// The settings of `node`, once it has made the changes of `question`.
async fn ask_node(
    state: &ApiState,
    node: u64,
    question: NodeSettingsQuestion,
) -> Result<Vec<NodeSetting>, Problem> {
    let mut known = nodes(state, None);
    if !known.contains(&node) {
        known.sort_unstable();
        let known = known.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
        let detail = format!("node {node} is not a member of the cluster; the members are {known}");
        return Err(Problem::new(Code::NodeNotFound, detail));
    }
    let answer: NodeSettingsAnswer = if node == state.node_id() {
        apply(state, &question)
    } else {
        let question = TelemetryMessage::NodeSettings(question);
        let question = serde_json::to_vec(&question).map_err(Problem::internal)?;
        let asked = state.messages().ask(node, TOPIC, question, ANSWER_TIME_MAX).await;
        let response = asked.map_err(|error| {
            let advice = "check that the node is running, or send the request to it directly";
            Problem::new(Code::NodeUnanswered, format!("{error}; {advice}"))
        })?;
        serde_json::from_slice(&response).map_err(Problem::internal)?
    };
    answer.map_err(|RefusedSetting { name, why }| Problem::parameter(&format!("/{name}"), why))
}
