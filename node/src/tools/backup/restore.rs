//! `aerodb backup restore`: a data folder out of a backup.

use std::fs::{self, File};
use std::path::Path;
use std::time::Instant;

use aerodb_engine::{Engine, VaultKey};
use aerodb_proto::{BackupEncryption, BackupHeader, Identity};
use rand::Rng;
use serde_json::json;

use super::unpack::{self, UnpackOptions};
use super::vault_check::VaultKeyVerdict;
use super::{KeyArgs, RestoreCommand, create, keys, owner};
use crate::shared::data_folder;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// Shown after a restore and a recovery.
pub(super) const HELD: &str =
    "Email, webhooks and schedules are suspended until you run: aerodb cluster release";

/// Shown after a restore and a recovery. The folder knows the node's number: no flag names it.
pub(super) fn how_to_start(dir: &Path) -> String {
    format!("Start it:\n\n  aerodb server --data-dir {}", dir.display())
}

/// Where the state is made; it is renamed once it is whole.
const WORKSHOP: &str = "restoring";

pub(super) fn run(
    file: &Path,
    command: &RestoreCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let begun = Instant::now();
    refuse_local_backup(unpack::open(file)?.0.header())?;
    let dir = command.data_dir()?;
    let vault_key = command.vault_key.read_or_warn(dir, output);
    let (header, restored) = restore_file(file, &command.key, vault_key.as_ref(), dir, output, Ok)?;
    let (source, restored) =
        (file.display().to_string(), RestoredState { time_ms: header.time_ms, ..restored });
    RestoreReport { source, dir, begun, header: &header, restored }.print(output)
}

/// Restores `file` into `dir`. `adapt` can change the state before it becomes a new cluster's.
pub(super) fn restore_file(
    file: &Path,
    key: &KeyArgs,
    vault_key: Option<&VaultKey>,
    dir: &Path,
    output: CommandOutput,
    adapt: impl FnOnce(Engine) -> anyhow::Result<Engine>,
) -> anyhow::Result<(BackupHeader, RestoredState)> {
    let keys = keys::identities(key)?;
    let (backup, _) = unpack::open(file)?;
    let header = backup.header().clone();
    if header.encryption() == BackupEncryption::Age && keys.is_none() {
        return Err(UserError::usage(format!("{} is encrypted", file.display()))
            .remedy("specify the secret key file with --key-file")
            .into());
    }
    let restored = into_data_dir(dir, &file.display().to_string(), vault_key, |state| {
        unpack::check_room(dir, header.content_bytes)?;
        let bar = create::bar(output);
        let unpacking = UnpackOptions { path: file, keys: keys.as_ref(), state, durable: true };
        let engine = unpacking.run(&bar);
        bar.finish_and_clear();
        adapt(engine?)
    })?;
    Ok((header, restored))
}

/// Seed data, such as users with known passwords, must not reach a cluster.
pub(super) fn refuse_local_backup(header: &BackupHeader) -> Result<(), UserError> {
    if header.version.ends_with(aerodb_api::LOCAL_VERSION_SUFFIX) {
        return Err(UserError::usage("cannot restore a backup of a local development node")
            .why("it has seed data and development settings, which must not reach a cluster")
            .remedy(
                "deploy the project with `aerodb deploy`, and copy rows with `aerodb export`",
            ));
    }
    Ok(())
}

/// The state of a former cluster in a data folder.
pub(super) struct RestoredState {
    /// That of the new cluster.
    pub(super) identity: Identity,
    /// The revision of the state that was restored, and when it was written, milliseconds since the
    /// epoch.
    pub(super) revision: u64,
    pub(super) time_ms: u64,
    /// Whether the operator's key decrypts the restored secrets.
    vault_verdict: VaultKeyVerdict,
}

/// Makes a data folder of the state that `make` puts into a new folder, with files of users beside
/// it. If that fails, `dir` is as it was. `source` names the backup.
pub(super) fn into_data_dir(
    dir: &Path,
    source: &str,
    vault_key: Option<&VaultKey>,
    make: impl FnOnce(&Path) -> anyhow::Result<Engine>,
) -> anyhow::Result<RestoredState> {
    let existed = dir.exists();
    fs::create_dir_all(dir).map_err(|error| {
        UserError::usage(format!("cannot create directory {}", dir.display()))
            .why(error.to_string())
    })?;
    // A node that waits for its cluster has no data yet, and another restore may be under way.
    let _lock = data_folder::lock(dir)?;
    check_empty(dir)?;
    let made = || -> anyhow::Result<RestoredState> {
        let workshop = dir.join(WORKSHOP);
        let state = workshop.join("state");
        let engine = make(&state)?;
        let vault_verdict = VaultKeyVerdict::test_key(&engine, vault_key)?;
        let (identity, meta) = (new_identity(), engine.meta());
        engine.convert_to_new_cluster(&identity)?;
        drop(engine);
        owner::give_to_owner_of(dir, &workshop)?;
        let content = workshop.join("content");
        if content.exists() {
            fs::rename(content, dir.join("content"))?;
        }
        // Last: the folder is a node's as soon as it has a state.
        fs::rename(state, dir.join("state"))?;
        fs::remove_dir_all(&workshop)?;
        File::open(dir)?.sync_all()?;
        let (revision, time_ms) = (meta.revision, meta.last_clock_ms());
        Ok(RestoredState { identity, revision, time_ms, vault_verdict })
    };
    made().map_err(|error| {
        // Deletes unfinished data: the folder is as before.
        let _ = fs::remove_dir_all(if existed { dir.join(WORKSHOP) } else { dir.to_owned() });
        let _ = fs::remove_dir_all(dir.join("content"));
        let what = format!("cannot restore {source}; {} is unchanged", dir.display());
        UserError::failed(what).why(format!("{error:#}")).into()
    })
}

/// What a restore says at its end.
pub(super) struct RestoreReport<'r> {
    pub(super) source: String,
    pub(super) dir: &'r Path,
    pub(super) begun: Instant,
    pub(super) header: &'r BackupHeader,
    pub(super) restored: RestoredState,
}

impl RestoreReport<'_> {
    pub(super) fn print(self, output: CommandOutput) -> anyhow::Result<()> {
        let Self { source, dir, begun, header, restored } = self;
        let RestoredState { identity, revision, time_ms, vault_verdict } = restored;
        vault_verdict.warn(output);
        let value = json!({
            "file": source, "data_dir": dir, "cluster_id": identity.cluster_id, "former_cluster_id": header.cluster_id,
            "revision": revision, "time": super::files::time(time_ms), "seconds": begun.elapsed().as_secs_f64(),
            "vault_key": vault_verdict,
        });
        Ok(output.result(&value, || {
            format!(
                "restored {} from the backup (revision {revision} at {}) in {}\n\nThe directory \
                 holds a new single-node cluster. {}\n\n{HELD}",
                dir.display(),
                super::files::time(time_ms),
                units::millis(begun.elapsed().as_secs_f64() * 1e3),
                how_to_start(dir)
            )
        })?)
    }
}

/// The identity of a new cluster, with a random id and secret.
pub(crate) fn new_identity() -> Identity {
    let (mut id, mut secret) = ([0; 16], [0; 32]);
    rand::rng().fill_bytes(&mut id);
    rand::rng().fill_bytes(&mut secret);
    Identity { cluster_id: hex::encode(id), secret: secret.to_vec().into() }
}

/// Not data: of a mount point, and what a node keeps about itself from its first moment on.
const KEPT: [&str; 5] = ["lost+found", "records", "metrics", "reserve", "vault-key"];

/// The folder may be a mount point, and what an interrupted restore left is no data.
fn check_empty(dir: &Path) -> Result<(), UserError> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            return Err(UserError::usage(format!("cannot read directory {}", dir.display()))
                .why(error.to_string()));
        }
    };
    for entry in entries.flatten() {
        let name = entry.file_name();
        if name == WORKSHOP {
            fs::remove_dir_all(entry.path()).map_err(|error| {
                UserError::failed(format!("cannot remove {}", entry.path().display()))
                    .why(error.to_string())
            })?;
        } else if !KEPT.iter().any(|kept| name == *kept) {
            return Err(UserError::usage(format!("{} is not empty", dir.display()))
                .why(format!("the directory contains {}", name.display()))
                .remedy("specify an empty directory; a restore never overwrites data"));
        }
    }
    Ok(())
}
