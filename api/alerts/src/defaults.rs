//! The rules that are there from the start. They say what `deploy/monitoring/alerts.yml` says to
//! Prometheus, but for a missing leader, which no rule can tell (see `without_leader`).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::rule::AlertRule;

/// By name.
static RULES: LazyLock<BTreeMap<String, AlertRule>> = LazyLock::new(|| {
    // A test reads it.
    serde_json::from_str(include_str!("defaults.json")).unwrap_or_default()
});

/// The rules that are there from the start.
pub(super) fn rules() -> &'static BTreeMap<String, AlertRule> {
    &RULES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shipped_alert_rules_are_valid() {
        let read: BTreeMap<String, AlertRule> =
            serde_json::from_str(include_str!("defaults.json")).unwrap();
        assert!(read.len() > 10);
        for (name, rule) in read {
            assert!(rule.check().is_ok(), "{name}");
            assert!(!rule.advice.is_empty(), "{name}");
        }
    }
}
