//! Prometheus metrics of repairs and scrubs.

use aerodb_proto as proto;
use prometheus::{IntCounter, IntGauge, Registry};

use crate::base::metrics::register;

pub(super) struct IntegrityMetrics {
    repairs: IntCounter,
    last_repair: IntGauge,
    pub(super) repair_suspended: IntGauge,
    damaged: IntGauge,
    pub(super) diverged: IntGauge,
    scrub_running: IntGauge,
    pub(super) scrub_bytes: IntCounter,
    last_scrub: IntGauge,
}

impl IntegrityMetrics {
    pub(super) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let gauge = |name: &str, help: &str| register(registry, IntGauge::new(name, help)?);
        let counter = |name: &str, help: &str| register(registry, IntCounter::new(name, help)?);
        Ok(Self {
            repairs: counter(
                "aerodb_repairs_total",
                "Repairs of corrupted data on this node, including those before it restarted.",
            )?,
            last_repair: gauge(
                "aerodb_last_repair_timestamp_seconds",
                "Unix time at which the latest repair started, or 0.",
            )?,
            repair_suspended: gauge(
                "aerodb_repair_suspended",
                "1 while this node waits because it has reached its limit of repairs per hour.",
            )?,
            damaged: gauge(
                "aerodb_storage_damaged",
                "1 while this node has found corrupted data and has not repaired it.",
            )?,
            diverged: gauge(
                "aerodb_state_diverged",
                "1 if this node's state digest differs from another node's and no majority confirms it.",
            )?,
            scrub_running: gauge("aerodb_scrub_running", "1 while a scrub runs on this node.")?,
            scrub_bytes: counter("aerodb_scrub_bytes_total", "Bytes verified by finished scrubs.")?,
            last_scrub: gauge(
                "aerodb_last_scrub_timestamp_seconds",
                "Unix time at which the latest scrub finished, or 0.",
            )?,
        })
    }

    pub(super) fn update(&self, status: &proto::IntegrityStatus) {
        self.repairs.inc_by(status.repairs.saturating_sub(self.repairs.get()));
        self.last_repair.set((status.last_repair_ms / 1_000) as i64);
        self.damaged.set(i64::from(!status.damage.is_empty()));
        self.scrub_running.set(i64::from(status.is_scrubbing));
        self.last_scrub.set((status.last_scrub_ms / 1_000) as i64);
    }
}
