//! Vector searches from each node's in-memory lists reflect every acknowledged write.

use std::time::Duration;

use cluster_tests::{Cluster, Options, TestClient};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);

fn build_search(probes: u64) -> Value {
    let near = json!({ "vector": [0, 0], "probes": probes });
    json!({ "filter": { "v": { "$near": near } }, "order": "_distance", "limit": 2 })
}

/// Checks the two nearest documents on every node, and returns the revision that was read.
async fn check_nearest(clients: &[TestClient], search: &Value, expected: [&str; 2]) -> Value {
    let mut revision = Value::Null;
    for client in clients {
        let page = client.post("/api/notes/query", search).await.unwrap().ok().unwrap().body;
        let items = page["items"].as_array().unwrap();
        let found: Vec<&str> = items.iter().map(|item| item["id"].as_str().unwrap()).collect();
        assert_eq!(found, expected, "{search}");
        revision = page["revision"].clone();
    }
    revision
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vector_search_with_probes_follows_writes_and_restarts() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let clients: Vec<TestClient> = cluster.ids().map(|id| cluster.client(id)).collect();
    let client = &clients[0];
    client.post("/admin/collections", &json!({ "name": "notes" })).await.unwrap().ok().unwrap();
    let vector = json!({ "path": "v", "dimensions": 2, "distance": "euclidean" });
    let index = json!({ "name": "v", "vector": vector });
    client.post("/admin/collections/notes/indexes", &index).await.unwrap().ok().unwrap();
    let is_ready = || async {
        let index = client.get("/admin/collections/notes/indexes/v").await?.ok()?.body;
        anyhow::ensure!(index["state"] == "ready", "{index}");
        Ok(())
    };
    cluster.wait_until(SOON, "the index", is_ready).await.unwrap();
    let documents: Value =
        (1..300).map(|n| json!({ "id": format!("v{n}"), "v": [n, 0] })).collect();
    client.post("/api/notes", &documents).await.unwrap().ok().unwrap();

    let search = build_search(1);
    let mut earlier = search.clone();
    earlier["as_of"] = check_nearest(&clients, &search, ["v1", "v2"]).await;
    assert!(earlier["as_of"].is_u64(), "{earlier}");
    client.delete("/api/notes/v1").await.unwrap().ok().unwrap();
    check_nearest(&clients, &search, ["v2", "v3"]).await;
    client.put("/api/notes/v200", &json!({ "v": [0, 1] })).await.unwrap().ok().unwrap();
    check_nearest(&clients, &search, ["v200", "v2"]).await;
    check_nearest(&clients, &earlier, ["v1", "v2"]).await;

    cluster.node(2).kill().unwrap();
    cluster.node(2).start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    check_nearest(&clients, &earlier, ["v1", "v2"]).await;
    check_nearest(&clients, &search, ["v200", "v2"]).await;
    client.post("/api/notes/query", &build_search(0)).await.unwrap().expect_status(400).unwrap();
}
