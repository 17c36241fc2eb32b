//! Sequences are shared by connections and HTTP requests on all nodes, and never roll back.

use std::io::Cursor;
use std::pin::pin;

use anyhow::{Context, Result, ensure};
use futures::SinkExt;
use serde_json::json;

use super::{OK, SOON, expect, start_cluster};

const INSERT: &str = "insert into orders default values returning id, ticket";
const LAST_TICKET: &str = "select last_value::int from tickets";

#[tokio::test]
async fn all_callers_share_sequences_and_a_new_leader_repeats_no_committed_value() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let leader = cluster.wait_leader(SOON).await?;
    let follower = cluster.ids().find(|id| *id != leader.id).context("a follower")?;
    let http = cluster.client(follower);
    let writer = login.connect(cluster.node(follower)).await?;
    let read_only = cluster.create_login("reader", "read_only").await?;
    let reader = read_only.connect(cluster.node(follower)).await?;
    let snapshot = login.connect(cluster.node(follower)).await?;
    let schema = "create sequence tickets;
        grant select on sequence tickets to public;
        create table orders (id serial primary key, ticket int default nextval('tickets'))";
    expect(&writer, schema, OK).await?;
    expect(&snapshot, "begin isolation level repeatable read read only", OK).await?;
    expect(&snapshot, "select count(*) from orders", "0").await?;

    // A failed request and an open transaction draw values, which every reader sees.
    ensure!(!http.run_sql(&format!("{INSERT}, 1 / (id - 1)")).await?.status.is_success());
    expect(&writer, &format!("begin; {INSERT}"), "2,2").await?;
    for id in cluster.ids() {
        assert_eq!(cluster.client(id).query_rows(LAST_TICKET).await?, json!([[2]]));
    }
    expect(&reader, LAST_TICKET, "2").await?;
    expect(&snapshot, "select last_value, (select count(*) from orders) from tickets", "2,0")
        .await?;

    // Neither `setval` nor a script with definitions waits for that transaction.
    http.query_rows("select setval('tickets', 10)").await?;
    let script = format!("begin; {INSERT}; create table receipts (id int primary key); commit");
    http.query_rows(&script).await?;
    expect(&writer, &format!("{INSERT}; commit"), "4,12").await?;

    cluster.node(leader.id).kill()?;
    cluster.wait_leader_after(leader.term, SOON).await?;
    expect(&writer, INSERT, "5,13").await
}

#[tokio::test]
async fn copied_keys_and_key_changes_leave_a_sequence_alone() -> Result<()> {
    const NEXT_KEY: &str = "insert into parts default values returning id";
    const DROP_DEFAULT: &str = "alter table parts alter id drop default";
    const NEXT_VALUE: &str = "select nextval('parts_id_seq')";
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "create table parts (id serial primary key)", OK).await?;
    let mut sink = pin!(client.copy_in::<_, Cursor<&str>>("copy parts from stdin").await?);
    sink.send(Cursor::new("100\n200\n")).await?;
    ensure!(sink.finish().await? == 2);
    expect(&client, NEXT_KEY, "1").await?;

    // The sequence keeps a value that was never committed.
    expect(&client, &format!("begin; {NEXT_KEY}"), "2").await?;
    expect(&client, DROP_DEFAULT, OK).await?;
    expect(&client, "rollback", OK).await?;
    expect(&client, "begin", OK).await?;
    expect(&client, DROP_DEFAULT, OK).await?;
    expect(&client, NEXT_VALUE, "3").await?;
    expect(&client, "commit", OK).await?;
    expect(&client, NEXT_VALUE, "4").await
}
