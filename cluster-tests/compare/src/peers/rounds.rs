//! Measures a row in interleaved rounds and adds its medians to the report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use aerodb_load::{KeyDistribution, LoadOptions, LoadRequest, LoadRun, LoadSession, LoadTarget};
use anyhow::{Error, Result, anyhow};
use serde_json::json;

use super::rows::{PeerRow, RowGroup};
use super::{CURRENT_BUILD, DOCUMENT_BYTES, EARLIER_BUILD, PeerComparisonArgs};
use crate::measured::LoadMeasurement;
use crate::processes::usage;
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, millis, thousands};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The servers are idle if they use at most [`IDLE_CPU_MAX`] during this interval.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_CPU_MAX: Duration = Duration::from_millis(30);
/// The longest waits for background work, such as compaction, before a row and a measurement.
const ROW_SETTLE_MAX: Duration = Duration::from_secs(30);
const MEASUREMENT_SETTLE_MAX: Duration = Duration::from_secs(1);

/// A product that is ready for a row's load.
pub(super) struct RowContender {
    name: &'static str,
    /// Describes what differs between products, such as the read consistency or the recall.
    setting: String,
    /// The processes whose CPU time is reported.
    pids: Vec<u32>,
    start_load: Box<dyn Fn(LoadOptions) -> Result<LoadRun>>,
}

/// Lets every round use the same target.
struct SharedTarget<T>(Arc<T>);

impl<T: LoadTarget> LoadTarget for SharedTarget<T> {
    type Session = T::Session;

    fn session(&self, worker: u32) -> Result<T::Session, String> {
        self.0.session(worker)
    }
}

impl RowContender {
    pub(super) fn new<T: LoadTarget>(
        name: &'static str,
        setting: &str,
        pids: Vec<u32>,
        target: T,
    ) -> Self {
        let target = Arc::new(target);
        let start_load =
            move |load: LoadOptions| LoadRun::start(load, SharedTarget(Arc::clone(&target)));
        Self { name, setting: setting.to_owned(), pids, start_load: Box::new(start_load) }
    }

    /// Returns one measurement, and its failed requests by cause.
    ///
    /// The rate counts the responses that arrive during the measured interval. Timing the requests
    /// that start in it would add the slowest latency to a short interval, which penalizes the
    /// products with long tails.
    fn measure_once(&self, load: LoadOptions) -> Result<(LoadMeasurement, BTreeMap<String, u64>)> {
        let (mut rate, mut errors) = (0.0, BTreeMap::new());
        let mut measurement = LoadMeasurement::take(load, &self.pids, |load| {
            let duration = load.duration;
            let run = (self.start_load)(load)?;
            sleep(run.measured_from().saturating_duration_since(Instant::now()));
            let (started, earlier) = (Instant::now(), run.answered());
            sleep((run.measured_from() + duration).saturating_duration_since(started));
            let responses = (run.answered() - earlier) as f64 / started.elapsed().as_secs_f64();
            let stats = run.finish()?;
            let requests = (stats.succeeded() + stats.failed()).max(1);
            rate = responses * (1.0 - stats.failed() as f64 / requests as f64);
            errors = stats.errors.clone();
            Ok(stats)
        })?;
        measurement.rate = rate;
        Ok((measurement, errors))
    }
}

/// Waits until these processes are idle, or for `limit` at most.
fn wait_until_idle(pids: &[u32], limit: Duration) {
    let started = Instant::now();
    while started.elapsed() < limit {
        let earlier = usage(pids).cpu;
        sleep(IDLE_INTERVAL);
        if usage(pids).cpu.saturating_sub(earlier) <= IDLE_CPU_MAX {
            return;
        }
    }
}

/// Sends each of `queries` once on one connection, after the server has become idle. Returns the
/// requests per second.
pub(super) fn measure_single_pass(
    target: &impl LoadTarget,
    pids: &[u32],
    queries: u64,
) -> Result<f64> {
    wait_until_idle(pids, ROW_SETTLE_MAX);
    // As in the load generator, one thread both sends requests and polls the socket.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let pass = move || runtime.block_on(send_each_query(target, queries));
    std::thread::scope(|scope| scope.spawn(pass).join())
        .map_err(|_| anyhow!("the client panicked"))?
}

async fn send_each_query(target: &impl LoadTarget, queries: u64) -> Result<f64> {
    let mut session = target.session(0).map_err(Error::msg)?;
    session.open().await;
    let started = Instant::now();
    for number in 0..queries {
        let request = LoadRequest::Read { number };
        let outcome = tokio::time::timeout(REQUEST_TIMEOUT, session.perform(&request)).await?;
        outcome.map_err(|failure| anyhow!("query {number} failed: {failure:?}"))?;
    }
    Ok(queries as f64 / started.elapsed().as_secs_f64())
}

/// The results so far.
pub(super) struct PeerRun<'a> {
    pub(super) args: &'a PeerComparisonArgs,
    pub(super) report: &'a mut ComparisonReport,
    /// One line per row.
    summary: ComparisonTable,
    /// One line per row and product.
    details: ComparisonTable,
}

impl<'a> PeerRun<'a> {
    pub(super) fn new(args: &'a PeerComparisonArgs, report: &'a mut ComparisonReport) -> Self {
        let summary = ComparisonTable::new(
            "Operations per second",
            &[
                " workload",
                "connections",
                "AeroDB",
                "before",
                "speedup",
                " fastest peer",
                "peer",
                "ratio",
                "target",
            ],
        );
        let details = ComparisonTable::new(
            "All products",
            &[
                " workload",
                "connections",
                " product",
                " setting",
                "per second",
                "p50 ms",
                "p99 ms",
                "server µs",
                "client µs",
                "failed",
            ],
        );
        Self { args, report, summary, details }
    }

    /// Measures a row. Requests choose among `keys` documents or queries.
    pub(super) fn measure_row(
        &mut self,
        row: PeerRow,
        keys: u64,
        contenders: &[RowContender],
    ) -> Result<()> {
        let load = build_load(self.args, row, keys);
        let pids: Vec<u32> = contenders.iter().flat_map(|one| &one.pids).copied().collect();
        wait_until_idle(&pids, ROW_SETTLE_MAX);
        let mut results: Vec<Vec<LoadMeasurement>> =
            contenders.iter().map(|_| Vec::new()).collect();
        for round in 0..self.args.rounds as usize {
            // Each round starts with another product, so that none always has the same position.
            for index in (0..contenders.len()).map(|turn| (round + turn) % contenders.len()) {
                let RowContender { name, setting, .. } = &contenders[index];
                wait_until_idle(&pids, MEASUREMENT_SETTLE_MAX);
                let (measurement, errors) = contenders[index].measure_once(load.clone())?;
                eprintln!("{row:?}, round {round}: {name} {:.0}/s", measurement.rate);
                if !errors.is_empty() {
                    self.report.differ(format!("{row:?}: requests to {name} failed: {errors:?}"));
                }
                let about =
                    json!({ "row": row, "product": name, "setting": setting, "round": round });
                self.details.measured(measurement.value(about));
                results[index].push(measurement);
            }
        }
        let mut medians = Vec::new();
        for (contender, rounds) in contenders.iter().zip(&results) {
            self.details.row(format_details(row, contender, rounds));
            medians
                .push((contender.name, MedianSpread::of(rounds.iter().map(|one| one.rate)).median));
        }
        self.summary.row(format_summary(row, &medians));
        Ok(())
    }

    /// Adds a row that cannot be repeated, from the rate of each contender.
    pub(super) fn add_single_pass(
        &mut self,
        row: PeerRow,
        contenders: &[RowContender],
        rates: Vec<f64>,
    ) {
        let rates: Vec<_> = contenders.iter().map(|one| one.name).zip(rates).collect();
        for (name, rate) in &rates {
            eprintln!("{row:?}: {name} {rate:.0}/s");
            self.details.measured(json!({ "row": row, "product": name, "per_second": rate }));
        }
        self.summary.row(format_summary(row, &rates));
    }

    pub(super) fn finish(self) {
        self.report.add(self.summary);
        self.report.add(self.details);
    }
}

fn build_load(args: &PeerComparisonArgs, row: PeerRow, keys: u64) -> LoadOptions {
    // Functions and searches complete fewer requests per second, so they need more time.
    let (time_factor, distribution) = if row.group() == RowGroup::Documents {
        (1, KeyDistribution::Zipfian)
    } else {
        (2, KeyDistribution::Uniform)
    };
    LoadOptions {
        connections: row.connections(),
        threads: 1,
        rate: None,
        warmup: args.warmup * time_factor,
        duration: args.time * time_factor,
        timeout: REQUEST_TIMEOUT,
        reads_percent: row.reads_percent(),
        inserts: false,
        documents: keys,
        value_bytes: DOCUMENT_BYTES,
        keys: distribution,
    }
}

fn format_details(
    row: PeerRow,
    contender: &RowContender,
    rounds: &[LoadMeasurement],
) -> Vec<String> {
    let spread = |figure: fn(&LoadMeasurement) -> f64| MedianSpread::of(rounds.iter().map(figure));
    vec![
        row.label().to_owned(),
        row.connections().to_string(),
        contender.name.to_owned(),
        contender.setting.clone(),
        spread(|one| one.rate).rates(),
        millis(spread(|one| one.latency_us["p50"]).median),
        millis(spread(|one| one.latency_us["p99"]).median),
        thousands(spread(|one| one.server_us).median),
        thousands(spread(|one| one.client_us).median),
        rounds.iter().map(|one| one.failed).sum::<u64>().to_string(),
    ]
}

/// Formats a line of the summary from each product's median rate. Cells of products that were not
/// measured stay empty.
fn format_summary(row: PeerRow, medians: &[(&str, f64)]) -> Vec<String> {
    let find_rate = |wanted: &str| medians.iter().find(|one| one.0 == wanted).map(|one| one.1);
    let (current, earlier) = (find_rate(CURRENT_BUILD), find_rate(EARLIER_BUILD));
    let peers = medians.iter().filter(|one| one.0 != CURRENT_BUILD && one.0 != EARLIER_BUILD);
    let (peer_name, peer_rate) = peers.copied().max_by(|a, b| a.1.total_cmp(&b.1)).unzip();
    let format_rate = |rate: Option<f64>| rate.map(thousands).unwrap_or_default();
    let format_ratio =
        |other: Option<f64>| match current.zip(other).map(|(ours, other)| ours / other) {
            Some(ratio) if ratio < 0.1 => format!("{ratio:.3}"),
            Some(ratio) => format!("{ratio:.2}"),
            None => String::new(),
        };
    vec![
        row.label().to_owned(),
        row.connections().to_string(),
        format_rate(current),
        format_rate(earlier),
        format_ratio(earlier),
        peer_name.unwrap_or_default().to_owned(),
        format_rate(peer_rate),
        format_ratio(peer_rate),
        row.target_ratio().map(|ratio| format!("{ratio:.1}")).unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_compares_with_the_fastest_peer() {
        let medians =
            [(CURRENT_BUILD, 50.0), (EARLIER_BUILD, 5_000.0), ("slow", 10.0), ("fast", 100.0)];
        assert_eq!(
            format_summary(PeerRow::Text, &medians).join("|"),
            "full-text top 10|1|50|5,000|0.010|fast|100|0.50|1.0"
        );
        assert_eq!(
            format_summary(PeerRow::YcsbC, &medians[..1]).join("|"),
            "YCSB C, reads|64|50||||||"
        );
    }
}
