//! `aerodb dev --from` and `aerodb migration up --rehearse`.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, Options, S3Server, SERVICE_KEY, TestClient, skip_test, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader, copy_bidirectional};
use tokio::net::TcpStream;
use tokio::process::Child;

use crate::backups::{aerodb, check};
use crate::mock_http::start_server;

const SOON: Duration = Duration::from_secs(30);
const STORE: &str = "/admin/storage/stores/archive";
const REMOTE_FILE: &str = "/storage/v1/object/remote/a.txt";
const SIGN_IN: &str = "/auth/v1/token?grant_type=password";

/// A running `aerodb dev --from`.
struct TestFork {
    process: Child,
    client: TestClient,
    /// Its `TMPDIR`.
    scratch: TempDir,
}

impl TestFork {
    async fn start(cluster: &Cluster, source: &str) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let mut command = aerodb(cluster, &["dev", "--from", source, "--http-port=0", "-ojson"]);
        command.env("TMPDIR", scratch.path()).stdout(Stdio::piped());
        let (mut process, mut line) = (command.spawn().unwrap(), String::new());
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).await.unwrap();
        let printed: Value = serde_json::from_str(&line).unwrap();
        let (url, key) = (printed["url"].as_str().unwrap(), printed["service_key"].as_str());
        Self { process, client: TestClient::new(url, key).unwrap(), scratch }
    }

    async fn stop(mut self) {
        let id = self.process.id().unwrap().to_string();
        tokio::process::Command::new("sh").args(["-c", "kill $0", &id]).status().await.unwrap();
        assert!(self.process.wait().await.unwrap().success());
        assert_empty(self.scratch.path());
        assert!(self.client.get("/cluster").await.is_err(), "the node still runs");
    }
}

fn assert_empty(directory: &Path) {
    assert_eq!(fs::read_dir(directory).unwrap().count(), 0, "a fork was left behind");
}

async fn send(client: &TestClient, method: Method, path: &str, body: Value) -> Value {
    client.request(method, path).json(&body).send().await.unwrap().ok().unwrap().body
}

async fn upload(client: &TestClient, path: &str) -> u16 {
    let request = client.request(Method::POST, path).bytes("text/plain", "content");
    request.send().await.unwrap().status.as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fork_has_the_data_but_not_the_credentials() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (source, url) = (cluster.client(1), cluster.node(1).url());
    cluster.define_sql("create table notes (id int primary key)").await.unwrap();
    cluster.define_sql("insert into notes values (1)").await.unwrap();
    let mut account = json!({ "email": "ann@example.com", "password": "correct horse 9" });
    let session = send(&source, Method::POST, "/auth/v1/signup", account.clone()).await;
    let scoped = json!({ "name": "all", "kind": "scoped" });
    let scoped = send(&source, Method::POST, "/admin/api-keys", scoped).await;
    send(&source, Method::POST, "/storage/v1/bucket", json!({ "id": "local" })).await;
    assert_eq!(upload(&source, "/storage/v1/object/local/a.txt").await, 200);
    let code = "Deno.serve(() => Response.json([Deno.env.get('SECRET') ?? null]))";
    let deploy = source.request(Method::PUT, "/admin/functions/show");
    let deploy = deploy.bytes("text/javascript", code).timeout(Duration::from_secs(400));
    deploy.send().await.unwrap().ok().unwrap();
    let variables = json!({ "env": { "SECRET": "hush" } });
    send(&source, Method::PATCH, "/admin/functions/show", variables).await;
    let settings = json!({
        "providers": { "github": { "client_id": "app", "client_secret": "hush" } },
        "hooks": { "send_sms": { "uri": "https://hush.invalid/", "secret": "v1,whsec_aHVzaGh1c2hodXNoaHVzaGh1c2hodXNoaHVzaA==" } },
    });
    send(&source, Method::PATCH, "/admin/settings/auth", settings).await;
    let triggers = json!([{ "kind": "database", "collection": "notes" }]);
    let webhook = json!({ "url": "https://hush.invalid/", "triggers": triggers });
    send(&source, Method::PUT, "/admin/webhooks/orders", webhook).await;

    let mut denied = aerodb(&cluster, &["dev", "--from", &url, "--http-port=0"]);
    let denied =
        denied.env("AERODB_TOKEN", scoped["key"].as_str().unwrap()).output().await.unwrap();
    assert!(String::from_utf8_lossy(&denied.stderr).contains("cannot copy"), "{denied:?}");

    let fork = TestFork::start(&cluster, &url).await;
    let copy = &fork.client;
    assert_eq!(copy.get("/rest/v1/notes?select=id").await.unwrap().body, json!([{ "id": 1 }]));
    assert_eq!(copy.get("/storage/v1/object/local/a.txt").await.unwrap().body, "content");
    assert_eq!(copy.get("/functions/v1/show").await.unwrap().body, json!([null]));
    for path in ["/admin/settings/auth", "/admin/webhooks"] {
        let shown = copy.get(path).await.unwrap().ok().unwrap().body.to_string();
        assert!(!shown.contains("hush"), "{shown}");
    }
    for token in [Some(SERVICE_KEY), scoped["key"].as_str(), session["access_token"].as_str()] {
        copy.with_token(token).get("/api/notes").await.unwrap().expect_status(401).unwrap();
    }
    let jwks = "/auth/v1/.well-known/jwks.json";
    let signing_key = source.get(jwks).await.unwrap().body["keys"][0]["kid"].to_string();
    assert!(!copy.get(jwks).await.unwrap().ok().unwrap().body.to_string().contains(&signing_key));
    copy.with_token(None).post(SIGN_IN, &account).await.unwrap().expect_status(400).unwrap();
    account["password"] = "only on the fork 9".into();
    let user = format!("/auth/v1/admin/users/{}", session["user"]["id"].as_str().unwrap());
    send(copy, Method::PUT, &user, json!({ "password": account["password"] })).await;
    send(&copy.with_token(None), Method::POST, SIGN_IN, account).await;
    copy.get("/admin/backups/stream").await.unwrap().expect_status(403).unwrap();
    fork.stop().await;

    assert_eq!(source.get("/admin/backups").await.unwrap().body["last"], Value::Null);
    let audited = || async {
        let entries = source.get("/admin/audit?action=backup_downloaded").await?.ok()?.body;
        ensure!(entries.to_string().contains(r#""purpose":"fork""#), "{entries}");
        Ok(())
    };
    wait_until(SOON, "the audit entry", audited).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fork_sends_nothing_out_even_if_it_is_released() {
    let Some(s3) = S3Server::start(&["acme"]).await.unwrap() else {
        return skip_test("moto is not installed for AERODB_PYTHON");
    };
    // Every external service is behind this address, which counts its connections.
    let (connections, target) =
        (Arc::new(AtomicUsize::new(0)), s3.endpoint().replace("http://", ""));
    let counted = connections.clone();
    let outside = start_server(move |mut connection| {
        counted.fetch_add(1, Ordering::SeqCst);
        let target = target.clone();
        async move {
            copy_bidirectional(&mut connection, &mut TcpStream::connect(target).await?).await?;
            Ok(())
        }
    })
    .await;
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.define_sql("select 1").await.unwrap();
    let source = cluster.client(1);
    let store = json!({
        "type": "s3", "bucket": "acme", "endpoint": outside,
        "access_key_id": "a", "secret_access_key": "s",
    });
    send(&source, Method::PUT, STORE, store.clone()).await;
    let bucket = json!({ "id": "remote", "store": "archive" });
    send(&source, Method::POST, "/storage/v1/bucket", bucket).await;
    assert_eq!(upload(&source, REMOTE_FILE).await, 200);
    let backup = cluster.folder().join("source.aero").display().to_string();
    check(&cluster, &["backup", "create", &backup], 0, &[]).await;
    cluster.node(1).kill().unwrap();
    let before = connections.load(Ordering::SeqCst);
    assert!(before > 0, "the source bypassed the counter");

    let fork = TestFork::start(&cluster, &backup).await;
    let copy = &fork.client;
    copy.request(Method::POST, "/cluster/release").send().await.unwrap().ok().unwrap();
    assert_eq!(copy.get(REMOTE_FILE).await.unwrap().body["code"], "store_unavailable");
    assert_ne!(upload(copy, "/storage/v1/object/remote/b.txt").await, 200);
    copy.delete(REMOTE_FILE).await.unwrap().ok().unwrap();
    // A backup to a directory would need no connection.
    let directory = cluster.folder().join("scheduled");
    let schedule = json!({ "target": { "type": "folder", "path": directory } });
    let scheduled = copy.put("/admin/backups/schedule", &schedule).await.unwrap();
    assert!(scheduled.status == 403 && !directory.exists(), "{scheduled}");
    // Neither of these senders checks addresses itself, so only the isolation stops them.
    let mut settings = store;
    settings["bucket"] = "other".into();
    let added = copy.request(Method::PUT, STORE).json(&settings).timeout(SOON * 2).send();
    let added = added.await.unwrap().expect_status(400).unwrap();
    assert!(added.body.to_string().contains("unreachable"), "{added}");
    let smtp = json!({ "smtp_url": outside.replace("http", "smtp") });
    send(copy, Method::PATCH, "/admin/settings/auth", smtp).await;
    let email = json!({ "to": "ann@example.com" });
    let sent = copy.post("/admin/mails", &email).await.unwrap();
    assert!(sent.body.to_string().contains("unreachable"), "{sent}");
    fork.stop().await;

    assert_eq!(connections.load(Ordering::SeqCst), before);
    cluster.node(1).start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    assert_eq!(source.get(REMOTE_FILE).await.unwrap().body, "content");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rehearsal_reports_rows_and_failures_and_changes_nothing() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let script = "create table items (id int primary key, size int);
        create table old (id int primary key)";
    cluster.define_sql(script).await.unwrap();
    cluster.define_sql("insert into items select n, n from generate_series(1, 9) n").await.unwrap();
    let (files, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let args = ["migration", "up", "--rehearse", "-ojson", "--dir", files.path().to_str().unwrap()];
    let rehearse = async |name: &str, sql: &str| {
        fs::write(files.path().join(name), sql).unwrap();
        let output = aerodb(&cluster, &args).env("TMPDIR", scratch.path()).output().await.unwrap();
        assert_empty(scratch.path());
        output
    };

    let sql = "update items set size = 0 where id <= 3; delete from items where id = 9;
        create table sizes (id int primary key); insert into sizes values (1), (2); drop table old;";
    let output = rehearse("1_reshape.sql", sql).await;
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let expected = json!([
        { "table": "items", "state": "kept", "inserted": 0, "updated": 3, "deleted": 1 },
        { "table": "old", "state": "dropped", "inserted": 0, "updated": 0, "deleted": 0 },
        { "table": "sizes", "state": "created", "inserted": 2, "updated": 0, "deleted": 0 },
    ]);
    assert_eq!((&report["rehearsed"], &report["tables"]), (&json!(["1"]), &expected));

    // Only the rows reveal that this file fails.
    let output = rehearse("2_unique.sql", "alter table items add unique (size);").await;
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && message.contains("migration 2 failed"), "{message}");
    assert!(!message.contains("migration revert"), "{message}");

    let source = cluster.client(1);
    assert_eq!(source.get("/admin/sql/migrations").await.unwrap().body["applied"], json!([]));
    let rows = source.get("/rest/v1/items?size=gt.0").await.unwrap().body;
    assert_eq!(rows.as_array().unwrap().len(), 9);
}
