//! The rules that are there from the start. They say what `deploy/monitoring/alerts.yml` says to
//! Prometheus, but for a missing leader, which no rule can tell (see `without_leader`).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::rule::AlertRule;

/// By name.
static RULES: LazyLock<BTreeMap<String, AlertRule>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("defaults.json")).expect("the shipped rules must be valid")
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
        assert!(rules().len() > 10);
        for (name, rule) in rules() {
            assert!(rule.check().is_ok(), "{name}");
            assert!(!rule.advice.is_empty(), "{name}");
        }
    }
}
