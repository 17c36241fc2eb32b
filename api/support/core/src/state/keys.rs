//! Token signing keys, which are read from the replicated state and created on first use.

use std::sync::Arc;

use aerodb_engine::credential::{CLIENT_KEYS, SERVICE_KEYS};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;

use super::ApiState;
use crate::audit::with_audit_entry;
use crate::caller::{Caller, Identity, KeySet, ThirdPartyToken, TokenClaims, create_keys};
use aerodb_api_http::error::{Code, Problem};

const HOUR_MS: u64 = 3_600_000;
/// Maximum API keys whose last use this node tracks.
const KEYS_USED_MAX: usize = 10_000;

/// A JWT with a valid signature that has not expired.
pub(crate) enum VerifiedToken {
    /// An access token or invocation token of this cluster.
    Own(TokenClaims),
    ThirdParty(ThirdPartyToken),
}

impl ApiState {
    /// Returns the signing keys from this node's local state, without creating them.
    pub fn known_token_keys(&self) -> Result<Option<Arc<KeySet>>, Problem> {
        self.0.keys.of(&*self.local()?)
    }

    /// Returns the signing keys, creating them if necessary.
    pub async fn token_keys(&self) -> Result<Arc<KeySet>, Problem> {
        let view = self.local()?;
        if let Some(keys) = self.0.keys.of(&view)?.filter(|keys| keys.are_of(view.epoch())) {
            return Ok(keys);
        }
        loop {
            let view = self.fresh(ReadConsistency::Linearizable).await?.view;
            let write = match self.0.keys.of(&view)? {
                Some(keys) if keys.are_of(view.epoch()) => return Ok(keys),
                Some(keys) => keys.after_restore(view.epoch(), self.now_ms())?,
                None => create_keys(view.epoch())?,
            };
            match self.write_as_service(write, None).await {
                // Another node may have written the keys first.
                Err(problem) if !matches!(problem.code(), Code::AlreadyExists | Code::Conflict) => {
                    return Err(problem);
                }
                _ => {}
            }
        }
    }

    /// Publishes a new signing key that takes effect 15 minutes later. Returns false, and changes
    /// nothing, if a new key is already pending.
    pub async fn rotate_token_keys(&self, caller: &Caller) -> Result<(Arc<KeySet>, bool), Problem> {
        let write = self.token_keys().await?.rotate(self.now_ms())?;
        let is_new = write.is_some();
        if let Some(write) = write {
            let write = with_audit_entry(
                write,
                caller,
                "signing_keys_rotated",
                "keys",
                serde_json::Value::Null,
            )?;
            self.write_as_service(write, Some(caller)).await?;
        }
        self.fresh(ReadConsistency::Linearizable).await?;
        Ok((self.token_keys().await?, is_new))
    }

    /// Rotates the secret for refresh tokens, email links and signed URLs. Existing ones remain
    /// valid unless `is_revoked` is set.
    pub async fn rotate_token_secret(
        &self,
        caller: &Caller,
        is_revoked: bool,
    ) -> Result<(), Problem> {
        // The keys to rotate must be the current ones.
        self.fresh(ReadConsistency::Linearizable).await?;
        let write = self.token_keys().await?.rotate_secret(is_revoked)?;
        let detail = serde_json::json!({ "revoked": is_revoked });
        let write = with_audit_entry(write, caller, "token_secret_rotated", "keys", detail)?;
        self.write_as_service(write, Some(caller)).await.map(drop)
    }

    /// Updates an API key's last-used time, at most once per hour and in the background.
    pub fn note_use(&self, identity: &proto::Caller) {
        let (collection, id) = match (&*identity.key_id, &*identity.client_key_id) {
            ("", "") => return,
            ("", id) => (&CLIENT_KEYS, id.to_owned()),
            (id, _) => (&SERVICE_KEYS, id.to_owned()),
        };
        let now_ms = self.now_ms();
        let hour_ms = now_ms / HOUR_MS * HOUR_MS;
        {
            let mut used = self.0.keys_used.lock();
            if used.len() >= KEYS_USED_MAX {
                used.clear();
            }
            if used.insert(id.clone(), hour_ms) == Some(hour_ms) {
                return;
            }
        }
        let state = self.clone();
        tokio::spawn(async move {
            // The cluster's initial service key is never updated.
            let found = state.local().ok().and_then(|view| {
                view.get(&*view.system_collection(collection.name)?, &id).ok().flatten()
            });
            let key: Option<serde_json::Value> =
                found.and_then(|found| serde_json::from_slice(&found.body).ok());
            if !key.is_some_and(|key| {
                key["kind"].is_string() && key["last_used_ms"].as_u64() < Some(hour_ms)
            }) {
                return;
            }
            let note = serde_json::json!({ "last_used_ms": now_ms });
            if let Ok(write) = SystemWrite::new().patch(collection, &id, &note) {
                // On failure, the next hour's update is sufficient.
                let _ = state.write_as_service(write, None).await;
            }
        });
    }

    /// Returns an unrestricted identity for a service's internal requests. It uses one of the
    /// cluster's service keys, at least one of which always exists.
    pub fn service_caller(&self) -> Result<Arc<Identity>, Problem> {
        let view = self.local()?;
        let keys = view.system_collection(SERVICE_KEYS.name);
        let keys =
            keys.ok_or_else(|| Problem::internal("the service key collection does not exist"))?;
        let page = view.list(&keys, &ListQuery::of(1), &|| false)?;
        let key: Option<serde_json::Value> =
            page.items.first().and_then(|key| serde_json::from_slice(key).ok());
        let key_id = key.as_ref().and_then(|key| key["id"].as_str()).unwrap_or_default().to_owned();
        let key = proto::Caller { key_id, ..Default::default() };
        Ok(Arc::new(Identity::of(key, None, &view, self.clock())?))
    }

    /// Verifies `token` and returns its claims, or `None` if neither this cluster nor a trusted
    /// third party issued it.
    pub(crate) async fn read_token(&self, token: &str) -> Result<Option<VerifiedToken>, Problem> {
        // A JWT has three base64 parts and starts with a JSON object. Anything else is an API key.
        if !token.starts_with("ey") || token.bytes().filter(|byte| *byte == b'.').count() != 2 {
            return Ok(None);
        }
        let now_seconds = self.now_ms() / 1_000;
        let known =
            self.0.keys.of(&*self.local()?)?.and_then(|keys| keys.verify(token, now_seconds));
        if let Some(found) = known {
            return found.map(VerifiedToken::Own).map(Some);
        }
        if let Some(found) = self.verify_third_party(token).await? {
            return Ok(Some(VerifiedToken::ThirdParty(found)));
        }
        // This node may not have applied a new signing key or issuer yet.
        let fresh = self.0.keys.of(&self.fresh(ReadConsistency::Linearizable).await?.view)?;
        match fresh.and_then(|keys| keys.verify(token, now_seconds)) {
            Some(found) => found.map(VerifiedToken::Own).map(Some),
            None => Ok(self.verify_third_party(token).await?.map(VerifiedToken::ThirdParty)),
        }
    }
}
