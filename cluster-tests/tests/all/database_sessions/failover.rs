//! Connections to the surviving nodes when the leader is killed.

use std::cell::Cell;

use anyhow::{Context, Result, ensure};
use tokio::time::timeout;

use super::messages::listen;
use super::{OK, SOON, expect, start_cluster, wait_for_waiter, wait_until_closed};

#[tokio::test]
async fn sessions_survive_the_leader_and_open_transactions_fail() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let leader = cluster.wait_leader(SOON).await?;
    let follower = cluster.node(cluster.ids().find(|id| *id != leader.id).context("a follower")?);

    // When the leader dies, `writer` is running single statements, `holder` has an open
    // transaction, `waiter` waits for its row lock, and `locker` holds an advisory lock.
    let (listener, mut payloads) = listen(&login.url(follower)).await?;
    let writer = login.connect(follower).await?;
    let holder = login.connect(follower).await?;
    let waiter = login.connect(follower).await?;
    let locker = login.connect(follower).await?;
    expect(&writer, "set app.step = 1; notify jobs, 'before'; notify jobs, 'before'", OK).await?;
    expect(&locker, "select pg_try_advisory_lock(1)", "t").await?;
    let lost = "begin; update test set value = 0 where id = 2; notify jobs, 'lost'; savepoint s";
    expect(&holder, lost, OK).await?;

    let increment = "update test set value = value + current_setting('app.step')::int where id = 1";
    let increment = writer.prepare(increment).await?;
    let has_new_leader = Cell::new(false);
    let write = async {
        let mut count = 0;
        while !has_new_leader.get() {
            count += writer.execute(&increment, &[]).await?;
        }
        anyhow::Ok(count)
    };
    let kill = async {
        wait_for_waiter(&cluster, &listener).await?;
        cluster.node(leader.id).kill()?;
        cluster.wait_leader_after(leader.term, SOON).await?;
        has_new_leader.set(true);
        anyhow::Ok(())
    };
    let wait = expect(&waiter, "update test set value = value + 1 where id = 2", OK);
    let (count, (), ()) = tokio::try_join!(write, kill, wait)?;

    // The open transaction is lost (`serialization_failure`), and no savepoint recovers it.
    expect(&holder, "delete from test", "40001").await?;
    expect(&holder, "rollback to s", "40001").await?;
    // The rows started at 10 and 20. Each increment has taken effect exactly once.
    let values = format!("{} 21", 10 + count);
    expect(&holder, "commit; select value from test order by id", &values).await?;
    // Closing the connection is the only way to tell a client that its advisory lock is lost.
    wait_until_closed(&cluster, &locker).await?;
    cluster.client(follower.id()).query_rows("select pg_notify('jobs', 'after')").await?;
    // Equal notifications of one transaction arrive once, and the uncommitted one never does.
    for expected in ["before", "after"] {
        let payload = timeout(SOON, payloads.recv()).await?;
        ensure!(payload.as_deref() == Some(expected), "{payload:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_reserved_xmin_survives_the_leader_and_is_never_reused() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let leader = cluster.wait_leader(SOON).await?;
    let follower = cluster.node(cluster.ids().find(|id| *id != leader.id).context("a follower")?);
    let client = login.connect(follower).await?;
    let update = "update test set value = 0 where id = $1 returning xmin::text";
    expect(&client, "begin", OK).await?;
    let committed: String = client.query_one(update, &[&1_i32]).await?.get(0);
    expect(&client, "commit; begin", OK).await?;
    let lost: String = client.query_one(update, &[&2_i32]).await?.get(0);

    cluster.node(leader.id).kill()?;
    cluster.wait_leader_after(leader.term, SOON).await?;
    let writer = login.connect(follower).await?;
    let insert = format!("insert into test values (3, 30) returning xmin::text::bigint > {lost}");
    expect(&writer, &insert, "t").await?;

    cluster.node(leader.id).start()?;
    cluster.wait_ready(SOON).await?;
    let query = format!("select id from test where xmin::text in ('{committed}', '{lost}')");
    for node in cluster.nodes() {
        expect(&login.connect(node).await?, &query, "1").await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_idle_transaction_ends_only_its_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let idle = login.connect(cluster.node(1)).await?;
    let other = login.connect(cluster.node(1)).await?;
    let script = "set idle_in_transaction_session_timeout = 50; begin; delete from test";
    expect(&idle, script, OK).await?;
    expect(&other, "delete from test where id = 1 returning value", "10").await?;
    wait_until_closed(&cluster, &idle).await
}
