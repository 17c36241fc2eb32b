//! The API keys of the Supabase CLI's local stack. They are public, so only the node of `aerodb
//! start` accepts them, and it never stores them.

use aerodb_api::{LocalKeyRole, LocalKeyVerifier};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::{hmac, signature};
use serde::{Deserialize, Serialize};
use serde_json::Value;

const PUBLISHABLE_KEY: &str = "sb_publishable_ACJWlzQHlZjBrEguHvfOxg_3BJgxAaH";
const SECRET_KEY: &str = "sb_secret_N7UND0UgjKTVK-Uodkm0Hg_xSvEMPvz";
const JWT_SECRET: &str = "super-secret-jwt-token-with-at-least-32-characters-long";
/// The expiry of the legacy keys, which makes them equal to those in existing `.env` files.
const LEGACY_KEY_EXPIRY: u64 = 1_983_812_996;
/// The coordinates of the P-256 key with which some versions of the CLI sign the legacy keys.
const DEFAULT_SIGNING_KEY: [&str; 2] =
    ["M5Sjqn5zwC9Kl1zVfUUGvv9boQjCGd45G8sdopBExB4", "P6IXMvA2WYXSHSOMTBH2jsw_9rrzGy89FjPf6oOsIxQ"];

/// The keys of one project.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LocalKeys {
    pub(crate) publishable_key: String,
    pub(crate) secret_key: String,
    pub(crate) anon_key: String,
    pub(crate) service_role_key: String,
    jwt_secret: String,
    /// They verify legacy keys, and never the token of a user.
    pub(crate) signing_keys: Vec<PublicJwk>,
}

/// The public members of an elliptic curve or RSA key in the JWK format.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PublicJwk {
    x: String,
    y: String,
    n: String,
    e: String,
}

impl LocalKeys {
    /// The default keys, with the legacy ones signed by `jwt_secret` if that is given.
    pub(crate) fn new(jwt_secret: Option<&str>) -> Self {
        let jwt_secret = jwt_secret.unwrap_or(JWT_SECRET);
        let [x, y] = DEFAULT_SIGNING_KEY.map(str::to_owned);
        Self {
            publishable_key: PUBLISHABLE_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned(),
            anon_key: sign_legacy_key(jwt_secret, "anon"),
            service_role_key: sign_legacy_key(jwt_secret, "service_role"),
            jwt_secret: jwt_secret.to_owned(),
            signing_keys: vec![PublicJwk { x, y, ..PublicJwk::default() }],
        }
    }

    fn verify_legacy_key(&self, token: &str) -> Option<LocalKeyRole> {
        let (message, signed) = token.rsplit_once('.')?;
        let claims: Value = serde_json::from_slice(&decode(message.split_once('.')?.1)?).ok()?;
        let role = match claims["role"].as_str()? {
            "anon" => LocalKeyRole::Anonymous,
            "service_role" => LocalKeyRole::Service,
            _ => return None,
        };
        let (message, signed) = (message.as_bytes(), decode(signed)?);
        let is_signed = hmac::verify(&build_hmac_key(&self.jwt_secret), message, &signed).is_ok()
            || self.signing_keys.iter().any(|key| key.has_signed(message, &signed));
        let now = jiff::Timestamp::now().as_second();
        (is_signed && claims["exp"].as_i64().is_none_or(|expiry| expiry > now)).then_some(role)
    }
}

impl LocalKeyVerifier for LocalKeys {
    fn find_role(&self, secret: &str) -> Option<LocalKeyRole> {
        if secret == self.publishable_key || secret == self.anon_key {
            Some(LocalKeyRole::Anonymous)
        } else if secret == self.secret_key || secret == self.service_role_key {
            Some(LocalKeyRole::Service)
        } else {
            self.verify_legacy_key(secret)
        }
    }
}

impl PublicJwk {
    fn has_signed(&self, message: &[u8], signed: &[u8]) -> bool {
        /// The first byte of an uncompressed point.
        const UNCOMPRESSED: u8 = 4;
        let [x, y, n, e] =
            [&self.x, &self.y, &self.n, &self.e].map(|it| decode(it).unwrap_or_default());
        let verified = if n.is_empty() {
            let point = [vec![UNCOMPRESSED], x, y].concat();
            signature::UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point)
                .verify(message, signed)
        } else {
            let key = signature::RsaPublicKeyComponents { n, e };
            key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, message, signed)
        };
        verified.is_ok()
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

fn build_hmac_key(secret: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())
}

fn sign_legacy_key(secret: &str, role: &str) -> String {
    let claims = format!(r#"{{"iss":"supabase-demo","role":"{role}","exp":{LEGACY_KEY_EXPIRY}}}"#);
    let parts = [r#"{"alg":"HS256","typ":"JWT"}"#, &claims].map(|it| URL_SAFE_NO_PAD.encode(it));
    let message = parts.join(".");
    let signed = hmac::sign(&build_hmac_key(secret), message.as_bytes());
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signed))
}

#[cfg(test)]
mod tests {
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};

    use super::*;

    #[test]
    fn legacy_keys_equal_those_of_the_supabase_cli() {
        let keys = LocalKeys::new(None);
        assert!(keys.anon_key.ends_with(".CRXP1A7WOeoJeXxjNni43kdQwgnWNReilDMblYTn_I0"));
        assert!(keys.service_role_key.ends_with(".EGIM96RAZx35lJzdJsyH-qQwv8Hdp7fsn3W0YpN81IU"));
        assert_eq!(LocalKeys::new(Some("another secret")).find_role(&keys.service_role_key), None);
    }

    #[test]
    fn signing_keys_verify_only_unexpired_api_keys() {
        let random = SystemRandom::new();
        let document = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &random).unwrap();
        let sign = |claims: &str| {
            let message = format!("e30.{}", URL_SAFE_NO_PAD.encode(claims));
            let signed = pair.sign(&random, message.as_bytes()).unwrap();
            format!("{message}.{}", URL_SAFE_NO_PAD.encode(signed))
        };
        let (mut keys, service) = (LocalKeys::new(None), sign(r#"{"role":"service_role"}"#));
        assert_eq!(keys.find_role(&service), None);
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|it| URL_SAFE_NO_PAD.encode(it));
        keys.signing_keys.push(PublicJwk { x, y, ..PublicJwk::default() });
        assert_eq!(keys.find_role(&service), Some(LocalKeyRole::Service));
        assert_eq!(keys.find_role(&sign(r#"{"role":"service_role","exp":1}"#)), None);
        assert_eq!(keys.find_role(&sign(r#"{"role":"authenticated"}"#)), None);
    }
}
