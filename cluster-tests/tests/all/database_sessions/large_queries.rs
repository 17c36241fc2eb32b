//! Tests queries that exceed their memory budget and spill to temporary files, and results that are
//! too large for one response of the leader.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Exposition, Options};
use tokio_postgres::NoTls;

use super::{OK, SOON, expect, start_cluster, start_cluster_with};
use crate::disk_full::TmpfsDisk;

const LATE_ROW: &str = "select g from generate_series(1, 20000) g order by -g offset 19999";
const ENDLESS_SORT: &str =
    "select a, b from generate_series(1, 9000) a, generate_series(1, 9000) b order by a - b";
const USED_BYTES: &str = "aerodb_query_temporary_bytes";

async fn read_metric(cluster: &Cluster, name: &str) -> Result<f64> {
    let response = cluster.client(1).get("/metrics").await?.ok()?;
    let metrics = Exposition::parse(response.body.as_str().context("no metrics")?)?;
    Ok(metrics.all(name).iter().map(|(_, value)| *value).sum())
}

/// The temporary files that node 1 has open, or that have a name in its data directory.
fn list_temporary_files(cluster: &Cluster) -> Result<Vec<PathBuf>> {
    let node = cluster.node(1);
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.pid().context("no process")?))?;
    let open = descriptors.flatten().filter_map(|entry| fs::read_link(entry.path()).ok());
    let named = fs::read_dir(node.data_dir())?.flatten().map(|entry| entry.path());
    Ok(open.chain(named).filter(|path| path.to_string_lossy().contains("/.spool-")).collect())
}

async fn check_files_used(cluster: &Cluster) -> Result<()> {
    ensure!(read_metric(cluster, USED_BYTES).await? > 0.0);
    ensure!(!list_temporary_files(cluster)?.is_empty());
    Ok(())
}

async fn check_files_freed(cluster: &Cluster) -> Result<()> {
    ensure!(read_metric(cluster, USED_BYTES).await? == 0.0);
    let files = list_temporary_files(cluster)?;
    ensure!(files.is_empty(), "temporary files remain: {files:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_spill_within_their_budget() -> Result<()> {
    let flags = ["--limit=query_bytes_max=1048576", "--limit=query_disk_bytes_max=8388608"];
    let options = Options { args: flags.map(str::to_owned).to_vec(), ..Options::unproxied() };
    let (cluster, login) = start_cluster_with(1, options).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, LATE_ROW, "1").await?;
    let report = client.query(format!("explain analyze {LATE_ROW}").as_str(), &[]).await?;
    ensure!(report.iter().any(|row| row.get::<_, &str>("access") == "temporary files: sort"));

    let too_large = "select repeat('x', 2000) || g from generate_series(1, 9000) g order by -g";
    expect(&client, too_large, "53400").await?;
    expect(&client, "begin; delete from test", OK).await?;
    expect(&client, &format!("insert into test (id) {LATE_ROW} returning id"), "1").await?;
    expect(&client, "commit", OK).await?;

    ensure!(read_metric(&cluster, "aerodb_query_temporary_written_bytes_total").await? > 0.0);
    check_files_freed(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_that_fills_the_disk_leaves_space_for_writes() -> Result<()> {
    const DISK_BYTES: u64 = 320 << 20;
    let args = vec!["--limit=query_bytes_max=1048576".to_owned()];
    let (cluster, login) = start_cluster_with(3, Options { args, ..Options::unproxied() }).await?;
    cluster.promote(2, SOON).await?;
    let node = cluster.node(1);
    node.kill()?;
    node.wipe()?;
    let Some(disk) = TmpfsDisk::mount(node.data_dir(), DISK_BYTES) else { return Ok(()) };
    node.start()?;
    cluster.wait_ready(SOON).await?;
    cluster.promote(1, SOON).await?;

    // Queries must leave a fifth of this disk free.
    disk.fill_except(DISK_BYTES / 4);
    let reader = login.connect(node).await?;
    let writer = login.connect(node).await?;
    let too_large = "select repeat('x', 2000) || g from generate_series(1, 90000) g order by -g";
    let write = || expect(&writer, "update test set value = value + 1", OK);
    tokio::try_join!(expect(&reader, too_large, "53100"), write())?;
    write().await?;
    cluster.wait_until(SOON, "cleanup", || check_files_freed(&cluster)).await?;
    node.kill()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_query_leaves_no_temporary_file() -> Result<()> {
    let args = vec!["--limit=query_bytes_max=1048576".to_owned()];
    let (cluster, login) = start_cluster_with(1, Options { args, ..Options::unproxied() }).await?;
    let node = cluster.node(1);
    let wait_for_files = || cluster.wait_until(SOON, "a spill", || check_files_used(&cluster));
    let wait_for_cleanup = || cluster.wait_until(SOON, "cleanup", || check_files_freed(&cluster));

    // The second query runs in a transaction on the leader.
    for script in [ENDLESS_SORT.to_owned(), format!("begin; delete from test; {ENDLESS_SORT}")] {
        let client = login.connect(node).await?;
        let cancel = async {
            wait_for_files().await?;
            client.cancel_token().cancel_query(NoTls).await.context("cannot cancel")
        };
        tokio::try_join!(expect(&client, &script, "57014"), cancel)?;
        wait_for_cleanup().await?;
        expect(&client, "rollback", OK).await?;

        // Aborting the connection's task closes its socket without a message.
        let (client, connection) = tokio_postgres::connect(&login.url(node), NoTls).await?;
        let connection = tokio::spawn(connection);
        let disconnect = async { wait_for_files().await.map(|()| connection.abort()) };
        tokio::try_join!(expect(&client, &script, "closed"), disconnect)?;
        wait_for_cleanup().await?;
    }

    let client = login.connect(node).await?;
    let kill = async { wait_for_files().await.and_then(|()| node.kill()) };
    tokio::try_join!(expect(&client, ENDLESS_SORT, "closed"), kill)?;
    node.start()?;
    cluster.wait_ready(SOON).await?;
    check_files_freed(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_has_written_returns_a_large_result() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "begin; delete from test", OK).await?;
    let query = "select g, repeat('x', 10000) from generate_series(1, $1::int) g";
    for count in [2_000_i32, 3] {
        let rows = client.query(query, &[&count]).await?;
        ensure!(rows.iter().map(|row| row.get::<_, i32>(0)).eq(1..=count));
    }
    expect(&client, "commit; select count(*) from test", "0").await
}

/// A REST aggregate that exceeds the limits of SQL is computed from the documents instead. The
/// filter on the system field `_revision` forces the same path with few rows.
#[tokio::test(flavor = "multi_thread")]
async fn a_rest_sum_over_documents_includes_nan() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "create table samples (id int primary key, kind int, x float8)", OK).await?;
    expect(&client, "insert into samples values (1, 1, 'NaN'), (2, 1, 5), (3, 2, 1.5)", OK).await?;
    expect(&client, "alter role authenticator set pgrst.db_aggregates_enabled = true", OK).await?;
    let path = "/rest/v1/samples?select=kind,x.sum()&_revision=gt.0&order=kind";
    let groups = cluster.client(1).get(path).await?.ok()?.body;
    ensure!(groups[0]["sum"] == "NaN" && groups[1]["sum"] == 1.5, "{groups}");
    Ok(())
}
