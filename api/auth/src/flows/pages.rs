//! Security headers for the HTML pages and scripts of this service.

use axum::response::Response;
use http::{HeaderValue, StatusCode, header};

use aerodb_api_http::response::typed;

/// Nothing comes from elsewhere, and no other page may frame this one. `form-action` is left out:
/// browsers hold it against the app's address, too, to which a form's answer leads.
const CONTENT_SECURITY_POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'unsafe-inline'; connect-src 'self'; \
     base-uri 'none'; frame-ancestors 'none'",
);

/// A page of this service, or its script.
pub(crate) fn sent_page(content_type: &'static str, text: String) -> Response {
    let mut answer = typed(StatusCode::OK, content_type, text);
    for (name, value) in [
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    ] {
        answer.headers_mut().insert(name, value);
    }
    answer
}
