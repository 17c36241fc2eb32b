//! The environment variables with which a deployed app reaches its cluster.

use std::collections::BTreeMap;

use super::dev::{API_KEYS, create_publishable_key};
use crate::shared::client::ClusterClient;
use crate::shared::output::CommandOutput;
use crate::tools::commands::items;
use crate::tools::postgres_rules::read_optional;
use crate::tools::supabase_config::AUTH_SETTINGS;

/// The name of the publishable key that a deployment creates.
const KEY_NAME: &str = "app";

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
