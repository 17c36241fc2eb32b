//! Series of samples: a metric's name with its labels, as Prometheus writes them.

use prometheus::proto::{Metric, MetricFamily, MetricType};

/// Between the parts of a series' name.
const SEPARATOR: char = '\u{1f}';
/// The label of a histogram's bucket: its upper bound.
pub(super) const BUCKET: &str = "le";

/// A series, taken apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SeriesIdentity {
    /// It only rises, but for restarts.
    pub(super) is_counter: bool,
    pub(super) name: String,
    pub(super) labels: Vec<(String, String)>,
}

impl SeriesIdentity {
    /// Reads what [`visit`] has named.
    pub(super) fn parse(key: &str) -> Self {
        let mut parts = key.split(SEPARATOR).map(str::to_owned);
        let is_counter = parts.next().is_some_and(|kind| kind == "c");
        let name = parts.next().unwrap_or_default();
        let mut labels = Vec::new();
        while let (Some(label), Some(value)) = (parts.next(), parts.next()) {
            labels.push((label, value));
        }
        Self { is_counter, name, labels }
    }

    /// The value of a label, if the series has it.
    pub(super) fn label(&self, name: &str) -> Option<&str> {
        self.labels.iter().find(|(label, _)| label == name).map(|(_, value)| value.as_str())
    }
}

/// Calls `each` with the key and the value of every series in `families`.
pub(super) fn visit(families: &[MetricFamily], mut each: impl FnMut(&str, f64)) {
    let mut key = String::new();
    for family in families {
        let name = family.name();
        for metric in family.get_metric() {
            let mut one = |is_counter: bool, suffix: &str, bound: Option<f64>, value: f64| {
                write_key(&mut key, is_counter, (name, suffix), metric, bound);
                each(&key, value);
            };
            match family.get_field_type() {
                MetricType::COUNTER => one(true, "", None, metric.get_counter().get_value()),
                MetricType::GAUGE => one(false, "", None, metric.get_gauge().get_value()),
                MetricType::HISTOGRAM => {
                    let histogram = metric.get_histogram();
                    for bucket in histogram.get_bucket() {
                        let count = bucket.cumulative_count() as f64;
                        one(true, "_bucket", Some(bucket.upper_bound()), count);
                    }
                    let count = histogram.get_sample_count() as f64;
                    one(true, "_bucket", Some(f64::INFINITY), count);
                    one(true, "_count", None, count);
                    one(true, "_sum", None, histogram.get_sample_sum());
                }
                // AeroDB has none of these.
                MetricType::SUMMARY | MetricType::UNTYPED => {}
            }
        }
    }
}

fn write_key(
    key: &mut String,
    is_counter: bool,
    (name, suffix): (&str, &str),
    metric: &Metric,
    bound: Option<f64>,
) {
    key.clear();
    key.push(if is_counter { 'c' } else { 'g' });
    key.push(SEPARATOR);
    key.push_str(name);
    key.push_str(suffix);
    for label in metric.get_label() {
        for part in [label.name(), label.value()] {
            key.push(SEPARATOR);
            key.extend(part.chars().filter(|&part| part != SEPARATOR));
        }
    }
    if let Some(bound) = bound {
        key.push(SEPARATOR);
        key.push_str(BUCKET);
        key.push(SEPARATOR);
        match bound.is_finite() {
            true => key.push_str(&bound.to_string()),
            false => key.push_str("+Inf"),
        }
    }
}
