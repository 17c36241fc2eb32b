//! A subscriber's expensive filter is evaluated away from other subscribers, and within a limit.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::sockets::{SocketServer, everything};
use super::*;

/// A string in which patterns such as `a[ab]{900}c` are expensive to search.
fn random_text(length: usize) -> String {
    let mut random = StdRng::seed_from_u64(1);
    (0..length).map(|_| if random.random_bool(0.5) { 'a' } else { 'b' }).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expensive_pattern_ends_only_its_own_subscription() {
    let served = SocketServer::start(ApiOptions::default()).await;
    served.api.create("c").await;
    let (mut expensive, mut other) = (served.client(KEY).await, served.client(KEY).await);
    let mut config = everything("c");
    config["config"]["postgres_changes"][0]["filter"] = "text=match.a[ab]{900}c".into();
    assert_eq!(expensive.join("a", config).await["status"], "ok");
    assert_eq!(other.join("b", everything("c")).await["status"], "ok");
    for client in [&mut expensive, &mut other] {
        assert_eq!(client.event("system").await["status"], "ok");
    }

    // Too expensive for the shared delivery, so it is matched on a read from disk.
    let matching = format!("{}a{}c", random_text(2_000), "b".repeat(900));
    for (id, text) in [("matching", matching), ("long", random_text(100_000))] {
        let document = json!({ "text": text }).to_string();
        served.api.write(Method::PUT, &format!("/api/c/{id}"), document).await;
        assert_eq!(other.event("postgres_changes").await["data"]["record"]["id"], id);
        if id == "matching" {
            assert_eq!(expensive.event("postgres_changes").await["data"]["record"]["id"], id);
        }
    }
    let ended = expensive.event("system").await;
    assert!(ended["message"].as_str().unwrap().contains("too expensive"), "{ended}");
    drop((expensive, other));
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_refuses_a_pattern_that_is_expensive_to_compile() {
    let served = SocketServer::start(ApiOptions::default()).await;
    served.api.create("c").await;
    let (mut client, mut config) = (served.client(KEY).await, everything("c"));
    config["config"]["postgres_changes"][0]["filter"] = r"text=imatch.[\s\S]".into();
    let mut refusal = client.join("a", config).await;
    if refusal["status"] == "ok" {
        refusal = client.event("system").await;
    }
    assert!(refusal.to_string().contains("too expensive to compile"), "{refusal}");
    drop(client);
    served.end().await;
}
