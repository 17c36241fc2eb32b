//! Loads or generates the key with which Vault encrypts its secrets.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use aerodb_engine::VaultKey;

use super::config::{NodeMode, ServerConfig};
use crate::shared::exit::UserError;
use crate::shared::vault_key::{KEY_FILE, find_key_file, read_vault_key};

/// The key of this node. Only development nodes generate one: in production, a key that the
/// operator has never seen would be lost with the node, and the secrets in all backups with it.
pub(super) fn load_vault_key(config: &ServerConfig) -> Result<Option<VaultKey>, UserError> {
    read_vault_key(config.vault_key_file.as_deref(), || match config.mode {
        NodeMode::Dev => ensure_key_file(&config.data_dir),
        NodeMode::Server => find_key_file(&config.data_dir),
    })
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

/// A new key of 256 random bits.
pub(super) fn generate_key() -> String {
    format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())
}

fn write_key(directory: &Path, path: &Path) -> io::Result<()> {
    let partial = path.with_extension("partial");
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    writeln!(file, "{}", generate_key())?;
    file.sync_all()?;
    fs::rename(partial, path)?;
    File::open(directory)?.sync_all()
}
