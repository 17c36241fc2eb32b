//! Cross-origin requests (CORS).
//!
//! The protocols that apps in browsers speak (`/auth/v1`) are open to pages of all origins, unless
//! an operator has named some: a caller is known by a header that no page sends by accident.
//! Everything else is closed without named origins. Pages send any headers, since apps add their
//! own to all requests; functions have the last word on theirs. Pages of the dashboard may use all
//! members of their cluster (`member_origins`).

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use aerodb_api_core::request::prefer;
use aerodb_api_functions::is_preflight;
use aerodb_api_http::request_id;
use aerodb_api_http::response;

/// How long a browser may remember what is allowed.
const AGE_MAX: Duration = Duration::from_secs(3_600);

/// The methods of requests.
const METHODS: [Method; 6] =
    [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];

/// The headers of answers: a browser hides from its page what is not named here.
fn exposed() -> Vec<HeaderName> {
    let ours = [
        header::ETAG,
        header::LOCATION,
        header::RETRY_AFTER,
        header::ALLOW,
        header::LINK,
        header::CONTENT_RANGE,
        header::WWW_AUTHENTICATE,
        response::REVISION,
        response::NODE,
        response::AGE_MS,
        response::NEXT_CURSOR,
        response::COUNT,
        response::SCHEMA_WARNING,
        prefer::APPLIED,
        request_id::HEADER,
    ];
    let of_clients = [
        "tus-resumable",
        "tus-version",
        "upload-defer-length",
        "upload-expires",
        "upload-length",
        "upload-metadata",
        "upload-offset",
        "x-relay-error",
        "x-sb-error-code",
        "x-supabase-api-version",
        "x-total-count",
        "x-typescript-types",
    ];
    ours.into_iter().chain(of_clients.map(HeaderName::from_static)).collect()
}

static EXPOSED: LazyLock<HeaderValue> = LazyLock::new(|| {
    let names = exposed().iter().map(HeaderName::as_str).collect::<Vec<_>>().join(",");
    HeaderValue::from_str(&names).unwrap_or_else(|_| HeaderValue::from_static("*"))
});
const VARIES: HeaderValue = HeaderValue::from_static("origin, access-control-request-headers");

/// The origins whose pages may use the API. Cheap to clone.
#[derive(Clone)]
pub(crate) struct AllowedOrigins {
    known: Arc<[HeaderValue]>,
    all: bool,
}

impl AllowedOrigins {
    /// These, or with `*` all; `None` when there are none.
    pub(crate) fn of(origins: &[String]) -> Option<Self> {
        let known =
            origins.iter().filter_map(|origin| HeaderValue::from_str(origin).ok()).collect();
        (!origins.is_empty())
            .then(|| Self { known, all: origins.iter().any(|origin| origin == "*") })
    }

    /// All of them.
    pub(crate) fn all() -> Self {
        Self { known: Arc::default(), all: true }
    }

    fn has(&self, origin: &HeaderValue) -> bool {
        self.all || self.known.contains(origin)
    }

    /// The layer around routes.
    pub(crate) fn layer(&self) -> CorsLayer {
        let origins = self.clone();
        CorsLayer::new()
            .allow_origin(AllowOrigin::predicate(move |origin, _| origins.has(origin)))
            .allow_methods(METHODS)
            .allow_headers(AllowHeaders::mirror_request())
            .expose_headers(exposed())
            .max_age(AGE_MAX)
    }

    /// Gives the answer to a get what the layer would give it; `origin` is that of the request.
    pub(crate) fn add_cors_headers(&self, origin: Option<&HeaderValue>, answer: &mut HeaderMap) {
        answer.insert(header::VARY, VARIES);
        answer.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED.clone());
        if let Some(origin) = origin.filter(|origin| self.has(origin)) {
            answer.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        }
    }
}

/// The answer to a preflight, whose origin is still to be admitted. The page asks for the headers
/// `wanted`.
pub(crate) fn preflight_answer(wanted: Option<HeaderValue>) -> Response {
    let mut answer = Response::default();
    let headers = answer.headers_mut();
    let methods = METHODS.map(|method| method.to_string()).join(",");
    headers.extend(
        HeaderValue::try_from(methods)
            .ok()
            .map(|methods| (header::ACCESS_CONTROL_ALLOW_METHODS, methods)),
    );
    headers.extend(wanted.map(|wanted| (header::ACCESS_CONTROL_ALLOW_HEADERS, wanted)));
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from(AGE_MAX.as_secs()));
    answer
}

/// Lets the page at `origin` read an answer that no other rule has opened to it.
pub(crate) fn admit_origin(origin: HeaderValue, answer: &mut HeaderMap) {
    if answer.contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN) {
        return;
    }
    answer.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    answer.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED.clone());
    answer.append(header::VARY, HeaderValue::from_static("origin"));
}

/// CORS around functions: the headers of a function count, all others are as for other services.
pub(crate) async fn around_functions(
    State(origins): State<AllowedOrigins>,
    request: Request,
    next: Next,
) -> Response {
    let is_preflight = is_preflight(&request);
    let origin = request.headers().get(header::ORIGIN).cloned();
    let wanted = request.headers().get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
    let mut answer = next.run(request).await;
    if answer.headers().contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN) {
        answer
            .headers_mut()
            .entry(header::ACCESS_CONTROL_EXPOSE_HEADERS)
            .or_insert_with(|| EXPOSED.clone());
        return answer;
    }
    if is_preflight {
        // Whatever the function has said: it is not an answer to this question.
        answer = preflight_answer(wanted);
    }
    let mut headers = HeaderMap::new();
    origins.add_cors_headers(origin.as_ref(), &mut headers);
    // A function may vary by other headers.
    answer.headers_mut().extend(headers.remove(header::VARY).map(|vary| (header::VARY, vary)));
    answer.headers_mut().extend(headers);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::sources::{API_CRATES, words};

    /// The constants of these crates are the headers of answers; `conventions` looks at what
    /// answers have.
    #[test]
    fn cors_exposes_every_header_of_the_api() {
        let ours = words(&API_CRATES, "HeaderName = HeaderName::from_static(\"");
        assert!(ours.len() >= 8, "{ours:?}");
        for name in ours {
            assert!(exposed().iter().any(|exposed| *exposed == *name), "{name}");
        }
    }
}
