//! `COPY` with more data than a node keeps in memory.

use std::io::Cursor;
use std::pin::pin;

use anyhow::{Context, Result, ensure};
use futures::{SinkExt, TryStreamExt};
use tokio_postgres::Client;

use super::{OK, expect, start_cluster, wait_for_waiter};

const PARTS: &str = "create table parts (id int primary key, note text)";
/// These rows have 12 MB, so they go through temporary files.
const ROW_COUNT: u64 = 1_200;

/// Copies [`ROW_COUNT`] rows, and then `suffix`.
async fn copy_parts(client: &Client, suffix: &str) -> Result<u64, tokio_postgres::Error> {
    let copy = "copy public.parts (id, note) from stdin with (freeze on)";
    let mut sink = pin!(client.copy_in::<_, Cursor<String>>(copy).await?);
    let note = "x".repeat(10_000);
    for id in 1..=ROW_COUNT {
        sink.send(Cursor::new(format!("{id}\t{note}\n"))).await?;
    }
    sink.send(Cursor::new(suffix.to_owned())).await?;
    sink.finish().await
}

#[tokio::test]
async fn a_copy_reads_its_rows_again_after_a_lock_wait() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let loader = login.connect(cluster.node(1)).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let observer = login.connect(cluster.node(1)).await?;
    expect(&loader, PARTS, OK).await?;
    expect(&holder, "begin; insert into parts values (1000, 'held')", OK).await?;
    let release = async {
        let waited = wait_for_waiter(&cluster, &observer).await;
        expect(&holder, "rollback", OK).await.and(waited)
    };
    let (copied, released) = tokio::join!(copy_parts(&loader, ""), release);
    released?;
    ensure!(copied? == ROW_COUNT);
    expect(&loader, "select count(*), sum(length(note)) from parts", "1200,12000000").await?;

    let lines: Vec<_> = loader.copy_out("copy parts to stdout").await?.try_collect().await?;
    ensure!(lines.len() as u64 == ROW_COUNT);
    Ok(())
}

#[tokio::test]
async fn a_failed_copy_leaves_no_rows_for_the_next_statement() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, PARTS, OK).await?;
    expect(&client, "begin; insert into parts values (0, 'kept'); savepoint loading", OK).await?;
    for (suffix, code) in [("1\tduplicate\n", "23505"), ("one\tmalformed\n", "22P02")] {
        let error = copy_parts(&client, suffix).await.err().context("the COPY has succeeded")?;
        ensure!(error.code().map(|state| state.code()) == Some(code), "{error:?}");
        expect(&client, "rollback to loading; select count(*) from parts", "1").await?;
    }
    ensure!(copy_parts(&client, "").await? == ROW_COUNT);
    expect(&client, "commit; select count(*) from parts", "1201").await
}

#[tokio::test]
async fn a_function_in_a_copy_reads_its_own_parameter() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let definitions = "create function total(int[]) returns bigint language sql
          as 'select sum(n) from unnest($1) n';
        create table lists (items int[])";
    expect(&client, definitions, OK).await?;
    let copy = "copy lists from stdin where total(items) = 3";
    for (data, count) in [("", 0), ("{1,2}\n{4}\n{3}\n", 2)] {
        let mut sink = pin!(client.copy_in::<_, Cursor<&str>>(copy).await?);
        sink.send(Cursor::new(data)).await?;
        ensure!(sink.finish().await? == count);
    }
    Ok(())
}
