//! `/admin/slow-queries`: which queries cost most, on all nodes together, and what would help.

use std::collections::HashMap;

use aerodb_engine::StateView;
use aerodb_engine::view::IndexAdvice;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use prometheus::PullingGauge;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{TelemetryMessage, ask, nodes};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::slow_queries::{QueryKind, QueryLimitUse, QueryStatistics, QueryTimes};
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
    kind: QueryKind,
    /// The SQL without its literals, or the function or write that ran SQL. Null for `documents`.
    statement: Option<String>,
    /// For SQL, the collection of the suggested index, or else the one with the most rows read.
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
    /// The statement that creates that index, if the collection is a SQL table.
    index_sql: Option<String>,
    /// The limit that a recent call came closest to.
    limit: Option<QueryLimitUse>,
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
/// A shape is tracked once one of its queries takes at least two milliseconds or lacks an index,
/// and all its queries are then counted. The statistics cover all nodes since they started.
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
    let view = state.local()?;
    let (mut queries, unanswered) = collect_statistics(&state, &view).await?;
    queries.retain(|query| collection.as_ref().is_none_or(|wanted| *wanted == query.collection));
    queries.truncate(usize::try_from(limit).unwrap_or(1));
    let items = queries.into_iter().map(|it| slow_query(&view, it)).collect::<Result<_, _>>()?;
    serialized(StatusCode::OK, &SlowQueryList { items, unanswered })
}

/// Starts to count this node's SQL, and exports how close its queries are to their limits.
pub(crate) fn start(state: &ApiState) {
    let queries = state.slow_queries().clone();
    state.handle().observe_sql(queries.clone());
    let gauge = PullingGauge::new(
        "aerodb_query_limit_used_ratio",
        "The largest fraction of a limit that a query, function or trigger used in the last hour.",
        Box::new(move || queries.measure_limit_ratio()),
    );
    if let Err(error) = gauge.and_then(|gauge| state.front().registry().register(Box::new(gauge))) {
        // A second API on the same registry, in tests.
        tracing::debug!(%error, "cannot export the query limit metric");
    }
}

/// The statistics of all nodes by total time, without suggestions that `view` already follows. Also
/// returns the nodes that did not respond.
pub(super) async fn collect_statistics(
    state: &ApiState,
    view: &StateView,
) -> Result<(Vec<QueryStatistics>, Vec<u64>), Problem> {
    let nodes = nodes(state, None);
    let found = ask::<Vec<QueryStatistics>>(state, &nodes, |_| TelemetryMessage::SlowQueries);
    let found = found.await?;
    let mut shapes: HashMap<_, QueryStatistics> = HashMap::new();
    for one in found.answers.into_iter().flat_map(|(_, queries)| queries) {
        let subject = one.statement.as_ref().unwrap_or(&one.collection).clone();
        let shape =
            (one.kind, subject, one.filter.clone(), one.order.clone(), one.group_by.clone());
        match shapes.get_mut(&shape) {
            Some(known) => known.merge(one),
            None => drop(shapes.insert(shape, one)),
        }
    }
    let mut queries: Vec<_> = shapes.into_values().collect();
    for query in &mut queries {
        query.demands.retain(|demand| view.lacks_index(&demand.advice));
        if let Some(collection) = query.missing_index().map(|advice| advice.collection.clone()) {
            query.collection = collection;
        }
    }
    queries.sort_by(|one, other| other.now.total_ms.total_cmp(&one.now.total_ms));
    Ok((queries, found.unanswered))
}

/// The statement that follows `advice`, if it is for a SQL table.
pub(super) fn render_index(view: &StateView, advice: &IndexAdvice) -> Option<String> {
    let collection = view.collection(&advice.collection).filter(|it| it.sql_table.is_some())?;
    advice.render_sql(view.sql_schema().table(collection.id)?)
}

fn slow_query(view: &StateView, query: QueryStatistics) -> Result<SlowQuery, Problem> {
    let missing_index = query.missing_index().map(|advice| advice.fields.clone());
    let index_sql = query.missing_index().and_then(|advice| render_index(view, advice));
    let plan = query.plan_before;
    let before =
        query.before.as_ref().map(|times| FormerFigures { plan, times: QueryFigures::from(times) });
    Ok(SlowQuery {
        kind: query.kind,
        statement: query.statement,
        limit: query.limit,
        index_sql,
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
