//! `/admin/slow-queries`: which queries cost most, on all nodes together, and what would help.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{TelemetryMessage, ask, nodes};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::slow_queries::{QueryStatistics, QueryTimes};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const ITEMS: u64 = 100;
const ITEMS_MAX: u64 = 500;

/// The most expensive queries since the nodes started.
#[derive(Serialize, ToSchema)]
pub(crate) struct SlowQueryList {
    /// The queries, sorted by total time, highest first.
    items: Vec<SlowQuery>,
    /// Nodes that did not respond. Their queries are not included.
    unanswered: Vec<u64>,
}

/// Statistics for queries with the same shape: fields, operators, sort order and grouping.
#[derive(Serialize, ToSchema)]
pub(crate) struct SlowQuery {
    collection: String,
    /// The filter, with each value replaced by `?`.
    #[schema(value_type = Object)]
    filter: Box<RawValue>,
    /// The sort order. Empty for ID order.
    order: String,
    /// The grouping fields.
    group_by: Vec<String>,
    /// The query plan. `scan` is a full collection scan.
    plan: String,
    #[serde(flatten)]
    times: QueryFigures,
    /// The fields of a suggested index, or null if no index would help.
    missing_index: Option<Vec<String>>,
    /// The statistics from before the indexes changed.
    before: Option<FormerFigures>,
}

/// Query execution statistics.
#[derive(Serialize, ToSchema)]
pub(crate) struct QueryFigures {
    calls: u64,
    total_ms: f64,
    mean_ms: f64,
    /// The 99th percentile latency in milliseconds, accurate to within 20%.
    p99_ms: f64,
    /// The number of documents examined.
    examined: u64,
    /// The number of documents or groups returned.
    returned: u64,
}

/// Query statistics from before the indexes changed.
#[derive(Serialize, ToSchema)]
pub(crate) struct FormerFigures {
    plan: String,
    #[serde(flatten)]
    times: QueryFigures,
}

impl From<&QueryTimes> for QueryFigures {
    fn from(times: &QueryTimes) -> Self {
        let rounded = |ms: f64| (ms * 100.0).round() / 100.0;
        Self {
            calls: times.calls,
            total_ms: rounded(times.total_ms),
            mean_ms: rounded(times.total_ms / times.calls.max(1) as f64),
            p99_ms: rounded(times.p99_ms()),
            examined: times.examined,
            returned: times.returned,
        }
    }
}

/// Lists slow queries, grouped by shape.
///
/// A shape is tracked once one of its queries takes at least two milliseconds, and its faster
/// queries are then counted too. The statistics cover all nodes since they started.
#[utoipa::path(
    get, path = "/admin/slow-queries", tag = "operations", operation_id = "listSlowQueries",
    params(
        ("collection" = Option<String>, Query, description = "Filter by collection"),
        ("limit" = Option<u64>, Query, description = "The maximum number of results. Defaults to 100; the maximum is 500"),
    ),
    responses((status = 200, body = SlowQueryList), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    _caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let collection = params.take("collection");
    let limit = params.take_number("limit", 1, ITEMS_MAX)?.unwrap_or(ITEMS);
    params.finish()?;
    let nodes = nodes(&state, None);
    let found = ask::<Vec<QueryStatistics>>(&state, &nodes, |_| TelemetryMessage::SlowQueries);
    let found = found.await?;
    let mut shapes: BTreeMap<_, QueryStatistics> = BTreeMap::new();
    for one in found.answers.into_iter().flat_map(|(_, queries)| queries) {
        if collection.as_ref().is_some_and(|wanted| *wanted != one.collection) {
            continue;
        }
        let shape =
            (one.collection.clone(), one.filter.clone(), one.order.clone(), one.group_by.clone());
        match shapes.get_mut(&shape) {
            Some(known) => known.merge(one),
            None => drop(shapes.insert(shape, one)),
        }
    }
    let mut queries: Vec<_> = shapes.into_values().collect();
    queries.sort_by(|one, other| other.now.total_ms.total_cmp(&one.now.total_ms));
    queries.truncate(usize::try_from(limit).unwrap_or(1));
    let items = queries.into_iter().map(slow_query).collect::<Result<_, _>>()?;
    serialized(StatusCode::OK, &SlowQueryList { items, unanswered: found.unanswered })
}

fn slow_query(query: QueryStatistics) -> Result<SlowQuery, Problem> {
    let missing_index = query.missing_index().map(<[String]>::to_vec);
    let plan = query.plan_before;
    let before =
        query.before.as_ref().map(|times| FormerFigures { plan, times: QueryFigures::from(times) });
    Ok(SlowQuery {
        times: QueryFigures::from(&query.now),
        collection: query.collection,
        filter: RawValue::from_string(query.filter).map_err(Problem::internal)?,
        order: query.order,
        group_by: query.group_by,
        plan: query.plan,
        missing_index,
        before,
    })
}
