//! Tests that migrations and seeds that 0.3.0 has left unfinished can be resumed or reverted after
//! an upgrade.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;

use super::stored_data::start_stored_node;
use crate::backups::check;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_of_0_3_0_resumes() -> Result<()> {
    let cluster = start_stored_node("unfinished-migration").await?;
    let anonymous = cluster.client(1).with_token(None);
    anonymous.get("/rest/v1/items").await?.expect_status(503)?;

    cluster.client(1).query_rows("delete from gate").await?;
    check(&cluster, &["migration", "resume"], 0, &["applied 2"]).await;
    assert_eq!(
        cluster.client(1).query_rows("select id from notes order by id").await?,
        json!([[7], [8]])
    );
    let items = anonymous.get("/rest/v1/items?select=id,amount").await?.body;
    assert_eq!(items, json!([{ "id": 2, "amount": 20 }]));
    assert_eq!(anonymous.call_rpc("ping", &json!({})).await?.body, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_of_0_3_0_reverts() -> Result<()> {
    let cluster = start_stored_node("unfinished-migration").await?;
    assert_eq!(cluster.client(1).query_rows("select id from notes").await?, json!([[2]]));

    check(&cluster, &["migration", "revert", "--yes"], 0, &["reverted 2"]).await;
    assert_eq!(
        cluster.client(1).query_rows("select id from notes order by id").await?,
        json!([[1], [2]])
    );
    let anonymous = cluster.client(1).with_token(None);
    let items = anonymous.get("/rest/v1/items?select=label,amount").await?.body;
    assert_eq!(items, json!([{ "label": "a", "amount": "10" }]));
    ensure!(cluster.client(1).query_rows("select ping()").await.is_err(), "the function remains");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_of_0_3_0_resumes_after_its_last_part() -> Result<()> {
    const COUNT: &str = "select count(*) from pages";
    let rows = format!("{}\n", "x".repeat(50_000)).repeat(95);
    let seed = format!("copy pages (body) from stdin;\n{rows}\\.\ninsert into gate values (1);\n");
    let root = tempfile::tempdir()?;
    let directory = root.path().join("migrations");
    fs::create_dir(&directory)?;
    fs::write(directory.join("1_schema.sql"), include_str!("stored/1_schema.sql"))?;
    fs::write(root.path().join("seed.sql"), seed)?;
    let cluster = start_stored_node("unfinished-seed").await?;
    assert_ne!(cluster.client(1).query_rows(COUNT).await?, json!([[0]]));

    cluster.client(1).query_rows("delete from gate").await?;
    let directory = directory.display().to_string();
    let up = ["migration", "up", "--include-seed", "--dir", directory.as_str()];
    check(&cluster, &up, 0, &[]).await;
    assert_eq!(cluster.client(1).query_rows(COUNT).await?, json!([[95]]));
    assert_eq!(cluster.client(1).query_rows("select id from gate").await?, json!([[1]]));
    Ok(())
}
