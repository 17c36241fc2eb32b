//! Tests the operator's Vault key against the secrets in a backup, which does not contain the key.

use std::path::{Path, PathBuf};

use aerodb_engine::{Engine, VaultKey};
use clap::Args;
use serde::Serialize;

use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::vault_key::{find_key_file, read_vault_key};

const WRONG_KEY: &str = "the Vault key does not decrypt the secrets in the backup";

/// The Vault key to test.
#[derive(Debug, Args)]
pub(super) struct VaultKeyArgs {
    /// File with the Vault key to test against the backup's secrets. Defaults to $AERODB_VAULT_KEY
    #[arg(long, env = "AERODB_VAULT_KEY_FILE", value_name = "FILE")]
    vault_key_file: Option<PathBuf>,
}

impl VaultKeyArgs {
    /// Reads the key for a restore, which an unreadable key must not prevent.
    pub(super) fn read_or_warn(&self, data_dir: &Path, output: CommandOutput) -> Option<VaultKey> {
        self.read(Some(data_dir)).unwrap_or_else(|error| {
            output.note(format!("warning: {}", error.format_line()));
            None
        })
    }

    /// Reads the key as a node on `data_dir` would.
    pub(super) fn read(&self, data_dir: Option<&Path>) -> Result<Option<VaultKey>, UserError> {
        read_vault_key(self.vault_key_file.as_deref(), || find_key_file(data_dir?))
    }
}

/// The result of the test, which is `vault_key` in JSON output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum VaultKeyVerdict {
    /// The backup has no secrets.
    NotNeeded,
    Correct,
    Missing,
    Wrong,
}

impl VaultKeyVerdict {
    /// Tests `key` against the restored state in `engine`.
    pub(super) fn test_key(engine: &Engine, key: Option<&VaultKey>) -> anyhow::Result<Self> {
        Ok(match engine.view()?.can_decrypt_secrets(key)? {
            None => Self::NotNeeded,
            Some(true) => Self::Correct,
            Some(false) if key.is_none() => Self::Missing,
            Some(false) => Self::Wrong,
        })
    }

    /// Warns unless the secrets are readable. A restore succeeds regardless, because the other data
    /// does not need the key.
    pub(super) fn warn(self, output: CommandOutput) {
        let problem = match self {
            Self::NotNeeded | Self::Correct => return,
            Self::Missing => "the backup has secrets, but no Vault key was given to test",
            Self::Wrong => WRONG_KEY,
        };
        output.note(format!(
            "warning: {problem}; restored nodes need the original key in AERODB_VAULT_KEY or \
             --vault-key-file"
        ));
    }

    /// Fails a verification if the key is wrong, and warns if it is missing.
    pub(super) fn verify(self, output: CommandOutput) -> Result<(), UserError> {
        if self == Self::Wrong {
            return Err(UserError::failed(WRONG_KEY)
                .why("the backup is intact, but its cluster had another key")
                .remedy("specify the original key with --vault-key-file or AERODB_VAULT_KEY"));
        }
        self.warn(output);
        Ok(())
    }
}
