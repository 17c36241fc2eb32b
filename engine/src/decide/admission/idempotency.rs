//! `Idempotency-Key`: a retry of a successful request gets the original response (rule 6 in
//! `docs/design/replication.md`).

use aerodb_proto as proto;
use proto::{Command, IdempotencyRecord, Outcome, Refusal, outcome};
use sha2::{Digest, Sha256};

use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;
use crate::planted;
use crate::storage::error::Error;

/// State of a command's idempotency key.
pub(in crate::decide) enum IdempotencyState {
    /// The command has no idempotency key.
    Unused,
    /// No request has used the key yet.
    New(IdempotencyDigest),
    /// The same request succeeded before.
    Completed(Outcome),
    /// The key cannot be used.
    Refused(Refusal),
}

/// A new idempotency key, which is stored if its command succeeds.
pub(in crate::decide) struct IdempotencyDigest {
    digest: Vec<u8>,
    body_digest: bytes::Bytes,
    minimal: bool,
}

impl IdempotencyDigest {
    fn new(digest: Vec<u8>, key: &proto::IdempotencyKey) -> Self {
        Self { digest, body_digest: key.body_digest.clone(), minimal: key.minimal }
    }

    /// The record to store. A multi-document write that asked for a minimal response is stored
    /// without its document IDs, so that large writes do not fill the key store.
    pub(in crate::decide) fn record(self, time_ms: u64, outcome: &Outcome) -> IdempotencyRecord {
        let outcome = match &outcome.result {
            Some(outcome::Result::Documents(all))
                if self.minimal && all.many && outcome.changed =>
            {
                let without_ids = proto::Documents {
                    collection: all.collection.clone(),
                    documents: Vec::new(),
                    ..*all
                };
                Outcome { result: Some(outcome::Result::Documents(without_ids)), ..*outcome }
            }
            _ => outcome.clone(),
        };
        let key = self.digest.into();
        IdempotencyRecord { key, body_digest: self.body_digest, time_ms, outcome: Some(outcome) }
    }
}

/// The issuer and subject of a third-party JWT, which stay the same when the token is renewed.
fn name_third_party_user(caller: &aerodb_proto::Caller) -> Option<String> {
    let claims = Some(caller.external_claims.as_bytes()).filter(|claims| !claims.is_empty())?;
    let claims = crate::document::json::parse(claims, &crate::document::json::STORED).ok()?;
    let (issuer, subject) = (claims.get("iss")?.as_str()?, claims.get("sub")?.as_str()?);
    Some(format!("{} {issuer} {subject}", issuer.len()))
}

/// Looks up the command's idempotency key. Keys are scoped to the caller, so different callers can
/// use the same key.
pub(in crate::decide) fn look_up(
    overlay: &Overlay,
    command: &Command,
) -> Result<IdempotencyState, Error> {
    let Some(key) = &command.idempotency else { return Ok(IdempotencyState::Unused) };
    let caller = command.caller.as_ref().map_or("", |caller| {
        let ids = [&caller.key_id, &caller.session_id, &caller.client_key_id];
        ids.into_iter().find(|id| !id.is_empty()).map_or("", String::as_str)
    });
    let third_party = command.caller.as_ref().and_then(name_third_party_user);
    let digest = digest(&[third_party.as_deref().unwrap_or(caller), &key.scope, &key.key]);
    match overlay.idempotency(&digest)? {
        _ if planted!("idempotency-forgotten") => {
            Ok(IdempotencyState::New(IdempotencyDigest::new(digest, key)))
        }
        Some(record) if record.body_digest != key.body_digest => {
            Ok(IdempotencyState::Refused(refusal(
                "idempotency_key_reused",
                "this Idempotency-Key was already used with a different request body: use a new \
                 key for each new request",
            )))
        }
        Some(record) => Ok(IdempotencyState::Completed(record.outcome.unwrap_or_default())),
        None if !overlay.has_idempotency_capacity() => Ok(IdempotencyState::Refused(refusal(
            "idempotency_full",
            "the idempotency key store is full: retry later, or send the request without a key",
        ))),
        None => Ok(IdempotencyState::New(IdempotencyDigest::new(digest, key))),
    }
}

pub(in crate::decide) fn refuse_large_result() -> Refusal {
    let detail = "the idempotency key store has no capacity for a result of this size: return \
                  less, retry later, or send the request without a key";
    refusal("idempotency_full", detail)
}

/// SHA-256 of the length-prefixed parts, so that different lists never have the same input.
fn digest(parts: &[&str]) -> Vec<u8> {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hash.finalize().to_vec()
}
