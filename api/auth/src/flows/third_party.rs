//! Verifies the signature and lifetime of JWTs from third-party issuers. The audience, subject and
//! role are checked by `aerodb_engine::credential`, for reads and writes alike.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::FutureExt;
use futures::future::BoxFuture;
use jsonwebtoken::AlgorithmFamily;
use serde_json::Value;

use super::issuer_keys::IssuerKeyCache;
use crate::model::trusted_issuers::TrustedIssuer;
use aerodb_api_core::caller::{NODE_CLAIM, TOKEN_BYTES_MAX, ThirdPartyToken};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The tolerated difference between the issuer's clock and the cluster's.
const LEEWAY_MS: u64 = 5_000;

/// Verifies `token`. Returns `None` if it does not name a trusted issuer.
pub(crate) fn verify_third_party(
    state: ApiState,
    token: String,
) -> BoxFuture<'static, Result<Option<ThirdPartyToken>, Problem>> {
    async move {
        // An invocation token repeats its caller's `iss`, but this cluster signs it.
        let claims = decode_claims(&token).filter(|claims| claims.get(NODE_CLAIM).is_none());
        let Some(claims) = claims else { return Ok(None) };
        let Some(iss) = claims["iss"].as_str() else { return Ok(None) };
        let trusted = TrustedIssuer::find(&*state.local()?, iss)?;
        let Some(trusted) = trusted else { return Ok(None) };
        let until_ms = check_lifetime(&claims, state.now_ms())?;
        check_signature(&state, trusted, &token).await?;
        Ok(Some(ThirdPartyToken { claims: claims.to_string(), until_ms }))
    }
    .boxed()
}

/// The unverified claims of `token`.
fn decode_claims(token: &str) -> Option<Value> {
    let payload = token.split('.').nth(1).filter(|_| token.len() <= TOKEN_BYTES_MAX)?;
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).ok()?).ok()
}

fn reject(reason: &str) -> Problem {
    Problem::new(Code::Unauthorized, format!("invalid third-party token: {reason}"))
}

/// Returns when the token expires.
fn check_lifetime(claims: &Value, now_ms: u64) -> Result<u64, Problem> {
    // A time may have a fraction. The cast saturates.
    let read_ms = |time: &Value| time.as_f64().map(|seconds| (seconds * 1_000.0) as u64);
    let until_ms = read_ms(&claims["exp"]).ok_or_else(|| reject("it has no `exp` claim"))?;
    if until_ms.saturating_add(LEEWAY_MS) < now_ms {
        let detail = "the access token has expired: get a new one from its issuer";
        return Err(Problem::new(Code::Unauthorized, detail));
    }
    let has_started = |nbf: &Value| read_ms(nbf).is_some_and(|ms| ms <= now_ms + LEEWAY_MS);
    if !claims.get("nbf").is_none_or(has_started) {
        return Err(reject("it is not valid yet (`nbf`)"));
    }
    Ok(until_ms)
}

async fn check_signature(
    state: &ApiState,
    trusted: TrustedIssuer,
    token: &str,
) -> Result<(), Problem> {
    let header = jsonwebtoken::decode_header(token).ok();
    let header = header.filter(|it| !AlgorithmFamily::Hmac.algorithms().contains(&it.alg));
    let header = header.ok_or_else(|| reject("it must be signed with RSA, ECDSA or EdDSA"))?;
    if header.crit.is_some() {
        return Err(reject("critical header extensions (`crit`) are not supported"));
    }
    let source = state.service::<IssuerKeyCache>().find_source(trusted, state.clock());
    let keys = source.load_keys(&header).await.ok_or_else(|| {
        let detail = "the public keys of the token's issuer are unavailable: retry later";
        Problem::new(Code::IssuerUnavailable, detail)
    })?;
    if keys.verify_signature(token, &header) {
        Ok(())
    } else {
        Err(reject("its signature does not match any of the issuer's keys"))
    }
}
