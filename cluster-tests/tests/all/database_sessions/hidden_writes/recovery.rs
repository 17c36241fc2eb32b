//! After a failover or point-in-time recovery inside a transaction, all of it is visible or none.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, SPILL_EARLY_FLAG};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::readers::{VisibleChanges, check_readers};
use super::{CHANGES, OK, SCHEMA, SOON, SpillFixture, TOTALS, expect};
use crate::backup_target::{NEW_YEAR, restore, wait_for_archive, whole_backup};
use crate::backups::check;
use crate::mock_http::{MockConnection, read_request, start_server};

const POINTS: &str = "
    create extension if not exists vector;
    create table points (id int primary key, embedding vector(2));
    create index on points using hnsw (embedding vector_l2_ops);
    insert into points select n, ('[1,' || n || ']')::vector from generate_series(1, 12) n";
const REVERSE_POINTS: &str = "update points set embedding = ('[1,' || (13 - id) || ']')::vector";

/// The type, `code` and `body` of each change that a trigger has delivered.
type DeliveredChanges = Arc<Mutex<BTreeSet<String>>>;

async fn record_change(mut connection: MockConnection, changes: DeliveredChanges) -> Result<()> {
    let (_, body) = read_request(&mut connection).await?;
    let event: Value = serde_json::from_slice(&body)?;
    let row = if event["type"] == "DELETE" { &event["old_record"] } else { &event["record"] };
    changes.lock().unwrap().insert(json!([event["type"], row["code"], row["body"]]).to_string());
    Ok(connection.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").await?)
}

async fn create_trigger(cluster: &Cluster) -> Result<DeliveredChanges> {
    let changes = DeliveredChanges::default();
    let received = changes.clone();
    let url = start_server(move |connection| record_change(connection, received.clone())).await;
    let triggers = json!([{ "kind": "database", "collection": "items" }]);
    let webhook = json!({ "url": format!("{url}/hook"), "triggers": triggers });
    cluster.client(1).put("/admin/webhooks/items", &webhook).await?.ok()?;
    Ok(changes)
}

async fn check_nearest_points(fixture: &SpillFixture, expected: &str) -> Result<()> {
    let query = "select id from points order by embedding <-> '[1,0]' limit 3";
    for node in fixture.cluster.nodes() {
        expect(&fixture.login.connect(node).await?, query, expected).await?;
    }
    Ok(())
}

/// Checks that `items` has 30 rows with this sum, and is writable.
async fn check_restored(restored: &Cluster, sum: u64) -> Result<()> {
    let client = restored.client(1);
    let totals = restored.wait_until(SOON, "a read", || client.query_rows(TOTALS)).await?;
    ensure!(totals == json!([[30, sum]]), "expected the sum {sum}, got {totals}");
    client.query_rows("update items set amount = amount + 1").await?;
    let totals = client.query_rows(TOTALS).await?;
    ensure!(totals == json!([[30, sum + 30]]), "got {totals} after an update");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn triggers_searches_and_backups_ignore_the_rows_of_a_killed_leader() -> Result<()> {
    let flags = [SPILL_EARLY_FLAG, "--private-networks=127.0.0.0/8"];
    let fixture = SpillFixture::start_empty(3, &flags).await?;
    let cluster = &fixture.cluster;
    cluster.define_sql(SCHEMA).await?;
    cluster.define_sql(POINTS).await?;
    let delivered = create_trigger(cluster).await?;
    // These reads fill the search caches, which must then survive the hidden steps.
    check_readers(&fixture, VisibleChanges::None).await?;
    check_nearest_points(&fixture, "1 2 3").await?;

    let leader = cluster.wait_leader(SOON).await?;
    let lost = [REVERSE_POINTS, CHANGES[0], "update items set body = 'lost'", CHANGES[2]];
    let owner = fixture.begin_with(&lost).await?;
    check_nearest_points(&fixture, "1 2 3").await?;
    cluster.node(leader.id).kill()?;
    cluster.wait_leader_after(leader.term, SOON).await?;
    expect(&owner, "commit", "40001").await?;
    cluster.node(leader.id).start()?;
    cluster.wait_ready(SOON).await?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("failover.aero");
    let file = file.to_str().context("an invalid path")?;
    check(cluster, &["backup", "create", file], 0, &[]).await;
    check_readers(&fixture, VisibleChanges::None).await?;
    check_nearest_points(&fixture, "1 2 3").await?;

    let owner = fixture.begin_with(&CHANGES).await?;
    fixture.spill(&owner, REVERSE_POINTS).await?;
    expect(&owner, "commit", OK).await?;
    check_readers(&fixture, VisibleChanges::All).await?;
    check_nearest_points(&fixture, "12 11 10").await?;
    let mut expected = BTreeSet::new();
    for (kind, codes, body) in
        [("DELETE", 1..=10, "apple"), ("UPDATE", 11..=20, "pear"), ("INSERT", 31..=50, "pear")]
    {
        expected.extend(codes.map(|code| json!([kind, code, body]).to_string()));
    }
    let has_delivered = || async {
        let changes = delivered.lock().unwrap();
        ensure!(*changes == expected, "{changes:?}");
        Ok(())
    };
    cluster.wait_until(SOON, "exactly the committed changes", has_delivered).await?;

    let restored = Cluster::start(1, Options::unproxied()).await?;
    restore(cluster, &restored, &[file]).await;
    check_restored(&restored, 30).await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_to_each_revision_of_a_transaction_shows_all_rows_or_none() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let cluster = &fixture.cluster;
    let directory = tempfile::tempdir()?;
    let target = directory.path().to_str().context("an invalid path")?;
    check(cluster, &["backup", "schedule", "--to", target, "--cron", NEW_YEAR], 0, &[]).await;
    whole_backup(cluster, 1, "").await;

    let before = fixture.read_revision().await?;
    // Each revision costs a restore, so the transaction is short.
    let statements = [
        "insert into items select n, n, 5 from generate_series(31, 37) n",
        "delete from items where id <= 7",
    ];
    expect(&fixture.begin_with(&statements).await?, "commit", OK).await?;
    let commit = fixture.read_feed(before).await?[0]["revision"].as_u64().context("no revision")?;
    let index = cluster.wait_converged(SOON).await?.applied_index;
    // A later write ensures that the archive advances, whatever the entry at `index` holds.
    cluster.client(1).query_rows("insert into notes values (1)").await?;
    wait_for_archive(cluster, directory.path(), index).await;

    let restored = Cluster::start(1, Options::unproxied()).await?;
    for revision in before + 1..=commit {
        restore(cluster, &restored, &["--from", target, "--at", &revision.to_string()]).await;
        let sum = if revision == commit { 58 } else { 30 };
        check_restored(&restored, sum).await.with_context(|| format!("{revision} of {commit}"))?;
    }
    Ok(())
}
