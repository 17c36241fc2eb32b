//! `aerodb import`: the records of a file become the documents of a collection.
//!
//! `source` finds out how the file is written. A reader thread turns it into batches (`reader`),
//! and this task sends them one after the other (`sender`). A small file keeps how far the import
//! is (`progress`), so that one that was stopped goes on where it was. Each batch has an
//! idempotency key that follows from the import and the place in the file (`identity`): one that is
//! sent again when an import goes on is inserted once. A new import has new keys.

mod fallback;
mod identity;
mod input;
mod options;
mod progress;
mod reader;
mod report;
mod sender;
mod source;
mod stopped;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_util::sync::CancellationToken;

use crate::shared::client::ApiRequest;
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;
use input::ImportInput;
pub(crate) use options::ImportCommand;
use progress::ImportProgress;
use reader::ImportChunk;
use report::ImportReport;
use sender::BatchSender;
use source::ParsePlan;

/// Imports a file.
pub(crate) async fn run(command: ImportCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.patient_client()?;
    let input = ImportInput::open(&command)?;
    if command.create {
        create_collection(&client, &command.collection).await?;
    }
    let target = identity::target(&client, &command.collection).await?;
    let plan = ParsePlan::of(&input, &command, &target)?;
    let (progress, identity) = ImportProgress::open(&input, &plan, &target, &command)?;
    let start = progress.reached().clone();
    if start.offset > 0 {
        output.hint(format!("resuming at line {} (use --restart to start over)", start.line));
    }
    let report = ImportReport::start(output, &input, &start, plan.notes.clone());
    let stop = stop_on_signal(output);
    let mut pieces = reader::start(&input, &plan, &command, progress.position().clone())?;
    let mut sender = BatchSender {
        client: &client,
        command: &command,
        input: &input,
        identity,
        progress,
        report,
        revision_before: target.revision,
        row_form: plan.find_row_form(&target),
    };
    loop {
        let piece = tokio::select! {
            piece = pieces.recv() => piece,
            () = stop.cancelled() => return sender.interrupted(),
        };
        let done = match piece {
            None => return sender.finish(),
            Some(ImportChunk::Fatal { line, why }) => return sender.broken(line, why),
            Some(ImportChunk::Bad(record)) => sender.bad_record(&record),
            Some(ImportChunk::Batch(batch)) => tokio::select! {
                done = sender.send(&batch) => done,
                // Batches in flight may or may not be done; their keys prevent a second execution.
                () = stop.cancelled() => return sender.interrupted(),
            },
        };
        if let Err(error) = done {
            return sender.stopped(error);
        }
    }
}

async fn create_collection(
    client: &crate::shared::client::ClusterClient,
    name: &str,
) -> anyhow::Result<()> {
    let call = ApiRequest::post("/admin/collections")
        .json(&serde_json::json!({ "name": name }))?
        .idempotency_key(random_key());
    match client.send(&call).await {
        Ok(_) => Ok(()),
        Err(error) if error.problem().is_some_and(|problem| problem.status == 409) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The first Ctrl-C stops between two batches, the second at once.
pub(crate) fn stop_on_signal(output: CommandOutput) -> CancellationToken {
    let stop = CancellationToken::new();
    let cancel = stop.clone();
    let asked = Arc::new(AtomicBool::new(false));
    tokio::spawn(async move {
        while tokio::signal::ctrl_c().await.is_ok() {
            if asked.swap(true, Ordering::Relaxed) {
                std::process::exit(crate::shared::exit::Exit::Failed as i32);
            }
            output.hint("stopping …");
            cancel.cancel();
        }
    });
    stop
}

#[cfg(test)]
mod tests;
