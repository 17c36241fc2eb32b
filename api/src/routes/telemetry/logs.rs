//! `/admin/logs`: the records of all nodes, the newest first.

use aerodb_telemetry::records::{RecordLevel, RecordLine, RecordPage, RecordQuery, RecordTime};
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::{NodeAnswers, SEARCH_TIME_MAX, TelemetryMessage, ask, nodes};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const ITEMS: u64 = 100;
const ITEMS_MAX: u64 = 1_000;

/// A page of log entries, newest first.
#[derive(Serialize, ToSchema)]
pub(crate) struct LogPage {
    items: Vec<RecordLine>,
    /// The cursor for the next page. Set if there may be more entries.
    next_cursor: Option<String>,
    /// The search covered all entries from this time onward. Null if it covered all retained
    /// entries.
    #[schema(value_type = Option<String>)]
    searched_to: Option<RecordTime>,
    /// Nodes that did not respond. Their entries are not included.
    unanswered: Vec<u64>,
}

/// What a request asks for.
pub(super) struct LogSearch {
    pub(super) query: RecordQuery,
    pub(super) node: Option<u64>,
}

/// Where a page ended: the time and the node of its last record.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LogCursor {
    time: RecordTime,
    node: u64,
}

impl LogCursor {
    fn text(self) -> String {
        format!("{}~{}", self.time, self.node)
    }

    fn parse(text: &str) -> Option<Self> {
        let (time, node) = text.split_once('~')?;
        Some(Self { time: time.parse().ok()?, node: node.parse().ok()? })
    }

    /// The time before which the records of `node` follow.
    fn until(self, node: u64) -> RecordTime {
        if node < self.node { self.time.next() } else { self.time }
    }
}

impl LogSearch {
    /// Takes the conditions out of `params`.
    pub(super) fn take(params: &mut QueryParams) -> Result<Self, Problem> {
        let mut time = |name: &str| {
            let time = params.take(name).map(|text| text.parse::<RecordTime>());
            time.transpose().map_err(|_| {
                Problem::parameter(name, "expected a timestamp such as 2026-12-20T12:00:00Z")
            })
        };
        let (since, until) = (time("since")?, time("until")?);
        let level = params.take("level").map(|text| text.parse::<RecordLevel>());
        let level = level.transpose().map_err(|()| {
            Problem::parameter("level", "expected `debug`, `info`, `warn` or `error`")
        })?;
        let status = params.take("status").map(|text| text.parse()).transpose();
        let status = status.map_err(|()| {
            Problem::parameter(
                "status",
                "expected an HTTP status such as 404, or a class such as `5xx`",
            )
        })?;
        let limit = params.take_number("limit", 1, ITEMS_MAX)?.unwrap_or(ITEMS);
        let query = RecordQuery {
            since,
            until,
            level,
            name: params.take("name"),
            request_id: params.take("request_id"),
            caller: params.take("caller"),
            status,
            text: params.take("text").filter(|text| !text.is_empty()),
            limit: usize::try_from(limit).unwrap_or(1),
            time_ms_max: SEARCH_TIME_MAX.as_millis() as u64,
        };
        Ok(Self { query, node: params.take_number("node", 1, u64::MAX)? })
    }

    /// The nodes that it is for.
    pub(super) fn nodes(&self, state: &ApiState) -> Result<Vec<u64>, Problem> {
        let nodes = nodes(state, self.node);
        match (nodes.is_empty(), self.node) {
            (true, Some(node)) => {
                let detail = format!("node {node} is not a member of the cluster");
                Err(Problem::new(Code::NodeNotFound, detail))
            }
            _ => Ok(nodes),
        }
    }
}

/// Searches the logs of all nodes.
///
/// Returns failed and slow requests, server logs, events and function output, newest first. Each
/// request searches for at most one second and reports how far back it searched.
#[utoipa::path(
    get, path = "/admin/logs", tag = "operations", operation_id = "listLogs",
    params(
        ("since" = Option<String>, Query, description = "The start of the time range (inclusive), in RFC 3339 format"),
        ("until" = Option<String>, Query, description = "The end of the time range (exclusive), in RFC 3339 format"),
        ("level" = Option<String>, Query, description = "The minimum log level: `debug`, `info`, `warn` or `error`"),
        ("name" = Option<String>, Query, description = "`request`, `function`, an event such as `leader_elected`, or a module such as `aerodb_raft`"),
        ("node" = Option<u64>, Query, description = "Filter by node ID"),
        ("request_id" = Option<String>, Query, description = "Filter by request ID"),
        ("caller" = Option<String>, Query, description = "Filter by caller: `user` followed by a user ID, or an API key ID"),
        ("status" = Option<String>, Query, description = "Filter requests by HTTP status, such as `404` or `5xx`"),
        ("text" = Option<String>, Query, description = "Return only entries that contain this text (case-insensitive)"),
        ("limit" = Option<u64>, Query, description = "The page size. Defaults to 100; the maximum is 1000"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page"),
    ),
    responses((status = 200, body = LogPage), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    _caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let search = LogSearch::take(&mut params)?;
    let cursor = params.take("cursor").map(|text| {
        LogCursor::parse(&text).ok_or_else(|| {
            Problem::new(
                Code::InvalidCursor,
                "invalid cursor: use the `next_cursor` returned by this endpoint",
            )
        })
    });
    let cursor = cursor.transpose()?;
    params.finish()?;
    let nodes = search.nodes(&state)?;
    let question = |node| {
        let until = cursor.map(|cursor| cursor.until(node)).or(search.query.until);
        TelemetryMessage::Records(RecordQuery { until, ..search.query.clone() })
    };
    let answers = ask::<RecordPage>(&state, &nodes, question).await?;
    serialized(StatusCode::OK, &page(answers, search.query.limit))
}

/// One page out of those of all nodes.
fn page(found: NodeAnswers<RecordPage>, limit: usize) -> LogPage {
    let NodeAnswers { answers, unanswered } = found;
    // Before this time some node has not looked yet.
    let searched_to = answers.iter().filter_map(|(_, page)| page.searched_to).max();
    let mut items: Vec<RecordLine> = answers
        .into_iter()
        .flat_map(|(node, page)| {
            page.records.into_iter().map(move |record| RecordLine { node, ..record })
        })
        .filter(|record| searched_to.is_none_or(|to| record.time >= to))
        .collect();
    items.sort_by_key(|record| std::cmp::Reverse((record.time, record.node)));
    let is_cut = items.len() > limit;
    items.truncate(limit);
    let last = items.last().map(|last| LogCursor { time: last.time, node: last.node });
    let next = match (is_cut, searched_to) {
        (true, _) => last,
        (false, to) => to.map(|time| LogCursor { time, node: 0 }),
    };
    let searched_to = if is_cut { last.map(|last| last.time) } else { searched_to };
    LogPage { items, next_cursor: next.map(LogCursor::text), searched_to, unanswered }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that has records at these times and returns at most `most` of them.
    fn node(times: &[i64], until: RecordTime, most: usize) -> RecordPage {
        let line = |time: i64| -> RecordLine {
            let json = serde_json::json!({
                "time": RecordTime(time), "level": "info", "name": "test", "text": time.to_string(),
            });
            serde_json::from_value(json).unwrap()
        };
        let before = times.iter().rev().filter(|time| RecordTime(**time) < until);
        let records: Vec<RecordLine> = before.take(most).map(|time| line(*time)).collect();
        let searched_to = records.get(most - 1).map(|last| last.time);
        RecordPage { records, searched_to, newest: None }
    }

    #[test]
    fn pages_of_all_nodes_have_each_record_once_and_in_order() {
        // Some at the same time, and one node with many more.
        let nodes = [vec![1, 5, 9, 12], vec![5, 9, 10], (0..40).collect::<Vec<i64>>()];
        let mut expected: Vec<(i64, u64)> = (1..=3_u64)
            .zip(&nodes)
            .flat_map(|(id, times)| times.iter().map(move |time| (*time, id)))
            .collect();
        expected.sort_by_key(|item| std::cmp::Reverse(*item));
        for limit in [1, 3, 7] {
            let (mut cursor, mut found) = (None::<LogCursor>, Vec::new());
            loop {
                let answers = (1..=3).zip(&nodes).map(|(id, times)| {
                    let until = cursor.map_or(RecordTime(i64::MAX), |cursor| cursor.until(id));
                    (id, node(times, until, limit))
                });
                let answers = NodeAnswers { answers: answers.collect(), unanswered: Vec::new() };
                let page = page(answers, limit);
                found.extend(page.items.iter().map(|item| (item.time.0, item.node)));
                match page.next_cursor {
                    Some(next) => cursor = LogCursor::parse(&next),
                    None => break,
                }
            }
            assert_eq!(found, expected, "{limit}");
        }
    }
}
