//! `VACUUM FULL` erases deleted data from the files of every node, and changes nothing readable.
//!
//! `check` runs the CLI, and expects an exit code and some strings in its output.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options};
use serde_json::json;

use super::{SOON, TestAccount, expect_rows};
use crate::backups::check;

/// The random bytes in each table, which compression cannot shrink.
const TABLE_BYTES: u64 = 500 * 1_000;

/// The size of the RocksDB tables below `directory`.
fn measure_tables(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            bytes += measure_tables(&path)?;
        } else if path.extension().is_some_and(|extension| extension == "sst") {
            bytes += path.metadata()?.len();
        }
    }
    Ok(bytes)
}

/// Waits until the state and the Raft snapshot of every node have an expected size.
async fn wait_for_sizes(cluster: &Cluster, is_expected: impl Fn(u64) -> bool) -> Result<()> {
    let have_sizes = || async {
        for node in cluster.nodes() {
            for directory in ["state", "snapshots"] {
                let bytes = measure_tables(&node.data_dir().join(directory))?;
                ensure!(is_expected(bytes), "{directory} of node {} has {bytes} bytes", node.id());
            }
        }
        Ok(())
    };
    cluster.wait_until(SOON, "the size of the files", have_sizes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vacuum_erases_data_on_every_node_including_one_that_was_down() -> Result<()> {
    let args = vec![
        "--limit=history_seconds=1".to_owned(),
        "--limit=snapshot_log_bytes=1048576".to_owned(),
    ];
    let cluster = Cluster::start(3, Options { args, ..Options::unproxied() }).await?;
    for table in ["altered", "emptied", "dropped"] {
        let script = format!(
            "create table {table} (id int primary key, secret text);
             insert into {table} select n, encode(gen_random_bytes(1000), 'hex')
             from generate_series(1, 500) n"
        );
        cluster.define_sql(&script).await?;
    }
    wait_for_sizes(&cluster, |bytes| bytes > TABLE_BYTES).await?;
    cluster.node(3).terminate(SOON).await?;
    let client = cluster.client(1);
    client
        .query_rows("alter table altered drop secret; delete from emptied; drop table dropped")
        .await?;
    let rows = client.get("/api/altered?limit=3").await?.ok()?.body["items"].take();
    let keeps_nothing = || async {
        let notices = client.run_sql("vacuum full").await?.ok()?.body["notices"].to_string();
        ensure!(
            notices.contains("node 3 is unreachable") && !notices.contains("not erased"),
            "{notices}"
        );
        Ok(())
    };
    cluster.wait_until(SOON, "a vacuum after the history has expired", keeps_nothing).await?;
    check(&cluster, &["vacuum", "--status"], 1, &["node 3"]).await;
    cluster.node(3).start()?;
    wait_for_sizes(&cluster, |bytes| bytes < TABLE_BYTES / 2).await?;
    cluster.wait_converged(SOON).await?;
    assert_eq!(client.get("/api/altered?limit=3").await?.ok()?.body["items"], rows);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vacuum_keeps_history_and_snapshots() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql("create table people (id text primary key, name text, phone text)").await?;
    let client = cluster.client(1);
    let insert = "insert into people values ('a', 'Ann', '555'), ('b', 'Bob', '556')";
    let revision = client.run_sql(insert).await?.ok()?.body["revision"].take();
    client.query_rows("delete from people where id = 'b'").await?;
    check(&cluster, &["snapshot", "create", "good"], 0, &[]).await;
    client.query_rows("alter table people drop phone").await?;
    check(&cluster, &["vacuum", "people"], 0, &["not erased: before-schema-", "good"]).await;
    client.get(&format!("/api/people/b?as_of={revision}")).await?.ok()?;
    check(&cluster, &["snapshot", "restore", "good", "-c", "people", "--as", "copy"], 0, &[]).await;
    assert_eq!(client.get("/api/copy/a").await?.ok()?.body["phone"], "555");

    let user = TestAccount::sign_up(&client, "ann").await?;
    user.client.post("/admin/vacuum", &json!({})).await?.expect_status(403)?;
    check(&cluster, &["sql", "vacuum (full) auth.users, people"], 0, &["_users"]).await;
    check(&cluster, &["sql", "vacuum full missing"], 1, &["does not exist"]).await;
    check(&cluster, &["sql", "begin; vacuum full; commit"], 1, &["transaction block"]).await;
    expect_rows(&client, "select * from people", json!([["a", "Ann"]])).await
}
