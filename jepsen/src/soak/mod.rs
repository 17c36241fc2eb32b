//! The app soak test: a task tracker runs on three nodes at a fixed request rate, while nodes are
//! promoted, killed and moved to new addresses. Its live data has a constant size, so the test
//! fails if resource usage keeps growing. It also fails if a write is lost, or if a request fails
//! while no node is down.

mod faults;
mod growth;
mod setup;
mod traffic;
mod usage;

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options};
use futures::future::try_join_all;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use growth::UsageCurve;
use traffic::{SoakTraffic, SoakUser};
use usage::UsageSample;

/// A run has this many periods. All have the same faults, so that they can be compared.
const PERIODS: u32 = 10;
const SAMPLES_PER_PERIOD: u32 = 36;
/// How long the cluster may take to recover from a fault.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(120);
/// Small caches and short retention, so that the steady state is reached during the warm-up.
const NODE_LIMITS: [&str; 4] = [
    "cache_bytes_max=67108864",
    "history_seconds=60",
    "snapshot_log_entries=2000",
    "log_keep_bytes=33554432",
];

/// The options of a run.
#[derive(Debug, clap::Args)]
pub struct AppSoakArgs {
    /// The duration of the load. Much shorter runs end before the caches are full.
    #[arg(long, default_value_t = 1_800, value_parser = clap::value_parser!(u64).range(60..))]
    seconds: u64,
    /// The number of tasks. One organization has a tenth of them, and the others 150 each.
    #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u64).range(..traffic::NEW_TASK_NUMBERS))]
    tasks: u64,
    /// Signed-in users, each with an organization and a realtime subscription.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=500))]
    users: u32,
    /// Requests per second of all users together.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Another flag of `aerodb server`; repeatable.
    #[arg(long = "server-arg", allow_hyphen_values = true)]
    server_args: Vec<String>,
    /// The binary under test [default: the one beside this binary].
    #[arg(long, env = "AERODB_BIN")]
    binary: Option<PathBuf>,
    /// The directory for the report, the samples and the nodes' logs.
    #[arg(long, default_value = "runs/app")]
    results: PathBuf,
}

/// The outcome of a run.
#[derive(Debug, Serialize)]
pub struct AppSoakReport {
    /// Requests that succeeded.
    requests: u64,
    /// Attempts that failed because a node had been stopped.
    retries: u64,
    curves: Vec<UsageCurve>,
    /// Why the run has failed; empty if it has passed.
    pub problems: Vec<String>,
}

impl AppSoakReport {
    /// The report as Markdown.
    pub fn render(&self) -> String {
        let verdict = if self.problems.is_empty() {
            "Passed.".to_owned()
        } else {
            format!("Failed:\n\n- {}", self.problems.join("\n- "))
        };
        format!(
            "{}\n{} requests succeeded, with {} retries because of stopped nodes.\n\n{verdict}\n",
            growth::render_curves(&self.curves),
            self.requests,
            self.retries
        )
    }
}

/// Runs the test, and saves its results.
///
/// # Errors
/// If the app cannot be set up, or the results cannot be saved.
pub async fn run_app_soak(args: &AppSoakArgs) -> Result<AppSoakReport> {
    let tasks_min = u64::from(args.users) * setup::TEAM_TASKS;
    ensure!(args.tasks >= tasks_min, "{} users need at least {tasks_min} tasks", args.users);
    fs::create_dir_all(&args.results).context("cannot create the directory for the results")?;
    let binary = args.binary.clone().map_or_else(cluster_tests::binary, Ok)?;
    let mut options = Options::unproxied();
    options.args.extend(NODE_LIMITS.map(|limit| format!("--limit={limit}")));
    options.args.extend_from_slice(&args.server_args);
    let cluster = Cluster::start_binary(&binary, 3, options).await?;
    let report = run_on_cluster(args, &cluster).await;
    for node in cluster.nodes() {
        fs::copy(node.log_path(), args.results.join(format!("node-{}.log", node.id())))?;
    }
    let report = report?;
    fs::write(args.results.join("report.md"), report.render())?;
    Ok(report)
}

async fn run_on_cluster(args: &AppSoakArgs, cluster: &Cluster) -> Result<AppSoakReport> {
    eprintln!("loading {} tasks in {}", args.tasks, cluster.folder().display());
    let accounts = setup::install_app(args, cluster).await?;
    eprintln!("running for {} seconds", args.seconds);
    let traffic = SoakTraffic::new(args, cluster);
    let users = (0..).zip(accounts).map(|(team, account)| SoakUser::new(&traffic, team, account));
    let period = Duration::from_secs(args.seconds) / PERIODS;
    let mut samples = Vec::new();
    let outcome = async {
        let (users, (), ()) = tokio::try_join!(
            try_join_all(users.map(SoakUser::run)),
            faults::inject_faults(cluster, &traffic, period),
            record_usage(args, cluster, &traffic, &mut samples),
        )?;
        for user in users {
            user.verify_rows().await?;
        }
        setup::verify_final_state(args, cluster).await
    }
    .await;
    let curves = growth::build_curves(&samples);
    let tally = traffic.tally.take();
    let mut problems = tally.unexpected_failures;
    problems.extend(outcome.err().map(|error| format!("{error:#}")));
    problems.extend(curves.iter().filter_map(UsageCurve::find_problem));
    Ok(AppSoakReport { requests: tally.requests, retries: tally.retries, curves, problems })
}

async fn record_usage(
    args: &AppSoakArgs,
    cluster: &Cluster,
    traffic: &SoakTraffic,
    samples: &mut Vec<UsageSample>,
) -> Result<()> {
    let mut file = File::create(args.results.join("samples.jsonl"))?;
    let begun = Instant::now();
    let count = PERIODS * SAMPLES_PER_PERIOD;
    for number in 0..=count {
        sleep_until(begun + Duration::from_secs(args.seconds) * number / count).await;
        cluster.check_alive()?;
        let sample =
            UsageSample::measure(cluster, begun.elapsed(), traffic.tally.borrow().requests)?;
        writeln!(file, "{}", serde_json::to_string(&sample)?)?;
        samples.push(sample);
    }
    Ok(())
}
