//! The public keys (JWKS) of third-party issuers. Each node fetches and caches them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aerodb_raft::Clock;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation};
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::provider_requests::{HTTP, ask, failed};
use crate::model::error::AuthError;
use crate::model::trusted_issuers::{ISSUERS_MAX, TrustedIssuer, is_secure_url};
use aerodb_api_http::panics;

/// The age at which keys are fetched again.
const KEYS_FRESH_MS: u64 = 600_000;
/// The age up to which keys are used while their issuer is unreachable.
const KEYS_AGE_MS_MAX: u64 = 6 * 3_600_000;
/// The minimum interval between fetches. Anyone can send a token with an unknown key ID.
const FETCH_PAUSE_MS: u64 = 2_000;
const FETCH_TIME_MAX: Duration = Duration::from_secs(5);
/// Requests that wait for the keys of one issuer.
const WAITING_MAX: usize = 256;
const KEYS_MAX: usize = 100;
/// Tokens per issuer whose signature is remembered as valid.
const VERIFIED_MAX: usize = 10_000;
/// The length of a 2048-bit RSA modulus in base64.
const MODULUS_CHARS_MIN: usize = 342;

/// An issuer and its `jwks_url`.
type KeyLocation = (String, Option<String>);

/// The key sources of this node.
#[derive(Default)]
pub(crate) struct IssuerKeyCache(Mutex<HashMap<KeyLocation, Arc<IssuerKeySource>>>);

impl IssuerKeyCache {
    pub(crate) fn find_source(
        &self,
        trusted: TrustedIssuer,
        clock: Arc<dyn Clock>,
    ) -> Arc<IssuerKeySource> {
        let location = (trusted.issuer, trusted.jwks_url);
        let mut sources = self.0.lock();
        // Sources of earlier settings accumulate.
        if sources.len() > 4 * ISSUERS_MAX {
            sources.clear();
        }
        let create = |location: &KeyLocation| {
            Arc::new(IssuerKeySource {
                location: location.clone(),
                clock,
                keys: Mutex::default(),
                is_failing: AtomicBool::new(false),
                last_fetch_ms: tokio::sync::Mutex::default(),
                waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            })
        };
        sources.entry(location).or_insert_with_key(create).clone()
    }
}

/// Fetches the keys of one issuer, one request at a time.
pub(crate) struct IssuerKeySource {
    location: KeyLocation,
    clock: Arc<dyn Clock>,
    /// The result of the last successful fetch.
    keys: Mutex<Option<Arc<IssuerKeys>>>,
    /// Whether the last fetch failed.
    is_failing: AtomicBool,
    /// When the last fetch ended. It is locked during a fetch.
    last_fetch_ms: tokio::sync::Mutex<u64>,
    waiting: Arc<Semaphore>,
}

impl IssuerKeySource {
    /// The keys to verify a token with `header`, or `None` if they are unavailable.
    pub(crate) async fn load_keys(self: Arc<Self>, header: &Header) -> Option<Arc<IssuerKeys>> {
        let cached = self.keys.lock().clone();
        let cached = cached.filter(|keys| {
            self.age_ms(keys.fetched_ms) < KEYS_AGE_MS_MAX && keys.find(header).is_some()
        });
        if cached.as_ref().is_some_and(|keys| self.age_ms(keys.fetched_ms) < KEYS_FRESH_MS) {
            return cached;
        }
        if cached.is_some() && self.is_failing.load(Ordering::Relaxed) {
            // An outage of the issuer must not delay every request, so retry in the background.
            if self.last_fetch_ms.try_lock().is_ok_and(|last| self.may_fetch(*last)) {
                drop(self.clone().start_refresh());
            }
            return cached;
        }
        let Some(refresh) = self.start_refresh() else { return cached };
        refresh.await.ok().flatten().or(cached)
    }

    fn age_ms(&self, time_ms: u64) -> u64 {
        self.clock.now_ms().abs_diff(time_ms)
    }

    fn may_fetch(&self, last_fetch_ms: u64) -> bool {
        self.age_ms(last_fetch_ms) >= FETCH_PAUSE_MS
    }

    /// Refreshes in a task, which a disconnecting client cannot cancel. Returns `None` if too many
    /// requests are waiting.
    fn start_refresh(self: Arc<Self>) -> Option<JoinHandle<Option<Arc<IssuerKeys>>>> {
        let permit = self.waiting.clone().try_acquire_owned().ok()?;
        Some(panics::spawn(async move {
            let _permit = permit;
            self.refresh().await
        }))
    }

    /// Fetches the keys, unless that has just been done. Returns `None` if the fetch failed.
    async fn refresh(&self) -> Option<Arc<IssuerKeys>> {
        let mut last_fetch_ms = self.last_fetch_ms.lock().await;
        if self.may_fetch(*last_fetch_ms) {
            let fetched = fetch_jwks(&self.location).await;
            *last_fetch_ms = self.clock.now_ms();
            self.is_failing.store(fetched.is_err(), Ordering::Relaxed);
            match fetched {
                Ok(jwks) => {
                    let keys = Arc::new(IssuerKeys::parse(&jwks, *last_fetch_ms));
                    *self.keys.lock() = Some(keys);
                }
                Err(error) => tracing::warn!(
                    issuer = self.location.0.as_str(),
                    error = error.message(),
                    "failed to fetch the keys of a third-party issuer"
                ),
            }
        }
        if self.is_failing.load(Ordering::Relaxed) { None } else { self.keys.lock().clone() }
    }
}

#[derive(Deserialize)]
struct IssuerDiscovery {
    issuer: String,
    jwks_uri: String,
}

#[derive(Deserialize)]
struct JwksDocument {
    keys: Vec<Value>,
}

async fn fetch_jwks((issuer, jwks_url): &KeyLocation) -> Result<JwksDocument, AuthError> {
    let get = |url: &str| HTTP.get(url).timeout(FETCH_TIME_MAX);
    if let Some(url) = jwks_url {
        return ask(issuer, get(url)).await;
    }
    let base = issuer.trim_end_matches('/');
    let discovery = format!("{base}/.well-known/openid-configuration");
    let found: IssuerDiscovery = ask(issuer, get(&discovery)).await?;
    if found.issuer.trim_end_matches('/') != base {
        return Err(failed(issuer, "the discovery document names another issuer"));
    }
    if !is_secure_url(&found.jwks_uri) {
        return Err(failed(issuer, "jwks_uri is not an HTTPS URL"));
    }
    ask(issuer, get(&found.jwks_uri)).await
}

/// A public key for signatures.
struct IssuerKey {
    id: Option<String>,
    /// The only algorithm that it may be used with, or null.
    algorithm: Value,
    key: DecodingKey,
}

impl IssuerKey {
    /// Returns `None` for keys that are symmetric, weak, unsupported or meant for encryption.
    fn parse(jwk: &Value) -> Option<Self> {
        let key = DecodingKey::from_jwk(&serde_json::from_value(jwk.clone()).ok()?).ok()?;
        let is_usable = key.family() != AlgorithmFamily::Hmac
            && jwk["use"].as_str().is_none_or(|usage| usage == "sig")
            && jwk["n"].as_str().is_none_or(|modulus| modulus.len() >= MODULUS_CHARS_MIN);
        let id = jwk["kid"].as_str().map(str::to_owned);
        is_usable.then(|| Self { id, algorithm: jwk["alg"].clone(), key })
    }

    fn has_signed(&self, token: &str, header: &Header) -> bool {
        // Only the signature is checked here: the library would use the system clock for expiry.
        let mut validation = Validation::new(header.alg);
        validation.required_spec_claims.clear();
        (validation.validate_exp, validation.validate_aud) = (false, false);
        (self.algorithm.is_null() || self.algorithm == json!(header.alg))
            && self.key.family().algorithms().contains(&header.alg)
            && jsonwebtoken::decode::<IgnoredAny>(token, &self.key, &validation).is_ok()
    }
}

/// The keys that an issuer published at one time.
pub(crate) struct IssuerKeys {
    keys: Vec<IssuerKey>,
    fetched_ms: u64,
    /// The digests of tokens that these keys have signed.
    verified: Mutex<HashSet<[u8; 32]>>,
}

impl IssuerKeys {
    fn parse(jwks: &JwksDocument, fetched_ms: u64) -> Self {
        let keys = jwks.keys.iter().filter_map(IssuerKey::parse).take(KEYS_MAX).collect();
        Self { keys, fetched_ms, verified: Mutex::default() }
    }

    /// The key that `header` names. It may omit the ID if there is only one key.
    fn find(&self, header: &Header) -> Option<&IssuerKey> {
        match (&header.kid, &self.keys[..]) {
            (None, [only]) => Some(only),
            (None, _) => None,
            (Some(_), keys) => keys.iter().find(|key| key.id == header.kid),
        }
    }

    /// Whether one of the keys has signed `token`, whose header is `header`.
    pub(crate) fn verify_signature(&self, token: &str, header: &Header) -> bool {
        let digest: [u8; 32] = Sha256::digest(token).into();
        if self.verified.lock().contains(&digest) {
            return true;
        }
        if !self.find(header).is_some_and(|key| key.has_signed(token, header)) {
            return false;
        }
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(digest);
        true
    }
}
