//! Tests the memory limits for large statements, for rows that grow when they are converted, and
//! for the state that a connection keeps.

use anyhow::{Result, ensure};
use cluster_tests::Cluster;
use serde_json::json;

use super::{OK, expect, start_cluster};

/// Joins `count` copies of `item`, in which `#` stands for a number from 1 on.
fn build_list(item: &str, count: usize) -> String {
    let items: Vec<_> = (1..=count).map(|number| item.replace('#', &number.to_string())).collect();
    items.join(",")
}

fn check_growth(cluster: &Cluster, peak_before: u64, mib_max: u64) -> Result<()> {
    let mib = cluster.node(1).peak_bytes()?.saturating_sub(peak_before) >> 20;
    ensure!(mib <= mib_max, "the peak memory grew by {mib} MiB");
    Ok(())
}

#[tokio::test]
async fn oversized_statements_are_refused_before_they_are_parsed() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let before = cluster.node(1).peak_bytes()?;
    for sql in [
        format!("values {}", build_list("(0)", 240_000)),
        format!("select 0 in ({})", build_list("(select 0)", 30_000)),
    ] {
        let error = client.batch_execute(&sql).await.unwrap_err();
        assert_eq!(error.code().map(|state| state.code()), Some("54001"));
        let response = cluster.client(1).post("/admin/sql", &json!({ "sql": sql })).await?;
        ensure!(response.body.to_string().contains("54001"), "{response}");
    }
    check_growth(&cluster, before, 192)
}

#[tokio::test]
async fn a_long_list_is_not_copied_into_each_branch() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let before = cluster.node(1).peak_bytes()?;
    let branches = ["select value from test"; 20].join(" union all ");
    let list = build_list("#", 99_000);
    let query = format!("select count(*) from ({branches}) u where value in ({list})");
    assert_eq!(client.query_one(query.as_str(), &[]).await?.get::<_, i64>(0), 40);
    check_growth(&cluster, before, 256)
}

#[tokio::test]
async fn long_lists_and_scripts_keep_their_items_in_order() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let numbers = build_list("#", 3_000);
    let query =
        format!("select array[{numbers}, 3000 + 1] = array(select generate_series(1, 3001))");
    expect(&client, &query, "t").await?;
    let query = format!("select 1500 in ({numbers}), (0 in (1, null, {numbers})) is null");
    expect(&client, &query, "t,t").await?;

    let table = "create table notes (id serial primary key, n int, body text, is_read bool)";
    expect(&client, table, OK).await?;
    let rows = build_list("(#, 'é;,#', true) -- ;,\n", 3_000);
    let script = format!(
        "insert into notes (n, body, is_read) values {rows}, (default, null, false);
         select count(*) from notes where id = n and body = 'é;,' || n and is_read;
         select count(*) from notes"
    );
    expect(&client, &script, "3000 3001").await
}

#[tokio::test]
async fn a_padded_array_is_refused_before_it_is_built() -> Result<()> {
    let (cluster, _) = start_cluster(1).await?;
    cluster.define_sql("create table tags (id int primary key, names char(1000)[])").await?;
    let before = cluster.node(1).peak_bytes()?;
    for (count, status) in [(1_000, 201), (30_000, 413), (50_000, 413)] {
        let row = json!({ "id": count, "names": vec!["x"; count] });
        cluster.client(1).post("/rest/v1/tags", &row).await?.expect_status(status)?;
    }
    check_growth(&cluster, before, 96)
}

#[tokio::test]
async fn the_settings_of_savepoints_count_against_the_quota() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    // A prepared statement is charged three times its size, so these use up most of the quota.
    let padded = format!("select 1 /* {} */ + 1", "x".repeat(1_000_000));
    let mut statements = Vec::new();
    for _ in 0..40 {
        statements.push(client.prepare(&padded).await?);
    }
    expect(&client, "begin", OK).await?;
    let script: Vec<_> = (0..400)
        .map(|n| format!("select set_config('app.a', repeat('x', 60000) || {n}, false) = ''"))
        .collect();
    expect(&client, &script.join("; savepoint s; "), "53400").await?;
    expect(&client, "rollback; begin; savepoint s; commit", OK).await
}
