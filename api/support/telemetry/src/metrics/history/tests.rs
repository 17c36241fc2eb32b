//! The past of metrics: rates, quantiles and gaps, over files, restarts and bounds.

use std::collections::BTreeMap;

use prometheus::{Gauge, HistogramOpts, HistogramVec, IntCounter, Opts};

use super::super::{MetricCombination, MetricTable};
use super::*;

/// A node whose time the test sets.
struct TestNode {
    sampler: MetricSampler,
    requests: IntCounter,
    load: Gauge,
    times: HistogramVec,
}

impl TestNode {
    fn start(dir: &Path, limits: MetricLimits) -> Self {
        let registry = Registry::new();
        let requests = IntCounter::new("requests_total", "requests").unwrap();
        let load = Gauge::with_opts(Opts::new("load", "load")).unwrap();
        let buckets = HistogramOpts::new("seconds", "times").buckets(vec![0.1, 1.0]);
        let times = HistogramVec::new(buckets, &["route"]).unwrap();
        registry.register(Box::new(requests.clone())).unwrap();
        registry.register(Box::new(load.clone())).unwrap();
        registry.register(Box::new(times.clone())).unwrap();
        let sampler = MetricSampler {
            dir: dir.to_owned(),
            registry,
            limits,
            fine: SampleFile::new(Resolution::Fine),
            coarse: SampleFile::new(Resolution::Coarse),
        };
        Self { sampler, requests, load, times }
    }

    fn query(&self, query: &MetricQuery) -> Result<Vec<MetricSeries>, MetricQueryError> {
        let shared = SharedHistory {
            dir: self.sampler.dir.clone(),
            registry: self.sampler.registry.clone(),
            _thread: mpsc::channel().0,
        };
        let found = MetricHistory(Some(Arc::new(shared))).query(query)?;
        let mut table = MetricTable::default();
        table.add(query, 1, found);
        Ok(table.finish(query))
    }
}

fn query(metric: &str, function: MetricFunction, from_ms: u64, steps: usize) -> MetricQuery {
    MetricQuery {
        metric: metric.to_owned(),
        labels: BTreeMap::new(),
        function,
        quantile: 0.5,
        by: Vec::new(),
        combine: MetricCombination::Sum,
        is_fine: true,
        from_ms,
        step_ms: 60_000,
        steps,
    }
}

fn near(values: &[Option<f64>], expected: &[Option<f64>]) {
    let is_near = values.len() == expected.len()
        && values.iter().zip(expected).all(|pair| match pair {
            (Some(one), Some(other)) => (one - other).abs() <= other.abs() * 1e-6 + 1e-9,
            (one, other) => one == other,
        });
    assert!(is_near, "{values:?} is not {expected:?}");
}

#[test]
fn past_metrics_have_rates_quantiles_and_gaps_where_the_node_was_down() {
    let folder = tempfile::tempdir().unwrap();
    let begin = now_ms() / 60_000 * 60_000 - 3 * 3_600_000;
    let mut node = TestNode::start(folder.path(), MetricLimits::default());
    let run = |node: &mut TestNode, from_ms: u64, minutes: u64| {
        for tick in 0..minutes * 6 {
            node.requests.inc_by(50);
            node.load.set(tick as f64);
            let times = node.times.with_label_values(&["/api"]);
            (0..10).for_each(|_| times.observe(0.05));
            node.sampler.sample(from_ms + (tick + 1) * 10_000).unwrap();
        }
    };
    // An hour and a half: more than one file. Then it is down for 10 minutes.
    run(&mut node, begin, 90);
    let mut node = TestNode::start(folder.path(), MetricLimits::default());
    let again = begin + 100 * 60_000;
    run(&mut node, again, 30);
    assert!(list(folder.path()).unwrap().iter().any(StoredSamples::is_compressed));

    let rates = node.query(&query("requests_total", MetricFunction::Rate, begin, 130)).unwrap();
    let expected: Vec<_> = (0..130).map(|m| (!(90..100).contains(&m)).then_some(5.0)).collect();
    near(&rates[0].values, &expected);
    // The first sample of a process is where its counters begin.
    let risen = node.query(&query("requests_total", MetricFunction::Increase, again, 2)).unwrap();
    near(&risen[0].values, &[Some(250.0), Some(300.0)]);
    let load = node.query(&query("load", MetricFunction::Value, again, 2)).unwrap();
    near(&load[0].values, &[Some(5.0), Some(11.0)]);
    let asked = MetricQuery {
        by: vec!["route".into()],
        ..query("seconds", MetricFunction::Quantile, again, 2)
    };
    let medians = node.query(&asked).unwrap();
    assert_eq!(medians[0].labels["route"], "/api");
    near(&medians[0].values, &[Some(0.05), Some(0.05)]);
    // The month before is there in steps of 5 minutes.
    let coarse = MetricQuery {
        step_ms: 600_000,
        is_fine: false,
        ..query("requests_total", MetricFunction::Rate, begin, 9)
    };
    near(&node.query(&coarse).unwrap()[0].values[1..], &[Some(5.0); 8]);
}

#[test]
fn late_samples_leave_no_gap() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(folder.path(), MetricLimits::default());
    let mut due_ms = now_ms() / 60_000 * 60_000 - 3_600_000;
    let begin = due_ms;
    for (tick, late_ms) in [0, 2, 1_500, 0, 0, 7_000, 1, 0].into_iter().enumerate() {
        node.load.set(tick as f64);
        node.sampler.sample(due_ms + late_ms).unwrap();
        due_ms += 10_000;
    }
    let asked = MetricQuery { step_ms: 10_000, ..query("load", MetricFunction::Value, begin, 7) };
    let expected: Vec<_> = (1..8_u32).map(|tick| Some(f64::from(tick))).collect();
    near(&node.query(&asked).unwrap()[0].values, &expected);
}

#[test]
fn questions_that_no_metric_answers_are_explained() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(folder.path(), MetricLimits::default());
    node.times.with_label_values(&["/api"]).observe(0.05);
    let now = now_ms();
    node.sampler.sample(now).unwrap();
    let error =
        |metric: &str, function| node.query(&query(metric, function, now - 60_000, 2)).unwrap_err();
    let similar = MetricQueryError::UnknownMetric(vec!["requests_total".into()]);
    assert_eq!(error("aerodb_requests", MetricFunction::Rate), similar);
    for (metric, function) in [
        ("load", MetricFunction::Rate),
        ("load", MetricFunction::Quantile),
        ("seconds", MetricFunction::Value),
    ] {
        assert!(matches!(error(metric, function), MetricQueryError::WrongFunction(_)), "{metric}");
    }
    let none = MetricQuery {
        labels: [("route".to_owned(), "/other*".to_owned())].into(),
        ..query("seconds_count", MetricFunction::Rate, now - 60_000, 2)
    };
    assert!(node.query(&none).unwrap().is_empty());
}

#[test]
fn past_metrics_keep_their_bounds() {
    let folder = tempfile::tempdir().unwrap();
    let limits = MetricLimits { bytes_max: 2 * FILE_BYTES_MAX + 40_000, seconds_max: 3 * 86_400 };
    let mut node = TestNode::start(folder.path(), limits);
    let begin = now_ms() - 5 * 86_400_000;
    for tick in 0..5 * 8_640_u64 {
        node.requests.inc_by(tick.wrapping_mul(0x9e37_79b9) % 1_000_000);
        node.sampler.sample(begin + tick * 10_000).unwrap();
    }
    let files = list(folder.path()).unwrap();
    let bytes: u64 = files.iter().map(|file| file.bytes).sum();
    assert!(bytes < 100_000, "{bytes}");
    for resolution in Resolution::ALL {
        assert!(files.iter().any(|file| file.resolution == resolution), "{files:?}");
    }
}

#[test]
fn removed_files_of_samples_are_begun_anew() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("metrics");
    fs::create_dir(&dir).unwrap();
    let mut node = TestNode::start(&dir, MetricLimits::default());
    let begin = now_ms() / 60_000 * 60_000 - 600_000;
    node.sampler.sample(begin).unwrap();
    fs::remove_dir_all(&dir).unwrap();
    for tick in 1..=30 {
        node.load.set(7.0);
        node.sampler.sample(begin + tick * 10_000).unwrap();
    }
    let found = node.query(&query("load", MetricFunction::Value, begin + 60_000, 2)).unwrap();
    near(&found[0].values, &[Some(7.0), Some(7.0)]);
}
