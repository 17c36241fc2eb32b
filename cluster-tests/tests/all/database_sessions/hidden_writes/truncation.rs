//! Tests `TRUNCATE`, which deletes rows in log entries that stay hidden until the commit (hidden
//! batches, see the parent module).

use anyhow::{Context, Result, ensure};
use cluster_tests::SERVICE_KEY;
use futures::SinkExt;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;

use super::super::messages::receive_event;
use super::readers::{VisibleChanges, check_readers};
use super::{OK, SOON, SpillFixture, TOTALS, expect};

#[tokio::test]
async fn a_truncation_is_hidden_until_it_commits() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let owner = fixture.begin_with(&["truncate items cascade"]).await?;
    expect(&owner, "select count(*) from items", "0").await?;
    check_readers(&fixture, VisibleChanges::None).await?;
    expect(&owner, "rollback", OK).await?;
    // This waits until the batches are reverted.
    expect(&owner, "insert into items values (31); delete from items where id = 31", OK).await?;
    check_readers(&fixture, VisibleChanges::None).await?;

    let before = fixture.read_revision().await?;
    fixture.spill(&owner, "truncate items cascade").await?;
    let events = fixture.read_feed(before).await?;
    ensure!(events.len() == 30, "{events:?}");
    expect(&owner, "insert into items values (1, 2, 7, 'apple')", OK).await?;
    expect(&owner, TOTALS, "1,7").await?;
    let search =
        "select count(*) from items where to_tsvector('english', body) @@ to_tsquery('apple')";
    expect(&owner, search, "1").await?;
    Ok(())
}

#[tokio::test]
async fn realtime_and_offline_sync_get_each_truncated_row() -> Result<()> {
    const PULL: &str = "/offline/v1/items/pull";
    let fixture = SpillFixture::start(1).await?;
    fixture.cluster.define_sql("alter publication supabase_realtime add table items").await?;
    let client = fixture.connect_http().await?;
    let host = client.url().trim_start_matches("http://");
    let url = format!("ws://{host}/realtime/v1/websocket?vsn=1.0.0&apikey={SERVICE_KEY}");
    let (mut socket, _) = client_async(url, TcpStream::connect(host).await?).await?;
    let changes = json!([{ "event": "*", "schema": "public", "table": "items" }]);
    let join = json!({
        "topic": "realtime:app", "event": "phx_join", "ref": "1", "join_ref": "1",
        "payload": { "config": { "postgres_changes": changes } },
    });
    socket.send(Message::text(join.to_string())).await?;
    assert_eq!(receive_event(&mut socket, "system").await?["status"], "ok");
    let copy = client.post(PULL, &json!({})).await?.ok()?.body;
    let documents = copy["documents"].as_array().context("no documents")?;
    assert_eq!(documents.len(), 30);
    let ids: Value = documents.iter().map(|document| document["id"].clone()).collect();

    let owner = fixture.begin_with(&["truncate items cascade"]).await?;
    expect(&owner, "rollback", OK).await?;
    fixture.spill(&owner, "begin; truncate items cascade").await?;
    let position = json!({ "since": copy["revision"], "access": copy["access"] });
    let inside = client.post(PULL, &position).await?.ok()?.body;
    ensure!(inside["removed"] == json!([]) && inside["compare"] == false, "{inside}");
    expect(&owner, "commit", OK).await?;
    for earlier in [&copy, &inside] {
        let position = json!({ "since": earlier["revision"], "access": earlier["access"] });
        let pulled = client.post(PULL, &position).await?.ok()?.body;
        assert_eq!(pulled["removed"], ids, "{pulled}");
    }

    // This insert ends the loop below. Its event arrives after all deletions, including any that
    // the rolled-back `TRUNCATE` might have leaked.
    expect(&owner, "insert into items values (31)", OK).await?;
    let mut deleted = Vec::new();
    loop {
        let change = receive_event(&mut socket, "postgres_changes").await?["data"].clone();
        if change["type"] != "DELETE" {
            break;
        }
        deleted.push(change["old_record"]["id"].as_u64().with_context(|| change.to_string())?);
    }
    deleted.sort_unstable();
    assert_eq!(deleted, (1..=30).collect::<Vec<u64>>());
    Ok(())
}

#[tokio::test]
async fn an_online_truncation_waits_for_a_writer_without_deleting_rows() -> Result<()> {
    const PATH: &str = "/admin/sql/migrations";
    let fixture = SpillFixture::start(1).await?;
    let client = fixture.connect_http().await?;
    let writer = fixture.connect().await?;
    expect(&writer, "insert into notes values (1)", OK).await?;
    let sql = "-- aerodb:no-transaction\ntruncate notes";
    let file = json!({ "version": "1", "name": "clear", "sql": sql });
    let start = json!({ "action": "start", "file": file, "snapshot": "before" });
    client.post(PATH, &start).await?.ok()?;

    expect(&writer, "begin; insert into notes values (2)", OK).await?;
    let advance = json!({ "action": "advance", "version": "1" });
    let status = client.post(PATH, &advance).await?.ok()?.body;
    ensure!(status["current"]["phase"] == "running", "{status}");
    expect(&writer, "select count(*) from notes", "2").await?;
    expect(&writer, "commit", OK).await?;
    let has_finished = || async {
        let status = client.post(PATH, &advance).await?.ok()?.body;
        ensure!(status["current"]["phase"] != "running", "{status}");
        Ok(())
    };
    fixture.cluster.wait_until(SOON, "the end of the migration", has_finished).await?;
    expect(&writer, "select count(*) from notes", "0").await
}

#[tokio::test]
async fn a_file_that_waits_too_long_for_a_lock_fails_without_steps() -> Result<()> {
    let fixture = SpillFixture::start_empty(1, &["--limit=request_ms_max=2000"]).await?;
    let writer = fixture.connect().await?;
    expect(&writer, "create table notes (id int primary key)", OK).await?;
    expect(&writer, "insert into notes values (1)", OK).await?;
    expect(&writer, "begin; insert into notes values (2)", OK).await?;
    let file = json!({ "version": "1", "name": "clear", "sql": "truncate notes" });
    let start = json!({ "action": "start", "file": file, "snapshot": "before" });
    let client = fixture.connect_http().await?;
    let refusal = client.post("/admin/sql/migrations", &start).await?;
    ensure!(refusal.body["sql"]["sqlstate"] == "55P03", "{refusal}");
    ensure!(refusal.body["detail"].to_string().contains("aerodb:no-transaction"), "{refusal}");
    expect(&writer, "commit", OK).await?;
    expect(&writer, "select id from notes order by id", "1 2").await?;
    let status = client.post("/admin/sql/migrations", &start).await?.ok()?.body;
    ensure!(status["current"].is_null() && status["applied"][0]["version"] == "1", "{status}");
    expect(&writer, "select count(*) from notes", "0").await
}
