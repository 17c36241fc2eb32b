//! The stored form of Vault's secrets, and their decryption.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, SqlError, SqlResult, SqlValue, StoredRow};

use super::errors::with_hint;
use crate::base::vault_key::VaultKey;
use crate::document::input::SystemCollection;

/// The secrets, by their UUIDs.
pub const VAULT_SECRETS: SystemCollection = SystemCollection {
    name: "_vault_secrets",
    indexes: &[r#"{"name":"secrets_name_idx","fields":["name"],"unique":true}"#],
    history_seconds: 0,
};
/// The position of `secret` in both views.
const CIPHERTEXT_COLUMN: usize = 3;
/// The position of `decrypted_secret` in `vault.decrypted_secrets`.
pub(crate) const PLAINTEXT_COLUMN: usize = 4;

/// The error for a missing or wrong key. SQL cannot catch it, so an exception block cannot mistake
/// a misconfigured node for a missing secret.
pub(crate) fn refuse_key(message: &str, hint: &str) -> SqlError {
    with_hint(
        SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_kind(ErrorKind::Unsupported),
        hint,
    )
}

/// The Vault key of this node.
///
/// # Errors
/// `55000` if it has none.
pub fn require_vault_key(key: Option<&VaultKey>) -> SqlResult<&VaultKey> {
    key.ok_or_else(|| {
        let hint = "Start every node with the same AERODB_VAULT_KEY or --vault-key-file. Generate \
                    a first key with `openssl rand -hex 32`, and keep a copy: backups omit it.";
        refuse_key("this node has no Vault key", hint)
    })
}

/// The plaintext of a row of either view.
pub(crate) fn decrypt_secret(key: Option<&VaultKey>, row: &StoredRow) -> SqlResult<SqlValue> {
    let plaintext =
        require_vault_key(key)?.decrypt(&row.key, &row.values[CIPHERTEXT_COLUMN].to_string());
    plaintext.map(SqlValue::text).ok_or_else(|| {
        let hint = "Start it with the original key, or delete from vault.secrets.";
        refuse_key("the Vault key of this node does not decrypt the stored secrets", hint)
    })
}
