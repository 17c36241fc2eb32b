//! Tests DDL that runs online, outside a transaction: under `aerodb.batched_ddl`, or with
//! `CREATE INDEX CONCURRENTLY`.

use anyhow::Result;

use super::{OK, expect, start_cluster};

#[tokio::test]
async fn batched_ddl_converts_times_in_the_zone_of_its_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "create table wide (id serial primary key, due timestamp, pad text)", OK)
        .await?;
    let insert = "insert into wide (due) select timestamp '2026-01-02' from generate_series(1, 5)";
    expect(&client, insert, OK).await?;
    let convert = "alter table wide alter due type timestamptz";
    expect(&client, "set timezone = 'Asia/Tokyo'", OK).await?;
    expect(&client, "set aerodb.batched_ddl = on", OK).await?;
    client.batch_execute(convert).await?;
    let audit = cluster.client(1).get("/admin/audit").await?.ok()?.body.to_string();
    anyhow::ensure!(audit.contains("sql_migration_applied"), "no migration has run: {audit}");
    expect(&client, "select count(*) from wide where due = '2026-01-01 15:00Z'", "5").await
}

#[tokio::test]
async fn a_timeout_drops_an_unfinished_online_index() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "create table codes (id int primary key, code text)", OK).await?;
    let insert = "insert into codes select n, md5(n::text) from generate_series(1, 50000) n";
    client.batch_execute(insert).await?;
    expect(&client, "set statement_timeout = 50", OK).await?;
    expect(&client, "create unique index concurrently by_code on codes (code)", "57014").await?;
    let other = login.connect(cluster.node(1)).await?;
    expect(&other, "select count(*) from pg_indexes where indexname = 'by_code'", "0").await?;
    expect(&other, "insert into codes values (0, md5('1'))", OK).await
}

#[tokio::test]
async fn batched_ddl_never_reads_a_custom_parameter_as_null() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let function = "create function tenant() returns text language sql
        as $$ select current_setting('app.tenant', true) $$";
    expect(&client, function, OK).await?;
    expect(&client, "set aerodb.batched_ddl = on; set app.tenant = 'acme'", OK).await?;
    expect(&client, "alter table test add tenant text default tenant()", "0A000").await?;
    expect(&client, "alter table test add code text default md5(random()::text)", OK).await
}
