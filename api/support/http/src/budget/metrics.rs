//! Metrics of the memory budgets.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

/// The metrics of one budget.
pub(super) struct BudgetMetrics {
    reserved: IntGauge,
    pub(super) refused: IntCounter,
    pub(super) cut: IntCounter,
}

impl BudgetMetrics {
    /// Registers the metrics, and returns those of each budget.
    pub(super) fn register(registry: &Registry) -> Result<[Self; 6], prometheus::Error> {
        let help = "Memory reserved in each memory budget, in bytes.";
        let reserved = IntGaugeVec::new(Opts::new("aerodb_http_budget_bytes", help), &["budget"])?;
        let help = "Transfers rejected because a memory budget or a caller's share was full.";
        let refused =
            IntCounterVec::new(Opts::new("aerodb_http_budget_refusals_total", help), &["budget"])?;
        let help = "Slow transfers aborted under memory pressure.";
        let cut =
            IntCounterVec::new(Opts::new("aerodb_http_budget_cutoffs_total", help), &["budget"])?;
        registry.register(Box::new(reserved.clone()))?;
        registry.register(Box::new(refused.clone()))?;
        registry.register(Box::new(cut.clone()))?;
        let budgets = ["bodies", "responses", "downloads", "sockets", "policy_changes", "queries"];
        Ok(budgets.map(|budget| Self {
            reserved: reserved.with_label_values(&[budget]),
            refused: refused.with_label_values(&[budget]),
            cut: cut.with_label_values(&[budget]),
        }))
    }

    pub(super) fn set_reserved(&self, bytes: usize) {
        self.reserved.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}
