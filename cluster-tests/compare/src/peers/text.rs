//! Full-text search on one node of AeroDB, Meilisearch and PostgreSQL.

use aerodb_load::LoadTarget;
use anyhow::{Result, ensure};
use cluster_tests::SeededDice;
use serde_json::{Value, json};

use super::rounds::{PeerRun, RowContender, measure_single_pass};
use super::rows::PeerRow;
use super::targets::{HttpQueries, PostgresQueries};
use super::{AerodbBuild, DATA_SEED, PeerProduct, SEARCH_QUERIES, start_postgres};
use crate::product::Postgres;
use crate::product::meilisearch::MeilisearchServer;
use crate::search::descriptions::descriptions;
use crate::search::texts::{ArticleComposer, SEARCH, define_text_index, load_postgres_articles};
use crate::search::{RESULTS, build_index, build_search_body, insert, search};

const ARTICLES: &str = "articles";
/// The number of queries whose results are counted.
const COUNTED_QUERIES: usize = 100;

/// A product, and the rate of its first pass.
type WarmedContender = (RowContender, f64);

/// The articles and queries that every product gets.
struct TextDataset {
    composer: ArticleComposer,
    articles: u64,
    queries: Vec<String>,
}

impl TextDataset {
    fn generate_documents(&self) -> impl Iterator<Item = Value> {
        (0..self.articles).map(|number| self.composer.build_document(number))
    }

    /// Measures the first pass, which also warms the caches. The number of results shows that the
    /// products do comparable work.
    async fn run_first_pass(
        &self,
        name: &'static str,
        ranking: &str,
        pids: Vec<u32>,
        target: impl LoadTarget,
        count_results: impl AsyncFn(&str) -> Result<usize>,
    ) -> Result<WarmedContender> {
        let cold_rate = measure_single_pass(&target, &pids, SEARCH_QUERIES)?;
        let mut results = 0_usize;
        for words in &self.queries[..COUNTED_QUERIES] {
            results += count_results(words.as_str()).await?;
        }
        ensure!(results > 0, "{name}: no query returned a result");
        let mean = results as f64 / COUNTED_QUERIES as f64;
        let setting = format!("{ranking}, {mean:.1} results per query");
        Ok((RowContender::new(name, &setting, pids, target), cold_rate))
    }
}

pub(super) async fn measure_rows(run: &mut PeerRun<'_>, rows: &[PeerRow]) -> Result<()> {
    let composer = ArticleComposer::new(descriptions()?, DATA_SEED);
    let mut dice = SeededDice(DATA_SEED);
    let queries = (0..SEARCH_QUERIES).map(|_| composer.search(&mut dice)).collect();
    let dataset = TextDataset { composer, articles: run.args.articles, queries };
    let mut contenders = Vec::new();
    let builds = run.args.start_builds(1).await?;
    for build in &builds {
        contenders.push(prepare_aerodb(build, &dataset).await?);
    }
    let (mut meilisearch, mut postgres) = (None, None);
    if run.args.includes_peer(PeerProduct::Meilisearch) {
        let server = meilisearch.insert(MeilisearchServer::start().await?);
        run.report.version("Meilisearch", &server.version);
        contenders.push(prepare_meilisearch(server, &dataset).await?);
    }
    if run.args.includes_peer(PeerProduct::Postgres) {
        let server = postgres.insert(start_postgres(0, run.args.cache_gib).await?);
        run.report.version("PostgreSQL", &server.version);
        contenders.push(prepare_postgres(server, &dataset).await?);
    }
    let (contenders, cold_rates): (Vec<_>, Vec<_>) = contenders.into_iter().unzip();
    if rows.contains(&PeerRow::Text) {
        run.measure_row(PeerRow::Text, SEARCH_QUERIES, &contenders)?;
    }
    if rows.contains(&PeerRow::TextCold) {
        run.add_single_pass(PeerRow::TextCold, &contenders, cold_rates);
    }
    Ok(())
}

async fn prepare_aerodb(build: &AerodbBuild, dataset: &TextDataset) -> Result<WarmedContender> {
    eprintln!("indexing articles in {}", build.name);
    let client = build.aerodb.cluster.client(1);
    client.post("/admin/collections", &json!({ "name": ARTICLES })).await?.ok()?;
    insert(&client, ARTICLES, dataset.generate_documents()).await?;
    build_index(&client, ARTICLES, &define_text_index()).await?;
    let build_filter = |words: &str| json!({ "$text": words });
    let count_results = async |words: &str| {
        let found = search(&client, ARTICLES, &build_filter(words), "_relevance").await?;
        anyhow::Ok(found.len())
    };
    let bodies =
        dataset.queries.iter().map(|words| build_search_body(&build_filter(words), "_relevance"));
    let path = format!("/api/{ARTICLES}/query");
    let target = HttpQueries::build_target(build.aerodb.nodes()?, &path, bodies);
    dataset.run_first_pass(build.name, "BM25", build.aerodb.pids(), target, count_results).await
}

/// Builds a query that requires all words, as in the other products. The trailing space prevents
/// the last word from being matched as a prefix.
fn build_meilisearch_query(words: &str) -> Value {
    json!({
        "q": format!("{words} "), "limit": RESULTS, "matchingStrategy": "all",
        "attributesToRetrieve": ["id"],
    })
}

async fn prepare_meilisearch(
    server: &MeilisearchServer,
    dataset: &TextDataset,
) -> Result<WarmedContender> {
    eprintln!("indexing articles in Meilisearch");
    let settings =
        json!({ "searchableAttributes": ["title", "body"], "typoTolerance": { "enabled": false } });
    server.load_index(ARTICLES, &settings, dataset.generate_documents()).await?;
    let path = format!("/indexes/{ARTICLES}/search");
    let count_results = async |words: &str| {
        let response = server.client.post(&path, &build_meilisearch_query(words)).await?.ok()?;
        anyhow::Ok(response.body["hits"].as_array().map_or(0, Vec::len))
    };
    let bodies = dataset.queries.iter().map(|words| build_meilisearch_query(words));
    let target = HttpQueries::build_target(vec![server.endpoint()?], &path, bodies);
    dataset
        .run_first_pass(
            "Meilisearch",
            "default ranking, exact words",
            server.pids(),
            target,
            count_results,
        )
        .await
}

async fn prepare_postgres(server: &Postgres, dataset: &TextDataset) -> Result<WarmedContender> {
    eprintln!("indexing articles in PostgreSQL");
    let client = server.connect().await?;
    load_postgres_articles(&client, dataset.articles, &dataset.composer).await?;
    let count_results = async |words: &str| {
        let rows = client.query(SEARCH, &[&words]).await?;
        anyhow::Ok(rows.len())
    };
    let target = PostgresQueries::new(server, String::new(), SEARCH, dataset.queries.as_slice());
    dataset
        .run_first_pass("PostgreSQL", "GIN and ts_rank", server.pids(), target, count_results)
        .await
}
