//! The past of a node's metrics: all that `/metrics` says, every 10 seconds for a day and every 5
//! minutes for a month.
//!
//! [`MetricHistory`] samples the registry and keeps the samples in `metrics/` of the data folder. A
//! [`MetricQuery`] is evaluated on each node, and a [`MetricTable`] puts their answers together.

mod evaluate;
mod frames;
mod history;
mod merge;
mod processor_time;
mod query;
mod series;

pub use history::{MetricHistory, MetricLimits};
pub use merge::MetricTable;
pub use processor_time::ProcessorTime;
pub use query::{
    COARSE_SECONDS, FINE_SECONDS, FINE_SECONDS_MAX, MetricCombination, MetricFunction, MetricQuery,
    MetricQueryError, MetricSeries, POINTS_MAX,
};
