//! The data set of the quickstart: cities of the world, from `deploy/data`.

use std::io::Read;

use anyhow::Context;
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// `cities.jsonl`, which the build script compresses.
const COMPRESSED: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/cities.jsonl.gz"));
/// Documents in one request: what a node takes.
const BATCH_DOCUMENTS_MAX: usize = 1_000;

/// Imports the cities that are missing, unless as many documents are there as there are cities.
/// Returns how many there are then.
pub(super) async fn import(client: &ClusterClient, output: CommandOutput) -> anyhow::Result<u64> {
    let text = text()?;
    let cities: Vec<&str> = text.lines().collect();
    let there = match count(client).await? {
        Some(there) => there,
        None => {
            let collection =
                ApiRequest::post("/admin/collections").json(&json!({"name": "cities"}))?;
            client.send(&collection.idempotency_key(random_key())).await?;
            0
        }
    };
    if there >= cities.len() as u64 {
        return Ok(there);
    }
    output.hint(format!("Importing {} world cities", units::count(cities.len() as u64)));
    for batch in cities.chunks(BATCH_DOCUMENTS_MAX) {
        let call = ApiRequest::post("/rest/v1/cities")
            .header("prefer", "resolution=ignore-duplicates,return=minimal")
            .raw_json(format!("[{}]", batch.join(",")))
            .idempotency_key(random_key());
        client.send(&call).await.context("cannot import the sample data")?;
    }
    count(client).await?.context("the cities collection was dropped during the import")
}

fn text() -> std::io::Result<String> {
    let mut text = String::new();
    flate2::read::GzDecoder::new(COMPRESSED).read_to_string(&mut text)?;
    Ok(text)
}

/// How many documents the collection has, if there is one.
async fn count(client: &ClusterClient) -> anyhow::Result<Option<u64>> {
    let call = ApiRequest::get("/api/cities").query("limit", "1").query("count", "exact");
    match client.send(&call).await {
        Ok(page) => Ok(page.json::<Value>()?["count"].as_u64()),
        Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_has_the_cities_of_the_data_set() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/data/cities.jsonl");
        assert!(text().unwrap() == std::fs::read_to_string(path).unwrap());
    }
}
