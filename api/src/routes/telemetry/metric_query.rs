//! `/admin/metrics/query`: the past of a metric, over all nodes.

use std::collections::BTreeMap;

use aerodb_telemetry::metrics::{
    COARSE_SECONDS, FINE_SECONDS, FINE_SECONDS_MAX, MetricCombination, MetricFunction, MetricQuery,
    MetricQueryError, MetricSeries, MetricTable, POINTS_MAX,
};
use aerodb_telemetry::records::RecordTime;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{TelemetryMessage, ask, nodes};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const BODY_BYTES_MAX: usize = 16 << 10;
/// The time that a question is for, unless it says otherwise.
const SECONDS: u64 = 3_600;
/// Steps of an answer, unless the question says otherwise, about.
const STEPS: u64 = 120;
const QUANTILE: f64 = 0.99;
/// Series of an answer, at most.
const SERIES_MAX: usize = 1_000;

/// A metric history query.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = MetricQuestion)]
pub(crate) struct MetricQueryRequest {
    /// The metric name as shown in `/metrics`, such as `aerodb_http_request_duration_seconds`.
    metric: String,
    /// Selects series by label. A trailing `*` matches any suffix, and `|` separates alternatives:
    /// `{"route":"/api/*|/rest/v1/*"}`.
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// `value` (default), `rate` or `increase` of a counter, or `quantile` of a histogram.
    #[serde(default)]
    function: MetricFunction,
    /// The quantile, from 0 to 1. Defaults to 0.99.
    #[serde(default)]
    quantile: Option<f64>,
    /// The labels to group series by, which can include `node`.
    #[serde(default)]
    by: Vec<String>,
    /// How to aggregate the series in each group: `sum` (default) or `max`.
    #[serde(default)]
    combine: MetricCombination,
    /// The start time, in RFC 3339 format. Defaults to one hour ago.
    #[serde(default)]
    from: Option<String>,
    /// The end time, in RFC 3339 format. Defaults to now.
    #[serde(default)]
    to: Option<String>,
    /// The step size in seconds, at least 10. The default produces about 120 steps.
    #[serde(default)]
    step_seconds: Option<u64>,
}

/// The result of a metric history query.
#[derive(Serialize, ToSchema)]
pub(crate) struct MetricAnswer {
    /// The start time of the first step, in RFC 3339 format.
    #[schema(value_type = String)]
    from: RecordTime,
    step_seconds: u64,
    series: Vec<MetricSeries>,
    /// Nodes that did not respond. Their series are not included.
    unanswered: Vec<u64>,
}

/// Queries the history of a metric across all nodes.
///
/// Samples are retained at 10-second resolution for one day and at 5-minute resolution for 30 days.
#[utoipa::path(
    post, path = "/admin/metrics/query", tag = "operations", operation_id = "queryMetrics",
    request_body = MetricQueryRequest, responses((status = 200, body = MetricAnswer), ProblemResponses)
)]
pub(crate) async fn query(
    State(state): State<ApiState>,
    _caller: Caller,
    _: NoQuery,
    JsonBody(question): JsonBody<MetricQueryRequest, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let query = checked(question, RecordTime::now())?;
    let asked = query_metrics(&state, &query).await;
    let (series, unanswered) = asked.map_err(|error| problem(&query, error))?;
    let answer = MetricAnswer {
        from: RecordTime(i64::try_from(query.from_ms * 1_000).unwrap_or(i64::MAX)),
        step_seconds: query.step_ms / 1_000,
        series,
        unanswered,
    };
    serialized(StatusCode::OK, &answer)
}

/// The series that `query` asks for, out of those of all nodes, and the nodes that gave none.
pub(crate) async fn query_metrics(
    state: &ApiState,
    query: &MetricQuery,
) -> Result<(Vec<MetricSeries>, Vec<u64>), MetricQueryError> {
    let nodes = nodes(state, None);
    let found = ask::<Result<Vec<MetricSeries>, MetricQueryError>>(state, &nodes, |_| {
        TelemetryMessage::Metrics(query.clone())
    });
    let found =
        found.await.map_err(|problem| MetricQueryError::Failed(problem.detail().to_owned()))?;
    let (mut table, mut refused, mut is_known) = (MetricTable::default(), None, false);
    for (node, series) in found.answers {
        match series {
            Ok(series) => {
                is_known = true;
                table.add(query, node, series);
            }
            // Another node may know the metric: some begin with what they count.
            Err(error @ MetricQueryError::UnknownMetric(_)) => refused = Some(error),
            Err(error) => return Err(error),
        }
    }
    if let Some(error) = refused.filter(|_| !is_known) {
        return Err(error);
    }
    let series = table.finish(query);
    match series.len() > SERIES_MAX {
        true => Err(MetricQueryError::TooManySeries),
        false => Ok((series, found.unanswered)),
    }
}

/// The question with everything said.
fn checked(question: MetricQueryRequest, now: RecordTime) -> Result<MetricQuery, Problem> {
    let time = |name: &str, text: Option<String>, default: RecordTime| match text {
        None => Ok(default),
        Some(text) => text.parse::<RecordTime>().map_err(|_| {
            Problem::parameter(name, "expected a timestamp such as 2026-12-20T12:00:00Z")
        }),
    };
    let to = time("to", question.to, now)?;
    let from = time("from", question.from, to.seconds_before(SECONDS))?;
    let seconds = u64::try_from(to.0.saturating_sub(from.0) / 1_000_000).unwrap_or(0);
    if seconds == 0 {
        return Err(Problem::parameter("from", "must be earlier than `to`"));
    }
    // Samples that are a day old are further apart.
    let is_old = from < now.seconds_before(FINE_SECONDS_MAX);
    let least = if is_old { COARSE_SECONDS } else { FINE_SECONDS };
    let usual = (seconds / STEPS).next_multiple_of(least).max(least);
    let step = question.step_seconds.unwrap_or(usual);
    if step > seconds.max(least) {
        return Err(Problem::parameter("step_seconds", "must not exceed the requested time range"));
    }
    if step < least {
        let message = format!("must be at least {least}, the sample interval for this time range");
        return Err(Problem::parameter("step_seconds", message));
    }
    let from_seconds = u64::try_from(from.millis() / 1_000).unwrap_or(0);
    // A chart that is read again and again has its steps where they were: only the last one
    // changes.
    let from_seconds = match question.step_seconds {
        None => from_seconds / step * step,
        Some(_) => from_seconds,
    };
    let to_seconds = u64::try_from(to.millis().div_euclid(1_000)).unwrap_or(0);
    let steps = to_seconds.saturating_sub(from_seconds).div_ceil(step).max(1);
    if steps > POINTS_MAX {
        let least = seconds.div_ceil(POINTS_MAX);
        let message = format!(
            "must be at least {least} for this time range, because a response has at most \
             {POINTS_MAX} steps"
        );
        return Err(Problem::parameter("step_seconds", message));
    }
    let quantile = question.quantile.unwrap_or(QUANTILE);
    if !(0.0..=1.0).contains(&quantile) {
        return Err(Problem::parameter("quantile", "expected a number from 0 to 1, such as 0.99"));
    }
    Ok(MetricQuery {
        metric: question.metric,
        labels: question.labels,
        function: question.function,
        quantile,
        by: question.by,
        combine: question.combine,
        is_fine: !is_old,
        from_ms: from_seconds * 1_000,
        step_ms: step * 1_000,
        steps: usize::try_from(steps).unwrap_or(1),
    })
}

fn problem(query: &MetricQuery, error: MetricQueryError) -> Problem {
    let name: String = query.metric.chars().take(128).collect();
    match error {
        MetricQueryError::UnknownMetric(similar) => {
            let advice = match similar.is_empty() {
                true => "see `/metrics` for the available metrics".to_owned(),
                false => format!("did you mean {}?", similar.join(", ")),
            };
            Problem::parameter("metric", format!("unknown metric {name:?}; {advice}"))
        }
        MetricQueryError::WrongFunction(why) => Problem::parameter("function", why),
        MetricQueryError::TooManySeries => {
            Problem::parameter("by", format!("{error}; group by fewer labels or narrow `labels`"))
        }
        MetricQueryError::Failed(why) => Problem::internal(why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(json: serde_json::Value) -> Result<MetricQuery, Problem> {
        let now = "2026-12-21T12:00:00Z".parse().unwrap();
        checked(serde_json::from_value(json).unwrap(), now)
    }

    #[test]
    fn metric_questions_are_completed_or_refused_with_the_place() {
        let hour = asked(serde_json::json!({"metric": "m"})).unwrap();
        assert_eq!((hour.step_ms, hour.steps, hour.from_ms % 30_000), (30_000, 120, 0));
        let week = asked(serde_json::json!({"metric": "m", "from": "2026-12-14T12:00:00Z"}));
        let week = week.unwrap();
        let is_fit = week.step_ms.is_multiple_of(300_000) && (115..=121).contains(&week.steps);
        assert!(is_fit, "{week:?}");
        for (place, question) in [
            ("from", serde_json::json!({"metric": "m", "from": "2026-12-22T00:00:00Z"})),
            ("from", serde_json::json!({"metric": "m", "from": "yesterday"})),
            ("step_seconds", serde_json::json!({"metric": "m", "step_seconds": 1})),
            (
                "step_seconds",
                serde_json::json!({"metric": "m", "from": "2026-12-20T11:00:00Z", "step_seconds": 60}),
            ),
            (
                "step_seconds",
                serde_json::json!({"metric": "m", "from": "2026-12-01T00:00:00Z", "step_seconds": 10}),
            ),
            ("step_seconds", serde_json::json!({"metric": "m", "step_seconds": 1_u64 << 61})),
            ("quantile", serde_json::json!({"metric": "m", "quantile": 99})),
        ] {
            let problem = asked(question.clone()).unwrap_err();
            assert_eq!(problem.mistakes()[0].path, place, "{question}");
        }
    }
}
