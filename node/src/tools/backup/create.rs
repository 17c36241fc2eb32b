//! `aerodb backup create`.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use aerodb_backup_format::{ArchiveReader, ArchiveRecord, ArchiveWriter, Error};
use aerodb_proto::{BackupHeader, BackupSummary};
use indicatif::ProgressBar;
use serde_json::{Value, json};

use super::BackupCreateCommand;
use super::download::{BackupDownload, incoming};
use super::file::{BackupOutput as FileOutput, BackupTarget, PartialBackup};
use super::keys;
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;
use crate::tools::progress_bar::build_bar;

/// How long one node may take to report its id and the leader.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often an interrupted stream is taken up again, and the pause before.
const ATTEMPTS_MAX: usize = 5;
const PAUSE: Duration = Duration::from_secs(2);
/// Niceness of the thread that writes the file: a node on the same machine comes first.
const NICENESS: i32 = 10;

/// What kind of backup to ask for.
struct BackupRequest<'a> {
    /// The public keys to encrypt it to, or files that contain them.
    recipients: &'a [String],
    /// Whether a node without a quorum may serve it.
    is_stale: bool,
    /// For the audit log.
    purpose: Option<&'static str>,
}

/// A backup that was written.
struct WrittenBackup {
    header: BackupHeader,
    summary: BackupSummary,
    output: FileOutput,
    bytes: u64,
}

pub(super) async fn run(command: BackupCreateCommand, output: CommandOutput) -> anyhow::Result<()> {
    // Wrong keys are said before anything is done.
    keys::recipients(&command.recipient)?;
    let begun_at = Instant::now();
    let target = BackupTarget::of(&command.file, &super::files::now())?;
    let client = command.connect.patient_client()?;
    let request =
        BackupRequest { recipients: &command.recipient, is_stale: command.stale, purpose: None };
    let (header, summary, bytes) = download(&request, &client, &target, output).await?;
    note(&client, &header, bytes, output).await;
    report(&target, &header, &summary, bytes, begun_at.elapsed(), output)?;
    match (&target.path, command.keep) {
        (Some(path), Some(keep)) => super::files::keep(path, &header.cluster_id, keep, output),
        _ => Ok(()),
    }
}

/// Downloads a backup for a fork. The cluster does not count it as its latest backup.
pub(crate) async fn download_for_fork(
    client: &ClusterClient,
    file: &Path,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let request = BackupRequest { recipients: &[], is_stale: false, purpose: Some("fork") };
    download(&request, client, &BackupTarget { path: Some(file.to_owned()) }, output).await?;
    Ok(())
}

/// Writes a backup to `target`. Returns its header, its summary and its size in bytes.
async fn download(
    request: &BackupRequest<'_>,
    client: &ClusterClient,
    target: &BackupTarget,
    output: CommandOutput,
) -> anyhow::Result<(BackupHeader, BackupSummary, u64)> {
    let node = choose(client, target.source_node_id(), output).await;
    let bar = bar(output);
    let mut attempts = 1;
    let done = loop {
        let error = match attempt(request, client, node.as_deref(), target, &bar).await {
            Ok(done) => break done,
            Err(error) => error,
        };
        if !error.is::<DownloadInterrupted>() {
            bar.finish_and_clear();
            return Err(error);
        }
        if attempts == ATTEMPTS_MAX || target.path.is_none() {
            bar.finish_and_clear();
            return Err(UserError::failed("the backup was interrupted")
                .why(error.to_string())
                .remedy("rerun the command within ten minutes to resume the backup")
                .into());
        }
        attempts += 1;
        bar.suspend(|| output.hint(format!("the stream was interrupted ({error}); resuming")));
        tokio::time::sleep(PAUSE).await;
    };
    bar.finish_and_clear();
    let WrittenBackup { header, summary, output: file, bytes } = done;
    target.publish(file).map_err(|error| cannot_write(target, &error))?;
    // With the directory at its end.
    let written = target.path.as_ref().and_then(|path| std::fs::metadata(path).ok());
    Ok((header, summary, written.map_or(bytes, |file| file.len())))
}

/// Tells the cluster of the backup, for the metric of its age. The backup is good without it.
async fn note(client: &ClusterClient, header: &BackupHeader, bytes: u64, output: CommandOutput) {
    let note = json!({"id": header.id, "revision": header.revision, "time_ms": header.time_ms, "bytes": bytes});
    let call = ApiRequest::read_with_body("/admin/backups").raw_json(note.to_string());
    if let Err(error) = client.send(&call).await {
        output.hint(format!("cannot record this backup in the cluster: {error}"));
    }
}

/// The connection broke, or the node went away: another attempt may go on.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct DownloadInterrupted(String);

async fn attempt(
    request: &BackupRequest<'_>,
    client: &ClusterClient,
    node: Option<&str>,
    target: &BackupTarget,
    bar: &ProgressBar,
) -> anyhow::Result<WrittenBackup> {
    let recipients = keys::recipients(request.recipients)?;
    let mut begun = target.begun().filter(|begun| begun.is_for(recipients.as_ref()));
    let mut call = ApiRequest::get("/admin/backups/stream")
        .maybe_query("consistency", request.is_stale.then_some("stale"));
    if let Some(purpose) = request.purpose {
        call = call.header("aerodb-backup-purpose", purpose);
    }
    let response = match &begun {
        None => client.open(&call, node).await?,
        Some(there) => {
            let resumed = ApiRequest::get("/admin/backups/stream")
                .query("resume", &there.header.id)
                .query("parts", there.entries.len().to_string());
            match client.open(&resumed, node).await {
                Ok(response) => response,
                // The node has it no longer, or is another one.
                Err(error) if error.problem().is_some() => {
                    begun = None;
                    client.open(&call, node).await?
                }
                Err(error) => return Err(error.into()),
            }
        }
    };
    let file = target.open(begun.as_ref().map_or(0, |begun| begun.bytes))?;
    let (input, fetching) = incoming(client, response);
    let (progress, name) = (bar.clone(), target.name());
    let writing =
        tokio::task::spawn_blocking(move || receive(input, begun, file, recipients, &progress));
    let (written, ()) = tokio::join!(writing, fetching);
    match written? {
        Ok(done) => Ok(done),
        Err(Error::Write(error)) => {
            target.give_up();
            Err(cannot_write_to(&name, &error).into())
        }
        Err(error @ (Error::CutShort { .. } | Error::Read(_) | Error::Stopped(_))) => {
            Err(DownloadInterrupted(error.to_string()).into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Writes the stream of a node to the file, part by part; encrypted, if there are recipients.
fn receive(
    input: BackupDownload,
    begun: Option<PartialBackup>,
    file: FileOutput,
    recipients: Option<aerodb_backup_format::BackupRecipients>,
    bar: &ProgressBar,
) -> Result<WrittenBackup, Error> {
    // Of this thread only. If it fails, the work is done at the normal priority.
    let _ = rustix::process::setpriority_process(None, NICENESS);
    let had = begun.as_ref().map_or(0, |begun| begun.entries.len() as u64);
    let mut reader = ArchiveReader::open(input)?.skip_parts(had);
    let header = reader.header().clone();
    bar.set_length(header.content_bytes);
    let mut written = 0;
    let mut writer = match begun {
        None => ArchiveWriter::begin(file, header.clone(), recipients).map_err(Error::Write)?,
        Some(begun) => {
            written = begun
                .entries
                .iter()
                .filter_map(|entry| entry.part.as_ref())
                .map(|part| part.content_bytes)
                .sum();
            ArchiveWriter::resume(file, begun.bytes, begun.entries, recipients)
        }
    };
    bar.set_position(written);
    while let Some(part) = reader.part()? {
        written += part.content_bytes;
        let mut to = writer.part(part).map_err(Error::Write)?;
        loop {
            match reader.record()? {
                ArchiveRecord::Content(bytes) => to.write_all(&bytes).map_err(Error::Write)?,
                ArchiveRecord::PartEnd(end) => break to.finish(end).map_err(Error::Write)?,
                ArchiveRecord::Stopped(why) => return Err(Error::Stopped(why)),
                _ => {}
            }
        }
        bar.set_position(written);
    }
    let summary = reader.finish()?;
    let bytes = writer.bytes();
    let output = writer.finish(summary.digest.clone()).map_err(Error::Write)?;
    Ok(WrittenBackup { header, summary, output, bytes })
}

/// The URL of the node to ask: the one that has the rest of an interrupted backup, otherwise a
/// follower, since the leader has more to do. Only URLs that the client was given are asked: no
/// other host may see the key.
async fn choose(
    client: &ClusterClient,
    begun_at: Option<u64>,
    output: CommandOutput,
) -> Option<String> {
    let (mut follower, mut answered) = (None, false);
    for url in client.urls() {
        let Ok(answer) = client.probe(url, &ApiRequest::get("/cluster"), PROBE_TIMEOUT).await
        else {
            continue;
        };
        answered = true;
        let cluster: Value = answer.json().unwrap_or_default();
        if begun_at.is_some() && cluster["node"].as_u64() == begun_at {
            return Some(url.clone());
        }
        if cluster["node"] != cluster["leader"] {
            follower.get_or_insert_with(|| url.clone());
        }
        if begun_at.is_none() && follower.is_some() {
            break;
        }
    }
    if !answered {
        output.hint(format!("no response yet from {}; retrying", client.urls().join(", ")));
    }
    follower
}

fn cannot_write(target: &BackupTarget, error: &std::io::Error) -> UserError {
    cannot_write_to(&target.name(), error)
}

fn cannot_write_to(name: &str, error: &std::io::Error) -> UserError {
    match error.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
            UserError::failed(format!(
                "not enough disk space for {name}; the partial backup was removed, and the \
                 cluster is not affected"
            ))
        }
        _ => UserError::failed(format!("cannot write {name}")).why(error.to_string()),
    }
}

/// A bar of bytes.
pub(super) fn bar(output: CommandOutput) -> ProgressBar {
    if !output.shows_progress() {
        return ProgressBar::hidden();
    }
    let template = "{bar:30} {percent:>3} %  {bytes} of {total_bytes}  {bytes_per_sec}  {eta} left";
    build_bar(Some(0), template)
}

fn report(
    target: &BackupTarget,
    header: &BackupHeader,
    summary: &BackupSummary,
    bytes: u64,
    took: Duration,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let value = json!({
        "file": target.path, "id": header.id, "cluster_id": header.cluster_id, "revision": header.revision,
        "time": super::files::time(header.time_ms), "bytes": bytes, "content_bytes": header.content_bytes,
        "digest": summary.digest, "seconds": took.as_secs_f64(),
    });
    let text = format!(
        "wrote {} ({}, revision {}) in {}",
        target.name(),
        units::bytes(bytes),
        header.revision,
        units::millis(took.as_secs_f64() * 1e3)
    );
    match target.path {
        Some(_) => output.result(&value, || text)?,
        None if output.is_json() => output.note(value),
        None => output.note(text),
    }
    Ok(())
}
