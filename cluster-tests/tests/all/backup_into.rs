//! `aerodb backup restore --into` restores documents and ID counters exactly as they were.

use std::time::Duration;

use cluster_tests::{Cluster, Options, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

use crate::backups::check;

const SOON: Duration = Duration::from_secs(30);
/// More documents than the restore sends in one batch.
const DOCUMENTS: usize = 600;

async fn post(client: &TestClient, path: &str, body: Value) -> Value {
    client.post(path, &body).await.unwrap().ok().unwrap().body
}

async fn patch(client: &TestClient, path: &str, body: Value) {
    client.request(Method::PATCH, path).json(&body).send().await.unwrap().ok().unwrap();
}

async fn delete(client: &TestClient, path: &str) {
    client.delete(path).await.unwrap().ok().unwrap();
}

/// The documents of a collection without `_revision`, which a restore assigns anew.
async fn read_all(client: &TestClient, collection: &str) -> Vec<Value> {
    let page = client.get(&format!("/api/{collection}?limit=1000")).await.unwrap().ok().unwrap();
    let mut documents = page.body["items"].as_array().unwrap().clone();
    for document in &mut documents {
        document.as_object_mut().unwrap().remove("_revision");
    }
    documents
}

fn cascade(field: &str, collection: &str) -> Value {
    json!([{ "field": field, "collection": collection, "on_delete": "cascade" }])
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_into_keeps_timestamps_and_resolves_cycles_across_batches_and_collections() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    for name in ["ring", "teams", "people"] {
        post(&client, "/admin/collections", json!({ "name": name })).await;
    }
    let link =
        |n: usize| json!({ "id": format!("r{n}"), "next": format!("r{}", (n + 1) % DOCUMENTS) });
    post(&client, "/api/ring", (0..DOCUMENTS).map(link).collect()).await;
    post(&client, "/api/teams", json!({ "id": "red", "lead": "ann" })).await;
    post(&client, "/api/people", json!({ "id": "ann", "team": "red" })).await;
    patch(&client, "/api/people/ann", json!({ "age": 30 })).await;
    for (name, field, target) in
        [("ring", "next", "ring"), ("teams", "lead", "people"), ("people", "team", "teams")]
    {
        let change =
            json!({ "references": cascade(field, target), "defaults": { "state": "new" } });
        patch(&client, &format!("/admin/collections/{name}"), change).await;
    }
    let mut saved = Vec::new();
    for name in ["ring", "teams", "people"] {
        saved.push((name, read_all(&client, name).await));
    }
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.aero");
    let file = file.to_str().unwrap();
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    delete(&client, "/api/ring/r0").await;
    delete(&client, "/api/teams/red").await;
    for (name, _) in &saved {
        assert!(read_all(&client, name).await.is_empty(), "{name}");
    }

    let url = cluster.node(2).url();
    let into = ["backup", "restore", file, "--into", &url, "--collection", "people"];
    check(&cluster, &into, 1, &["people/ann", "--collection"]).await;
    assert!(read_all(&client, "people").await.is_empty());
    let all = [&into[..], &["--collection", "teams", "--collection", "ring"]].concat();
    check(&cluster, &all, 0, &["602 documents"]).await;

    // The restore was acknowledged, so it survives the loss of the leader.
    let leader = cluster.wait_leader(SOON).await.unwrap();
    cluster.node(leader.id).kill().unwrap();
    cluster.wait_leader_after(leader.term, SOON).await.unwrap();
    let survivors: Vec<_> = cluster.ids().filter(|id| *id != leader.id).collect();
    for &id in &survivors {
        for (name, documents) in &saved {
            assert_eq!(&read_all(&cluster.client(id), name).await, documents, "{name} on {id}");
        }
    }

    // Without a quorum, not even an unchanged document is acknowledged.
    cluster.node(survivors[0]).kill().unwrap();
    let batch = json!({ "documents": [{ "collection": "ring", "document": saved[0].1[0] }] });
    let alone = cluster.client(survivors[1]);
    let request = alone.request(Method::POST, "/admin/backups/documents").json(&batch);
    request.timeout(SOON).send().await.unwrap().expect_status(503).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_into_keeps_id_counters_and_other_documents() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    post(&client, "/admin/collections", json!({ "name": "seats", "ids": "integer" })).await;
    let index = json!({ "name": "seat", "fields": ["seat"], "unique": true });
    post(&client, "/admin/collections/seats/indexes", index).await;
    post(&client, "/api/seats", (1..=DOCUMENTS).map(|seat| json!({ "seat": seat })).collect())
        .await;
    let path = |id: usize| format!("/api/seats/{id:016}");
    delete(&client, &path(DOCUMENTS)).await;
    let saved = read_all(&client, "seats").await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.aero");
    let file = file.to_str().unwrap();
    check(&cluster, &["backup", "create", file], 0, &[]).await;

    // Two documents in different batches exchange their unique values.
    for (id, seat) in [(1, 0), (DOCUMENTS - 1, 1), (1, DOCUMENTS - 1)] {
        patch(&client, &path(id), json!({ "seat": seat })).await;
    }
    post(&client, "/api/seats", json!({ "seat": "later" })).await;
    let url = cluster.node(1).url();
    let into = ["backup", "restore", file, "--into", &url, "--collection", "seats"];
    check(&cluster, &into, 0, &[]).await;
    let mut restored = read_all(&client, "seats").await;
    assert_eq!(restored.pop().unwrap()["seat"], "later");
    assert_eq!(restored, saved);

    check(&cluster, &[&into[..], &["--as", "copy"]].concat(), 0, &[]).await;
    assert_eq!(read_all(&client, "copy").await, saved);
    for (name, next) in [("copy", DOCUMENTS + 1), ("seats", DOCUMENTS + 2)] {
        let inserted = post(&client, &format!("/api/{name}"), json!({})).await;
        assert_eq!(inserted["id"], format!("{next:016}"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_into_reports_failed_references_and_ttl_indexes() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    post(&client, "/admin/collections", json!({ "name": "teams" })).await;
    post(&client, "/admin/collections", json!({ "name": "people" })).await;
    let index = json!({ "name": "expiry", "fields": ["at"], "ttl_seconds": 60 });
    post(&client, "/admin/collections/teams/indexes", index).await;
    post(&client, "/api/teams", json!({ "id": "red" })).await;
    let references = json!({ "references": cascade("team", "teams") });
    patch(&client, "/admin/collections/people", references).await;
    post(&client, "/api/people", (0..DOCUMENTS).map(|_| json!({ "team": "red" })).collect()).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.aero");
    let file = file.to_str().unwrap();
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    delete(&client, "/api/teams/red").await;

    let url = cluster.node(1).url();
    let into = ["backup", "restore", file, "--into", &url, "--collection"];
    let copy = [&into[..], &["people", "--as", "copy"]].concat();
    check(&cluster, &copy, 1, &["reference team of copy failed to build"]).await;
    let teams = [&into[..], &["teams"]].concat();
    check(&cluster, &teams, 0, &["TTL index expiry of teams"]).await;
}
