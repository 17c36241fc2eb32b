//! Waiting for an index to be built.

use std::time::Duration;

use aerodb_api::responses::{CollectionFigures, IndexDescription};
use indicatif::ProgressBar;
use serde_json::Value;

use super::path_of;
use crate::shared::client::{ApiRequest, ClusterClient, decode, segment};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::progress_bar::build_bar;

/// How often the build is looked at.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(300);

/// Looks at the index until it is built or has failed, and returns what it is then.
pub(super) async fn wait(
    client: &ClusterClient,
    collection: &str,
    name: &str,
    output: CommandOutput,
) -> anyhow::Result<Value> {
    let bar = bar(client, collection, output).await;
    let call = ApiRequest::get(path_of(collection, name));
    let index = loop {
        let index: Value = client.send(&call).await?.json()?;
        let IndexDescription { state, built_documents, .. } = decode(&index)?;
        if state != "building" {
            break index;
        }
        bar.set_position(built_documents.unwrap_or_default());
        tokio::time::sleep(POLL_EVERY).await;
    };
    bar.finish_and_clear();
    Ok(index)
}

/// The error of an index that documents stand against.
pub(super) fn failed(collection: &str, name: &str, why: &str) -> UserError {
    UserError::failed(format!("index {name} of {collection} failed to build and is not used"))
        .why(why)
        .remedy(format!(
            "fix the documents, run `aerodb index drop {collection} {name}`, and create the \
             index again"
        ))
}

/// How many documents the collection has, if a node says so.
pub(super) async fn documents_of(client: &ClusterClient, collection: &str) -> Option<u64> {
    let call = ApiRequest::get(format!("/admin/collections/{}/stats", segment(collection)));
    let stats: Value = client.send(&call).await.ok()?.json().ok()?;
    Some(decode::<CollectionFigures>(&stats).ok()?.documents)
}

/// A bar over the documents that there were at the beginning; without that number a count.
async fn bar(client: &ClusterClient, collection: &str, output: CommandOutput) -> ProgressBar {
    if !output.shows_progress() {
        return ProgressBar::hidden();
    }
    let documents = documents_of(client, collection).await;
    let template = match documents {
        Some(_) => "{bar:30} {percent:>3} %  {pos} documents  {per_sec}  {eta} left",
        None => "{spinner} {pos} documents  {per_sec}",
    };
    build_bar(documents, template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::client::tests::{FakeNode, ScriptedReply, client};
    use crate::shared::output::OutputFormat;

    #[tokio::test]
    async fn index_build_is_polled_until_it_ends() {
        let building =
            ScriptedReply::Say(200, "", r#"{"state":"building","built_documents":7}"#.into());
        let failed =
            ScriptedReply::Say(200, "", r#"{"state":"failed","failure":"two have 1"}"#.into());
        let node = FakeNode::start(vec![building, failed]).await;
        let index = wait(&client(&[&node.url]), "c", "a b", CommandOutput::new(OutputFormat::Json))
            .await
            .unwrap();
        assert_eq!((&index["failure"], node.count()), (&"two have 1".into(), 2));
        let requests = node.requests.lock().unwrap();
        assert!(
            requests[0].starts_with("GET /admin/collections/c/indexes/a%20b "),
            "{}",
            requests[0]
        );
    }

    #[test]
    fn index_build_failure_says_why_and_what_to_do() {
        let text = failed("c", "a", "two documents have 1").to_string();
        assert!(
            text.contains("why: two documents have 1") && text.contains("`aerodb index drop c a`"),
            "{text}"
        );
    }
}
