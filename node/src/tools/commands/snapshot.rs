//! `aerodb snapshot create | list | diff | restore | delete`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::items;
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, segment};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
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
            Ok(output.result(&list, || table(items(&list, "items")).to_string())?)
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
    Ok(output.result(&made, || {
        let collections = made["collections"].as_array().map_or(0, Vec::len) as u64;
        format!(
            "{} is revision {} at {}",
            command.name,
            made["revision"],
            units::plural(collections, "collection")
        )
    })?)
}

fn table(snapshots: &[Value]) -> TextTable {
    let mut table = TextTable::new([
        ("name", Align::Left),
        ("revision", Align::Right),
        ("created", Align::Left),
        ("until", Align::Left),
        ("keeps", Align::Right),
        ("collections", Align::Whole),
    ]);
    for snapshot in snapshots {
        let collections: Vec<&str> =
            items(&snapshot["collections"], "").iter().filter_map(Value::as_str).collect();
        table.row([
            cell(snapshot.get("name")),
            cell(snapshot.get("revision")),
            cell(snapshot.get("created_at")),
            cell(snapshot.get("until")),
            units::bytes(snapshot["bytes"].as_u64().unwrap_or(0)),
            collections.join(","),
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
        output.result(&page, || differences(&page))?;
        after = page["collections"][0]["next"].as_str().map(str::to_owned);
        if after.is_none() {
            return Ok(());
        }
    }
}

/// The counts of each collection; of a single one its documents, a line for each.
fn differences(page: &Value) -> String {
    let collections = items(&page["collections"], "");
    let documents = collections.first().map_or(&[][..], |only| items(&only["documents"], ""));
    if !documents.is_empty() {
        let line =
            |found: &Value| format!("{}  {}", cell(found.get("change")), cell(found.get("id")));
        return documents.iter().map(line).collect::<Vec<_>>().join("\n");
    }
    let mut table = TextTable::new([
        ("collection", Align::Left),
        ("added", Align::Right),
        ("changed", Align::Right),
        ("deleted", Align::Right),
        ("settings", Align::Left),
    ]);
    for found in collections {
        let settings: Vec<&str> =
            items(&found["settings"], "").iter().filter_map(Value::as_str).collect();
        let settings = match found["exists"].as_bool() {
            Some(false) => "dropped".to_owned(),
            _ => settings.join(","),
        };
        table.row([
            cell(found.get("name")),
            cell(found.get("added")),
            cell(found.get("changed")),
            cell(found.get("deleted")),
            settings,
        ]);
    }
    table.to_string()
}

async fn restore(command: &SnapshotRestoreCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let mut body = json!({ "collections": command.collections });
    if let Some(name) = &command.new_name {
        body["as"] = name.as_str().into();
    }
    let path = format!("{SNAPSHOTS}/{}/restore", segment(&command.name));
    let job: Value = client.send(&ApiRequest::post(path).json(&body)?).await?.json()?;
    let job = finished(&client, job).await?;
    if job["state"] == "refused" {
        return Err(refused(&job).into());
    }
    Ok(output.result(&job, || {
        let count = |name: &str| units::count(job[name].as_u64().unwrap_or(0));
        format!(
            "restored: {} documents written, {} deleted\nto undo, run: aerodb snapshot restore {}",
            count("written"),
            count("deleted"),
            cell(job.get("undo"))
        )
    })?)
}

/// The job once it has come to its end.
async fn finished(client: &ClusterClient, mut job: Value) -> anyhow::Result<Value> {
    let path = format!("/admin/restores/{}", segment(job["id"].as_str().unwrap_or_default()));
    while !matches!(job["state"].as_str(), Some("done" | "refused")) {
        sleep(ASK_EVERY).await;
        job = client.send(&ApiRequest::get(path.as_str())).await?.json()?;
    }
    Ok(job)
}

/// What stood against a restore.
fn refused(job: &Value) -> UserError {
    let problem = |found: &Value| {
        let (collection, id) = (cell(found.get("collection")), cell(found.get("id")));
        format!("{collection}/{id}: {}", cell(found.get("message")))
    };
    let named: Vec<String> = items(&job["problems"], "").iter().map(problem).collect();
    let count = job["problem_count"].as_u64().unwrap_or(0);
    let what = format!("nothing was restored; problems found: {}", units::count(count));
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
        assert_eq!(differences(&counts), expected);
        let documents = json!({"collections":[{"documents":[{"id":"a","change":"added"}]}]});
        assert_eq!(differences(&documents), "added  a");
    }
}
