//! Checks the indexes and references of the collections that `restore --into` has written to.

use std::time::Duration;

use serde_json::Value;

use crate::shared::client::{ApiRequest, ClusterClient, segment};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until the indexes and references of a collection are built, and describes those that
/// failed.
pub(super) async fn wait_for_builds(
    client: &ClusterClient,
    collection: &str,
) -> anyhow::Result<Vec<String>> {
    let describe = ApiRequest::get(format!("/admin/collections/{}", segment(collection)));
    loop {
        let indexes = list_indexes(client, collection).await?;
        let description: Value = client.send(&describe).await?.json()?;
        let references = description["references"].as_array().cloned().unwrap_or_default();
        if indexes.iter().chain(&references).any(|build| build["state"] == "building") {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let mut failures = Vec::new();
        for (kind, key, builds) in [("index", "name", indexes), ("reference", "field", references)]
        {
            for build in builds.iter().filter(|build| build["state"] == "failed") {
                let name = build[key].as_str().unwrap_or_default();
                let reason = build["failure"].as_str().unwrap_or("no reason was reported");
                failures.push(format!("{kind} {name} of {collection} failed to build: {reason}"));
            }
        }
        return Ok(failures);
    }
}

/// Returns a warning for each TTL index of a collection. Restored documents keep their timestamps,
/// so they may already have expired.
pub(super) async fn list_ttl_warnings(
    client: &ClusterClient,
    collection: &str,
) -> anyhow::Result<Vec<String>> {
    let describe = |index: &Value| {
        let (name, seconds) = (index["name"].as_str()?, index["ttl_seconds"].as_u64()?);
        let field = &index["fields"][0]["path"];
        Some(format!(
            "TTL index {name} of {collection} deletes restored documents whose {field} is more \
             than {seconds} seconds in the past; to keep them, drop the index and restore again"
        ))
    };
    let indexes = list_indexes(client, collection).await?;
    Ok(indexes.iter().filter(|index| index["state"] != "failed").filter_map(describe).collect())
}

async fn list_indexes(client: &ClusterClient, collection: &str) -> anyhow::Result<Vec<Value>> {
    let request = ApiRequest::get(format!("/admin/collections/{}/indexes", segment(collection)));
    let page: Value = client.send(&request).await?.json()?;
    Ok(page["items"].as_array().cloned().unwrap_or_default())
}
