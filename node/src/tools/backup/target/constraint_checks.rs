//! Verifies the constraints that `restore --into` bypasses: exclusion constraints, and the unique
//! and foreign keys that are no native index or reference. Rows can violate them until the last one
//! is restored, so they are not checked as they are written.

use aerodb_ddl::{RestoreCheck, RowSelection};
use anyhow::Context;

use crate::shared::client::{ClusterClient, Error};
use crate::tools::admin_requests::run_sql;

/// The rows that one query verifies. It is halved when a query exceeds a limit.
const BATCH_ROWS_MAX: u64 = 8_192;

/// Describes each of `checks` that a row violates.
pub(super) async fn list_violations(
    client: &ClusterClient,
    checks: &[RestoreCheck],
) -> anyhow::Result<Vec<String>> {
    let mut failures = Vec::new();
    for RestoreCheck { collection, constraint, violations, .. } in checks {
        let found = find_first_key(client, violations).await.with_context(|| {
            format!("the rows were restored, but {constraint} of {collection} is unverified")
        })?;
        failures.extend(found.map(|key| {
            format!("constraint {constraint} of {collection} is violated by a row with key {key}")
        }));
    }
    Ok(failures)
}

async fn find_first_key(
    client: &ClusterClient,
    rows: &RowSelection,
) -> Result<Option<String>, Error> {
    let RowSelection { table, alias, key, .. } = rows;
    let key = key.as_deref().unwrap_or("'unknown'");
    let mut batch_rows = BATCH_ROWS_MAX;
    let mut after = None;
    loop {
        let last = match rows.render_bound_query(after.as_deref(), batch_rows) {
            Some(query) => fetch_string(client, &query).await?,
            None => None,
        };
        let condition = rows.render_batch(after.as_deref(), last.as_deref());
        let query = format!("select {key}::text from {table} {alias} where {condition} limit 1");
        match fetch_string(client, &query).await {
            Ok(None) if last.is_some() => after = last,
            // Other errors recur, and are reported for the smallest batch.
            Err(Error::Problem(_)) if batch_rows > 1 && rows.key.is_some() => batch_rows /= 2,
            result => return result,
        }
    }
}

async fn fetch_string(client: &ClusterClient, query: &str) -> Result<Option<String>, Error> {
    let response = run_sql(client, query).await?;
    Ok(response["results"][0]["rows"][0][0].as_str().map(str::to_owned))
}
