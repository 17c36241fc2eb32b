//! `/admin/realtime`: the admin API for channels and connections across the cluster.

pub(super) mod connections;
pub(super) mod topics;

use std::collections::BTreeMap;

use aerodb_engine::view::ListQuery;
use aerodb_engine::{filter::Filter, json as values, order::SortOrder};
use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::{Value, json};

use super::hub::{ChannelHub, ChannelId, MESSAGES, OperatorQuery};
use aerodb_api_core::access::SystemDocuments;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{self, serialized};

const ITEMS: u64 = 100;
const ITEMS_MAX: u64 = 1_000;

/// Lists active channels, ordered by member count, highest first. `unanswered` lists the nodes that
/// did not respond.
#[utoipa::path(
    get, path = "/admin/realtime/channels", tag = "admin", operation_id = "listChannels",
    params(
        ("topic" = Option<String>, Query, description = "Filter by a substring of the channel name"),
        ("limit" = Option<u64>, Query, description = "The maximum number of items to return, 1 to 1000 (default 100)"),
    ),
    responses((status = 200, description = "The `items`, their total `count`, and the nodes that did not respond (`unanswered`)", body = Object), ProblemResponses)
)]
pub(super) async fn channels(
    Extension(hub): Extension<ChannelHub>,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let (part, limit) =
        (params.take("topic").unwrap_or_default(), params.take_number("limit", 1, ITEMS_MAX)?);
    params.finish()?;
    let (answers, unanswered) = hub.query_nodes(OperatorQuery::Channels).await;
    let mut channels: BTreeMap<(String, bool), Value> = BTreeMap::new();
    for (node, answer) in answers {
        for channel in answer.as_array().into_iter().flatten() {
            let topic = channel["topic"].as_str().unwrap_or_default();
            if !topic.contains(&part) {
                continue;
            }
            let private = channel["private"].as_bool().unwrap_or(false);
            let known = channels.entry((topic.to_owned(), private)).or_insert_with(
                || json!({ "topic": topic, "private": private, "members": 0, "present": 0, "nodes": {} }),
            );
            let members = channel["members"].as_u64().unwrap_or(0);
            known["members"] = (known["members"].as_u64().unwrap_or(0) + members).into();
            known["present"] = known["present"].as_u64().max(channel["present"].as_u64()).into();
            known["nodes"][node.to_string()] = members.into();
        }
    }
    let mut items: Vec<Value> = channels.into_values().collect();
    items.sort_by_key(|channel| std::cmp::Reverse(channel["members"].as_u64()));
    let count = items.len();
    items.truncate(usize::try_from(limit.unwrap_or(ITEMS)).unwrap_or(1));
    serialized(StatusCode::OK, &json!({ "items": items, "count": count, "unanswered": unanswered }))
}

/// Returns the presence state of a channel.
#[utoipa::path(
    get, path = "/admin/realtime/channels/{topic}", tag = "admin", operation_id = "readChannel",
    params(
        ("topic" = String, Path, description = "The channel name"),
        ("private" = Option<bool>, Query, description = "Whether the channel is private"),
    ),
    responses((status = 200, description = "The channel and its `presence`", body = Object), ProblemResponses)
)]
pub(super) async fn channel(
    Extension(hub): Extension<ChannelHub>,
    Path(topic): Path<String>,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let private = params.take_bool("private")?.unwrap_or(false);
    params.finish()?;
    let id = ChannelId { topic, private };
    let presence: Value = serde_json::from_slice(&hub.presence(&id)).map_err(Problem::internal)?;
    let shown = json!({ "topic": id.topic, "private": private, "kept": hub.is_persistent(&id), "presence": presence });
    serialized(StatusCode::OK, &shown)
}

/// Returns realtime statistics for each node, and the totals of all nodes that responded.
#[utoipa::path(
    get, path = "/admin/realtime/stats", tag = "admin", operation_id = "readRealtimeStats",
    responses((status = 200, description = "`nodes`, `total` and `unanswered`", body = Object), ProblemResponses)
)]
pub(super) async fn stats(
    Extension(hub): Extension<ChannelHub>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (nodes, unanswered) = hub.query_nodes(OperatorQuery::Stats).await;
    let mut total: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, value) in nodes.values().filter_map(Value::as_object).flatten() {
        *total.entry(name.as_str()).or_default() += value.as_u64().unwrap_or(0);
    }
    serialized(StatusCode::OK, &json!({ "nodes": nodes, "total": total, "unanswered": unanswered }))
}

/// Lists the messages of persistent topics, newest first.
#[utoipa::path(
    get, path = "/admin/realtime/events", tag = "admin", operation_id = "listMessages",
    params(
        ("topic" = Option<String>, Query, description = "Filter by channel name"),
        ("event" = Option<String>, Query, description = "Filter by event name"),
        ("filter" = Option<String>, Query, description = r#"JSON such as `{"payload.order":"o1"}`"#),
        ("limit" = Option<u64>, Query, description = "The maximum number of items to return, 1 to 1000 (default 100)"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "A page of messages", body = Object), ProblemResponses)
)]
pub(super) async fn events(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let named = ["topic", "event"].into_iter().filter_map(|name| {
        let value = params.take(name)?;
        Some((name.to_owned(), values::Value::from(value)))
    });
    let mut conditions: Vec<(String, values::Value)> = named.collect();
    if let Some(text) = params.take("filter") {
        let filter = values::parse(text.as_bytes(), &values::STORED)?;
        conditions.push(("$and".to_owned(), values::Value::Array(vec![filter])));
    }
    let conditions = Filter::parse(&values::Value::Object(conditions))
        .map_err(|error| Problem::new(Code::InvalidFilter, format!("invalid filter: {error}")))?;
    let limit = params.take_number("limit", 1, ITEMS_MAX)?.unwrap_or(ITEMS);
    let query = ListQuery {
        filter: Some(conditions),
        // IDs start with their creation time.
        order: SortOrder::parse("id.desc").map_err(Problem::internal)?,
        cursor: params.take("cursor"),
        caller: caller.id().to_owned(),
        ..ListQuery::of(usize::try_from(limit).unwrap_or(1))
    };
    params.finish()?;
    let page = SystemDocuments::fresh(&state, &MESSAGES).await?.list(query).await?;
    let body = response::page(&page.items, page.next_cursor.as_deref(), None, page.revision);
    Ok(response::json(StatusCode::OK, body))
}
