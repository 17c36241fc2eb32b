//! Reads whole request bodies, within size, time and memory limits.

use aerodb_engine::json::count_values;
use aerodb_telemetry::stages::RequestStage;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequest, Request};
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use http::request::Parts;
use http::{HeaderMap, header};
use serde::de::DeserializeOwned;
use tokio::time::{Duration, Instant, timeout_at};

use crate::state::ApiState;
use aerodb_api_http::budget::{BodyReservation, isolate_handler};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::route::begin_stage;

/// Larger bodies also reserve memory for their parsed form.
const COUNTED_BYTES_MIN: usize = 16 << 10;
/// Larger bodies can take milliseconds to parse, so they are isolated from other requests.
const ISOLATED_BYTES_MIN: usize = 128 << 10;
/// Smaller bodies are also isolated if they have more values than this.
const ISOLATED_VALUES_MIN: usize = 16 << 10;
/// Approximate memory of a parsed JSON value or member name.
const PARSED_VALUE_BYTES: usize = 32;

/// A body in memory. It counts against the body budget until its request ends.
#[derive(Debug)]
pub struct BufferedBody {
    /// The whole body.
    pub bytes: Bytes,
}

/// An extractor for a body of at most `BYTES_MAX` bytes. It reads the body before the handler runs,
/// so a handler that must check something first calls [`read_body`] instead.
#[derive(Debug)]
pub struct BoundedBody<const BYTES_MAX: usize> {
    /// The whole body.
    pub bytes: Bytes,
}

impl<const BYTES_MAX: usize> FromRequest<ApiState> for BoundedBody<BYTES_MAX> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &ApiState) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        Ok(Self { bytes: read_body(state, &parts.headers, body, BYTES_MAX).await?.bytes })
    }
}

/// A [`BoundedBody`] parsed as JSON, regardless of its `Content-Type`.
#[derive(Debug)]
pub struct JsonBody<T, const BYTES_MAX: usize>(pub T);

impl<T: DeserializeOwned, const BYTES_MAX: usize> FromRequest<ApiState> for JsonBody<T, BYTES_MAX> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &ApiState) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let body = read_body(state, &parts.headers, body, BYTES_MAX).await?;
        let parsed = serde_json::from_slice(&body.bytes);
        parsed.map(Self).map_err(|error| Problem::new(Code::InvalidParameter, error.to_string()))
    }
}

/// Reads a request body, limited by both the route's `bytes_max` and the node's `body_bytes_max`.
pub async fn read_body(
    state: &ApiState,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<BufferedBody, Problem> {
    let bytes_max = bytes_max.min(state.live_limits().body_bytes_max());
    let announced = declared_length(headers, &body);
    if announced.is_some_and(|bytes| bytes > bytes_max) {
        return Err(too_large(bytes_max));
    }
    let _stage = begin_stage(RequestStage::ReadBody);
    let bytes = read(body, bytes_max, state.options().body_timeout).await?;
    if bytes.len() > COUNTED_BYTES_MIN {
        if bytes.len() > ISOLATED_BYTES_MIN {
            isolate_handler().await;
        }
        let values = count_values(&bytes);
        if values > ISOLATED_VALUES_MIN {
            isolate_handler().await;
        }
        BodyReservation::current().reserve_parsed(values * PARSED_VALUE_BYTES).await?;
    }
    Ok(BufferedBody { bytes })
}

/// Reads a body with the limit for requests that carry no documents, `request_body_bytes_max`.
pub async fn read_default_body(
    state: &ApiState,
    parts: &Parts,
    body: Body,
) -> Result<BufferedBody, Problem> {
    read_body(state, &parts.headers, body, state.options().request_body_bytes_max).await
}

/// Returns the declared length of the body, if known.
fn declared_length(headers: &HeaderMap, body: &Body) -> Option<usize> {
    let said = || headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    let known = body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    known.or_else(said)
}

async fn read(body: Body, bytes_max: usize, time_max: Duration) -> Result<Bytes, Problem> {
    let deadline = Instant::now() + time_max;
    let mut stream = body.into_data_stream();
    // Do not preallocate the declared length: only received bytes are reserved in the budget.
    let mut whole = BytesMut::new();
    loop {
        match timeout_at(deadline, stream.next()).await {
            Err(_) => return Err(body_timeout()),
            Ok(None) => return Ok(whole.freeze()),
            Ok(Some(Err(_))) => return Err(body_interrupted()),
            Ok(Some(Ok(part))) if whole.len() + part.len() > bytes_max => {
                return Err(too_large(bytes_max));
            }
            Ok(Some(Ok(part))) => whole.extend_from_slice(&part),
        }
    }
}

fn too_large(bytes_max: usize) -> Problem {
    Problem::new(
        Code::BodyTooLarge,
        format!("the request body exceeds the limit of {bytes_max} bytes for this route"),
    )
}

/// The error for a body that arrives too slowly.
pub fn body_timeout() -> Problem {
    Problem::new(Code::RequestTimeout, "timed out reading the request body")
}

/// The error for a truncated body.
pub fn body_interrupted() -> Problem {
    Problem::new(Code::BadRequest, "the request body ended unexpectedly")
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    fn parts(parts: &'static [&'static str]) -> Body {
        Body::from_stream(futures::stream::iter(
            parts.iter().map(|part| Ok::<_, Infallible>(Bytes::from_static(part.as_bytes()))),
        ))
    }

    #[tokio::test]
    async fn body_limit_holds_without_content_length() {
        let time = Duration::from_secs(5);
        assert_eq!(read(parts(&["ab", "cd"]), 4, time).await.unwrap(), "abcd");
        let refused = read(parts(&["ab", "cd", "e"]), 4, time).await.unwrap_err();
        assert_eq!(refused.code(), Code::BodyTooLarge);
    }

    #[tokio::test]
    async fn body_timeout_and_broken_bodies_are_refused() {
        let never = Body::from_stream(futures::stream::pending::<Result<Bytes, Infallible>>());
        let refused = read(never, 4, Duration::from_millis(1)).await.unwrap_err();
        assert_eq!(refused.code(), Code::RequestTimeout);
        let broken =
            Body::from_stream(futures::stream::iter([Err::<Bytes, _>(std::io::Error::other("x"))]));
        assert_eq!(
            read(broken, 4, Duration::from_secs(5)).await.unwrap_err().code(),
            Code::BadRequest
        );
    }
}
