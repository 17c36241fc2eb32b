//! Functions while versions change, and their triggers while leaders die.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use cluster_tests::{Cluster, Options, TestClient, rounds};
use reqwest::Method;
use serde_json::{Value, json};

/// Answers with its version, and writes each event of a trigger into `effects`.
const GUEST: &[u8] = include_bytes!("../../../api/support/wasm/tests/guest.wasm");
const SOON: Duration = Duration::from_secs(60);
/// How old the version may be that a node calls.
const AGE_MAX: Duration = Duration::from_secs(1);
const DOCUMENTS: usize = 5;
/// Users that sign up while a leader dies.
const USERS_MAX: usize = 20;

async fn deploy(client: &TestClient) -> u64 {
    let request =
        client.request(Method::PUT, "/admin/functions/guest").bytes("application/wasm", GUEST);
    request.send().await.unwrap().expect_status(200).unwrap().body["version"].as_u64().unwrap()
}

/// Calls the function until `is_over`. Returns when each call began, and the version that answered.
async fn call(client: TestClient, is_over: Arc<AtomicBool>) -> Vec<(Instant, u64)> {
    let mut calls = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let begun = Instant::now();
        let answer =
            client.get("/functions/v1/guest/version").await.unwrap().expect_status(200).unwrap();
        let version = answer
            .body
            .as_str()
            .and_then(|said| said.strip_suffix("hello\n"))
            .unwrap()
            .parse()
            .unwrap();
        calls.push((begun, version));
    }
    calls
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn functions_are_deployed_under_load_and_triggers_survive_their_leader() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    assert_eq!(deploy(&client).await, 1);

    let is_over = Arc::new(AtomicBool::new(false));
    let calls: Vec<_> =
        cluster.ids().map(|id| tokio::spawn(call(cluster.client(id), is_over.clone()))).collect();
    assert_eq!(deploy(&client).await, 2);
    let deployed = Instant::now();
    tokio::time::sleep(AGE_MAX + Duration::from_millis(300)).await;
    let begun = Instant::now();
    client
        .post("/admin/functions/guest/rollback", &json!({}))
        .await
        .unwrap()
        .expect_status(200)
        .unwrap();
    let rolled_back = Instant::now();
    tokio::time::sleep(AGE_MAX + Duration::from_millis(300)).await;
    is_over.store(true, Ordering::Relaxed);
    for calls in calls {
        let calls = calls.await.unwrap();
        let during = |from: Instant, to: Instant| {
            calls
                .iter()
                .filter(|(at, _)| (from..to).contains(at))
                .map(|(_, version)| *version)
                .collect::<BTreeSet<_>>()
        };
        assert_eq!(during(deployed + AGE_MAX, begun), BTreeSet::from([2]), "{calls:?}");
        assert_eq!(during(rolled_back + AGE_MAX, Instant::now()), BTreeSet::from([1]), "{calls:?}");
    }

    for name in ["orders", "effects"] {
        client
            .post("/admin/collections", &json!({ "name": name }))
            .await
            .unwrap()
            .expect_status(201)
            .unwrap();
    }
    let triggers = json!({ "triggers": [{ "kind": "database", "collection": "orders" }, { "kind": "signup" }] });
    client.patch("/admin/functions/guest", &triggers).await.unwrap().expect_status(200).unwrap();
    let (mut written, mut acknowledged) = (0, BTreeSet::new());
    for round in 0..rounds(1, 20) {
        written += write(&cluster, written).await;
        let is_over = Arc::new(AtomicBool::new(false));
        let clients = cluster.ids().map(|id| cluster.client(id)).collect();
        let signing_up = tokio::spawn(sign_up(clients, round, is_over.clone()));
        let leader = cluster.wait_leader(SOON).await.unwrap();
        cluster.node(leader.id).kill().unwrap();
        cluster.wait_leader_after(leader.term, SOON).await.unwrap();
        cluster.node(leader.id).start().unwrap();
        written += write(&cluster, written).await;
        is_over.store(true, Ordering::Relaxed);
        acknowledged.extend(signing_up.await.unwrap());
    }
    let all = || async {
        let (users, effects) = (users(&client).await?, effects(&client).await?);
        ensure!(effects.len() >= written + users.len(), "{} effects", effects.len());
        Ok((users, effects))
    };
    let (users, effects) = cluster.wait_until(SOON, "all changes to arrive", all).await.unwrap();
    assert_eq!(effects.len(), written + users.len(), "an event was written twice");
    assert!(
        !acknowledged.is_empty() && acknowledged.is_subset(&users),
        "an acknowledged user is gone"
    );
    let (welcomed, effects): (Vec<_>, Vec<_>) =
        effects.into_iter().partition(|effect| effect["schema"] == "auth");
    let welcomed: BTreeSet<_> = welcomed.iter().map(|effect| id(&effect["record"])).collect();
    assert_eq!(welcomed, users, "each user causes one call");
    let mut last: BTreeMap<&str, u64> = BTreeMap::new();
    for effect in &effects {
        let (id, n) =
            (effect["record"]["id"].as_str().unwrap(), effect["record"]["n"].as_u64().unwrap());
        let before = last.insert(id, n).unwrap_or_default();
        assert_eq!(n, before + 1, "the changes of {id} are out of order");
    }
}

/// Writes the next number `n` to each document, twice. Returns how many changes were made.
async fn write(cluster: &Cluster, written: usize) -> usize {
    let first = written / DOCUMENTS + 1;
    for n in first..first + 2 {
        for document in 0..DOCUMENTS {
            let write = || async {
                let node = cluster.nodes().iter().find(|node| node.is_running()).unwrap();
                let request = cluster
                    .client(node.id())
                    .request(Method::PUT, &format!("/api/orders/d{document}"));
                let request = request.header("idempotency-key", format!("d{document}-{n}"));
                request.json(&json!({ "n": n })).send().await?.ok()
            };
            cluster.wait_until(SOON, "a change to be written", write).await.unwrap();
        }
    }
    2 * DOCUMENTS
}

/// Signs users up until `is_over`. Returns the ids of those whose sign-up was acknowledged.
async fn sign_up(nodes: Vec<TestClient>, round: usize, is_over: Arc<AtomicBool>) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for user in 0..USERS_MAX {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let new =
            json!({ "email": format!("u{user}-{round}@x.example"), "password": "correct horse" });
        let answer = nodes[user % nodes.len()].post("/auth/v1/signup", &new).await;
        // One of the nodes is down, and a sign-up may have happened although its answer was lost.
        acknowledged.extend(
            answer
                .ok()
                .filter(|answer| answer.status == 200)
                .map(|answer| id(&answer.body["user"])),
        );
    }
    acknowledged
}

fn id(record: &Value) -> String {
    record["id"].as_str().unwrap().to_owned()
}

/// The ids of all users.
async fn users(client: &TestClient) -> anyhow::Result<BTreeSet<String>> {
    let page = client.get("/auth/v1/admin/users?per_page=1000").await?.expect_status(200)?;
    Ok(page.body["users"].as_array().unwrap().iter().map(id).collect())
}

/// All effects in the order in which they were written.
async fn effects(client: &TestClient) -> anyhow::Result<Vec<Value>> {
    let page = client.get("/api/effects?order=_revision&limit=1000").await?.expect_status(200)?;
    Ok(page.body["items"].as_array().unwrap().clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invocation_tokens_are_valid_on_every_node_until_the_invocation_ends() {
    // Publishes its token, and runs until the document is deleted.
    const SOURCE: &[u8] = br#"Deno.serve(async (request) => {
      const authorization = request.headers.get("authorization");
      const url = Deno.env.get("SUPABASE_URL") + "/api/tokens/current";
      const headers = { authorization, "content-type": "application/json" };
      await fetch(url, { method: "PUT", headers, body: JSON.stringify({ authorization }) });
      while ((await fetch(url, { headers })).ok) await new Promise((next) => setTimeout(next, 500));
      return new Response("done");
    })"#;
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "tokens" })).await.unwrap().ok().unwrap();
    let deploy = client.request(Method::PUT, "/admin/functions/f").bytes("text/javascript", SOURCE);
    deploy.send().await.unwrap().ok().unwrap();
    let caller = cluster.client(2);
    let invocation = tokio::spawn(async move { caller.get("/functions/v1/f").await });

    let deadline = Instant::now() + SOON;
    let pause = async || {
        assert!(Instant::now() < deadline, "timed out");
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let token = loop {
        let document = client.get("/api/tokens/current").await.unwrap().body;
        if let Some(bearer) = document["authorization"].as_str() {
            break bearer.trim_start_matches("Bearer ").to_owned();
        }
        pause().await;
    };
    let status = async |node| {
        let response =
            cluster.client(node).with_token(Some(&token)).get("/api/tokens").await.unwrap();
        response.status
    };
    for node in cluster.ids() {
        assert_eq!(status(node).await, 200, "node {node}");
    }
    client.delete("/api/tokens/current").await.unwrap().ok().unwrap();
    invocation.await.unwrap().unwrap().ok().unwrap();
    for node in cluster.ids() {
        while status(node).await != 401 {
            pause().await;
        }
    }
}
