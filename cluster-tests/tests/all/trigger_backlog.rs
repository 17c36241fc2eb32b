//! A trigger whose receiver is away for longer than history is kept, while leaders die.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, rounds};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use crate::mock_http::{MockConnection, read_request, start_server};

const SOON: Duration = Duration::from_secs(60);
/// Documents that each change by filter reaches: as many changes.
const DOCUMENTS: usize = 200;

/// What a webhook was called with: the numbers of each document, as they came.
type ReceivedChanges = Arc<Mutex<HashMap<String, Vec<u64>>>>;

/// The receiver of a webhook, which refuses everything while it is closed.
struct WebhookReceiver {
    url: String,
    is_open: Arc<AtomicBool>,
    changes: ReceivedChanges,
}

impl WebhookReceiver {
    async fn start() -> Self {
        let (is_open, changes) = (Arc::new(AtomicBool::new(false)), ReceivedChanges::default());
        let (accepts, received) = (is_open.clone(), changes.clone());
        let handle = move |connection| answer(connection, accepts.clone(), received.clone());
        let url = format!("{}/hook", start_server(handle).await);
        Self { url, is_open, changes }
    }

    /// Changes that have come, each counted once. They must be in the order of their documents.
    fn arrived(&self) -> Result<usize> {
        let mut arrived = 0;
        for (id, numbers) in &*self.changes.lock().unwrap() {
            let mut last = 0;
            for &number in numbers {
                // What a leader had sent before it died comes again.
                ensure!(number <= last + 1, "{id}: {number} came after {last}");
                last = last.max(number);
            }
            arrived += last as usize;
        }
        Ok(arrived)
    }
}

async fn answer(
    mut connection: MockConnection,
    is_open: Arc<AtomicBool>,
    changes: ReceivedChanges,
) -> Result<()> {
    let (_, body) = read_request(&mut connection).await?;
    let status = match is_open.load(Ordering::Relaxed) {
        true => {
            let body: Value = serde_json::from_slice(&body)?;
            let record = &body["record"];
            let id = record["id"].as_str().context("no id")?.to_owned();
            let number = record["n"].as_u64().context("no number")?;
            changes.lock().unwrap().entry(id).or_default().push(number);
            "204 No Content"
        }
        false => "503 Service Unavailable",
    };
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    Ok(connection.write_all(head.as_bytes()).await?)
}

/// Raises `n` of all orders, so many times.
async fn change_all(cluster: &Cluster, times: usize) {
    for _ in 0..times {
        let key = format!("{:032x}", rand::random::<u128>());
        let change = || async {
            let node = cluster.nodes().iter().find(|node| node.is_running()).unwrap();
            let path = "/api/orders?filter=%7B%7D&max_affected=1000";
            let request = cluster.client(node.id()).request(reqwest::Method::PATCH, path);
            let request = request.header("idempotency-key", &key);
            request.json(&json!({ "$inc": { "n": 1 } })).send().await?.ok()
        };
        cluster.wait_until(SOON, "orders to change", change).await.unwrap();
    }
}

/// Each change arrives, in the order of its document, although history was to go long before.
#[tokio::test(flavor = "multi_thread")]
async fn trigger_gets_all_changes_once_its_receiver_is_back() {
    let args =
        vec!["--limit=history_seconds=1".to_owned(), "--private-networks=127.0.0.0/8".to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    let cluster = Cluster::start(3, options).await.unwrap();
    let client = cluster.client(1);
    for name in ["orders", "others"] {
        let made = client.post("/admin/collections", &json!({ "name": name })).await.unwrap();
        made.expect_status(201).unwrap();
    }
    let receiver = WebhookReceiver::start().await;
    let triggers = json!([{ "kind": "database", "collection": "orders" }]);
    let webhook = json!({ "url": receiver.url, "triggers": triggers });
    client.put("/admin/webhooks/orders", &webhook).await.unwrap().expect_status(201).unwrap();

    let orders: Vec<_> = (0..DOCUMENTS).map(|n| json!({ "id": format!("o{n}"), "n": 1 })).collect();
    client.post("/api/orders", &json!(orders)).await.unwrap().ok().unwrap();
    let other = client.put("/api/others/a", &json!({})).await.unwrap().ok().unwrap();
    let first = other.revision().unwrap();
    client.put("/api/others/a", &json!({ "n": 1 })).await.unwrap().ok().unwrap();
    // 100,000 changes in the long form.
    let half = rounds(8, 250);
    change_all(&cluster, half).await;
    let leader = cluster.wait_leader(SOON).await.unwrap();
    cluster.node(leader.id).kill().unwrap();
    cluster.wait_leader_after(leader.term, SOON).await.unwrap();
    cluster.node(leader.id).start().unwrap();
    change_all(&cluster, half).await;

    // History goes where no trigger needs it.
    let compacted = || async {
        let read = cluster.client(2).get(&format!("/api/others?as_of={first}")).await?;
        read.expect_status(410).map(drop)
    };
    cluster.wait_until(SOON, "the history to go", compacted).await.unwrap();
    let shown = || async {
        let list = cluster.client(3).get("/admin/webhooks").await?.expect_status(200)?;
        let trigger = &list.body["items"][0]["triggers"][0];
        let error = trigger["error"].as_str().unwrap_or_default();
        ensure!(error.contains("503") && trigger["waiting_since"].is_string(), "{trigger}");
        Ok(())
    };
    cluster.wait_until(SOON, "the failure to be shown", shown).await.unwrap();
    assert_eq!(receiver.arrived().unwrap(), 0);

    receiver.is_open.store(true, Ordering::Relaxed);
    let changes = DOCUMENTS * (1 + 2 * half);
    let arrived = || async {
        let arrived = receiver.arrived()?;
        ensure!(arrived >= changes, "{arrived} of {changes}");
        Ok(())
    };
    // Hundreds each second; at first the trigger waits for up to a minute.
    let patience = SOON * 2 + Duration::from_millis(changes as u64 * 20);
    cluster.wait_until(patience, "all changes to arrive", arrived).await.unwrap();
    assert_eq!(receiver.arrived().unwrap(), changes);
    let list = cluster.client(3).get("/admin/webhooks").await.unwrap().ok().unwrap();
    let missed = &list.body["items"][0]["triggers"][0]["missed_before"];
    assert!(missed.is_null(), "{missed}");
}
