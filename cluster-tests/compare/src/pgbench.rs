//! Runs pgbench against the leader of three nodes, and against a PostgreSQL primary with a
//! synchronous standby. The benchmark fails if a transaction fails or the balances do not add up.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_tests::Options;
use serde::Serialize;
use serde_json::json;
use tokio_postgres::Client;

use crate::processes::usage;
use crate::product::{Aerodb, Postgres};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread};

const NODES: usize = 3;
const STANDBYS: usize = 1;
/// The names of pgbench's built-in scripts.
const DEFAULT_SCRIPT: &str = "tpcb-like";
const SELECT_SCRIPT: &str = "select-only";
/// The table sizes that those scripts assume. The scale is the number of branches.
const TELLERS_PER_BRANCH: u32 = 10;
const ACCOUNTS_PER_BRANCH: u32 = 100_000;
/// The accounts that one statement inserts.
const BATCH_ROWS: u32 = 5_000;
const WARMUP_SECONDS: u32 = 1;

const TABLES: [&str; 4] = [
    "pgbench_branches (bid int primary key, bbalance int, filler char(88))",
    "pgbench_tellers (tid int primary key, bid int, tbalance int, filler char(84))",
    "pgbench_accounts (aid int primary key, bid int, abalance int, filler char(84))",
    "pgbench_history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22))",
];
/// Each transaction adds the same amount to all four tables, so these sums must be equal.
const SUMS_QUERY: &str = "select
    (select sum(bbalance) from pgbench_branches), (select sum(tbalance) from pgbench_tellers),
    (select sum(abalance) from pgbench_accounts), (select sum(delta) from pgbench_history)";

#[derive(Debug, clap::Args)]
pub(crate) struct PgbenchArgs {
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    time: u32,
    /// Scale factor: the number of branches, each with 100,000 accounts
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    scale: u32,
    /// Concurrent connections
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=256))]
    clients: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// A database that pgbench connects to.
struct PgbenchTarget {
    url: String,
    /// The server processes whose CPU time is measured.
    pids: Vec<u32>,
}

/// The script and the protocol of one row of the report.
struct PgbenchWorkload<'a> {
    args: &'a PgbenchArgs,
    /// Provides the pgbench binary, and is the baseline.
    postgres: &'a Postgres,
    script: &'static str,
    protocol: &'static str,
}

/// The result of one run of pgbench.
#[derive(Serialize)]
struct PgbenchMeasurement {
    per_second: f64,
    /// The CPU time of all server processes for one transaction.
    server_cpu_us: f64,
}

pub(crate) async fn run(args: &PgbenchArgs, report: &mut ComparisonReport) -> Result<()> {
    let postgres = Postgres::start_current(STANDBYS, &["shared_buffers=512MB"]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.version("PostgreSQL", &postgres.version);
    report.settings(json!({
        "rounds": args.rounds, "seconds": args.time, "scale": args.scale, "clients": args.clients,
    }));
    load_tables(&postgres.connect().await?, args.scale).await.context("loading PostgreSQL")?;

    let columns = [" script", " protocol", "AeroDB tps", "CPU µs", "PostgreSQL tps", "ratio"];
    for has_leases in [false, true] {
        let mut options = Options { postgres: true, ..Options::default() };
        let mut title = "pgbench";
        let mut scripts = vec![SELECT_SCRIPT];
        if has_leases {
            options.args.push("--leader-leases".to_owned());
            title = "pgbench with leader leases";
        } else {
            scripts.push(DEFAULT_SCRIPT);
        }

        let aerodb = Aerodb::start_with(args.binary.as_ref(), NODES, options).await?;
        let login = aerodb.cluster.create_login("pgbench", "service").await?;
        let leader = &aerodb.cluster.nodes()[aerodb.first_leader];
        let client = login.connect(leader).await?;
        load_tables(&client, args.scale).await.context("loading AeroDB")?;
        let target = PgbenchTarget { url: login.url(leader), pids: aerodb.pids() };

        let mut table = ComparisonTable::new(title, &columns);
        for &script in &scripts {
            for protocol in ["simple", "prepared"] {
                let workload = PgbenchWorkload { args, postgres: &postgres, script, protocol };
                if let Err(error) = workload.compare(&target, &mut table) {
                    report.differ(format!("{title}, {script}, {protocol}: {error:#}"));
                }
            }
        }
        report.add(table);
        if scripts.contains(&DEFAULT_SCRIPT) {
            check_balances(&client).await?;
        }
    }
    Ok(())
}

/// Creates and fills the tables. `pgbench --initialize` would load all rows in one transaction,
/// which exceeds AeroDB's limit from scale 2 on.
async fn load_tables(client: &Client, scale: u32) -> Result<()> {
    let mut statements = Vec::from(TABLES.map(|table| format!("create table {table}")));
    statements.push(format!(
        "insert into pgbench_branches (bid, bbalance)
         select n, 0 from generate_series(1, {scale}) n"
    ));
    statements.push(format!(
        "insert into pgbench_tellers (tid, bid, tbalance)
         select n, (n - 1) / {TELLERS_PER_BRANCH} + 1, 0
         from generate_series(1, {scale} * {TELLERS_PER_BRANCH}) n"
    ));
    for first in (1..=scale * ACCOUNTS_PER_BRANCH).step_by(BATCH_ROWS as usize) {
        let last = first + BATCH_ROWS - 1;
        statements.push(format!(
            "insert into pgbench_accounts select n, (n - 1) / {ACCOUNTS_PER_BRANCH} + 1, 0, ''
             from generate_series({first}, {last}) n"
        ));
    }
    statements.push("vacuum analyze".to_owned());
    for statement in &statements {
        client.batch_execute(statement).await?;
    }
    Ok(())
}

async fn check_balances(client: &Client) -> Result<()> {
    let row = client.query_one(SUMS_QUERY, &[]).await?;
    let sums: Vec<Option<i64>> = (0..row.len()).map(|column| row.get(column)).collect();
    ensure!(sums.iter().all(|sum| *sum == sums[0]), "the balances differ: {sums:?}");
    Ok(())
}

impl PgbenchWorkload<'_> {
    /// Measures both products in alternating rounds, and adds their medians to `table`.
    fn compare(&self, aerodb: &PgbenchTarget, table: &mut ComparisonTable) -> Result<()> {
        let postgres =
            PgbenchTarget { url: self.postgres.url("postgres"), pids: self.postgres.pids() };
        self.measure(aerodb, WARMUP_SECONDS).context("AeroDB")?;
        self.measure(&postgres, WARMUP_SECONDS).context("PostgreSQL")?;
        let mut aerodb_runs = Vec::new();
        let mut postgres_runs = Vec::new();
        for _ in 0..self.args.rounds {
            aerodb_runs.push(self.measure(aerodb, self.args.time).context("AeroDB")?);
            postgres_runs.push(self.measure(&postgres, self.args.time).context("PostgreSQL")?);
        }

        let aerodb_rate = MedianSpread::of(aerodb_runs.iter().map(|run| run.per_second));
        let aerodb_cpu = MedianSpread::of(aerodb_runs.iter().map(|run| run.server_cpu_us));
        let postgres_rate = MedianSpread::of(postgres_runs.iter().map(|run| run.per_second));
        table.row(vec![
            self.script.to_owned(),
            self.protocol.to_owned(),
            aerodb_rate.whole(),
            format!("{:.0}", aerodb_cpu.median),
            postgres_rate.whole(),
            format!("{:.2}", aerodb_rate.median / postgres_rate.median),
        ]);
        table.measured(json!({
            "script": self.script, "protocol": self.protocol,
            "aerodb": aerodb_runs, "postgres": postgres_runs,
        }));
        Ok(())
    }

    /// Runs pgbench once. Fails if any transaction fails.
    fn measure(&self, target: &PgbenchTarget, seconds: u32) -> Result<PgbenchMeasurement> {
        let script = format!("--builtin={}", self.script);
        let protocol = format!("--protocol={}", self.protocol);
        let clients = format!("--client={}", self.args.clients);
        let time = format!("--time={seconds}");
        let arguments: [&str; 6] =
            ["--no-vacuum", &script, &protocol, &clients, &time, &target.url];

        let cpu_before = usage(&target.pids).cpu;
        let output = self.postgres.run_client("pgbench", &arguments)?;
        let cpu = usage(&target.pids).cpu.saturating_sub(cpu_before);

        // pgbench exits successfully despite serialization failures and deadlocks.
        let failed = read_figure(&output, "number of failed transactions:")?;
        ensure!(failed == 0.0, "{failed} transactions failed");
        let processed = read_figure(&output, "number of transactions actually processed:")?;
        Ok(PgbenchMeasurement {
            per_second: read_figure(&output, "tps =")?,
            server_cpu_us: cpu.as_secs_f64() * 1e6 / processed,
        })
    }
}

/// Returns the number that follows `label` at the start of a line of pgbench's output.
fn read_figure(output: &str, label: &str) -> Result<f64> {
    let rest = output.lines().find_map(|line| line.strip_prefix(label));
    let figure = rest.and_then(|rest| rest.split_whitespace().next());
    Ok(figure.with_context(|| format!("pgbench did not report {label:?}: {output}"))?.parse()?)
}
