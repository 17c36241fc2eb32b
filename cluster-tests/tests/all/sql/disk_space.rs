//! A node's disk space follows its live data, and `/admin/disk-use` accounts for all of it.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options};
use serde_json::Value;

use crate::backups::check;

const MIB: u64 = 1 << 20;
/// The random bytes in the table, which compression cannot shrink.
const TABLE_BYTES: u64 = 2_000 * 8 * 1_024;
/// The formula of `docs/operations/sizing.md` allows 128 MiB beyond 1.5 times the data. This is
/// less, so that a small table can exceed it.
const SLACK_BYTES: u64 = 24 * MIB;
/// History expires, a flush follows, and then the compactions.
const RECLAIMED: Duration = Duration::from_secs(120);

/// The disk space of some parts of `dir`, according to `du`.
fn measure(dir: &Path, parts: &[&str]) -> Result<u64> {
    let output = Command::new("du").arg("-sck").args(parts).current_dir(dir).output()?;
    let text = String::from_utf8(output.stdout)?;
    let total = text.lines().last().and_then(|line| line.split_whitespace().next());
    Ok(total.context("du printed no total")?.parse::<u64>()? << 10)
}

/// Waits until the database takes no more than the formula allows for `data_bytes`.
async fn wait_for_formula(cluster: &Cluster, data_bytes: u64) -> Result<()> {
    let fits = || async {
        let bytes = measure(cluster.node(1).data_dir(), &["state", "snapshots"])?;
        ensure!(bytes <= data_bytes * 3 / 2 + SLACK_BYTES, "the database takes {bytes} bytes");
        Ok(())
    };
    cluster.wait_until(RECLAIMED, "the space to return", fits).await
}

/// Waits until the report attributes the table to `part`, and agrees with `du`.
async fn wait_for_report(cluster: &Cluster, part: &str) -> Result<Value> {
    let is_complete = || async {
        let report = cluster.client(1).get("/admin/disk-use").await?.ok()?.body;
        let directory = report["directory"].as_object().context("no directory")?;
        let read = |name: &str| directory[name].as_u64().unwrap_or_default();
        let total = read("total_bytes");
        assert_eq!(directory.keys().map(|name| read(name)).sum::<u64>(), 2 * total, "{report}");
        ensure!(total.abs_diff(measure(cluster.node(1).data_dir(), &["."])?) < MIB, "{report}");
        ensure!(read(part) > TABLE_BYTES * 9 / 10, "{report}");
        Ok(report)
    };
    cluster.wait_until(RECLAIMED, part, is_complete).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_node_holds_to_the_formula_for_disk_space() -> Result<()> {
    check_formula(8).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_formula_for_disk_space_covers_large_values() -> Result<()> {
    check_formula(16).await
}

/// Loads, updates and drops a table whose rows have a value of `value_kib`.
async fn check_formula(value_kib: u64) -> Result<()> {
    let limits = ["--limit=history_seconds=1", "--limit=snapshot_log_bytes=8388608"];
    let args = limits.map(str::to_owned).to_vec();
    let cluster = Cluster::start(1, Options { args, ..Options::unproxied() }).await?;
    let client = cluster.client(1);
    let body = vec!["gen_random_bytes(1024)"; value_kib as usize].join(" || ");
    let row_count = TABLE_BYTES / (value_kib << 10);
    cluster.define_sql("create table archive (id int primary key, body bytea)").await?;
    for round in 0..4 {
        for first in (0..row_count).step_by(100) {
            let last = first + 99;
            let statement = if round == 0 {
                format!("insert into archive select generate_series({first}, {last}), {body}")
            } else {
                format!("update archive set body = {body} where id between {first} and {last}")
            };
            client.query_rows(&statement).await?;
        }
    }
    wait_for_formula(&cluster, TABLE_BYTES).await?;
    wait_for_report(&cluster, "rows_bytes").await?;

    client.query_rows("drop table archive").await?;
    let report = wait_for_report(&cluster, "dropped_bytes").await?;
    assert_eq!(report["dropped"][0]["name"], "archive", "{report}");
    check(&cluster, &["db", "disk-use"], 0, &["dropped tables", "archive"]).await;
    let snapshots = client.get("/admin/snapshots").await?.ok()?.body;
    for snapshot in snapshots["items"].as_array().context("no snapshots")? {
        let name = snapshot["name"].as_str().context("no name")?;
        client.delete(&format!("/admin/snapshots/{name}")).await?.ok()?;
    }
    let is_gone = || async {
        let bytes = measure(cluster.node(1).data_dir(), &["state", "snapshots"])?;
        ensure!(bytes < TABLE_BYTES * 3 / 4, "the database takes {bytes} bytes");
        Ok(())
    };
    cluster.wait_until(RECLAIMED, "the dropped table's space to return", is_gone).await
}
