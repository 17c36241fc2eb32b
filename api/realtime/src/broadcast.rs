//! Broadcasts over HTTP, for callers that have not joined the channel.

use aerodb_engine::json::has_more_items;
use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use bytes::Bytes;
use http::request::Parts;
use http::{StatusCode, header};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::frame::wants_to_persist;
use super::hub::{
    ChannelHub, ChannelId, MessagePayload, PAYLOAD_BYTES_MAX, REQUEST_BYTES_MAX,
    REQUEST_MESSAGES_MAX,
};
use super::join;
use super::rights::{ChannelRights, MessageKind};
use aerodb_api_core::caller::{Caller, secret};
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::{self, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;

/// Messages to send.
#[derive(Deserialize, ToSchema)]
pub(super) struct BroadcastRequest {
    messages: Vec<BroadcastMessage>,
}

/// A message to a channel.
#[derive(Deserialize, ToSchema)]
struct BroadcastMessage {
    /// The channel name.
    topic: String,
    event: String,
    /// Any JSON value.
    #[schema(value_type = Object)]
    payload: Option<Box<RawValue>>,
    /// Whether the channel is private.
    #[serde(default)]
    private: bool,
    /// If true, the whole request is rejected unless this message's topic is persistent.
    #[serde(default)]
    #[schema(value_type = bool)]
    persist: Value,
}

/// Broadcasts messages to channels. Returns `202` once the messages have been forwarded to all
/// reachable nodes.
#[utoipa::path(
    post, path = "/realtime/v1/api/broadcast", tag = "realtime", operation_id = "broadcastMessages",
    request_body = BroadcastRequest, security((), ("bearer" = ["user"])),
    responses((status = 202, description = "The messages were sent"), ProblemResponses)
)]
pub(super) async fn messages(
    State(state): State<ApiState>,
    Extension(hub): Extension<ChannelHub>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let caller = identify_sender(&state, caller, &parts).await?;
    let body = body::read_body(&state, &parts.headers, body, REQUEST_BYTES_MAX).await?;
    if has_more_items(&body.bytes, Some("messages"), REQUEST_MESSAGES_MAX) {
        let detail = format!(
            "a request can contain at most {REQUEST_MESSAGES_MAX} messages: split them across \
             several requests"
        );
        return Err(Problem::new(Code::BodyTooLarge, detail));
    }
    // serde would also deserialize the struct from an array.
    if body.bytes.trim_ascii_start().starts_with(b"[") {
        return Err(Problem::new(
            Code::InvalidJson,
            "the request body must be a JSON object with a `messages` array",
        ));
    }
    let BroadcastRequest { messages } = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidJson, error.to_string()))?;
    let mut allowed = Vec::with_capacity(messages.len());
    for BroadcastMessage { topic, event, payload, private, persist } in messages {
        let channel = ChannelId { topic, private };
        check_can_send(&state, &caller, &channel, &event).await?;
        if wants_to_persist(&persist) && !hub.is_persistent(&channel) {
            return Err(not_kept(&channel.topic));
        }
        allowed.push((channel, event, payload.map_or_else(|| Bytes::from_static(b"{}"), text)));
    }
    for (channel, event, payload) in allowed {
        hub.broadcast(&channel, &event, MessagePayload::Json(payload)).await?;
    }
    Ok(accepted_response())
}

/// Broadcasts a message to a channel. The request body is the payload, as JSON or
/// `application/octet-stream`.
#[utoipa::path(
    post, path = "/realtime/v1/api/broadcast/{topic}/events/{event}", tag = "realtime",
    operation_id = "broadcastMessage", request_body = Object, security((), ("bearer" = ["user"])),
    params(
        ("topic" = String, Path, description = "The channel name"),
        ("event" = String, Path, description = "The event name"),
        ("private" = Option<bool>, Query, description = "Whether the channel is private"),
        ("persist" = Option<bool>, Query, description = "If true, the message is rejected unless its topic is persistent"),
    ),
    responses((status = 202, description = "The message was sent"), ProblemResponses)
)]
pub(super) async fn event(
    State(state): State<ApiState>,
    Extension(hub): Extension<ChannelHub>,
    caller: Caller,
    Path((topic, event)): Path<(String, String)>,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let private = params.take_bool("private")?.unwrap_or(false);
    let persists =
        params.take_bool("persist")?.unwrap_or(false) || params.take("persist[ttl]").is_some();
    let channel = ChannelId { topic, private };
    let caller = identify_sender(&state, caller, &parts).await?;
    check_can_send(&state, &caller, &channel, &event).await?;
    if persists && !hub.is_persistent(&channel) {
        return Err(not_kept(&channel.topic));
    }
    let body = body::read_body(&state, &parts.headers, body, PAYLOAD_BYTES_MAX).await?;
    let content_type =
        parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let payload = match content_type
        .is_some_and(|kind| kind.starts_with("application/octet-stream"))
    {
        true => MessagePayload::Binary(body.bytes),
        false => {
            let payload = serde_json::from_slice::<Box<RawValue>>(&body.bytes);
            let refused = |error| {
                Problem::new(Code::InvalidJson, format!("the payload is not valid JSON: {error}"))
            };
            MessagePayload::Json(text(payload.map_err(refused)?))
        }
    };
    hub.broadcast(&channel, &event, payload).await?;
    Ok(accepted_response())
}

/// Identifies the sender. Some clients reuse their WebSocket query parameters, so `apikey` is
/// accepted from the URL if no header has a credential.
async fn identify_sender(
    state: &ApiState,
    caller: Caller,
    parts: &Parts,
) -> Result<Caller, Problem> {
    if !caller.is_anonymous() || secret(&parts.headers)?.is_some() {
        return Ok(caller);
    }
    let params = params::pairs(parts.uri.query())?.into_iter();
    let mut keys = params.filter(|(name, value)| name == "apikey" && !value.is_empty());
    match keys.next() {
        Some((_, key)) => join::caller(state, Some(&key)).await,
        None => Ok(caller),
    }
}

/// Checks that the caller can send this message.
async fn check_can_send(
    state: &ApiState,
    caller: &Caller,
    channel: &ChannelId,
    event: &str,
) -> Result<(), Problem> {
    ChannelRights::of(state, caller, channel).await?.check(
        channel,
        Some(event),
        MessageKind::Broadcast,
    )
}

/// The error for a message that requests persistence on a non-persistent topic.
pub(super) fn not_kept(topic: &str) -> Problem {
    Problem::new(Code::BadRequest, format!("topic {topic:?} is not persistent"))
        .advising("make the topic persistent: PUT /admin/realtime/topics/{topic}")
}

fn text(payload: Box<RawValue>) -> Bytes {
    String::from(Box::<str>::from(payload)).into()
}

fn accepted_response() -> Response {
    let mut answer = Response::default();
    *answer.status_mut() = StatusCode::ACCEPTED;
    answer
}
