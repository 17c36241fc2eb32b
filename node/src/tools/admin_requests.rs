//! Requests to a cluster's admin API that several commands share.

use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient, Error};

pub(crate) const DEFINITIONS: &str = "/admin/sql/definitions";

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
    client.send(&request).await?.json()
}
