//! `aerodb admin new-service-key`: the way back from a lost service key.
//!
//! Who may write to the data folder of a node may do everything with its cluster already. So the
//! command leaves the digest of a new key there, and the running node adds that to the cluster's
//! keys. The key itself never leaves the command.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;

use crate::shared::client::LocalSettings;
use crate::shared::exit::UserError;
use crate::shared::keys::{REQUEST_FILE, random_service_key};
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// How often the command checks whether the node has processed the request.
const ANSWER_LOOK_EVERY: Duration = Duration::from_millis(100);

/// Whose cluster gets a new key.
#[derive(Debug, Args)]
pub(crate) struct NewServiceKeyArgs {
    /// Data directory of a node running on this machine [default: from the configuration file]
    #[arg(long, env = "AERODB_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Configuration file of the local node. The key is also written to its service_key_file
    /// [default: /etc/aerodb/aerodb.toml]
    #[arg(long, env = "AERODB_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// How long to wait for the node to create the key
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = units::parse_duration)]
    timeout: Duration,
}

/// Makes a key, and has the node of this machine add it to the cluster's.
pub(super) async fn create(args: &NewServiceKeyArgs, output: CommandOutput) -> anyhow::Result<()> {
    let settings = match (&args.config, &args.data_dir) {
        (Some(file), _) => Some(LocalSettings::read(file)?),
        (None, None) => LocalSettings::installed()?,
        // A folder by itself may be of another node than the one that is installed.
        (None, Some(_)) => None,
    };
    let data_dir = args.data_dir.as_deref().or(settings.as_ref().and_then(LocalSettings::data_dir));
    let data_dir = data_dir.ok_or_else(|| {
        UserError::usage("cannot determine the local node's data directory")
            .why(
                "the configuration file is missing, is not readable by this user, or does not \
                 specify it",
            )
            .remedy(
                "run this command as root on a node's machine, or specify the data directory \
                 with --data-dir",
            )
    })?;
    if !data_dir.join("state").is_dir() {
        return Err(UserError::usage(format!(
            "{} is not a node's data directory",
            data_dir.display()
        ))
        .remedy(
            "run this command as the node's user or as root, and specify the data directory with \
             --data-dir",
        )
        .into());
    }
    let key = random_service_key();
    let request = data_dir.join(REQUEST_FILE);
    let owner = fs::metadata(data_dir)?;
    write_as(&request, &aerodb_engine::view::api_key_id(&key), &owner, 0o600).map_err(|error| {
        UserError::usage(format!("cannot write to {}", data_dir.display()))
            .why(error.to_string())
            .remedy("run this command as the node's user or as root")
    })?;
    wait_until_taken(&request, args.timeout).await?;

    let file = settings.as_ref().and_then(LocalSettings::service_key_file);
    let kept = match (&settings, file) {
        (Some(settings), Some(file)) => Some((file, keep(file, &key, &settings.file))),
        _ => None,
    };
    let kept_in = kept.as_ref().filter(|(_, kept)| kept.is_ok()).map(|(file, _)| *file);
    output.result(&json!({ "key": key, "file": kept_in }), || match kept_in {
        Some(file) => {
            format!(
                "{key}\nThe key was also written to {}. Copy that file to the other nodes.",
                file.display()
            )
        }
        None => format!("{key}\nIt will not be shown again."),
    })?;
    if let Some((file, Err(error))) = kept {
        output.note(format!("cannot write the key to {}: {error}", file.display()));
    }
    output.hint(
        "existing keys remain valid: list them with `aerodb api-key list` and revoke them with \
         `aerodb api-key revoke`",
    );
    Ok(())
}

async fn wait_until_taken(request: &Path, timeout: Duration) -> Result<(), UserError> {
    let begun = Instant::now();
    while request.exists() {
        if begun.elapsed() >= timeout {
            // A node that starts later must not take a key that nobody knows.
            let _ = fs::remove_file(request);
            return Err(UserError::unavailable(
                "the service key was not created: no node processed the request",
            )
            .why("no node is running on this data directory, or the cluster has no leader")
            .remedy(
                "start the node, wait until its log shows that it is ready, and rerun this \
                     command",
            ));
        }
        tokio::time::sleep(ANSWER_LOOK_EVERY).await;
    }
    Ok(())
}

/// Replaces the service key that commands of this machine use. The file belongs to whom it belonged
/// to, or else to whom the configuration does.
fn keep(file: &Path, key: &str, settings: &Path) -> std::io::Result<()> {
    let like = fs::metadata(file).or_else(|_| fs::metadata(settings))?;
    write_as(file, key, &like, like.permissions().mode() & 0o640)
}

/// Writes a file whole or not at all, with the owner and group of another one.
fn write_as(path: &Path, text: &str, like: &fs::Metadata, mode: u32) -> std::io::Result<()> {
    let new = path.with_extension("new");
    // A former attempt may have left it.
    let _ = fs::remove_file(&new);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    file.write_all(text.as_bytes())?;
    let written = file
        .set_permissions(fs::Permissions::from_mode(mode))
        .and_then(|()| own(&file, like))
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&new, path));
    if written.is_err() {
        let _ = fs::remove_file(&new);
    }
    written
}

fn own(file: &File, like: &fs::Metadata) -> std::io::Result<()> {
    let is = file.metadata()?;
    match (is.uid(), is.gid()) == (like.uid(), like.gid()) {
        true => Ok(()),
        false => fchown(file, Some(like.uid()), Some(like.gid())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_key_files_keep_owner_and_mode() {
        let folder = tempfile::tempdir().unwrap();
        let (file, settings) =
            (folder.path().join("service-key"), folder.path().join("aerodb.toml"));
        fs::write(&settings, "").unwrap();
        fs::set_permissions(&settings, fs::Permissions::from_mode(0o644)).unwrap();
        let mode = || fs::metadata(&file).unwrap().permissions().mode() & 0o777;
        keep(&file, "first", &settings).unwrap();
        assert_eq!(mode(), 0o640, "others may never read it");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        keep(&file, "second", &settings).unwrap();
        assert_eq!((mode(), fs::read_to_string(&file).unwrap().as_str()), (0o600, "second"));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }
}
