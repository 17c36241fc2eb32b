//! Tests the queues of a large transaction that overflow to temporary files: pending triggers,
//! foreign key actions, deferred checks, outgoing messages and results.

use anyhow::{Context, Result, ensure};
use futures::TryStreamExt;
use tokio::io::AsyncWriteExt;

use super::super::messages::listen;
use super::{OK, SOON, SpillFixture, expect};
use crate::mock_http::{read_request, start_server};

const FOREIGN_KEY_VIOLATION: &str = "23503";

#[tokio::test]
async fn queued_triggers_keep_their_order_across_savepoints_and_definitions() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let client = fixture.connect().await?;
    let schema = "
        create table fired (turn serial primary key, id int);
        create function record_row() returns trigger language plpgsql
          as $$ begin insert into fired (id) values (new.id); return null; end $$;
        create constraint trigger record_row after insert on notes deferrable initially deferred
          for each row execute function record_row()";
    for script in [
        schema,
        "begin; insert into notes select generate_series(1, 50); savepoint s",
        "insert into notes select generate_series(501, 600); rollback to s",
        "insert into notes select generate_series(51, 100); create table other (id int)",
        "set constraints all immediate; insert into notes select generate_series(101, 150)",
        "set constraints all deferred; insert into notes select generate_series(151, 200)",
        "commit",
    ] {
        expect(&client, script, OK).await?;
    }
    let in_order = "select count(*), count(*) filter (where id = nth)
        from (select id, row_number() over (order by turn) as nth from fired) numbered";
    expect(&client, in_order, "200,200").await
}

#[tokio::test]
async fn queued_keys_are_checked_and_cascade() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let client = fixture.connect().await?;
    let schema = "create table tree (id int primary key,
        parent int references tree on delete cascade deferrable initially deferred,
        code int references items (code) on delete set null)";
    expect(&client, schema, OK).await?;
    // Each child precedes its parent, and the root 0 has 99 children.
    let load = "insert into tree select n, case when n < 100 then 0 else n - 99 end, 1
        from generate_series(198, 1, -1) n";
    let incomplete = fixture.begin_with(&[load]).await?;
    expect(&incomplete, "insert into tree values (0); delete from tree where id = 7", OK).await?;
    let orphan_first = "insert into tree select n, n - 1 from generate_series(300, 340) n";
    expect(&incomplete, orphan_first, OK).await?;
    expect(&incomplete, "commit", FOREIGN_KEY_VIOLATION).await?;

    let client = fixture.begin_with(&[load]).await?;
    expect(&client, "insert into tree values (0); commit", OK).await?;
    let counts = "select count(*), count(code) from tree";
    expect(&client, counts, "199,198").await?;
    expect(&client, "begin; delete from items", OK).await?;
    expect(&client, counts, "199,0").await?;
    expect(&client, "delete from tree where id = 0; commit", OK).await?;
    expect(&client, counts, "0,0").await
}

#[tokio::test]
async fn copy_to_after_a_write_exceeds_one_response() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let client = fixture.begin_with(&["insert into notes select generate_series(1, 200)"]).await?;
    let copy = "copy (select id, repeat('x', 100000) from notes order by id) to stdout";
    let lines: Vec<_> = client.copy_out(copy).await?.try_collect().await?;
    ensure!(lines.len() == 200, "{} lines", lines.len());
    for (id, line) in (1..).zip(&lines) {
        let expected = format!("{id}\t{}\n", "x".repeat(100_000));
        ensure!(line == expected.as_bytes(), "line {id} differs");
    }
    // The result and the parameters share a temporary file, which must be reusable now.
    ensure!(client.execute("delete from notes where id > $1", &[&50_i32]).await? == 150);
    expect(&client, "commit; select count(*) from notes", "50").await
}

#[tokio::test]
async fn notifications_arrive_in_order_after_a_commit_in_batches() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let (_listener, mut payloads) = listen(&fixture.login.url(fixture.cluster.node(1))).await?;
    let client = fixture.connect().await?;
    // Together these exceed the 12 MiB that fit into the commit's log entry, so they spill.
    let send = "select pg_notify('jobs', rpad(n::text, 7900)) from generate_series(1, 1600) n";
    let undone = "savepoint s; select pg_notify('jobs', repeat('x', 7900)); rollback to s";
    for script in ["begin; insert into notes values (1)", undone, send] {
        client.batch_execute(script).await?;
    }
    fixture.spill(&client, "commit").await?;
    for number in 1..=1600 {
        let payload = tokio::time::timeout(SOON, payloads.recv()).await?.unwrap_or_default();
        ensure!(payload.trim_end().parse::<u32>() == Ok(number), "notification {number} differs");
    }
    Ok(())
}

#[tokio::test]
async fn requests_are_delivered_only_after_a_commit_in_batches() -> Result<()> {
    let fixture = SpillFixture::start_empty(1, &["--private-networks=127.0.0.1/32"]).await?;
    let (sender, mut numbers) = tokio::sync::mpsc::unbounded_channel::<u64>();
    let url = start_server(move |mut connection| {
        let sender = sender.clone();
        async move {
            let (_, body) = read_request(&mut connection).await?;
            let body: serde_json::Value = serde_json::from_slice(&body)?;
            sender.send(body["number"].as_u64().context("no number")?)?;
            Ok(connection.write_all(b"HTTP/1.1 204 OK\r\nconnection: close\r\n\r\n").await?)
        }
    })
    .await;
    // Sixty of these exceed the 12 MiB that fit into the commit's log entry, so they spill.
    let send = |first: u64, last: u64| {
        format!(
            "select net.http_post('{url}',
               jsonb_build_object('number', n, 'padding', repeat('x', 220000)),
               timeout_milliseconds := 30000)
             from generate_series({first}, {last}) n"
        )
    };
    let client = fixture.connect().await?;
    let undone = format!("begin; savepoint s; {}; rollback to s", send(99, 99));
    client.batch_execute(&undone).await?;
    client.batch_execute(&send(1, 60)).await?;
    ensure!(numbers.try_recv().is_err(), "a request was sent before the commit");
    fixture.spill(&client, "commit").await?;
    let mut received = Vec::new();
    while received.len() < 60 {
        received.push(tokio::time::timeout(SOON, numbers.recv()).await?.context("no receiver")?);
    }
    received.sort_unstable();
    ensure!(received.iter().copied().eq(1..=60), "received {received:?}");
    Ok(())
}
