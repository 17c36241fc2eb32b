//! `aerodb dashboard`: a link that signs in.

use std::time::Duration;

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use crate::client::{ApiRequest, ClusterClient, ConnectArgs, LocalNode, Options};
use crate::output::CommandOutput;
use crate::secret::Secret;

/// How long a node may take to make a link to itself.
const OWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `aerodb dashboard`.
#[derive(Debug, Args)]
pub(crate) struct DashboardCommand {
    /// Dashboard page to open, such as documents/cities
    #[arg(default_value = "")]
    page: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Prints the link.
pub(crate) async fn run(command: DashboardCommand, output: CommandOutput) -> anyhow::Result<()> {
    let link = link(&command.connect.client()?, &command.page).await?;
    output.result(&json!({"link": link}), || link.clone())?;
    output.hint("this link grants full access, works once and expires in ten minutes");
    Ok(())
}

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
