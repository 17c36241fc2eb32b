//! Figures of functions in `/metrics`.

use std::time::Duration;

use aerodb_engine::view::UnreadChanges;
use prometheus::{
    CounterVec, GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, IntGaugeVec, Opts, Registry,
};

use super::activity::Invocation;

/// Bounds of the buckets of durations, seconds.
const SECONDS: [f64; 9] = [0.005, 0.02, 0.1, 0.5, 1.0, 2.5, 10.0, 60.0, 150.0];

/// Figures of this node's calls, by function.
pub(super) struct Metrics {
    calls: IntCounterVec,
    errors: IntCounterVec,
    duration: HistogramVec,
    cpu: CounterVec,
    cold_starts: HistogramVec,
    triggers: TriggerMetrics,
}

/// Figures of triggers that follow changes, by function and collection. The leader has them.
#[derive(Clone)]
struct TriggerMetrics {
    waiting: IntGaugeVec,
    behind: GaugeVec,
    room_used: GaugeVec,
    gaps: IntCounterVec,
}

impl TriggerMetrics {
    fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let by = &["function", "collection"];
        let help = "Changes that a trigger has read but not yet delivered, at most 1,000. \
             Reported by the leader.";
        let waiting = IntGaugeVec::new(Opts::new("aerodb_function_trigger_waiting", help), by)?;
        let help = "Age of the oldest change that a trigger's receiver has not accepted. \
             Reported by the leader.";
        let behind = GaugeVec::new(Opts::new("aerodb_function_trigger_behind_seconds", help), by)?;
        let help = "Fraction of a trigger's backlog capacity in use. At 1, the oldest changes are \
            lost. Reported by the leader.";
        let room_used =
            GaugeVec::new(Opts::new("aerodb_function_trigger_room_used_ratio", help), by)?;
        let help = "Number of times a trigger lost changes because its backlog was full.";
        let gaps = IntCounterVec::new(Opts::new("aerodb_function_trigger_gaps_total", help), by)?;
        registry.register(Box::new(waiting.clone()))?;
        registry.register(Box::new(behind.clone()))?;
        registry.register(Box::new(room_used.clone()))?;
        registry.register(Box::new(gaps.clone()))?;
        Ok(Self { waiting, behind, room_used, gaps })
    }
}

impl Metrics {
    /// Creates the figures and registers them.
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let by = &["function"];
        let calls = IntCounterVec::new(
            Opts::new("aerodb_function_calls_total", "Completed invocations."),
            by,
        )?;
        let help = "Invocations that failed or returned a status of 500 or higher.";
        let errors = IntCounterVec::new(Opts::new("aerodb_function_errors_total", help), by)?;
        let help = "Time from receiving a request until all work for it has finished.";
        let options =
            HistogramOpts::new("aerodb_function_duration_seconds", help).buckets(SECONDS.to_vec());
        let duration = HistogramVec::new(options, by)?;
        let cpu = CounterVec::new(
            Opts::new("aerodb_function_cpu_seconds_total", "CPU time used by invocations."),
            by,
        )?;
        let help = "Time that invocations spent waiting for a cold start.";
        let options = HistogramOpts::new("aerodb_function_cold_start_seconds", help)
            .buckets(SECONDS.to_vec());
        let cold_starts = HistogramVec::new(options, by)?;
        registry.register(Box::new(cold_starts.clone()))?;
        registry.register(Box::new(calls.clone()))?;
        registry.register(Box::new(errors.clone()))?;
        registry.register(Box::new(duration.clone()))?;
        registry.register(Box::new(cpu.clone()))?;
        let triggers = TriggerMetrics::new(registry)?;
        Ok(Self { calls, errors, duration, cpu, cold_starts, triggers })
    }

    /// Counts a call whose function had to be loaded first.
    pub(super) fn cold_start(&self, function: &str, took: Duration) {
        self.cold_starts.with_label_values(&[function]).observe(took.as_secs_f64());
    }

    /// Counts a call that has ended.
    pub(super) fn ended(&self, call: &Invocation) {
        let by = &[call.function.as_str()];
        self.calls.with_label_values(by).inc();
        self.errors.with_label_values(by).inc_by(call.has_failed().into());
        self.duration.with_label_values(by).observe(call.duration_ms / 1_000.0);
        self.cpu.with_label_values(by).inc_by(call.cpu_ms / 1_000.0);
    }

    pub(super) fn trigger(&self, function: &str, collection: &str) -> BacklogGauges {
        let labels = [function.to_owned(), collection.to_owned()];
        // From the beginning, so that its rise is seen.
        self.triggers.gaps.with_label_values(&[function, collection]);
        BacklogGauges(Some((self.triggers.clone(), labels)))
    }
}

/// The changes of a trigger that wait. Nothing is shown once it is dropped.
#[derive(Default)]
pub(super) struct BacklogGauges(Option<(TriggerMetrics, [String; 2])>);

impl BacklogGauges {
    /// So many changes were read and not called for.
    pub(super) fn waiting(&self, changes: usize) {
        if let Some((metrics, labels)) = &self.0 {
            let changes = i64::try_from(changes).unwrap_or(i64::MAX);
            metrics.waiting.with_label_values(labels).set(changes);
        }
    }

    /// These are all that were not called for.
    pub(super) fn unread(&self, changes: Option<UnreadChanges>, now_ms: u64) {
        if let Some((metrics, labels)) = &self.0 {
            let age_ms = changes.map_or(0, |changes| now_ms.saturating_sub(changes.since_ms));
            metrics.behind.with_label_values(labels).set(age_ms as f64 / 1e3);
            let room_used = changes.map_or(0.0, |changes| changes.room_used);
            metrics.room_used.with_label_values(labels).set(room_used);
        }
    }

    /// Changes were lost.
    pub(super) fn missed(&self) {
        if let Some((metrics, labels)) = &self.0 {
            metrics.gaps.with_label_values(labels).inc();
        }
    }
}

impl Drop for BacklogGauges {
    fn drop(&mut self) {
        if let Some((metrics, labels)) = &self.0 {
            // They are there, or were never set: these are the only ones of these names.
            let _ = metrics.waiting.remove_label_values(labels);
            let _ = metrics.behind.remove_label_values(labels);
            let _ = metrics.room_used.remove_label_values(labels);
        }
    }
}
