//! How far each client has come with its changes: a document that is written in the same command as
//! each of them, and has the key of the last.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemCollection;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::caller::Caller;
use aerodb_api_http::error::Problem;

/// Clients by the digest of caller, collection and name. They go when `expires_at` is over.
pub(crate) const CLIENTS: SystemCollection = SystemCollection {
    name: "_offline_clients",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// How long the record of a client that pushes nothing is kept: 400 days.
const KEPT_MS: u64 = 400 * 86_400_000;

/// The record of a client.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct ClientRecord {
    /// The key of its last accepted change; empty before the first.
    #[serde(default)]
    pub(super) accepted_key: String,
    pub(super) expires_at: String,
    /// The record's revision; 0 where there is none.
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(super) revision: u64,
}

impl ClientRecord {
    /// The record after the change with this key, for a write at `now_ms`.
    pub(super) fn of(accepted_key: &str, now_ms: u64) -> Self {
        let expires_at = aerodb_engine::rfc3339(now_ms + KEPT_MS);
        Self { accepted_key: accepted_key.to_owned(), expires_at, revision: 0 }
    }

    /// Whether the first of the changes with these keys is done: it, or one behind it, was the last
    /// that was accepted.
    pub(super) fn has_first(&self, keys: &[String]) -> bool {
        keys.contains(&self.accepted_key)
    }

    /// Whether a client that was told of `accepted`, and now sends changes with these keys, is the
    /// only one that has written this record. Devices that were cloned share a name.
    pub(super) fn is_continued(&self, accepted: Option<&str>, keys: &[String]) -> bool {
        self.revision == 0 || accepted == Some(self.accepted_key.as_str()) || self.has_first(keys)
    }

    /// The record with the id `id`, as `view` has it.
    pub(super) fn read(view: &StateView, id: &str) -> Result<Self, Problem> {
        Ok(CLIENTS.get(view, id)?.unwrap_or_default())
    }
}

/// The id of the record of a client, or of an id that one has drawn. The caller is part of it:
/// another caller cannot write the record.
pub(super) fn record_id(caller: &Caller, collection: &str, client: &str) -> String {
    let hash = Sha256::digest(format!("{}\n{collection}\n{client}", caller.id()));
    hex::encode(hash)
}
