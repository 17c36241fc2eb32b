//! What the nodes know about themselves: records and past metrics of all nodes from any of them,
//! also while some are gone, and nothing in them that clients have sent.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);
/// Answers of all nodes are there within this time, whatever their state.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// A slow machine may need so much more.
const SPARE: Duration = Duration::from_secs(3);
/// Stands for everything that clients send.
const SECRET: &str = "canary-7f3a91";

async fn cluster() -> Cluster {
    Cluster::start(3, Options::unproxied()).await.unwrap()
}

async fn get(client: &TestClient, path: &str) -> Result<Value> {
    Ok(client.get(path).await?.ok()?.body)
}

/// The token of an admin who may only look.
async fn viewer(client: &TestClient) -> String {
    let user = json!({
        "email": "viewer@example.com", "password": "correct horse", "email_confirm": true,
        "role": "admin", "operator_role": "viewer",
    });
    client.post("/auth/v1/admin/users", &user).await.unwrap().ok().unwrap();
    let path = "/auth/v1/token?grant_type=password";
    let session = client.with_token(None).post(path, &user).await.unwrap().ok().unwrap();
    session.body["access_token"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_all_nodes_are_found_while_some_are_gone() {
    let cluster = cluster().await;
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let token = viewer(&cluster.client(leader)).await;
    let failed = cluster.client(follower).get("/api/nothing/at-all").await.unwrap();
    let id = failed.header("x-request-id").unwrap().to_owned();

    // From any node, by its id.
    let path = format!("/admin/logs?request_id={id}");
    let is_found = || async {
        let found = get(&cluster.client(other), &path).await?;
        ensure!(found["items"][0]["node"] == follower, "{found}");
        ensure!(found["items"][0]["fields"]["code"] == "collection_not_found", "{found}");
        ensure!(found["unanswered"] == json!([]), "{found}");
        Ok(())
    };
    cluster.wait_until(SOON, "the record of the request", is_found).await.unwrap();
    // What the leader has refused for a follower is in the records of both.
    let client = cluster.client(follower);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    let note = json!({"id": "a"});
    client.post("/api/notes", &note).await.unwrap().ok().unwrap();
    let twice = client.post("/api/notes", &note).await.unwrap().expect_status(409).unwrap();
    let twice = format!("/admin/logs?request_id={}", twice.header("x-request-id").unwrap());
    let has_both = || async {
        let found = get(&cluster.client(other), &twice).await?;
        let records = found["items"].as_array().unwrap().iter();
        let mut all: Vec<_> = records
            .map(|one| (one["node"].as_u64(), one["name"].as_str(), one["fields"]["code"].as_str()))
            .collect();
        all.sort_unstable();
        let code = Some("already_exists");
        let mut expected =
            [(Some(follower), Some("request"), code), (Some(leader), Some("write_refused"), code)];
        expected.sort_unstable();
        ensure!(all == expected, "{found}");
        Ok(())
    };
    cluster.wait_until(SOON, "the records of both nodes", has_both).await.unwrap();
    let elected = get(&cluster.client(follower), "/admin/logs?name=leader_elected").await.unwrap();
    assert_eq!(elected["items"][0]["node"], leader, "{elected}");

    // One hangs, one is dead: the third answers in time, names them, and needs no leader for it.
    cluster.node(leader).pause().unwrap();
    cluster.node(other).kill().unwrap();
    let alone = cluster.client(follower).with_token(Some(&token));
    let is_alone = || async {
        let status = get(&alone, "/cluster").await?;
        ensure!(status["quorum"]["ok"] == false, "{status}");
        Ok(())
    };
    cluster.wait_until(SOON, "the majority to be lost", is_alone).await.unwrap();
    // What an admin may do was looked at long enough ago for other routes to refuse.
    let is_stale = || async {
        ensure!(alone.get("/admin/audit").await?.status == 503);
        Ok(())
    };
    cluster.wait_until(SOON, "other routes to refuse", is_stale).await.unwrap();
    let mut silent = [leader, other];
    silent.sort_unstable();
    for path in [path.as_str(), "/admin/logs?level=info&text=leads", "/admin/log-level"] {
        let began = Instant::now();
        let mut found = get(&alone, path).await.unwrap();
        let took = began.elapsed();
        assert!(took < ANSWER_TIME_MAX + SPARE, "{path}: {took:?}");
        if let Some(nodes) = found["unanswered"].as_array_mut() {
            nodes.sort_by_key(Value::as_u64);
        }
        assert_eq!(found["unanswered"], json!(silent), "{path}: {found}");
    }
    cluster.node(leader).resume().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_have_a_past_over_all_nodes() {
    let cluster = cluster().await;
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let client = cluster.client(leader);
    for id in cluster.ids() {
        // Another value on each node: the newest counts.
        let sizes = json!([
            {"name": "app_orders_total", "kind": "counter", "value": 5},
            {"name": "app_queue_length", "kind": "gauge", "value": id, "labels": {"queue": "mail"}},
        ]);
        cluster.client(id).post("/admin/metrics", &sizes).await.unwrap().ok().unwrap();
    }
    let ask = async |question: Value| -> Result<Value> {
        let path = "/admin/metrics/query";
        let body = client.post(path, &question).await?.ok()?.body;
        let last = body["series"][0]["values"]
            .as_array()
            .and_then(|values| values.iter().rev().find(|value| !value.is_null()).cloned());
        Ok(last.unwrap_or_default())
    };
    let is_sampled = || async {
        let orders = ask(json!({"metric": "app_orders_total"})).await?;
        let queue = ask(json!({"metric": "app_queue_length", "labels": {"queue": "mail"}})).await?;
        let leaders = ask(json!({"metric": "aerodb_raft_is_leader"})).await?;
        ensure!(
            (&orders, &queue, &leaders) == (&15.0.into(), &3.0.into(), &1.0.into()),
            "{orders} {queue} {leaders}"
        );
        Ok(())
    };
    cluster.wait_until(SOON, "samples of all nodes", is_sampled).await.unwrap();

    for (question, place, says) in [
        (json!({"metric": "aerodb_raft_leader"}), "metric", "aerodb_raft_is_leader"),
        (json!({"metric": "aerodb_raft_term", "function": "rate"}), "function", "gauge"),
        (json!({"metric": "aerodb_raft_term", "step_seconds": 3}), "step_seconds", "10"),
    ] {
        let refused = client.post("/admin/metrics/query", &question).await.unwrap();
        let refused = refused.expect_status(400).unwrap().body;
        assert_eq!(refused["errors"][0]["path"], place, "{refused}");
        assert!(refused["detail"].as_str().unwrap().contains(says), "{refused}");
    }
    let bad = json!({"name": "orders", "kind": "counter", "value": 5});
    client.post("/admin/metrics", &bad).await.unwrap().expect_status(400).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_level_is_raised_on_all_nodes_and_returns() {
    let cluster = cluster().await;
    let client = cluster.client(1);
    let loud = json!({"level": "debug", "minutes": 1});
    let is_raised = || async {
        let levels = client.put("/admin/log-level", &loud).await?.ok()?.body;
        let raised = levels["nodes"].as_array().unwrap();
        ensure!(
            raised.len() == 3 && raised.iter().all(|node| node["level"] == "debug"),
            "{levels}"
        );
        ensure!(raised.iter().all(|node| node["until_ms"].is_u64()), "{levels}");
        Ok(())
    };
    cluster.wait_until(SOON, "all nodes to write more", is_raised).await.unwrap();
    let is_there = || async {
        for node in cluster.nodes() {
            get(&cluster.client(node.id()), "/cluster").await?;
            let log = std::fs::read_to_string(node.log_path())?;
            ensure!(log.contains(r#""level":"DEBUG""#), "no line of level debug at {}", node.id());
        }
        Ok(())
    };
    cluster.wait_until(SOON, "more lines", is_there).await.unwrap();
    let usual = client.put("/admin/log-level", &json!({"level": null})).await.unwrap();
    let usual = usual.ok().unwrap().body;
    assert_eq!(usual["nodes"][0]["until_ms"], Value::Null, "{usual}");
    let wrong = client.put("/admin/log-level", &json!({"level": "a=b=c"})).await.unwrap();
    wrong.expect_status(400).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_each_node_are_shown_and_changed_also_without_a_leader() {
    let cluster = cluster().await;
    let client = cluster.client(1);
    let setting = |settings: &Value, name: &str| {
        let settings = settings["settings"].as_array().unwrap();
        settings.iter().find(|setting| setting["name"] == name).cloned().unwrap()
    };
    for node in cluster.nodes() {
        let found = get(&client, &format!("/admin/nodes/{}/settings", node.id())).await.unwrap();
        let dir = setting(&found, "data-dir");
        assert_eq!(dir["value"], node.data_dir().to_str().unwrap(), "{found}");
        let key = setting(&found, "service-key");
        assert_eq!((&key["value"], &key["is_secret"]), (&Value::Null, &true.into()), "{found}");
        assert!(!found.to_string().contains(cluster_tests::SERVICE_KEY), "{found}");
    }

    let changes = json!({"slow_request_ms": 1});
    let changed = client.patch("/admin/nodes/2/settings", &changes).await.unwrap().ok().unwrap();
    assert_eq!(setting(&changed.body, "slow_request_ms")["source"], "changed");
    let changed_at = Instant::now();
    let is_recorded = || async {
        // A new collection takes longer than a millisecond, as it is synced on two disks.
        let name = format!("c{}", changed_at.elapsed().as_nanos());
        cluster.client(2).post("/admin/collections", &json!({"name": name})).await?;
        let slow = get(&client, "/admin/logs?name=request&node=2&text=slow").await?;
        ensure!(slow["items"][0]["node"] == 2, "{slow}");
        let records = get(&client, "/admin/logs?name=setting_changed").await?;
        ensure!(records["items"][0]["node"] == 2, "{records}");
        let audit = get(&client, "/admin/audit?action=node_settings_changed").await?;
        ensure!(audit["items"][0]["target"] == "node 2", "{audit}");
        Ok(())
    };
    cluster.wait_until(SOON, "the change to take effect", is_recorded).await.unwrap();

    for id in [2, 3] {
        cluster.node(id).kill().unwrap();
    }
    let changed = client.patch("/admin/nodes/1/settings", &changes).await.unwrap().ok().unwrap();
    assert_eq!(setting(&changed.body, "slow_request_ms")["value"], "1");
    let begun = Instant::now();
    let gone = client.get("/admin/nodes/2/settings").await.unwrap();
    let gone = gone.expect_status(503).unwrap().body;
    assert_eq!(gone["code"], "node_unanswered", "{gone}");
    assert!(begun.elapsed() < ANSWER_TIME_MAX + SPARE, "{:?}", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_queries_name_the_index_that_is_missing() {
    let cluster = cluster().await;
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    for part in 0..20 {
        let documents: Vec<Value> = (0..1_000)
            .map(|n| json!({"owner": format!("o-{}", n % 500), "at": part * 1_000 + n}))
            .collect();
        client.post("/api/notes", &json!(documents)).await.unwrap().ok().unwrap();
    }
    let ask = async |owner: &str| {
        let filter = json!({"owner": owner}).to_string();
        for id in cluster.ids() {
            let request = cluster.client(id).request(Method::GET, "/api/notes");
            let request = request.query(&[("filter", &filter), ("order", "at.desc")]);
            request.send().await.unwrap().ok().unwrap();
        }
    };
    ask("o-17").await;
    ask("o-18").await;
    let found = get(&client, "/admin/slow-queries?collection=notes").await.unwrap();
    let query = &found["items"][0];
    assert_eq!(query["filter"], json!({"owner": {"$eq": "?"}}), "{found}");
    assert_eq!((&query["calls"], &query["plan"]), (&6.into(), &"scan".into()), "{found}");
    assert_eq!((&query["examined"], &query["returned"]), (&120_000.into(), &240.into()), "{found}");
    assert_eq!(query["missing_index"], json!(["owner", "at.desc"]), "{found}");

    let index = json!({"name": "advised", "fields": query["missing_index"]});
    let path = "/admin/collections/notes/indexes";
    client.post(path, &index).await.unwrap().ok().unwrap();
    let is_used = || async {
        ask("o-19").await;
        let found = get(&client, "/admin/slow-queries?collection=notes").await?;
        let query = &found["items"][0];
        ensure!(query["plan"] == "index advised", "{found}");
        ensure!(query["before"]["calls"].as_u64() >= Some(6), "{found}");
        ensure!(query["missing_index"].is_null(), "{found}");
        let [before, now] = [&query["before"]["mean_ms"], &query["mean_ms"]];
        ensure!(now.as_f64() < before.as_f64(), "{found}");
        Ok(())
    };
    cluster.wait_until(SOON, "the index to be used on all nodes", is_used).await.unwrap();
    let disk = get(&client, "/admin/disk-use").await.unwrap();
    let index = &disk["items"][0]["indexes"][0];
    assert!(index["uses"].as_u64() >= Some(3) && index["bytes"].is_u64(), "{disk}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advisors_combine_the_sql_of_all_nodes() {
    let cluster = cluster().await;
    let schema = "create table notes (id int primary key, n int, m int);
        create index on notes (m);
        alter table notes enable row level security;
        insert into notes select g, g, g from generate_series(1, 600) g";
    cluster.client(1).run_sql(schema).await.unwrap().ok().unwrap();
    cluster.client(2).run_sql("select n from notes where m = 1").await.unwrap().ok().unwrap();
    for id in cluster.ids() {
        let query = format!("select id from notes where n = {id}");
        cluster.client(id).run_sql(&query).await.unwrap().ok().unwrap();
    }
    let report = get(&cluster.client(3), "/admin/advisors?unused_hours=0").await.unwrap();
    let fixes: Vec<_> = report["items"].as_array().unwrap().iter().map(|it| &it["sql"]).collect();
    assert_eq!(json!(fixes), json!(["create index on public.notes (n);"]), "{report}");
}

/// Sends `SECRET` in every place of every route.
async fn send_everywhere(client: &TestClient, described: &Value) {
    let body = json!({
        "id": SECRET, "text": SECRET, "email": format!("{SECRET}@example.com"), "password": SECRET,
        "refresh_token": SECRET, "token": SECRET, "filter": {"text": SECRET}, "update": {"$set": {"text": SECRET}},
    });
    for (path, operations) in described["paths"].as_object().unwrap() {
        // Documents are where clients' values are; elsewhere a real name might change too much.
        let collection = if path.starts_with("/admin") { SECRET } else { "notes" };
        let parts = path.split('/').map(|part| match part {
            "{collection}" | "{table}" => collection,
            part if part.starts_with('{') => SECRET,
            part => part,
        });
        let filled = parts.collect::<Vec<_>>().join("/");
        for method in operations.as_object().unwrap().keys() {
            let Ok(method) = method.to_uppercase().parse::<Method>() else { continue };
            for query in ["", "filter", "text", "cursor"] {
                let request = client.request(method.clone(), &filled);
                let request = match query {
                    "" => request.json(&body),
                    // Some of them are compared with numbers, others are unknown.
                    name => request.query(&[(name, SECRET), ("token", SECRET)]),
                };
                let request = request.header("x-upsert", SECRET).header("cookie", SECRET);
                // Some answers go on for ever.
                let _ = request.timeout(Duration::from_millis(500)).send().await;
            }
        }
    }
}

fn files_below(folder: &Path, found: &mut Vec<Vec<u8>>) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files_below(&path, found)?;
        } else {
            found.push(std::fs::read(path)?);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_and_metrics_hold_nothing_that_clients_sent() {
    let cluster = cluster().await;
    let client = cluster.client(1);
    let schema = json!({"properties": {"text": {"type": "string", "maxLength": 3}}});
    let notes = json!({"name": "notes", "schema": schema});
    client.post("/admin/collections", &notes).await.unwrap().ok().unwrap();
    let described = get(&client, "/openapi.json").await.unwrap();
    send_everywhere(&client, &described).await;
    send_everywhere(&client.with_token(Some(SECRET)), &described).await;
    let long = client.put("/api/notes/a", &json!({"text": SECRET})).await.unwrap();
    long.expect_status(422).unwrap();
    let last = client.get("/api/notes/last").await.unwrap();
    let id = last.header("x-request-id").unwrap().to_owned();
    let is_written = || async {
        let found = get(&client, &format!("/admin/logs?request_id={id}")).await?;
        ensure!(found["items"][0]["fields"]["collection"] == "notes", "{found}");
        Ok(())
    };
    cluster.wait_until(SOON, "the last record", is_written).await.unwrap();
    let violated = get(&client, "/admin/logs?text=maxLength").await.unwrap();
    assert_eq!(violated["items"][0]["fields"]["mistakes"], "/text maxLength", "{violated}");
    for node in cluster.nodes() {
        for kind in ["records", "metrics"] {
            let mut files = Vec::new();
            // A running node rotates these files.
            let read_files = || files_below(&node.data_dir().join(kind), &mut files);
            cluster.run_while_paused([node.id()], read_files).unwrap();
            assert!(files.iter().any(|file| !file.is_empty()), "{kind} has files");
            for file in files {
                let text = String::from_utf8_lossy(&file);
                let line = text.lines().find(|line| line.contains(SECRET));
                assert_eq!(line, None, "{kind} of node {}", node.id());
            }
        }
    }
}
