//! PostgreSQL's wire protocol: drivers, logins, and clients that misbehave.

mod drivers;
mod explain;
mod large_statements;
mod login_roles;
mod logins;
mod maintenance;
mod messages;
mod pg_dump;
mod progress;
mod replication_role;
mod streaming;
mod tls;

use std::time::Duration;

use anyhow::Result;
use cluster_tests::{Cluster, DatabaseLogin, Options};

const SOON: Duration = Duration::from_secs(30);

async fn start_cluster(node_count: usize) -> Result<(Cluster, DatabaseLogin)> {
    let options = Options { postgres: true, ..Options::unproxied() };
    let cluster = Cluster::start(node_count, options).await?;
    let login = cluster.create_login("app", "service").await?;
    Ok((cluster, login))
}

/// The SQLSTATE with which a call failed, or an empty string.
fn read_sqlstate<T>(result: Result<T, tokio_postgres::Error>) -> String {
    result.err().and_then(|error| Some(error.code()?.code().to_owned())).unwrap_or_default()
}
