//! Approximate nearest-neighbor search on one node of AeroDB and of PostgreSQL with pgvector. Each
//! product is measured at its cheapest setting that reaches the same recall.

use aerodb_load::id;
use anyhow::{Result, bail};
use cluster_tests::SeededDice;
use futures::pin_mut;
use serde_json::{Value, json};
use tokio_postgres::Client;
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::Type;

use super::rounds::{PeerRun, RowContender};
use super::rows::PeerRow;
use super::targets::{HttpQueries, PostgresQueries};
use super::{AerodbBuild, DATA_SEED, PeerProduct, SEARCH_QUERIES, start_postgres};
use crate::product::Postgres;
use crate::search::vectors::{DIMENSIONS, deviation, product, rounded};
use crate::search::{
    GROUPED_MIN, RESULTS, build_index, build_search_body, insert, search, wait_for_groups,
};

const VECTORS: &str = "vectors";
const RECALL_MIN: f64 = 0.90;
/// The number of queries whose results are compared with an exact search.
const RECALL_QUERIES: usize = 200;
/// The values of AeroDB's `probes` and pgvector's `ef_search` that are tried, in this order.
const PROBES: [u32; 16] = [1, 2, 3, 4, 6, 8, 10, 12, 16, 20, 24, 32, 48, 64, 128, 256];
const EF_SEARCH: [u32; 16] = [10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 64, 80, 96, 128, 256, 512];
const POSTGRES_SEARCH: &str =
    "SELECT id FROM vectors ORDER BY embedding <=> $1::real[]::vector LIMIT 10";

/// The intrinsic dimension of the vectors, which determines how hard they are to search.
const LATENT_DIMENSIONS: usize = 24;
const TOPICS: usize = 200;
/// The spread of the topics, relative to the spread within a topic. Topics overlap, because
/// separate clusters would give an IVF index perfect recall from a single list.
const TOPIC_SPREAD: f32 = 0.7;
/// The weight of the noise outside the latent space.
const NOISE_WEIGHT: f32 = 0.7;

/// The vectors and queries that every product gets.
struct VectorDataset {
    vectors: Vec<Vec<f32>>,
    queries: Vec<Vec<f32>>,
    /// The IDs of the exact nearest neighbors of the first queries.
    neighbors: Vec<Vec<String>>,
}

impl VectorDataset {
    /// Draws points from a mixture of topics and projects them randomly into the full space.
    fn generate(count: u64) -> Self {
        let mut dice = SeededDice(DATA_SEED);
        let topics = draw_matrix(&mut dice, TOPICS);
        let projection = draw_matrix(&mut dice, DIMENSIONS);
        let mut draw_vector = || {
            let topic = &topics[dice.below(TOPICS as u64) as usize];
            let point = topic.map(|center| TOPIC_SPREAD * center + deviation(&mut dice));
            let project = |axis: &[f32; LATENT_DIMENSIONS]| {
                let coordinate: f32 = axis.iter().zip(&point).map(|(a, b)| a * b).sum();
                coordinate + NOISE_WEIGHT * deviation(&mut dice)
            };
            let vector: Vec<f32> = projection.iter().map(project).collect();
            let length = product(&vector, &vector).sqrt();
            vector.into_iter().map(|coordinate| coordinate / length).collect::<Vec<f32>>()
        };
        let vectors: Vec<Vec<f32>> = (0..count).map(|_| draw_vector()).collect();
        let queries: Vec<Vec<f32>> = (0..SEARCH_QUERIES).map(|_| draw_vector()).collect();
        let neighbors = find_neighbors(&vectors, &queries[..RECALL_QUERIES]);
        Self { vectors, queries, neighbors }
    }

    /// Returns the share of the exact neighbors that `find` returns.
    async fn measure_recall(
        &self,
        find: impl AsyncFn(&[f32]) -> Result<Vec<String>>,
    ) -> Result<f64> {
        let mut matches = 0;
        for (query, neighbors) in self.queries.iter().zip(&self.neighbors) {
            let found = find(query.as_slice()).await?;
            matches += neighbors.iter().filter(|neighbor| found.contains(neighbor)).count();
        }
        Ok(matches as f64 / (RECALL_QUERIES * RESULTS) as f64)
    }

    /// Returns the first of `efforts` with which `find` reaches [`RECALL_MIN`], and its recall.
    async fn tune_effort(
        &self,
        efforts: &[u32],
        find: impl AsyncFn(u32, &[f32]) -> Result<Vec<String>>,
    ) -> Result<(u32, f64)> {
        for &effort in efforts {
            let recall =
                self.measure_recall(async |query: &[f32]| find(effort, query).await).await?;
            eprintln!("recall is {recall:.3} at {effort}");
            if recall >= RECALL_MIN {
                return Ok((effort, recall));
            }
        }
        bail!("none of the settings {efforts:?} reaches a recall of {RECALL_MIN}")
    }
}

fn draw_matrix(dice: &mut SeededDice, rows: usize) -> Vec<[f32; LATENT_DIMENSIONS]> {
    (0..rows).map(|_| std::array::from_fn(|_| deviation(dice))).collect()
}

/// Returns the IDs of the nearest vectors of each query. They have unit length, so the inner
/// product ranks them as the cosine does. One pass serves all queries, because a million vectors
/// take 1.5 GB.
fn find_neighbors(vectors: &[Vec<f32>], queries: &[Vec<f32>]) -> Vec<Vec<String>> {
    let mut nearest: Vec<Vec<(f32, u64)>> = vec![Vec::new(); queries.len()];
    for (number, vector) in (0_u64..).zip(vectors) {
        for (query, best) in queries.iter().zip(&mut nearest) {
            let similarity = product(vector, query);
            if best.get(RESULTS - 1).is_none_or(|last| last.0 < similarity) {
                let position = best.partition_point(|other| other.0 >= similarity);
                best.insert(position, (similarity, number));
                best.truncate(RESULTS);
            }
        }
    }
    nearest.iter().map(|best| best.iter().map(|(_, number)| id(*number)).collect()).collect()
}

pub(super) async fn measure_row(run: &mut PeerRun<'_>) -> Result<()> {
    let dataset = VectorDataset::generate(run.args.vectors);
    let mut contenders = Vec::new();
    let builds = run.args.start_builds(1).await?;
    for build in &builds {
        contenders.push(prepare_aerodb(build, &dataset).await?);
    }
    let mut postgres = None;
    if run.args.includes_peer(PeerProduct::Postgres) {
        let server = postgres.insert(start_postgres(0, run.args.cache_gib).await?);
        let version = load_pgvector(&server.connect().await?, &dataset).await?;
        run.report.version("PostgreSQL", &server.version);
        run.report.version("pgvector", &version);
        contenders.push(prepare_pgvector(server, &dataset).await?);
    }
    run.measure_row(PeerRow::Vector, SEARCH_QUERIES, &contenders)
}

fn build_near_filter(query: &[f32], probes: Option<u32>) -> Value {
    let mut near = json!({ "vector": rounded(query) });
    if let Some(probes) = probes {
        near["probes"] = json!(probes);
    }
    json!({ "embedding": { "$near": near } })
}

async fn prepare_aerodb(build: &AerodbBuild, dataset: &VectorDataset) -> Result<RowContender> {
    eprintln!("indexing vectors in {}", build.name);
    let client = build.aerodb.cluster.client(1);
    client.post("/admin/collections", &json!({ "name": VECTORS })).await?.ok()?;
    let documents = (0_u64..)
        .zip(&dataset.vectors)
        .map(|(number, vector)| json!({ "id": id(number), "embedding": rounded(vector) }));
    insert(&client, VECTORS, documents).await?;
    let index = json!({
        "name": "embedding",
        "vector": { "path": "embedding", "dimensions": DIMENSIONS, "distance": "cosine" },
    });
    build_index(&client, VECTORS, &index).await?;
    wait_for_groups(&client, VECTORS, dataset.vectors.len() as u64).await?;

    let path = format!("/api/{VECTORS}/query");
    let build_body = |query: &[f32], probes: Option<u32>| {
        build_search_body(&build_near_filter(query, probes), "_distance")
    };
    // Earlier versions reject `probes`, and it has no effect on an index without IVF lists.
    let has_lists = dataset.vectors.len() as u64 >= GROUPED_MIN;
    let trial = client.post(&path, &build_body(&dataset.queries[0], Some(1))).await?;
    let (probes, setting) = if !has_lists || trial.status.is_client_error() {
        let find = async |query: &[f32]| {
            search(&client, VECTORS, &build_near_filter(query, None), "_distance").await
        };
        let recall = dataset.measure_recall(find).await?;
        let method = if has_lists { "IVF, not tunable" } else { "full scan, too few for IVF" };
        (None, format!("{method}, recall {recall:.3}"))
    } else {
        let find = async |probes: u32, query: &[f32]| {
            search(&client, VECTORS, &build_near_filter(query, Some(probes)), "_distance").await
        };
        let (probes, recall) = dataset.tune_effort(&PROBES, find).await?;
        (Some(probes), format!("IVF, probes {probes}, recall {recall:.3}"))
    };
    let bodies = dataset.queries.iter().map(|query| build_body(query, probes));
    let target = HttpQueries::build_target(build.aerodb.nodes()?, &path, bodies);
    Ok(RowContender::new(build.name, &setting, build.aerodb.pids(), target))
}

/// Loads the vectors, builds an HNSW index with the default parameters, and returns the version of
/// pgvector.
async fn load_pgvector(client: &Client, dataset: &VectorDataset) -> Result<String> {
    eprintln!("indexing vectors in pgvector");
    client.batch_execute("CREATE EXTENSION vector").await?;
    let table =
        format!("CREATE TABLE vectors (id text PRIMARY KEY, embedding vector({DIMENSIONS}))");
    client.batch_execute(&table).await?;
    // The types only select the client's encoder. `bytea` passes pgvector's own format through.
    let sink = client.copy_in("COPY vectors FROM STDIN BINARY").await?;
    let writer = BinaryCopyInWriter::new(sink, &[Type::TEXT, Type::BYTEA]);
    pin_mut!(writer);
    for (number, vector) in (0_u64..).zip(&dataset.vectors) {
        // The number of dimensions and an unused field precede the coordinates.
        let mut encoded = [u16::try_from(DIMENSIONS)?.to_be_bytes(), [0, 0]].concat();
        encoded.extend(vector.iter().flat_map(|coordinate| coordinate.to_be_bytes()));
        writer.as_mut().write(&[&id(number), &encoded]).await?;
    }
    writer.finish().await?;
    client
        .batch_execute("CREATE INDEX ON vectors USING hnsw (embedding vector_cosine_ops)")
        .await?;
    client.batch_execute("VACUUM (ANALYZE) vectors").await?;
    let version = "SELECT extversion FROM pg_extension WHERE extname = 'vector'";
    Ok(client.query_one(version, &[]).await?.get(0))
}

fn build_pgvector_setup(ef_search: u32) -> String {
    format!("SET enable_seqscan = off; SET hnsw.ef_search = {ef_search}")
}

async fn prepare_pgvector(server: &Postgres, dataset: &VectorDataset) -> Result<RowContender> {
    let client = server.connect().await?;
    let find = async |ef_search: u32, query: &[f32]| {
        client.batch_execute(&build_pgvector_setup(ef_search)).await?;
        let rows = client.query(POSTGRES_SEARCH, &[&query]).await?;
        anyhow::Ok(rows.iter().map(|row| row.get(0)).collect::<Vec<String>>())
    };
    let (ef_search, recall) = dataset.tune_effort(&EF_SEARCH, find).await?;
    let setup = build_pgvector_setup(ef_search);
    let target = PostgresQueries::new(server, setup, POSTGRES_SEARCH, dataset.queries.as_slice());
    let setting = format!("HNSW, ef_search {ef_search}, recall {recall:.3}");
    Ok(RowContender::new("pgvector", &setting, server.pids(), target))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_neighbors_have_the_largest_inner_products() {
        let vectors: Vec<Vec<f32>> = (0..30_u8).map(|n| vec![f32::from(n); DIMENSIONS]).collect();
        let found = find_neighbors(&vectors, &[vec![1.0; DIMENSIONS], vec![-1.0; DIMENSIONS]]);
        assert_eq!(found[0], (20..30).rev().map(id).collect::<Vec<_>>());
        assert_eq!(found[1], (0..10).map(id).collect::<Vec<_>>());
    }
}
