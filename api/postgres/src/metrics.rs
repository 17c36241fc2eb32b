//! Prometheus metrics of connections.

use aerodb_sql::SqlError;
use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    exponential_buckets,
};

/// `RAISE` can invent classes, so only these get a time series of their own.
const ERROR_CLASSES: [&str; 14] =
    ["08", "0A", "22", "23", "25", "28", "40", "42", "53", "54", "55", "57", "P0", "XX"];
/// The label of all other classes.
const OTHER_CLASS: &str = "other";

pub(crate) struct ConnectionMetrics {
    pub(crate) connections: IntGaugeVec,
    pub(crate) logins: IntCounterVec,
    pub(crate) statement_seconds: Histogram,
    errors: IntCounterVec,
    pub(crate) memory_bytes: IntGauge,
    pub(crate) spool_bytes: IntGauge,
}

fn register<M: Collector + Clone + 'static>(
    registry: &Registry,
    metric: prometheus::Result<M>,
) -> prometheus::Result<M> {
    let metric = metric?;
    registry.register(Box::new(metric.clone()))?;
    Ok(metric)
}

impl ConnectionMetrics {
    pub(crate) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let connections = Opts::new("aerodb_postgres_connections", "Open PostgreSQL connections.");
        let logins = Opts::new("aerodb_postgres_logins_total", "Attempts to open a connection.");
        let errors =
            Opts::new("aerodb_postgres_errors_total", "Errors on connections, by SQLSTATE class.");
        let memory = Opts::new("aerodb_postgres_memory_bytes", "Memory that connections hold.");
        let spools = Opts::new("aerodb_postgres_spool_bytes", "Results in temporary files.");
        let statements = HistogramOpts::new(
            "aerodb_postgres_statement_duration_seconds",
            "Duration of statements on connections, including lock waits.",
        )
        .buckets(exponential_buckets(0.000_25, 4.0, 10)?);
        let errors = IntCounterVec::new(errors, &["class"])?;
        // Without any series, the metric would be unknown to charts until the first error.
        errors.with_label_values(&[OTHER_CLASS]).inc_by(0);
        Ok(Self {
            connections: register(registry, IntGaugeVec::new(connections, &["state"]))?,
            logins: register(registry, IntCounterVec::new(logins, &["outcome"]))?,
            statement_seconds: register(registry, Histogram::with_opts(statements))?,
            errors: register(registry, Ok(errors))?,
            memory_bytes: register(registry, IntGauge::with_opts(memory))?,
            spool_bytes: register(registry, IntGauge::with_opts(spools))?,
        })
    }

    pub(crate) fn count_error(&self, error: &SqlError) {
        let class = ERROR_CLASSES.into_iter().find(|class| error.code.as_str().starts_with(*class));
        self.errors.with_label_values(&[class.unwrap_or(OTHER_CLASS)]).inc();
    }
}
