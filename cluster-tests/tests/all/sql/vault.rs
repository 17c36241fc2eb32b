//! Vault's plaintext never reaches a disk, and its secrets survive failovers and restores.

use std::path::Path;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestAnswer, TestClient};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::{NO_TRANSACTION, SOON, TestAccount, expect_rows};
use crate::backup_target::restore;
use crate::backups::check;
use crate::mock_http::{read_request, start_server};

/// These have no repetitions, so they stay readable in a block that LZ4 has compressed.
const SECRET: &str = "q7zk2xv9jw4hb8mf3yc6gp5n";
const KEY: &str = "Zr8Kq3Vx6Jm1Wt9Hb4Yc7Fn2Gd5Lp0Ts";
/// Stored in a table, to show that the search finds what is there.
const CONTROL: &str = "u3wj8qx5zb2kv7hy4mg9cf6d";

const READ: &str = "select decrypted_secret from vault.decrypted_secrets where name = 'door'";
const STORE: &str = "select vault.create_secret('another')";
const MIGRATIONS: &str = "/admin/sql/migrations";
const SCHEMA: &str = "
    create table calls (id serial primary key, note text);
    create table hooks (url text primary key);
    create function token() returns text language sql security definer as $$
      select decrypted_secret from vault.decrypted_secrets where name = 'door' $$;
    create function keep(value text) returns uuid language sql as $$
      select vault.create_secret(value) $$;
    create function reveal() returns text language plpgsql as $$ begin
      insert into calls default values; raise notice '%', token(); return token(); end $$;
    create function announce() returns trigger language plpgsql as $$ begin
      perform net.http_post(new.url || '/' || token(), jsonb_build_object('token', token()),
        headers := jsonb_build_object('authorization', token()));
      perform realtime.send(jsonb_build_object('token', token()), 'event', 'topic');
      return new; end $$;
    create trigger announce after insert on hooks for each row execute function announce();";

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

fn search_files(path: &Path, text: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    if path.is_dir() {
        for entry in path.read_dir()? {
            found.extend(search_files(&entry?.path(), text)?);
        }
    } else if contains(&std::fs::read(path)?, text) {
        found.push(path.display().to_string());
    }
    Ok(found)
}

fn expect_key_error(response: &TestAnswer, words: &str) -> Result<()> {
    let body = response.body.to_string();
    ensure!(body.contains("55000") && body.contains(words), "expected {words:?}: {response}");
    Ok(())
}

async fn restart_with_key(cluster: &Cluster, id: u64, key: &str) -> Result<()> {
    std::fs::write(cluster.node(id).data_dir().join("vault-key"), key)?;
    cluster.node(id).restart()?;
    cluster.wait_ready(SOON).await
}

/// The definition after the data statement makes the file run in steps.
async fn start_migration(
    client: &TestClient,
    version: &str,
    statement: &str,
) -> Result<TestAnswer> {
    let sql =
        format!("{statement}; create table t{version} (id int primary key);\n{NO_TRANSACTION}");
    let file = json!({ "version": version, "name": "test", "sql": sql });
    client.post(MIGRATIONS, &json!({ "action": "start", "file": file, "snapshot": "none" })).await
}

async fn drive_migration(client: &TestClient, action: &str, version: &str) -> Result<TestAnswer> {
    client.post(MIGRATIONS, &json!({ "action": action, "version": version })).await
}

async fn finish_migration(client: &TestClient, version: &str) -> Result<()> {
    while drive_migration(client, "advance", version).await?.ok()?.body["current"]["phase"]
        == "running"
    {}
    drive_migration(client, "finish", version).await?.ok().map(drop)
}

async fn reveal_once(client: &TestClient) -> Result<TestAnswer> {
    let request = client.request(Method::POST, "/rest/v1/rpc/reveal");
    request.header("idempotency-key", "once").json(&json!({})).send().await
}

/// The receiver refuses the request, so its job stays in the list of failures.
async fn send_secret(cluster: &Cluster) -> Result<()> {
    let (client, received) = (cluster.client(2), Arc::new(Mutex::new(String::new())));
    let log = received.clone();
    let url = start_server(move |mut connection| {
        let log = log.clone();
        async move {
            let (head, body) = read_request(&mut connection).await?;
            *log.lock().unwrap() = head + std::str::from_utf8(&body)?;
            Ok(connection.write_all(b"HTTP/1.1 400 No\r\ncontent-length: 0\r\n\r\n").await?)
        }
    })
    .await;
    client.post("/rest/v1/hooks", &json!({ "url": url })).await?.ok()?;
    let has_failed = || async {
        let failures = client.get("/admin/sql/failures").await?;
        ensure!(failures.body["items"][0]["origin"] == "http://127.0.0.1", "{failures}");
        Ok(())
    };
    cluster.wait_until(SOON, "the failed request", has_failed).await?;
    let received = received.lock().unwrap();
    ensure!(received.matches(SECRET).count() == 3, "{received}");
    Ok(())
}

async fn quote_secret_in_errors(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(3);
    client.query_rows("select cron.schedule('job', '1 seconds', 'select token()::int')").await?;
    let runs = "select bool_or(return_message like '%22P02%') from cron.job_run_details";
    cluster
        .wait_until(SOON, "a failed run", || expect_rows(&client, runs, json!([[true]])))
        .await?;
    client.query_rows("select cron.unschedule('job')").await?;
    start_migration(&client, "1", "select token()::int").await?.ok()?;
    let failed = drive_migration(&client, "advance", "1").await?;
    ensure!(failed.body.to_string().contains(SECRET), "the caller gets the message: {failed}");
    drive_migration(&client, "abandon", "1").await?.ok().map(drop)
}

/// The backup has the secret and the unfinished migration 3.
async fn check_restores(cluster: &Cluster, file: &str) -> Result<()> {
    let other = Cluster::start(1, Options::unproxied()).await?;
    let client = other.client(1);
    let expect_refusals = async |words: &str| {
        expect_key_error(&client.run_sql(READ).await?, words)?;
        expect_key_error(&client.run_sql(STORE).await?, words)?;
        expect_key_error(&drive_migration(&client, "advance", "3").await?, "cannot decrypt")?;
        expect_rows(&client, "select max(name) from vault.secrets", json!([["door"]])).await
    };
    restore(cluster, &other, &[file]).await;
    expect_refusals("has no Vault key").await?;
    restart_with_key(&other, 1, &"x".repeat(32)).await?;
    expect_refusals("does not decrypt").await?;
    drive_migration(&client, "abandon", "3").await?.ok()?;
    ensure!(client.get(MIGRATIONS).await?.ok()?.body["current"] == Value::Null);
    restart_with_key(&other, 1, KEY).await?;
    expect_rows(&client, READ, json!([[SECRET]])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_stay_encrypted_through_a_failover_and_restores() -> Result<()> {
    let args = vec!["--private-networks=127.0.0.1/32".to_owned()];
    let env = vec![("AERODB_VAULT_KEY".to_owned(), KEY.to_owned())];
    let cluster = Cluster::start(3, Options { args, env, ..Options::unproxied() }).await?;
    cluster.define_sql(SCHEMA).await?;
    let client = cluster.client(1);
    client
        .query_rows(&format!("select vault.create_secret('{SECRET}', 'door'), '{SECRET}'"))
        .await?;
    client.query_rows(&format!("insert into calls (note) values ('{CONTROL}')")).await?;
    ensure!(reveal_once(&client).await?.ok()?.body == SECRET);
    // This exceeds the limits of an ordinary write, so it becomes a detached run.
    let large = "with added as (insert into calls (note) select 'bulk' from generate_series(1, 12000)) \
                 select token()";
    expect_rows(&client, large, json!([[SECRET]])).await?;
    send_secret(&cluster).await?;
    quote_secret_in_errors(&cluster).await?;
    let block = format!("do $$ begin perform vault.create_secret($s${SECRET}$s$); end $$");
    start_migration(&client, "2", &block).await?.ok()?;
    finish_migration(&client, "2").await?;
    start_migration(&client, "3", &format!("select keep('{SECRET}')")).await?.ok()?;
    let file = cluster.folder().join("vault.aero").display().to_string();
    check(&cluster, &["backup", "create", &file], 0, &[]).await;

    let old = cluster.wait_leader(SOON).await?;
    cluster.node(old.id).kill()?;
    let client = cluster.client(cluster.wait_leader_after(old.term, SOON).await?.id);
    ensure!(reveal_once(&client).await?.ok()?.body == SECRET);
    expect_rows(&client, "select count(*) from calls where note is null", json!([[1]])).await?;
    finish_migration(&client, "3").await?;
    let all = "select decrypted_secret, count(*) from vault.decrypted_secrets group by 1";
    expect_rows(&client, all, json!([[SECRET, 3]])).await?;
    check_restores(&cluster, &file).await?;
    // The file is compressed, so the search needs its restored contents.
    let unpacked = cluster.folder().join("unpacked").display().to_string();
    check(&cluster, &["backup", "restore", &file, "--data-dir", &unpacked], 0, &[]).await;
    ensure!(!search_files(Path::new(&unpacked), CONTROL)?.is_empty());

    for node in cluster.nodes().iter().filter(|node| node.is_running()) {
        node.terminate(SOON).await?;
        for store in ["log", "state"] {
            ensure!(!search_files(&node.data_dir().join(store), CONTROL)?.is_empty(), "{store}");
        }
    }
    for text in [SECRET, KEY] {
        let files = search_files(cluster.folder(), text)?;
        ensure!(files.is_empty(), "{text} was stored: {files:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_refused_until_all_voters_have_the_same_key() -> Result<()> {
    let cluster = Cluster::start(3, Options::unproxied()).await?;
    cluster.define_sql("select 1").await?;
    let client = cluster.client(1);
    expect_key_error(&client.run_sql(STORE).await?, "AERODB_VAULT_KEY")?;
    expect_key_error(&start_migration(&client, "1", STORE).await?, "AERODB_VAULT_KEY")?;
    for (id, key) in [(3, &*"x".repeat(32)), (2, KEY), (1, KEY)] {
        restart_with_key(&cluster, id, key).await?;
    }
    expect_key_error(&client.run_sql(STORE).await?, "have not reported")?;
    restart_with_key(&cluster, 3, KEY).await?;
    cluster.wait_until(SOON, "a stored secret", || client.query_rows(STORE)).await?;
    for role in ["support", "viewer"] {
        let operator = TestAccount::create_operator(&client, role).await?;
        let refused = operator.client.run_sql(READ).await?;
        ensure!(refused.status.is_client_error(), "{refused}");
    }
    Ok(())
}
