//! Puts the answers of all nodes together.

use std::collections::BTreeMap;

use super::query::{MetricCombination, MetricFunction, MetricQuery, MetricSeries};
use super::series::BUCKET;

/// The label of a series that is kept apart by its node.
const NODE: &str = "node";

/// The upper bound of a bucket, and for each step how often a value was not above it.
type HistogramBucket = (f64, Vec<Option<f64>>);

/// The series of all nodes.
#[derive(Debug, Default)]
pub struct MetricTable(BTreeMap<BTreeMap<String, String>, Vec<Option<f64>>>);

impl MetricTable {
    /// Adds the answer of a node.
    pub fn add(&mut self, query: &MetricQuery, node: u64, series: Vec<MetricSeries>) {
        for MetricSeries { mut labels, values } in series {
            if query.by.iter().any(|label| label == NODE) {
                labels.insert(NODE.to_owned(), node.to_string());
            }
            let known = self.0.entry(labels).or_insert_with(|| vec![None; query.steps]);
            for (known, value) in known.iter_mut().zip(values) {
                *known = match (*known, value) {
                    (one, None) | (None, one) => one,
                    // Counts of buckets are always added.
                    (Some(one), Some(other))
                        if query.combine == MetricCombination::Max
                            && query.function != MetricFunction::Quantile =>
                    {
                        Some(one.max(other))
                    }
                    (Some(one), Some(other)) => Some(one + other),
                };
            }
        }
    }

    /// The series of the answer.
    pub fn finish(self, query: &MetricQuery) -> Vec<MetricSeries> {
        if query.function != MetricFunction::Quantile {
            let series = self.0.into_iter().map(|(labels, values)| MetricSeries { labels, values });
            return series.collect();
        }
        let mut histograms: BTreeMap<_, Vec<HistogramBucket>> = BTreeMap::new();
        for (mut labels, values) in self.0 {
            let bound = labels.remove(BUCKET).unwrap_or_default();
            let bound = if bound == "+Inf" { Some(f64::INFINITY) } else { bound.parse().ok() };
            if let Some(bound) = bound {
                histograms.entry(labels).or_default().push((bound, values));
            }
        }
        let series = histograms.into_iter().map(|(labels, mut buckets)| {
            buckets.sort_by(|(one, _), (other, _)| one.total_cmp(other));
            let of_step = |step: usize| {
                let counts = buckets.iter().map(|(bound, values)| (*bound, values[step]));
                quantile(query.quantile, counts)
            };
            MetricSeries { labels, values: (0..query.steps).map(of_step).collect() }
        });
        series.collect()
    }
}

/// The quantile `q` of a histogram with buckets in rising order, as Prometheus'
/// `histogram_quantile` computes it: evenly spread within a bucket.
fn quantile(q: f64, buckets: impl Iterator<Item = (f64, Option<f64>)>) -> Option<f64> {
    let buckets: Vec<(f64, f64)> =
        buckets.filter_map(|(bound, count)| Some((bound, count?))).collect();
    let all = buckets.last().map(|(_, count)| *count).filter(|count| *count > 0.0)?;
    let rank = q * all;
    let (mut lower, mut below) = (0.0, 0.0);
    for &(bound, count) in &buckets {
        if count >= rank {
            let is_last = bound.is_infinite() || count <= below;
            return Some(match is_last {
                true => lower,
                false => lower + (bound - lower) * (rank - below) / (count - below),
            });
        }
        (lower, below) = (bound, count);
    }
    Some(lower)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_those_of_prometheus() {
        let buckets = [(0.1, 50.0), (0.5, 90.0), (1.0, 99.0), (f64::INFINITY, 100.0)];
        let buckets = || buckets.iter().map(|&(bound, count)| (bound, Some(count)));
        for (q, expected) in [(0.25, 0.05), (0.5, 0.1), (0.7, 0.3), (0.99, 1.0), (0.995, 1.0)] {
            let found = quantile(q, buckets()).unwrap();
            assert!((found - expected).abs() < 1e-9, "{q}: {found}");
        }
        assert_eq!(quantile(0.5, [(0.1, Some(0.0)), (f64::INFINITY, Some(0.0))].into_iter()), None);
        assert_eq!(quantile(0.5, std::iter::empty()), None);
    }
}
