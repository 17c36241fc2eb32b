//! Loads or generates the key with which Vault encrypts its secrets.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use aerodb_engine::VaultKey;

use super::config::{NodeMode, ServerConfig};
use crate::shared::exit::UserError;
use crate::shared::secret::Secret;

/// The default key file in a data directory. Backups and Raft snapshots do not contain it.
const KEY_FILE: &str = "vault-key";
/// The key is not stretched, so a short one could be guessed from a backup.
const KEY_BYTES_MIN: usize = 32;

/// The key of this node. Only development nodes generate one: in production, a key that the
/// operator has never seen would be lost with the node, and the secrets in all backups with it.
pub(super) fn load_vault_key(config: &ServerConfig) -> Result<Option<VaultKey>, UserError> {
    let material = match (&config.vault_key_file, read_key_variable()) {
        (Some(path), _) => Secret::from_file(path)?,
        (None, Some(material)) => material,
        (None, None) => {
            let path = match config.mode {
                NodeMode::Dev => ensure_key_file(&config.data_dir),
                NodeMode::Server => Some(config.data_dir.join(KEY_FILE)).filter(|it| it.exists()),
            };
            let Some(path) = path else { return Ok(None) };
            Secret::from_file(&path)?
        }
    };
    if material.expose().len() < KEY_BYTES_MIN {
        return Err(UserError::usage("the Vault key is too short")
            .why(format!("it must have at least {KEY_BYTES_MIN} random characters"))
            .remedy("generate one with `openssl rand -hex 32`"));
    }
    Ok(Some(VaultKey::derive(material.expose())))
}

/// The key in the environment. Compose files pass an unset variable as an empty one.
pub(super) fn read_key_variable() -> Option<Secret> {
    let key = Secret::new(&std::env::var("AERODB_VAULT_KEY").ok()?);
    (!key.expose().is_empty()).then_some(key)
}

/// The key file in `directory`, which is generated if it is missing. A failure, such as a full
/// disk, disables only Vault.
pub(super) fn ensure_key_file(directory: &Path) -> Option<PathBuf> {
    let path = directory.join(KEY_FILE);
    if !path.exists()
        && let Err(error) = write_key(directory, &path)
    {
        tracing::warn!(%error, "cannot write {}, so Vault is unavailable", path.display());
        return None;
    }
    Some(path)
}

fn write_key(directory: &Path, path: &Path) -> io::Result<()> {
    let partial = path.with_extension("partial");
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    writeln!(file, "{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())?;
    file.sync_all()?;
    fs::rename(partial, path)?;
    File::open(directory)?.sync_all()
}
