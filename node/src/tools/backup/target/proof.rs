//! Whether a backup can be restored: for a person, and for the node that has made it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_backup_target::{
    BackupName, BackupTarget, Error, LogChain, ProofRequest, faults, read_manifest, segments,
};
use aerodb_engine::VaultKey;
use aerodb_proto::BackupManifest;
use anyhow::{Context, ensure};
use indicatif::ProgressBar;
use serde_json::json;
use tokio::runtime::Handle;

use super::FoundBackup;
use super::replay::RestorePoint;
use super::state::{StateAssembly, UserFiles};
use crate::shared::exit::{Exit, UserError};
use crate::shared::output::CommandOutput;
use crate::shared::units;
use crate::tools::backup::vault_check::VaultKeyVerdict;
use crate::tools::backup::{VerifyCommand, keys, unpack};

/// Niceness of that process: clients come first.
const NICENESS: i32 = 10;

/// Bytes that a proof leaves free on the node's disk, and on a small disk this part of it.
const ROOM_BYTES: u64 = 1 << 30;
const ROOM_PART: u64 = 10;

/// `aerodb backup verify --from`.
pub(in crate::tools::backup) async fn verify(
    command: VerifyCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let found = command.target.find(RestorePoint::Last, keys::identities(&command.key)?).await?;
    let (header, digest) =
        (found.manifest.header.clone().unwrap_or_default(), found.manifest.digest.clone());
    if let Some(fault) = found.faults.first() {
        return Err(UserError::failed(fault).into());
    }
    let name = super::describe(&BackupName::of(&found.manifest));
    check_objects(&found).await.map_err(|error| {
        UserError::failed(format!("the backup of {name} failed verification"))
            .why(format!("{error:#}"))
    })?;
    check_later_log(&found).await.map_err(|error| {
        UserError::failed(format!("the log after the backup of {name} is corrupt"))
            .why(format!("{error:#}"))
    })?;
    let mut checked = vec!["checksums"];
    let mut vault_verdict = None;
    if !command.checksums {
        let vault_key = command.vault_key.read(None)?;
        found.check_key()?;
        let scratch = command.scratch.clone().unwrap_or_else(std::env::temp_dir);
        unpack::check_room(&scratch, header.content_bytes)
            .map_err(|error| error.remedy("specify another directory with --scratch"))?;
        let verdict = restores(found, scratch, vault_key).await.map_err(|error| {
            UserError::failed(format!("the backup of {name} failed verification"))
                .why(format!("{error:#}"))
        })?;
        verdict.verify(output)?;
        vault_verdict = Some(verdict);
        checked.push("restore");
    }
    let value = json!({
        "from": command.target.from, "checked": checked, "revision": header.revision, "digest": digest,
        "objects": header.parts, "content_bytes": header.content_bytes, "vault_key": vault_verdict,
    });
    Ok(output.result(&value, || {
        let and_restores = if checked.len() > 1 { " and the test restore succeeded" } else { "" };
        let bytes = units::bytes(header.content_bytes);
        format!("verified the backup of {name}: all checksums match{and_restores} ({bytes})")
    })?)
}

/// Proves the backup that standard input names. Of an encrypted one, to which nodes have no key, it
/// checks the checksums.
pub(crate) async fn prove() -> anyhow::Result<()> {
    // If this fails, the work is done at the normal priority.
    let _ = rustix::process::setpriority_process(None, NICENESS);
    let request: ProofRequest = serde_json::from_reader(std::io::stdin().lock())?;
    let unanswered = Arc::new(AtomicBool::new(false));
    let proven = try_backup(request, unanswered.clone()).await;
    proven.map_err(|error| {
        let fault = error.downcast_ref::<Error>();
        let is_away = fault.is_some_and(|fault| !fault.is_damage());
        match is_away || unanswered.load(Ordering::Relaxed) {
            // By its exit code the node sees that the backup itself may be good.
            true => UserError::unavailable(format!("{error:#}")).into(),
            false => error,
        }
    })
}

async fn try_backup(request: ProofRequest, unanswered: Arc<AtomicBool>) -> anyhow::Result<()> {
    let place = BackupTarget::open(&request.target)?.place(&request.cluster_id);
    let manifest = read_manifest(&place, &request.backup).await?;
    let found = FoundBackup { unanswered, ..FoundBackup::new(place, manifest, None) };
    if found.is_encrypted() {
        return check_objects(&found).await;
    }
    // Files of users are compared, and not written.
    let bytes: u64 = found.manifest.ranges.iter().map(|range| range.content_bytes).sum();
    unpack::check_room(&request.scratch, bytes + room_left(&request.scratch))
        .map_err(|error| error.with_exit(Exit::Unavailable))?;
    // Running nodes test their own Vault keys.
    restores(found, request.scratch, None).await.map(drop)
}

/// Room that a proof leaves on the disk of `dir`: a node stops when its disk is full.
fn room_left(dir: &Path) -> u64 {
    let disk = rustix::fs::statvfs(dir);
    disk.map_or(0, |disk| ROOM_BYTES.min(disk.f_blocks * disk.f_frsize / ROOM_PART))
}

/// Checks every checksum, and names all objects that are at fault.
async fn check_objects(found: &FoundBackup) -> anyhow::Result<()> {
    let faults = faults(&found.place, &found.manifest).await?;
    let faults: Vec<_> = faults.iter().map(ToString::to_string).collect();
    ensure!(faults.is_empty(), "{}", faults.join("; "));
    Ok(())
}

/// Checks the log that goes on from the backup: a restore of the last state needs it.
async fn check_later_log(found: &FoundBackup) -> anyhow::Result<()> {
    let FoundBackup { place, manifest, .. } = found;
    // The same segments as a restore reads, which may overlap.
    let all = segments(place, &manifest.folder).await?;
    let mut log = LogChain::of(&all, manifest.ranges_index).segments;
    log.retain(|segment| segment.last > manifest.index);
    let later =
        BackupManifest { folder: manifest.folder.clone(), log, ..BackupManifest::default() };
    let faults: Vec<_> = faults(place, &later).await?.iter().map(ToString::to_string).collect();
    ensure!(faults.is_empty(), "{}", faults.join("; "));
    Ok(())
}

/// Restores a backup into a folder in `scratch`, and compares a digest of all documents, history
/// and indexes with that of the cluster at the same entry of its log.
async fn restores(
    found: FoundBackup,
    scratch: PathBuf,
    vault_key: Option<VaultKey>,
) -> anyhow::Result<VaultKeyVerdict> {
    let runtime = Handle::current();
    let work = move || -> anyhow::Result<VaultKeyVerdict> {
        let folder = tempfile::Builder::new().prefix("aerodb-verify-").tempdir_in(&scratch)?;
        let point = RestorePoint::Backup(BackupName::of(&found.manifest));
        let (backup, files, bar) = (&found, UserFiles::Checked, &ProgressBar::hidden());
        let (runtime, output) = (&runtime, None);
        let assembly = StateAssembly { backup, point, files, runtime, bar, output };
        let engine = assembly.make(&folder.path().join("state"))?;
        let digest = engine.view()?.collections_digest().context("reading the restored data")?;
        let expected = &found.manifest.digest;
        ensure!(
            digest == *expected,
            "the restored documents have digest {digest}, expected {expected}"
        );
        VaultKeyVerdict::test_key(&engine, vault_key.as_ref())
    };
    tokio::task::spawn_blocking(work).await?
}
