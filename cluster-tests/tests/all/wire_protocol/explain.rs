//! `EXPLAIN (FORMAT JSON)`, as drivers and ORMs read it.

use anyhow::{Context, Result};
use serde_json::Value;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::start_cluster;

/// The root node that the `EXPLAIN` in `statement` returns.
async fn read_plan(client: &Client, statement: &str) -> Result<Value> {
    let prepared = client.prepare(statement).await?;
    assert_eq!(prepared.columns()[0].name(), "QUERY PLAN");
    assert_eq!(*prepared.columns()[0].type_(), Type::JSON);
    let messages = client.simple_query(statement).await?;
    let json = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    let report: Value = serde_json::from_str(json.context("EXPLAIN returned no row")?)?;
    Ok(report[0]["Plan"].clone())
}

#[tokio::test]
async fn a_json_plan_has_the_shape_of_postgres() -> Result<()> {
    let (cluster, key) = start_cluster(1).await?;
    let client = key.connect(cluster.node(1)).await?;
    client.batch_execute("create table boats (id int primary key, name text)").await?;
    client.batch_execute("insert into boats values (1, 'Ada'), (2, 'Bea'), (3, 'Cy')").await?;

    let plan = read_plan(&client, "explain (format json) select * from boats").await?;
    assert_eq!(plan["Node Type"], "Seq Scan", "{plan}");
    assert_eq!(plan["Relation Name"], "boats", "{plan}");
    assert_eq!(plan["Plan Rows"], 3, "{plan}");

    let options = "analyze true, buffers, timing off, format json";
    let statement = format!("explain ({options}) select max(name) from boats");
    let plan = read_plan(&client, &statement).await?;
    assert_eq!(plan["Actual Rows"], 1, "{plan}");
    assert_eq!(plan["Plans"][0]["Relation Name"], "boats", "{plan}");

    let plan = read_plan(&client, "explain (format json) delete from boats where id = 2").await?;
    assert_eq!(plan["Node Type"], "ModifyTable", "{plan}");
    assert_eq!(plan["Operation"], "Delete", "{plan}");
    assert_eq!(plan["Plans"][0]["Node Type"], "Index Scan", "{plan}");
    assert_eq!(client.query("select id from boats", &[]).await?.len(), 3);
    Ok(())
}
