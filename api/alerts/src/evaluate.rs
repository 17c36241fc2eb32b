//! Whether a rule holds now, by the past metrics of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_telemetry::metrics::{
    FINE_SECONDS, MetricCombination, MetricFunction, MetricQuery, MetricQueryError, MetricSeries,
};

use super::dependencies::get_dependencies;
use super::rule::{AlertCondition, AlertFigure, AlertRule};
use aerodb_api_core::state::ApiState;

/// Steps of a question, at most, about.
const STEPS: u64 = 60;
/// Samples may be so late.
const LATE_SECONDS: u64 = 3 * FINE_SECONDS;
/// From how much of the past, and for how far ahead, a forecast is made.
const FORECAST_FROM_SECONDS: u64 = 3_600;
const FORECAST_SECONDS: f64 = 4.0 * 3_600.0;
/// A rate over less is chance.
const RATE_SECONDS: u64 = 60;

/// The labels of an alert.
pub(super) type AlertLabels = BTreeMap<String, String>;

/// What the metrics say of a rule. Labels without samples are in neither part: an alert about them
/// stays active, since missing data counts as trouble.
#[derive(Debug, Default)]
pub(super) struct RuleFindings {
    /// For which labels the rule holds, each with the value of its first condition.
    pub(super) holding: BTreeMap<AlertLabels, f64>,
    /// For which labels a recent value says that it does not.
    pub(super) refuted: BTreeSet<AlertLabels>,
}

/// Evaluates `rule` as of now.
pub(super) async fn evaluate(
    state: &ApiState,
    rule: &AlertRule,
    now_ms: u64,
) -> Result<RuleFindings, MetricQueryError> {
    let mut all: Option<RuleFindings> = None;
    for condition in &rule.conditions {
        let found = match condition_findings(state, rule, condition, now_ms).await {
            // Nothing has been counted under this name so far.
            Err(MetricQueryError::UnknownMetric(_)) => RuleFindings::default(),
            found => found?,
        };
        all = Some(match all {
            None => found,
            Some(mut all) => {
                all.holding.retain(|labels, _| found.holding.contains_key(labels));
                all.refuted.extend(found.refuted);
                all
            }
        });
    }
    Ok(all.unwrap_or_default())
}

/// Whether a node has `metric`, or has counted under this name. While no node answers, nothing is
/// held against it.
pub(super) async fn is_known(state: &ApiState, metric: &str) -> bool {
    let now_ms = state.now_ms();
    let query = MetricQuery {
        metric: metric.to_owned(),
        labels: BTreeMap::new(),
        function: MetricFunction::Value,
        quantile: 0.99,
        by: Vec::new(),
        combine: MetricCombination::default(),
        is_fine: true,
        from_ms: now_ms.saturating_sub(RATE_SECONDS * 1_000),
        step_ms: RATE_SECONDS * 1_000,
        steps: 1,
    };
    let found = (get_dependencies(state).query_metrics)(state, &query).await;
    !matches!(found, Err(MetricQueryError::UnknownMetric(_)))
}

async fn condition_findings(
    state: &ApiState,
    rule: &AlertRule,
    condition: &AlertCondition,
    now_ms: u64,
) -> Result<RuleFindings, MetricQueryError> {
    let seconds = match condition.figure {
        AlertFigure::Forecast => FORECAST_FROM_SECONDS,
        _ => rule.for_seconds + LATE_SECONDS,
    };
    let least =
        if condition.function == MetricFunction::Value { FINE_SECONDS } else { RATE_SECONDS };
    let step = (seconds / STEPS).next_multiple_of(FINE_SECONDS).max(least);
    let steps = seconds.div_ceil(step) + 1;
    let query = |metric: &str| MetricQuery {
        metric: metric.to_owned(),
        labels: condition.labels.clone(),
        function: condition.function,
        quantile: condition.quantile.unwrap_or(0.99),
        by: rule.by.clone(),
        combine: condition.combine,
        is_fine: true,
        from_ms: now_ms.saturating_sub(steps * step * 1_000),
        step_ms: step * 1_000,
        steps: usize::try_from(steps).unwrap_or(1),
    };
    let (values, _) =
        (get_dependencies(state).query_metrics)(state, &query(&condition.metric)).await?;
    let divisors = match &condition.divided_by {
        Some(metric) => {
            Some((get_dependencies(state).query_metrics)(state, &query(metric)).await?.0)
        }
        None => None,
    };
    Ok(findings((rule, condition), values, divisors.as_deref(), (step, now_ms)))
}

/// What `series`, of one value for each `step_seconds` up to now, say of a condition.
fn findings(
    (rule, condition): (&AlertRule, &AlertCondition),
    series: Vec<MetricSeries>,
    divisors: Option<&[MetricSeries]>,
    (step_seconds, now_ms): (u64, u64),
) -> RuleFindings {
    let mut found = RuleFindings::default();
    for series in series {
        let divisor = divisors.into_iter().flatten().find(|other| other.labels == series.labels);
        let value = |(at, value): (usize, &Option<f64>)| {
            let value = (*value)?;
            let value = match (divisors, divisor) {
                (None, _) => value,
                (Some(_), Some(divisor)) => {
                    let divisor = divisor.values.get(at).copied().flatten();
                    value / divisor.filter(|divisor| *divisor != 0.0)?
                }
                (Some(_), None) => return None,
            };
            Some(match condition.figure {
                AlertFigure::Age => now_ms as f64 / 1e3 - value,
                _ => value,
            })
        };
        let values: Vec<Option<f64>> = series.values.iter().enumerate().map(value).collect();
        let figure = match condition.figure {
            AlertFigure::Forecast => {
                forecast(&values, step_seconds).filter(|value| condition.holds(*value))
            }
            _ => held(condition, &values, rule.for_seconds.div_ceil(step_seconds)),
        };
        match (figure, last_value(&values)) {
            (Some(value), _) => {
                found.holding.insert(series.labels, value);
            }
            // A forecast is refuted by the forecast, whatever the value is now.
            (None, Some((_, value)))
                if condition.figure == AlertFigure::Forecast || !condition.holds(value) =>
            {
                found.refuted.insert(series.labels);
            }
            (None, _) => {}
        }
    }
    found
}

/// The last value that is known, with its step.
fn last_value(values: &[Option<f64>]) -> Option<(usize, f64)> {
    values.iter().enumerate().rev().find_map(|(at, value)| Some((at, (*value)?)))
}

/// The last value, if the condition has held for `steps` steps. Steps without samples go on as the
/// one before them: a node that goes silent in trouble has not got well.
fn held(condition: &AlertCondition, values: &[Option<f64>], steps: u64) -> Option<f64> {
    let (_, value) = last_value(values)?;
    let holds = |value: &Option<f64>| value.is_none_or(|value| condition.holds(value));
    let begun = values.iter().rposition(|value| !holds(value)).map_or(0, |at| at + 1);
    let first = begun + values.get(begun..)?.iter().position(Option::is_some)?;
    // The newest step has often no sample yet.
    let since = u64::try_from(values.len().saturating_sub(first + 1)).unwrap_or(u64::MAX);
    (since >= steps).then_some(value)
}

/// What the values come to if they go on as they have: a straight line through all of them.
fn forecast(values: &[Option<f64>], step_seconds: u64) -> Option<f64> {
    let points: Vec<(f64, f64)> = values
        .iter()
        .enumerate()
        .filter_map(|(at, value)| Some((at as f64 * step_seconds as f64, (*value)?)))
        .collect();
    // Half of the time at least: what has just begun goes on otherwise.
    if points.len() * 2 < values.len() {
        return None;
    }
    let count = points.len() as f64;
    let (time, value) = points.iter().fold((0.0, 0.0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    let (time, value) = (time / count, value / count);
    let (spread, slope) = points.iter().fold((0.0, 0.0), |sum, one| {
        let (from_time, from_value) = (one.0 - time, one.1 - value);
        (sum.0 + from_time * from_time, sum.1 + from_time * from_value)
    });
    let last = points.last()?.0;
    Some(value + slope / spread.max(f64::MIN_POSITIVE) * (last + FORECAST_SECONDS - time))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn above(limit: f64) -> AlertCondition {
        serde_json::from_value(json!({"metric": "m", "above": limit})).unwrap()
    }

    #[test]
    fn condition_holds_for_the_whole_time_or_not_at_all() {
        let (yes, no, none) = (Some(9.0), Some(1.0), None);
        for (values, steps, expected) in [
            (vec![no, yes, yes, yes], 2, Some(9.0)),
            (vec![no, yes, yes, yes], 3, None),
            // A node that was down for a moment.
            (vec![yes, yes, none, yes], 3, Some(9.0)),
            (vec![yes, yes, yes, no], 1, None),
            // It has only just begun to be measured.
            (vec![none, none, none, yes], 3, None),
            (vec![none, none, none, yes], 0, Some(9.0)),
            // A node that went silent in trouble, and one that was well.
            (vec![no, yes, none, none], 2, Some(9.0)),
            (vec![yes, no, none, none], 1, None),
            (vec![], 0, None),
        ] {
            assert_eq!(held(&above(5.0), &values, steps), expected, "{values:?} {steps}");
        }
    }

    #[test]
    fn forecast_goes_on_as_the_last_hour() {
        // A gigabyte less every minute.
        let values: Vec<_> = (0..60).map(|minute| Some(100.0 - f64::from(minute))).collect();
        let found = forecast(&values, 60).unwrap();
        assert!((found - (41.0 - 240.0)).abs() < 1e-6, "{found}");
        assert_eq!(forecast(&[None, None, None, Some(1.0)], 60), None);
    }

    /// Each shipped rule, with values of its conditions by which it holds, and others by which it
    /// does not. A forecast gets values that change by the second number in each minute.
    #[test]
    fn shipped_alert_rules_hold_in_trouble_only() {
        const NOW: f64 = 1_800_000_000.0;
        const GB: f64 = 1e9;
        type Course = (f64, f64);
        let cases: &[(&str, &[Course], &[Course])] = &[
            ("errors", &[(2.0, 0.0)], &[(0.05, 0.0)]),
            ("node_gone", &[(75.0, 0.0)], &[(1.0, 0.0)]),
            ("replica_lags", &[(30.0, 0.0), (0.5, 0.0)], &[(0.2, 0.0), (0.5, 0.0)]),
            ("replica_falls_behind", &[(1.0, 0.0)], &[(0.0, 0.0)]),
            ("snapshot_outrun", &[(0.01, 0.0)], &[(0.0, 0.0)]),
            ("node_recovering", &[(1.0, 0.0)], &[(0.0, 0.0)]),
            ("storage_repaired", &[(NOW - 60.0, 0.0)], &[(0.0, 0.0)]),
            ("storage_damaged", &[(1.0, 0.0)], &[(0.0, 0.0)]),
            ("state_diverged", &[(1.0, 0.0)], &[(0.0, 0.0)]),
            ("settings_mismatched", &[(1.0, 0.0)], &[(0.0, 0.0)]),
            ("disk_almost_full", &[(0.1, 0.0)], &[(0.5, 0.0)]),
            (
                "disk_full_soon",
                &[(50.0 * GB, -GB), (0.3, 0.0)],
                &[(50.0 * GB, -0.1 * GB), (0.3, 0.0)],
            ),
            ("slow_fsync", &[(0.4, 0.0), (5.0, 0.0)], &[(0.4, 0.0), (0.1, 0.0)]),
            ("backup_old", &[(NOW - 2e5, 0.0), (NOW - 2e5, 0.0)], &[(0.0, 0.0), (0.0, 0.0)]),
            ("backup_missing", &[(0.0, 0.0)], &[(NOW - 60.0, 0.0)]),
            ("backups_missed", &[(3.0, 0.0)], &[(1.0, 0.0)]),
            ("backup_archive_behind", &[(90.0, 0.0)], &[(12.0, 0.0)]),
            ("backup_target_down", &[(0.0, 0.0)], &[(1.0, 0.0)]),
            ("backup_not_restorable", &[(1.0, 0.0)], &[(0.0, 0.0)]),
            ("backup_cleanup_failed", &[(1.0, 0.0)], &[(0.0, 0.0)]),
            ("backup_unproven", &[(2e5, 0.0)], &[(9e4, 0.0)]),
            ("certificate_of_nodes_expires", &[(20.0, 0.0)], &[(700.0, 0.0)]),
            ("certificate_of_clients_expires", &[(2.0, 0.0)], &[(30.0, 0.0)]),
            ("certificate_not_ordered", &[(3.0, 0.0)], &[(0.0, 0.0)]),
            ("clock_ahead", &[(5.0, 0.0)], &[(0.1, 0.0)]),
            ("clock_behind", &[(-5.0, 0.0)], &[(-0.1, 0.0)]),
            ("query_near_limit", &[(0.6, 0.0)], &[(0.1, 0.0)]),
            ("trigger_waits", &[(1_000.0, 0.0)], &[(3.0, 0.0)]),
            ("trigger_loses_changes", &[(0.9, 0.0)], &[(0.1, 0.0)]),
        ];
        let rules = super::super::defaults::rules();
        let tested: Vec<&str> = cases.iter().map(|(name, ..)| *name).collect();
        let mut shipped: Vec<&str> = rules.keys().map(String::as_str).collect();
        shipped.sort_by_key(|name| tested.iter().position(|tested| tested == name));
        assert_eq!(shipped, tested);
        let holds = |rule: &AlertRule, courses: &[Course]| {
            assert_eq!(rule.conditions.len(), courses.len());
            rule.conditions.iter().zip(courses).all(|(condition, (first, change))| {
                let steps = rule.for_seconds / 60 + 60;
                let value = |step: u64| Some(first + change * step as f64);
                let values = (0..steps).map(value).collect();
                let series = MetricSeries { labels: BTreeMap::new(), values };
                // The quotient is what the case has.
                let ones = MetricSeries {
                    labels: BTreeMap::new(),
                    values: vec![Some(1.0); usize::try_from(steps).unwrap()],
                };
                let divisors = condition.divided_by.is_some().then(|| vec![ones]);
                let now = (60, NOW as u64 * 1_000);
                let found = findings((rule, condition), vec![series], divisors.as_deref(), now);
                assert_ne!(found.holding.is_empty(), found.refuted.is_empty());
                !found.holding.is_empty()
            })
        };
        for (name, trouble, well) in cases {
            assert!(holds(&rules[*name], trouble), "{name}");
            assert!(!holds(&rules[*name], well), "{name}");
        }
        let dead_peer = [(30.0, 60.0), (30.0, 60.0)];
        assert!(!holds(&rules["replica_lags"], &dead_peer));
    }
}
