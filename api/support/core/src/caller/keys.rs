//! The keys that sign access tokens and refresh tokens. They are stored in one system document,
//! which the first node that needs it creates.
//!
//! An access token only identifies a session. The user and their permissions are read from
//! documents (`aerodb_engine::credential`).

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto::precondition::Kind as Condition;
use arc_swap::ArcSwapOption;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse, ThumbprintHash};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use p256::elliptic_curve::Generate;
use p256::pkcs8::EncodePrivateKey;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use subtle::ConstantTimeEq;
use uuid::Uuid;

use aerodb_api_http::error::{Code, Problem};

/// The audience of access tokens.
pub const AUDIENCE: &str = "authenticated";

pub(crate) const AUTH_KEYS: SystemCollection =
    SystemCollection { name: "_auth_keys", indexes: &[], history_seconds: 0 };
const ID: &str = "keys";

/// Maximum entries in the cache of verified tokens.
const VERIFIED_MAX: usize = 10_000;
/// Tolerated clock skew between nodes. Tokens remain valid this long after they expire.
const LEEWAY_SECONDS: u64 = 5;
/// How long a new key is published before it is used, so that clients can refresh a cached JWKS.
const PUBLISHED_BEFORE_MS: u64 = 15 * 60 * 1_000;
/// The number of previous secrets that remain valid.
const FORMER_SECRETS_MAX: usize = 2;

type HmacSha256 = Hmac<Sha256>;

/// The stored key set.
#[derive(Clone, Serialize, Deserialize)]
struct KeySetDocument {
    signing: Vec<StoredKey>,
    /// The base64 secret that signs refresh tokens, email links and signed URLs.
    refresh_secret: String,
    /// Previous secrets, newest first. Their signatures remain valid.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former_secrets: Vec<String>,
    /// The state epoch in which the keys were created. A restored cluster rotates its keys.
    #[serde(default, skip_serializing_if = "is_first")]
    epoch: u64,
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
}

fn is_first(epoch: &u64) -> bool {
    *epoch == 0
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredKey {
    kid: String,
    /// PKCS #8, base64.
    private: String,
    /// The key signs from this time until a newer key takes over.
    signs_from_ms: u64,
}

/// Claims of an access token.
#[derive(Clone, Debug, Deserialize)]
pub struct TokenClaims {
    /// The session that the token belongs to; empty for an invocation token.
    #[serde(default)]
    pub session_id: String,
    /// The node that issued an invocation token.
    #[serde(rename = "aerodb_node")]
    pub(crate) invocation_node: Option<u64>,
    exp: u64,
}

impl TokenClaims {
    fn names_caller(&self) -> bool {
        !self.session_id.is_empty() || self.invocation_node.is_some()
    }

    /// The expiry time, in milliseconds since the Unix epoch.
    pub(crate) fn until_ms(&self) -> u64 {
        self.exp.saturating_mul(1_000)
    }
}

/// This node's cached key set.
#[derive(Default)]
pub struct KeySetCache(ArcSwapOption<KeySet>);

/// A parsed key set.
pub struct KeySet {
    stored: KeySetDocument,
    signing: Vec<SigningKey>,
    /// The current secret comes first.
    secrets: Vec<Vec<u8>>,
    /// Caches the claims of verified tokens, because verifying a signature takes about 0.1 ms.
    verified: Mutex<HashMap<Box<str>, TokenClaims>>,
    /// The serialized JWKS, cached when a function first needs it.
    published_text: OnceLock<String>,
}

struct SigningKey {
    kid: String,
    signs_from_ms: u64,
    private: EncodingKey,
    public: DecodingKey,
    published: Jwk,
}

/// The contents of a refresh token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefreshToken {
    /// The session that the token renews.
    pub session: Uuid,
    /// The number of earlier tokens in the session.
    pub counter: u64,
}

impl StoredKey {
    fn generate(signs_from_ms: u64) -> Result<Self, Problem> {
        let secret = p256::SecretKey::generate().to_pkcs8_der().map_err(Problem::internal)?;
        let private = EncodingKey::from_ec_der(secret.as_bytes());
        let public =
            Jwk::from_encoding_key(&private, Algorithm::ES256).map_err(Problem::internal)?;
        let kid = public.thumbprint(ThumbprintHash::SHA256).map_err(Problem::internal)?;
        Ok(Self { kid, private: STANDARD.encode(secret.as_bytes()), signs_from_ms })
    }
}

impl SigningKey {
    fn of(stored: &StoredKey) -> Result<Self, Problem> {
        let secret = STANDARD.decode(&stored.private).map_err(Problem::internal)?;
        let private = EncodingKey::from_ec_der(&secret);
        let mut published =
            Jwk::from_encoding_key(&private, Algorithm::ES256).map_err(Problem::internal)?;
        published.common.key_id = Some(stored.kid.clone());
        published.common.public_key_use = Some(PublicKeyUse::Signature);
        let public = DecodingKey::from_jwk(&published).map_err(Problem::internal)?;
        Ok(Self {
            kid: stored.kid.clone(),
            signs_from_ms: stored.signs_from_ms,
            private,
            public,
            published,
        })
    }
}

impl KeySet {
    /// Generates keys without storing them, for tests.
    pub fn generate_unstored() -> Result<Self, Problem> {
        let signing = vec![StoredKey::generate(0)?];
        Self::of(KeySetDocument { revision: 1, ..KeySetDocument::new(signing, [7; 32], 0) })
    }

    fn of(stored: KeySetDocument) -> Result<Self, Problem> {
        let signing = stored.signing.iter().map(SigningKey::of).collect::<Result<_, _>>()?;
        let secrets = [&stored.refresh_secret].into_iter().chain(&stored.former_secrets);
        let secrets = secrets
            .map(|secret| STANDARD.decode(secret).map_err(Problem::internal))
            .collect::<Result<_, _>>()?;
        let published_text = OnceLock::new();
        Ok(Self { stored, signing, secrets, verified: Mutex::default(), published_text })
    }

    /// Signs an access token with these claims.
    pub fn sign(&self, claims: &impl Serialize, now_ms: u64) -> Result<String, Problem> {
        let in_use = self
            .signing
            .iter()
            .filter(|key| key.signs_from_ms <= now_ms)
            .max_by_key(|key| key.signs_from_ms);
        let key = in_use.or(self.signing.first()).ok_or_else(|| {
            Problem::internal("cannot sign the token because no signing key is available")
        })?;
        let header = Header { kid: Some(key.kid.clone()), ..Header::new(Algorithm::ES256) };
        jsonwebtoken::encode(&header, claims, &key.private).map_err(Problem::internal)
    }

    /// Verifies `token` and returns its claims, or an error if it is invalid or expired. Returns
    /// `None` if it does not refer to one of these keys.
    pub fn verify(&self, token: &str, now_seconds: u64) -> Option<Result<TokenClaims, Problem>> {
        let known = self.verified.lock().get(token).cloned();
        let claims = match known {
            Some(claims) => claims,
            None => {
                let kid = jsonwebtoken::decode_header(token).ok()?.kid?;
                let key = self.signing.iter().find(|key| key.kid == kid)?;
                // Expiry is checked below, on every use.
                let mut validation = Validation::new(Algorithm::ES256);
                validation.validate_exp = false;
                validation.set_audience(&[AUDIENCE]);
                validation.set_required_spec_claims(&["exp", "aud"]);
                let decoded = jsonwebtoken::decode::<TokenClaims>(token, &key.public, &validation);
                let Some(decoded) = decoded.ok().filter(|decoded| decoded.claims.names_caller())
                else {
                    return Some(Err(Problem::new(Code::Unauthorized, "invalid access token")));
                };
                let mut verified = self.verified.lock();
                if verified.len() >= VERIFIED_MAX {
                    verified.clear();
                }
                verified.insert(token.into(), decoded.claims.clone());
                decoded.claims
            }
        };
        if claims.exp + LEEWAY_SECONDS < now_seconds {
            return Some(Err(Problem::new(
                Code::Unauthorized,
                "the access token has expired: refresh the session",
            )));
        }
        Some(Ok(claims))
    }

    /// Publishes a new key that starts signing 15 minutes later. The current key and its
    /// predecessor are kept to verify existing tokens. Returns `None` if a new key is already
    /// pending.
    pub(crate) fn rotate(&self, now_ms: u64) -> Result<Option<SystemWrite>, Problem> {
        let mut stored = self.stored.clone();
        match stored.rotate_signing(now_ms)? {
            true => stored.build_replace_write().map(Some),
            false => Ok(None),
        }
    }

    /// Rotates the secret. Earlier signatures remain valid unless `is_revoked` is set, which
    /// invalidates all sessions, email links and signed URLs.
    pub(crate) fn rotate_secret(&self, is_revoked: bool) -> Result<SystemWrite, Problem> {
        let mut stored = self.stored.clone();
        stored.rotate_secret(is_revoked);
        stored.build_replace_write()
    }

    /// Rotates the keys after a restore, so that tokens issued here are not valid in the source
    /// cluster.
    pub(crate) fn after_restore(&self, epoch: u64, now_ms: u64) -> Result<SystemWrite, Problem> {
        let mut stored = KeySetDocument { epoch, ..self.stored.clone() };
        stored.rotate_signing(now_ms)?;
        stored.rotate_secret(false);
        stored.build_replace_write()
    }

    /// Whether the keys were created in this state epoch.
    pub(crate) fn are_of(&self, epoch: u64) -> bool {
        self.stored.epoch == epoch
    }

    /// The JWKS for `/.well-known/jwks.json`, including keys that do not sign yet.
    pub fn to_jwks(&self) -> serde_json::Value {
        let keys: Vec<_> = self.signing.iter().map(|key| &key.published).collect();
        serde_json::json!({ "keys": keys })
    }

    /// [`Self::to_jwks`] as a string, which is passed to every function invocation.
    pub fn published_text(&self) -> &str {
        self.published_text.get_or_init(|| self.to_jwks().to_string())
    }

    /// Encodes a refresh token. It is derived instead of stored, so it can be issued again if the
    /// response was lost.
    pub fn refresh_token(&self, token: RefreshToken) -> String {
        let mut bytes = token.to_bytes().to_vec();
        let mac = refresh_mac(&self.secrets[0], token);
        bytes.extend_from_slice(&mac.finalize().into_bytes()[..16]);
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Decodes and verifies a refresh token.
    pub fn read_refresh_token(&self, text: &str) -> Option<RefreshToken> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok().filter(|bytes| bytes.len() == 40)?;
        let token = RefreshToken {
            session: Uuid::from_slice(&bytes[..16]).ok()?,
            counter: u64::from_be_bytes(bytes[16..24].try_into().ok()?),
        };
        let is_made_by = |secret: &Vec<u8>| {
            refresh_mac(secret, token).verify_truncated_left(&bytes[24..]).is_ok()
        };
        self.secrets.iter().any(is_made_by).then_some(token)
    }

    /// Returns a hex-encoded HMAC of `text` under the cluster's secret.
    pub fn keyed_digest(&self, purpose: &str, text: &str) -> String {
        digest(&self.secrets[0], purpose, text)
    }

    /// Returns the HMAC under the current secret and under each previous secret that is still
    /// valid.
    pub fn keyed_digests(&self, purpose: &str, text: &str) -> Vec<String> {
        self.secrets.iter().map(|secret| digest(secret, purpose, text)).collect()
    }

    /// Compares `given` with the HMAC of `text` under each valid secret, in constant time.
    pub fn is_keyed_digest(&self, purpose: &str, text: &str, given: &str) -> bool {
        let is_right = |secret: &Vec<u8>| {
            bool::from(digest(secret, purpose, text).as_bytes().ct_eq(given.as_bytes()))
        };
        self.secrets.iter().any(is_right)
    }
}

impl KeySetDocument {
    fn new(signing: Vec<StoredKey>, secret: [u8; 32], epoch: u64) -> Self {
        let refresh_secret = STANDARD.encode(secret);
        Self { signing, refresh_secret, former_secrets: Vec::new(), epoch, revision: 0 }
    }

    /// Returns false if a new key is already pending.
    fn rotate_signing(&mut self, now_ms: u64) -> Result<bool, Problem> {
        if self.signing.iter().any(|key| key.signs_from_ms > now_ms) {
            return Ok(false);
        }
        let behind = self.signing.len().saturating_sub(2);
        self.signing.drain(..behind);
        self.signing.push(StoredKey::generate(now_ms + PUBLISHED_BEFORE_MS)?);
        Ok(true)
    }

    fn rotate_secret(&mut self, is_revoked: bool) {
        let secret: [u8; 32] = rand::random();
        let former = std::mem::replace(&mut self.refresh_secret, STANDARD.encode(secret));
        self.former_secrets.insert(0, former);
        self.former_secrets.truncate(if is_revoked { 0 } else { FORMER_SECRETS_MAX });
    }

    /// Builds a write that replaces the stored key set, provided that it has not changed.
    fn build_replace_write(&self) -> Result<SystemWrite, Problem> {
        let unchanged = Condition::IfRevision(self.revision);
        Ok(SystemWrite::new().put(&AUTH_KEYS, ID, self)?.when(unchanged))
    }
}

fn hmac(secret: &[u8]) -> HmacSha256 {
    // HMAC accepts keys of any length.
    HmacSha256::new_from_slice(secret).unwrap_or_else(|_| unreachable!())
}

fn refresh_mac(secret: &[u8], token: RefreshToken) -> HmacSha256 {
    let mut mac = hmac(secret);
    mac.update(b"refresh token v1");
    mac.update(&token.to_bytes());
    mac
}

fn digest(secret: &[u8], purpose: &str, text: &str) -> String {
    let mut mac = hmac(secret);
    mac.update(purpose.as_bytes());
    mac.update(&[0]);
    mac.update(text.as_bytes());
    hex::encode(mac.finalize().into_bytes())
}

impl RefreshToken {
    fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        bytes[..16].copy_from_slice(self.session.as_bytes());
        bytes[16..].copy_from_slice(&self.counter.to_be_bytes());
        bytes
    }
}

impl KeySetCache {
    /// Returns the key set stored in `view`.
    pub fn of(&self, view: &StateView) -> Result<Option<Arc<KeySet>>, Problem> {
        let Some(collection) = view.system_collection(AUTH_KEYS.name) else { return Ok(None) };
        let Some(found) = view.get(&collection, ID)? else { return Ok(None) };
        if let Some(known) =
            self.0.load_full().filter(|known| known.stored.revision == found.revision)
        {
            return Ok(Some(known));
        }
        let keys =
            Arc::new(KeySet::of(serde_json::from_slice(&found.body).map_err(Problem::internal)?)?);
        self.0.store(Some(keys.clone()));
        Ok(Some(keys))
    }
}

/// Builds a write that creates the initial keys for state `epoch`. It fails if keys already exist.
pub fn create(epoch: u64) -> Result<SystemWrite, Problem> {
    let stored = KeySetDocument::new(vec![StoredKey::generate(0)?], rand::random(), epoch);
    Ok(SystemWrite::new().insert(&AUTH_KEYS, ID, &stored)?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn keys(signs_from_ms: &[u64]) -> KeySet {
        let signing =
            signs_from_ms.iter().map(|from| StoredKey::generate(*from).unwrap()).collect();
        KeySet::of(KeySetDocument { revision: 1, ..KeySetDocument::new(signing, [7; 32], 0) })
            .unwrap()
    }

    fn claims() -> serde_json::Value {
        json!({ "session_id": "s", "aud": AUDIENCE, "exp": 1_000 })
    }

    #[test]
    fn access_tokens_need_a_valid_signature_and_expiry() {
        let (ours, theirs) = (keys(&[0]), keys(&[0]));
        let token = ours.sign(&claims(), 0).unwrap();
        for _ in 0..2 {
            // The second verification hits the cache.
            assert_eq!(ours.verify(&token, 1_000).unwrap().unwrap().session_id, "s");
        }
        assert!(ours.verify(&token, 1_006).unwrap().is_err(), "expired");
        assert!(theirs.verify(&token, 0).is_none(), "signed by another cluster");
        let mut audience = claims();
        audience["aud"] = "others".into();
        assert!(ours.verify(&ours.sign(&audience, 0).unwrap(), 0).unwrap().is_err());
        // Our key ID with a wrong or missing signature.
        let parts: Vec<&str> = token.split('.').collect();
        let other = ours.sign(&audience, 0).unwrap();
        let header = |header: serde_json::Value| URL_SAFE_NO_PAD.encode(header.to_string());
        let none = header(json!({ "alg": "none", "kid": ours.signing[0].kid }));
        for forged in [
            format!("{}.{}.{}", parts[0], parts[1], other.rsplit('.').next().unwrap()),
            format!("{none}.{}.", parts[1]),
            format!("{none}.{}.{}", parts[1], parts[2]),
        ] {
            assert!(!matches!(ours.verify(&forged, 0), Some(Ok(_))), "{forged}");
        }
    }

    #[test]
    fn signing_keys_are_published_before_they_sign() {
        let keys = keys(&[0, 5_000]);
        let signed_by = |now_ms| {
            jsonwebtoken::decode_header(keys.sign(&claims(), now_ms).unwrap()).unwrap().kid
        };
        let kid = |at: usize| Some(keys.signing[at].kid.clone());
        assert_eq!((signed_by(4_999), signed_by(5_000)), (kid(0), kid(1)));
        let published = keys.to_jwks();
        assert_eq!(published["keys"].as_array().unwrap().len(), 2);
        let first = &published["keys"][0];
        assert_eq!(
            (&first["kty"], &first["crv"], &first["alg"]),
            (&"EC".into(), &"P-256".into(), &"ES256".into())
        );
        assert!(first["d"].is_null() && first["x"].is_string());
    }

    #[test]
    fn rotated_secret_keeps_what_it_made_until_it_is_revoked() {
        let first = keys(&[0]);
        let token = RefreshToken { session: Uuid::from_u128(77), counter: 3 };
        let (text, digest) = (first.refresh_token(token), first.keyed_digest("url", "a"));
        let rotated = |keys: &KeySet, is_revoked: bool| {
            let mut stored = keys.stored.clone();
            stored.rotate_secret(is_revoked);
            KeySet::of(stored).unwrap()
        };
        let second = rotated(&first, false);
        assert_ne!(second.refresh_token(token), text);
        for (keys, is_good) in [
            (&first, true),
            (&second, true),
            (&rotated(&second, false), true),
            (&rotated(&rotated(&second, false), false), false),
            (&rotated(&first, true), false),
        ] {
            assert_eq!(keys.read_refresh_token(&text).is_some(), is_good);
            assert_eq!(keys.is_keyed_digest("url", "a", &digest), is_good);
        }
        assert!(!second.is_keyed_digest("url", "b", &digest));
    }

    #[test]
    fn refresh_tokens_are_deterministic_and_cannot_be_forged() {
        let keys = keys(&[0]);
        let token = RefreshToken { session: Uuid::from_u128(77), counter: 3 };
        let text = keys.refresh_token(token);
        assert_eq!(text, keys.refresh_token(token));
        assert_eq!(keys.read_refresh_token(&text), Some(token));
        let next = keys.refresh_token(RefreshToken { counter: 4, ..token });
        let mixed = format!("{}{}", &next[..32], &text[32..]);
        for bad in ["", "x", &text[1..], &mixed, &format!("{text}A")] {
            assert_eq!(keys.read_refresh_token(bad), None, "{bad}");
        }
    }
}
