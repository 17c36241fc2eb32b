//! What is asked of the past of metrics, and the answer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Values that one node sends: its answer has to fit a message.
pub(super) const VALUES_MAX: usize = 300_000;
/// Points of a series in an answer, at most.
pub const POINTS_MAX: u64 = 1_500;
/// Series in an answer, at most.
pub(super) const SERIES_MAX: usize = 1_000;
/// Seconds between two samples of the last day.
pub const FINE_SECONDS: u64 = 10;
/// Seconds between two older samples.
pub const COARSE_SECONDS: u64 = 300;
/// How far back the fine samples reach, seconds.
pub const FINE_SECONDS_MAX: u64 = 86_400;

/// The function that is applied to the samples of each step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MetricFunction {
    /// The last value.
    #[default]
    Value,
    /// The increase per second of a counter.
    Rate,
    /// The increase of a counter over the available samples.
    Increase,
    /// The quantile of a histogram that `quantile` specifies.
    Quantile,
}

/// How the series of a group are aggregated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MetricCombination {
    /// The sum.
    #[default]
    Sum,
    /// The maximum.
    Max,
}

/// A question about the past of a metric.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MetricQuery {
    /// The metric, as `/metrics` names it.
    pub metric: String,
    /// Labels that a series must have: a value, or several with `|` between them. One that ends
    /// with `*` stands for all that begin so.
    pub labels: BTreeMap<String, String>,
    /// What is computed.
    pub function: MetricFunction,
    /// From 0 to 1.
    pub quantile: f64,
    /// Labels by which series are kept apart.
    pub by: Vec<String>,
    /// How the others are put together.
    pub combine: MetricCombination,
    /// Whether the samples of the last day are asked, or the older ones, which are further apart.
    pub is_fine: bool,
    /// Where the first step begins, milliseconds since the epoch.
    pub from_ms: u64,
    /// Length of a step.
    pub step_ms: u64,
    /// Number of steps.
    pub steps: usize,
}

/// Why a question has no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum MetricQueryError {
    /// There is no such metric; these have similar names.
    #[error("unknown metric")]
    UnknownMetric(Vec<String>),
    /// The function does not fit the metric.
    #[error("{0}")]
    WrongFunction(String),
    /// More than [`SERIES_MAX`], or than fit one message with so many steps.
    #[error("the result has more than {SERIES_MAX} series or too many steps; narrow the query")]
    TooManySeries,
    /// The files could not be read.
    #[error("{0}")]
    Failed(String),
}

/// A time series in a query result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricSeries {
    /// The labels that identify the series.
    pub labels: BTreeMap<String, String>,
    /// One value for each step; null where there are no samples.
    pub values: Vec<Option<f64>>,
}

impl MetricQuery {
    /// The series that hold what is asked for.
    pub(super) fn series_name(&self) -> String {
        match self.function {
            MetricFunction::Quantile => format!("{}_bucket", self.metric),
            _ => self.metric.clone(),
        }
    }

    /// The step in which `time_ms` lies.
    pub(super) fn step_of(&self, time_ms: u64) -> Option<usize> {
        let step =
            usize::try_from(time_ms.checked_sub(self.from_ms)? / self.step_ms.max(1)).ok()?;
        (step < self.steps).then_some(step)
    }

    /// Where the last step ends.
    pub(super) fn end_ms(&self) -> u64 {
        self.from_ms.saturating_add(self.step_ms.saturating_mul(self.steps as u64))
    }
}
