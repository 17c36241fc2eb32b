//! Explanations for requests that hyper's HTTP/1 parser rejects.
//!
//! hyper responds to those by itself, with an empty body, and has no hook to change that. The
//! socket therefore replaces that response. It looks at what is written only while hyper waits for
//! a request head, so it never inspects or changes the response of a handler.

use std::pin::Pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::StatusCode;
use hyper::rt::{Sleep, Timer};

use crate::client::HttpConnection;
use crate::error::{Code, Problem};
use crate::idle::IdleTimer;

/// The size of hyper's own responses: a status line, `Connection`, `Content-Length` and `Date`.
const REJECTION_BYTES_MAX: usize = 128;

/// The timer of hyper's HTTP/1 server, which starts it only when it begins to read a request head.
pub(crate) struct RequestHeadTimer {
    pub(crate) timer: IdleTimer,
    pub(crate) client: HttpConnection,
}

impl Timer for RequestHeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.client.expect_request_head();
        self.timer.sleep_until(deadline)
    }

    fn now(&self) -> Instant {
        self.timer.now()
    }
}

/// The response to send instead of `written`, if that is hyper's rejection of a request.
pub(crate) fn explain_rejection(written: &[u8]) -> Option<Bytes> {
    if written.len() > REJECTION_BYTES_MAX || !written.ends_with(b"\r\n\r\n") {
        return None;
    }
    let status = written.strip_prefix(b"HTTP/1.")?.get(2..5)?;
    let status = StatusCode::from_bytes(status).ok()?;
    let detail = match status.as_u16() {
        400 => {
            "the request line or a header is not valid HTTP. In URLs, percent-encode spaces (%20), double quotes (%22), < (%3C) and > (%3E): write `a->>b` as `a-%3E%3Eb`"
        }
        414 | 431 => {
            "the URL and headers exceed 64 KiB or 100 header fields: shorten them, or send long filters in a request body"
        }
        _ => return None,
    };
    // The route is unknown, so the body also has the field that Supabase clients read.
    let problem = Problem::new(Code::BadRequest, detail).with("message", detail);
    let body = problem.with("status", status.as_u16()).to_json(None).to_string();
    let response = format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/problem+json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    Some(response.into())
}
