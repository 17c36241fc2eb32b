//! One-time sign-in links for the dashboard.

use std::time::Duration;

use anyhow::Context;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ClusterClient, LocalNode, Options};
use crate::shared::secret::Secret;

/// How long a node may take to make a link to itself.
const OWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A link that signs in at a node of this process, with its service key.
pub(crate) async fn own_link(node: &LocalNode, key: &str) -> anyhow::Result<String> {
    let options = Options::local(node, Some(Secret::new(key)), OWN_TIMEOUT);
    link(&ClusterClient::new(options)?, "").await
}

/// A link to a page of the dashboard that signs in once, with the key of `client`.
pub(crate) async fn link(client: &ClusterClient, page: &str) -> anyhow::Result<String> {
    let made: Value = client.send(&ApiRequest::post("/admin/sign-in-codes")).await?.json()?;
    let cluster: Value = client.send(&ApiRequest::get("/cluster")).await?.json()?;
    // The code is good on the node that made it, which may be any of those that the client knows.
    let nodes = cluster["nodes"].as_array().into_iter().flatten();
    let address =
        nodes.filter(|node| node["id"] == made["node"]).find_map(|node| node["http_addr"].as_str());
    let address =
        address.context("the node that issued the link has left the cluster; try again")?;
    let scheme = client
        .urls()
        .first()
        .and_then(|url| url.split_once("://"))
        .map_or("http", |(scheme, _)| scheme);
    let code = made["code"].as_str().context("the response contains no sign-in code")?;
    Ok(format!("{scheme}://{address}/_/{}#code={code}", page.trim_start_matches('/')))
}
