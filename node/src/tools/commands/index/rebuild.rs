//! `aerodb index rebuild`.

use aerodb_api::responses::IndexDescription;
use clap::Args;
use serde_json::{Value, json};

use super::build::POLL_EVERY;
use super::path_of;
use crate::shared::client::{ApiRequest, ConnectArgs, decode};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;

/// The index to rebuild.
#[derive(Debug, Args)]
pub(crate) struct IndexRebuildCommand {
    /// Collection name
    collection: String,
    /// Name of a full-text index
    name: String,
    /// Wait until searches use the rebuilt index, and fail if the rebuild fails
    #[arg(long, short)]
    wait: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Starts the rebuild and reports its state.
pub(super) async fn run(command: IndexRebuildCommand, output: CommandOutput) -> anyhow::Result<()> {
    let (collection, name) = (&command.collection, &command.name);
    let client =
        if command.wait { command.connect.patient_client()? } else { command.connect.client()? };
    let path = path_of(collection, name);
    let request = ApiRequest::post(format!("{path}/rebuild")).idempotency_key(random_key());
    let mut index: Value = client.send(&request).await?.json()?;
    let poll = ApiRequest::get(path);
    while command.wait && is_rebuilding(&decode(&index)?) {
        tokio::time::sleep(POLL_EVERY).await;
        index = client.send(&poll).await?.json()?;
    }
    let description: IndexDescription = decode(&index)?;
    let is_running = is_rebuilding(&description);
    let IndexDescription { replacement, tokenizer_version, .. } = description;
    if let Some(failed) = replacement.filter(|it| it.state == "failed") {
        let message = format!("index {name} of {collection} could not be rebuilt and is unchanged");
        return Err(UserError::failed(message)
            .why(failed.failure.unwrap_or_default())
            .remedy("fix the document and run this command again")
            .into());
    }
    Ok(output.result(&index, || {
        if is_running {
            format!(
                "rebuilding index {name}; run `aerodb index list {collection}` to see the progress"
            )
        } else {
            format!("rebuilt index {name} with tokenizer version {}", json!(tokenizer_version))
        }
    })?)
}

/// A replacement that is ready may still wait for the collection's other replacements.
fn is_rebuilding(index: &IndexDescription) -> bool {
    index.replacement.as_ref().is_some_and(|it| it.state != "failed")
}
