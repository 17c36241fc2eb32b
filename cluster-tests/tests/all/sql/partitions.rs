//! The document API, the change feed and snapshots treat a partitioned table as one collection.

use cluster_tests::{Cluster, Options};
use reqwest::Method;

use super::*;

const SCHEMA: &str = "
    create table visits (site int, n int) partition by list (site);
    create table first_site partition of visits for values in (1);
    create table second_site partition of visits for values in (2);
    create index on visits (n)";

/// Applies the feed after `since` to an empty table, and returns the values of `n` that remain.
async fn replay_feed(client: &TestClient, mut since: u64) -> Result<Vec<i64>> {
    let mut rows = std::collections::BTreeMap::new();
    loop {
        let path = format!("/api/visits/_changes?since={since}&limit=2");
        let body = client.get(&path).await?.ok()?.body;
        let lines = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
        let mut changes: Vec<serde_json::Value> =
            lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        let bookmark = changes.pop().context("no bookmark")?;
        for change in changes {
            let id = change["id"].to_string();
            match change["document"]["n"].as_i64() {
                Some(n) => rows.insert(id, n),
                None => rows.remove(&id),
            };
        }
        since = bookmark["revision"].as_u64().context("no revision")?;
        if bookmark["more"] != true {
            let mut values: Vec<_> = rows.into_values().collect();
            values.sort_unstable();
            return Ok(values);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn documents_and_their_feed_span_all_partitions() -> Result<()> {
    let cluster = Cluster::start(3, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let client = cluster.client(2);
    let start = client.get("/api/visits").await?.ok()?.body["revision"].as_u64().unwrap();
    client
        .query_rows("insert into visits select n % 2 + 1, n from generate_series(1, 5) n")
        .await?;

    let mut pages = Vec::new();
    let mut path = "/api/visits?order=n.desc&limit=2".to_owned();
    loop {
        let page = client.get(&path).await?.ok()?.body;
        pages.extend(page["items"].as_array().unwrap().iter().map(|it| it["n"].clone()));
        let Some(cursor) = page["next_cursor"].as_str() else { break };
        path = format!("/api/visits?order=n.desc&limit=2&cursor={cursor}");
    }
    assert_eq!(json!(pages), json!([5, 4, 3, 2, 1]));

    // The row keeps its ID when it moves, in either direction.
    let created = client.post("/api/visits", &json!({ "site": 2, "n": 6 })).await?.ok()?.body;
    let path = format!("/api/visits/{}", created["id"].as_str().unwrap());
    for site in [1, 2, 1] {
        let patch = client.request(Method::PATCH, &path).json(&json!({ "site": site }));
        patch.send().await?.ok()?;
        assert_eq!(client.get(&path).await?.ok()?.body["site"], site);
    }
    client.query_rows("truncate second_site").await?;
    assert_eq!(replay_feed(&client, start).await?, [2, 4, 6]);

    // No event reports these rows as deleted, so a subscriber must reload.
    let last = client.get("/api/visits").await?.ok()?.body["revision"].clone();
    client.query_rows("alter table visits detach partition first_site").await?;
    client.get(&format!("/api/visits/_changes?since={last}")).await?.expect_status(410)?;
    expect_rows(&client, "select n from first_site order by n", json!([[2], [4], [6]])).await
}

/// Restores `table` from the snapshot `old`, and returns the job once it has ended.
pub(crate) async fn restore_table(client: &TestClient, table: &str) -> Result<serde_json::Value> {
    let request = json!({ "collections": [table] });
    let begun = client.post("/admin/snapshots/old/restore", &request).await?.ok()?.body;
    let path = format!("/admin/restores/{}", begun["id"].as_str().context("no ID")?);
    let has_ended = || async {
        let job = client.get(&path).await?.ok()?.body;
        anyhow::ensure!(job["state"] == "done" || job["state"] == "refused", "{job}");
        Ok(job)
    };
    cluster_tests::wait_until(SOON, "the restore", has_ended).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_checks_foreign_keys_against_all_partitions() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let client = cluster.client(1);
    let schema = "
        create table sites (id int primary key) partition by range (id);
        create table all_sites partition of sites default;
        create table pages (site int references sites);
        insert into sites values (1); insert into pages values (1)";
    client.run_sql(schema).await?.ok()?;
    client.post("/admin/snapshots", &json!({ "name": "old" })).await?.ok()?;
    client.run_sql("insert into sites values (2); update pages set site = 2").await?.ok()?;
    for (table, state) in
        [("all_sites", "refused"), ("sites", "refused"), ("pages", "done"), ("sites", "done")]
    {
        assert_eq!(restore_table(&client, table).await?["state"], state, "{table}");
    }
    expect_rows(&client, "select id from sites join pages on id = site", json!([[1]])).await?;

    // The snapshot has the rows of a dropped table only under the names of its partitions.
    client.query_rows("drop table sites cascade").await?;
    client.get("/api/sites?as_of=old").await?.expect_status(410)?;
    let saved = client.get("/api/all_sites?as_of=old").await?.ok()?.body;
    assert_eq!(saved["items"].as_array().map(Vec::len), Some(1));
    Ok(())
}
