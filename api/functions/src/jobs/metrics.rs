//! The metrics of delayed jobs.

use std::sync::OnceLock;

use aerodb_api_core::state::ApiState;
use prometheus::{Gauge, Histogram, HistogramOpts, IntCounterVec, Opts, Registry};

const DELAY_BUCKETS_SECONDS: [f64; 7] = [0.05, 0.25, 1.0, 5.0, 30.0, 300.0, 3_600.0];

/// Every node reports the gauges for the whole cluster, and counts the attempts that it makes.
pub(super) struct JobMetrics {
    pub(super) pending: Gauge,
    pub(super) unfinished: Gauge,
    pub(super) overdue: Gauge,
    pub(super) start_delay: Histogram,
    pub(super) failures: IntCounterVec,
}

impl JobMetrics {
    /// Adds the metrics to this node's registry.
    pub(super) fn register(state: &ApiState) {
        match Self::create(state.front().registry()) {
            Ok(metrics) => {
                state.service::<OnceLock<Self>>().get_or_init(|| metrics);
            }
            // A second API on the same registry, in tests.
            Err(error) => tracing::debug!(%error, "failed to register job metrics"),
        }
    }

    /// Calls `change` if the metrics are registered.
    pub(super) fn update(state: &ApiState, change: impl FnOnce(&Self)) {
        let registered = state.service::<OnceLock<Self>>();
        if let Some(metrics) = registered.get() {
            change(metrics);
        }
    }

    fn create(registry: &Registry) -> Result<Self, prometheus::Error> {
        let pending = Gauge::new("aerodb_jobs_pending", "Delayed jobs that have not started.")?;
        let help = "Delayed jobs that are running, wait for a retry or have failed permanently.";
        let unfinished = Gauge::new("aerodb_jobs_unfinished", help)?;
        let help = "How long the earliest pending job has been due.";
        let overdue = Gauge::new("aerodb_jobs_overdue_seconds", help)?;
        let help = "Time from the due time of a job until its first attempt.";
        let options = HistogramOpts::new("aerodb_jobs_start_delay_seconds", help);
        let start_delay = Histogram::with_opts(options.buckets(DELAY_BUCKETS_SECONDS.to_vec()))?;
        let options = Opts::new("aerodb_jobs_failures_total", "Failed attempts of delayed jobs.");
        let failures = IntCounterVec::new(options, &["target"])?;
        for gauge in [&pending, &unfinished, &overdue] {
            registry.register(Box::new(gauge.clone()))?;
        }
        registry.register(Box::new(start_delay.clone()))?;
        registry.register(Box::new(failures.clone()))?;
        Ok(Self { pending, unfinished, overdue, start_delay, failures })
    }
}
