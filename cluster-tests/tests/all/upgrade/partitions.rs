//! Tests the conversion to feature level 12, which turns each partition into a table.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, wait_until};
use serde_json::{Value, json};

use super::{SOON, find_release, start_release, upgrade_node};
use crate::sql::partitions::restore_table;

const SCHEMA: &str = "
    alter database postgres set aerodb.postgres_rules = on;
    create table games (id serial primary key, note text) partition by range (id);
    create table early_games partition of games for values from (0) to (100);
    create table later_games partition of games default;
    create index on early_games (note);
    alter table early_games enable row level security;
    create policy open on early_games using (true);
    grant select on early_games to anon;
    create table goals (game int references games, minute int) partition by hash (game);
    create table even_goals partition of goals for values with (modulus 2, remainder 0);
    create table odd_goals partition of goals for values with (modulus 2, remainder 1);
    insert into games (note) select 'stored' from generate_series(1, 1500);
    insert into goals select n % 1500 + 1, n from generate_series(1, 3000) n";

async fn wait_for_table(cluster: &Cluster, partition: &str) -> Result<()> {
    let query = format!("select count(*) from pg_class where oid = to_regclass('{partition}')");
    let exists = || async {
        // A node of the release lists partitions too, but has no collections for them.
        cluster.client(2).get(&format!("/admin/collections/{partition}")).await?.ok()?;
        ensure!(cluster.client(2).query_rows(&query).await? == json!([[1]]));
        Ok(())
    };
    wait_until(2 * SOON, partition, exists).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_become_tables_under_load_and_after_a_failover() -> Result<()> {
    let Some(release) = find_release() else { return Ok(()) };
    let cluster = start_release(&release, Options::unproxied()).await;
    cluster.client(1).run_sql(SCHEMA).await?.ok()?;
    let is_done = AtomicBool::new(false);
    let acknowledged = AtomicU64::new(0);
    let load = async {
        let client = cluster.client(2);
        while !is_done.load(Ordering::Relaxed) {
            if client.query_rows("insert into games (note) values ('new')").await.is_ok() {
                acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            if let Ok(count) = client.query_rows("select count(*) from goals").await {
                ensure!(count == json!([[3000]]), "a reader counted {count}");
            }
        }
        Ok(())
    };
    let upgrade = async {
        upgrade_node(&cluster, 1).await?;
        upgrade_node(&cluster, 2).await?;
        cluster.promote(1, SOON).await?;
        upgrade_node(&cluster, 3).await?;
        wait_for_table(&cluster, "early_games").await?;
        cluster.node(1).kill()?;
        wait_for_table(&cluster, "even_goals").await
    };
    let upgrade = async {
        let result = upgrade.await;
        is_done.store(true, Ordering::Relaxed);
        result
    };
    let (loaded, upgraded) = tokio::join!(load, upgrade);
    upgraded.and(loaded)?;

    cluster.node(1).start()?;
    cluster.wait_ready(SOON).await?;
    let client = cluster.client(1);
    let counts = format!(
        "select (select count(*) from early_games),
           (select count(*) from later_games where note = 'stored'),
           (select count(*) from even_goals) + (select count(*) from odd_goals),
           (select count(*) >= {} from games where note = 'new')",
        acknowledged.into_inner()
    );
    assert_eq!(client.query_rows(&counts).await?, json!([[99, 1401, 3000, true]]));
    let orphan = client.run_sql("delete from games where id = 5").await?;
    assert_eq!(orphan.body["sql"]["sqlstate"], "23503", "{}", orphan.body);
    client.with_token(None).get("/rest/v1/early_games").await?.expect_status(401)?;
    cluster.wait_converged(SOON).await.map(drop)
}

/// The number of events in the feed of `goals` after `since`.
async fn count_events(cluster: &Cluster, since: &Value) -> Result<usize> {
    let body =
        cluster.client(2).get(&format!("/api/goals/_changes?since={since}")).await?.ok()?.body;
    let lines = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
    let last: Value = serde_json::from_str(lines.lines().last().unwrap_or_default())?;
    ensure!(last["type"] == "bookmark", "the feed ended with {last}");
    Ok(lines.lines().count() - 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_snapshots_and_project_files_outlast_the_conversion() -> Result<()> {
    let Some(release) = find_release() else { return Ok(()) };
    let cluster = start_release(&release, Options::unproxied()).await;
    let client = cluster.client(1);
    client.run_sql(SCHEMA).await?.ok()?;
    let snapshot = client.post("/admin/snapshots", &json!({ "name": "old" })).await?.ok()?.body;
    let files = client.get("/admin/project").await?.ok()?.body["files"].take();
    client.query_rows("delete from goals where minute <= 2").await?;
    for node in 1..=3 {
        upgrade_node(&cluster, node).await?;
    }
    wait_for_table(&cluster, "early_games").await?;
    wait_for_table(&cluster, "even_goals").await?;
    client.query_rows("delete from even_goals where minute in (3, 4)").await?;
    client.query_rows("delete from odd_goals where minute in (3, 4)").await?;
    client.query_rows("insert into later_games (note) values ('new')").await?;

    let push = client.request(reqwest::Method::PUT, "/admin/project?dry_run=true");
    let compared = push.json(&json!({ "files": files, "sql": true })).send().await?.ok()?.body;
    assert_eq!(compared["changes"], json!([]));

    let revision = &snapshot["revision"];
    assert_eq!(count_events(&cluster, revision).await?, 4);
    let past = client.get(&format!("/api/goals?as_of={revision}&count=exact")).await?.ok()?.body;
    assert_eq!(past["count"], 3000);
    let path = "/admin/snapshots/old/differences?collection=goals";
    let compared = &client.get(path).await?.ok()?.body["collections"][0];
    assert_eq!(
        json!([compared["added"], compared["changed"], compared["deleted"]]),
        json!([0, 0, 4])
    );

    let counts = "select (select count(*) from games), (select count(*) from early_games),
                    (select count(*) from even_goals) + (select count(*) from odd_goals)";
    // A rename discards the revision of the conversion, which a restore must not need.
    client.query_rows("alter table goals rename to hits").await?;
    client.query_rows("alter table hits rename to goals").await?;
    for (table, expected) in [("goals", [1501, 99, 3000]), ("games", [1500, 99, 3000])] {
        let job = restore_table(&client, table).await?;
        assert_eq!(job["state"], "done", "{job}");
        assert_eq!(client.query_rows(counts).await?, json!([expected]));
    }

    client.query_rows("drop table odd_goals").await?;
    let job = restore_table(&client, "goals").await?;
    assert_eq!(job["problems"][0]["message"], "no partition accepts it: create one", "{job}");

    client.query_rows("drop table goals, games").await?;
    let job = restore_table(&client, "games").await?;
    assert_eq!(job["state"], "done", "{job}");
    wait_for_table(&cluster, "early_games").await?;
    assert_eq!(client.query_rows("select count(*) from later_games").await?, json!([[1401]]));
    Ok(())
}
