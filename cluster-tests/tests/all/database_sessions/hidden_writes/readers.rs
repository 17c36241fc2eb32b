//! Tests that every kind of reader sees either all changes of a transaction that has spilled rows
//! to the log, or none.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{CHANGES, OK, SOON, SpillFixture, TOTALS, TOTALS_BEFORE, expect};
use crate::backups::check;

/// A condition in SQL and in REST, and how many rows match it before and after [`CHANGES`].
const FILTERS: [(&str, &str, usize, usize); 9] = [
    ("true", "", 30, 40),
    ("id = 1", "&id=eq.1", 1, 0),
    ("id = 31", "&id=eq.31", 0, 1),
    ("code > 25", "&code=gt.25", 5, 25),
    ("amount = 1", "&amount=eq.1", 30, 10),
    ("amount = 2", "&amount=eq.2", 0, 30),
    ("amount = 5", "&amount=eq.5", 0, 0),
    ("to_tsvector('english', body) @@ to_tsquery('apple')", "&body=fts(english).apple", 30, 10),
    ("to_tsvector('english', body) @@ to_tsquery('pear')", "&body=fts(english).pear", 0, 30),
];

#[derive(Clone, Copy)]
pub(super) enum VisibleChanges {
    None,
    All,
}

impl VisibleChanges {
    pub(super) fn choose<T>(self, before: T, after: T) -> T {
        match self {
            Self::None => before,
            Self::All => after,
        }
    }
}

/// Reads by key, by scan and through each index, on every node.
pub(super) async fn check_readers(fixture: &SpillFixture, visible: VisibleChanges) -> Result<()> {
    for node in fixture.cluster.nodes() {
        let connection = fixture.login.connect(node).await?;
        let http = fixture.cluster.client(node.id());
        for (condition, filter, before, after) in FILTERS {
            let count = visible.choose(before, after);
            let query = format!("select count(*) from items where {condition}");
            expect(&connection, &query, &count.to_string()).await?;
            let path = format!("/rest/v1/items?select=id{filter}");
            let request = http.request(reqwest::Method::GET, &path).header("prefer", "count=exact");
            let response = request.send().await?.ok()?;
            let range = response.header("content-range").context("no count")?;
            ensure!(range.ends_with(&format!("/{count}")), "{path}: expected {count}, got {range}");
            ensure!(response.body.as_array().map(Vec::len) == Some(count), "{path}: {response}");
        }
    }
    Ok(())
}

async fn read_as_of(fixture: &SpillFixture, point: &str) -> Result<Vec<Value>> {
    let path = format!("/api/items?limit=100&as_of={point}");
    let response = fixture.connect_http().await?.get(&path).await?.ok()?;
    response.body["items"].as_array().cloned().context("no items")
}

#[tokio::test]
async fn readers_see_spilled_rows_only_after_the_commit() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let owner = fixture.begin_with(&[]).await?;
    for statement in CHANGES {
        fixture.spill(&owner, statement).await?;
        check_readers(&fixture, VisibleChanges::None).await?;
    }
    // The owner's reads must not reach others through a cache.
    for (condition, _, _, after) in FILTERS {
        let query = format!("select count(*) from items where {condition}");
        expect(&owner, &query, &after.to_string()).await?;
    }
    check_readers(&fixture, VisibleChanges::None).await?;
    let reader = fixture.connect().await?;
    expect(&reader, "begin isolation level repeatable read", OK).await?;
    expect(&reader, TOTALS, TOTALS_BEFORE).await?;

    expect(&owner, "commit", OK).await?;
    check_readers(&fixture, VisibleChanges::All).await?;
    expect(&reader, TOTALS, TOTALS_BEFORE).await?;
    // This row was stored before the reader's snapshot, but committed after it.
    expect(&reader, "update items set amount = 0 where id = 11", "40001").await?;
    fixture.cluster.wait_converged(SOON).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn history_and_the_feed_show_net_changes_at_the_commit() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let before = fixture.read_revision().await?;
    let original = read_as_of(&fixture, &before.to_string()).await?;
    assert_eq!(original.len(), 30);
    let owner = fixture.begin_with(&CHANGES).await?;
    let inside = fixture.cluster.wait_converged(SOON).await?.revision;
    check(&fixture.cluster, &["snapshot", "create", "meanwhile"], 0, &[]).await;
    assert_eq!(read_as_of(&fixture, &inside.to_string()).await?, original);
    assert_eq!(fixture.read_feed(before).await?, Vec::<Value>::new());
    expect(&owner, "commit", OK).await?;

    let events = fixture.read_feed(before).await?;
    let count = |kind: &str| events.iter().filter(|event| event["type"] == kind).count();
    assert_eq!([count("insert"), count("update"), count("delete")], [20, 10, 10], "{events:?}");
    let commit = events[0]["revision"].as_u64().context("no revision")?;
    for event in &events {
        ensure!(event["revision"] == commit, "expected revision {commit}: {event}");
        ensure!(event["type"] == "insert" || event["previous"]["body"] == "apple", "{event}");
        ensure!(event["type"] == "delete" || event["document"]["body"] == "pear", "{event}");
    }
    assert_eq!(fixture.read_feed(inside).await?, events);
    assert_eq!(fixture.read_feed(commit).await?, Vec::<Value>::new());

    for revision in before..commit {
        assert_eq!(read_as_of(&fixture, &revision.to_string()).await?, original, "at {revision}");
    }
    assert_eq!(read_as_of(&fixture, "meanwhile").await?, original);
    assert_eq!(read_as_of(&fixture, &commit.to_string()).await?.len(), 40);
    Ok(())
}

#[tokio::test]
async fn a_client_that_polls_by_revision_misses_no_spilled_row() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let http = fixture.connect_http().await?;
    let poll = async |since: u64| {
        let query = serde_json::json!({ "filter": { "_revision": { "$gt": since } }, "limit": 99 });
        let page = http.post("/api/items/query", &query).await?.ok()?.body;
        let count = page["items"].as_array().context("no items")?.len();
        anyhow::Ok((count, page["revision"].as_u64().context("no revision")?))
    };
    let (_, before) = poll(0).await?;
    let owner = fixture.begin_with(&CHANGES).await?;
    let (early_rows, meanwhile) = poll(before).await?;
    expect(&owner, "commit", OK).await?;
    let (late_rows, after) = poll(meanwhile).await?;
    assert_eq!([early_rows, late_rows, poll(after).await?.0], [0, 30, 0]);
    Ok(())
}
