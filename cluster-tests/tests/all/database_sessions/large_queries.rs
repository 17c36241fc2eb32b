//! Queries that continue in temporary files, and results that exceed one response of the leader.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Exposition, Options};

use super::{OK, expect, start_cluster, start_cluster_with};

const LATE_ROW: &str = "select g from generate_series(1, 20000) g order by -g offset 19999";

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

    let response = cluster.client(1).get("/metrics").await?.ok()?;
    let metrics = Exposition::parse(response.body.as_str().context("no metrics")?)?;
    let read = |name: &str| metrics.all(name).iter().map(|(_, value)| *value).sum::<f64>();
    ensure!(read("aerodb_query_temporary_written_bytes_total") > 0.0);
    ensure!(read("aerodb_query_temporary_bytes") == 0.0);
    Ok(())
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
