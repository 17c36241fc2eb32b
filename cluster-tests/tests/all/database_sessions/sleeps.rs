//! What a statement sees after `pg_sleep`, and what other connections can do during it.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::DatabaseLogin;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;
use tokio_postgres::Client;

use super::{OK, RESET_ROWS, SOON, check_result, expect, start_cluster};

const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// The sleeping statements that one login role can have, on a node and on the leader.
const ROLE_SLEEPS_MAX: usize = 256;
const FUNCTIONS: &str = "
    create function read_stable() returns int language sql stable
      as 'select value from test where id = 1';
    create function read_volatile() returns int language plpgsql
      as 'begin return (select value from test where id = 1); end';
    create function await_change() returns boolean language plpgsql as $$
      declare seen int := read_stable();
      begin
        while read_stable() = seen loop perform pg_sleep(0.01); end loop;
        return true;
      end $$;
    create function is_steady() returns boolean language plpgsql stable as $$
      declare seen int := read_stable();
      begin perform pg_sleep(0.2); return read_stable() = seen; end $$;
    create function lock_later() returns int language plpgsql as $$
      begin
        perform pg_sleep(0.3);
        perform from test where id = 1 for update;
        return 0;
      end $$";
const BATCH_BLOCK: &str = "do $$ begin for batch in 1..3 loop
    update test set value = value + 1 where id = 2; perform pg_sleep(0.1); end loop; end $$";
/// Makes the later statements of a transaction run on the leader.
const BEGIN_ON_LEADER: &str = "begin; update test set value = value where id = 2";

/// Checks the result of `script`, while `writer` keeps incrementing the row 1. Returns how often.
async fn check(sleeper: &Client, writer: &Client, script: &str, expected: &str) -> Result<usize> {
    let mut sleeping = pin!(expect(sleeper, script, expected));
    let mut count = 0;
    loop {
        if let Ok(result) = timeout(WRITE_INTERVAL, &mut sleeping).await {
            return result.map(|()| count);
        }
        expect(writer, "update test set value = value + 1 where id = 1", OK).await?;
        count += 1;
    }
}

#[tokio::test]
async fn only_later_statements_see_the_commits_during_a_sleep() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let sleeper = login.connect(cluster.node(2)).await?;
    let writer = login.connect(cluster.node(3)).await?;
    expect(&sleeper, FUNCTIONS, OK).await?;
    let changes = "select await_change(), read_volatile() > value, read_stable() = value
        from test where id = 1";
    let stays = "select read_volatile() = value from test, pg_sleep(0.2) where id = 1";
    for (begin, query, expected) in [
        ("begin", changes, "t,t,t"),
        ("begin", "select is_steady()", "t"),
        (BEGIN_ON_LEADER, changes, "t,t,t"),
        (BEGIN_ON_LEADER, "select is_steady()", "t"),
        ("begin isolation level repeatable read", stays, "t"),
        ("begin isolation level repeatable read, read only", stays, "t"),
    ] {
        check(&sleeper, &writer, &format!("{begin}; {query}; commit"), expected).await?;
    }
    check(&sleeper, &writer, BATCH_BLOCK, OK).await?;
    expect(&sleeper, "select value from test where id = 2", "23").await
}

#[tokio::test]
async fn writes_around_a_sleep_lose_no_update() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let sleeper = login.connect(cluster.node(1)).await?;
    let writer = login.connect(cluster.node(1)).await?;
    expect(&sleeper, FUNCTIONS, OK).await?;
    let increment = "update test set value = value + 1000 where id = 1";
    for script in [
        format!("do $$ begin perform pg_sleep(0.2); {increment}; end $$"),
        format!("do $$ begin {increment}; perform pg_sleep(0.2); perform 1; end $$"),
        format!("{increment} and pg_sleep(0.2) is not null"),
        "update test set value = value + 1000 + lock_later() where id = 1".to_owned(),
    ] {
        expect(&writer, RESET_ROWS, OK).await?;
        let count = check(&sleeper, &writer, &script, OK).await?;
        expect(&writer, "select value from test where id = 1", &(1010 + count).to_string()).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_loop_waits_for_another_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let sleeper = login.connect(cluster.node(1)).await?;
    let other = login.connect(cluster.node(1)).await?;
    let observer = login.connect(cluster.node(1)).await?;
    expect(&other, "create sequence naps", OK).await?;
    let lock_row = "begin; update test set value = 0 where id = 1";
    let skip_locked = "exists (select from test where id = 1 for update skip locked)";
    for (hold, condition) in [
        ("begin; do 'begin perform pg_advisory_xact_lock(1); end'", "pg_try_advisory_xact_lock(1)"),
        (lock_row, skip_locked),
        ("begin; insert into test values (3, 0)", "(select count(*) = 3 from test)"),
        ("begin; create table later (id int)", "to_regclass('later') is not null"),
        (
            "begin; alter table test add note text",
            "exists (select from pg_attribute where attname = 'note')",
        ),
    ] {
        expect(&other, hold, OK).await?;
        let block = format!(
            "do $$ begin
               perform nextval('naps');
               while not {condition} loop perform pg_sleep(0.01); end loop;
             end $$"
        );
        let finish = async {
            // No transaction hides the state of a sequence.
            let has_begun = || expect(&observer, "select is_called from naps", "t");
            cluster.wait_until(SOON, "the loop", has_begun).await?;
            expect(&other, "commit", OK).await
        };
        tokio::try_join!(expect(&sleeper, &block, OK), finish)?;
        expect(&other, "select setval('naps', 1, false)", "1").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_sleep_keeps_its_locks_until_it_is_interrupted() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let other = login.connect(cluster.node(1)).await?;
    let block = "do $$ begin
        update test set value = 0 where id = 1;
        begin perform pg_sleep(600); exception when others then null; end;
      end $$";
    let sleepers = "from pg_stat_activity where state = 'active' and query like 'do %'";
    for (signal, expected) in [("pg_cancel_backend", "57014"), ("pg_terminate_backend", "57P01")] {
        let sleeper = login.connect(cluster.node(1)).await?;
        let interrupt = async {
            let probe =
                || expect(&other, "select from test where id = 1 for update nowait", "55P03");
            cluster.wait_until(SOON, "the lock", probe).await?;
            expect(&other, &format!("select {signal}(pid) {sleepers}"), "t").await
        };
        tokio::try_join!(expect(&sleeper, block, expected), interrupt)?;
        expect(&other, "select value from test where id = 1 for update", "10").await?;
    }
    expect(&other, "set statement_timeout = 200", OK).await?;
    expect(&other, block, "57014").await?;
    expect(&other, "select pg_sleep(600)", "57014").await
}

#[tokio::test]
async fn the_sleeps_of_one_role_are_limited_and_delay_nobody() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    expect(&owner, "create role worker login password 'a-long-password'", OK).await?;
    let role = DatabaseLogin { user: "worker".into(), password: "a-long-password".into(), ..login };
    for script in ["select pg_sleep(600)", "select pg_advisory_xact_lock_shared(1), pg_sleep(600)"]
    {
        let mut clients = Vec::new();
        for _ in 0..=ROLE_SLEEPS_MAX {
            clients.push(role.connect(cluster.node(1)).await?);
        }
        let mut sleeps: FuturesUnordered<_> =
            clients.iter().map(|client| client.simple_query(script)).collect();
        let first = timeout(SOON, sleeps.next()).await?.expect("a statement");
        check_result(script, first, "53400")?;

        let short = script.replace("600", "0.01");
        ensure!(owner.simple_query(&short).await.is_ok());
        let own = role.connect(cluster.node(1)).await?;
        expect(&own, "select count(*) from generate_series(1, 3)", "3").await?;
        expect(&own, "select pg_try_advisory_xact_lock(2)", "t").await?;

        let cancel = "select count(pg_cancel_backend(pid)) from pg_stat_activity
            where usename = 'worker' and state = 'active' and query like '%pg_sleep%'";
        expect(&owner, cancel, &ROLE_SLEEPS_MAX.to_string()).await?;
        while let Some(result) = timeout(SOON, sleeps.next()).await? {
            check_result(script, result, "57014")?;
        }
    }
    Ok(())
}
