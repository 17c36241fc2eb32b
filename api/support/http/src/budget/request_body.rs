//! Request bodies that reserve memory as their bytes arrive.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use http::Version;
use hyper::body::{Frame, SizeHint};

use super::REQUEST_ACCOUNT;
use super::memory::{BudgetCaller, Reservation, cut_off};
use crate::error::{Code, Problem};

/// The memory that a request's body occupies. Empty for a request without a body. Cheap to clone.
#[derive(Clone, Default)]
pub struct BodyReservation(Option<Arc<BodyState>>);

struct BodyState {
    reservation: Reservation,
    failure: OnceLock<Problem>,
    is_released_when_read: AtomicBool,
}

impl BodyReservation {
    /// That of the current request. Take it before spawning a task.
    pub fn current() -> Self {
        REQUEST_ACCOUNT.try_with(|account| account.borrow().body.clone()).unwrap_or_default()
    }

    /// Says that only `bytes` of what has arrived are still in memory.
    pub fn retain(&self, bytes: usize) {
        self.shrink(|_| bytes);
    }

    /// Says that `bytes` of what has arrived are no longer in memory.
    pub fn release(&self, bytes: usize) {
        self.shrink(|held| held.saturating_sub(bytes));
    }

    /// Says that the handler keeps no part of the body once it reads the next one.
    pub fn release_when_read(&self) {
        if let Some(body) = &self.0 {
            body.is_released_when_read.store(true, Ordering::Relaxed);
        }
    }

    fn shrink(&self, size: impl FnOnce(usize) -> usize) {
        if let Some(body) = &self.0 {
            // The last byte keeps the request's place among the transfers.
            body.reservation.shrink(|held| size(held).max(1));
        }
    }

    /// Reserves `bytes` for what the body is parsed into. A body that needs more than its caller's
    /// share takes the whole share, and so runs alone.
    pub async fn reserve_parsed(&self, bytes: usize) -> Result<(), Problem> {
        let Some(body) = &self.0 else { return Ok(()) };
        let rest = body.reservation.share_bytes().saturating_sub(body.reservation.bytes());
        body.reservation.grow(bytes.min(rest)).await
    }

    /// Why the body could not be read, if the budget is the reason.
    pub fn failure(&self) -> Option<Problem> {
        self.0.as_ref()?.failure.get().cloned()
    }

    pub(super) fn assign(&self, caller: &BudgetCaller) {
        if let Some(body) = &self.0 {
            body.reservation.assign(caller);
        }
    }
}

/// Replaces the body of `request` by one that grows `reservation`, up to `bytes_max`.
pub(super) fn meter(
    request: &mut Request,
    reservation: Reservation,
    bytes_max: usize,
) -> BodyReservation {
    let reader = Arc::new(AtomicWaker::new());
    let waker = reader.clone();
    reservation.on_cut(move || waker.wake());
    let (failure, is_released_when_read) = (OnceLock::new(), AtomicBool::new(false));
    let state = Arc::new(BodyState { reservation, failure, is_released_when_read });
    *request.body_mut() = Body::new(MeteredBody {
        inner: std::mem::take(request.body_mut()),
        state: state.clone(),
        reader,
        bytes_max,
        may_wait: request.version() < Version::HTTP_2,
        waiting: None,
    });
    BodyReservation(Some(state))
}

struct MeteredBody {
    inner: Body,
    state: Arc<BodyState>,
    reader: Arc<AtomicWaker>,
    bytes_max: usize,
    /// An HTTP/2 stream that is not read fills the flow-control window of its connection, and so
    /// blocks the streams that it waits for.
    may_wait: bool,
    /// A part that has arrived, and the wait for its memory.
    waiting: Option<(Bytes, BoxFuture<'static, Result<(), Problem>>)>,
}

type BodyFrame = Option<Result<Frame<Bytes>, axum::Error>>;

impl MeteredBody {
    fn poll_metered(&mut self, context: &mut Context<'_>) -> Poll<Result<BodyFrame, Problem>> {
        let reservation = &self.state.reservation;
        self.reader.register(context.waker());
        if reservation.is_cut() {
            return Poll::Ready(Err(cut_off()));
        }
        if reservation.bytes() == 0 {
            reservation.try_grow(1)?;
        } else if self.state.is_released_when_read.load(Ordering::Relaxed) {
            reservation.shrink(|_| 1);
        }
        loop {
            if let Some((part, growing)) = &mut self.waiting {
                let grown = ready!(growing.poll_unpin(context));
                let part = std::mem::take(part);
                self.waiting = None;
                return Poll::Ready(grown.map(|()| Some(Ok(Frame::data(part)))));
            }
            let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(context) else {
                reservation.await_client();
                return Poll::Pending;
            };
            let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            let bytes = data.map_or(0, Bytes::len);
            reservation.record_progress(bytes);
            let Some(part) = data else { return Poll::Ready(Ok(frame)) };
            if reservation.bytes() + bytes > self.bytes_max.saturating_add(1) {
                let detail = format!(
                    "the request body exceeds the in-memory limit of {} bytes",
                    self.bytes_max
                );
                return Poll::Ready(Err(Problem::new(Code::BodyTooLarge, detail)));
            }
            if reservation.grow_now(bytes) {
                return Poll::Ready(Ok(frame));
            }
            if !self.may_wait {
                return Poll::Ready(reservation.try_grow(bytes).map(|()| frame));
            }
            let state = self.state.clone();
            let growing = async move { state.reservation.grow(bytes).await };
            self.waiting = Some((part.clone(), growing.boxed()));
        }
    }
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<BodyFrame> {
        let failure = match self.state.failure.get() {
            Some(failure) => failure.clone(),
            None => match ready!(self.poll_metered(context)) {
                Ok(frame) => return Poll::Ready(frame),
                Err(failure) => self.state.failure.get_or_init(|| failure).clone(),
            },
        };
        Poll::Ready(Some(Err(axum::Error::new(failure.detail().to_owned()))))
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.state.failure.get().is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let waiting = self.waiting.as_ref().map_or(0, |(part, _)| part.len());
        super::response_body::add_to_hint(&self.inner.size_hint(), waiting)
    }
}

impl Drop for MeteredBody {
    fn drop(&mut self) {
        // The handler may go on, but no longer waits for the client.
        self.state.reservation.record_progress(0);
    }
}
