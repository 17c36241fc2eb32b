//! Digests that show whether an imported user has changed since the import.

use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::account::{UserAccount, UserSecrets};
use aerodb_api_http::error::Problem;

/// What an import remembers of a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ImportMark {
    /// The digest of the user as it was given.
    pub(crate) given: String,
    /// The digest of the account that was made of it.
    pub(crate) account: String,
    /// The digest of its password's hash.
    pub(crate) password: String,
    /// The account's `session_epoch` then.
    pub(crate) epoch: u64,
}

/// A password's hash that was computed again when its user signed in, and what it was before. Both
/// are digests of hashes: another password has neither.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct UpgradedHash {
    from: String,
    to: String,
}

impl ImportMark {
    /// Whether the user is still what was imported. Signing in is no change.
    pub(crate) fn is_of(
        &self,
        account: &UserAccount,
        secrets: &UserSecrets,
    ) -> Result<bool, Problem> {
        // Signing out everywhere raises the epoch, too.
        let has_password = self.epoch == account.session_epoch
            || self.password == secrets.original_hash_digest()?;
        Ok(has_password && self.account == account_digest(account)?)
    }
}

impl UserSecrets {
    /// Takes another hash of the same password.
    pub(crate) fn upgrade_password_hash(&mut self, hash: String) -> Result<(), Problem> {
        let from = self.original_hash_digest()?;
        self.password_hash = Some(hash);
        self.upgraded = Some(UpgradedHash { from, to: digest(&self.password_hash)? });
        Ok(())
    }

    /// The digest of the first hash that the password had here.
    fn original_hash_digest(&self) -> Result<String, Problem> {
        let now = digest(&self.password_hash)?;
        Ok(match &self.upgraded {
            Some(upgraded) if upgraded.to == now => upgraded.from.clone(),
            _ => now,
        })
    }
}

/// The digest of what users and admins change of an account.
pub(crate) fn account_digest(account: &UserAccount) -> Result<String, Problem> {
    digest(&json!([
        account.email,
        account.email_confirmed_ms.is_some(),
        account.role,
        account.app_metadata,
        account.user_metadata,
        account.identity_keys,
        account.banned_until_ms,
        account.is_anonymous,
        account.deleted_ms,
    ]))
}

pub(crate) fn digest(value: &impl Serialize) -> Result<String, Problem> {
    let text = serde_json::to_vec(value).map_err(Problem::internal)?;
    let digest = Sha256::digest(&text);
    Ok(hex::encode(&digest[..16]))
}
