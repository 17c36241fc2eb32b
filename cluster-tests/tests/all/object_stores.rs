//! Buckets whose files are in an object store of another service: here in S3 as `moto` serves it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests::{Cluster, Options, S3Server, skip_test};
use reqwest::Method;
use serde_json::json;

const LATER: Duration = Duration::from_secs(30);
const LONG_BYTES: usize = 9 << 20;

fn files(folder: &Path) -> usize {
    let folders = fs::read_dir(folder).into_iter().flatten().flatten();
    folders.map(|folder| fs::read_dir(folder.path()).into_iter().flatten().count()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_object_store_serves_files_at_every_node() {
    let Some(server) = S3Server::start(&["acme"]).await.unwrap() else {
        return skip_test("moto is not installed for AERODB_PYTHON");
    };
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let endpoint = server.endpoint();

    let node = |id| cluster.client(id);
    let settings = |bucket: &str| json!({ "type": "s3", "bucket": bucket, "endpoint": endpoint, "access_key_id": "a", "secret_access_key": "s" });
    let store = "/admin/storage/stores/archive";
    // It is tried before it is taken.
    let refused =
        node(1).put(store, &settings("missing")).await.unwrap().expect_status(400).unwrap();
    assert!(
        refused.body["detail"].as_str().unwrap().contains("NoSuchBucket"),
        "{:?}",
        refused.body
    );
    node(1).put(store, &settings("acme")).await.unwrap().expect_status(201).unwrap();
    node(2)
        .post("/storage/v1/bucket", &json!({ "id": "videos", "store": "archive" }))
        .await
        .unwrap()
        .ok()
        .unwrap();

    let long: String = (0..LONG_BYTES / 9).map(|at| format!("{at:08} ")).collect();
    let object = "/storage/v1/object/videos/2026/a.bin";
    let upload = node(3).request(Method::POST, object).bytes("text/plain", long.clone());
    upload.send().await.unwrap().ok().unwrap();
    // The one that took it is not needed.
    cluster.node(3).kill().unwrap();
    cluster.wait_leader(LATER).await.unwrap();
    for id in [1, 2] {
        let read = node(id).get(object).await.unwrap().ok().unwrap();
        assert!(read.body == long.as_str(), "node {id} gives other bytes");
        // Of two chunks.
        let part = node(id).request(Method::GET, object).header("range", "bytes=4194300-4194310");
        let part = part.send().await.unwrap();
        assert_eq!(part.expect_status(206).unwrap().body, long[4_194_300..=4_194_310]);
        assert_eq!(
            files(&cluster.node(id).data_dir().join("content")),
            0,
            "node {id} has files itself"
        );
    }
    node(1).delete(store).await.unwrap().expect_status(409).unwrap();
    drop(server);
    let gone = node(2).get(object).await.unwrap();
    assert_eq!(gone.body["code"], "store_unavailable", "{:?}", gone.body);
}
