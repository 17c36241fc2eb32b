//! Tests a Vault key against the stored secrets.

use super::{ListQuery, QueryError, StateView};
use crate::base::vault_key::VaultKey;
use crate::catalog::sql::VAULT_SECRETS;
use crate::document::json::{self, Value};

impl StateView {
    /// Whether `key` decrypts the stored secrets, or `None` if there are none. All secrets have the
    /// same key, so only one is read.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn can_decrypt_secrets(&self, key: Option<&VaultKey>) -> Result<Option<bool>, QueryError> {
        let Some(secrets) = self.system_collection(VAULT_SECRETS.name) else { return Ok(None) };
        let page = self.list(&secrets, &ListQuery::of(1), &|| false)?;
        let decrypt = |stored: &[u8]| {
            let document = json::parse(stored, &json::STORED).ok()?;
            let field = |name: &str| document.get(name).and_then(Value::as_str);
            key?.decrypt(field("id")?, field("secret")?)
        };
        Ok(page.items.first().map(|stored| decrypt(stored).is_some()))
    }
}
