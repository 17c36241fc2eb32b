//! DDL that runs online, as under `aerodb.batched_ddl`.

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
