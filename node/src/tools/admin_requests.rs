//! Requests to a cluster's admin API that several commands share.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient, Error};

pub(crate) const DEFINITIONS: &str = "/admin/sql/definitions";
/// A new cluster raises its feature level shortly after it starts.
const FEATURE_LEVEL_WAIT_MAX: Duration = Duration::from_secs(20);
const FEATURE_LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn read_json(client: &ClusterClient, path: &str) -> Result<Value, Error> {
    client.send(&ApiRequest::get(path)).await?.json()
}

/// Returns null if the caller lacks the permission.
pub(crate) async fn read_optional(client: &ClusterClient, path: &str) -> Result<Value, Error> {
    match read_json(client, path).await {
        Err(Error::Problem(problem)) if problem.status == 403 => Ok(Value::Null),
        result => result,
    }
}

/// Runs a script that can be repeated.
pub(crate) async fn run_sql(client: &ClusterClient, sql: &str) -> Result<Value, Error> {
    let request =
        ApiRequest::read_with_body("/admin/sql").raw_json(json!({ "sql": sql }).to_string());
    let deadline = Instant::now() + FEATURE_LEVEL_WAIT_MAX;
    loop {
        match client.send(&request).await {
            Err(Error::Problem(problem))
                if problem.code() == "upgrade_unfinished" && Instant::now() < deadline =>
            {
                tokio::time::sleep(FEATURE_LEVEL_POLL_INTERVAL).await;
            }
            result => return result?.json(),
        }
    }
}
