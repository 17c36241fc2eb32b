//! The audit log of a cluster: whole over a change of the leader, and about documents.

use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, Options};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_log_is_whole_after_a_change_of_leader() {
    let options = Options::unproxied();
    let cluster = Cluster::start(3, options).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let other = leader % 3 + 1;
    let client = cluster.client(other);
    let notes = json!({"name": "notes", "audit": "reads_and_writes"});
    client.post("/admin/collections", &notes).await.unwrap().ok().unwrap();
    client.post("/api/notes", &json!({"id": "a"})).await.unwrap().ok().unwrap();
    let path = format!("/cluster/nodes/{other}/promote");
    client.post(&path, &json!({})).await.unwrap().ok().unwrap();
    client.post("/api/notes", &json!({"id": "b"})).await.unwrap().ok().unwrap();
    for path in ["/api/notes/a", "/api/notes?limit=1", "/api/notes/none"] {
        client.get(path).await.unwrap();
    }
    let has_all = || async {
        let log = client.get("/admin/audit").await?.ok()?.body;
        let told = |action: &str| {
            let entries = log["items"].as_array().into_iter().flatten();
            let found: Vec<&Value> = entries.filter(|entry| entry["action"] == action).collect();
            found.into_iter().rev().map(|entry| entry["detail"].clone()).collect::<Vec<_>>()
        };
        let written = |id| json!({"inserted": 1, "changed": 0, "deleted": 0, "ids": [id]});
        ensure!(told("documents_written") == [written("a"), written("b")], "{log}");
        ensure!(
            told("documents_read") == [json!({"documents": 2, "ids": ["a"], "follows": false})]
        );
        ensure!(told("collection_created").len() == 1 && told("node_promoted").len() == 1);
        Ok(())
    };
    cluster.wait_until(SOON, "all entries", has_all).await.unwrap();
    for id in cluster.ids() {
        let verified = cluster.client(id).get("/admin/audit/verify").await.unwrap().ok().unwrap();
        assert_eq!(verified.body["fault"], Value::Null, "{}", verified.body);
        assert!(verified.body["entries"].as_u64() >= Some(5), "{}", verified.body);
    }
}
