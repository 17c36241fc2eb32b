//! Reads by a unique key, which run on the connection's task if they are small.

use anyhow::Result;
use tokio_postgres::error::SqlState;

use super::{OK, expect, start_cluster};

#[tokio::test]
async fn point_lookups_return_rows_of_any_size_and_respect_roles() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "create table pages (id int primary key, body text)", OK).await?;
    expect(&client, "insert into pages values (1, 'a'), (2, repeat('b', 100000))", OK).await?;
    expect(&client, "select body from pages where id = 1", "a").await?;
    expect(&client, "select body from pages where id = 2", &"b".repeat(100_000)).await?;
    expect(&client, "select body from pages where id = 3", OK).await?;
    expect(&client, "select sum(id) from pages where id between 1 and 100", "3").await?;
    // The first row is already encoded when the second one turns out to need a thread.
    let range = "select body from pages where id between $1 and $2 order by id";
    assert_eq!(client.query(range, &[&1_i32, &100_i32]).await?.len(), 2);

    expect(&client, "revoke all on pages from anon", OK).await?;
    expect(&client, "set role anon", OK).await?;
    expect(&client, "select body from pages where id = 1", "42501").await
}

#[tokio::test]
async fn a_cached_plan_carries_no_privileges() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let visitor = login.connect(cluster.node(1)).await?;
    expect(&owner, "create table pages (id int primary key, body text)", OK).await?;
    expect(&owner, "insert into pages values (1, 'a')", OK).await?;
    expect(&owner, "alter table pages enable row level security", OK).await?;
    expect(&owner, "create policy everyone on pages using (true)", OK).await?;
    expect(&owner, "grant select on pages to anon", OK).await?;
    expect(&visitor, "set role anon", OK).await?;

    let sql = "select body from pages where id = $1";
    let prepared = visitor.prepare(sql).await?;
    assert_eq!(visitor.query(&prepared, &[&1_i32]).await?.len(), 1);

    // After each change, the owner runs the statement first, which caches its plan again.
    expect(&owner, "alter policy everyone on pages using (false)", OK).await?;
    assert_eq!(owner.query(sql, &[&1_i32]).await?.len(), 1);
    assert_eq!(visitor.query(&prepared, &[&1_i32]).await?.len(), 0);

    expect(&owner, "revoke all on pages from anon", OK).await?;
    assert_eq!(owner.query(sql, &[&1_i32]).await?.len(), 1);
    let error = visitor.query(&prepared, &[&1_i32]).await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE));
    Ok(())
}

#[tokio::test]
async fn the_leader_follows_each_change_of_settings() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let show = "select current_setting('app.mode')";
    for (sql, expected) in [
        ("create table pages (id int primary key)", OK),
        ("set app.mode = 'a'", OK),
        ("begin", OK),
        ("insert into pages values (1)", OK),
        (show, "a"),
        ("set app.mode = 'b'", OK),
        ("savepoint s", OK),
        (show, "b"),
        ("rollback to s", OK),
        (show, "b"),
        ("select set_config('app.mode', 'c', true)", "c"),
        (show, "c"),
        ("commit", OK),
    ] {
        expect(&client, sql, expected).await?;
    }
    Ok(())
}
