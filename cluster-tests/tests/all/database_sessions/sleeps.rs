//! Commits of other connections while a statement is in `pg_sleep`.

use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use tokio::time::timeout;
use tokio_postgres::Client;

use super::{OK, expect, start_cluster};

const WRITE_INTERVAL: Duration = Duration::from_millis(20);
const FUNCTIONS: &str = "
    create function read_later(wanted int) returns int language sql
      as 'select pg_sleep(1); select value from test where id = wanted';
    create function count_later() returns bigint language sql
      as 'select pg_sleep(1); select count(*) from test';
    create function read_stable() returns int language sql stable
      as 'select pg_sleep(1); select value from test where id = 1'";
const POLLING_BLOCK: &str = "do $$ declare seen int := (select value from test where id = 1); begin
    for attempt in 1..100 loop
      perform pg_sleep(0.1);
      exit when (select value from test where id = 1) <> seen;
    end loop;
    update test set value = 0 where id = 2; end $$";
const BATCH_BLOCK: &str = "do $$ begin for batch in 1..3 loop
    update test set value = value + 1 where id = 2; perform pg_sleep(0.3); end loop; end $$";

/// Checks the result of `script`, while `writer` keeps updating the row 1.
async fn check(sleeper: &Client, writer: &Client, script: &str, expected: &str) -> Result<()> {
    let mut sleeping = pin!(expect(sleeper, script, expected));
    loop {
        if let Ok(result) = timeout(WRITE_INTERVAL, &mut sleeping).await {
            return result;
        }
        expect(writer, "update test set value = value + 1 where id = 1", OK).await?;
    }
}

#[tokio::test]
async fn polls_that_cannot_be_validated_are_refused_after_a_sleep() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let sleeper = login.connect(cluster.node(1)).await?;
    let holder = login.connect(cluster.node(1)).await?;
    expect(&holder, "create sequence tickets", OK).await?;
    expect(&holder, "select pg_try_advisory_lock(1)", "t").await?;
    expect(&holder, "begin; select id from test where id = 1 for update", "1").await?;
    for poll in [
        "perform pg_try_advisory_xact_lock(1)",
        "perform id from test for update nowait",
        "perform id from test for update skip locked",
        "lock table test nowait",
        "perform pid from pg_locks",
        "perform pid from pg_stat_activity",
        "perform pg_blocking_pids(1)",
        "perform last_value from tickets",
        "insert into test values (2, 0)",
    ] {
        let guarded = format!("begin {poll}; exception when others then null; end");
        let early = format!("do $$ begin {guarded}; perform pg_sleep(0.01); end $$");
        expect(&sleeper, &early, OK).await?;
        let late = format!("do $$ begin perform pg_sleep(0.01); {guarded}; end $$");
        expect(&sleeper, &late, "0A000").await?;
    }

    let give_up = "if not exists (select 1 from test where id = 3) then raise 'gave up'; end if";
    for (isolation, action, expected) in [
        ("read committed", give_up, "0A000"),
        ("repeatable read", give_up, "P0001"),
        ("repeatable read", "insert into test values (2, 0)", "0A000"),
        ("read committed", "raise unique_violation", "23505"),
        ("read committed", "assert pg_try_advisory_xact_lock(2)", OK),
        ("read committed", "perform id from test where id = 2 for update nowait", OK),
        ("read committed", "perform nextval('tickets')", OK),
    ] {
        expect(&sleeper, &format!("begin isolation level {isolation}"), OK).await?;
        let block = format!("do $$ begin perform pg_sleep(0.01); {action}; end $$");
        expect(&sleeper, &block, expected).await?;
        expect(&sleeper, "rollback", OK).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_sleeping_statement_fails_only_if_it_misses_a_commit() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let sleeper = login.connect(cluster.node(1)).await?;
    let writer = login.connect(cluster.node(1)).await?;
    expect(&sleeper, FUNCTIONS, OK).await?;
    for (script, expected) in [
        ("select read_later(1)", "40001"),
        (POLLING_BLOCK, "40001"),
        ("select read_later(2)", "20"),
        ("select count_later()", "2"),
        ("select read_stable() > 0", "t"),
        ("select (select sum(value) > 0 from test) from pg_sleep(0.5)", "t"),
        ("begin isolation level repeatable read; select read_later(1) > 0; commit", "t"),
        (BATCH_BLOCK, OK),
        ("select value from test where id = 2", "23"),
    ] {
        check(&sleeper, &writer, script, expected).await?;
    }
    Ok(())
}
