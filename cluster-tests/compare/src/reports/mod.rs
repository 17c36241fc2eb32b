//! The latency of analytical queries on one node, compared with PostgreSQL on one core.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::product::{Aerodb, Postgres};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, millis};

const SCHEMA: &str = include_str!("schema.sql");
const QUERIES: &str = include_str!("queries.sql");
const POSTGRES_SETTINGS: [&str; 4] =
    ["jit=off", "max_parallel_workers_per_gather=0", "shared_buffers=512MB", "work_mem=64MB"];
/// The rows that one statement inserts.
const BATCH_ROWS: u32 = 5_000;

#[derive(Debug, clap::Args)]
pub(crate) struct ReportBenchmarkArgs {
    /// Rows of the largest table
    #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u32).range(10_000..=100_000_000))]
    rows: u32,
    /// Measurements of each query, after one warm-up
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// The statements that fill the tables. `a`, `b` and `c` are pseudorandom numbers for the row `n`.
fn list_inserts(rides: u32) -> Vec<String> {
    let riders = rides / 20;
    let bikes = rides / 100;
    let ride = format!(
        "a % {riders} + 1, b % {bikes} + 1, c % 600 + 1, c / 600 % 600 + 1,
         date '2024-01-01' + (n::bigint * 730 / {rides})::int, a % 89 + 1, b % 1999 * 0.01"
    );
    let tables = [
        ("countries", 8, "'country ' || n".to_owned()),
        ("cities", 40, "n % 8 + 1, 'city ' || n".to_owned()),
        ("stations", 600, "a % 40 + 1, b % 30 + 5".to_owned()),
        ("models", 100, "'maker ' || n % 50, n % 3 = 0".to_owned()),
        ("bikes", bikes, "n % 100 + 1, date '2022-01-01' + b % 700".to_owned()),
        ("riders", riders, "a % 40 + 1, 'plan ' || b % 4, n || '@example.com'".to_owned()),
        (
            "repairs",
            riders,
            format!("c % {bikes} + 1, date '2024-01-01' + a % 730, b % 17000 * 0.01"),
        ),
        ("rides", rides, ride),
    ];

    // Arbitrary quadratic hashes of `n`, so that both databases get the same data.
    let [a, b, c] = [48_271, 69_621, 39_373].map(|factor| {
        let number = format!("(n::bigint * {factor} % 2147483647)");
        format!("({number} * ({number} + 12345) % 2147483629)::int")
    });
    let mut inserts = Vec::new();
    for (table, rows, values) in tables {
        for first in (1..=rows).step_by(BATCH_ROWS as usize) {
            let last = rows.min(first + BATCH_ROWS - 1);
            inserts.push(format!(
                "insert into {table} select n, {values} from (
                   select n, {a} a, {b} b, {c} c from generate_series({first}, {last}) n) numbers"
            ));
        }
    }
    inserts
}

pub(crate) async fn run(args: &ReportBenchmarkArgs, report: &mut ComparisonReport) -> Result<()> {
    let aerodb = Aerodb::start_with_postgres(args.binary.as_ref(), 1).await?;
    let server = Postgres::start_current(0, &POSTGRES_SETTINGS).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.version("PostgreSQL", &server.version);
    report.settings(json!({ "rows": args.rows, "rounds": args.rounds, "nodes": 1 }));
    aerodb.cluster.define_sql(SCHEMA).await?;
    let login = aerodb.cluster.create_login("reports", "service").await?;
    let own = login.connect(aerodb.cluster.node(1)).await?;
    let peer = server.connect().await?;
    peer.batch_execute(SCHEMA).await?;
    for insert in list_inserts(args.rows) {
        own.batch_execute(&insert).await.context("loading AeroDB")?;
        peer.batch_execute(&insert).await.context("loading PostgreSQL")?;
    }
    peer.batch_execute("vacuum analyze").await?;

    let columns = [" report", "AeroDB ms", "PostgreSQL ms", "ratio"];
    let mut table = ComparisonTable::new("Reports", &columns);
    let mut ratios = Vec::new();
    for section in QUERIES.split("\n-- ").skip(1) {
        let (name, query) = section.split_once('\n').context("a report has only a name")?;
        match measure_report(query, &own, &peer, args.rounds).await {
            Ok(micros) => {
                table.measured(json!({ "report": name, "microseconds": micros }));
                let [own, peer] = micros.map(|all| MedianSpread::of(all).median);
                let ratio = peer / own;
                ratios.push(ratio);
                table.row(vec![name.to_owned(), millis(own), millis(peer), format!("{ratio:.2}")]);
            }
            Err(error) => report.differ(format!("{name}: {error:#}")),
        }
    }
    table.summarize_ratios(&ratios);
    report.add(table);
    Ok(())
}

/// Returns the values of all rows as strings, and the latency in microseconds.
async fn time_query(client: &Client, query: &str) -> Result<(Vec<Option<String>>, f64)> {
    let start = Instant::now();
    let messages = client.simple_query(query).await?;
    let micros = start.elapsed().as_secs_f64() * 1e6;
    let mut values = Vec::new();
    for message in messages {
        if let SimpleQueryMessage::Row(row) = message {
            values.extend((0..row.len()).map(|column| row.get(column).map(str::to_owned)));
        }
    }
    Ok((values, micros))
}

/// The latencies of AeroDB and of PostgreSQL in microseconds. Fails if their rows ever differ.
async fn measure_report(
    query: &str,
    own: &Client,
    peer: &Client,
    rounds: u32,
) -> Result<[Vec<f64>; 2]> {
    let mut micros = [Vec::new(), Vec::new()];
    for round in 0..=rounds {
        let (found, own_micros) = time_query(own, query).await?;
        let (expected, peer_micros) = time_query(peer, query).await?;
        ensure!(found == expected, "PostgreSQL: {expected:?}\nAeroDB: {found:?}");
        if round > 0 {
            micros[0].push(own_micros);
            micros[1].push(peer_micros);
        }
    }
    Ok(micros)
}
