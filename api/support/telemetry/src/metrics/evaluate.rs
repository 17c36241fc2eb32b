//! Evaluates a query over the samples of one node.

use std::collections::{BTreeMap, HashMap};

use super::frames::{ChangedValue, FrameReader};
use super::query::{
    MetricCombination, MetricFunction, MetricQuery, MetricQueryError, MetricSeries, SERIES_MAX,
    VALUES_MAX,
};
use super::series::{BUCKET, SeriesIdentity};

/// Buckets of a histogram, about: a quantile is computed from that many series.
const BUCKETS: usize = 20;
/// Pauses between samples that are so many times as long as usual are gaps.
const GAP_FACTOR: u64 = 4;
/// How early a sample may be: the thread that takes it does not wake to the millisecond.
const EARLY_MS_MAX: u64 = 1_000;

/// When the sample that was taken at `time_ms` was due. Samples are due at whole multiples of
/// their interval, and come later on a busy machine.
pub(super) fn due_ms(time_ms: u64, interval_ms: u64) -> u64 {
    let interval_ms = interval_ms.max(1);
    time_ms.saturating_add(EARLY_MS_MAX) / interval_ms * interval_ms
}

/// A query under way. It is fed the files in their order.
pub(super) struct MetricEvaluation<'q> {
    query: &'q MetricQuery,
    name: String,
    /// Usual time between two samples.
    interval_ms: u64,
    groups: BTreeMap<BTreeMap<String, String>, usize>,
    values: Vec<Vec<Option<f64>>>,
    /// Milliseconds of each step that lie between samples.
    covered_ms: Vec<f64>,
    last_ms: Option<u64>,
    /// The last values of counters in the file before.
    carried: HashMap<Vec<(String, String)>, f64>,
    /// Whether there was such a series, and whether it was a counter.
    pub(super) found: Option<bool>,
}

impl<'q> MetricEvaluation<'q> {
    pub(super) fn new(query: &'q MetricQuery, interval_ms: u64) -> Self {
        Self {
            query,
            name: query.series_name(),
            interval_ms,
            groups: BTreeMap::new(),
            values: Vec::new(),
            covered_ms: vec![0.0; query.steps],
            last_ms: None,
            carried: HashMap::new(),
            found: None,
        }
    }

    /// Adds the samples of a file. `is_first`: the node's process began with it, and its counters
    /// with 0.
    pub(super) fn add(&mut self, file: &[u8], is_first: bool) -> Result<(), MetricQueryError> {
        let mut reader = FrameReader::new(file);
        let mut changes: Vec<ChangedValue> = Vec::new();
        let mut selected: Vec<Option<usize>> = Vec::new();
        if is_first {
            self.carried.clear();
        }
        let mut begins = true;
        while reader.next(&mut changes).is_some() {
            for series in &reader.series[selected.len()..] {
                let group = match self.is_selected(series) {
                    true => Some(self.group_of(series)?),
                    false => None,
                };
                selected.push(group);
            }
            match self.query.function {
                // A process takes its first sample at once, whenever that is.
                MetricFunction::Value if begins && is_first => {
                    self.set(&reader, &selected, reader.time_ms);
                }
                MetricFunction::Value => {
                    self.set(&reader, &selected, due_ms(reader.time_ms, self.interval_ms));
                }
                // What came before the first sample of a process belongs to no step.
                MetricFunction::Rate | MetricFunction::Increase | MetricFunction::Quantile
                    if begins && is_first => {}
                MetricFunction::Rate | MetricFunction::Increase | MetricFunction::Quantile => {
                    self.increase(&reader, &selected, &changes, begins);
                }
            }
            self.last_ms = Some(reader.time_ms);
            begins = false;
        }
        let counters = reader.series.iter().zip(&reader.values).zip(&selected);
        let counters = counters.filter(|(_, group)| group.is_some());
        self.carried.extend(counters.map(|((series, value), _)| (series.labels.clone(), *value)));
        Ok(())
    }

    fn is_selected(&mut self, series: &SeriesIdentity) -> bool {
        if series.name != self.name {
            return false;
        }
        self.found = Some(series.is_counter);
        self.query.labels.iter().all(|(label, wanted)| {
            let value = series.label(label).unwrap_or_default();
            wanted.split('|').any(|wanted| match wanted.strip_suffix('*') {
                Some(begin) => value.starts_with(begin),
                None => value == wanted,
            })
        })
    }

    fn group_of(&mut self, series: &SeriesIdentity) -> Result<usize, MetricQueryError> {
        let is_quantile = self.query.function == MetricFunction::Quantile;
        let kept = |label: &str| {
            (is_quantile && label == BUCKET) || self.query.by.iter().any(|by| by == label)
        };
        let labels: BTreeMap<_, _> =
            series.labels.iter().filter(|(label, _)| kept(label)).cloned().collect();
        let next = self.groups.len();
        let is_too_long = (next + 1) * self.query.steps > VALUES_MAX;
        if is_too_long || next >= SERIES_MAX * if is_quantile { BUCKETS } else { 1 } {
            return Err(MetricQueryError::TooManySeries);
        }
        let group = *self.groups.entry(labels).or_insert(next);
        if group == next {
            self.values.push(vec![None; self.query.steps]);
        }
        Ok(group)
    }

    /// Takes the values of a frame as those of the step that ends at `time_ms` or goes on then.
    fn set(&mut self, reader: &FrameReader<'_>, selected: &[Option<usize>], time_ms: u64) {
        let Some(step) = self.query.step_of(time_ms.saturating_sub(1)) else { return };
        for values in &mut self.values {
            values[step] = None;
        }
        for (group, &value) in selected.iter().zip(&reader.values) {
            let Some(group) = group else { continue };
            if value.is_nan() {
                continue;
            }
            let sum = &mut self.values[*group][step];
            *sum = Some(match (*sum, self.query.combine) {
                (None, _) => value,
                (Some(others), MetricCombination::Sum) => others + value,
                (Some(others), MetricCombination::Max) => others.max(value),
            });
        }
    }

    /// Spreads what counters have risen by over the time since the frame before.
    fn increase(
        &mut self,
        reader: &FrameReader<'_>,
        selected: &[Option<usize>],
        changes: &[ChangedValue],
        begins: bool,
    ) {
        let end_ms = reader.time_ms;
        let begin_ms = match self.last_ms {
            Some(last) if end_ms.saturating_sub(last) <= GAP_FACTOR * self.interval_ms => last,
            _ => return,
        };
        let parts = self.parts(begin_ms, end_ms);
        for &(step, part) in &parts {
            self.covered_ms[step] += part * end_ms.saturating_sub(begin_ms) as f64;
        }
        for change in changes {
            let Some(group) = selected[change.place] else { continue };
            let before = match begins {
                true => self.carried.get(&reader.series[change.place].labels).copied(),
                false => None,
            };
            let before = before.unwrap_or(change.before);
            let rise = match change.after >= before {
                true => change.after - before,
                false => change.after,
            };
            if rise.is_nan() || rise == 0.0 {
                continue;
            }
            for &(step, part) in &parts {
                *self.values[group][step].get_or_insert(0.0) += rise * part;
            }
        }
    }

    /// The steps that a time touches, and which part of it lies in each.
    fn parts(&self, begin_ms: u64, end_ms: u64) -> Vec<(usize, f64)> {
        let (mut parts, mut at, whole) = (Vec::new(), begin_ms, (end_ms - begin_ms) as f64);
        at = at.max(self.query.from_ms);
        while at < end_ms {
            let Some(step) = self.query.step_of(at) else { break };
            let step_end = self.query.from_ms + (step as u64 + 1) * self.query.step_ms;
            let until = step_end.min(end_ms);
            parts.push((step, (until - at) as f64 / whole));
            at = until;
        }
        parts
    }

    /// The series of the answer.
    pub(super) fn finish(mut self) -> Vec<MetricSeries> {
        if self.query.function != MetricFunction::Value {
            for values in &mut self.values {
                for (value, covered_ms) in values.iter_mut().zip(&self.covered_ms) {
                    if self.query.function == MetricFunction::Increase {
                        *value = (*covered_ms > 0.0).then(|| value.unwrap_or(0.0));
                        continue;
                    }
                    // What is known of less than half a step says little of it.
                    let is_known = *covered_ms * 2.0 >= self.query.step_ms as f64;
                    *value = is_known.then(|| value.unwrap_or(0.0) * 1_000.0 / covered_ms);
                }
            }
        }
        let values = &mut self.values;
        let series = self.groups.into_iter().map(|(labels, group)| MetricSeries {
            labels,
            values: std::mem::take(&mut values[group]),
        });
        series.collect()
    }
}
