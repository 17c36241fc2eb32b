//! Compare reads, aggregations and writes on a million documents with PostgreSQL

mod aerodb;
mod answer;
mod apart;
mod cities;
mod postgres;
mod side;
mod verify;
mod work;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aerodb_load::{KeyDistribution, LoadOptions};
use anyhow::Result;
use serde_json::json;

use crate::measured::LoadMeasurement;
use crate::product::{Aerodb, Postgres};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, millis, thousands};
use apart::CpuPartition;
use cities::CityDataset;
use side::{ComparedProduct, ProductCluster};
use work::BenchmarkKind;

/// An index that both have.
struct ComparedIndex {
    name: &'static str,
    fields: &'static [&'static str],
    /// Expressions of the index in PostgreSQL.
    expressions: &'static str,
}

/// The last one holds all that the groups ask for.
const INDEXED: [ComparedIndex; 3] = [
    ComparedIndex {
        name: "population",
        fields: &["population"],
        expressions: "((doc->>'population')::bigint)",
    },
    ComparedIndex { name: "country", fields: &["country"], expressions: "(doc->>'country')" },
    ComparedIndex {
        name: "country_population",
        fields: &["country", "population"],
        expressions: "(doc->>'country'), ((doc->>'population')::bigint)",
    },
];
/// How long an index may take to be built, or one request that looks at all documents.
const BUILT_WITHIN: Duration = Duration::from_secs(1_800);
/// How much longer heavy requests are measured: one takes a while.
const HEAVY_TIMES: f64 = 3.0;

#[derive(Debug, clap::Args)]
pub(crate) struct DocumentComparisonArgs {
    /// Number of documents
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1_000..=100_000_000))]
    documents: u64,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement; tripled for requests that scan many documents
    #[arg(long, value_name = "SECONDS", default_value_t = 3.0)]
    time: f64,
    /// Warm-up seconds before each measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0)]
    warmup: f64,
    /// Number of connections; requests that scan many documents run sequentially
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=350))]
    connections: u32,
    /// Measurements to run; reads run before writes
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = [
        BenchmarkKind::Get, BenchmarkKind::Range, BenchmarkKind::Sort, BenchmarkKind::Topk, BenchmarkKind::Count, BenchmarkKind::CountAll, BenchmarkKind::Group, BenchmarkKind::Update,
        BenchmarkKind::Insert, BenchmarkKind::Bulk,
    ])]
    rows: Vec<BenchmarkKind>,
    /// Nodes per product: 1, or 3 with synchronous replication to one other node
    #[arg(long, default_value_t = 1, value_parser = nodes)]
    nodes: usize,
    /// Block cache size of each product, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(16..=65_536))]
    cache: u32,
    /// Pin the load generator to one core and the servers to the others
    #[arg(long)]
    apart: bool,
    /// Measure only AeroDB
    #[arg(long)]
    alone: bool,
    /// A second AeroDB binary to compare with instead of PostgreSQL
    #[arg(long, value_name = "FILE", conflicts_with = "alone")]
    other_binary: Option<PathBuf>,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The city data set from which documents are generated
    #[arg(long, value_name = "FILE", default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/data/cities.jsonl"))]
    data: PathBuf,
}

/// One or three.
fn nodes(text: &str) -> Result<usize, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        _ => Err("1 or 3".to_owned()),
    }
}

pub(crate) async fn run(
    args: &DocumentComparisonArgs,
    report: &mut ComparisonReport,
) -> Result<()> {
    let cities = Arc::new(CityDataset::read(&args.data, args.documents)?);
    // Before anything is started.
    let apart = args.apart.then(CpuPartition::split_processors).transpose()?;
    let limit = format!("cache_bytes_max={}", u64::from(args.cache) << 20);
    let limits = ["--limit", &limit];
    let aerodb = Aerodb::start(args.binary.as_ref(), args.nodes, &limits).await?;
    let mut sides = vec![ComparedProduct::new("AeroDB", ProductCluster::Ours(aerodb))];
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    let settings = [format!("shared_buffers={}MB", args.cache), "max_wal_size=4GB".to_owned()];
    if let Some(other) = &args.other_binary {
        let other = Aerodb::start(Some(other), args.nodes, &limits).await?;
        sides.push(ComparedProduct::new("AeroDB (other)", ProductCluster::Ours(other)));
    } else if !args.alone {
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let postgres = Postgres::start(args.nodes - 1, &settings).await?;
        report.version("PostgreSQL", &postgres.version);
        sides.push(ComparedProduct::new("PostgreSQL", ProductCluster::Theirs(postgres)));
    }
    report.settings(json!({
        "documents": args.documents, "variation": cities::VARIATION, "rounds": args.rounds, "seconds": args.time,
        "seconds_heavy": args.time * HEAVY_TIMES, "warmup_seconds": args.warmup, "nodes": args.nodes,
        "load_generator_threads": 1, "load_generator_apart": args.apart, "loop": "closed", "keys": KeyDistribution::Uniform, "fsync": "each acknowledged write",
        "indexes": INDEXED.map(|index| index.fields), "postgresql": settings, "aerodb": limit,
    }));
    report.add(prepare(&sides, &cities).await?);
    if let [ours, theirs] = &sides[..] {
        verify::verify(ours, theirs, &cities, &args.rows).await?;
    }
    let names: Vec<&str> = sides.iter().map(ComparedProduct::name).collect();
    let rate = |nth: usize| names.get(nth).map_or_else(String::new, |name| format!("{name}/s"));
    let mut table = ComparisonTable::new(
        &format!("{} documents; {}", thousands(args.documents as f64), names.join(" · ")),
        &[
            " request",
            "connections",
            &rate(0),
            &rate(1),
            "ratio",
            "p50 ms",
            "p99 ms",
            "server µs",
            "failed",
        ],
    );
    for work in &args.rows {
        compare((args, apart), &sides, &cities, *work, &mut table)?;
    }
    report.add(table);
    Ok(())
}

/// Loads the documents into all, makes the indexes, and waits until that is over in every sense.
async fn prepare(sides: &[ComparedProduct], cities: &Arc<CityDataset>) -> Result<ComparisonTable> {
    let columns = [" product", "documents/s, 500 a request, no index", "seconds for the indexes"];
    let mut table = ComparisonTable::new("Loading", &columns);
    for side in sides {
        eprintln!("filling {} with {} documents", side.name(), cities.documents);
        let filled = cities.documents as f64 / side.fill(cities).await?.as_secs_f64();
        let indexed = side.index().await?.as_secs_f64();
        eprintln!("{}: {filled:.0} documents/s, then {indexed:.1} s for the indexes", side.name());
        table.measured(
            json!({"product": side.name(), "per_second": filled, "indexes_seconds": indexed}),
        );
        table.row(vec![side.name().to_owned(), thousands(filled), format!("{indexed:.1}")]);
        side.settle().await?;
    }
    Ok(table)
}

/// One kind of request, all rounds.
fn compare(
    (args, apart): (&DocumentComparisonArgs, Option<CpuPartition>),
    sides: &[ComparedProduct],
    cities: &Arc<CityDataset>,
    work: BenchmarkKind,
    table: &mut ComparisonTable,
) -> Result<()> {
    let mut all: Vec<Vec<LoadMeasurement>> = sides.iter().map(|_| Vec::new()).collect();
    let load = load(args, work);
    for round in 0..args.rounds {
        for (side, list) in sides.iter().zip(&mut all) {
            let put = |load| side.load(load, side.ask(work, cities), apart);
            let measured =
                LoadMeasurement::take(load.clone(), &side.pids(), put)?.by_part(work.parts());
            eprintln!("{}, round {round}: {} {:.2}/s", work.label(), side.name(), measured.rate);
            let about = json!({ "product": side.name(), "row": work, "connections": load.connections, "round": round });
            table.measured(measured.value(about));
            list.push(measured);
        }
    }
    let rates: Vec<MedianSpread> =
        all.iter().map(|list| MedianSpread::of(list.iter().map(|one| one.rate))).collect();
    let each = |of: &dyn Fn(&LoadMeasurement) -> f64, shown: &dyn Fn(f64) -> String| {
        let medians = all.iter().map(|list| shown(MedianSpread::of(list.iter().map(of)).median));
        medians.collect::<Vec<_>>().join(" · ")
    };
    let rate = |nth: usize| rates.get(nth).map_or_else(String::new, MedianSpread::rates);
    let ratio =
        rates.get(1).map_or_else(String::new, |theirs| ratio(rates[0].median / theirs.median));
    table.row(vec![
        work.label().to_owned(),
        load.connections.to_string(),
        rate(0),
        rate(1),
        ratio,
        each(&|one| one.latency_us["p50"], &millis),
        each(&|one| one.latency_us["p99"], &millis),
        each(&|one| one.server_us, &thousands),
        all.iter().flatten().map(|one| one.failed).sum::<u64>().to_string(),
    ]);
    Ok(())
}

/// With as many digits as mean something.
fn ratio(ratio: f64) -> String {
    match ratio {
        ..0.1 => format!("{ratio:.4}"),
        0.1..100.0 => format!("{ratio:.2}"),
        _ => thousands(ratio),
    }
}

/// How requests of this kind come.
fn load(args: &DocumentComparisonArgs, work: BenchmarkKind) -> LoadOptions {
    let heavy = work.is_heavy();
    // A heavy request that began before the clock would take its time from those that count.
    // Nothing is cold: answers were compared just before.
    let (connections, warmup, times) =
        if heavy { (1, 0.0, HEAVY_TIMES) } else { (args.connections, args.warmup, 1.0) };
    LoadOptions {
        connections,
        threads: 1,
        rate: None,
        warmup: Duration::from_secs_f64(warmup),
        duration: Duration::from_secs_f64(args.time * times),
        timeout: BUILT_WITHIN,
        // Each request is a number, of which the row makes what it asks.
        reads_percent: 100,
        inserts: false,
        documents: args.documents,
        value_bytes: 64,
        keys: KeyDistribution::Uniform,
    }
}
