//! `aerodb snapshot create | list | diff | restore | delete`.

use std::time::Duration;

use aerodb_api::responses::{
    ChangedDocument, RestoreDescription, RestoreProblem, SnapshotDescription, SnapshotDifferences,
    SnapshotList,
};
use anyhow::Context;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, decode, segment};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::shared::units;

const SNAPSHOTS: &str = "/admin/snapshots";
/// How often a restore is asked how far it is.
const ASK_EVERY: Duration = Duration::from_millis(300);

/// Commands for snapshots.
#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Create a named snapshot of the current state without copying data
    Create(SnapshotCreateCommand),
    /// List snapshots and the storage that each snapshot retains
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show what has changed since a snapshot
    Diff(SnapshotDiffCommand),
    /// Restore collections from a snapshot while the cluster stays online
    Restore(SnapshotRestoreCommand),
    /// Delete a snapshot and free the storage that no other snapshot uses
    Delete {
        /// Snapshot name
        name: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// The snapshot to make.
#[derive(Debug, Args)]
pub(crate) struct SnapshotCreateCommand {
    /// Snapshot name, such as before-v2
    name: String,
    /// Collection to include (repeatable) [default: all collections and files]
    #[arg(long = "collection", short, value_name = "NAME")]
    collections: Vec<String>,
    /// Expiration time, such as 2027-01-31T12:00:00Z [default: never]
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The snapshots to compare.
#[derive(Debug, Args)]
pub(crate) struct SnapshotDiffCommand {
    /// Earlier snapshot
    name: String,
    /// Later snapshot [default: the current state]
    with: Option<String>,
    /// Compare only this collection, and list its changed documents
    #[arg(long, short, value_name = "NAME")]
    collection: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// What is to come back.
#[derive(Debug, Args)]
pub(crate) struct SnapshotRestoreCommand {
    /// Snapshot name
    name: String,
    /// Collection to restore (repeatable) [default: all in the snapshot]
    #[arg(long = "collection", short, value_name = "NAME")]
    collections: Vec<String>,
    /// Restore the collection under this name and keep the existing collection
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Does what was asked.
pub(crate) async fn run(command: SnapshotCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        SnapshotCommand::Create(command) => create(&command, output).await,
        SnapshotCommand::List { connect } => {
            let list: Value = connect.client()?.send(&ApiRequest::get(SNAPSHOTS)).await?.json()?;
            output.try_result(&list, || Ok(table(decode(&list)?).to_string()))
        }
        SnapshotCommand::Diff(command) => diff(&command, output).await,
        SnapshotCommand::Restore(command) => restore(&command, output).await,
        SnapshotCommand::Delete { name, connect } => {
            let call = ApiRequest::delete(format!("{SNAPSHOTS}/{}", segment(&name)));
            connect.client()?.send(&call).await?;
            let deleted = json!({ "name": name, "deleted": true });
            Ok(output.result(&deleted, || format!("deleted {name}"))?)
        }
    }
}

async fn create(command: &SnapshotCreateCommand, output: CommandOutput) -> anyhow::Result<()> {
    let mut body = json!({ "name": command.name, "collections": command.collections });
    if let Some(until) = &command.until {
        body["until"] = until.as_str().into();
    }
    let call = ApiRequest::post(SNAPSHOTS).json(&body)?;
    let made: Value = command.connect.client()?.send(&call).await?.json()?;
    Ok(output.write_result(&made, &format!("created {}", command.name), || {
        let SnapshotDescription { revision, collections, .. } = decode(&made)?;
        let collections = units::plural(collections.len() as u64, "collection");
        Ok(format!("{} is revision {revision} at {collections}", command.name))
    })?)
}

fn table(snapshots: SnapshotList) -> TextTable {
    let mut table = TextTable::new([
        ("name", Align::Left),
        ("revision", Align::Right),
        ("created", Align::Left),
        ("until", Align::Left),
        ("keeps", Align::Right),
        ("collections", Align::Whole),
    ]);
    for snapshot in snapshots.items {
        table.row([
            snapshot.name,
            snapshot.revision.to_string(),
            snapshot.created_at,
            snapshot.until.unwrap_or_default(),
            units::bytes(snapshot.bytes),
            snapshot.collections.join(","),
        ]);
    }
    table
}

async fn diff(command: &SnapshotDiffCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let path = format!("{SNAPSHOTS}/{}/differences", segment(&command.name));
    let mut after = None;
    loop {
        let call = ApiRequest::get(path.as_str())
            .maybe_query("with", command.with.clone())
            .maybe_query("collection", command.collection.clone())
            .maybe_query("after", after.take());
        let page: Value = client.send(&call).await?.json()?;
        let SnapshotDifferences { collections } = decode(&page)?;
        output.try_result(&page, || differences(&page))?;
        after = collections.into_iter().next().and_then(|first| first.next);
        if after.is_none() {
            return Ok(());
        }
    }
}

/// The counts of each collection; of a single one its documents, a line for each.
fn differences(page: &Value) -> Result<String, UserError> {
    let SnapshotDifferences { collections } = decode(page)?;
    // Column changes follow the last page.
    let mut columns = String::new();
    for found in collections.iter().filter(|found| found.next.is_none()) {
        for column in &found.columns {
            let to = column.to.as_ref().map(|to| format!(" to {to}")).unwrap_or_default();
            columns +=
                &format!("\ncolumn {}.{} was {}{to}", found.name, column.name, column.change);
        }
    }
    let documents = collections.first().map_or(&[][..], |only| only.documents.as_slice());
    if !documents.is_empty() {
        let line = |found: &ChangedDocument| format!("{}  {}", found.change, found.id);
        return Ok(documents.iter().map(line).collect::<Vec<_>>().join("\n") + columns.as_str());
    }
    let mut table = TextTable::new([
        ("collection", Align::Left),
        ("added", Align::Right),
        ("changed", Align::Right),
        ("deleted", Align::Right),
        ("settings", Align::Left),
    ]);
    for found in collections {
        let settings = if found.exists { found.settings.join(",") } else { "dropped".to_owned() };
        let [added, changed, deleted] =
            [found.added, found.changed, found.deleted].map(|count| count.to_string());
        table.row([found.name, added, changed, deleted, settings]);
    }
    Ok(format!("{table}{columns}"))
}

async fn restore(command: &SnapshotRestoreCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let mut body = json!({ "collections": command.collections });
    if let Some(name) = &command.new_name {
        body["as"] = name.as_str().into();
    }
    let path = format!("{SNAPSHOTS}/{}/restore", segment(&command.name));
    let job: Value = client.send(&ApiRequest::post(path).json(&body)?).await?.json()?;
    let (response, job) = wait_for_restore(&client, job)
        .await
        .context("the restore was started, but its outcome is unknown")?;
    if job.state == "refused" {
        return Err(refused(&job).into());
    }
    for warning in &job.warnings {
        output.note(format!("warning: {warning}"));
    }
    Ok(output.result(&response, || {
        format!(
            "restored: {} documents written, {} deleted\nto undo, run: aerodb snapshot restore {}",
            units::count(job.written),
            units::count(job.deleted),
            job.undo
        )
    })?)
}

/// Polls the restore until it ends. Returns the last response, raw and decoded.
async fn wait_for_restore(
    client: &ClusterClient,
    mut response: Value,
) -> anyhow::Result<(Value, RestoreDescription)> {
    let mut job: RestoreDescription = decode(&response)?;
    let path = format!("/admin/restores/{}", segment(&job.id));
    while !matches!(job.state.as_str(), "done" | "refused") {
        sleep(ASK_EVERY).await;
        response = client.send(&ApiRequest::get(path.as_str())).await?.json()?;
        job = decode(&response)?;
    }
    Ok((response, job))
}

/// The error for a refused restore.
fn refused(job: &RestoreDescription) -> UserError {
    let problem = |it: &RestoreProblem| format!("{}/{}: {}", it.collection, it.id, it.message);
    let named: Vec<String> = job.problems.iter().map(problem).collect();
    let what = format!("nothing was restored; problems found: {}", units::count(job.problem_count));
    UserError::failed(what)
        .why(named.join("\n"))
        .remedy("fix the listed problems, or restore under another name with --as NAME")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_are_shown_as_a_table_or_as_documents() {
        let counts = json!({"collections":[
            {"name":"notes","exists":true,"added":1,"changed":2,"deleted":0,"settings":["schema"],"documents":[]},
            {"name":"tags","exists":false,"added":0,"changed":0,"deleted":7,"settings":[],"documents":[]},
        ]});
        let expected = "\
COLLECTION  ADDED  CHANGED  DELETED  SETTINGS
notes           1        2        0  schema
tags            0        0        7  dropped";
        assert_eq!(differences(&counts).unwrap(), expected);
        let documents = json!({"collections":[{"documents":[{"id":"a","change":"added"}]}]});
        assert_eq!(differences(&documents).unwrap(), "added  a");
    }
}
