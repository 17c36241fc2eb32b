//! Headers of a call that no client waits for, as they are stored until it is made. Of a caller's
//! key or token the id of the key or session is stored, and all other headers are encrypted. Each
//! attempt gets tokens of its own, which are valid while it lasts.

use aerodb_api_core::caller::{AUDIENCE, InvocationGrant, InvocationToken, RouteAccess, secret};
use aerodb_api_core::request::authenticate;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_engine::StateView;
use aerodb_engine::credential::{Principal, SessionUser};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::Request;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

/// Headers with credentials of this API.
const CREDENTIALS: [HeaderName; 2] = [header::AUTHORIZATION, HeaderName::from_static("apikey")];
/// What the key is for that encrypts headers.
const PURPOSE: &str = "AeroDB functions: headers of stored calls, v1";
/// Bytes of a nonce.
const NONCE_BYTES: usize = 24;

/// A credential of the caller, by the id of its key or session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredCredential {
    /// The header that it came in.
    header: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    key_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    client_key_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    session_id: String,
    /// The claims of a third-party JWT.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    external_claims: String,
    /// `iss` of the user's access token.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    issuer: Value,
    /// It was an invocation token with developer rights at most.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_limited: bool,
}

/// The caller that an invocation token is issued for.
pub(super) struct Delegation {
    pub(super) caller: proto::Caller,
    /// The token has developer rights at most.
    pub(super) is_limited: bool,
    /// `iss` of the user's access token.
    pub(super) issuer: Value,
}

/// Takes the credentials of this API out of the headers of a request. Others stay: a function may
/// have its own.
pub(super) async fn take(
    state: &ApiState,
    parts: &mut Parts,
) -> Result<Vec<StoredCredential>, Problem> {
    let mut taken = Vec::new();
    for name in CREDENTIALS {
        let Some(value) = parts.headers.get(&name) else { continue };
        let alone = HeaderMap::from_iter([(name.clone(), value.clone())]);
        let Ok(Some(secret)) = secret(&alone) else { continue };
        // Public functions accept any headers, so a read-only key must not be stored either.
        let access = RouteAccess { read_only_key: true, ..RouteAccess::OPEN };
        let caller = match authenticate::caller(state, Some(secret), access).await {
            Ok(caller) => caller,
            Err(problem) if problem.code().status() >= 500 => return Err(problem),
            Err(_) => continue,
        };
        let is_limited = caller.is_limited_to_developer();
        let proto::Caller { key_id, client_key_id, session_id, external_claims, .. } =
            caller.identity();
        let issuer = unverified_claims(secret).unwrap_or_default()["iss"].clone();
        let header = name.to_string();
        taken.push(StoredCredential {
            header,
            key_id,
            client_key_id,
            session_id,
            external_claims,
            issuer,
            is_limited,
        });
        parts.headers.remove(&name);
    }
    Ok(taken)
}

/// The claims of `token`, if it has the form of a JWT.
pub(super) fn unverified_claims(token: &str) -> Option<Value> {
    let payload = token.strip_prefix("ey")?.split('.').nth(1)?;
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).ok()?).ok()
}

/// Gives an attempt its credentials. They are valid until the returned tokens are dropped.
pub(super) async fn restore(
    state: &ApiState,
    stored: &[StoredCredential],
    request: &mut Request,
    wall_ms_max: u64,
) -> Result<Vec<InvocationToken>, Problem> {
    let mut tokens = Vec::with_capacity(stored.len());
    if stored.is_empty() {
        return Ok(tokens);
    }
    // This node then knows the caller, however long ago the call was stored.
    let view = state.fresh(ReadConsistency::Linearizable).await?.view;
    for credential in stored {
        let StoredCredential {
            header: name,
            key_id,
            client_key_id,
            session_id,
            external_claims,
            issuer,
            is_limited,
        } = credential.clone();
        let caller = proto::Caller {
            key_id,
            client_key_id,
            session_id,
            external_claims,
            ..Default::default()
        };
        let delegation = Delegation { caller, is_limited, issuer };
        let token = issue_token(state, &view, delegation, wall_ms_max).await?;
        let scheme = if name == header::AUTHORIZATION.as_str() { "Bearer " } else { "" };
        let value = HeaderValue::try_from(format!("{scheme}{}", token.as_str()));
        let name = HeaderName::try_from(name).map_err(Problem::internal)?;
        request.headers_mut().insert(name, value.map_err(Problem::internal)?);
        tokens.push(token);
    }
    Ok(tokens)
}

/// Issues the token of an invocation that takes at most `wall_ms_max`: a JWT for a user.
pub(super) async fn issue_token(
    state: &ApiState,
    view: &StateView,
    delegation: Delegation,
    wall_ms_max: u64,
) -> Result<InvocationToken, Problem> {
    let (Delegation { caller, is_limited, issuer }, now_ms) = (delegation, state.now_ms());
    let who = view.identify_caller(&caller, now_ms)?;
    let grant = InvocationGrant::new(caller, is_limited, now_ms + wall_ms_max);
    match who {
        Ok(Principal::User(user)) => {
            let claims = claims(&user, &issuer, now_ms, wall_ms_max)?;
            InvocationToken::issue_jwt(state, grant, claims).await
        }
        // A caller that is no longer valid is refused where the function uses the token.
        _ => Ok(InvocationToken::issue_opaque(state, grant)),
    }
}

/// Claims of a user as functions read them. They name no session, so that the token is refused
/// once the invocation has ended.
fn claims(
    user: &SessionUser,
    issuer: &Value,
    now_ms: u64,
    wall_ms_max: u64,
) -> Result<Value, Problem> {
    let read = |document: &[u8]| serde_json::from_slice::<Value>(document);
    let account = read(&user.user).map_err(Problem::internal)?;
    let session = read(&user.session).map_err(Problem::internal)?;
    let now = now_ms / 1_000;
    let phone = account["phone"].as_str().filter(|_| !account["phone_confirmed_ms"].is_null());
    let mut claims = json!({
        "iss": issuer,
        "sub": user.id,
        "aud": AUDIENCE,
        "exp": now + wall_ms_max.div_ceil(1_000),
        "iat": now,
        "jti": Uuid::now_v7().to_string(),
        "email": account["email"].as_str().unwrap_or_default(),
        "phone": phone.unwrap_or_default(),
        "app_metadata": account["app_metadata"],
        "user_metadata": account["user_metadata"],
        "role": user.role,
        "aal": session["aal"],
        "amr": session["amr"],
        "is_anonymous": account["is_anonymous"],
    });
    // An access token hook can add claims and replace the metadata.
    for (name, value) in session["claims"].as_object().into_iter().flatten() {
        let is_custom = claims.get(name).is_none() && name != "session_id";
        if is_custom || name.ends_with("_metadata") {
            claims[name] = value.clone();
        }
    }
    Ok(claims)
}

/// A cipher for headers, with a key that only this cluster has.
fn cipher(secret: &str) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(&blake3::derive_key(PURPOSE, secret.as_bytes()).into())
}

/// Encrypts the headers of the call `id`.
pub(super) async fn encrypt(
    state: &ApiState,
    id: &str,
    headers: &[(String, String)],
) -> Result<String, Problem> {
    let secret = state.token_keys().await?.keyed_digest(PURPOSE, "");
    sealed(&cipher(&secret), id, headers, rand::random())
}

/// The headers of the call `id`, as [`encrypt`] has made them.
pub(super) async fn decrypt(
    state: &ApiState,
    id: &str,
    text: &str,
) -> Result<Vec<(String, String)>, Problem> {
    // The secret may have been replaced since.
    let secrets = state.token_keys().await?.keyed_digests(PURPOSE, "");
    let mut opened = secrets.iter().filter_map(|secret| opened(&cipher(secret), id, text));
    opened.next().ok_or_else(|| Problem::internal("cannot decrypt the stored request headers"))
}

fn sealed(
    cipher: &XChaCha20Poly1305,
    id: &str,
    headers: &[(String, String)],
    nonce: [u8; NONCE_BYTES],
) -> Result<String, Problem> {
    let text = serde_json::to_vec(headers).map_err(Problem::internal)?;
    let payload = Payload { msg: &text, aad: id.as_bytes() };
    let sealed = cipher.encrypt(&XNonce::from(nonce), payload).map_err(Problem::internal)?;
    Ok(STANDARD.encode([&nonce[..], &sealed].concat()))
}

fn opened(cipher: &XChaCha20Poly1305, id: &str, text: &str) -> Option<Vec<(String, String)>> {
    let bytes = STANDARD.decode(text).ok()?;
    let (nonce, sealed) = bytes.split_first_chunk::<NONCE_BYTES>()?;
    let payload = Payload { msg: sealed, aad: id.as_bytes() };
    serde_json::from_slice(&cipher.decrypt(&XNonce::from(*nonce), payload).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encrypted_headers_belong_to_one_call() {
        let cipher = XChaCha20Poly1305::new(&[7; 32].into());
        let headers = vec![("cookie".to_owned(), "sesame".to_owned())];
        let text = sealed(&cipher, "call 1", &headers, [1; NONCE_BYTES]).unwrap();
        assert_eq!(opened(&cipher, "call 1", &text), Some(headers));
        assert_eq!(opened(&cipher, "call 2", &text), None);
        assert_eq!(opened(&XChaCha20Poly1305::new(&[8; 32].into()), "call 1", &text), None);
        assert_eq!(opened(&cipher, "call 1", "AAAA"), None);
    }
}
