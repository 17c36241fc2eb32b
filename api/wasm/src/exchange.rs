//! The request and response of a call in a reused instance (`javascript/reuse.js`). The guest sends
//! a small response through an import, and streams other bodies through `fetch`:
//!
//! | Request to [`EXCHANGE_HOST`] | Meaning |
//! |---|---|
//! | `GET /request` | Returns the body of the call's request |
//! | `POST /{status}` | Its headers and body are the call's response |

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body as HttpBody, Frame};
use wasmtime_wasi_http::{DEFAULT_FORBIDDEN_HEADERS, Error, WasiBody};

/// The top-level domain is reserved, so no real request has this host.
pub(crate) const EXCHANGE_HOST: &str = "invocation.invalid";

/// Sends the response of a call to its client.
pub(crate) type Responder = Box<dyn FnOnce(Response<WasiBody>) + Send>;

type BodySlot = Mutex<Option<WasiBody>>;

/// What a reused instance receives and sends during one call. Dropping it closes every body that
/// the call has received, because the guest never releases them.
pub(crate) struct CallExchange {
    request_body: Option<WasiBody>,
    responder: Option<Responder>,
    bodies: Vec<Weak<BodySlot>>,
}

impl CallExchange {
    pub(crate) fn new(request_body: WasiBody, responder: Responder) -> Self {
        Self { request_body: Some(request_body), responder: Some(responder), bodies: Vec::new() }
    }

    /// Handles a request to [`EXCHANGE_HOST`].
    pub(crate) fn serve(&mut self, request: Request<WasiBody>) -> Option<Response<WasiBody>> {
        let (head, body) = request.into_parts();
        if head.uri.path() == "/request" {
            return self.request_body.take().map(Response::new);
        }
        let status = head.uri.path().strip_prefix('/')?.parse::<StatusCode>().ok()?;
        self.send_response(status, head.headers, body)?;
        Some(Response::new(WasiBody::default()))
    }

    /// Sends a response whose body is complete. `None` if it is invalid or not the first one.
    pub(crate) fn send_whole_response(
        &mut self,
        status: u16,
        fields: &[(String, String)],
        body: Vec<u8>,
    ) -> Option<()> {
        let mut headers = HeaderMap::new();
        for (name, value) in fields {
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            let value = value.chars().map(|c| u8::try_from(c).ok()).collect::<Option<Vec<u8>>>()?;
            headers.try_append(name, HeaderValue::from_bytes(&value).ok()?).ok()?;
        }
        let body = Full::new(Bytes::from(body)).map_err(|never| -> Error { match never {} });
        self.send_response(StatusCode::from_u16(status).ok()?, headers, WasiBody::new(body))
    }

    fn send_response(
        &mut self,
        status: StatusCode,
        mut headers: HeaderMap,
        body: WasiBody,
    ) -> Option<()> {
        let responder = self.responder.take()?;
        for name in DEFAULT_FORBIDDEN_HEADERS {
            headers.remove(name);
        }
        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        responder(response);
        Some(())
    }

    /// Returns the holder of a body that the call is about to receive.
    pub(crate) fn scope_body(&mut self) -> ScopedBody {
        let body = ScopedBody(Arc::default());
        self.bodies.push(Arc::downgrade(&body.0));
        body
    }
}

impl Drop for CallExchange {
    fn drop(&mut self) {
        for slot in self.bodies.iter().filter_map(Weak::upgrade) {
            let body = lock_slot(&slot).take();
            drop(body);
        }
    }
}

/// A body that can be read only during the call that received it.
pub(crate) struct ScopedBody(Arc<BodySlot>);

impl ScopedBody {
    pub(crate) fn wrap(self, body: WasiBody) -> WasiBody {
        *lock_slot(&self.0) = Some(body);
        WasiBody::new(self)
    }
}

impl HttpBody for ScopedBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let mut slot = lock_slot(&self.0);
        let Some(body) = slot.as_mut() else {
            let reason = "the body belongs to an earlier invocation".to_owned();
            return Poll::Ready(Some(Err(Error::InternalError(Some(reason)))));
        };
        Pin::new(body).poll_frame(context)
    }
}

fn lock_slot(slot: &BodySlot) -> MutexGuard<'_, Option<WasiBody>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}
