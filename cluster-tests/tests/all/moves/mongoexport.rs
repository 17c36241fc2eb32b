//! `aerodb import` of files that `mongoexport` writes.

use cluster_tests::{Cluster, Options, SERVICE_KEY, binary};
use serde_json::{Value, json};
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_dates_sort_chronologically() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let dates = [
        json!("2024-05-01T10:00:00Z"),
        json!({ "$numberLong": "1714557600100" }),
        json!("2024-05-01T12:00:00.12+0200"),
        json!(1_714_557_600_123_i64),
        json!("2024-05-01T10:00:00.5Z"),
    ];
    let lines = dates.map(|date| json!({ "at": { "$date": date } }).to_string());
    let file = cluster.folder().join("events.json");
    std::fs::write(&file, lines.join("\n")).unwrap();
    let output = Command::new(binary().unwrap())
        .arg("import")
        .arg(&file)
        .args(["--collection", "events", "--create"])
        .env("AERODB_URL", cluster.node(1).url())
        .env("AERODB_TOKEN", SERVICE_KEY)
        .env("AERODB_STATE_DIR", cluster.folder().join("state"))
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let client = cluster.client(1);
    let sorted = client.get("/rest/v1/events?select=at&order=at").await.unwrap().ok().unwrap();
    let expected = ["000", "100", "120", "123", "500"]
        .map(|millis| json!({ "at": format!("2024-05-01T10:00:00.{millis}Z") }));
    assert_eq!(sorted.body, Value::from(expected.to_vec()));
}
