//! Exposes the schemas that the Supabase CLI's `config.toml` lists under `[api]`.

use std::io::ErrorKind;
use std::path::Path;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::output::CommandOutput;

/// The schemas that Supabase's own templates list.
const PLATFORM_SCHEMAS: [&str; 3] = ["public", "graphql_public", "storage"];

#[derive(Default, Deserialize)]
#[serde(default)]
struct SupabaseConfig {
    api: ApiSection,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ApiSection {
    enabled: Option<bool>,
    schemas: Vec<String>,
}

/// The project's own schemas in the file at `path`, which need not exist.
fn read_schemas(path: &Path) -> anyhow::Result<Vec<String>> {
    let text = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        result => result?,
    };
    let config: SupabaseConfig = toml::from_str(text.trim_start_matches('\u{feff}'))?;
    let ApiSection { enabled, mut schemas } = config.api;
    schemas.retain(|name| enabled != Some(false) && !PLATFORM_SCHEMAS.contains(&name.as_str()));
    Ok(schemas)
}

/// Replaces the cluster's exposed schemas, if the `config.toml` next to `directory` lists any.
pub(super) async fn expose_configured(
    client: &ClusterClient,
    directory: &Path,
    is_dry_run: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let schemas = read_schemas(&directory.join("..").join("config.toml")).unwrap_or_else(|error| {
        output.note(format!("warning: config.toml exposes no schemas; cannot read it: {error}"));
        Vec::new()
    });
    if schemas.is_empty() {
        return Ok(());
    }
    let list = format!("public, {}", schemas.join(", "));
    let verb = if is_dry_run { "would expose" } else { "exposing" };
    output.note(format!("{verb} the schemas {list}, as config.toml lists them"));
    if is_dry_run {
        return Ok(());
    }
    let sql =
        format!("alter role authenticator set pgrst.db_schemas = '{}'", list.replace('\'', "''"));
    // The statement can be repeated.
    let request = ApiRequest::read_with_body("/admin/sql").json(&json!({ "sql": sql }))?;
    let response: Value = client.send(&request).await?.json()?;
    let notices = response["notices"].as_array().into_iter().flatten();
    for message in notices.filter_map(|notice| notice["message"].as_str()) {
        output.note(format!("WARNING:  {message}"));
    }
    Ok(())
}
