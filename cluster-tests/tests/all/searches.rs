//! Searches beside a naive model: after random writes, a killed leader and a restarted node, each
//! node finds exactly the documents that each caller should find.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_tests::{Cluster, Options, SERVICE_KEY, SeededDice, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

const WORDS: [&str; 8] = ["raft", "log", "node", "leader", "quorum", "entry", "term", "vote"];
const WRITERS: u64 = 3;
/// Writes of each of them.
const WRITES: u64 = 250;
/// Documents that each of them has.
const DOCUMENTS: u64 = 60;
const SEARCHES: u64 = 40;
const SOON: Duration = Duration::from_secs(60);

/// What all documents are in the end.
type FinalDocuments = BTreeMap<String, Value>;

/// Whether a document should be found.
type DocumentTest = Box<dyn Fn(&Value) -> bool>;

struct SearchCaller {
    token: String,
    /// `None`: it sees everything.
    user: Option<String>,
}

fn text(dice: &mut SeededDice) -> String {
    let word = |dice: &mut SeededDice| WORDS[dice.below(WORDS.len() as u64) as usize];
    let words: Vec<&str> = (0..dice.below(5)).map(|_| word(dice)).collect();
    words.join(" ")
}

/// A number from -1 to 1 in steps that floats have.
fn number(dice: &mut SeededDice) -> f64 {
    dice.below(2_049) as f64 / 1_024.0 - 1.0
}

fn document(dice: &mut SeededDice, owners: &[String]) -> Value {
    let owner = &owners[dice.below(owners.len() as u64) as usize];
    let vector: Vec<f64> = (0..4).map(|_| number(dice)).collect();
    json!({
        "owner": owner, "title": text(dice), "body": [text(dice), text(dice)],
        "at": [dice.below(360) as f64 - 179.5, dice.below(180) as f64 - 89.5], "v": vector,
    })
}

/// Sends each write until a leader has acknowledged it.
async fn write(seed: u64, clients: Vec<TestClient>, owners: Vec<String>) -> FinalDocuments {
    let (mut dice, mut documents) = (SeededDice(seed), FinalDocuments::new());
    for _ in 0..WRITES {
        let id = format!("{seed}-{:02}", dice.below(DOCUMENTS));
        let (path, new) = (format!("/api/notes/{id}"), document(&mut dice, &owners));
        let is_delete = dice.below(5) == 0;
        loop {
            let client = &clients[dice.below(3) as usize];
            let answer = match is_delete {
                true => client.delete(&path).await,
                false => client.put(&path, &new).await,
            };
            let is_done =
                |status: u16| (200..300).contains(&status) || (is_delete && status == 404);
            if answer.is_ok_and(|answer| is_done(answer.status.as_u16())) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        match is_delete {
            true => drop(documents.remove(&id)),
            false => drop(documents.insert(id, new)),
        }
    }
    documents
}

/// Whether a text, or one of an array, passes.
fn any_text(texts: &Value, passes: impl Fn(&str) -> bool) -> bool {
    let passes = |text: &Value| text.as_str().is_some_and(&passes);
    passes(texts) || texts.as_array().is_some_and(|texts| texts.iter().any(passes))
}

fn has(texts: &Value, word: &str) -> bool {
    any_text(texts, |text| text.split(' ').any(|own| own == word))
}

/// A filter, and whether a document passes it.
fn search(dice: &mut SeededDice) -> (Value, DocumentTest) {
    let word = |dice: &mut SeededDice| WORDS[dice.below(WORDS.len() as u64) as usize];
    let (a, b) = (word(dice), word(dice));
    let anywhere = |document: &Value, word: &str| {
        has(&document["title"], word) || has(&document["body"], word)
    };
    match dice.below(7) {
        0 => (json!({ "$text": a }), Box::new(move |document| anywhere(document, a))),
        1 => (
            json!({ "$text": format!("{a} {b}") }),
            Box::new(move |document| anywhere(document, a) && anywhere(document, b)),
        ),
        2 => (
            json!({ "title": { "$text": format!("{a} or {b}") } }),
            Box::new(move |document| has(&document["title"], a) || has(&document["title"], b)),
        ),
        3 => (
            json!({ "body": { "$text": format!("{a} -{b}") } }),
            Box::new(move |document| has(&document["body"], a) && !has(&document["body"], b)),
        ),
        4 => (
            json!({ "body": { "$text": format!("\"{a} {b}\"") } }),
            Box::new(move |document: &Value| {
                any_text(&document["body"], |text| {
                    let words: Vec<&str> = text.split(' ').collect();
                    words.windows(2).any(|words| words == [a, b])
                })
            }),
        ),
        5 => {
            let start = &a[..2];
            let begins = move |text: &str| text.split(' ').any(|word| word.starts_with(start));
            (
                json!({ "title": { "$text": format!("{start}*") } }),
                Box::new(move |document: &Value| any_text(&document["title"], begins)),
            )
        }
        _ => {
            let (west, south) = (dice.below(300) as f64 - 180.0, dice.below(120) as f64 - 90.0);
            let (east, north) = (west + 60.0, south + 60.0);
            let is_within = move |document: &Value| {
                let degree = |place: usize| document["at"][place].as_f64().unwrap();
                (west..east).contains(&degree(0)) && (south..north).contains(&degree(1))
            };
            (
                json!({ "at": { "$within": { "box": [west, south, east, north] } } }),
                Box::new(is_within),
            )
        }
    }
}

fn cosine_distance(a: &Value, b: &Value) -> f64 {
    let numbers = |value: &Value| -> Vec<f64> {
        value.as_array().unwrap().iter().map(|number| number.as_f64().unwrap()).collect()
    };
    let (a, b) = (numbers(a), numbers(b));
    let product = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    1.0 - product(&a, &b) / (product(&a, &a) * product(&b, &b)).sqrt()
}

async fn items(client: &TestClient, body: &Value) -> Vec<Value> {
    let answer = client.post("/api/notes/query", body).await.unwrap().ok().unwrap().body;
    answer["items"].as_array().unwrap().clone()
}

/// Asks one node as one caller.
async fn check(client: &TestClient, caller: &SearchCaller, documents: &FinalDocuments, seed: u64) {
    let client = client.with_token(Some(&caller.token));
    let seen: FinalDocuments = documents
        .iter()
        .filter(|(_, document)| {
            caller.user.as_ref().is_none_or(|user| document["owner"] == user.as_str())
        })
        .map(|(id, document)| (id.clone(), document.clone()))
        .collect();
    let dice = &mut SeededDice(seed);
    for _ in 0..SEARCHES {
        let (filter, passes) = search(dice);
        let expected: Vec<&str> =
            seen.iter().filter(|(_, one)| passes(one)).map(|(id, _)| id.as_str()).collect();
        let order = match filter.get("at") {
            None if dice.below(2) == 0 => "_relevance",
            _ => "",
        };
        let body = json!({ "filter": filter, "order": order, "limit": 1_000, "select": ["id"] });
        let found = items(&client, &body).await;
        let mut found: Vec<&str> = found.iter().map(|item| item["id"].as_str().unwrap()).collect();
        found.sort_unstable();
        assert_eq!(found, expected, "{body}");
    }
    for _ in 0..SEARCHES / 4 {
        let wanted: Value = (0..4).map(|_| number(dice)).collect();
        let near = json!({ "v": { "$near": { "vector": wanted, "exact": true } } });
        let body = json!({ "filter": near, "order": "_distance", "limit": 5 });
        let found = items(&client, &body).await;
        let mut expected: Vec<f64> =
            seen.values().map(|document| cosine_distance(&document["v"], &wanted)).collect();
        expected.sort_by(f64::total_cmp);
        expected.truncate(5);
        let found: Vec<f64> =
            found.iter().map(|item| cosine_distance(&item["v"], &wanted)).collect();
        let is_near = found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-4);
        assert!(found.len() == expected.len() && is_near, "{found:?} not {expected:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn searches_find_what_each_caller_should_find_on_every_node() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let clients: Vec<TestClient> = cluster.ids().map(|id| cluster.client(id)).collect();
    clients[0].post("/admin/collections", &json!({ "name": "notes" })).await.unwrap().ok().unwrap();
    let own = json!({
        "name": "own", "operation": "select", "roles": ["authenticated"],
        "using": { "owner": "$auth.uid" },
    });
    clients[1].post("/admin/collections/notes/policies", &own).await.unwrap().ok().unwrap();
    let texts =
        json!({ "fields": [{ "path": "title", "weight": 3 }, "body"], "language": "simple" });
    for index in [
        json!({ "name": "words", "text": texts }),
        json!({ "name": "at", "place": "at" }),
        json!({ "name": "v", "vector": { "path": "v", "dimensions": 4 } }),
    ] {
        let path = "/admin/collections/notes/indexes";
        clients[2].post(path, &index).await.unwrap().ok().unwrap();
    }
    let mut callers = vec![SearchCaller { token: SERVICE_KEY.to_owned(), user: None }];
    for name in ["ada", "bob"] {
        let new = json!({ "email": format!("{name}@example.com"), "password": "a long word 7" });
        let session = clients[0]
            .with_token(None)
            .request(Method::POST, "/auth/v1/signup")
            .json(&new)
            .send()
            .await
            .unwrap()
            .ok()
            .unwrap()
            .body;
        callers.push(SearchCaller {
            token: session["access_token"].as_str().unwrap().to_owned(),
            user: session["user"]["id"].as_str().map(str::to_owned),
        });
    }
    let owners: Vec<String> = callers.iter().filter_map(|caller| caller.user.clone()).collect();
    let writers: Vec<_> = (1..=WRITERS)
        .map(|seed| tokio::spawn(write(seed, clients.clone(), owners.clone())))
        .collect();

    let written = |least: u64| {
        let client = clients[0].clone();
        cluster.wait_until(SOON, "documents", move || {
            let client = client.clone();
            async move {
                let count = client.get("/api/notes?count=exact&limit=1").await?.ok()?.body;
                anyhow::ensure!(count["count"].as_u64() >= Some(least), "{count}");
                Ok(())
            }
        })
    };
    written(20).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap();
    cluster.node(leader.id).kill().unwrap();
    cluster.wait_leader_after(leader.term, SOON).await.unwrap();
    cluster.node(leader.id).start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    let other = cluster.ids().find(|id| *id != leader.id).unwrap();
    cluster.node(other).kill().unwrap();
    cluster.node(other).start().unwrap();

    let mut documents = FinalDocuments::new();
    for writer in writers {
        documents.extend(writer.await.unwrap());
    }
    cluster.wait_ready(SOON).await.unwrap();
    cluster.wait_converged(SOON).await.unwrap();
    for (seed, client) in (1..).zip(&clients) {
        for caller in &callers {
            check(client, caller, &documents, seed).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_finds_groups_of_many_vectors_by_itself() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "notes" })).await.unwrap().ok().unwrap();
    let index = json!({ "name": "v", "vector": { "path": "v", "dimensions": 4 } });
    client.post("/admin/collections/notes/indexes", &index).await.unwrap().ok().unwrap();
    let dice = &mut SeededDice(1);
    let vectors: Vec<[f64; 4]> = (0..20_000).map(|_| [(); 4].map(|()| number(dice))).collect();
    for from in (0..vectors.len()).step_by(1_000) {
        let batch = (from..from + 1_000).map(|n| json!({ "id": format!("v{n}"), "v": vectors[n] }));
        client.post("/api/notes", &batch.collect()).await.unwrap().ok().unwrap();
    }
    let grouped = || async {
        let index = client.get("/admin/collections/notes/indexes/v").await?.ok()?.body;
        anyhow::ensure!(index["trained_documents"] == vectors.len(), "{index}");
        Ok(())
    };
    cluster.wait_until(SOON, "groups of vectors", grouped).await.unwrap();
    let filter = json!({ "v": { "$near": { "vector": vectors[7] } } });
    let search = json!({ "filter": filter, "order": "_distance", "limit": 1 });
    for id in cluster.ids() {
        let found = cluster.client(id).post("/api/notes/query", &search).await.unwrap();
        assert_eq!(found.ok().unwrap().body["items"][0]["id"], "v7", "node {id}");
    }
    cluster.wait_converged(SOON).await.unwrap();
}

/// Starts a node with a collection `notes` that has `indexes` and `documents`.
async fn start_with_notes(indexes: &[Value], documents: Value) -> (Cluster, TestClient) {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "notes" })).await.unwrap().ok().unwrap();
    for index in indexes {
        client.post("/admin/collections/notes/indexes", index).await.unwrap().ok().unwrap();
    }
    let is_ready = || async {
        let list = client.get("/admin/collections/notes/indexes").await?.ok()?.body;
        let mut all = list["items"].as_array().into_iter().flatten();
        anyhow::ensure!(all.all(|index| index["state"] == "ready"), "{list}");
        Ok(())
    };
    cluster.wait_until(SOON, "indexes", is_ready).await.unwrap();
    client.post("/api/notes", &documents).await.unwrap().ok().unwrap();
    (cluster, client)
}

async fn find_ids(client: &TestClient, query: Value) -> Vec<String> {
    let found = items(client, &query).await;
    found.iter().map(|item| item["id"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_search_matches_what_users_type() {
    let indexes = [
        json!({ "name": "en", "text": ["en"] }),
        json!({ "name": "pt", "text": { "fields": ["pt"], "language": "portuguese" } }),
    ];
    let documents = json!([
        { "id": "c", "en": "C developer" },
        { "id": "cpp", "en": "C++ developer" },
        { "id": "sharp", "en": "C# developer" },
        { "id": "pump", "en": "Pump KX-450" },
        { "id": "valve", "en": "Valve AB1234" },
        { "id": "pub", "en": "O’Brien’s pub" },
        { "id": "vote", "en": "Election results" },
        { "id": "info", "pt": "Muitas informações" },
    ]);
    let (_cluster, client) = start_with_notes(&indexes, documents).await;
    for (field, search, expected) in [
        ("en", json!("C++"), "cpp"),
        ("en", json!("C#"), "sharp"),
        ("en", json!("ＫＸ４５０"), "pump"),
        ("en", json!("AB–1234"), "valve"),
        ("en", json!("obrien"), "pub"),
        ("en", json!({ "search": "election resluts*", "fuzzy": true }), "vote"),
        ("pt", json!("informacao"), "info"),
    ] {
        for order in ["", "_relevance"] {
            let query = json!({ "filter": { field: { "$text": search } }, "order": order });
            assert_eq!(find_ids(&client, query).await, [expected], "{search}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_index_is_rebuilt_while_searches_continue() {
    let indexes =
        [json!({ "name": "words", "text": ["title"] }), json!({ "name": "n", "fields": ["n"] })];
    let documents = (0..200).map(|n| json!({ "title": "raft", "n": n })).collect();
    let (cluster, client) = start_with_notes(&indexes, documents).await;
    let (path, empty) = ("/admin/collections/notes/indexes", json!({}));
    for (name, code) in [("n", "invalid_index"), ("missing", "index_not_found")] {
        let response = client.post(&format!("{path}/{name}/rebuild"), &empty).await.unwrap();
        assert_eq!(response.body["code"], code);
    }
    let before = client.get(&format!("{path}/words")).await.unwrap().ok().unwrap().body;
    client.post(&format!("{path}/words/rebuild"), &empty).await.unwrap().ok().unwrap();
    let is_rebuilt = || async {
        let index = client.get(&format!("{path}/words")).await?.ok()?.body;
        let query = json!({ "filter": { "$text": "raft" }, "order": "_relevance", "limit": 500 });
        assert_eq!(find_ids(&client, query).await.len(), 200);
        anyhow::ensure!(index["created_revision"] != before["created_revision"], "{index}");
        assert!(index["tokenizer_version"] == 2 && index["replacement"].is_null(), "{index}");
        Ok(())
    };
    cluster.wait_until(SOON, "the rebuilt index", is_rebuilt).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hybrid_pages_contain_each_document_once() {
    let dice = &mut SeededDice(1);
    let documents = (0..600).map(|_| json!({ "title": "raft", "v": [1.0, number(dice)] }));
    let indexes = [json!({ "name": "words", "text": ["title"] })];
    let (_cluster, client) = start_with_notes(&indexes, documents.collect()).await;
    let filter = json!({ "$text": "raft", "v": { "$near": { "vector": [1, 0] } } });
    let mut found = Vec::new();
    for offset in (0..600).step_by(50) {
        let order = "_relevance,_distance";
        let query = json!({ "filter": filter, "order": order, "limit": 50, "offset": offset });
        found.extend(find_ids(&client, query).await);
    }
    found.sort_unstable();
    found.dedup();
    assert_eq!(found.len(), 600);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn areas_may_cross_the_antimeridian() {
    let documents = json!([
        { "id": "east", "at": [175, 5] },
        { "id": "middle", "at": [0, 5] },
        { "id": "west", "at": [-175, 5] },
    ]);
    let indexes = [json!({ "name": "at", "place": "at" })];
    let (_cluster, client) = start_with_notes(&indexes, documents).await;
    let strip = |west: i32, east: i32| json!([[[west, 0], [east, 0], [east, 9], [west, 9]]]);
    let strips = [strip(170, 180), strip(-180, -170)];
    for (area, expected) in [
        (json!({ "box": [-200, 0, 200, 9] }), "east middle west"),
        (json!({ "box": [170, 0, 190, 9] }), "east west"),
        (json!({ "type": "MultiPolygon", "coordinates": strips }), "east west"),
    ] {
        let query = json!({ "filter": { "at": { "$within": area } } });
        assert_eq!(find_ids(&client, query).await.join(" "), expected, "{area}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_delete_refuses_filters_on_computed_fields() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "notes" })).await.unwrap().ok().unwrap();
    client.post("/api/notes", &json!({ "id": "a" })).await.unwrap().ok().unwrap();
    for field in ["_distance", "_relevance", "_excerpts"] {
        // The filter is `{"$not":{FIELD:1}}`.
        let path = format!("/api/notes?filter=%7B%22%24not%22%3A%7B%22{field}%22%3A1%7D%7D");
        client.delete(&path).await.unwrap().expect_status(400).unwrap();
    }
    client.get("/api/notes/a").await.unwrap().expect_status(200).unwrap();
}
