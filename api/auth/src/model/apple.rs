//! What Sign in with Apple adds to OpenID Connect: a signed client secret, and the user's name
//! outside the ID token.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Map, Value, json};

use super::provider_presets::APPLE_ISSUER;
use super::providers::OidcProvider;

/// A secret is signed for each token request.
const SECRET_SECONDS: u64 = 300;
const NAME_BYTES_MAX: usize = 200;

/// Signs a client secret with `private_key`, the contents of a `.p8` file. Returns `None` if that
/// is not a P-256 key.
pub(crate) fn sign_client_secret(
    provider: &OidcProvider,
    private_key: &str,
    now_seconds: u64,
) -> Option<String> {
    // Environment variables and form fields often lose or escape line breaks.
    let text = private_key.replace("\\n", "");
    let body = text.split("-----").nth(2).unwrap_or(&text);
    let der = STANDARD.decode(body.split_whitespace().collect::<String>()).ok()?;
    let header = Header { kid: Some(provider.key_id.clone()), ..Header::new(Algorithm::ES256) };
    let claims = json!({
        "iss": provider.team_id, "sub": provider.client_id, "aud": APPLE_ISSUER,
        "iat": now_seconds, "exp": now_seconds + SECRET_SECONDS,
    });
    jsonwebtoken::encode(&header, &claims, &EncodingKey::from_ec_der(&der)).ok()
}

/// The profile fields in the `user` parameter, which Apple posts at the first sign-in only. It is
/// not signed, so its email address is ignored.
pub(crate) fn parse_posted_name(user: &str) -> Map<String, Value> {
    let user: Value = serde_json::from_str(user).unwrap_or_default();
    let parts = ["firstName", "lastName"].map(|part| user["name"][part].as_str().unwrap_or(""));
    let joined = parts.join(" ");
    let name = joined.trim();
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Map::new();
    }
    ["name", "full_name"].into_iter().map(|field| (field.to_owned(), name.into())).collect()
}
