//! Backups as files: what they hold, and which there are.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use aerodb_backup_format::ArchiveReader;
use aerodb_proto::{BackupEncryption, BackupHeader};
use serde_json::json;

use super::file::{EXTENSION, folder};
use super::unpack;
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::shared::units;

/// The time now as a part of a file's name.
pub(super) fn now() -> String {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    time(now.as_millis() as u64).replace(':', "-")
}

/// Milliseconds since the epoch as RFC 3339, in seconds.
pub(super) fn time(ms: u64) -> String {
    jiff::Timestamp::from_second((ms / 1_000) as i64)
        .map(|time| time.to_string())
        .unwrap_or_default()
}

/// The first second that `--at` takes for what was written at this time.
pub(super) fn restorable_time(ms: u64) -> String {
    time(ms + 1_000)
}

/// Shows what a backup says of itself.
pub(super) fn info(path: &Path, output: CommandOutput) -> anyhow::Result<()> {
    let (reader, summary) = unpack::open(path)?;
    let header = reader.header();
    let bytes = std::fs::metadata(path)?.len();
    let encrypted = header.encryption() == BackupEncryption::Age;
    let value = json!({
        "file": path, "id": header.id, "time": time(header.time_ms), "revision": header.revision, "bytes": bytes,
        "content_bytes": header.content_bytes, "parts": header.parts, "version": header.version,
        "cluster_id": header.cluster_id, "node": header.node_id, "encrypted": encrypted, "digest": summary.digest,
    });
    Ok(output.result(&value, || {
        [
            format!("time       {}", time(header.time_ms)),
            format!("revision   {}", header.revision),
            format!(
                "size       {}, restored {}",
                units::bytes(bytes),
                units::bytes(header.content_bytes)
            ),
            format!("encrypted  {}", if encrypted { "yes" } else { "no" }),
            format!("cluster    {}, node {}", header.cluster_id, header.node_id),
            format!("version    {}", header.version),
            format!("digest     {}", summary.digest),
        ]
        .join("\n")
    })?)
}

/// A file that begins as a backup does.
struct BackupFile {
    path: PathBuf,
    header: BackupHeader,
    bytes: u64,
    /// It has its end, too.
    is_whole: bool,
}

/// The backups in `dir`, the newest first. Other files are passed over.
fn find(dir: &Path) -> std::io::Result<Vec<BackupFile>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != EXTENSION) {
            continue;
        }
        let Ok(file) = std::fs::File::open(&path) else { continue };
        let bytes = file.metadata()?.len();
        let Ok(mut reader) = ArchiveReader::open(std::io::BufReader::new(file)) else { continue };
        let is_whole = reader.summary().is_ok();
        found.push(BackupFile { path, header: reader.header().clone(), bytes, is_whole });
    }
    found.sort_by_key(|one| std::cmp::Reverse(one.header.time_ms));
    Ok(found)
}

/// Lists the backups in a folder.
pub(super) fn list(dir: &Path, output: CommandOutput) -> anyhow::Result<()> {
    let found = find(dir).map_err(|error| {
        UserError::usage(format!("cannot read directory {}", dir.display())).why(error.to_string())
    })?;
    let value: Vec<_> = found.iter().map(|one| json!({
        "file": one.path, "id": one.header.id, "time": time(one.header.time_ms), "revision": one.header.revision,
        "bytes": one.bytes, "cluster_id": one.header.cluster_id, "whole": one.is_whole,
        "encrypted": one.header.encryption() == BackupEncryption::Age,
    })).collect();
    Ok(output.result(&value, || {
        if found.is_empty() {
            let dir = dir.display();
            return format!(
                "no files from `aerodb backup create` found in {dir}\n\nTo list scheduled \
                 backups, run: aerodb backup list --from {dir}"
            );
        }
        let mut table = TextTable::new([
            ("file", Align::Whole),
            ("time", Align::Left),
            ("revision", Align::Right),
            ("size", Align::Right),
            ("state", Align::Left),
        ]);
        for one in &found {
            let state = match (one.is_whole, one.header.encryption()) {
                (false, _) => "truncated",
                (true, BackupEncryption::Age) => "encrypted",
                (true, BackupEncryption::None) => "",
            };
            table.row([
                one.path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
                time(one.header.time_ms),
                one.header.revision.to_string(),
                units::bytes(one.bytes),
                state.to_owned(),
            ]);
        }
        table.to_string()
    })?)
}

/// Deletes backups, and nothing that is none.
pub(super) fn delete(files: &[PathBuf], output: CommandOutput) -> anyhow::Result<()> {
    for path in files {
        let cannot =
            |why: String| UserError::usage(format!("cannot delete {}", path.display())).why(why);
        let file = std::fs::File::open(path).map_err(|error| cannot(error.to_string()))?;
        ArchiveReader::open(std::io::BufReader::new(file))
            .map_err(|error| cannot(error.to_string()))?;
        std::fs::remove_file(path).map_err(|error| cannot(error.to_string()))?;
    }
    Ok(output.result(&json!({"deleted": files}), || {
        format!("deleted {}", units::plural(files.len() as u64, "backup"))
    })?)
}

/// Deletes the oldest backups of the cluster beside `new`, which is whole, until `keep` are left.
/// Such as are cut short do not count: they could not stand in for a good one.
pub(super) fn keep(
    new: &Path,
    cluster_id: &str,
    keep: u64,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let ours = find(folder(new))?
        .into_iter()
        .filter(|one| one.header.cluster_id == cluster_id && one.is_whole);
    let old: Vec<_> =
        ours.skip(usize::try_from(keep).unwrap_or(usize::MAX)).map(|one| one.path).collect();
    for path in &old {
        std::fs::remove_file(path).map_err(|error| {
            UserError::failed(format!("cannot delete {}", path.display())).why(error.to_string())
        })?;
        output.hint(format!("deleted {} to keep only the newest {keep}", path.display()));
    }
    Ok(())
}
