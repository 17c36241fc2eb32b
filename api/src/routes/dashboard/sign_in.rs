//! Sign-in by link. A command asks a node for a code and prints it in a link; the browser exchanges
//! it, once, for the key. So the key itself stands in no link, history or log.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Duration, Instant};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::caller::{self, Caller};
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// How long a link can be used.
const LIFETIME: Duration = Duration::from_secs(10 * 60);

/// Codes that wait at once; a further one takes the place of the oldest.
const CODES_MAX: usize = 100;

/// Bytes of a body with a code.
const BODY_BYTES_MAX: usize = 1_024;

/// The codes of this node that were not used yet, each with the key that it stands for.
#[derive(Clone, Default)]
pub(crate) struct SignInCodes(Arc<Mutex<HashMap<String, PendingSignIn>>>);

struct PendingSignIn {
    key: String,
    until: Instant,
}

impl SignInCodes {
    /// A new code for `key`.
    fn put(&self, key: String) -> String {
        let code = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
        let now = Instant::now();
        let mut codes = self.0.lock();
        codes.retain(|_, waiting| waiting.until > now);
        if codes.len() >= CODES_MAX
            && let Some(oldest) =
                codes.iter().min_by_key(|(_, waiting)| waiting.until).map(|(code, _)| code.clone())
        {
            codes.remove(&oldest);
        }
        codes.insert(code.clone(), PendingSignIn { key, until: now + LIFETIME });
        code
    }

    /// The key of a code, once.
    fn take(&self, code: &str) -> Option<String> {
        let waiting = self.0.lock().remove(code)?;
        (waiting.until > Instant::now()).then_some(waiting.key)
    }
}

/// The route that needs a key.
pub(crate) fn closed() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(create))
}

/// The route that gives one.
pub(crate) fn open() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(exchange))
}

/// A one-time code for a dashboard sign-in link.
#[derive(Serialize, ToSchema)]
pub(crate) struct SignInCode {
    /// The code. Append it to `/_/#code=` on the node that issued it to form the link.
    code: String,
    /// The ID of the node that issued the code.
    node: u64,
}

/// Creates a one-time dashboard sign-in code.
///
/// The code signs in with the API key used for this request. It is valid only on this node and
/// expires after ten minutes.
#[utoipa::path(
    post, path = "/admin/sign-in-codes", tag = "admin", operation_id = "createSignInCode",
    responses((status = 201, body = SignInCode), ProblemResponses)
)]
async fn create(
    State(state): State<ApiState>,
    Extension(codes): Extension<SignInCodes>,
    _: Caller,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let key = caller::secret(&headers)?.ok_or_else(caller::invalid_key)?;
    let node = state.front().node().to_str().ok().and_then(|id| id.parse().ok()).unwrap_or(0);
    serialized(StatusCode::CREATED, &SignInCode { code: codes.put(key.to_owned()), node })
}

/// A sign-in code to exchange.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = UsedCode)]
pub(crate) struct CodeExchange {
    code: String,
}

/// The result of exchanging a sign-in code.
#[derive(Serialize, ToSchema)]
#[schema(as = SignedIn)]
pub(crate) struct SignInResult {
    key: String,
}

/// Exchanges a sign-in code for its API key.
#[utoipa::path(
    post, path = "/admin/sign-in-codes/exchange", tag = "admin", operation_id = "exchangeSignInCode",
    request_body = CodeExchange, security(()),
    responses((status = 200, body = SignInResult), ProblemResponses)
)]
async fn exchange(
    Extension(codes): Extension<SignInCodes>,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let CodeExchange { code } = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidJson, error.to_string()))?;
    let key = codes.take(&code).ok_or_else(|| {
        Problem::new(
            Code::Unauthorized,
            "the sign-in link has expired or was already used; run `aerodb dashboard` to get a \
             new one",
        )
    })?;
    serialized(StatusCode::OK, &SignInResult { key })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn sign_in_codes_work_once_and_expire() {
        let codes = SignInCodes::default();
        let (first, second) = (codes.put("key".into()), codes.put("key".into()));
        assert_eq!(codes.take(&first).as_deref(), Some("key"));
        assert_eq!((codes.take(&first), codes.take("")), (None, None));
        tokio::time::advance(LIFETIME).await;
        assert_eq!(codes.take(&second), None);
        let all: Vec<_> = (0..=CODES_MAX).map(|n| codes.put(n.to_string())).collect();
        assert_eq!(all.iter().filter(|code| codes.take(code).is_some()).count(), CODES_MAX);
    }
}
