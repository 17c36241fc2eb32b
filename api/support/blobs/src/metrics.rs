//! Metrics of content.

use prometheus::{IntCounter, IntGauge, Registry};

/// Figures of this node's content. Cheap to clone.
#[derive(Clone)]
pub struct Metrics {
    pub(super) missing: IntGauge,
    pub(super) repaired: IntCounter,
}

impl Metrics {
    /// Creates the figures and registers them.
    pub fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let missing = IntGauge::new(
            "aerodb_content_chunks_missing",
            "Number of missing file chunks that this node could not fetch in its last check.",
        )?;
        let repaired = IntCounter::new(
            "aerodb_content_chunks_repaired_total",
            "Number of missing or corrupted file chunks that were fetched from another node.",
        )?;
        registry.register(Box::new(missing.clone()))?;
        registry.register(Box::new(repaired.clone()))?;
        Ok(Self { missing, repaired })
    }
}
