//! Second factors and passkeys, as they are stored with a user's secrets.

use aerodb_engine::rfc3339;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::authenticators::StoredCredential;

/// A factor as it is stored among secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TotpFactor {
    pub(crate) id: String,
    /// Base32, as apps take it.
    pub(crate) secret: String,
    #[serde(default)]
    pub(crate) is_verified: bool,
    /// The step of the last code that was taken: no code counts twice.
    #[serde(default)]
    pub(crate) last_step: u64,
}

/// A factor as it is stored among secrets, once it counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeyFactor {
    pub(crate) id: String,
    pub(crate) credential: StoredCredential,
}

/// A passkey as it is stored among secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoredPasskey {
    pub(crate) id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    pub(crate) credential: StoredCredential,
    pub(crate) created_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_used_ms: Option<u64>,
}

impl StoredPasskey {
    /// The passkey as its user sees it.
    pub(crate) fn passkey_json(&self) -> Value {
        let mut shown = json!({ "id": self.id, "created_at": rfc3339(self.created_ms) });
        if let Some(name) = &self.name {
            shown["friendly_name"] = name.as_str().into();
        }
        if let Some(used_ms) = self.last_used_ms {
            shown["last_used_at"] = rfc3339(used_ms).into();
        }
        shown
    }
}
