//! `aerodb vacuum`: erases deleted data from the files of every node.

use std::time::Duration;

use aerodb_api::responses::{StartedVacuum, VacuumProgress};
use clap::Args;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::shared::client::{ApiRequest, ConnectArgs, decode};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;

const PATH: &str = "/admin/vacuum";
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Arguments of `aerodb vacuum`.
#[derive(Debug, Args)]
pub(crate) struct VacuumCommand {
    /// Collections to vacuum [default: everything, including users and dropped collections]
    #[arg(value_name = "COLLECTION")]
    collections: Vec<String>,
    /// Start nothing, and exit with code 1 unless every node has finished the earlier vacuums
    #[arg(long, conflicts_with = "collections")]
    status: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Starts a vacuum, and waits for the reachable nodes.
pub(crate) async fn run(command: VacuumCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let mut started = Value::Null;
    if !command.status {
        let request =
            ApiRequest::post(PATH).json(&json!({ "collections": command.collections }))?;
        started = client.send(&request).await?.json()?;
        for notice in decode::<StartedVacuum>(&started)?.list_notices() {
            output.note(notice);
        }
    }
    let progress = loop {
        let response: Value = client.send(&ApiRequest::get(PATH)).await?.json()?;
        let progress: VacuumProgress = decode(&response)?;
        if command.status || progress.running_nodes.is_empty() {
            break progress;
        }
        sleep(POLL_INTERVAL).await;
    };
    let unfinished = progress.list_unfinished();
    if !unfinished.is_empty() {
        let error = UserError::failed("the vacuum has not finished on every node");
        let remedy = "check again with `aerodb vacuum --status`";
        return Err(error.why(unfinished.join("; ")).remedy(remedy).into());
    }
    let result = json!({ "started": started, "progress": progress });
    Ok(output.result(&result, || "every node has finished vacuuming".to_owned())?)
}
