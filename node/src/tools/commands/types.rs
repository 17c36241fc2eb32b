//! `aerodb types typescript`: collections and SQL definitions as supabase-js's `Database` type.

mod native_calls;
mod sql_definitions;
mod sql_views;
mod typescript;

use clap::Subcommand;
use serde_json::Value;

use self::native_calls::NativeCalls;
use self::sql_definitions::SqlDefinitions;
use super::items;
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs};
use crate::shared::output::CommandOutput;

/// The languages that types are written in.
#[derive(Debug, Subcommand)]
pub(crate) enum TypesCommand {
    /// Print the `Database` type for `createClient<Database>(…)`
    #[command(after_help = "Example:
  aerodb types typescript > src/database.types.ts

Types are generated from collection schemas, from SQL tables, views, functions and enums, and from
stored queries and deployed functions. A collection without a schema allows any field.")]
    Typescript {
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// Prints the types of all collections.
pub(crate) async fn run(command: TypesCommand, output: CommandOutput) -> anyhow::Result<()> {
    let TypesCommand::Typescript { connect } = command;
    let text = generate_typescript(&connect.client()?, output).await?;
    Ok(output.result(&serde_json::json!({ "typescript": text }), || text.trim_end().to_owned())?)
}

/// Returns the TypeScript module for the cluster's current definitions.
pub(super) async fn generate_typescript(
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<String> {
    let collections: Value = client.send(&ApiRequest::get("/admin/collections")).await?.json()?;
    let sql = read_optional(client, "/admin/sql/definitions", "SQL definitions", output).await?;
    let queries = read_optional(client, "/admin/queries", "stored queries", output).await?;
    let functions = read_optional(client, "/admin/functions", "deployed functions", output).await?;
    let calls = NativeCalls {
        queries: items(&queries, "queries").to_vec(),
        functions: items(&functions, "functions").to_vec(),
    };
    Ok(typescript::database(items(&collections, "collections"), &SqlDefinitions(sql), &calls))
}

/// Returns null if the node lacks the route, or the token cannot use it.
async fn read_optional(
    client: &ClusterClient,
    path: &str,
    description: &str,
    output: CommandOutput,
) -> anyhow::Result<Value> {
    let error = match client.send(&ApiRequest::get(path)).await {
        Ok(response) => return Ok(response.json()?),
        Err(error) => error,
    };
    match error.problem().map(|problem| problem.status) {
        Some(404) => {}
        Some(403) => {
            output.note(format!("warning: {description} are omitted: this token cannot read them"))
        }
        _ => return Err(error.into()),
    }
    Ok(Value::Null)
}
