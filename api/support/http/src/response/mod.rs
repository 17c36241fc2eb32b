//! Answers: the headers that they share, and bodies put together from documents that are JSON
//! already.

pub mod events;
pub mod parts;
pub mod preview;
pub mod shapes;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};

use crate::error::Problem;
pub use crate::headers::{AGE_MS, NODE, REVISION, ReadRevision, etag};
pub use crate::streams::{endless, unbuffered};

/// Where a streamed page goes on.
pub const NEXT_CURSOR: HeaderName = HeaderName::from_static("aerodb-next-cursor");
/// How many documents match, where a stream was asked to count.
pub const COUNT: HeaderName = HeaderName::from_static("aerodb-count");

/// In what documents that were written do not fit a schema that only warns.
pub const SCHEMA_WARNING: HeaderName = HeaderName::from_static("aerodb-schema-warning");

/// An answer of this type with `body`.
pub fn typed(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// `answer`, whose content comes from users. Shown as a page it runs nothing and reaches nothing:
/// it shares its origin with the dashboard, where browsers keep keys.
pub fn untrusted(mut answer: Response) -> Response {
    let headers = answer.headers_mut();
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox; default-src 'none'"),
    );
    answer
}

/// A JSON answer.
pub fn json(status: StatusCode, body: impl Into<Body>) -> Response {
    typed(status, "application/json", body)
}

/// `value` as a JSON answer.
pub fn serialized(status: StatusCode, value: &impl serde::Serialize) -> Result<Response, Problem> {
    Ok(json(status, serde_json::to_vec(value).map_err(Problem::internal)?))
}

/// One document with its entity tag.
pub fn document(status: StatusCode, revision: u64, body: impl Into<Body>) -> Response {
    let mut response = json(status, body);
    response.headers_mut().insert(header::ETAG, etag(revision));
    response
}

/// The client has this document already.
pub fn not_modified(revision: u64) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NOT_MODIFIED;
    response.headers_mut().insert(header::ETAG, etag(revision));
    response
}

/// `[{..},{..}]` from documents that are JSON already.
fn append_array(out: &mut Vec<u8>, items: &[impl AsRef<[u8]>]) {
    out.push(b'[');
    for (position, item) in items.iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        out.extend_from_slice(item.as_ref());
    }
    out.push(b']');
}

fn length(items: &[impl AsRef<[u8]>]) -> usize {
    items.iter().map(|item| item.as_ref().len() + 1).sum()
}

/// `{"items":[..]}`.
pub fn items(items: &[impl AsRef<[u8]>]) -> Bytes {
    let mut out = Vec::with_capacity(length(items) + 16);
    out.extend_from_slice(br#"{"items":"#);
    append_array(&mut out, items);
    out.push(b'}');
    out.into()
}

/// `{"items":[..],"next_cursor":..,"count":..,"revision":..}`: a page of a list.
pub fn page(
    items: &[impl AsRef<[u8]>],
    next_cursor: Option<&str>,
    count: Option<u64>,
    revision: u64,
) -> Bytes {
    let mut out = Vec::with_capacity(length(items) + 128 + next_cursor.map_or(0, str::len));
    out.extend_from_slice(br#"{"items":"#);
    append_array(&mut out, items);
    out.extend_from_slice(br#","next_cursor":"#);
    out.extend_from_slice(serde_json::Value::from(next_cursor).to_string().as_bytes());
    if let Some(count) = count {
        out.extend_from_slice(format!(r#","count":{count}"#).as_bytes());
    }
    out.extend_from_slice(format!(r#","revision":{revision}}}"#).as_bytes());
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_pages_contain_documents_unchanged() {
        let two = [&br#"{"id":"a"}"#[..], br#"{"id":"b","n":1.0}"#];
        assert_eq!(
            page(&two, Some("x\"y"), Some(12), 7),
            r#"{"items":[{"id":"a"},{"id":"b","n":1.0}],"next_cursor":"x\"y","count":12,"revision":7}"#
        );
        let none: [&[u8]; 0] = [];
        assert_eq!(page(&none, None, None, 0), r#"{"items":[],"next_cursor":null,"revision":0}"#);
        assert_eq!(items(&two), r#"{"items":[{"id":"a"},{"id":"b","n":1.0}]}"#);
        assert_eq!(items(&none), r#"{"items":[]}"#);
    }
}
