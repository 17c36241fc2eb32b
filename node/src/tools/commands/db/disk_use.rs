//! `aerodb db disk-use`: what takes the space in a node's data directory.

use aerodb_api::responses::{CollectionDiskUse, DirectoryUse, DiskUse};
use clap::Args;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ConnectArgs, decode};
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::shared::units;

/// The flags of `aerodb db disk-use`.
#[derive(Debug, Args)]
pub(crate) struct DiskUseCommand {
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn show_disk_use(
    command: DiskUseCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let request = ApiRequest::get("/admin/disk-use");
    let response: Value = command.connect.client()?.send(&request).await?.json()?;
    output.try_result(&response, || {
        let report: DiskUse = decode(&response)?;
        let mut sections = vec![render_directory(report.node, &report.directory)];
        for (heading, collections) in [("TABLE", &report.items), ("DROPPED", &report.dropped)] {
            if !collections.is_empty() {
                sections.push(render_collections(heading, collections));
            }
        }
        Ok(sections.iter().map(|section| section.trim_end()).collect::<Vec<_>>().join("\n\n"))
    })
}

fn render_directory(node: u64, directory: &DirectoryUse) -> String {
    let heading = format!("NODE {node}");
    let mut table = TextTable::new([(heading.as_str(), Align::Left), ("ON DISK", Align::Right)]);
    for (name, bytes) in [
        ("rows", directory.rows_bytes),
        ("indexes", directory.indexes_bytes),
        ("history", directory.history_bytes),
        ("snapshots", directory.snapshots_bytes),
        ("dropped tables", directory.dropped_bytes),
        ("awaiting compaction", directory.reclaimable_bytes),
        ("Raft log", directory.log_bytes),
        ("files", directory.files_bytes),
        ("backups and transfers", directory.copies_bytes),
        ("reserve", directory.reserve_bytes),
        ("other", directory.other_bytes),
        ("total", directory.total_bytes),
    ] {
        table.row([name.to_owned(), units::bytes(bytes)]);
    }
    table.to_string()
}

fn render_collections(heading: &str, collections: &[CollectionDiskUse]) -> String {
    let sizes = ["ROWS", "DATA", "HISTORY", "INDEXES"].map(|name| (name, Align::Right));
    let mut table = TextTable::new([(heading, Align::Left)].into_iter().chain(sizes));
    for collection in collections {
        table.row([
            collection.name.clone(),
            collection.documents.to_string(),
            units::bytes(collection.bytes),
            units::bytes(collection.history_bytes),
            units::bytes(collection.count_index_bytes()),
        ]);
    }
    table.to_string()
}
