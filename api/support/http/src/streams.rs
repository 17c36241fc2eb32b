//! Answers whose parts leave as soon as they are there.

use axum::response::Response;
use http::HeaderValue;

/// Marks an answer whose parts must leave at once: it is not compressed, which would hold them
/// back.
#[derive(Clone, Copy, Debug)]
pub struct UnbufferedResponse;

/// Marks an answer that goes on until its client leaves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndlessResponse;

/// `answer`, whose parts leave at once, also through proxies.
pub fn unbuffered(mut answer: Response) -> Response {
    // nginx collects the parts of an answer otherwise.
    answer.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    answer.extensions_mut().insert(UnbufferedResponse);
    answer
}

/// `answer`, which goes on until its client leaves. Its parts leave at once, like those of
/// [`unbuffered`].
pub fn endless(answer: Response) -> Response {
    let mut answer = unbuffered(answer);
    answer.extensions_mut().insert(EndlessResponse);
    answer
}
