//! ID tokens: what a provider says of a user, signed for this app.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::{Map, Value};

use super::discovery::{ProviderMetadata, is_same_issuer};
use super::providers::{ProviderGrant, ProviderProfile};
use crate::model::account::fill;
use crate::model::error::AuthError;

/// Claims about the token, and not about the user.
const OF_THE_TOKEN: [&str; 12] = [
    "iss",
    "aud",
    "exp",
    "iat",
    "nbf",
    "nonce",
    "at_hash",
    "auth_time",
    "azp",
    "jti",
    "c_hash",
    "sid",
];

/// Why an ID token is not taken.
pub(crate) enum IdTokenError {
    /// None of the keys that are known of the provider has signed it.
    UnknownKey,
    Refused(AuthError),
}

impl From<IdTokenError> for AuthError {
    fn from(error: IdTokenError) -> Self {
        match error {
            IdTokenError::UnknownKey => {
                bad_token("the signature does not match any of the provider's keys")
            }
            IdTokenError::Refused(error) => error,
        }
    }
}

fn bad_token(what: &str) -> AuthError {
    AuthError::new(400, "bad_oauth_callback", format!("Bad ID token: {what}"))
}

fn refused(what: &str) -> IdTokenError {
    IdTokenError::Refused(bad_token(what))
}

/// The claims of an ID token, if `issuer` has signed it for one of these `clients`.
pub(crate) fn verify_id_token(
    token: &str,
    issuer: &str,
    metadata: &ProviderMetadata,
    clients: &[&str],
    nonce: Option<&str>,
) -> Result<Map<String, Value>, IdTokenError> {
    let header =
        jsonwebtoken::decode_header(token).map_err(|_| refused("the token is malformed"))?;
    // Not what the token says: a secret of the provider's must not be taken for a signature.
    if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
        return Err(refused("the token is not signed with an asymmetric algorithm"));
    }
    let mut validation = Validation::new(header.alg);
    validation.set_audience(clients);
    validation.set_required_spec_claims(&["exp", "aud", "iss", "sub"]);
    let keys = metadata.keys.keys.iter();
    let is_named = |key: &&Jwk| header.kid.is_none() || header.kid == key.common.key_id;
    let claims = keys
        .filter(is_named)
        .filter_map(|key| DecodingKey::from_jwk(key).ok())
        .find_map(|key| signed_claims(token, &key, &validation))
        .ok_or(IdTokenError::UnknownKey)??;
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    if !text("iss").is_some_and(|claimed| is_same_issuer(issuer, claimed, text("tid"))) {
        return Err(refused("the token is from another issuer"));
    }
    match (claims.get("nonce").and_then(Value::as_str), nonce) {
        (Some(_), None) => return Err(refused("the token has a nonce but the request does not")),
        (None, Some(_)) => return Err(refused("the request has a nonce but the token does not")),
        (found, nonce) if found != nonce => return Err(refused("the nonce does not match")),
        _ => {}
    }
    Ok(claims)
}

/// Claims that `key` has signed; `None` if it has not signed the token.
fn signed_claims(
    token: &str,
    key: &DecodingKey,
    validation: &Validation,
) -> Option<Result<Map<String, Value>, IdTokenError>> {
    match jsonwebtoken::decode::<Map<String, Value>>(token, key, validation) {
        Ok(decoded) => Some(Ok(decoded.claims)),
        // Claims are looked at only after the signature.
        Err(error) => match error.kind() {
            ErrorKind::MissingRequiredClaim(_)
            | ErrorKind::InvalidClaimFormat(_)
            | ErrorKind::ExpiredSignature
            | ErrorKind::ImmatureSignature
            | ErrorKind::InvalidAudience
            | ErrorKind::Json(_) => Some(Err(refused(&error.to_string()))),
            _ => None,
        },
    }
}

/// Reads a profile from a provider's claims. Some providers tell of hundreds of groups, or send a
/// whole picture: what there is no room for is left out.
pub(crate) fn profile_of(mut claims: Map<String, Value>, is_verified: bool) -> ProviderProfile {
    let text = |claims: &Map<String, Value>, name: &str| {
        claims.get(name).and_then(Value::as_str).map(str::to_owned)
    };
    let subject = text(&claims, "sub").unwrap_or_default();
    let email = text(&claims, "email").filter(|_| is_verified);
    for name in OF_THE_TOKEN {
        claims.remove(name);
    }
    if let Some(name) = claims.get("name").cloned() {
        claims.insert("full_name".to_owned(), name);
    }
    if let Some(picture) = claims.get("picture").cloned() {
        claims.insert("avatar_url".to_owned(), picture);
    }
    claims.insert("provider_id".to_owned(), subject.clone().into());
    claims.insert("email_verified".to_owned(), email.is_some().into());
    let mut data = Map::new();
    fill(&mut data, &claims);
    ProviderProfile { subject, email, data, grant: ProviderGrant::default() }
}
