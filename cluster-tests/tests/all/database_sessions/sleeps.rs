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
