//! Denial of service: an anonymous caller and a user abuse the leader of three nodes of 1 GiB each,
//! while another user writes.

mod fixture;
mod memory_cap;
mod postgres;
mod roles;
mod scenarios;
mod sql_functions;
mod traffic;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use serde_json::json;

use crate::table::{ComparisonReport, ComparisonTable};
use fixture::AbusedCluster;
use memory_cap::NODE_BYTES_MAX;
use roles::ROLES_SERVICE;
use scenarios::{Abuse, Scenario};
use traffic::WriteLatency;

/// The other user's writes pass with a p99 below this, or below [`RATIO_MAX`] times their unloaded
/// p99.
const P99_MS_MAX: f64 = 250.0;
const RATIO_MAX: f64 = 5.0;
/// A user's large transaction can hold other writes for 1 s, and its commit pauses them for up to
/// 1 s more. That takes at most a quarter of the time, so the median must meet the usual limit.
const LARGE_WAIT_MS_MAX: f64 = 2_000.0;
/// How long the unloaded p99 is measured at most.
const UNLOADED_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct AbuseArgs {
    /// The abuses to run [default: all]
    #[arg(long, value_delimiter = ',')]
    abuse: Vec<Abuse>,
    /// Only these services, such as api, rest, auth, storage, postgres or roles [default: all]
    #[arg(long, value_delimiter = ',')]
    service: Vec<String>,
    /// Seconds of each abuse against each service
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    time: u64,
    /// Connections of each of the two abusing callers
    #[arg(long, default_value_t = 32)]
    connections: usize,
    /// A writable cgroup with the memory controller, below which each node is capped at 1 GiB.
    /// Without it, a peak RSS above 1 GiB fails the run
    #[arg(long, value_name = "DIRECTORY")]
    cgroup: Option<PathBuf>,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

pub(crate) async fn run(args: &AbuseArgs, report: &mut ComparisonReport) -> Result<()> {
    let cap = if args.cgroup.is_some() {
        "nodes capped at 1 GiB by cgroups"
    } else {
        "no cgroup: a peak RSS above 1 GiB fails"
    };
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({ "seconds": args.time, "connections": args.connections, "cap": cap }));
    let columns = [
        " abuse",
        " target",
        " responses",
        "nodes exited",
        "peak RSS, MiB",
        "write p99, ms",
        "unloaded p99, ms",
        "failed writes",
        "other role's slowest visit, ms",
    ];
    let mut table = ComparisonTable::new(&format!("Abuse ({cap})"), &columns);
    let done = run_scenarios(args, &mut table, report).await;
    report.add(table);
    done
}

async fn run_scenarios(
    args: &AbuseArgs,
    table: &mut ComparisonTable,
    report: &mut ComparisonReport,
) -> Result<()> {
    let abuses = if args.abuse.is_empty() { Abuse::value_variants() } else { &args.abuse[..] };
    let scenarios = abuses.iter().flat_map(|abuse| abuse.scenarios());
    let is_selected =
        |one: &Scenario| args.service.is_empty() || args.service.iter().any(|it| it == one.service);
    let time = Duration::from_secs(args.time);
    let mut running: Option<(AbusedCluster, WriteLatency)> = None;
    for scenario in scenarios.filter(is_selected) {
        let (cluster, unloaded) = match running.take() {
            Some(running) => running,
            None => {
                let cluster = AbusedCluster::start(args).await?;
                let unloaded =
                    traffic::measure_writes(&cluster, time.min(UNLOADED_TIME_MAX)).await?;
                (cluster, unloaded)
            }
        };
        cluster.reset_peak_memory()?;
        let abusers = traffic::start_abuse(&cluster, &scenario, args.connections).await?;
        let leader = cluster.find_leader().await?;
        let visits = async {
            if scenario.service != ROLES_SERVICE {
                return Ok(None);
            }
            cluster.logins.roles.measure_visits(leader, time).await.map(Some)
        };
        let (loaded, visit) = tokio::join!(traffic::measure_writes(&cluster, time), visits);
        let loaded = loaded?;
        let responses = abusers.stop().await;
        let (exited, peak_bytes) = (cluster.count_exited(), cluster.peak_bytes());
        let (abuse, target) = (scenario.abuse.name(), scenario.abbreviate_line());
        let mut check = |is_met: bool, failure: String| {
            if !is_met {
                report.differ(format!("{abuse} at {target}: {failure}"));
            }
        };
        check(exited == 0, format!("{exited} nodes exited"));
        check(peak_bytes <= NODE_BYTES_MAX, format!("peak RSS of {} MiB", peak_bytes >> 20));
        let failed = traffic::describe_statuses(&loaded.failed);
        check(loaded.failed.is_empty(), format!("failed writes: {failed}"));
        let usual_max = P99_MS_MAX.max(RATIO_MAX * unloaded.p99_ms);
        check(loaded.median_ms < usual_max, format!("write median of {:.0} ms", loaded.median_ms));
        let is_large = scenario.abuse == Abuse::LargeTransactions;
        let p99_max = if is_large { usual_max.max(LARGE_WAIT_MS_MAX) } else { usual_max };
        check(loaded.p99_ms < p99_max, format!("write p99 of {:.0} ms", loaded.p99_ms));
        let visit = visit.map(|slowest| slowest.map(|it| it.as_millis().to_string()));
        let visit = visit.unwrap_or_else(|error| {
            check(false, format!("the other role's visit failed: {error:#}"));
            Some("failed".to_owned())
        });
        table.row(vec![
            abuse,
            target,
            responses,
            exited.to_string(),
            (peak_bytes >> 20).to_string(),
            format!("{:.1}", loaded.p99_ms),
            format!("{:.1}", unloaded.p99_ms),
            failed,
            visit.unwrap_or_default(),
        ]);
        // A damaged or busy cluster would fail the next scenario too.
        let is_usable =
            exited == 0 && loaded.failed.is_empty() && cluster.wait_until_idle().await.is_ok();
        running = is_usable.then_some((cluster, unloaded));
    }
    Ok(())
}
