//! `aerodb types typescript`: the collections as the `Database` type of supabase-js.

mod typescript;

use clap::Subcommand;
use serde_json::Value;

use super::items;
use crate::shared::client::{ApiRequest, ConnectArgs};
use crate::shared::output::CommandOutput;

/// The languages that types are written in.
#[derive(Debug, Subcommand)]
pub(crate) enum TypesCommand {
    /// Print the `Database` type for `createClient<Database>(…)`
    #[command(after_help = "Example:
  aerodb types typescript > src/database.types.ts

Types are generated from collection schemas. A collection without a schema allows any field.")]
    Typescript {
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// Prints the types of all collections.
pub(crate) async fn run(command: TypesCommand, output: CommandOutput) -> anyhow::Result<()> {
    let TypesCommand::Typescript { connect } = command;
    let answer: Value =
        connect.client()?.send(&ApiRequest::get("/admin/collections")).await?.json()?;
    let text = typescript::database(items(&answer, "collections"));
    Ok(output.result(&serde_json::json!({ "typescript": text }), || text.trim_end().to_owned())?)
}
