//! Tests advisory locks, sequences and waiting clients when leadership is transferred, or the
//! leader is partitioned, frozen or killed.

use std::io::Cursor;
use std::pin::pin;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, DatabaseLogin, Options};
use futures::SinkExt;
use serde_json::json;

use super::{OK, SOON, expect, start_cluster_with, wait_for_waiter, wait_until_closed};

/// Starts three nodes with node 1 as the leader. Followers wait at least twice `election_ms` for it
/// before they start an election.
async fn start_with_timeout(election_ms: u64) -> Result<(Cluster, DatabaseLogin)> {
    let args = vec![
        format!("--election-min-ms={election_ms}"),
        format!("--election-max-ms={}", election_ms + 300),
    ];
    let (cluster, login) = start_cluster_with(3, Options { args, ..Options::default() }).await?;
    cluster.promote(1, SOON).await?;
    Ok((cluster, login))
}

#[tokio::test]
async fn holders_are_disconnected_before_their_locks_are_granted_again() -> Result<()> {
    let (cluster, login) = start_with_timeout(800).await?;
    let idle = login.connect(cluster.node(1)).await?;
    let busy = login.connect(cluster.node(1)).await?;
    let rival = login.connect(cluster.node(2)).await?;
    expect(&idle, "begin; select pg_try_advisory_xact_lock_shared(1)", "t").await?;
    expect(&busy, "select pg_try_advisory_lock(2)", "t").await?;

    let take_over = async {
        let term = cluster.wait_leader(SOON).await?.term;
        cluster.partition(1);
        cluster.wait_leader_after(term, SOON).await?;
        expect(&rival, "select pg_try_advisory_lock(1), pg_try_advisory_xact_lock(2)", "f,f")
            .await?;
        expect(&rival, "set lock_timeout = 10; select pg_advisory_lock(1)", "55P03").await?;
        let http = cluster.client(2);
        let rows = http.query_rows("select pg_try_advisory_xact_lock(2)").await?;
        ensure!(json!(rows) == json!([[false]]), "{rows:?}");
        http.query_rows("delete from test returning pg_advisory_xact_lock(id)").await?;
        ensure!(idle.is_closed() && busy.is_closed(), "a former holder is still connected");
        Ok(())
    };
    let sleep = async {
        ensure!(busy.simple_query("select pg_sleep(60)").await.is_err());
        Ok(())
    };
    tokio::try_join!(sleep, take_over).map(drop)
}

#[tokio::test]
async fn a_holder_on_a_frozen_node_cannot_commit() -> Result<()> {
    let (cluster, login) = start_with_timeout(800).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let rival = login.connect(cluster.node(2)).await?;
    expect(&holder, "select pg_try_advisory_lock(1)", "t").await?;
    cluster.node(1).pause()?;
    expect(&rival, "select 1 from pg_advisory_lock(1)", "1").await?;
    let resume = async { cluster.node(1).resume() };
    let (deleted, resumed) = tokio::join!(holder.simple_query("delete from test"), resume);
    resumed?;
    ensure!(deleted.is_err());
    expect(&rival, "select count(*) from test", "2").await
}

#[tokio::test]
async fn a_promotion_frees_locks_at_once_even_if_a_node_is_down() -> Result<()> {
    let (cluster, login) = start_with_timeout(800).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let rival = login.connect(cluster.node(2)).await?;
    expect(&holder, "select pg_try_advisory_lock(1)", "t").await?;
    // This timeout is shorter than a lease, so the test fails if the new leader waits for one.
    expect(&rival, "set statement_timeout = '4s'", OK).await?;
    cluster.node(3).kill()?;
    cluster.promote(2, SOON).await?;
    expect(&rival, "select pg_try_advisory_lock(1)", "t").await?;
    wait_until_closed(&cluster, &holder).await
}

#[tokio::test]
async fn a_leadership_transfer_repeats_no_sequence_value() -> Result<()> {
    let (cluster, login) = start_with_timeout(800).await?;
    let client = login.connect(cluster.node(3)).await?;
    let open = login.connect(cluster.node(3)).await?;
    let definitions = "create sequence undone; create sequence pending;
        create table failed (id serial primary key, value int not null)";
    expect(&client, definitions, OK).await?;
    expect(&client, "begin; select nextval('undone'); rollback", "1").await?;
    expect(&client, "insert into failed (value) values (null)", "23502").await?;
    expect(&open, "begin; select nextval('pending')", "1").await?;
    cluster.promote(2, SOON).await?;
    expect(&client, "select nextval('undone'), nextval('pending')", "2,2").await?;
    expect(&client, "insert into failed (value) values (0) returning id", "2").await
}

#[tokio::test]
async fn copy_and_new_connections_wait_for_the_next_leader() -> Result<()> {
    // With this timeout, an election takes longer than a single read waits for a leader.
    let (cluster, login) = start_with_timeout(1_800).await?;
    let blocker = login.connect(cluster.node(2)).await?;
    let loader = login.connect(cluster.node(2)).await?;
    // The deferred trigger keeps `COPY` waiting in its commit.
    let definitions = "create table events (id int);
        create function count_event() returns trigger language plpgsql as
            'begin update test set value = value + 1 where id = 1; return null; end';
        create constraint trigger counted after insert on events initially deferred
            for each row execute function count_event()";
    expect(&blocker, definitions, OK).await?;
    expect(&blocker, "begin; delete from test", OK).await?;
    let copy = async {
        let mut sink = pin!(loader.copy_in::<_, Cursor<&str>>("copy events from stdin").await?);
        sink.send(Cursor::new("1\n2\n")).await?;
        anyhow::Ok(sink.finish().await?)
    };
    let fail_over = async {
        wait_for_waiter(&cluster, &login.connect(cluster.node(3)).await?).await?;
        cluster.node(1).kill()?;
        login.connect(cluster.node(3)).await
    };
    let (_, newcomer) = tokio::try_join!(copy, fail_over)?;
    // The trigger has raised the value by 2, once for each row, so `COPY` has committed only once.
    expect(&newcomer, "select value, (select count(*) from events) from test where id = 1", "12,2")
        .await
}
