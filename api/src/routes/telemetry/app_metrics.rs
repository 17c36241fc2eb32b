//! `/admin/metrics`: an app's own counters and gauges, beside those of the node.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{TOPIC, TelemetryMessage};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;

const BODY_BYTES_MAX: usize = 64 << 10;
/// Series of apps on a node.
const APP_SERIES_MAX: usize = 200;
const LABELS_MAX: usize = 5;
const NAME_BYTES_MAX: usize = 64;
/// What the names of these metrics begin with.
pub(crate) const APP_METRIC_PREFIX: &str = "app_";

/// The type of a custom metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AppMetricKind {
    /// `value` is added to the counter.
    Counter,
    /// `value` replaces the previous value.
    Gauge,
}

/// A sample of a custom application metric.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AppMetricValue {
    /// The metric name: `app_` followed by letters, digits or `_`.
    name: String,
    kind: AppMetricKind,
    value: f64,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

/// One sample or an array of samples.
#[derive(ToSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) enum AppMetricValues {
    /// A single sample.
    One(AppMetricValue),
    /// An array of samples.
    Many(Vec<AppMetricValue>),
}

/// A series of an app.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct AppMetricKey {
    name: String,
    kind: AppMetricKind,
    labels: BTreeMap<String, String>,
}

/// When and at which node a value came: the cluster's time, then the node.
pub(super) type ValueTime = (u64, u64);

/// The series of apps on this node, and since when they have their values.
#[derive(Default)]
pub(super) struct AppMetrics(Arc<Mutex<AppSeries>>);

type AppSeries = HashMap<AppMetricKey, (f64, ValueTime)>;

impl AppMetrics {
    /// Another node has had a value since `time`: an older one is forgotten here.
    pub(super) fn forget(&self, gauge: &AppMetricKey, time: ValueTime) {
        let mut known = self.0.lock();
        if known.get(gauge).is_some_and(|(_, own)| *own < time) {
            known.remove(gauge);
        }
    }

    /// Takes all values or none.
    fn record(&self, values: &[(AppMetricKey, f64)], time: ValueTime) -> Result<(), Problem> {
        let mut known = self.0.lock();
        let fresh = values.iter().filter(|(key, _)| !known.contains_key(key)).count();
        if known.len() + fresh > APP_SERIES_MAX {
            let detail = format!(
                "name: a node stores at most {APP_SERIES_MAX} custom metric series; use fewer \
                 metric names or label values"
            );
            return Err(Problem::new(Code::InvalidParameter, detail));
        }
        for (key, _) in values {
            let is_other = |other: &AppMetricKey| other.name == key.name && other.kind != key.kind;
            if known.keys().chain(values.iter().map(|(key, _)| key)).any(is_other) {
                let detail = format!("kind: {} cannot be both a counter and a gauge", key.name);
                return Err(Problem::new(Code::InvalidParameter, detail));
            }
        }
        for (key, value) in values {
            let (known, since) = known.entry(key.clone()).or_insert((0.0, time));
            *since = time;
            match key.kind {
                AppMetricKind::Counter => *known += value,
                AppMetricKind::Gauge => *known = *value,
            }
        }
        Ok(())
    }
}

/// Shows the series in `/metrics`.
struct AppMetricCollector(Arc<Mutex<AppSeries>>);

impl Collector for AppMetricCollector {
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families: BTreeMap<String, MetricFamily> = BTreeMap::new();
        for (key, (value, _)) in &*self.0.lock() {
            let family = families.entry(key.name.clone()).or_default();
            let labels = key.labels.iter().map(|(name, value)| {
                let mut label = LabelPair::default();
                label.set_name(name.clone());
                label.set_value(value.clone());
                label
            });
            let mut metric = Metric::default();
            metric.set_label(labels.collect());
            match key.kind {
                AppMetricKind::Counter => {
                    let mut counter = Counter::default();
                    counter.set_value(*value);
                    metric.set_counter(counter);
                    family.set_field_type(MetricType::COUNTER);
                }
                AppMetricKind::Gauge => {
                    let mut gauge = Gauge::default();
                    gauge.set_value(*value);
                    metric.set_gauge(gauge);
                    family.set_field_type(MetricType::GAUGE);
                }
            }
            family.set_name(key.name.clone());
            family.set_help("Custom application metric.".to_owned());
            family.mut_metric().push(metric);
        }
        families.into_values().collect()
    }
}

/// Shows the series of apps in this node's metrics.
pub(super) fn start(state: &ApiState) {
    let metrics = state.service::<AppMetrics>();
    let collector = AppMetricCollector(metrics.0.clone());
    if let Err(error) = state.front().registry().register(Box::new(collector)) {
        // A second API on the same registry, in tests.
        tracing::debug!(%error, "cannot export custom application metrics");
    }
}

/// Records custom application counters and gauges.
///
/// They are exposed at `/metrics` and stored in the metric history, like built-in metrics.
#[utoipa::path(
    post, path = "/admin/metrics", tag = "operations", operation_id = "recordMetrics",
    request_body = AppMetricValues,
    responses((status = 204, description = "The samples were recorded"), ProblemResponses)
)]
pub(crate) async fn record(
    State(state): State<ApiState>,
    _caller: Caller,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    // An untagged value would only say that it fits none of its forms.
    let is_list = body.bytes.trim_ascii_start().starts_with(b"[");
    let values: Vec<AppMetricValue> = match is_list {
        true => serde_json::from_slice(&body.bytes),
        false => serde_json::from_slice(&body.bytes).map(|one| vec![one]),
    }
    .map_err(|error| Problem::new(Code::InvalidParameter, error.to_string()))?;
    let values = values.into_iter().map(checked).collect::<Result<Vec<_>, _>>()?;
    let time = (state.now_ms(), state.node_id());
    state.service::<AppMetrics>().record(&values, time)?;
    for (gauge, _) in values.into_iter().filter(|(key, _)| key.kind == AppMetricKind::Gauge) {
        // The newest value counts, whichever node has it.
        if let Ok(message) = serde_json::to_vec(&TelemetryMessage::GaugeMoved(gauge, time)) {
            let _ = state.messages().send_to_others(TOPIC, message);
        }
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn checked(value: AppMetricValue) -> Result<(AppMetricKey, f64), Problem> {
    let refused = |place: &str, what: String| {
        Problem::new(Code::InvalidParameter, format!("{place}: {what}")).with_mistake(place, what)
    };
    let is_word = |text: &str| {
        text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
            && !text.starts_with(|first: char| first.is_ascii_digit())
            && (1..=NAME_BYTES_MAX).contains(&text.len())
    };
    let AppMetricValue { name, kind, value, labels } = value;
    if name.len() == APP_METRIC_PREFIX.len()
        || !name.starts_with(APP_METRIC_PREFIX)
        || !is_word(&name)
    {
        let what = format!(
            "expected `app_` followed by letters, digits or `_`, at most {NAME_BYTES_MAX} bytes \
             in total"
        );
        return Err(refused("name", what));
    }
    if kind == AppMetricKind::Counter && value < 0.0 {
        return Err(refused("value", "a counter cannot decrease; use a gauge".to_owned()));
    }
    if labels.len() > LABELS_MAX {
        return Err(refused("labels", format!("expected at most {LABELS_MAX} labels")));
    }
    for (label, value) in &labels {
        if !is_word(label) || label.starts_with("__") || label == "le" {
            return Err(refused(
                "labels",
                "label names can contain only letters, digits and `_`".to_owned(),
            ));
        }
        if value.len() > NAME_BYTES_MAX || value.chars().any(char::is_control) {
            return Err(refused(
                "labels",
                format!("label values must be at most {NAME_BYTES_MAX} bytes"),
            ));
        }
    }
    Ok((AppMetricKey { name, kind, labels }, value))
}
