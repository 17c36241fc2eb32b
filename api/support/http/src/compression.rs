//! Compression of answers, as the client accepts it.

use std::convert::Infallible;
use std::future::ready;

use axum::body::Body;
use axum::response::Response;
use http::{Extensions, HeaderMap, Request, StatusCode, Version, header};
use tower::{Layer, ServiceExt, service_fn};
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{DefaultPredicate, Predicate, SizeAbove};

use crate::streams::UnbufferedResponse;

/// Answers smaller than this are not worth compressing.
const COMPRESSED_BYTES_MIN: u64 = 1_024;

/// The encodings that a client accepts; none for the many that say nothing of it.
pub struct AcceptedEncodings(Option<HeaderMap>);

impl AcceptedEncodings {
    /// Reads `Accept-Encoding`.
    pub fn of(headers: &HeaderMap) -> Self {
        let lines = headers.get_all(header::ACCEPT_ENCODING);
        let mut lines =
            lines.into_iter().map(|line| (header::ACCEPT_ENCODING, line.clone())).peekable();
        Self(lines.peek().is_some().then(|| HeaderMap::from_iter(lines)))
    }
}

/// `answer`, compressed where that is accepted and worth it.
pub async fn compressed(accepted: AcceptedEncodings, answer: Response) -> Response {
    match accepted {
        AcceptedEncodings(None) => answer,
        // Boxed: few need it, and all would have room for it.
        AcceptedEncodings(Some(headers)) => Box::pin(by_layer(headers, answer)).await,
    }
}

async fn by_layer(headers: HeaderMap, answer: Response) -> Response {
    let mut request = Request::new(());
    *request.headers_mut() = headers;
    let status = answer.status();
    let mut answer = Some(answer);
    let service = service_fn(move |_: Request<()>| {
        ready(Ok::<_, Infallible>(answer.take().unwrap_or_default()))
    });
    let worth_it =
        DefaultPredicate::new().and(SizeAbove::new(COMPRESSED_BYTES_MIN)).and(may_be_held_back);
    let layer = CompressionLayer::new().quality(CompressionLevel::Fastest).compress_when(worth_it);
    let Ok(mut answer) = layer.layer(service).oneshot(request).await;
    // The layer sets 406 if the client accepts no encoding, but the request has already run.
    *answer.status_mut() = status;
    answer.map(Body::new)
}

/// Whether an answer may wait in a compressor until there is more of it.
fn may_be_held_back(_: StatusCode, _: Version, _: &HeaderMap, extensions: &Extensions) -> bool {
    extensions.get::<UnbufferedResponse>().is_none()
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use http::HeaderValue;

    use super::*;

    #[tokio::test]
    async fn a_client_that_accepts_no_encoding_learns_that_its_write_succeeded() {
        let refusal = (header::ACCEPT_ENCODING, HeaderValue::from_static("*;q=0"));
        let accepted = AcceptedEncodings::of(&HeaderMap::from_iter([refusal]));
        let response = compressed(accepted, StatusCode::CREATED.into_response()).await;
        assert_eq!(response.status(), StatusCode::CREATED);
    }
}
