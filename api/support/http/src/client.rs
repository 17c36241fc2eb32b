//! How a connection ends, from either side.
//!
//! **A client that closes its side** after a request may still read: shell tools do so, and get
//! their answer. Whether it reads or has gone altogether cannot be told from that, so nothing that
//! takes long is done for it: it gets an answer that begins within [`PATIENCE`], and none that has
//! no end.
//!
//! **HTTP/1.0** has no other end of a streamed body than that of the connection. Such a connection
//! is reset unless it is shut down in order, also when the process dies: no part of a body looks
//! like the whole.

use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::response::Response;
use bytes::{Buf, Bytes};
use http::{HeaderValue, StatusCode, Version, header};
use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::https::ClientStream;
use crate::idle::IdleTimer;
use crate::parse_errors::explain_rejection;
use crate::streams::EndlessResponse;
use crate::upgrade::ProtocolUpgrade;

/// How long an answer may take for a client that has closed its side. So long is not even looked
/// for that.
const PATIENCE: Duration =
    if cfg!(test) { Duration::from_millis(200) } else { Duration::from_secs(5) };

/// Data about a connection's client, shared by its service and its socket. Cheap to clone.
#[derive(Clone, Default)]
pub struct HttpConnection(Arc<HttpConnectionState>);

#[derive(Default)]
struct HttpConnectionState {
    /// It has sent a request. Set by the service.
    has_asked: AtomicBool,
    /// The socket is to find out when the client closes its side. Set by the service for the answer
    /// under way.
    is_watched: AtomicBool,
    /// It has closed its side. Set by the socket, read by the service.
    has_left: AtomicBool,
    /// The connection ends with its side. Set by the service for the answer under way, read by the
    /// socket.
    must_stay: AtomicBool,
    /// It speaks HTTP/1.0. Set by the service, read by the socket.
    is_old: AtomicBool,
    /// hyper is reading a request head. Set by its timer, cleared by the service.
    expects_head: AtomicBool,
    /// The next HTTP/1 response is the last one. Set by the connection's task.
    is_closing: AtomicBool,
    /// How the connection goes on after HTTP. Set by the service, taken by the connection's task.
    switched: Mutex<Option<ProtocolUpgrade>>,
}

impl HttpConnection {
    /// Whether it has sent a request yet.
    pub(crate) fn has_asked(&self) -> bool {
        self.0.has_asked.load(Ordering::Relaxed)
    }

    /// Records that hyper has begun to read a request head.
    pub(crate) fn expect_request_head(&self) {
        self.0.expects_head.store(true, Ordering::Relaxed);
    }

    /// Adds `Connection: close` to the next HTTP/1 response, after which hyper closes the
    /// connection.
    pub(crate) fn close_after_response(&self) {
        self.0.is_closing.store(true, Ordering::Relaxed);
    }

    /// `answer` to a request of this client.
    pub(crate) fn watch_response<F>(
        &self,
        version: Version,
        answer: F,
        timer: &IdleTimer,
    ) -> WatchedResponse<F> {
        self.0.has_asked.store(true, Ordering::Relaxed);
        self.0.expects_head.store(false, Ordering::Relaxed);
        self.must_stay(false);
        if version < Version::HTTP_11 {
            self.0.is_old.store(true, Ordering::Relaxed);
        }
        // HTTP/2 says itself when a request is given up.
        let client = (version < Version::HTTP_2).then(|| self.clone());
        WatchedResponse { answer, client, timer: timer.clone(), patience: DisconnectWatch::Begins }
    }

    /// How the connection goes on after HTTP, if it does.
    pub(crate) fn switched(&self) -> Option<ProtocolUpgrade> {
        self.0.switched.lock().take()
    }

    fn must_stay(&self, must_stay: bool) {
        self.0.is_watched.store(must_stay, Ordering::Relaxed);
        self.0.must_stay.store(must_stay, Ordering::Relaxed);
    }
}

/// An answer in the making.
pub(crate) struct WatchedResponse<F> {
    answer: F,
    /// Whose connection may end with its side.
    client: Option<HttpConnection>,
    timer: IdleTimer,
    patience: DisconnectWatch,
}

enum DisconnectWatch {
    /// When the answer is not there at once.
    Begins,
    /// Most answers are there before it is over.
    Waits(Pin<Box<dyn Sleep>>),
    /// For as long as the client is there.
    Watches,
    /// The client has closed its side.
    Lasts(Pin<Box<dyn Sleep>>),
    Ended,
}

impl<F: Future<Output = Response> + Unpin> Future for WatchedResponse<F> {
    type Output = Response;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Response> {
        let Self { answer, client, timer, patience } = &mut *self;
        let mut answered = Pin::new(answer).poll(context);
        let Some(client) = client else { return answered };
        if let Poll::Ready(answer) = &mut answered {
            client.must_stay(answer.extensions().get::<EndlessResponse>().is_some());
            if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
                *client.0.switched.lock() = answer.extensions().get::<ProtocolUpgrade>().cloned();
            } else if client.0.is_closing.load(Ordering::Relaxed) {
                answer.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            return answered;
        }
        loop {
            *patience = match patience {
                DisconnectWatch::Begins => DisconnectWatch::Waits(timer.sleep(PATIENCE)),
                DisconnectWatch::Waits(time) => {
                    ready!(time.as_mut().poll(context));
                    client.0.is_watched.store(true, Ordering::Relaxed);
                    DisconnectWatch::Watches
                }
                DisconnectWatch::Watches => match client.0.has_left.load(Ordering::Relaxed) {
                    true => DisconnectWatch::Lasts(timer.sleep(PATIENCE)),
                    false => return Poll::Pending,
                },
                DisconnectWatch::Lasts(time) => {
                    ready!(time.as_mut().poll(context));
                    client.must_stay(true);
                    DisconnectWatch::Ended
                }
                DisconnectWatch::Ended => return Poll::Pending,
            };
        }
    }
}

/// The socket of a connection.
pub struct HttpSocket {
    io: ClientStream,
    client: HttpConnection,
    /// It is reset unless it is shut down.
    resets: bool,
    /// The unsent part of a response that replaces hyper's rejection of a request.
    explanation: Bytes,
}

impl HttpSocket {
    /// The connection `io` of this client.
    pub fn new(io: ClientStream, client: HttpConnection) -> Self {
        Self { io, client, resets: false, explanation: Bytes::new() }
    }

    fn inner(self: Pin<&mut Self>) -> Pin<&mut ClientStream> {
        Pin::new(&mut self.get_mut().io)
    }

    /// Has the system reset the connection when it is closed, or no longer.
    fn reset_when_closed(&mut self, resets: bool) {
        if self.resets != resets {
            self.resets = resets;
            // It fails for connections that are closed already.
            let _ = SockRef::from(self.io.tcp()).set_linger(resets.then_some(Duration::ZERO));
        }
    }

    /// Queues an explanation for the next flush if `bytes` are hyper's rejection of a request.
    /// Returns the number of bytes that it replaces.
    fn replace_rejection(&mut self, bytes: &[u8]) -> Option<usize> {
        if !self.client.0.expects_head.load(Ordering::Relaxed) {
            return None;
        }
        self.explanation = explain_rejection(bytes)?;
        Some(bytes.len())
    }

    fn poll_explanation(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.explanation.is_empty() {
            match ready!(Pin::new(&mut self.io).poll_write(context, &self.explanation))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.explanation.advance(written),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn before_write(&mut self) {
        if self.client.0.is_old.load(Ordering::Relaxed) {
            self.reset_when_closed(true);
        }
    }

    /// Whether the client has closed its side. Wakes when it does.
    fn has_left(&mut self, context: &mut Context<'_>) -> bool {
        let known = &self.client.0.has_left;
        if !known.load(Ordering::Relaxed) && self.io.has_ended(context) {
            known.store(true, Ordering::Relaxed);
            // The service has yet to learn of it.
            context.waker().wake_by_ref();
        }
        known.load(Ordering::Relaxed)
    }
}

impl AsyncRead for HttpSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.inner().poll_read(context, into)
    }
}

impl AsyncWrite for HttpSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.before_write();
        if let Some(replaced) = self.replace_rejection(bytes) {
            return Poll::Ready(Ok(replaced));
        }
        self.inner().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.before_write();
        if let [bytes] = pieces
            && let Some(replaced) = self.replace_rejection(bytes)
        {
            return Poll::Ready(Ok(replaced));
        }
        self.inner().poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    /// hyper flushes whenever it has done what it can: the moment to look whether the client is
    /// still there.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is = |known: &AtomicBool| known.load(Ordering::Relaxed);
        if is(&self.client.0.is_watched) && self.has_left(context) && is(&self.client.0.must_stay) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        ready!(self.poll_explanation(context))?;
        self.inner().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_explanation(context))?;
        self.reset_when_closed(false);
        self.inner().poll_shutdown(context)
    }
}
