//! Tests which writers wait for a transaction that has spilled rows to the log, and which do not.

use anyhow::Result;
use serde_json::json;

use super::{CHANGES, OK, SOON, SpillFixture, TOTALS, TOTALS_AFTER, expect, wait_for_waiter};

#[tokio::test]
async fn writers_of_other_tables_continue() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    // These changes neither delete a row of `items` nor change its key. As in PostgreSQL, they must
    // not block inserts into `parts`, which references it.
    let owner = fixture.begin_with(&CHANGES[..2]).await?;
    let other = fixture.connect().await?;
    expect(&other, "insert into notes values (1)", OK).await?;
    expect(&other, "insert into parts values (1, 25)", OK).await?;
    expect(&other, "begin; insert into parts values (2, 11); commit", OK).await?;
    let http = fixture.connect_http().await?;
    http.post("/rest/v1/notes", &json!({ "id": 2 })).await?.ok()?;
    http.post("/rest/v1/parts", &json!({ "id": 3, "item": 12 })).await?.ok()?;
    fixture.spill(&other, "begin; insert into notes select generate_series(3, 20); commit").await?;

    expect(&owner, "savepoint s; delete from items", "23503").await?;
    expect(&owner, "rollback to s", OK).await?;
    fixture.spill(&owner, CHANGES[2]).await?;
    expect(&owner, &format!("commit; {TOTALS}"), TOTALS_AFTER).await?;
    expect(&owner, "select count(*) from notes; select count(*) from parts", "20 3").await
}

#[tokio::test]
async fn conflicting_writers_wait_and_then_see_the_outcome() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let waiter = fixture.connect().await?;
    let observer = fixture.connect().await?;
    let increment = "update items set amount = amount + 1";
    let update = "update items set amount = amount * 10 where id = 1 returning amount";
    let lock = "select amount from items where id = 2 for update";
    for (change, statement, end, expected) in [
        (increment, update, "commit", "20"),
        (increment, update, "rollback", "200"),
        (increment, lock, "commit", "3"),
        (increment, lock, "rollback", "3"),
        (CHANGES[0], "insert into items values (100, 31)", "commit", "23505"),
        (CHANGES[2], "insert into parts values (1, 1)", "commit", "23503"),
    ] {
        let owner = fixture.begin_with(&[change]).await?;
        let finish = async {
            wait_for_waiter(&fixture.cluster, &observer).await?;
            expect(&owner, end, OK).await
        };
        tokio::try_join!(expect(&waiter, statement, expected), finish)?;
    }
    Ok(())
}

#[tokio::test]
async fn concurrent_transactions_larger_than_a_log_entry_both_commit() -> Result<()> {
    let fixture = SpillFixture::start_empty(3, &[]).await?;
    fixture.cluster.define_sql("create table pages (id int primary key, body text)").await?;
    let first = fixture.connect().await?;
    let second = fixture.connect().await?;
    let earlier = fixture.count_batches().await?;
    // Each has 96 rows of 64 KiB, and neither may lock the table before its commit.
    for (client, offset) in [(&first, 0), (&second, 100)] {
        let script = format!(
            "begin; insert into pages
             select n + {offset}, repeat(md5(n::text), 2048) from generate_series(1, 96) n"
        );
        expect(client, &script, OK).await?;
    }
    tokio::try_join!(expect(&first, "commit", OK), expect(&second, "commit", OK))?;
    fixture.wait_for_batches_above(earlier).await?;
    expect(&first, "select count(*), min(length(body)) from pages", "192,65536").await?;
    fixture.cluster.wait_converged(SOON).await.map(drop)
}
