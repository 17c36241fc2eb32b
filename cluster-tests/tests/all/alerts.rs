//! Alerts reach their receivers across leader changes, silences and delivery failures.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use crate::mock_http::{MockConnection, find_header, read_request, start_server};

const SOON: Duration = Duration::from_secs(60);

/// A message: its id and its body.
type ReceivedAlerts = Arc<Mutex<Vec<(String, Value)>>>;

/// The receiver of a webhook.
struct AlertWebhook {
    url: String,
    alerts: ReceivedAlerts,
    /// Whether it rejects messages with an error page that repeats the secret in its URL.
    is_refusing: Arc<AtomicBool>,
}

impl AlertWebhook {
    async fn start() -> Self {
        let (alerts, is_refusing) = (ReceivedAlerts::default(), Arc::new(AtomicBool::new(false)));
        let (received, refuses) = (alerts.clone(), is_refusing.clone());
        let handle =
            move |connection| answer(connection, received.clone(), refuses.load(Ordering::SeqCst));
        let url = format!("{}/alerts/sesame", start_server(handle).await);
        Self { url, alerts, is_refusing }
    }

    /// The messages of this type about this rule, by their ids: a repetition has the same.
    fn of(&self, kind: &str, rule: &str) -> Vec<String> {
        let alerts = self.alerts.lock().unwrap();
        let wanted = alerts
            .iter()
            .filter(|(_, body)| body["type"] == kind && body["data"]["rule"] == rule)
            .map(|(id, _)| id.clone());
        let mut ids: Vec<String> = wanted.collect();
        ids.sort();
        ids.dedup();
        ids
    }
}

async fn answer(
    mut connection: MockConnection,
    alerts: ReceivedAlerts,
    is_refusing: bool,
) -> Result<()> {
    let (head, body) = read_request(&mut connection).await?;
    let id = find_header(&head, "webhook-id").unwrap_or_default().to_ascii_lowercase();
    if is_refusing {
        let refusal =
            "HTTP/1.1 400 Bad Request\r\ncontent-length: 9\r\nconnection: close\r\n\r\n%2Fsesame";
        return Ok(connection.write_all(refusal.as_bytes()).await?);
    }
    // The node asks first whether there is a server.
    if !body.is_empty() {
        alerts.lock().unwrap().push((id, serde_json::from_slice(&body)?));
    }
    let head = "HTTP/1.1 204 No Content\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    Ok(connection.write_all(head.as_bytes()).await?)
}

async fn cluster(receiver: &AlertWebhook) -> Cluster {
    let args = vec!["--private-networks=127.0.0.0/8".to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    let cluster = Cluster::start(3, options).await.unwrap();
    let path = "/admin/alerts/receivers/ops";
    let made = cluster.client(1).put(path, &json!({ "url": receiver.url })).await.unwrap();
    assert!(made.ok().unwrap().body["secret"].as_str().unwrap().starts_with("whsec_"));
    let again = cluster.client(1).put(path, &json!({ "url": receiver.url })).await.unwrap();
    assert!(again.ok().unwrap().body["secret"].is_null(), "a secret is shown once");
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_alert_arrives_once_though_the_leader_dies() {
    let receiver = AlertWebhook::start().await;
    let cluster = cluster(&receiver).await;
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let other = leader % 3 + 1;
    let client = cluster.client(other);
    let rule = json!({
        "summary": "{value} orders wait.", "severity": "critical", "for_seconds": 20,
        "conditions": [{"metric": "app_orders_waiting", "above": 10}],
    });
    client.put("/admin/alerts/rules/orders_wait", &rule).await.unwrap().ok().unwrap();
    let trial = client.post("/admin/alerts/receivers/ops/test", &json!({})).await.unwrap();
    trial.ok().unwrap();
    let arrives = || async {
        ensure!(receiver.of("alert.trial", "trial").len() == 1);
        Ok(())
    };
    cluster.wait_until(SOON, "a trial message", arrives).await.unwrap();

    let waiting = json!({"name": "app_orders_waiting", "kind": "gauge", "value": 17});
    client.post("/admin/metrics", &waiting).await.unwrap().ok().unwrap();
    let question = json!({"metric": "app_orders_waiting", "combine": "max", "step_seconds": 10});
    let is_sampled = || async {
        let answer = client.post("/admin/metrics/query", &question).await?.ok()?.body;
        let values = answer["series"][0]["values"].as_array();
        ensure!(values.is_some_and(|values| values.contains(&json!(17.0))), "{answer}");
        Ok(())
    };
    cluster.wait_until(SOON, "a sample of the metric", is_sampled).await.unwrap();
    cluster.node(leader).kill().unwrap();
    let has_begun = || async {
        let began = receiver.of("alert.began", "orders_wait");
        ensure!(began.len() == 1, "{began:?}");
        let alerts = client.get("/admin/alerts").await?.ok()?.body;
        ensure!(alerts["active"][0]["summary"] == "17 orders wait.", "{alerts}");
        Ok(())
    };
    cluster.wait_until(2 * SOON, "the alert", has_begun).await.unwrap();

    let waiting = json!({"name": "app_orders_waiting", "kind": "gauge", "value": 1});
    client.post("/admin/metrics", &waiting).await.unwrap().ok().unwrap();
    let is_over = || async {
        ensure!(receiver.of("alert.ended", "orders_wait").len() == 1);
        Ok(())
    };
    cluster.wait_until(2 * SOON, "the end of the alert", is_over).await.unwrap();
    assert_eq!(receiver.of("alert.began", "orders_wait").len(), 1);
    // The leader that died is missed.
    let is_missed = || async {
        ensure!(receiver.of("alert.began", "node_gone").len() == 1);
        Ok(())
    };
    cluster.wait_until(2 * SOON, "the alert of a node that is gone", is_missed).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_node_tells_that_nobody_leads() {
    let receiver = AlertWebhook::start().await;
    let cluster = cluster(&receiver).await;
    for id in [2, 3] {
        cluster.node(id).kill().unwrap();
    }
    let is_told = || async {
        ensure!(receiver.of("alert.began", "no_leader").len() == 1);
        Ok(())
    };
    cluster.wait_until(SOON, "the message of the last node", is_told).await.unwrap();
    receiver.is_refusing.store(true, Ordering::SeqCst);
    cluster.node(2).start().unwrap();
    let client = cluster.client(1);
    let has_failed = || async {
        let alerts = client.get("/admin/alerts").await?.ok()?.body;
        ensure!(alerts["receivers"][0]["failure"].is_object(), "{alerts}");
        Ok(())
    };
    cluster.wait_until(SOON, "the refused resolution", has_failed).await.unwrap();
    receiver.is_refusing.store(false, Ordering::SeqCst);
    let is_over = || async {
        ensure!(receiver.of("alert.ended", "no_leader").len() == 1);
        Ok(())
    };
    cluster.wait_until(SOON, "the message that a node leads again", is_over).await.unwrap();
    assert_eq!(receiver.of("alert.began", "no_leader").len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alert_survives_a_silence_a_leader_change_and_a_refusal() {
    let receiver = AlertWebhook::start().await;
    let cluster = cluster(&receiver).await;
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let client = cluster.client(leader % 3 + 1);
    let (rule_path, silence_path) = ("/admin/alerts/rules/orders", "/admin/alerts/silences/orders");
    let silence = json!({"minutes": 60});
    client.put(silence_path, &silence).await.unwrap().ok().unwrap();
    let rule = json!({
        "summary": "Orders are waiting.", "severity": "critical",
        "conditions": [{"metric": "app_orders", "above": 10}],
    });
    client.put(rule_path, &rule).await.unwrap().ok().unwrap();
    let waiting = json!({"name": "app_orders", "kind": "gauge", "value": 17});
    client.post("/admin/metrics", &waiting).await.unwrap().ok().unwrap();
    let is_firing = || async {
        let alerts = client.get("/admin/alerts").await?.ok()?.body;
        let active = alerts["active"].as_array();
        ensure!(
            active.is_some_and(|all| all.iter().any(|one| one["rule"] == "orders")),
            "{alerts}"
        );
        Ok(())
    };
    cluster.wait_until(SOON, "the silenced alert", is_firing).await.unwrap();
    cluster.node(leader).kill().unwrap();
    assert!(receiver.of("alert.began", "orders").is_empty());

    receiver.is_refusing.store(true, Ordering::SeqCst);
    let ends_silence = || async {
        let status = client.delete(silence_path).await?.status;
        // An attempt whose outcome was unknown may have deleted it.
        ensure!(status == 204 || status == 404, "{status}");
        Ok(())
    };
    cluster.wait_until(SOON, "the end of the silence", ends_silence).await.unwrap();
    let has_failed = || async {
        let alerts = client.get("/admin/alerts").await?.ok()?.body;
        let error = &alerts["receivers"][0]["failure"]["error"];
        ensure!(error == "the receiver returned 400 Bad Request", "{alerts}");
        Ok(())
    };
    cluster.wait_until(SOON, "the delivery failure", has_failed).await.unwrap();

    // Neither a new silence nor deleting the rule loses the resolution.
    client.put(silence_path, &silence).await.unwrap().ok().unwrap();
    client.delete(rule_path).await.unwrap().ok().unwrap();
    receiver.is_refusing.store(false, Ordering::SeqCst);
    let is_resolved = || async {
        ensure!(receiver.of("alert.ended", "orders").len() == 1);
        Ok(())
    };
    cluster.wait_until(2 * SOON, "the resolution", is_resolved).await.unwrap();
    assert_eq!(receiver.of("alert.began", "orders").len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_tests_and_unknown_receivers_are_reported() {
    let receiver = AlertWebhook::start().await;
    let cluster = cluster(&receiver).await;
    let client = cluster.client(1);
    receiver.is_refusing.store(true, Ordering::SeqCst);
    let refused = client.post("/admin/alerts/receivers/ops/test", &json!({})).await.unwrap().body;
    assert_eq!(refused["code"], "delivery_failed", "{refused}");
    assert!(refused["detail"].as_str().unwrap().ends_with("400 Bad Request"), "{refused}");

    let rule = json!({
        "summary": "Orders are waiting.", "severity": "critical", "receivers": ["chat"],
        "conditions": [{"metric": "app_orders", "above": 10}],
    });
    let saved = client.put("/admin/alerts/rules/orders", &rule).await.unwrap().ok().unwrap().body;
    assert!(saved["warnings"][0].as_str().unwrap().contains("notifies nobody"), "{saved}");
    let alerts = client.get("/admin/alerts").await.unwrap().ok().unwrap().body;
    assert_eq!(alerts["warnings"], saved["warnings"]);

    receiver.is_refusing.store(false, Ordering::SeqCst);
    let chat = json!({"url": receiver.url, "format": "slack"});
    client.put("/admin/alerts/receivers/chat", &chat).await.unwrap().ok().unwrap();
    client.post("/admin/alerts/receivers/chat/test", &json!({})).await.unwrap().ok().unwrap();
    let alerts = client.get("/admin/alerts").await.unwrap().ok().unwrap().body;
    assert!(alerts["warnings"].is_null(), "{alerts}");
    let received = receiver.alerts.lock().unwrap().clone();
    let (_, message) = received.iter().find(|(_, body)| body["type"].is_null()).unwrap();
    assert!(message["text"].as_str().unwrap().contains("This is a test notification."));
}
