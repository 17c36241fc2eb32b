//! Histograms for the batch sizes and latencies that openraft records.
//!
//! This crate replaces the published crate of the same name, which allocates 24 MB of lookup tables
//! in every node for precisions that openraft never uses. It computes buckets with bit shifts and
//! has the precision that openraft needs: a relative error of at most 25%.

use std::fmt;
use std::marker::PhantomData;

/// The number of buckets per power of two. Values below it have one bucket each.
const BUCKETS_PER_DOUBLING: usize = 4;
/// The number of buckets that cover all `u64` values.
const BUCKETS: usize = BUCKETS_PER_DOUBLING * 63;
/// The width of a chart's longest bar, in characters.
const BAR_WIDTH_MAX: u64 = 40;

/// A histogram with logarithmic buckets. `T` exists only to match the replaced crate's API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: Vec<u64>,
    slots: PhantomData<T>,
}

impl<T> Histogram<T> {
    /// Creates an empty histogram.
    #[must_use]
    pub fn new() -> Self {
        Self { counts: vec![0; BUCKETS], slots: PhantomData }
    }

    /// Records a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Records a value `count` times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        self.counts[find_bucket(value)] += count;
    }

    /// How many values were counted.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The given quantile (0 to 1), rounded down to the lower bound of its bucket.
    #[must_use]
    pub fn percentile(&self, quantile: f64) -> u64 {
        let wanted = ((self.total() as f64 * quantile).ceil() as u64).max(1);
        let mut seen = 0;
        let reaches = |(_, count): &(usize, &u64)| {
            seen += **count;
            seen >= wanted
        };
        self.counts
            .iter()
            .enumerate()
            .find(reaches)
            .map_or(0, |(bucket, _)| find_lower_bound(bucket))
    }

    /// Computes all of [`PercentileStats`].
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.percentile(0.001),
            p1: self.percentile(0.01),
            p5: self.percentile(0.05),
            p10: self.percentile(0.1),
            p50: self.percentile(0.5),
            p90: self.percentile(0.9),
            p99: self.percentile(0.99),
            p99_9: self.percentile(0.999),
        }
    }
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// The bucket of a value: its highest bit, and the two bits that follow.
fn find_bucket(value: u64) -> usize {
    if value < BUCKETS_PER_DOUBLING as u64 {
        return value as usize;
    }
    let shift = 61 - value.leading_zeros();
    shift as usize * BUCKETS_PER_DOUBLING + (value >> shift) as usize
}

/// The lowest value of a bucket.
fn find_lower_bound(bucket: usize) -> u64 {
    if bucket < BUCKETS_PER_DOUBLING {
        return bucket as u64;
    }
    ((BUCKETS_PER_DOUBLING + bucket % BUCKETS_PER_DOUBLING) as u64)
        << (bucket / BUCKETS_PER_DOUBLING - 1)
}

/// Percentiles of the values that were counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    /// The number of recorded values.
    pub samples: u64,
    /// The 0.1th percentile.
    pub p0_1: u64,
    /// The 1st percentile.
    pub p1: u64,
    /// The 5th percentile.
    pub p5: u64,
    /// The 10th percentile.
    pub p10: u64,
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { samples, p10, p50, p90, p99, p99_9, .. } = self;
        write!(f, "{samples} values, p10 {p10}, p50 {p50}, p90 {p90}, p99 {p99}, p99.9 {p99_9}")
    }
}

/// Displays histograms as ASCII bar charts.
#[derive(Debug, Clone)]
pub struct AsciiChart<T = ()> {
    series: Vec<(String, Histogram<T>)>,
}

impl<T> AsciiChart<T> {
    /// Creates an empty chart.
    #[must_use]
    pub fn new() -> Self {
        Self { series: Vec::new() }
    }

    /// Adds a named histogram.
    #[must_use]
    #[allow(clippy::should_implement_trait)] // the name that openraft calls
    pub fn add(mut self, name: &str, histogram: Histogram<T>) -> Self {
        self.series.push((name.to_owned(), histogram));
        self
    }

    /// Exists for API compatibility. The chart always has one line per non-empty bucket.
    #[must_use]
    pub fn detailed(&self) -> &Self {
        self
    }
}

impl<T> Default for AsciiChart<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> fmt::Display for AsciiChart<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, histogram) in &self.series {
            writeln!(f, "{name}")?;
            let most = histogram.counts.iter().copied().max().unwrap_or(0).max(1);
            for (bucket, count) in histogram.counts.iter().enumerate().filter(|(_, n)| **n > 0) {
                let bar = "#".repeat((count.saturating_mul(BAR_WIDTH_MAX) / most) as usize);
                writeln!(f, "{:>20} {count:>10} {bar}", find_lower_bound(bucket))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_is_in_its_bucket() {
        let near = |power: u32| [-1, 0, 1].map(|step| (1_u64 << power).wrapping_add_signed(step));
        for value in (0..=63).flat_map(near).chain(0..100).chain([u64::MAX]) {
            let bucket = find_bucket(value);
            assert!(bucket < BUCKETS && find_lower_bound(bucket) <= value, "{value}");
            assert!(bucket + 1 == BUCKETS || value < find_lower_bound(bucket + 1), "{value}");
        }
    }

    #[test]
    fn percentiles_are_a_quarter_too_low_at_most() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile(0.5), 0);
        (1..=1_000).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!(stats.samples, 1_000);
        for (found, value) in [(stats.p1, 10), (stats.p50, 500), (stats.p99, 990)] {
            assert!(found <= value && found * 5 >= value * 4, "{found} for {value}");
        }
        let chart = AsciiChart::new().add("sizes", histogram).detailed().to_string();
        assert!(chart.starts_with("sizes\n") && chart.lines().count() > 10, "{chart}");
    }
}
