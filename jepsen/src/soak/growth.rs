//! Turns samples into curves with one value per period, and decides whether they keep growing.

use serde::Serialize;

use super::usage::UsageSample;
use super::{PERIODS, SAMPLES_PER_PERIOD};

/// The periods in which caches fill, and the history of the initial load expires.
const WARM_UP_PERIODS: usize = 4;
/// The growth that is allowed for a curve that rises in every period after the warm-up.
const UNBROKEN_RISE_PERCENT_MAX: f64 = 2.0;
const MIB: f64 = (1 << 20) as f64;

#[derive(Clone, Copy, Debug, Serialize)]
enum GrowthRule {
    /// The curve is only reported.
    Unchecked,
    /// After the warm-up, the last third must not exceed the first by this percentage while it also
    /// exceeds the second. The latter allows a cycle of growth and compaction.
    Steady { percent_max: f64 },
    /// For files that are rotated at a size that one run does not reach repeatedly.
    Capped { max: f64 },
}

#[derive(Debug, Serialize)]
pub(super) struct UsageCurve {
    name: &'static str,
    rule: GrowthRule,
    /// One for each completed period.
    values: Vec<f64>,
}

impl UsageCurve {
    pub(super) fn find_problem(&self) -> Option<String> {
        let name = self.name;
        match self.rule {
            GrowthRule::Unchecked => None,
            GrowthRule::Steady { percent_max } => {
                // An aborted run has already failed.
                let steady = self.values.get(WARM_UP_PERIODS..PERIODS as usize)?;
                let thirds: Vec<f64> = steady.chunks(steady.len() / 3).map(average).collect();
                let [first, second, last] = thirds[..] else { unreachable!("not three thirds") };
                let percent = (last / first - 1.0) * 100.0;
                let always_rises = steady.is_sorted_by(|before, after| before < after);
                let is_growing = (percent > percent_max && last > second)
                    || (percent > UNBROKEN_RISE_PERCENT_MAX && always_rises);
                is_growing.then(|| format!("{name} keeps growing: {thirds:.1?}"))
            }
            GrowthRule::Capped { max } => {
                let excess = self.values.iter().find(|value| **value > max)?;
                Some(format!("{name} has reached {excess:.1}, but the limit is {max}"))
            }
        }
    }
}

fn average(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Builds a curve for each resource. A `ratio` divides the increases of two counters in each
/// period, and a `level` averages a gauge over the period.
pub(super) fn build_curves(samples: &[UsageSample]) -> Vec<UsageCurve> {
    type Reading = fn(&UsageSample) -> f64;
    let length = SAMPLES_PER_PERIOD as usize;
    let periods = || samples.windows(length + 1).step_by(length);
    let ratio = |name, rule, dividend: Reading, divisor: Reading| {
        let values = periods().map(|period| {
            let increase = |read: Reading| read(&period[length]) - read(&period[0]);
            increase(dividend) / increase(divisor)
        });
        UsageCurve { name, rule, values: values.collect() }
    };
    let level = |name, rule, read: Reading| {
        let values = periods().map(|period| average(&period.iter().map(read).collect::<Vec<_>>()));
        UsageCurve { name, rule, values: values.collect() }
    };
    let requests: Reading = |sample| sample.requests as f64;
    let steady = GrowthRule::Steady { percent_max: 10.0 };
    // CPU time also varies with the other work on the machine.
    let steady_cpu = GrowthRule::Steady { percent_max: 20.0 };
    // The allowances in docs/operations/sizing.md.
    let raft_log_cap = GrowthRule::Capped { max: 512.0 };
    let telemetry_cap = GrowthRule::Capped { max: 320.0 };
    vec![
        ratio("Requests per second", GrowthRule::Unchecked, requests, |it| it.seconds),
        ratio("CPU ms per request", steady_cpu, |it| it.cpu_ms as f64, requests),
        level("Memory, MiB", steady, |it| it.memory_bytes as f64 / MIB),
        level("Open files", steady, |it| it.open_files as f64),
        level("Data, MiB", steady, |it| it.data_bytes as f64 / MIB),
        level("Raft log, MiB", raft_log_cap, |it| it.raft_log_bytes as f64 / MIB),
        level("Logs and metrics, MiB", telemetry_cap, |it| it.telemetry_bytes as f64 / MIB),
        level("Backups, MiB", GrowthRule::Unchecked, |it| it.backup_bytes as f64 / MIB),
    ]
}

/// A Markdown table with a column for each period.
pub(super) fn render_curves(curves: &[UsageCurve]) -> String {
    let periods: Vec<String> = (1..=PERIODS).map(|period| period.to_string()).collect();
    let mut table =
        format!("| Period | {} |\n|---|{}\n", periods.join(" | "), "--:|".repeat(periods.len()));
    for curve in curves {
        let values: Vec<String> = curve.values.iter().map(|value| format!("{value:.1}")).collect();
        table += &format!("| {} | {} |\n", curve.name, values.join(" | "));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_growing(values: [u32; PERIODS as usize]) -> bool {
        let rule = GrowthRule::Steady { percent_max: 10.0 };
        let curve = UsageCurve { name: "Memory", rule, values: values.map(f64::from).into() };
        curve.find_problem().is_some()
    }

    #[test]
    fn only_growth_after_the_warm_up_fails_the_soak() {
        assert!(is_growing([50, 52, 54, 56, 58, 60, 62, 64, 66, 68]), "a leak");
        assert!(is_growing([90, 91, 92, 93, 94, 95, 96, 97, 98, 99]), "a slow leak");
        assert!(is_growing([50, 50, 50, 50, 50, 50, 49, 49, 55, 65]), "a late leak");
        assert!(!is_growing([10, 20, 30, 40, 50, 51, 50, 52, 51, 52]), "a cache");
        assert!(!is_growing([50, 60, 70, 80, 50, 60, 70, 80, 90, 50]), "compactions");
    }
}
