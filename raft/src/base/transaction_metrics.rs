//! Prometheus metrics of interactive transactions and their locks.

use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, Registry};

use crate::base::metrics::register;

const WAIT_SECONDS: &[f64] = &[0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10.0, 60.0];

/// The metrics. Their help strings describe them.
pub(crate) struct TransactionMetrics {
    pub(crate) open: IntGauge,
    pub(crate) lock_waiters: IntGauge,
    pub(crate) lock_wait_seconds: Histogram,
    pub(crate) committed: IntCounter,
    pub(crate) lost: IntCounter,
    pub(crate) hidden_batches: IntCounter,
}

impl TransactionMetrics {
    /// Creates and registers the metrics.
    pub(crate) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let gauge = |name: &str, help: &str| register(registry, IntGauge::new(name, help)?);
        let counter = |name: &str, help: &str| register(registry, IntCounter::new(name, help)?);
        let waits = HistogramOpts::new(
            "aerodb_lock_wait_duration_seconds",
            "Time that a statement or write has waited for a lock on this leader.",
        );
        let waits = Histogram::with_opts(waits.buckets(WAIT_SECONDS.to_vec()))?;
        Ok(Self {
            open: gauge(
                "aerodb_transactions_open",
                "Transactions of database connections that are open on this leader.",
            )?,
            lock_waiters: gauge(
                "aerodb_lock_waiters",
                "Statements and writes that are waiting for a lock on this leader.",
            )?,
            lock_wait_seconds: register(registry, waits)?,
            committed: counter(
                "aerodb_transactions_committed_total",
                "Transactions of this node's database connections that have committed changes.",
            )?,
            hidden_batches: counter(
                "aerodb_hidden_steps_total",
                "Log entries by which this leader has written or reverted uncommitted rows.",
            )?,
            lost: counter(
                "aerodb_transactions_lost_total",
                "Open transactions of this node's database connections that lost their leader.",
            )?,
        })
    }
}
