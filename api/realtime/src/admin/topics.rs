//! `/admin/realtime/topics`: configures persistent topics.

use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;
use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::hub::{ChannelHub, TOPICS, TOPICS_MAX};
use aerodb_api_core::access::SystemDocuments;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::{ListPage, ProblemResponses};
use aerodb_api_http::response::{ReadRevision, json, page};

const BODY_BYTES_MAX: usize = 4 << 10;
/// A year.
const KEEP_SECONDS_MAX: u64 = 366 * 86_400;

/// The retention settings of a persistent topic.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TopicSettings {
    /// How long messages are retained for replay, in seconds.
    pub(crate) keep_seconds: u64,
}

impl TopicSettings {
    /// Rejects a retention period that is out of range.
    pub(crate) fn check(&self) -> Result<(), Problem> {
        if (1..=KEEP_SECONDS_MAX).contains(&self.keep_seconds) {
            return Ok(());
        }
        let detail = format!("invalid keep_seconds: expected 1 to {KEEP_SECONDS_MAX}");
        Err(Problem::new(Code::InvalidParameter, detail)
            .with_mistake("/keep_seconds", "out of range"))
    }
}

/// Lists persistent topics. `id` is the topic name.
#[utoipa::path(
    get, path = "/admin/realtime/topics", tag = "admin", operation_id = "listTopics",
    responses((status = 200, body = ListPage), ProblemResponses)
)]
pub(crate) async fn list(State(state): State<ApiState>, _: NoQuery) -> Result<Response, Problem> {
    let found =
        SystemDocuments::fresh(&state, &TOPICS).await?.list(ListQuery::of(TOPICS_MAX)).await?;
    let body = page(&found.items, None, None, found.revision);
    Ok(ReadRevision::revision(found.revision).add_to(json(StatusCode::OK, body)))
}

/// Makes a topic persistent, so that its messages are committed and replicated to every node. A
/// name that ends in `*` matches all topics with that prefix.
#[utoipa::path(
    put, path = "/admin/realtime/topics/{topic}", tag = "admin", operation_id = "saveTopic",
    request_body = TopicSettings, params(("topic" = String, Path, description = "The channel name, or a prefix followed by `*`")),
    responses((status = 204, description = "The topic is persistent"), ProblemResponses)
)]
pub(crate) async fn put(
    State(state): State<ApiState>,
    Extension(hub): Extension<ChannelHub>,
    caller: Caller,
    Path(topic): Path<String>,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let settings: TopicSettings = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidJson, error.to_string()))?;
    settings.check()?;
    aerodb_engine::prepare::check_id(&topic)?;
    let documents = SystemDocuments::fresh(&state, &TOPICS).await?;
    let is_new = documents.get::<Value>(&topic)?.is_none();
    if is_new && documents.list(ListQuery::of(TOPICS_MAX)).await?.items.len() >= TOPICS_MAX {
        let detail = format!(
            "the limit of {TOPICS_MAX} persistent topics has been reached: use a name that ends \
             in `*` to match several topics"
        );
        return Err(Problem::new(Code::Conflict, detail));
    }
    let write_topic = SystemWrite::new().put(&TOPICS, &topic, &settings)?;
    let write_topic = with_audit_entry(
        write_topic,
        &caller,
        "topic_changed",
        &topic,
        serde_json::json!(settings),
    )?;
    write(&state, &hub, &caller, write_topic).await
}

/// Turns off persistence for a topic. Stored messages are deleted when their retention period ends.
#[utoipa::path(
    delete, path = "/admin/realtime/topics/{topic}", tag = "admin", operation_id = "deleteTopic",
    params(("topic" = String, Path, description = "The topic name, exactly as it was saved")),
    responses((status = 204, description = "The topic is no longer persistent"), ProblemResponses)
)]
pub(crate) async fn delete(
    State(state): State<ApiState>,
    Extension(hub): Extension<ChannelHub>,
    caller: Caller,
    Path(topic): Path<String>,
) -> Result<Response, Problem> {
    let delete_topic = SystemWrite::new().delete(&TOPICS, &topic)?;
    let delete_topic =
        with_audit_entry(delete_topic, &caller, "topic_deleted", &topic, Value::Null)?;
    write(&state, &hub, &caller, delete_topic).await
}

async fn write(
    state: &ApiState,
    hub: &ChannelHub,
    caller: &Caller,
    write: SystemWrite,
) -> Result<Response, Problem> {
    let outcome = state.write_as_service(write, Some(caller)).await?;
    hub.know_topics(outcome.revision).await;
    let mut answer = Response::new(Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(ReadRevision::revision(outcome.revision).add_to(answer))
}
