//! Metrics of the change feed.

use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

/// The feed's metrics. Cheap to clone.
#[derive(Clone)]
pub struct Metrics {
    pub(super) subscriptions: IntGauge,
    pub(super) from_disk: IntCounter,
    pub(super) from_memory: IntCounter,
}

impl Metrics {
    /// Creates and registers the metrics.
    pub fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let help = "Open change feed subscriptions.";
        let subscriptions = IntGauge::new("aerodb_feed_subscriptions", help)?;
        let help = "Reads by change feed subscriptions, by source.";
        let reads = IntCounterVec::new(Opts::new("aerodb_feed_reads_total", help), &["from"])?;
        registry.register(Box::new(subscriptions.clone()))?;
        registry.register(Box::new(reads.clone()))?;
        let from = |place: &str| reads.with_label_values(&[place]);
        Ok(Self { subscriptions, from_disk: from("disk"), from_memory: from("memory") })
    }
}
