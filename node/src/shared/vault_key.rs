//! Reads the configured Vault key, for a node and for the commands that restore its data.

use std::path::{Path, PathBuf};

use aerodb_engine::VaultKey;

use super::exit::UserError;
use super::secret::Secret;

/// The default key file in a data directory. Backups and Raft snapshots do not contain it.
pub(crate) const KEY_FILE: &str = "vault-key";
/// The key is not stretched, so a short one could be guessed from a backup.
const KEY_BYTES_MIN: usize = 32;

/// Reads the key from `file`, the environment or the default file, in this order of precedence.
pub(crate) fn read_vault_key(
    file: Option<&Path>,
    find_default_file: impl FnOnce() -> Option<PathBuf>,
) -> Result<Option<VaultKey>, UserError> {
    let material = match (file, read_key_variable()) {
        (Some(path), _) => Secret::from_file(path)?,
        (None, Some(material)) => material,
        (None, None) => {
            let Some(path) = find_default_file() else { return Ok(None) };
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
pub(crate) fn read_key_variable() -> Option<Secret> {
    let key = Secret::new(&std::env::var("AERODB_VAULT_KEY").ok()?);
    (!key.expose().is_empty()).then_some(key)
}

/// The default key file of a data directory, if it exists.
pub(crate) fn find_key_file(data_dir: &Path) -> Option<PathBuf> {
    Some(data_dir.join(KEY_FILE)).filter(|path| path.exists())
}
