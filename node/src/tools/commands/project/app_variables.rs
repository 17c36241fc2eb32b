//! The environment variables with which a deployed app reaches its cluster.

use std::collections::BTreeMap;

use serde_json::Value;

use super::dev::{API_KEYS, create_publishable_key};
use crate::shared::client::ClusterClient;
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::read_optional;
use crate::tools::commands::items;
use crate::tools::supabase_config::AUTH_SETTINGS;

/// The name of the publishable key that a deployment creates.
const KEY_NAME: &str = "app";

/// The variable with the URLs for `anyNode`.
const URLS_VARIABLE: &str = "AERODB_URLS";
const FAILOVER_CODE: &str = r#"To survive the loss of any node, save /client.js of a node in the app, and connect with:
  import { anyNode } from "./client.js"
  const any = anyNode(AERODB_URLS.split(","))
  const options = { global: { fetch: any }, realtime: { transport: any } }
  const supabase = createClient(SUPABASE_URL, SUPABASE_PUBLISHABLE_KEY, options)"#;
const SINGLE_URL_ADVICE: &str = "\
With one URL, the app survives the loss of a node only behind a load balancer; `aerodb cluster init`
writes its haproxy.cfg. For failover in the client, pass the public URL of every node to --url.";

/// Explains how an app with these variables survives the loss of a node.
pub(super) fn describe_failover(variables: &BTreeMap<&'static str, String>) -> &'static str {
    if variables.contains_key(URLS_VARIABLE) { FAILOVER_CODE } else { SINGLE_URL_ADVICE }
}

/// Returns the `given` URLs. If they name members directly, adds the other members. Otherwise they
/// are proxies or public names, and the members' own addresses may be private.
fn list_node_urls(given: &[String], cluster: &Value) -> Vec<String> {
    let mut urls = given.to_vec();
    for (scheme, default_port) in [("http", ":80"), ("https", ":443")] {
        let addrs = items(cluster, "nodes").iter().filter_map(|node| node["http_addr"].as_str());
        let members: Vec<_> = addrs
            .map(|addr| format!("{scheme}://{}", addr.trim_end_matches(default_port)))
            .collect();
        if given.iter().all(|url| members.contains(url)) {
            urls.extend(members.into_iter().filter(|url| !given.contains(url)));
        }
    }
    urls
}

/// A publishable key that does not expire.
pub(super) async fn find_publishable_key(client: &ClusterClient) -> anyhow::Result<Option<String>> {
    let keys = read_optional(client, API_KEYS).await?;
    let usable = items(&keys, "keys").iter().filter(|key| {
        key["kind"] == "publishable" && key["key"].is_string() && key["expires_at"].is_null()
    });
    let oldest = usable.min_by_key(|key| key["created_at"].as_str());
    Ok(oldest.and_then(|key| key["key"].as_str()).map(str::to_owned))
}

/// Creates a publishable key if necessary. The project is already deployed, so a failure to do so
/// is only reported.
pub(super) async fn prepare_app_variables(
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<BTreeMap<&'static str, String>> {
    let settings = read_optional(client, AUTH_SETTINGS).await?;
    let public_url = settings["public_url"].as_str().filter(|url| !url.is_empty());
    let url = public_url.or(client.urls().first().map(String::as_str)).unwrap_or_default();
    let mut variables = BTreeMap::from([("SUPABASE_URL", url.to_owned())]);
    let mut urls = list_node_urls(client.urls(), &read_optional(client, "/cluster").await?);
    if urls.len() > 1 {
        // `anyNode` must recognize the app's URL. It comes last, because it can lead to any node.
        urls.retain(|other| other != url);
        urls.push(url.to_owned());
        variables.insert(URLS_VARIABLE, urls.join(","));
    }
    let key = match find_publishable_key(client).await? {
        Some(key) => Ok(key),
        None => create_publishable_key(client, KEY_NAME).await,
    };
    match key {
        Ok(key) => {
            variables.insert("SUPABASE_ANON_KEY", key.clone());
            variables.insert("SUPABASE_PUBLISHABLE_KEY", key);
        }
        Err(error) => output.note(format!("warning: cannot create a publishable key: {error:#}")),
    }
    Ok(variables)
}
