//! Compares AeroDB with the strongest alternative for each kind of workload, and with an earlier
//! build of itself. `docs/reference/benchmarks.md` describes the method.

mod documents;
mod functions;
mod rounds;
mod rows;
mod targets;
mod text;
mod vector;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::ValueEnum;
use serde_json::json;

use self::rounds::PeerRun;
use self::rows::{PeerRow, RowGroup};
use crate::product::workload::LOADED_DOCUMENTS_MAX;
use crate::product::{Aerodb, Postgres};
use crate::table::ComparisonReport;

/// The size of the documents that the document rows read and write.
const DOCUMENT_BYTES: u32 = 1_024;
/// The seed of the articles, vectors and queries.
const DATA_SEED: u64 = 1;
/// The number of distinct queries that a search row draws from.
const SEARCH_QUERIES: u64 = 500;
/// The names of the two AeroDB builds in the report.
const CURRENT_BUILD: &str = "AeroDB";
const EARLIER_BUILD: &str = "AeroDB before";

#[derive(Debug, clap::Args)]
pub(crate) struct PeerComparisonArgs {
    /// Rows to measure [default: all]
    #[arg(long, value_delimiter = ',', value_enum)]
    rows: Vec<PeerRow>,
    /// Products to compare with [default: all]
    #[arg(long, value_delimiter = ',', value_enum)]
    peers: Vec<PeerProduct>,
    /// Measure only the AeroDB binaries
    #[arg(long, conflicts_with = "peers")]
    alone: bool,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// An earlier AeroDB binary to measure in the same rounds
    #[arg(long, value_name = "FILE")]
    before: Option<PathBuf>,
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement. Function and search rows take twice as long
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = parse_seconds)]
    time: Duration,
    /// Warm-up seconds before each measurement. Function and search rows take twice as long
    #[arg(long, value_name = "SECONDS", default_value = "0.3", value_parser = parse_seconds)]
    warmup: Duration,
    /// Number of documents for the YCSB and get rows
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(100..LOADED_DOCUMENTS_MAX))]
    documents: u64,
    /// Number of articles for the text row
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    articles: u64,
    /// Number of vectors for the vector row
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(100..))]
    vectors: u64,
    /// Cache size of each node in GiB, for the products that have such a setting
    #[arg(long, value_name = "GIB", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    cache_gib: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PeerProduct {
    /// A MongoDB replica set
    Mongodb,
    /// PostgreSQL, with pgvector for the vector row
    Postgres,
    /// etcd over gRPC
    Etcd,
    /// Meilisearch
    Meilisearch,
    /// Node.js
    Node,
}

/// A running cluster of one of the AeroDB binaries.
struct AerodbBuild {
    /// Its name in the report.
    name: &'static str,
    binary: PathBuf,
    aerodb: Aerodb,
}

fn parse_seconds(seconds: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(seconds.parse()?)?)
}

impl PeerComparisonArgs {
    fn includes_peer(&self, peer: PeerProduct) -> bool {
        !self.alone && (self.peers.is_empty() || self.peers.contains(&peer))
    }

    fn select_rows(&self, group: RowGroup) -> Vec<PeerRow> {
        let all = PeerRow::value_variants().iter().copied();
        all.filter(|row| row.group() == group && (self.rows.is_empty() || self.rows.contains(row)))
            .collect()
    }

    /// Starts a cluster of each binary. The current build is first.
    async fn start_builds(&self, nodes: usize) -> Result<Vec<AerodbBuild>> {
        let current = self.binary.clone().map_or_else(cluster_tests::binary, Ok)?;
        let earlier = self.before.clone().map(|binary| (EARLIER_BUILD, binary));
        let mut builds = Vec::new();
        for (name, binary) in std::iter::once((CURRENT_BUILD, current)).chain(earlier) {
            builds.push(self.start_build(name, binary, nodes, &[]).await?);
        }
        Ok(builds)
    }

    async fn start_build(
        &self,
        name: &'static str,
        binary: PathBuf,
        nodes: usize,
        flags: &[&str],
    ) -> Result<AerodbBuild> {
        let limit = format!("cache_bytes_max={}", self.cache_gib << 30);
        let flags = [&["--limit", &limit], flags].concat();
        let aerodb = Aerodb::start(Some(&binary), nodes, &flags).await?;
        Ok(AerodbBuild { name, binary, aerodb })
    }
}

/// Starts the current PostgreSQL with settings that suit the benchmark's data sizes.
async fn start_postgres(standbys: usize, cache_gib: u64) -> Result<Postgres> {
    let cache = format!("shared_buffers={cache_gib}GB");
    let settings = [cache.as_str(), "max_wal_size=4GB", "maintenance_work_mem=1GB", "jit=off"];
    Postgres::start_current(standbys, &settings).await
}

pub(crate) async fn run(args: &PeerComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "rounds": args.rounds, "seconds": args.time.as_secs_f64(),
        "warmup_seconds": args.warmup.as_secs_f64(), "documents": args.documents,
        "articles": args.articles, "vectors": args.vectors, "cache_gib": args.cache_gib,
        "binary": args.binary, "before": args.before, "load_generator_threads": 1, "loop": "closed",
    }));
    let mut run = PeerRun::new(args, report);
    for group in [RowGroup::Documents, RowGroup::Functions, RowGroup::Text, RowGroup::Vector] {
        let rows = args.select_rows(group);
        if rows.is_empty() {
            continue;
        }
        let started = Instant::now();
        let outcome = match group {
            RowGroup::Documents => documents::measure_rows(&mut run, &rows).await,
            RowGroup::Functions => functions::measure_rows(&mut run, &rows).await,
            RowGroup::Text => text::measure_rows(&mut run, &rows).await,
            RowGroup::Vector => vector::measure_row(&mut run).await,
        };
        // Each group starts its own servers, so the others can still run.
        if let Err(error) = outcome {
            run.report.differ(format!("{group:?} failed: {error:#}"));
        }
        eprintln!("{group:?} took {:.0?}", started.elapsed());
    }
    run.finish();
    Ok(())
}
