//! Tools that describe collections, policies, SQL definitions and migrations.

use rmcp::model::JsonObject;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::output::ToolOutput;
use super::tool::{McpTool, encode_collection, fetch_text};
use crate::shared::client::{ApiRequest, ClusterClient};

/// The applied migrations that are listed.
const MIGRATIONS_MAX: usize = 50;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListCollections {}

impl McpTool for ListCollections {
    const NAME: &'static str = "list_collections";
    const DESCRIPTION: &'static str = "Lists the names of all collections, including SQL tables.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let list: Value = client.send(&ApiRequest::get("/admin/collections")).await?.json()?;
        let items = list["items"].as_array().into_iter().flatten();
        let names: Value = items.map(|item| item["name"].clone()).collect();
        Ok(ToolOutput::Untrusted(names.to_string()))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DescribeCollection {
    /// The collection. `_objects` has the policies of files, and `_messages` those of channels.
    collection: String,
}

impl McpTool for DescribeCollection {
    const NAME: &'static str = "describe_collection";
    const DESCRIPTION: &'static str = "Returns the row-level security policies, indexes, JSON \
        Schema, references and settings of a collection or table. A read-only key sees '?' \
        instead of the string literals of SQL.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let path = format!("/admin/collections/{}", encode_collection(&self.collection)?);
        let policies = fetch_text(client, ApiRequest::get(format!("{path}/policies"))).await?;
        // System collections have only policies.
        if self.collection.starts_with('_') {
            return Ok(ToolOutput::Untrusted(format!(r#"{{"policies":{policies}}}"#)));
        }
        let indexes = fetch_text(client, ApiRequest::get(format!("{path}/indexes"))).await?;
        let collection = fetch_text(client, ApiRequest::get(path)).await?;
        Ok(ToolOutput::Untrusted(format!(
            r#"{{"collection":{collection},"indexes":{indexes},"policies":{policies}}}"#
        )))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListSqlDefinitions {
    /// Return the full definitions with this name, which has no schema. A table includes its
    /// triggers.
    name: Option<String>,
}

impl McpTool for ListSqlDefinitions {
    const NAME: &'static str = "list_sql_definitions";
    const DESCRIPTION: &'static str = "Lists the SQL tables, views, enums, sequences, functions \
        and triggers. With `name`, returns their columns or source. A read-only key sees '?' \
        instead of string literals.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let request = ApiRequest::get("/admin/sql/definitions");
        let mut kinds: JsonObject = client.send(&request).await?.json()?;
        for definitions in kinds.values_mut().filter_map(Value::as_array_mut) {
            match self.name.as_deref() {
                Some(name) => definitions.retain(|it| it["name"] == name || it["table"] == name),
                None => *definitions = definitions.iter().map(qualify_name).collect(),
            }
        }
        Ok(ToolOutput::Untrusted(Value::Object(kinds).to_string()))
    }
}

fn qualify_name(definition: &Value) -> Value {
    let parts = ["schema", "table", "name"].into_iter().filter_map(|it| definition[it].as_str());
    parts.collect::<Vec<_>>().join(".").into()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListMigrations {}

impl McpTool for ListMigrations {
    const NAME: &'static str = "list_migrations";
    const DESCRIPTION: &'static str =
        "Lists the latest applied SQL migrations, and the unfinished one if there is any.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let status: Value = client.send(&ApiRequest::get("/admin/sql/migrations")).await?.json()?;
        let applied = status["applied"].as_array().map_or(&[][..], Vec::as_slice);
        let latest = &applied[applied.len().saturating_sub(MIGRATIONS_MAX)..];
        let list = json!({
            "applied_count": applied.len(), "latest": latest, "unfinished": status["current"],
        });
        Ok(ToolOutput::Untrusted(list.to_string()))
    }
}
