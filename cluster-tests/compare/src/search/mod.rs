//! Searches beside PostgreSQL and SQLite by text, beside `earthdistance` by place, and beside all
//! distances by vector: rates, and how good the order is.
//!
//! The texts are the descriptions of Debian's packages. Those of a million articles are made of
//! their lines.

pub(crate) mod descriptions;
mod meaning;
mod places;
mod quality;
mod sqlite;
pub(crate) mod texts;
pub(crate) mod vectors;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{TestClient, give_up, wait_until};
use futures::{StreamExt, TryStreamExt, future, stream};
use serde_json::{Value, json};

use crate::processes::memory_bytes;
use crate::product::Aerodb;
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, millis, thousands};

/// Documents that are inserted at once.
const BATCH: usize = 500;
/// Results of a search.
pub(crate) const RESULTS: usize = 10;
/// How long an index may take, or a batch while it is built.
pub(crate) const BUILT_WITHIN: Duration = Duration::from_secs(3_600);
/// Vectors of an index from which on it has groups of similar ones.
pub(crate) const GROUPED_MIN: u64 = 20_000;

#[derive(Debug, clap::Args)]
pub(crate) struct SearchComparisonArgs {
    /// What is measured
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = [
        SearchPart::Texts, SearchPart::Quality, SearchPart::Meaning, SearchPart::Places,
        SearchPart::Vectors,
    ])]
    parts: Vec<SearchPart>,
    /// Number of articles
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    articles: u64,
    /// Number of geo points
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    places: u64,
    /// Number of vectors
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    vectors: u64,
    /// Number of packages for semantic search. The model embeds 30 to 100 per second; an IVF index
    /// is used from 20,000
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(100..))]
    packages: u32,
    /// Number of searches per part
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(10..))]
    searches: u64,
    /// Concurrent searches
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=64))]
    connections: u64,
    /// Block cache size of each product, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(16..=65_536))]
    cache: u32,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum SearchPart {
    /// Full-text search
    Texts,
    /// Ranking quality compared with `bm25s`
    Quality,
    /// Semantic and hybrid search with a real embedding model
    Meaning,
    /// Geospatial nearest-neighbor search
    Places,
    /// Vector search
    Vectors,
}

pub(crate) async fn run(args: &SearchComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "articles": args.articles, "places": args.places, "vectors": args.vectors, "nodes": 1,
        "packages": args.packages, "searches": args.searches, "connections": args.connections, "cache_mib": args.cache,
        "seed": args.seed,
    }));
    for part in &args.parts {
        let started = Instant::now();
        let done = match part {
            SearchPart::Texts => texts::run(args, report).await,
            SearchPart::Quality => quality::run(args, report).await,
            SearchPart::Meaning => meaning::run(args, report).await,
            SearchPart::Places => places::run(args, report).await,
            SearchPart::Vectors => vectors::run(args, report).await,
        };
        // The other parts need nothing of it.
        if let Err(error) = done {
            report.differ(format!("{part:?} ended with an error: {error:#}"));
        }
        eprintln!("{part:?} took {:.0?}", started.elapsed());
    }
    Ok(())
}

impl SearchComparisonArgs {
    /// One node, with an empty collection.
    async fn start(&self, collection: &str) -> Result<(Aerodb, TestClient)> {
        let limit = format!("cache_bytes_max={}", u64::from(self.cache) << 20);
        let aerodb = Aerodb::start(self.binary.as_ref(), 1, &["--limit", &limit]).await?;
        let client = aerodb.cluster.client(1);
        client.post("/admin/collections", &json!({ "name": collection })).await?.ok()?;
        Ok((aerodb, client))
    }

    /// Asks for all of `searches`. Each connection has a part of them and sends one after the
    /// other, so that none waits for a connection.
    async fn time<S, F: Future<Output = Result<Vec<String>>>>(
        &self,
        searches: &[S],
        ask: impl Fn(usize, &S) -> F,
    ) -> Result<SearchTimes> {
        let connections = usize::try_from(self.connections)?;
        let started = Instant::now();
        let ask = &ask;
        let parts = (0..connections).map(|connection| async move {
            let mut answers = Vec::new();
            for (at, search) in searches.iter().enumerate().skip(connection).step_by(connections) {
                let started = Instant::now();
                let found = ask(at, search).await?;
                answers.push((at, started.elapsed(), found));
            }
            anyhow::Ok(answers)
        });
        let mut answers: Vec<(usize, Duration, Vec<String>)> =
            future::try_join_all(parts).await?.into_iter().flatten().collect();
        let rate = searches.len() as f64 / started.elapsed().as_secs_f64();
        answers.sort_unstable_by_key(|(at, ..)| *at);
        let (times, found) = answers.into_iter().map(|(_, time, found)| (time, found)).unzip();
        Ok(SearchTimes { rate, times, found })
    }
}

/// What a run of searches gave.
struct SearchTimes {
    rate: f64,
    times: Vec<Duration>,
    /// The ids that each search found.
    found: Vec<Vec<String>>,
}

impl SearchTimes {
    /// The columns of [`TIMES`].
    fn cells(&self) -> [String; 3] {
        let mut times: Vec<f64> = self.times.iter().map(|time| time.as_secs_f64() * 1e6).collect();
        times.sort_by(f64::total_cmp);
        let late = times.get(times.len() * 99 / 100).copied().unwrap_or_default();
        [thousands(self.rate), millis(MedianSpread::of(times.iter().copied()).median), millis(late)]
    }
}

/// Columns of searches.
const TIMES: [&str; 3] = ["searches per second", "p50 ms", "p99 ms"];

/// Inserts documents in batches, some at the same time, and gives the time that it took.
pub(crate) async fn insert(
    client: &TestClient,
    collection: &str,
    documents: impl Iterator<Item = Value>,
) -> Result<Duration> {
    let started = Instant::now();
    let (path, mut documents) = (format!("/api/{collection}"), documents);
    let batches = std::iter::from_fn(|| {
        let batch: Vec<Value> = documents.by_ref().take(BATCH).collect();
        (!batch.is_empty()).then_some(batch)
    });
    let sent = batches.map(|batch| {
        let request = client
            .request(reqwest::Method::POST, &path)
            .header("prefer", "return=minimal")
            .json(&Value::Array(batch))
            .timeout(BUILT_WITHIN);
        async { request.send().await?.ok().map(drop) }
    });
    stream::iter(sent).buffer_unordered(4).try_collect::<()>().await?;
    Ok(started.elapsed())
}

/// Makes an index and waits until it serves.
pub(crate) async fn build_index(
    client: &TestClient,
    collection: &str,
    index: &Value,
) -> Result<Duration> {
    let started = Instant::now();
    let path = format!("/admin/collections/{collection}/indexes");
    client.post(&path, index).await?.ok()?;
    let path = format!("{path}/{}", index["name"].as_str().unwrap_or_default());
    wait_until(BUILT_WITHIN, "the index to be built", || async {
        let index = client.get(&path).await?.ok()?.body;
        if index["state"] == "failed" {
            return Err(give_up(index));
        }
        ensure!(index["state"] == "ready", "{index}");
        Ok(())
    })
    .await?;
    Ok(started.elapsed())
}

/// Waits until the index `embedding` has groups of its `vectors`. Few vectors have none.
pub(crate) async fn wait_for_groups(
    client: &TestClient,
    collection: &str,
    vectors: u64,
) -> Result<Duration> {
    let started = Instant::now();
    if vectors < GROUPED_MIN {
        return Ok(Duration::ZERO);
    }
    let path = format!("/admin/collections/{collection}/indexes/embedding");
    wait_until(BUILT_WITHIN, "groups of similar vectors", || async {
        let index = client.get(&path).await?.ok()?.body;
        // Groups are found anew each time that the number has doubled.
        let is_grouped =
            index["trained_documents"].as_u64().is_some_and(|trained| 2 * trained > vectors);
        ensure!(is_grouped, "{index}");
        Ok(())
    })
    .await?;
    Ok(started.elapsed())
}

/// Builds the body of a query that returns the IDs of the first results.
pub(crate) fn build_search_body(filter: &Value, order: &str) -> Value {
    json!({ "filter": filter, "order": order, "limit": RESULTS, "select": ["id"] })
}

/// Returns the IDs of the first results.
pub(crate) async fn search(
    client: &TestClient,
    collection: &str,
    filter: &Value,
    order: &str,
) -> Result<Vec<String>> {
    let body = build_search_body(filter, order);
    let request = client
        .request(reqwest::Method::POST, &format!("/api/{collection}/query"))
        .json(&body)
        .timeout(BUILT_WITHIN);
    let answer = request.send().await?.ok()?.body;
    let items = answer["items"].as_array().map(Vec::as_slice).unwrap_or_default();
    Ok(items.iter().filter_map(|item| item["id"].as_str().map(str::to_owned)).collect())
}

/// Memory of these processes and their children, in MB.
fn memory_mb(pids: &[u32]) -> String {
    thousands(memory_bytes(pids) as f64 / 1e6)
}

fn table(title: &str, first: &[&str]) -> ComparisonTable {
    ComparisonTable::new(title, &[first, &TIMES].concat())
}
