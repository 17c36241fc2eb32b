//! Reads by a unique key, which run on the connection's task if they are small.

use anyhow::Result;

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

    expect(&client, "revoke all on pages from anon", OK).await?;
    expect(&client, "set role anon", OK).await?;
    expect(&client, "select body from pages where id = 1", "42501").await
}
