//! `COPY FROM` inserts rows while its client still sends them.

use std::io::Cursor;
use std::ops::Range;
use std::pin::Pin;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, DatabaseLogin, Exposition};
use futures::SinkExt;
use serde_json::json;
use tokio::time::timeout;
use tokio_postgres::{Client, CopyInSink, NoTls};

use super::{OK, SOON, expect, start_cluster, wait_for_waiter};

const COPY: &str = "copy parts from stdin";
const TOTALS: &str = "select count(*), sum(id) from parts";
/// The [`TOTALS`] of the IDs `0..1_200`, whose 12 MB need a temporary file.
const ALL_ROWS: &str = "1200,719400";

/// A running `COPY`. Dropping it sends `CopyFail`.
struct PartLoad(Pin<Box<CopyInSink<Cursor<String>>>>);

impl PartLoad {
    async fn start(client: &Client, statement: &str, ids: Range<u32>) -> Result<Self> {
        let mut load = Self(Box::pin(client.copy_in(statement).await?));
        load.send(ids).await?;
        Ok(load)
    }

    /// Sends a row of 10 kB for each ID.
    async fn send(&mut self, ids: Range<u32>) -> Result<()> {
        let note = "x".repeat(10_000);
        for id in ids {
            self.0.send(Cursor::new(format!("{id}\t{note}\n"))).await?;
        }
        Ok(())
    }

    /// Ends the data, and checks the row count or SQLSTATE.
    async fn finish(mut self, expected: &str) -> Result<()> {
        let result = timeout(SOON, self.0.as_mut().finish()).await?;
        let seen = match &result {
            Ok(count) => count.to_string(),
            Err(error) => error.code().map_or("closed", |state| state.code()).to_owned(),
        };
        ensure!(seen == expected, "expected {expected}, saw {result:?}");
        Ok(())
    }
}

/// Starts nodes with the table `parts`, and a client of the last one. Node 1 leads.
async fn start_with_parts(node_count: usize) -> Result<(Cluster, DatabaseLogin, Client)> {
    let (cluster, login) = start_cluster(node_count).await?;
    if node_count > 1 {
        cluster.promote(1, SOON).await?;
    }
    let observer = login.connect(cluster.node(node_count as u64)).await?;
    expect(&observer, "create table parts (id int primary key, note text)", OK).await?;
    Ok((cluster, login, observer))
}

/// Waits until exactly `count` transactions have written rows.
async fn wait_for_writers(cluster: &Cluster, observer: &Client, count: usize) -> Result<()> {
    let query = "select count(*) from pg_stat_activity where rows_written > 0";
    let count = count.to_string();
    cluster.wait_until(SOON, "the writers", || expect(observer, query, &count)).await
}

#[tokio::test]
async fn a_streamed_copy_starts_over_after_a_lock_wait() -> Result<()> {
    let (cluster, login, observer) = start_with_parts(3).await?;
    let holder = login.connect(cluster.node(3)).await?;
    for node in [1, 2] {
        let loader = login.connect(cluster.node(node)).await?;
        let mut load = PartLoad::start(&loader, COPY, 0..400).await?;
        wait_for_writers(&cluster, &observer, 1).await?;
        expect(&holder, "begin; insert into parts values (1000, 'held')", OK).await?;
        load.send(400..1_200).await?;
        let release = async {
            wait_for_waiter(&cluster, &observer).await?;
            expect(&observer, "select count(*) from parts", "0").await?;
            expect(&holder, "rollback", OK).await
        };
        tokio::try_join!(load.finish("1200"), release)?;
        expect(&observer, TOTALS, ALL_ROWS).await?;
        expect(&observer, "delete from parts", OK).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_streamed_copy_survives_its_leader_only_under_autocommit() -> Result<()> {
    let (cluster, login, observer) = start_with_parts(3).await?;
    let loader = login.connect(cluster.node(2)).await?;
    let in_block = login.connect(cluster.node(2)).await?;
    expect(&in_block, "begin; delete from test", OK).await?;
    let mut load = PartLoad::start(&loader, COPY, 0..400).await?;
    let lost = PartLoad::start(&in_block, COPY, 2_000..2_400).await?;
    wait_for_writers(&cluster, &observer, 2).await?;
    cluster.node(1).kill()?;
    load.send(400..1_200).await?;
    load.finish("1200").await?;
    lost.finish("40001").await?;
    expect(&observer, TOTALS, ALL_ROWS).await
}

#[tokio::test]
async fn an_abandoned_streamed_copy_leaves_nothing() -> Result<()> {
    let (cluster, login, observer) = start_with_parts(3).await?;
    for node in [1, 2] {
        let url = login.url(cluster.node(node));
        let (loader, connection) = tokio_postgres::connect(&url, NoTls).await?;
        let connection = tokio::spawn(connection);
        let failed = PartLoad::start(&loader, COPY, 0..400).await?;
        wait_for_writers(&cluster, &observer, 1).await?;
        drop(failed);
        expect(&loader, "select count(*) from parts", "0").await?;

        expect(&loader, "begin; insert into parts values (0, 'kept'); savepoint loading", OK)
            .await?;
        drop(PartLoad::start(&loader, COPY, 1..400).await?);
        expect(&loader, "rollback to loading; select note from parts", "kept").await?;
        expect(&loader, "rollback", OK).await?;

        let _disconnected = PartLoad::start(&loader, COPY, 0..400).await?;
        wait_for_writers(&cluster, &observer, 1).await?;
        connection.abort();
        wait_for_writers(&cluster, &observer, 0).await?;
        expect(&observer, "begin; lock table parts; select count(*) from parts; commit", "0")
            .await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_streamed_copy_fails_before_its_data_ends() -> Result<()> {
    let (cluster, login, observer) = start_with_parts(3).await?;
    expect(&observer, "insert into parts values (1, 'first')", OK).await?;
    for node in [1, 2] {
        let loader = login.connect(cluster.node(node)).await?;
        let mut load = PartLoad::start(&loader, COPY, 0..400).await?;
        let has_failed = || async {
            let response = cluster.client(node).get("/metrics").await?.ok()?;
            let metrics = Exposition::parse(response.body.as_str().context("no metrics")?)?;
            let errors = metrics.all("aerodb_postgres_errors_total");
            ensure!(errors.iter().any(|(_, count)| *count > 0.0));
            Ok(())
        };
        cluster.wait_until(SOON, "the error", has_failed).await?;
        load.send(400..800).await?;
        load.finish("23505").await?;
        expect(&loader, TOTALS, "1,1").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_streamed_copy_that_needs_no_rows_still_waits_for_their_end() -> Result<()> {
    let (_cluster, _login, client) = start_with_parts(1).await?;
    let definitions = "create function tally() returns trigger language plpgsql as $$
          begin update test set value = value + 1; return null; end $$;
        create trigger tally after insert on parts execute function tally()";
    expect(&client, definitions, OK).await?;
    let copy = "copy parts from stdin where false";
    drop(PartLoad::start(&client, copy, 0..1_200).await?);
    PartLoad::start(&client, copy, 0..1_200).await?.finish("0").await?;
    expect(&client, "select value from test where id = 1", "11").await
}

#[tokio::test]
async fn the_paused_streamed_copies_of_one_role_leave_threads_for_others() -> Result<()> {
    let (cluster, login, observer) = start_with_parts(1).await?;
    let role = "create user wiki password 'secret'; grant select, insert on parts to wiki";
    expect(&observer, role, OK).await?;
    let wiki = DatabaseLogin {
        user: "wiki".to_owned(),
        password: "secret".to_owned(),
        key_id: String::new(),
    };
    let mut paused = Vec::new();
    for number in 0..6 {
        let client = wiki.connect(cluster.node(1)).await?;
        let load = PartLoad::start(&client, COPY, number * 300..(number + 1) * 300).await?;
        wait_for_writers(&cluster, &observer, (number as usize + 1).min(4)).await?;
        paused.push((client, load));
    }
    let neighbor = login.connect(cluster.node(1)).await?;
    let load = PartLoad::start(&neighbor, COPY, 2_000..2_300).await?;
    wait_for_writers(&cluster, &observer, 5).await?;
    load.finish("300").await?;
    // The last two run once their data is complete, while the first four are still paused.
    for (_client, load) in paused.into_iter().rev() {
        load.finish("300").await?;
    }
    expect(&observer, "select count(*) from parts", "2100").await
}

#[tokio::test]
async fn a_paused_streamed_copy_gives_way_to_a_request() -> Result<()> {
    let (cluster, login, observer) = start_with_parts(1).await?;
    let loader = login.connect(cluster.node(1)).await?;
    expect(&loader, "begin; insert into test values (3, 0)", OK).await?;
    let _paused = PartLoad::start(&loader, COPY, 0..400).await?;
    // A request gives up sooner than the limit, so it is sent until it succeeds.
    let http = cluster.client(1);
    let request = async {
        while !http.post("/rest/v1/test", &json!({ "id": 3 })).await?.status.is_success() {}
        anyhow::Ok(())
    };
    timeout(SOON * 3, request).await??;
    expect(&observer, "select count(*) from parts", "0").await
}
