//! `aerodb gen types`: collections and SQL definitions as supabase-js's `Database` type.

mod native_calls;
mod relationships;
mod sql_definitions;
mod typescript;

use clap::{Args, Subcommand};
use serde_json::Value;

use self::native_calls::NativeCalls;
use self::sql_definitions::{PUBLIC, SqlDefinitions, list};
use super::items;
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs};
use crate::shared::output::CommandOutput;

/// What can be generated.
#[derive(Debug, Subcommand)]
pub(crate) enum GenCommand {
    /// Print the `Database` type for `createClient<Database>(…)`
    Types(TypesCommand),
}

/// The flags of `aerodb gen types`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  aerodb gen types > src/database.types.ts

Types are generated from collection schemas, from SQL tables, views, functions and types, and from
stored queries and deployed functions. A collection without a schema allows any field.")]
pub(crate) struct TypesCommand {
    /// Language of the types
    #[arg(value_name = "LANGUAGE", value_parser = ["typescript"])]
    _language: Option<String>,
    /// Language of the types
    #[arg(long = "lang", value_name = "LANGUAGE", value_parser = ["typescript"], hide = true)]
    _lang: Option<String>,
    /// Schemas to include besides public [default: those that the API exposes]
    #[arg(long, short, value_name = "NAME", value_delimiter = ',')]
    schema: Vec<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Prints the types of all collections.
pub(crate) async fn run(command: TypesCommand, output: CommandOutput) -> anyhow::Result<()> {
    let text = generate_module(&command.connect.client()?, &command.schema, output).await?;
    Ok(output.result(&serde_json::json!({ "typescript": text }), || text.trim_end().to_owned())?)
}

/// Returns the TypeScript module for the cluster's current definitions.
pub(super) async fn generate_typescript(
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<String> {
    generate_module(client, &[], output).await
}

async fn generate_module(
    client: &ClusterClient,
    schemas: &[String],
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
    let kinds = ["tables", "views", "functions", "enums", "composite_types"];
    for schema in schemas.iter().filter(|schema| *schema != PUBLIC) {
        if kinds.iter().all(|kind| list(&sql[kind]).all(|it| it["schema"] != **schema)) {
            output.note(format!("warning: the project defines nothing in the schema {schema}"));
        }
    }
    let sql = SqlDefinitions::new(sql, schemas);
    Ok(typescript::database(items(&collections, "collections"), &sql, &calls))
}

/// Returns null if the token cannot use the route.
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
    if error.problem().is_none_or(|problem| problem.status != 403) {
        return Err(error.into());
    }
    output.note(format!("warning: {description} are omitted: this token cannot read them"));
    Ok(Value::Null)
}
