//! Full-text search on one node of AeroDB, Meilisearch and PostgreSQL.

use std::time::Instant;

use anyhow::{Result, ensure};
use cluster_tests::SeededDice;
use serde_json::{Value, json};

use super::rounds::{PeerRun, RowContender};
use super::rows::PeerRow;
use super::targets::{HttpQueries, PostgresQueries};
use super::{AerodbBuild, DATA_SEED, PeerProduct, SEARCH_QUERIES, start_postgres};
use crate::product::Postgres;
use crate::product::meilisearch::MeilisearchServer;
use crate::search::descriptions::descriptions;
use crate::search::texts::{ArticleComposer, SEARCH, define_text_index, load_postgres_articles};
use crate::search::{RESULTS, build_index, build_search_body, insert, search};
use crate::table::thousands;

const ARTICLES: &str = "articles";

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

    /// Runs every query once, which warms the caches, and describes that first pass. The number of
    /// results shows that the products do comparable work.
    async fn run_first_pass(
        &self,
        ranking: &str,
        count_results: impl AsyncFn(&str) -> Result<usize>,
    ) -> Result<String> {
        let started = Instant::now();
        let mut results = 0_usize;
        for words in &self.queries {
            results += count_results(words.as_str()).await?;
        }
        ensure!(results > 0, "{ranking}: no query returned a result");
        let queries = self.queries.len() as f64;
        let rate = thousands(queries / started.elapsed().as_secs_f64());
        let mean = results as f64 / queries;
        Ok(format!("{ranking}, {mean:.1} results per query, first pass {rate}/s"))
    }
}

pub(super) async fn measure_row(run: &mut PeerRun<'_>) -> Result<()> {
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
    run.measure_row(PeerRow::Text, SEARCH_QUERIES, &contenders)
}

async fn prepare_aerodb(build: &AerodbBuild, dataset: &TextDataset) -> Result<RowContender> {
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
    let setting = dataset.run_first_pass("BM25", count_results).await?;
    Ok(RowContender::new(build.name, &setting, build.aerodb.pids(), target))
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
) -> Result<RowContender> {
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
    let setting = dataset.run_first_pass("default ranking, exact words", count_results).await?;
    Ok(RowContender::new("Meilisearch", &setting, server.pids(), target))
}

async fn prepare_postgres(server: &Postgres, dataset: &TextDataset) -> Result<RowContender> {
    eprintln!("indexing articles in PostgreSQL");
    let client = server.connect().await?;
    load_postgres_articles(&client, dataset.articles, &dataset.composer).await?;
    let count_results = async |words: &str| {
        let rows = client.query(SEARCH, &[&words]).await?;
        anyhow::Ok(rows.len())
    };
    let target = PostgresQueries::new(server, String::new(), SEARCH, dataset.queries.as_slice());
    let setting = dataset.run_first_pass("GIN and ts_rank", count_results).await?;
    Ok(RowContender::new("PostgreSQL", &setting, server.pids(), target))
}
