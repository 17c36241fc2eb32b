//! `aerodb types typescript`: collections and SQL definitions as supabase-js's `Database` type.

mod sql_definitions;
mod sql_views;
mod typescript;

use clap::Subcommand;
use serde_json::Value;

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

Types are generated from collection schemas and from SQL tables, functions and enums. A collection
without a schema allows any field.")]
    Typescript {
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// Prints the types of all collections.
pub(crate) async fn run(command: TypesCommand, output: CommandOutput) -> anyhow::Result<()> {
    let TypesCommand::Typescript { connect } = command;
    let client = connect.client()?;
    let response: Value = client.send(&ApiRequest::get("/admin/collections")).await?.json()?;
    let sql = read_sql_definitions(&client, output).await?;
    let text = typescript::database(items(&response, "collections"), &sql);
    Ok(output.result(&serde_json::json!({ "typescript": text }), || text.trim_end().to_owned())?)
}

async fn read_sql_definitions(
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<SqlDefinitions> {
    let error = match client.send(&ApiRequest::get("/admin/sql/definitions")).await {
        Ok(response) => return Ok(SqlDefinitions(response.json()?)),
        Err(error) => error,
    };
    match error.problem().map(|problem| problem.status) {
        // The node runs a version without SQL.
        Some(404) => {}
        Some(403) => {
            output.note("warning: SQL definitions are omitted: this token cannot read them")
        }
        _ => return Err(error.into()),
    }
    Ok(SqlDefinitions(Value::Null))
}
