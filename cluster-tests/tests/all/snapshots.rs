//! Snapshots on three nodes: what was dropped, spoilt or deleted comes back as it was, while the
//! leader is killed on the way, and nobody reads a half of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use cluster_tests::{Cluster, Options, TestAnswer, TestClient, rounds};
use reqwest::Method;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);
/// For a restore of the largest collection.
const RESTORED: Duration = Duration::from_secs(600);

fn note_count() -> usize {
    rounds(3_000, 1_000_000)
}

/// All notes by id, without what every write changes.
async fn notes(client: &TestClient) -> Vec<Value> {
    let (mut all, mut cursor) = (Vec::new(), None::<String>);
    loop {
        let mut query = vec![("limit", "1000")];
        query.extend(cursor.as_deref().map(|cursor| ("cursor", cursor)));
        let page = client.request(Method::GET, "/api/notes").query(&query).send().await.unwrap();
        let page = page.ok().unwrap().body;
        for note in page["items"].as_array().unwrap() {
            all.push(json!({ "id": note["id"], "by": note["by"], "state": note["state"] }));
        }
        cursor = page["next_cursor"].as_str().map(str::to_owned);
        if cursor.is_none() {
            return all;
        }
    }
}

/// Writes all notes, in this state.
async fn write_notes(client: &TestClient, state: &str) {
    for from in (0..note_count()).step_by(1_000) {
        let operation = |n: usize| {
            let document = json!({ "by": format!("a{}", n % 7), "state": state });
            json!({"op": "put", "collection": "notes", "id": format!("n{n:07}"), "document": document})
        };
        let operations: Vec<Value> = (from..from + 1_000).map(operation).collect();
        let written = client.post("/transactions", &json!({ "operations": operations })).await;
        written.unwrap().ok().unwrap();
    }
}

/// The last snapshot that the cluster made before `reason`.
async fn automatic(client: &TestClient, reason: &str) -> String {
    let list = client.get("/admin/snapshots").await.unwrap().ok().unwrap().body;
    let found = list["items"].as_array().unwrap().iter().find(|found| found["before"] == reason);
    found.unwrap_or_else(|| panic!("none before {reason}: {list}"))["name"].as_str().unwrap().into()
}

/// Restores, kills the leader meanwhile, and waits for the end at the other nodes.
async fn restore(cluster: &Cluster, snapshot: &str, wanted: Value) -> Value {
    let leader = cluster.wait_leader(SOON).await.unwrap();
    let path = format!("/admin/snapshots/{snapshot}/restore");
    let begun = cluster.client(leader.id).post(&path, &wanted).await.unwrap();
    let begun = begun.expect_status(202).unwrap().body;
    cluster.node(leader.id).kill().unwrap();
    let path = format!("/admin/restores/{}", begun["id"].as_str().unwrap());
    let other = cluster.ids().find(|id| *id != leader.id).unwrap();
    let end = || async {
        let job = cluster.client(other).get(&path).await?.ok()?.body;
        ensure!(matches!(job["state"].as_str(), Some("done" | "refused")), "{job}");
        Ok(job)
    };
    let job = cluster.wait_until(RESTORED, "the end of a restore", end).await.unwrap();
    assert_eq!(job["state"], "done", "{job}");
    cluster.node(leader.id).start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    job
}

/// Asks until it is told to stop in which states notes are: all are in the same. Returns the last
/// revision at which a spoilt one was read.
async fn read_whole(
    clients: Vec<TestClient>,
    stop: Arc<AtomicBool>,
    answers: Arc<AtomicU64>,
) -> u64 {
    let mut last_spoilt = 0;
    for turn in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let client = &clients[turn % clients.len()];
        let note = client.get("/api/notes/n0000001").await.and_then(TestAnswer::ok);
        if let Some(note) = note.ok().filter(|note| note.body["state"] == "spoilt") {
            last_spoilt = last_spoilt.max(note.revision().unwrap());
        }
        let states = client.post("/api/notes/query", &json!({"distinct": "state"})).await;
        // Nodes fail on purpose here.
        let Ok(states) = states.and_then(TestAnswer::ok) else { continue };
        let items = &states.body["items"];
        assert_eq!(items.as_array().map(Vec::len), Some(1), "half a restore was read: {items}");
        answers.fetch_add(1, Ordering::Relaxed);
    }
    last_spoilt
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_bring_back_what_was_lost() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let clients: Vec<_> = cluster.ids().map(|id| cluster.client(id)).collect();
    let client = &clients[0];
    let made = |path: &'static str, body: Value| async move {
        client.post(path, &body).await.unwrap().ok().unwrap();
    };
    made("/admin/collections", json!({"name": "authors"})).await;
    let authors: Vec<_> = (0..7).map(|n| json!({"id": format!("a{n}")})).collect();
    made("/api/authors", json!(authors)).await;
    let references = json!([{"field": "by", "collection": "authors"}]);
    made("/admin/collections", json!({"name": "notes", "references": references})).await;
    made("/admin/collections/notes/indexes", json!({"name": "state", "fields": ["state"]})).await;
    let policy = json!({"name": "all", "operation": "select", "roles": ["anon"], "using": {}});
    made("/admin/collections/notes/policies", policy).await;
    write_notes(client, "good").await;
    let (before, settings) = (notes(client).await, "/admin/collections/notes");
    let described = client.get(settings).await.unwrap().ok().unwrap().body;

    // Dropped, taken back, and that taken back.
    client.delete(settings).await.unwrap().ok().unwrap();
    let dropped = automatic(client, "drop").await;
    let as_of = format!("/api/notes/n0000001?as_of={dropped}");
    assert_eq!(client.get(&as_of).await.unwrap().ok().unwrap().body["state"], "good");
    for _ in 0..2 {
        let job = restore(&cluster, &dropped, json!({"collections": ["notes"]})).await;
        assert_eq!(notes(client).await, before);
        let back = client.get(settings).await.unwrap().ok().unwrap().body;
        assert_eq!(back["references"], described["references"]);
        let policies = client.get("/admin/collections/notes/policies").await.unwrap().ok().unwrap();
        assert_eq!(policies.body["items"].as_array().map(Vec::len), Some(1), "{}", policies.body);
        let undone = restore(&cluster, job["undo"].as_str().unwrap(), json!({})).await;
        assert_eq!(client.get(settings).await.unwrap().status, 404, "{undone}");
    }
    restore(&cluster, &dropped, json!({})).await;

    // Spoilt by a program, and mended while others read.
    write_notes(client, "spoilt").await;
    let spoilt = notes(client).await;
    let (stop, answers) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let reader = tokio::spawn(read_whole(clients.clone(), stop.clone(), answers.clone()));
    let snapshot = automatic(client, "change").await;
    let job = restore(&cluster, &snapshot, json!({"collections": ["notes"]})).await;
    stop.store(true, Ordering::Relaxed);
    let last_spoilt = reader.await.unwrap();
    assert!(answers.load(Ordering::Relaxed) > 0, "nobody read anything: this tested nothing");
    assert_eq!(job["written"], note_count());
    assert_eq!(notes(client).await, before);
    // Whoever follows from there on gets all that came back.
    let changes = format!("/api/notes/_changes?since={last_spoilt}&limit=1");
    let changes = client.get(&changes).await.unwrap().ok().unwrap().body;
    let first = changes.as_str().and_then(|lines| lines.lines().next()).unwrap();
    assert_eq!(serde_json::from_str::<Value>(first).unwrap()["id"], "n0000000");
    restore(&cluster, job["undo"].as_str().unwrap(), json!({})).await;
    assert_eq!(notes(client).await, spoilt);
    cluster.wait_converged(SOON).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_files_come_back_byte_for_byte() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    let make = || async { client.post("/storage/v1/bucket", &json!({"id": "photos"})).await?.ok() };
    cluster.wait_until(SOON, "a bucket", make).await.unwrap();
    let photos = rounds(20, 1_000);
    let path = |n: usize| format!("/storage/v1/object/photos/summer/{n}.bin");
    let photo =
        |n: usize| -> Vec<u8> { (0..20_000).map(|at| (at * (n + 3) % 251) as u8).collect() };
    for n in 0..photos {
        let upload = client.request(Method::POST, &path(n)).bytes("image/x-test", photo(n));
        upload.send().await.unwrap().ok().unwrap();
    }
    client.post("/admin/snapshots", &json!({"name": "summer"})).await.unwrap().ok().unwrap();
    for n in 0..photos {
        client.delete(&path(n)).await.unwrap().ok().unwrap();
    }
    restore(&cluster, "summer", json!({"collections": ["_objects"]})).await;
    for n in 0..photos {
        let url = format!("{}{}", cluster.node(2).url(), path(n));
        let request = cluster_tests::http().build().unwrap().get(url);
        let answer = request.bearer_auth(cluster_tests::SERVICE_KEY).send().await.unwrap();
        let found = answer.error_for_status().context("a photo").unwrap().bytes().await.unwrap();
        assert!(*found == *photo(n), "photo {n} is another one");
    }
    // The bucket knows that it is not empty, and takes deletions and uploads.
    let bucket = "/storage/v1/bucket/photos";
    assert!(client.delete(bucket).await.unwrap().ok().is_err(), "a full bucket was deleted");
    client.delete(&path(0)).await.unwrap().ok().unwrap();
    let again = client.request(Method::POST, &path(0)).bytes("image/x-test", photo(0));
    again.send().await.unwrap().ok().unwrap();
}
