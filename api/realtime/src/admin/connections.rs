//! `/admin/realtime/connections` and `…/subscriptions`: the clients of all nodes.

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::{StatusCode, Uri};
use serde_json::{Value, json};

use super::{ITEMS, ITEMS_MAX};
use crate::hub::{ChannelHub, ConnectionAction, DirectMessage, OperatorQuery, PAYLOAD_BYTES_MAX};
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Lists client connections with their users and database change subscriptions. `unanswered` lists
/// the nodes that did not respond.
#[utoipa::path(
    get, path = "/admin/realtime/connections", tag = "admin", operation_id = "listConnections",
    params(
        ("user" = Option<String>, Query, description = "Filter by user: a comma-separated list of user IDs"),
        ("topic" = Option<String>, Query, description = "Filter by the name of a joined channel"),
        ("limit" = Option<u64>, Query, description = "The maximum number of items to return, 1 to 1000 (default 100)"),
    ),
    responses((status = 200, description = "The `items`, their total `count`, and the nodes that did not respond (`unanswered`)", body = Object), ProblemResponses)
)]
pub(crate) async fn list(
    Extension(hub): Extension<ChannelHub>,
    uri: Uri,
) -> Result<Response, Problem> {
    let (connections, unanswered, limit) = list_connections(&hub, uri.query()).await?;
    build_list_response(connections, &unanswered, limit)
}

/// Lists subscriptions to database changes, with one item per connection and channel.
#[utoipa::path(
    get, path = "/admin/realtime/subscriptions", tag = "admin", operation_id = "listSubscriptions",
    params(
        ("user" = Option<String>, Query, description = "Filter by user: a comma-separated list of user IDs"),
        ("topic" = Option<String>, Query, description = "Filter by the name of a joined channel"),
        ("limit" = Option<u64>, Query, description = "The maximum number of items to return, 1 to 1000 (default 100)"),
    ),
    responses((status = 200, description = "The `items`, their total `count`, and the nodes that did not respond (`unanswered`)", body = Object), ProblemResponses)
)]
pub(crate) async fn subscriptions(
    Extension(hub): Extension<ChannelHub>,
    uri: Uri,
) -> Result<Response, Problem> {
    let (connections, unanswered, limit) = list_connections(&hub, uri.query()).await?;
    let mut subscriptions = Vec::new();
    for connection in connections {
        for channel in connection["channels"].as_array().into_iter().flatten() {
            if channel["changes"].as_array().is_none_or(Vec::is_empty) {
                continue;
            }
            let mut subscription = channel.clone();
            subscription["node"] = connection["node"].clone();
            subscription["connection"] = connection["id"].clone();
            subscriptions.push(subscription);
        }
    }
    build_list_response(subscriptions, &unanswered, limit)
}

/// Closes a client connection. Most clients reconnect automatically.
#[utoipa::path(
    delete, path = "/admin/realtime/connections/{connection}", tag = "admin", operation_id = "closeConnection",
    params(("connection" = String, Path, description = "The connection ID")),
    responses((status = 204, description = "The connection was closed"), ProblemResponses)
)]
pub(crate) async fn close(
    Extension(hub): Extension<ChannelHub>,
    Path(connection): Path<String>,
) -> Result<Response, Problem> {
    perform_action(&hub, ConnectionAction { connection, message: None }).await
}

/// Sends a message to one client. The request body is the message payload.
#[utoipa::path(
    post, path = "/admin/realtime/connections/{connection}/events/{event}", tag = "admin",
    operation_id = "sendToConnection", request_body = Object,
    params(
        ("connection" = String, Path, description = "The connection ID"),
        ("event" = String, Path, description = "The event name"),
        ("topic" = Option<String>, Query, description = "The channel to send to. Defaults to all channels that the client has joined"),
    ),
    responses((status = 204, description = "The message was sent"), ProblemResponses)
)]
pub(crate) async fn send(
    State(state): State<ApiState>,
    Extension(hub): Extension<ChannelHub>,
    Path((connection, event)): Path<(String, String)>,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let topic = params.take("topic");
    params.finish()?;
    let body = body::read_body(&state, &parts.headers, body, PAYLOAD_BYTES_MAX).await?;
    let payload = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidJson, error.to_string()))?;
    perform_action(
        &hub,
        ConnectionAction { connection, message: Some(DirectMessage { topic, event, payload }) },
    )
    .await
}

async fn perform_action(hub: &ChannelHub, reach: ConnectionAction) -> Result<Response, Problem> {
    let detail = format!(
        "connection {:?} was not found on any reachable node, or has not joined the channel",
        reach.connection
    );
    match hub.act_on_connection(reach).await {
        true => {
            let mut answer = Response::default();
            *answer.status_mut() = StatusCode::NO_CONTENT;
            Ok(answer)
        }
        false => Err(Problem::new(Code::ConnectionNotFound, detail)),
    }
}

/// Returns the connections of all responding nodes, the nodes that did not respond, and the
/// requested limit.
async fn list_connections(
    hub: &ChannelHub,
    query: Option<&str>,
) -> Result<(Vec<Value>, Vec<u64>, u64), Problem> {
    let mut params = QueryParams::parse(query)?;
    let limit = params.take_number("limit", 1, ITEMS_MAX)?.unwrap_or(ITEMS);
    let (users, topic) = (params.take("user"), params.take("topic"));
    params.finish()?;
    let users: Option<Vec<&str>> = users.as_ref().map(|ids| ids.split(',').collect());
    let (answers, unanswered) = hub.query_nodes(OperatorQuery::Connections).await;
    let mut connections = Vec::new();
    for (node, answer) in answers {
        let Value::Array(items) = answer else { continue };
        connections.extend(items.into_iter().map(|mut connection| {
            connection["node"] = node.into();
            connection
        }));
    }
    connections.retain(|connection| is_wanted(connection, users.as_deref(), topic.as_deref()));
    Ok((connections, unanswered, limit))
}

/// Whether the connection or one of its channels belongs to one of `users`, and it has joined
/// `topic`.
fn is_wanted(connection: &Value, users: Option<&[&str]>, topic: Option<&str>) -> bool {
    let channels = connection["channels"].as_array().map(Vec::as_slice).unwrap_or_default();
    let is_of = |users: &[&str]| {
        let mut callers = std::iter::once(connection).chain(channels);
        callers.any(|caller| {
            let id = caller["user"].as_str().unwrap_or_default();
            users.contains(&id.strip_prefix("user ").unwrap_or(id))
        })
    };
    users.is_none_or(is_of)
        && topic.is_none_or(|topic| channels.iter().any(|channel| channel["topic"] == topic))
}

fn build_list_response(
    mut items: Vec<Value>,
    unanswered: &[u64],
    limit: u64,
) -> Result<Response, Problem> {
    let count = items.len();
    items.truncate(usize::try_from(limit).unwrap_or(1));
    serialized(StatusCode::OK, &json!({ "items": items, "count": count, "unanswered": unanswered }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_found_by_user_and_channel() {
        let connection = json!({
            "user": "anonymous",
            "channels": [{ "topic": "room", "user": "user ann" }, { "topic": "hall", "user": "anonymous" }],
        });
        for (users, topic, expected) in [
            (None, None, true),
            (Some(&["ben", "ann"][..]), None, true),
            (Some(&["ben"][..]), None, false),
            (None, Some("hall"), true),
            (Some(&["ann"][..]), Some("elsewhere"), false),
        ] {
            assert_eq!(is_wanted(&connection, users, topic), expected, "{users:?} {topic:?}");
        }
    }
}
