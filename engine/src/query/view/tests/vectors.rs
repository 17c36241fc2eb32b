//! Compares vector searches with a brute-force model, and replicas with different caches with each
//! other, across writes, training, restarts, snapshot installs and index repairs.

use std::collections::BTreeMap;

use aerodb_proto::effect::Kind;
use aerodb_search::vectors::VectorDistance;
use prost::Message as _;
use tempfile::TempDir;

use super::{advance_watermark, collect_garbage, fill, filter, ids_by_page, model, query};
use crate::apply::ApplyPayload;
use crate::base::limits::Limits;
use crate::catalog::policy::DocumentAccess;
use crate::document::json::Value;
use crate::document::order::SortOrder;
use crate::query::view::ListQuery;
use crate::testing::{
    SeededRandom, TestEngine, TestLeader, create_index, delete, index_upkeep, insert, put, seeds,
};

const DIMENSIONS: usize = 24;
const DOCUMENTS: usize = 560;
const CLUSTERS: usize = 10;
const OWNERS: usize = 3;
const RESULTS: usize = 10;
const RECALL_MIN: f64 = 0.9;
/// Holds a few IVF lists, but not the whole index.
const SMALL_CACHE_BYTES: usize = 8 << 10;

/// The vector of each document, by its number.
type StoredVectors = BTreeMap<usize, Vec<f32>>;

struct VectorCollection {
    random: SeededRandom,
    distance: VectorDistance,
    clusters: Vec<Vec<f32>>,
    leader: TestLeader,
    vectors: StoredVectors,
}

impl VectorCollection {
    fn new(seed: u64) -> Self {
        let distances =
            [VectorDistance::Cosine, VectorDistance::Product, VectorDistance::Euclidean];
        let distance = distances[seed as usize % distances.len()];
        let mut random = SeededRandom::new(seed);
        let clusters = (0..CLUSTERS)
            .map(|_| (0..DIMENSIONS).map(|_| random.below(201) as f32 - 100.0).collect())
            .collect();
        let (leader, vectors) = (TestLeader::new(), StoredVectors::new());
        let mut collection = Self { random, distance, clusters, leader, vectors };
        let vectors: StoredVectors =
            (0..DOCUMENTS).map(|n| (n, collection.draw_vector())).collect();
        fill(&mut collection.leader, DOCUMENTS, |n| format_members(n, &vectors[&n]));
        collection.vectors = vectors;
        let name = distance.name();
        let vector = format!(r#"{{"path":"v","dimensions":{DIMENSIONS},"distance":"{name}"}}"#);
        collection
            .leader
            .submit(&create_index("c", &format!(r#"{{"name":"v","vector":{vector}}}"#)));
        collection.leader.build(1_000);
        collection
    }

    fn draw_vector(&mut self) -> Vec<f32> {
        let cluster = self.random.one_of(&self.clusters);
        cluster.iter().map(|number| number + self.random.below(41) as f32 - 20.0).collect()
    }

    /// Changes documents near `target`, so that a stale cache would change the results.
    fn write_near(&mut self, target: &[f32]) {
        for (n, _) in rank_vectors(&self.vectors, self.distance, target).into_iter().take(4) {
            match self.random.below(3) {
                0 => {
                    self.leader.submit(&delete("c", &format_id(n)));
                    self.vectors.remove(&n);
                }
                1 => {
                    let elsewhere = self.draw_vector();
                    self.store(n, elsewhere);
                }
                _ => {
                    let other = self.random.below(DOCUMENTS as u64 + 40) as usize;
                    self.store(other, self.vectors[&n].clone());
                }
            }
        }
    }

    fn store(&mut self, n: usize, vector: Vec<f32>) {
        self.leader.submit(&put(
            "c",
            &format_id(n),
            &format!("{{{}}}", format_members(n, &vector)),
        ));
        self.vectors.insert(n, vector);
    }

    fn train(&mut self) {
        let centers = self.leader.node.view().train_due_centroids(&|| false).unwrap().unwrap();
        self.leader.submit(&index_upkeep(centers));
        self.leader.build(1_000);
    }

    /// Makes apply find a missing entry, which has the index rebuilt.
    fn damage_and_repair(&mut self) {
        let body = format!(r#"{{"id":"lost","v":{:?}}}"#, self.draw_vector());
        let leader = &mut self.leader;
        leader.decide(&insert("c", &body));
        let (_, mut batch) = leader.decider.close().unwrap();
        for effect in batch.effects.iter_mut().flat_map(|effects| &mut effects.effects) {
            if let Some(Kind::PutDoc(put)) = &mut effect.kind {
                put.indexes.clear();
            }
        }
        leader.push(ApplyPayload::Batch(batch.encode_to_vec().into()));
        leader.apply();
        leader.submit(&delete("c", "lost"));
        let repair = leader.node.view().find_due_rebuild().unwrap().unwrap();
        leader.submit(&index_upkeep(repair));
        leader.build(1_000);
    }
}

fn format_id(n: usize) -> String {
    format!("d{n:05}")
}

fn format_members(n: usize, vector: &[f32]) -> String {
    format!(r#""owner":{},"v":{vector:?}"#, n % OWNERS)
}

/// All documents with their distances, in the order of a search.
fn rank_vectors(
    vectors: &StoredVectors,
    distance: VectorDistance,
    target: &[f32],
) -> Vec<(usize, f64)> {
    let mut ranked: Vec<(usize, f64)> = vectors
        .iter()
        .map(|(n, vector)| (*n, f64::from(distance.between(target, vector))))
        .collect();
    ranked.sort_by_key(|(n, distance)| ((distance * 1e6).round() as i64, *n));
    ranked
}

/// `options` are additional members of `$near`, each with a leading comma.
fn build_search(target: &[f32], options: &str) -> ListQuery {
    let filter = filter(&format!(r#"{{"v":{{"$near":{{"vector":{target:?}{options}}}}}}}"#));
    ListQuery { filter, order: SortOrder::parse("_distance").unwrap(), ..query(RESULTS) }
}

fn find_ids(node: &TestEngine, search: &ListQuery) -> Vec<String> {
    let view = node.view();
    let page = view.list(&view.collection("c").unwrap(), search, &|| false).unwrap();
    let documents = page.items.iter().map(|body| model::parse(body));
    documents.map(|it| it.get("id").and_then(Value::as_str).unwrap().to_owned()).collect()
}

fn read_figure(node: &TestEngine, name: &str) -> f64 {
    node.engine().figures().into_iter().find(|(own, _)| *own == name).unwrap().1
}

#[test]
fn vector_searches_match_the_model_on_every_replica() {
    seeds(15).for_each(check_replicas);
}

fn check_replicas(seed: u64) {
    let mut collection = VectorCollection::new(seed);
    let mut replicas = [0, SMALL_CACHE_BYTES, 1 << 20]
        .map(|derived_cache_bytes_max| Limits { derived_cache_bytes_max, ..Limits::default() })
        .map(TestEngine::with);
    let targets = [collection.draw_vector(), collection.draw_vector()];
    let own_documents = DocumentAccess::Where(filter(r#"{"owner":0}"#).unwrap());
    let snapshots = TempDir::new().unwrap();
    let mut history: Vec<(u64, StoredVectors)> = Vec::new();
    let (mut recalled, mut relevant) = (0, 0);
    for round in 0..12 {
        let target = &targets[round % targets.len()];
        collection.write_near(target);
        match round {
            2 => collection.train(),
            5 => replicas[2].open().unwrap(),
            7 => {
                let snapshot = snapshots.path().join("snapshot");
                collection.leader.node.engine().checkpoint(&snapshot).unwrap();
                replicas[2].engine().install(&snapshot).unwrap();
            }
            8 => {
                history.drain(..5);
                advance_watermark(&mut collection.leader, "c", history[0].0);
                collect_garbage(&collection.leader);
            }
            9 => collection.damage_and_repair(),
            _ => {}
        }
        let VectorCollection { random, distance, leader, vectors, .. } = &mut collection;
        for replica in &replicas {
            replica.apply(&leader.log, leader.log.len() as u64);
        }
        history.push((leader.node.view().revision(), vectors.clone()));
        for (revision, vectors) in [&history[history.len() - 1], random.one_of(&history)] {
            let has_policy = random.below(3) == 0;
            let access = if has_policy { &own_documents } else { &DocumentAccess::Open };
            let mut ranked = rank_vectors(vectors, *distance, target);
            ranked.retain(|(n, _)| !has_policy || n.is_multiple_of(OWNERS));
            ranked.truncate(RESULTS);
            let context = format!("seed {seed}, round {round}, revision {revision}");
            let search_everywhere = |options: &str| {
                let search = ListQuery { as_of: Some(*revision), ..build_search(target, options) };
                let search = search.within(access);
                let found = find_ids(&leader.node, &search);
                for replica in &replicas {
                    assert_eq!(find_ids(replica, &search), found, "{context}: {options}");
                }
                found
            };
            let expected: Vec<String> = ranked.iter().map(|(n, _)| format_id(*n)).collect();
            assert_eq!(search_everywhere(r#","exact":true"#), expected, "{context}");

            let distance_max = ranked[RESULTS / 2].1;
            let within = ranked.iter().filter(|(_, distance)| *distance <= distance_max);
            let within: Vec<String> = within.map(|(n, _)| format_id(*n)).collect();
            let options = format!(r#","exact":true,"max_distance":{distance_max}"#);
            assert_eq!(search_everywhere(&options), within, "{context}");

            let found = search_everywhere(r#","probes":1"#);
            recalled += expected.iter().filter(|id| found.contains(id)).count();
            relevant += expected.len();
        }
        assert!(read_figure(&replicas[1], "derived_cache_bytes") <= SMALL_CACHE_BYTES as f64);
    }
    assert!(recalled as f64 >= RECALL_MIN * relevant as f64, "seed {seed}: {recalled}/{relevant}");
    assert!(read_figure(&replicas[0], "derived_cache_hits") < 1.0);
    assert!(read_figure(&replicas[2], "derived_cache_hits") > 0.0);
}

#[test]
fn probes_limit_the_lists_that_a_search_reads() {
    let mut collection = VectorCollection::new(0);
    collection.train();
    let (target, node) = (collection.draw_vector(), &collection.leader.node);
    let count_new_lists = |options: &str| {
        let before = read_figure(node, "derived_cache_builds");
        assert_eq!(find_ids(node, &build_search(&target, options)).len(), RESULTS);
        (read_figure(node, "derived_cache_builds") - before) as usize
    };
    // The index has 46 lists. One has too few candidates, so the search reads some more.
    let first = count_new_lists(r#","probes":1"#);
    assert!((2..30).contains(&first), "{first} lists");
    assert_eq!(count_new_lists(r#","probes":1"#), 0);
    assert_eq!(first + count_new_lists(r#","probes":30"#), 30);
}

#[test]
fn exact_pages_cover_the_whole_order() {
    let mut collection = VectorCollection::new(2);
    collection.train();
    let target = collection.draw_vector();
    let search = ListQuery { limit: 150, ..build_search(&target, r#","exact":true"#) };
    find_ids(&collection.leader.node, &search);
    collection.write_near(&target);
    let ranked = rank_vectors(&collection.vectors, collection.distance, &target);
    let expected: Vec<String> = ranked.into_iter().map(|(n, _)| format_id(n)).collect();
    let view = collection.leader.node.view();
    assert_eq!(ids_by_page(&view, &view.collection("c").unwrap(), &search).0, expected);
}

#[test]
fn max_distance_ends_a_search_early() {
    let mut collection = VectorCollection::new(0);
    let target = collection.draw_vector();
    let distance_max = rank_vectors(&collection.vectors, collection.distance, &target)[2].1;
    let search = build_search(&target, &format!(r#","max_distance":{distance_max}"#));
    let view = collection.leader.node.view();
    let plan = view.explain(&view.collection("c").unwrap(), &search, true, &|| false).unwrap();
    let cost = plan.actual.unwrap();
    assert!(cost.returned == 3 && cost.examined <= RESULTS as u64, "{cost:?}");
}
