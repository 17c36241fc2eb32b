//! The id that ties a request, its answer and its log lines together, and the trace that it belongs
//! to.

use std::sync::Arc;
use std::time::SystemTime;

use aerodb_telemetry::traces::TraceParent;
use http::{HeaderMap, HeaderName};
use uuid::{Builder, Uuid};

/// `X-Request-Id`.
pub const HEADER: HeaderName = HeaderName::from_static("x-request-id");

/// Bytes of an id that a client brings, at most.
const BYTES_MAX: usize = 128;

/// The request's id: the client's own, or a new one.
#[derive(Clone, Debug)]
pub struct RequestId(pub Arc<str>);

impl RequestId {
    /// The id that `headers` bring, if it is printable and not too long; else a new one.
    pub fn from_headers(headers: &HeaderMap) -> Self {
        let sent = headers.get(HEADER).map(|value| value.as_bytes()).filter(|id| is_acceptable(id));
        match sent.and_then(|id| std::str::from_utf8(id).ok()) {
            Some(id) => Self(id.into()),
            None => Self((&*fresh().hyphenated().encode_lower(&mut Uuid::encode_buffer())).into()),
        }
    }
}

/// A UUID of version 7. `Uuid::now_v7` asks the system for randomness with each call, and for an
/// order that request ids do not need.
fn fresh() -> Uuid {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Builder::from_unix_timestamp_millis(since_1970.as_millis() as u64, &rand::random()).into_uuid()
}

fn is_acceptable(id: &[u8]) -> bool {
    (1..=BYTES_MAX).contains(&id.len()) && id.iter().all(u8::is_ascii_graphic)
}

/// The caller's span, if `headers` have a valid `traceparent`.
pub fn trace_parent(headers: &HeaderMap) -> Option<TraceParent> {
    headers.get("traceparent")?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn with(name: &'static str, value: &[u8]) -> HeaderMap {
        HeaderMap::from_iter([(
            HeaderName::from_static(name),
            HeaderValue::from_bytes(value).unwrap(),
        )])
    }

    #[test]
    fn request_ids_are_kept_if_valid_and_replaced_otherwise() {
        let id = |value: &[u8]| RequestId::from_headers(&with("x-request-id", value)).0.to_string();
        assert_eq!(id(b"abc-1"), "abc-1");
        assert_eq!(id("x".repeat(128).as_bytes()), "x".repeat(128));
        for bad in ["".as_bytes(), "x".repeat(129).as_bytes(), b"a b", b"a\tb", "ä".as_bytes()] {
            assert_eq!(id(bad).len(), 36, "{bad:?}");
        }
    }

    #[test]
    fn trace_parents_are_taken_if_valid() {
        let parse = |value: &str| trace_parent(&with("traceparent", value.as_bytes()));
        let valid = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        assert_eq!(parse(valid).map(|parent| parent.to_string()).as_deref(), Some(valid));
        assert_eq!(parse("nonsense"), None);
    }
}
