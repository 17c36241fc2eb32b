//! `Idempotency-Key`: a retry of the same request returns the original response.

use aerodb_proto as proto;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method};
use sha2::{Digest, Sha256};

use crate::request::prefer;
use aerodb_api_http::error::Problem;

const HEADER: &str = "idempotency-key";
/// Maximum length of a key.
const BYTES_MAX: usize = 255;

/// Returns the request's idempotency key, if any.
pub fn key(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let mut values = headers.get_all(HEADER).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let sound = |bytes: &[u8]| {
        (1..=BYTES_MAX).contains(&bytes.len()) && bytes.iter().all(|b| (0x20..0x7f).contains(b))
    };
    match std::str::from_utf8(value.as_bytes()) {
        Ok(key) if sound(key.as_bytes()) && values.next().is_none() => Ok(Some(key.to_owned())),
        _ => Err(Problem::header(
            "Idempotency-Key",
            "expected a single key of 1 to 255 printable ASCII characters",
        )),
    }
}

/// Builds the stored form of the key, scoped to the method, path and caller, and bound to the body.
pub fn build_scoped_key(
    headers: &HeaderMap,
    method: &Method,
    path: &str,
    body: &[u8],
) -> Result<Option<proto::IdempotencyKey>, Problem> {
    build_key(headers, method, path, &[body])
}

/// Like [`build_scoped_key`], but also binds the key to the query string.
pub fn with_query(parts: &Parts, body: &[u8]) -> Result<Option<proto::IdempotencyKey>, Problem> {
    let (headers, method, path) = (&parts.headers, &parts.method, parts.uri.path());
    match parts.uri.query() {
        Some(query) => build_key(headers, method, path, &[body, &[0], query.as_bytes()]),
        None => build_key(headers, method, path, &[body]),
    }
}

fn build_key(
    headers: &HeaderMap,
    method: &Method,
    path: &str,
    asked: &[&[u8]],
) -> Result<Option<proto::IdempotencyKey>, Problem> {
    let key = key(headers)?;
    Ok(key.map(|key| proto::IdempotencyKey {
        key,
        scope: format!("{method} {path}"),
        body_digest: digest(asked),
        minimal: prefer::wants_minimal_response(headers),
    }))
}

/// Digest that distinguishes requests within their scope.
pub fn digest(asked: &[&[u8]]) -> Bytes {
    asked
        .iter()
        .fold(Sha256::new(), |digest, part| digest.chain_update(part))
        .finalize()
        .to_vec()
        .into()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn with(value: &[u8]) -> HeaderMap {
        let value = HeaderValue::from_bytes(value).unwrap();
        HeaderMap::from_iter([(http::HeaderName::from_static(HEADER), value)])
    }

    #[test]
    fn idempotency_keys_are_printable_and_bounded() {
        assert_eq!(key(&HeaderMap::new()).unwrap(), None);
        assert_eq!(key(&with(b"a b")).unwrap().as_deref(), Some("a b"));
        assert!(key(&with(&[b'x'; 255])).is_ok());
        for bad in [&b""[..], &[b'x'; 256], "ä".as_bytes(), b"a\tb"] {
            assert!(key(&with(bad)).is_err(), "{bad:?}");
        }
        let mut twice = with(b"a");
        twice.append(HEADER, HeaderValue::from_static("b"));
        assert!(key(&twice).is_err());
    }

    #[test]
    fn idempotency_keys_are_scoped_to_route_and_bound_to_body() {
        let scoped = |body: &[u8]| {
            build_scoped_key(&with(b"k"), &Method::PUT, "/api/a/b", body).unwrap().unwrap()
        };
        assert_eq!(scoped(b"{}").scope, "PUT /api/a/b");
        assert_eq!(scoped(b"{}"), scoped(b"{}"));
        assert_ne!(scoped(b"{}").body_digest, scoped(b"{ }").body_digest);
    }

    #[test]
    fn idempotency_keys_are_bound_to_the_query() {
        let digest = |target: &str| {
            let request = http::Request::patch(target).header(HEADER, "k").body(()).unwrap();
            with_query(&request.into_parts().0, b"{}").unwrap().unwrap().body_digest
        };
        assert_eq!(digest("/api/c/a"), super::digest(&[b"{}"]));
        assert_ne!(digest("/api/c/a"), digest("/api/c/a?upsert=true"));
        assert_eq!(digest("/api/c/a?upsert=true"), super::digest(&[b"{}\0upsert=true"]));
    }
}
