//! The sessions of PostgreSQL connections: transactions, isolation, access and failover.

mod access;
mod batched_ddl;
mod failover;
mod hidden_writes;
mod initial_grants;
mod large_copies;
mod large_queries;
mod large_values;
mod leader_changes;
mod legacy_claims;
mod memory;
mod messages;
mod parameter_defaults;
mod point_lookups;
mod scenarios;
mod schemaless_parameters;
mod script_locks;
mod sequences;
mod sleeps;
mod streamed_copies;
mod time_limits;

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, DatabaseLogin, Options};
use tokio::time::timeout;
use tokio_postgres::{Client, SimpleQueryMessage};

const SOON: Duration = Duration::from_secs(30);
/// The result of a script that succeeds without rows.
const OK: &str = "ok";
const RESET_ROWS: &str = "delete from test; insert into test values (1, 10), (2, 20)";

/// Starts nodes with the table `test`, and creates a login with full rights.
async fn start_cluster(node_count: usize) -> Result<(Cluster, DatabaseLogin)> {
    start_cluster_with(node_count, Options::unproxied()).await
}

async fn start_cluster_with(
    node_count: usize,
    options: Options,
) -> Result<(Cluster, DatabaseLogin)> {
    let options = Options { postgres: true, ..options };
    let cluster = Cluster::start(node_count, options).await?;
    let login = cluster.create_login("app", "service").await?;
    let client = login.connect(cluster.node(1)).await?;
    // These are the settings of a Supabase project.
    let settings = "alter database postgres set aerodb.expose_connection_objects = on";
    expect(&client, settings, OK).await?;
    expect(&client, "create table test (id int primary key, value int)", OK).await?;
    expect(&client, RESET_ROWS, OK).await?;
    Ok((cluster, login))
}

/// Checks the result of a script: a SQLSTATE, [`OK`], or rows such as `1,10 2,20`.
async fn expect(client: &Client, script: &str, expected: &str) -> Result<()> {
    check_result(script, timeout(SOON, client.simple_query(script)).await?, expected)
}

fn check_result(
    script: &str,
    result: Result<Vec<SimpleQueryMessage>, tokio_postgres::Error>,
    expected: &str,
) -> Result<()> {
    let mut rows = Vec::new();
    for message in result.iter().flatten() {
        if let SimpleQueryMessage::Row(row) = message {
            let cells: Vec<_> = (0..row.len()).map(|at| row.get(at).unwrap_or_default()).collect();
            rows.push(cells.join(","));
        }
    }
    let seen = match &result {
        Err(error) => error.code().map_or("closed", |state| state.code()).to_owned(),
        Ok(_) if rows.is_empty() => OK.to_owned(),
        Ok(_) => rows.join(" "),
    };
    ensure!(seen == expected, "{script}: expected {expected}, saw {seen} ({:?})", result.err());
    Ok(())
}

/// Waits until some statement of the cluster waits for a lock.
async fn wait_for_waiter(cluster: &Cluster, observer: &Client) -> Result<()> {
    let query = "select count(*) > 0 from pg_locks where not granted";
    cluster.wait_until(SOON, "a wait for a lock", || expect(observer, query, "t")).await
}

async fn wait_until_closed(cluster: &Cluster, client: &Client) -> Result<()> {
    let is_closed = || async {
        ensure!(client.is_closed());
        Ok(())
    };
    cluster.wait_until(SOON, "the connection to close", is_closed).await
}
