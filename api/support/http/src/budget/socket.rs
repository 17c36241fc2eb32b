//! Incomplete WebSocket messages count against the budget for request bodies.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use futures::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::memory::{Reservation, cut_off};
use super::{MemoryBudgets, SMALL_BODY_BYTES, current_caller};
use crate::error::Problem;

/// The memory of the message that a socket is receiving. Cheap to clone.
#[derive(Clone)]
pub struct MessageReservation(Arc<MessageState>);

struct MessageState {
    reservation: Reservation,
    /// Bytes that were read and belong to no complete message yet.
    incomplete_bytes: AtomicUsize,
    reader: Arc<AtomicWaker>,
}

impl MessageReservation {
    /// For the socket that the current request opens.
    pub fn open(budgets: &MemoryBudgets) -> Self {
        let reservation = budgets.bodies.open(current_caller());
        let reader = Arc::new(AtomicWaker::new());
        let waker = reader.clone();
        reservation.on_cut(move || waker.wake());
        Self(Arc::new(MessageState { reservation, incomplete_bytes: AtomicUsize::new(0), reader }))
    }

    /// Says that a data message is complete.
    pub fn complete_message(&self) {
        self.complete_frame(usize::MAX);
    }

    /// Says that a control frame of `bytes` is complete, which may lie within a data message.
    pub fn complete_frame(&self, bytes: usize) {
        let MessageState { reservation, incomplete_bytes, .. } = &*self.0;
        let rest = incomplete_bytes.load(Ordering::Relaxed).saturating_sub(bytes);
        incomplete_bytes.store(rest, Ordering::Relaxed);
        if reservation.bytes() > rest {
            reservation.shrink(|_| rest);
        }
    }

    fn record_read(&self, bytes: usize) -> Result<(), Problem> {
        let MessageState { reservation, incomplete_bytes, .. } = &*self.0;
        let incomplete = incomplete_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if incomplete > SMALL_BODY_BYTES {
            reservation.record_progress(bytes);
            if incomplete > reservation.bytes() {
                reservation.try_grow(incomplete - reservation.bytes() + SMALL_BODY_BYTES)?;
            }
        }
        Ok(())
    }
}

/// A connection whose reads fail with [`io::ErrorKind::OutOfMemory`] when an incomplete message
/// does not fit the budget, or is cut off.
pub struct MeteredSocket<S> {
    io: S,
    message: MessageReservation,
}

impl<S> MeteredSocket<S> {
    /// Counts what is read from `io` against `message`.
    pub fn new(io: S, message: MessageReservation) -> Self {
        Self { io, message }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MeteredSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { io, message } = &mut *self;
        let failed = |problem: Problem| {
            io::Error::new(io::ErrorKind::OutOfMemory, problem.detail().to_owned())
        };
        let reservation = &message.0.reservation;
        if reservation.bytes() > 0 {
            message.0.reader.register(context.waker());
        }
        if reservation.is_cut() {
            return Poll::Ready(Err(failed(cut_off())));
        }
        let before = into.filled().len();
        if Pin::new(io).poll_read(context, into)?.is_pending() {
            if reservation.bytes() > 0 {
                reservation.await_client();
            }
            return Poll::Pending;
        }
        Poll::Ready(message.record_read(into.filled().len() - before).map_err(failed))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn incomplete_messages_are_limited_to_the_share_of_their_caller() {
        let budgets = MemoryBudgets::new(&Registry::new(), 4 << 20, 0, 0).unwrap();
        let receive = async |message: &MessageReservation| {
            let mut socket = MeteredSocket::new(tokio::io::repeat(0), message.clone());
            socket.read_exact(&mut vec![0; 1 << 20]).await.map_err(|error| error.kind())
        };
        let [first, second] = [(); 2].map(|()| MessageReservation::open(&budgets));
        assert_eq!(receive(&first).await, Ok(1 << 20));
        first.complete_frame(6);
        assert!(budgets.bodies.reserved_bytes() >= (1 << 20) - 6);
        assert_eq!(receive(&first).await, Ok(1 << 20));
        assert_eq!(receive(&second).await, Err(io::ErrorKind::OutOfMemory));
        first.complete_message();
        assert_eq!(budgets.bodies.reserved_bytes(), 0);
    }
}
