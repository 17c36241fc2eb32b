//! Response bodies that hold a reservation until the client has read them.
//!
//! The connection only gets copies of small slices. So each poll shows how fast the client reads,
//! and a slow response can be freed at once, without closing a connection that other HTTP/2
//! streams share.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;

use super::SMALL_RESPONSE_BYTES;
use super::memory::{Reservation, cut_off};
use crate::error::{Code, Problem};
use crate::streams::EndlessResponse;

type BodyFrame = Option<Result<Frame<Bytes>, axum::Error>>;

/// Replaces the body of `response` by one that counts parts of more than `free_bytes` against
/// `reservation`. The first part is counted now if it is ready, while the status can still change.
pub(super) fn meter(
    response: &mut Response,
    reservation: Arc<Reservation>,
    free_bytes: usize,
    is_read: bool,
) -> Result<(), Problem> {
    let mut inner = std::mem::take(response.body_mut());
    let first = Pin::new(&mut inner).poll_frame(&mut Context::from_waker(Waker::noop()));
    let mut content = ResponseContent { inner, part: Bytes::new(), next: None };
    if let Poll::Ready(frame) = first {
        content.accept(frame);
    }
    let missing = content.part.len().saturating_sub(reservation.bytes());
    let mut own_bytes = 0;
    if missing > 0 && content.part.len() > free_bytes {
        if is_read {
            reservation.try_grow(missing)?;
        } else {
            reservation.try_grow_committed(missing).map_err(|_| response_dropped(response))?;
        }
        own_bytes = missing;
    }
    let content = Arc::new(Mutex::new(Some(content)));
    let shared = Arc::downgrade(&content);
    reservation.on_cut(move || {
        let content = shared.upgrade().and_then(|content| content.lock().take());
        drop(content);
    });
    reservation.await_client();
    let is_endless = response.extensions().get::<EndlessResponse>().is_some();
    let body =
        MeteredResponse { content, reservation, free_bytes, own_bytes, sent_bytes: 0, is_endless };
    *response.body_mut() = Body::new(body);
    Ok(())
}

fn response_dropped(response: &Response) -> Problem {
    let detail = format!(
        "the request was executed with status {}, but the node has no memory for its response: read earlier responses first, or send `Prefer: return=minimal`",
        response.status().as_u16()
    );
    Problem::new(Code::ResponseDropped, detail)
}

/// What is freed when a response is cut off.
struct ResponseContent {
    inner: Body,
    /// The unsent rest of the current data frame.
    part: Bytes,
    /// An error, trailers or the end, if `inner` has returned one that was not passed on yet.
    next: Option<BodyFrame>,
}

impl ResponseContent {
    fn accept(&mut self, frame: BodyFrame) {
        match frame {
            Some(Ok(frame)) => match frame.into_data() {
                Ok(part) => self.part = part,
                Err(trailers) => self.next = Some(Some(Ok(trailers))),
            },
            other => self.next = Some(other),
        }
    }
}

struct MeteredResponse {
    /// Empty while it is polled, and once it is cut off.
    content: Arc<Mutex<Option<ResponseContent>>>,
    reservation: Arc<Reservation>,
    free_bytes: usize,
    /// The part of the reservation that this has made; the handler has made the rest.
    own_bytes: usize,
    /// The size of the last slice.
    sent_bytes: usize,
    is_endless: bool,
}

impl MeteredResponse {
    fn poll_content(
        &mut self,
        content: &mut ResponseContent,
        context: &mut Context<'_>,
    ) -> Poll<BodyFrame> {
        if content.part.is_empty() && content.next.is_none() {
            let Poll::Ready(frame) = Pin::new(&mut content.inner).poll_frame(context) else {
                // A finite stream keeps its reservation, so that its next page finds memory.
                if self.is_endless {
                    self.release_to(0);
                }
                return Poll::Pending;
            };
            content.accept(frame);
            if let Err(problem) = self.reserve_part(content.part.len()) {
                content.part = Bytes::new();
                return Poll::Ready(failed(&problem));
            }
        }
        if let Some(frame) = content.next.take() {
            return Poll::Ready(frame);
        }
        let slice = if content.part.len() > SMALL_RESPONSE_BYTES {
            Bytes::copy_from_slice(&content.part.split_to(SMALL_RESPONSE_BYTES))
        } else {
            Bytes::copy_from_slice(&std::mem::take(&mut content.part))
        };
        self.sent_bytes = slice.len();
        self.reservation.await_client();
        Poll::Ready(Some(Ok(Frame::data(slice))))
    }

    fn reserve_part(&mut self, bytes: usize) -> Result<(), Problem> {
        let of_handler = self.reservation.bytes().saturating_sub(self.own_bytes);
        let wanted = if bytes > self.free_bytes { bytes.saturating_sub(of_handler) } else { 0 };
        if wanted > self.own_bytes {
            self.reservation.try_grow_committed(wanted - self.own_bytes)?;
            self.own_bytes = wanted;
        } else {
            self.release_to(wanted);
        }
        Ok(())
    }

    fn release_to(&mut self, own_bytes: usize) {
        let released = self.own_bytes - own_bytes;
        if released > 0 {
            self.reservation.shrink(|held| held.saturating_sub(released));
            self.own_bytes = own_bytes;
        }
    }
}

fn failed(problem: &Problem) -> BodyFrame {
    Some(Err(axum::Error::new(problem.detail().to_owned())))
}

impl HttpBody for MeteredResponse {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<BodyFrame> {
        let sent_bytes = std::mem::take(&mut self.sent_bytes);
        self.reservation.record_progress(sent_bytes);
        // Taken out, so that no lock is held while this response cuts off another one.
        let Some(mut content) = self.content.lock().take() else {
            return Poll::Ready(failed(&cut_off()));
        };
        let polled = self.poll_content(&mut content, context);
        let mut slot = self.content.lock();
        if self.reservation.is_cut() {
            return Poll::Ready(failed(&cut_off()));
        }
        *slot = Some(content);
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.content.lock().as_ref().is_some_and(|content| match &content.next {
            Some(frame) => frame.is_none(),
            None => content.part.is_empty() && content.inner.is_end_stream(),
        })
    }

    fn size_hint(&self) -> SizeHint {
        let content = self.content.lock();
        let hint =
            |content: &ResponseContent| add_to_hint(&content.inner.size_hint(), content.part.len());
        content.as_ref().map(hint).unwrap_or_default()
    }
}

/// `hint` for a body that is longer by `bytes`.
pub(super) fn add_to_hint(hint: &SizeHint, bytes: usize) -> SizeHint {
    let mut sum = SizeHint::new();
    sum.set_lower(hint.lower().saturating_add(bytes as u64));
    if let Some(upper) = hint.upper() {
        sum.set_upper(upper.saturating_add(bytes as u64));
    }
    sum
}
