//! A rule: conditions on metrics, for how long they have to hold, and who is told.

use std::collections::BTreeMap;

use aerodb_telemetry::metrics::{MetricCombination, MetricFunction};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use aerodb_api_http::error::Problem;

/// Conditions of a rule, at most.
const CONDITIONS_MAX: usize = 3;
/// Seconds for which a rule may have to hold, at most.
const FOR_SECONDS_MAX: u64 = 86_400;
const TEXT_CHARS_MAX: usize = 1_000;

/// The urgency of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AlertSeverity {
    /// Requires action today.
    Warning,
    /// Requires immediate action.
    Critical,
}

/// The value that is compared with the threshold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AlertFigure {
    /// The value itself.
    #[default]
    Value,
    /// The seconds since the timestamp that the metric contains.
    Age,
    /// The value predicted in four hours from the trend of the last hour.
    Forecast,
}

/// A condition on a metric. Either `above` or `below` is given.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AlertCondition {
    /// The metric name, as in `/metrics`.
    pub(super) metric: String,
    /// The function to apply, as in `POST /admin/metrics/query`.
    #[serde(default)]
    pub(super) function: MetricFunction,
    #[serde(default)]
    pub(super) quantile: Option<f64>,
    #[serde(default)]
    pub(super) labels: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) combine: MetricCombination,
    /// A metric by which the first is divided.
    #[serde(default)]
    pub(super) divided_by: Option<String>,
    #[serde(default)]
    pub(super) figure: AlertFigure,
    /// The condition is true above this threshold.
    #[serde(default)]
    pub(super) above: Option<f64>,
    /// The condition is true below this threshold.
    #[serde(default)]
    pub(super) below: Option<f64>,
}

/// An alert rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AlertRule {
    /// The notification text. Placeholders are `{value}`, `{percent}` (the value as a percentage)
    /// and labels such as `{node}`.
    pub(super) summary: String,
    /// The recommended action.
    #[serde(default)]
    pub(super) advice: String,
    pub(super) severity: AlertSeverity,
    /// The conditions, which must all be true for the same labels.
    pub(super) conditions: Vec<AlertCondition>,
    /// The labels to group by, such as `node`. Each group has its own alert.
    #[serde(default)]
    pub(super) by: Vec<String>,
    /// How long the conditions must be true before the alert fires.
    #[serde(default)]
    pub(super) for_seconds: u64,
    /// The receivers to notify. An empty list means all receivers.
    #[serde(default)]
    pub(super) receivers: Vec<String>,
    /// Whether the rule is evaluated.
    #[serde(default = "is_true")]
    pub(super) enabled: bool,
}

fn is_true() -> bool {
    true
}

impl AlertCondition {
    /// Whether the condition holds for `value`.
    pub(super) fn holds(&self, value: f64) -> bool {
        self.above.is_some_and(|above| value > above)
            || self.below.is_some_and(|below| value < below)
    }
}

impl AlertRule {
    /// Refuses a rule that cannot be evaluated, or never holds.
    pub(super) fn check(&self) -> Result<(), Problem> {
        let refused = |path: String, message: &str| Err(Problem::parameter(&path, message));
        if !(1..=CONDITIONS_MAX).contains(&self.conditions.len()) {
            return refused("/conditions".into(), "expected 1 to 3 conditions");
        }
        for (at, condition) in self.conditions.iter().enumerate() {
            let path = |member: &str| format!("/conditions/{at}/{member}");
            match (condition.above, condition.below) {
                (Some(_), None) | (None, Some(_)) => {}
                _ => return refused(path("above"), "expected exactly one of `above` and `below`"),
            }
            if condition.quantile.is_some_and(|quantile| !(0.0..=1.0).contains(&quantile)) {
                return refused(path("quantile"), "expected a number from 0 to 1, such as 0.99");
            }
            let is_negative = condition.below.is_some_and(|below| below <= 0.0)
                && condition.figure != AlertFigure::Forecast
                && condition.function != MetricFunction::Value;
            if is_negative {
                return refused(path("below"), "must be greater than 0 for a rate or quantile");
            }
        }
        if self.for_seconds > FOR_SECONDS_MAX {
            return refused("/for_seconds".into(), "must be at most 86400 (one day)");
        }
        let is_long = |text: &str| text.chars().count() > TEXT_CHARS_MAX;
        if self.summary.trim().is_empty() || is_long(&self.summary) || is_long(&self.advice) {
            return refused(
                "/summary".into(),
                "expected a summary of 1 to 1,000 characters, and at most 1,000 characters in \
                 `advice`",
            );
        }
        Ok(())
    }

    /// The rule's summary for an alert.
    pub(super) fn summary_of(&self, labels: &BTreeMap<String, String>, value: f64) -> String {
        // Fractions say something of small figures only.
        let scale = if value.abs() < 100.0 { 1_000.0 } else { 1.0 };
        let percent = format!("{} %", (value * 100.0).round());
        let value = format!("{}", (value * scale).round() / scale);
        let filled = self.summary.replace("{value}", &value).replace("{percent}", &percent);
        labels
            .iter()
            .fold(filled, |text, (name, value)| text.replace(&format!("{{{name}}}"), value))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule(condition: serde_json::Value) -> AlertRule {
        let rule = json!({
            "summary": "{node} is at {value}", "severity": "warning", "conditions": [condition],
        });
        serde_json::from_value(rule).unwrap()
    }

    #[test]
    fn rules_that_can_never_hold_are_refused_with_the_place() {
        assert!(rule(json!({"metric": "m", "above": 3})).check().is_ok());
        for (condition, place) in [
            (json!({"metric": "m"}), "/conditions/0/above"),
            (json!({"metric": "m", "above": 1, "below": 2}), "/conditions/0/above"),
            (json!({"metric": "m", "function": "rate", "below": 0}), "/conditions/0/below"),
            (json!({"metric": "m", "quantile": 99, "above": 1}), "/conditions/0/quantile"),
        ] {
            let problem = rule(condition.clone()).check().unwrap_err();
            assert_eq!(problem.mistakes()[0].path, place, "{condition}");
        }
    }

    #[test]
    fn summary_has_the_labels_and_the_value() {
        let labels = [("node".to_owned(), "2".to_owned())].into();
        let rule = rule(json!({"metric": "m", "above": 3}));
        assert_eq!(rule.summary_of(&labels, 0.123_45), "2 is at 0.123");
        let rule = AlertRule { summary: "{percent} is free".to_owned(), ..rule };
        assert_eq!(rule.summary_of(&labels, 0.146), "15 % is free");
    }
}
