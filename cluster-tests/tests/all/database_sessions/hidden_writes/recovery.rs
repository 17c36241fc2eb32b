//! Kills the leader after each log entry of a transaction that spills its rows to the log (see the
//! parent module). Readers, search indexes, the change feed, triggers, backups and point-in-time
//! recovery must show all of its rows or none.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, SPILL_EARLY_FLAG};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio_postgres::Client;

use super::readers::VisibleChanges;
use super::rollbacks::{NO_TIMEOUTS, read_digest};
use super::{OK, SOON, SpillFixture, expect};
use crate::backup_target::{NEW_YEAR, restore, wait_for_archive, whole_backup};
use crate::backups::check;
use crate::mock_http::{MockConnection, read_request, start_server};

/// With the default `padding`, a single row is large enough to spill as its own hidden batch.
const SCHEMA: &str = "
    create extension if not exists vector;
    create table items (
      id int primary key, code int unique, body text, embedding vector(2),
      padding text default repeat('x', 2000));
    create index on items using gin (to_tsvector('english', body));
    create index on items using hnsw (embedding vector_l2_ops);
    create table notes (id int primary key);
    insert into items (id, code, body, embedding)
    select n, n, 'apple', ('[1,' || n || ']')::vector from generate_series(1, 4) n";

/// The transaction. Each group of statements writes exactly one log entry, so the leader is idle
/// between any two entries. `:round` tells the rows of different attempts apart.
const ENTRIES: [&[&str]; 5] = [
    // The fourth row exceeds the threshold, so the table is marked. That row is too small to make
    // its statement spill, so the mark is the only log entry.
    &[
        "insert into items (id, code, body, embedding)
         select n, n, 'pear', '[1,0]'::vector from generate_series(5, 7) n",
        "insert into items values (8, 8, 'pear', '[1,0]', '')",
    ],
    // This deletes nothing, but the four rows above spill before it runs.
    &["delete from notes"],
    &["update items set code = 20, body = 'pear', embedding = '[1,9]' where id = 1"],
    &["truncate items"],
    // The note stays in memory until the commit.
    &[
        "insert into items (id, code, body, embedding) values (9, 100 + :round, 'pear', '[1,0]')",
        "insert into notes values (1)",
    ],
];

/// Queries through each access path, with their results before and after the transaction.
const QUERIES: [(&str, u64, u64); 8] = [
    ("select count(*) from items", 4, 1),
    ("select sum(id) from items", 10, 9),
    ("select count(*) from items where id = 1 and body = 'apple'", 1, 0),
    ("select count(*) from items where code > 4", 0, 1),
    ("select count(*) from items where to_tsvector('english', body) @@ to_tsquery('apple')", 4, 0),
    ("select count(*) from items where to_tsvector('english', body) @@ to_tsquery('pear')", 0, 1),
    ("select id from items order by embedding <-> '[1,0]' limit 1", 1, 9),
    ("select count(*) from notes", 0, 1),
];
/// REST filters, with the IDs that they return before and after the transaction.
const FILTERS: [(&str, &[u64], &[u64]); 3] = [
    ("", &[1, 2, 3, 4], &[9]),
    ("&body=fts(english).apple", &[1, 2, 3, 4], &[]),
    ("&body=fts(english).pear", &[], &[9]),
];
/// The round in which the transaction commits. Each earlier round `n` kills the leader after the
/// first `n` of the [`ENTRIES`].
const COMMIT_ROUND: usize = ENTRIES.len() + 1;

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

/// The state in which a leader was killed.
struct KillPoint {
    revision: u64,
    backup_file: String,
    visible: VisibleChanges,
}

/// A cluster with everything that observes `items`.
struct ObservedCluster {
    fixture: SpillFixture,
    delivered: DeliveredChanges,
    /// The revision and the digest before the first round.
    first_revision: u64,
    digest: String,
}

impl ObservedCluster {
    async fn start(archive: &str) -> Result<Self> {
        let flags = [SPILL_EARLY_FLAG, "--private-networks=127.0.0.0/8"];
        let fixture = SpillFixture::start_empty(3, &flags).await?;
        let cluster = &fixture.cluster;
        cluster.define_sql(SCHEMA).await?;
        let delivered = create_trigger(cluster).await?;
        check(cluster, &["backup", "schedule", "--to", archive, "--cron", NEW_YEAR], 0, &[]).await;
        whole_backup(cluster, 1, "").await;
        let first_revision = fixture.read_revision().await?;
        let digest = read_digest(&fixture).await?;
        Ok(Self { fixture, delivered, first_revision, digest })
    }

    /// Checks the readers and search indexes of each running node, the feed and the trigger.
    async fn check_observers(&self, visible: VisibleChanges) -> Result<()> {
        let cluster = &self.fixture.cluster;
        for node in cluster.nodes().iter().filter(|node| node.is_running()) {
            let connection = self.fixture.login.connect(node).await?;
            for (query, before, after) in QUERIES {
                expect(&connection, query, &visible.choose(before, after).to_string()).await?;
            }
            for (filter, before, after) in FILTERS {
                let path = format!("/rest/v1/items?select=id&order=id{filter}");
                let rows = cluster.client(node.id()).get(&path).await?.ok()?.body;
                let ids = visible.choose(before, after);
                let expected: Value = ids.iter().map(|id| json!({ "id": id })).collect();
                ensure!(rows == expected, "node {}, {path}: {rows}", node.id());
            }
        }

        let events = self.fixture.read_feed(self.first_revision).await?;
        let count = |kind: &str| events.iter().filter(|event| event["type"] == kind).count();
        let counts = [count("insert"), count("update"), count("delete")];
        ensure!(counts == visible.choose([0, 0, 0], [1, 0, 4]), "{events:?}");
        ensure!(events.iter().all(|it| it["revision"] == events[0]["revision"]), "{events:?}");

        // Deliveries accumulate, so a wrong one that is still in flight fails a later check.
        let mut committed: BTreeSet<String> =
            (1..=4).map(|code| json!(["DELETE", code, "apple"]).to_string()).collect();
        committed.insert(json!(["INSERT", 100 + COMMIT_ROUND, "pear"]).to_string());
        let expected = visible.choose(BTreeSet::new(), committed);
        let has_delivered = || async {
            let changes = self.delivered.lock().unwrap();
            ensure!(*changes == expected, "{changes:?}");
            Ok(())
        };
        cluster.wait_until(SOON, "exactly the committed changes", has_delivered).await
    }

    /// Runs the transaction until it has written `round` log entries.
    async fn write_entries(&self, round: usize) -> Result<Client> {
        let owner = self.fixture.connect().await?;
        expect(&owner, NO_TIMEOUTS, OK).await?;
        expect(&owner, "begin", OK).await?;
        let mut batch_count = self.fixture.count_batches().await? as usize;
        for statements in ENTRIES.into_iter().take(round) {
            for statement in statements {
                expect(&owner, &statement.replace(":round", &round.to_string()), OK).await?;
            }
            batch_count += 1;
            assert_eq!(self.fixture.count_batches().await? as usize, batch_count, "{statements:?}");
        }
        if round == COMMIT_ROUND {
            expect(&owner, "commit", OK).await?;
            assert_eq!(self.fixture.count_batches().await? as usize, batch_count, "the commit");
        }
        Ok(owner)
    }

    async fn count_batches_except(&self, excluded: u64) -> Result<usize> {
        let mut count = 0;
        for node in self.fixture.cluster.ids().filter(|node| *node != excluded) {
            count += self.fixture.count_batches_of(node).await? as usize;
        }
        Ok(count)
    }

    /// Kills the leader after `round` entries, and restarts it. The backup goes into `directory`.
    async fn run_round(&self, round: usize, directory: &Path) -> Result<KillPoint> {
        let cluster = &self.fixture.cluster;
        let visible = if round < COMMIT_ROUND { VisibleChanges::None } else { VisibleChanges::All };
        let owner = self.write_entries(round).await?;
        let revision = cluster.wait_converged(SOON).await?.revision;
        let backup_file = directory.join(format!("{round}.aero")).display().to_string();
        check(cluster, &["backup", "create", &backup_file], 0, &[]).await;
        self.check_observers(visible).await.context("before the kill")?;
        let digest = match visible {
            VisibleChanges::None => self.digest.clone(),
            VisibleChanges::All => read_digest(&self.fixture).await?,
        };

        let leader = cluster.wait_leader(SOON).await?;
        let earlier = self.count_batches_except(leader.id).await?;
        cluster.node(leader.id).kill()?;
        cluster.wait_leader_after(leader.term, SOON).await?;
        self.check_observers(visible).await.context("after the failover")?;
        if round < COMMIT_ROUND {
            expect(&owner, "commit", "40001").await?;
            // Wait for the new leader to revert every entry. The digest excludes hidden writes, so
            // comparing it proves nothing while the table is still marked.
            let has_reverted = || async {
                let count = self.count_batches_except(leader.id).await? - earlier;
                ensure!(count >= round, "{count} reverts");
                Ok(())
            };
            cluster.wait_until(SOON, "a revert of each entry", has_reverted).await?;
        }

        cluster.node(leader.id).start()?;
        cluster.wait_ready(SOON).await?;
        cluster.wait_converged(SOON).await?;
        self.check_observers(visible).await.context("after the restart")?;
        ensure!(read_digest(&self.fixture).await? == digest, "the digest has changed");
        Ok(KillPoint { revision, backup_file, visible })
    }

    /// Replaces the data of `restored` with the backup that the arguments `source` select.
    async fn check_restore(
        &self,
        restored: &Cluster,
        source: &[&str],
        visible: VisibleChanges,
    ) -> Result<()> {
        restore(&self.fixture.cluster, restored, source).await;
        let client = restored.client(1);
        for (query, before, after) in QUERIES {
            let rows = restored.wait_until(SOON, "a read", || client.query_rows(query)).await?;
            let expected = visible.choose(before, after);
            ensure!(rows == json!([[expected]]), "{source:?}, {query}: {rows}");
        }
        // The table is writable, and the keys of hidden rows are free.
        client.query_rows("insert into items (id, code) values (5, 5), (8, 20)").await?;
        let rows = client.query_rows("select sum(id) from items where id not in (5, 8)").await?;
        let expected = visible.choose(10, 9);
        ensure!(rows == json!([[expected]]), "{source:?}, after a write: {rows}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_killed_after_any_entry_leaves_all_rows_or_none() -> Result<()> {
    let backups = tempfile::tempdir()?;
    let archive = tempfile::tempdir()?;
    let target = archive.path().to_str().context("an invalid path")?;
    let observed = ObservedCluster::start(target).await?;
    // These reads fill the search caches, which must then survive the hidden batches.
    observed.check_observers(VisibleChanges::None).await?;
    let mut points = Vec::new();
    for round in 1..=COMMIT_ROUND {
        let point = observed.run_round(round, backups.path()).await;
        points.push(point.with_context(|| format!("entry {round}"))?);
    }

    let cluster = &observed.fixture.cluster;
    let index = cluster.wait_converged(SOON).await?.applied_index;
    // A later write ensures that the archive advances, whatever the entry at `index` holds.
    cluster.client(1).query_rows("insert into notes values (2)").await?;
    let restored = Cluster::start(1, Options::unproxied()).await?;
    for point in &points {
        observed.check_restore(&restored, &[point.backup_file.as_str()], point.visible).await?;
    }
    wait_for_archive(cluster, archive.path(), index).await;
    for point in &points {
        let revision = point.revision.to_string();
        let source = ["--from", target, "--at", revision.as_str()];
        observed.check_restore(&restored, &source, point.visible).await?;
    }
    Ok(())
}
