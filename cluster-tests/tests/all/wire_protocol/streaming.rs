//! Rows leave while their query runs, and a client can read them at its own pace.

use std::pin::pin;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Exposition};
use futures::TryStreamExt;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
use tokio_postgres::{Client, NoTls};

use super::messages::{build_message, open_raw, read_responses};
use super::{SOON, read_sqlstate, start_cluster};

/// Its result is too large to ever be computed.
const ENDLESS: &str = "select a, repeat('x', 1000)
    from generate_series(1, 9000) a, generate_series(1, 9000) b, generate_series(1, 9000) c";
const SPOOL_BYTES: &str = "aerodb_postgres_spool_bytes";
pub(super) const MEMORY_BYTES: &str = "aerodb_postgres_memory_bytes";

pub(super) async fn read_gauge(cluster: &Cluster, name: &str) -> Result<f64> {
    let response = cluster.client(1).get("/metrics").await?.ok()?;
    let metrics = Exposition::parse(response.body.as_str().context("no metrics")?)?;
    Ok(metrics.all(name).iter().map(|(_, value)| *value).sum())
}

pub(super) async fn wait_for_release(cluster: &Cluster) -> Result<()> {
    let is_released = || async {
        ensure!(read_gauge(cluster, SPOOL_BYTES).await? == 0.0);
        ensure!(read_gauge(cluster, MEMORY_BYTES).await? < 100_000.0);
        Ok(())
    };
    cluster.wait_until(SOON, "the results to be released", is_released).await
}

/// The first column of the rows that `statement` returns.
async fn read_numbers(client: &Client, statement: &str) -> Result<Vec<i32>> {
    let rows = timeout(SOON, client.query(statement, &[])).await??;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

#[tokio::test]
async fn a_query_waits_for_a_client_that_stops_reading() -> Result<()> {
    const ROWS: usize = 5_000;
    let (cluster, login) = start_cluster(1).await?;
    let node = cluster.node(1);
    let mut resuming = open_raw(&login, node).await?;
    let mut leaving = open_raw(&login, node).await?;
    let finite = format!("select repeat('x', 10000) from generate_series(1, {ROWS})");
    let copy = format!("copy ({ENDLESS}) to stdout");
    for (stream, query) in [(&mut resuming, finite), (&mut leaving, copy)] {
        stream.write_all(&build_message(b'Q', format!("{query}\0").as_bytes())).await?;
        timeout(SOON, stream.peek(&mut [0])).await??;
    }
    login.connect(node).await?.batch_execute("select 1").await?;
    assert_eq!(read_responses(&mut resuming).await?.concat(), format!("T{}CZ", "D".repeat(ROWS)));
    assert_eq!(read_gauge(&cluster, SPOOL_BYTES).await?, 0.0);
    ensure!(read_gauge(&cluster, MEMORY_BYTES).await? < 3_000_000.0);
    drop(leaving);
    wait_for_release(&cluster).await
}

#[tokio::test]
async fn cursors_keep_their_snapshot_and_compute_rows_on_demand() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let mut client = login.connect(cluster.node(1)).await?;
    let fill = "create table items (id int primary key);
        insert into items select generate_series(1, 3000)";
    client.batch_execute(fill).await?;
    let transaction = client.transaction().await?;
    let portal = transaction.bind(ENDLESS, &[]).await?;
    assert_eq!(timeout(SOON, transaction.query_portal(&portal, 2_000)).await??.len(), 2_000);
    let declare = "declare padded cursor for select id, repeat('x', 2000) from items order by id";
    transaction.batch_execute(declare).await?;
    assert_eq!(read_numbers(transaction.client(), "fetch 2 from padded").await?, [1, 2]);

    transaction.batch_execute("delete from items; move 998 in padded").await?;
    let rest = read_numbers(transaction.client(), "fetch all from padded").await?;
    assert_eq!(rest, (1_001..=3_000).collect::<Vec<_>>());
    assert_eq!(timeout(SOON, transaction.query_portal(&portal, 2_000)).await??.len(), 2_000);
    transaction.commit().await?;
    wait_for_release(&cluster).await
}

#[tokio::test]
async fn open_cursors_do_not_take_the_threads_of_other_reads() -> Result<()> {
    const CURSORS: usize = 40;
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    client.batch_execute("begin").await?;
    for number in 0..CURSORS {
        let query = "select g, repeat('x', 10000) from generate_series(1, 300) g";
        let declare = format!("declare c{number} cursor for {query}");
        timeout(SOON, client.batch_execute(&declare)).await??;
    }
    // One login can park 32 queries. The others have written their remaining rows to files.
    let is_spooled = || async {
        ensure!(read_gauge(&cluster, SPOOL_BYTES).await? > 0.0);
        Ok(())
    };
    cluster.wait_until(SOON, "a temporary file", is_spooled).await?;
    for number in 0..CURSORS {
        let rows = read_numbers(&client, &format!("fetch all from c{number}")).await?;
        assert_eq!(rows, (1..=300).collect::<Vec<_>>());
    }
    client.batch_execute("commit").await?;
    wait_for_release(&cluster).await
}

#[tokio::test]
async fn an_error_can_follow_rows_and_fails_their_transaction() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let node = cluster.node(1);
    let mut stream = open_raw(&login, node).await?;
    let failing = "set app.mark = 'kept';
        select repeat('x', 1000), 1 / (500 - g) from generate_series(1, 500) g\0";
    stream.write_all(&build_message(b'Q', failing.as_bytes())).await?;
    let responses = read_responses(&mut stream).await?.concat();
    ensure!(responses.starts_with("CTDDD") && responses.ends_with("DDD22012Z"), "{responses}");
    let check = "select where current_setting('app.mark', true) = 'kept'\0";
    stream.write_all(&build_message(b'Q', check.as_bytes())).await?;
    assert_eq!(read_responses(&mut stream).await?.concat(), "TCZ");
    Ok(())
}

#[tokio::test]
async fn a_streaming_query_stops_when_it_is_cancelled_or_times_out() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    for times_out in [false, true] {
        let mut rows = pin!(client.simple_query_raw(ENDLESS).await?);
        if !times_out {
            rows.try_next().await?;
            client.cancel_token().cancel_query(NoTls).await?;
        }
        let read_all = rows.try_for_each(async |_| Ok(()));
        assert_eq!(read_sqlstate(timeout(SOON, read_all).await?), "57014");
        client.batch_execute("set statement_timeout = 1000").await?;
    }
    wait_for_release(&cluster).await
}

#[tokio::test]
async fn a_cursor_computes_ahead_only_within_the_statement_timeout() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    // No row follows the first hundred, but the query continues to scan.
    let query = format!(
        "select g, repeat('x', 1000) from generate_series(1, 100) g
        union all {ENDLESS} where a + b + c < 0"
    );
    let declare = format!("begin; set statement_timeout = 3000; declare c cursor for {query}");
    client.batch_execute(&declare).await?;
    client.batch_execute("set statement_timeout = 0").await?;
    assert_eq!(
        read_sqlstate(timeout(SOON, client.batch_execute("fetch all from c")).await?),
        "57014"
    );
    Ok(())
}
