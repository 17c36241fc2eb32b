//! `TRUNCATE` clears tables by hidden steps.

use anyhow::{Result, ensure};
use serde_json::json;

use super::readers::{VisibleChanges, check_readers};
use super::{OK, SpillFixture, TOTALS, expect};

#[tokio::test]
async fn a_truncation_is_hidden_until_it_commits() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let owner = fixture.begin_with(&["truncate items cascade"]).await?;
    expect(&owner, "select count(*) from items", "0").await?;
    check_readers(&fixture, VisibleChanges::None).await?;
    expect(&owner, "rollback", OK).await?;
    // This waits until the steps are reverted.
    expect(&owner, "insert into items values (31); delete from items where id = 31", OK).await?;
    check_readers(&fixture, VisibleChanges::None).await?;

    let before = fixture.read_revision().await?;
    fixture.spill(&owner, "truncate items cascade").await?;
    let events = fixture.read_feed(before).await?;
    ensure!(events.len() == 30, "{events:?}");
    expect(&owner, "insert into items values (1, 2, 7, 'apple')", OK).await?;
    expect(&owner, TOTALS, "1,7").await?;
    let search =
        "select count(*) from items where to_tsvector('english', body) @@ to_tsquery('apple')";
    expect(&owner, search, "1").await?;
    Ok(())
}

#[tokio::test]
async fn an_online_truncation_waits_for_a_writer_without_deleting_rows() -> Result<()> {
    const PATH: &str = "/admin/sql/migrations";
    let fixture = SpillFixture::start(1).await?;
    let client = fixture.connect_http().await?;
    let writer = fixture.connect().await?;
    expect(&writer, "insert into notes values (1)", OK).await?;
    let sql = "-- aerodb:no-transaction\ntruncate notes";
    let file = json!({ "version": "1", "name": "clear", "sql": sql });
    let start = json!({ "action": "start", "file": file, "snapshot": "before" });
    client.post(PATH, &start).await?.ok()?;

    expect(&writer, "begin; insert into notes values (2)", OK).await?;
    let advance = json!({ "action": "advance", "version": "1" });
    let mut status = client.post(PATH, &advance).await?.ok()?.body;
    ensure!(status["current"]["phase"] == "running", "{status}");
    expect(&writer, "select count(*) from notes", "2").await?;
    expect(&writer, "commit", OK).await?;
    while status["current"]["phase"] == "running" {
        status = client.post(PATH, &advance).await?.ok()?.body;
    }
    expect(&writer, "select count(*) from notes", "0").await
}
