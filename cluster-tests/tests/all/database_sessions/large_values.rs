//! Tests that the largest values pass through connections, on the leader and on followers.

use anyhow::{Context, Result, ensure};
use tokio_postgres::SimpleQueryMessage;

use super::{OK, expect, start_cluster};

const VALUE_BYTES: usize = 32 << 20;

#[tokio::test]
async fn a_value_of_32_mib_can_be_written_and_read_in_every_way() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let leader = cluster.leader().await.context("no leader")?.id;
    let client = login.connect(cluster.node(leader % 3 + 1)).await?;
    expect(&client, "create table files (id int primary key, n int, body bytea)", OK).await?;
    let body: Vec<u8> = (0..VALUE_BYTES).map(|at| (at % 251) as u8).collect();
    client.execute("insert into files values (1, 0, $1)", &[&body]).await?;

    for (before, query) in [
        ("select 1", "select body from files where id = 1"),
        ("select 1", "update files set n = n + 1 returning body"),
        ("begin; update files set n = n + 1", "select body from files where id = 1"),
        ("select 1", "select body from files"),
    ] {
        client.batch_execute(before).await?;
        let row = client.query_one(query, &[]).await.with_context(|| query)?;
        ensure!(row.get::<_, &[u8]>(0) == body, "{query} has returned other bytes");
    }
    client.batch_execute("commit").await?;

    let messages = client.simple_query("select body from files").await?;
    let hexadecimal = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    assert_eq!(hexadecimal.map(str::len), Some(r"\x".len() + 2 * VALUE_BYTES));
    Ok(())
}
