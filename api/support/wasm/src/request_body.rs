//! The body of a request, which a function may read on after its answer. The server lets go what it
//! has not received by then, so the end of the answer waits until all of it is here.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::task::AtomicWaker;
use http::header::CONTENT_LENGTH;
use http::{Response, StatusCode};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep};

use crate::body::{BoxError, BoxedBody, ResponseBody};
use crate::call::TaskSpawner;

/// Bytes that are kept for the function. The end of the answer waits until it has read on, if there
/// is more.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// How long the end of an answer waits for a client that sends nothing.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// What a body and its receipt share.
struct SharedBody {
    state: Mutex<BodyState>,
    wakers: Arc<BodyWakers>,
}

struct BodyState {
    /// The client's side; `None` once all of it is here, or the function reads no more.
    incoming: Option<BoxedBody>,
    /// Received and not read yet.
    kept: VecDeque<Frame<Bytes>>,
    kept_bytes: usize,
    /// Why the body broke off, until the function is told.
    error: Option<BoxError>,
}

/// Both may wait for the client: whoever asked last must not be the only one that is woken.
#[derive(Default)]
struct BodyWakers {
    reader: AtomicWaker,
    receipt: AtomicWaker,
}

impl Wake for BodyWakers {
    fn wake(self: Arc<Self>) {
        self.reader.wake();
        self.receipt.wake();
    }
}

impl SharedBody {
    fn lock(&self) -> MutexGuard<'_, BodyState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl BodyState {
    /// The next part from the client. Afterwards there is none if it is the end.
    fn receive(
        &mut self,
        wakers: &Arc<BodyWakers>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some(incoming) = &mut self.incoming else { return Poll::Ready(None) };
        let waker = Waker::from(wakers.clone());
        let part = ready!(Pin::new(incoming).poll_frame(&mut Context::from_waker(&waker)));
        if !matches!(part, Some(Ok(_))) {
            self.incoming = None;
        }
        Poll::Ready(part)
    }
}

/// The function's side of the body.
pub(crate) struct RequestBody(Arc<SharedBody>);

impl RequestBody {
    /// `body`, and what tells whether it has arrived.
    pub(crate) fn new(body: BoxedBody) -> (Self, RequestReceipt) {
        let state =
            BodyState { incoming: Some(body), kept: VecDeque::new(), kept_bytes: 0, error: None };
        let shared = Arc::new(SharedBody { state: Mutex::new(state), wakers: Arc::default() });
        (Self(shared.clone()), RequestReceipt { body: shared, silence: None })
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let wakers = &self.0.wakers;
        wakers.reader.register(context.waker());
        let mut state = self.0.lock();
        if let Some(part) = state.kept.pop_front() {
            state.kept_bytes -= part.data_ref().map_or(0, Bytes::len);
            drop(state);
            // There is room for more.
            wakers.receipt.wake();
            return Poll::Ready(Some(Ok(part)));
        }
        if let Some(error) = state.error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        let part = ready!(state.receive(wakers));
        drop(state);
        wakers.receipt.wake();
        Poll::Ready(part)
    }

    fn size_hint(&self) -> SizeHint {
        let state = self.0.lock();
        let incoming = state.incoming.as_ref().filter(|_| state.kept.is_empty());
        incoming.map(HttpBody::size_hint).unwrap_or_default()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let incoming = self.0.lock().incoming.take();
        drop(incoming);
        self.0.wakers.receipt.wake();
    }
}

/// Receives the rest of a body for the function that reads it.
pub(crate) struct RequestReceipt {
    body: Arc<SharedBody>,
    /// Ends when the client has sent nothing for long.
    silence: Option<Pin<Box<Sleep>>>,
}

impl RequestReceipt {
    /// Ready once nothing of the body can be lost any more.
    fn poll_received(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let wakers = &self.body.wakers;
        wakers.receipt.register(context.waker());
        let mut has_received = false;
        loop {
            let mut state = self.body.lock();
            if state.kept_bytes >= KEPT_BYTES_MAX {
                // The function is at work, or ends.
                self.silence = None;
                return Poll::Pending;
            }
            match state.receive(wakers) {
                Poll::Ready(None) => {
                    drop(state);
                    wakers.reader.wake();
                    return Poll::Ready(());
                }
                Poll::Ready(Some(Ok(part))) => {
                    state.kept_bytes += part.data_ref().map_or(0, Bytes::len);
                    state.kept.push_back(part);
                }
                Poll::Ready(Some(Err(error))) => state.error = Some(error),
                Poll::Pending => break,
            }
            drop(state);
            has_received = true;
            wakers.reader.wake();
        }
        let silence = self.silence.get_or_insert_with(|| Box::pin(sleep(SILENCE_MAX)));
        if has_received {
            silence.as_mut().reset(Instant::now() + SILENCE_MAX);
        }
        silence.as_mut().poll(context)
    }

    async fn received(&mut self) {
        std::future::poll_fn(|context| self.poll_received(context)).await;
    }
}

/// Hands on `response` to `client`, and its last part once the request's body is here.
pub(crate) fn send_after_request(
    response: Response<ResponseBody>,
    mut receipt: RequestReceipt,
    spawner: &TaskSpawner,
    client: impl FnOnce(Response<BoxedBody>) + Send + 'static,
) {
    let length = response.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    let length = length.and_then(|length| length.parse().ok());
    let left = length.or_else(|| response.body().size_hint().exact());
    let is_empty = left == Some(0)
        || matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if !is_empty {
        return client(response.map(|body| {
            let ending = LastPart::Unknown;
            http_body_util::BodyExt::boxed_unsync(HeldResponse { body, receipt, left, ending })
        }));
    }
    // The server ends an empty answer with its head.
    spawner(Box::pin(async move {
        receipt.received().await;
        client(response.map(http_body_util::BodyExt::boxed_unsync));
    }));
}

/// An answer whose end waits for the request's body.
struct HeldResponse {
    body: ResponseBody,
    receipt: RequestReceipt,
    /// Bytes until its end, if its length is known: the server does not ask for more.
    left: Option<u64>,
    ending: LastPart,
}

enum LastPart {
    /// It has not come yet.
    Unknown,
    /// `None`: the end of a body of unknown length.
    Held(Option<Frame<Bytes>>),
    Sent,
}

impl HttpBody for HeldResponse {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let LastPart::Unknown = self.ending {
            let part = match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(part)) => part,
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => {
                    (self.left, self.ending) = (None, LastPart::Held(None));
                    return self.poll_frame(context);
                }
            };
            let bytes = part.data_ref().map_or(0, |data| data.len() as u64);
            self.left = self.left.map(|left| left.saturating_sub(bytes));
            if self.left != Some(0) {
                return Poll::Ready(Some(Ok(part)));
            }
            self.ending = LastPart::Held(Some(part));
        }
        if let LastPart::Held(_) = self.ending {
            ready!(self.receipt.poll_received(context));
            if let LastPart::Held(Some(part)) = std::mem::replace(&mut self.ending, LastPart::Sent)
            {
                return Poll::Ready(Some(Ok(part)));
            }
            return Poll::Ready(None);
        }
        // Of one with a length, the function may still say that it has failed.
        match self.left {
            Some(_) => Pin::new(&mut self.body).poll_frame(context),
            None => Poll::Ready(None),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self.ending {
            LastPart::Unknown => self.body.size_hint(),
            _ => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use http::Request;
    use http_body_util::{BodyExt, Full, StreamBody};
    use hyper::body::Incoming;
    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::{mpsc, oneshot, watch};

    use super::*;
    use crate::body::{ResponseEnding, body};

    const LENGTH: usize = 300_000;

    fn spawner() -> TaskSpawner {
        Arc::new(|work| drop(tokio::spawn(work)))
    }

    /// What a function answers with before it reads its request.
    fn early_answer(path: &str) -> Response<ResponseBody> {
        let whole = || Full::new(Bytes::from_static(b"taken"));
        let (status, text) = match path {
            "/empty" => (204, BoxedBody::default()),
            "/length" => (200, body(whole())),
            _ => {
                let parts = futures::stream::iter([Ok(Frame::data(Bytes::from_static(b"taken")))]);
                (200, StreamBody::new(parts).boxed_unsync())
            }
        };
        let ending = Arc::new(ResponseEnding::default());
        let mut answer = Response::new(ResponseBody::new(text, ending, u64::MAX));
        *answer.status_mut() = StatusCode::from_u16(status).unwrap();
        answer
    }

    /// Sends a request whose function reads it only after the client has the whole answer.
    async fn read_after_answer(path: &str) -> (String, usize) {
        let (client, server) = tokio::io::duplex(8_192);
        let (answered, is_answered) = watch::channel(false);
        let (read, mut bytes) = mpsc::channel(1);
        let service = service_fn(move |request: Request<Incoming>| {
            let (path, mut is_answered, read) =
                (request.uri().path().to_owned(), is_answered.clone(), read.clone());
            let (incoming, receipt) = RequestBody::new(body(request.into_body()));
            tokio::spawn(async move {
                is_answered.wait_for(|answered| *answered).await.unwrap();
                let whole = incoming.collect().await.map(|whole| whole.to_bytes().len());
                read.send(whole.unwrap_or_default()).await.unwrap();
            });
            let (sender, answer) = oneshot::channel();
            send_after_request(early_answer(&path), receipt, &spawner(), |answer| {
                drop(sender.send(answer));
            });
            answer
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(server), service));
        let (mut from, mut to) = tokio::io::split(client);
        let head = format!("POST {path} HTTP/1.1\r\nhost: a\r\ncontent-length: {LENGTH}\r\n\r\n");
        tokio::spawn(async move {
            to.write_all(head.as_bytes()).await.unwrap();
            // The server may close the connection early: that is what the test finds out.
            let _ = to.write_all(&[b'x'; LENGTH]).await;
            std::future::pending::<()>().await;
        });
        let mut said = Vec::new();
        let ends = |said: &[u8]| match path {
            "/empty" => said.ends_with(b"\r\n\r\n"),
            "/length" => said.ends_with(b"taken"),
            _ => said.ends_with(b"0\r\n\r\n"),
        };
        while !ends(&said) {
            let mut part = [0; 1_000];
            let length = from.read(&mut part).await.unwrap();
            assert_ne!(length, 0, "{}", String::from_utf8_lossy(&said));
            said.extend_from_slice(&part[..length]);
        }
        answered.send_replace(true);
        let read = tokio::time::timeout(Duration::from_secs(20), bytes.recv()).await;
        (String::from_utf8_lossy(&said[..12]).into_owned(), read.unwrap().unwrap())
    }

    #[tokio::test]
    async fn request_is_read_whole_after_the_answer() {
        for (path, status) in [("/empty", "204"), ("/length", "200"), ("/chunked", "200")] {
            let (said, bytes) = read_after_answer(path).await;
            assert_eq!((said.as_str(), bytes), (&*format!("HTTP/1.1 {status}"), LENGTH), "{path}");
        }
    }

    #[tokio::test]
    async fn answer_ends_when_its_function_reads_no_more() {
        let never = futures::stream::pending::<Result<Frame<Bytes>, BoxError>>();
        let (incoming, mut receipt) = RequestBody::new(StreamBody::new(never).boxed_unsync());
        let waiting = tokio::spawn(async move { receipt.received().await });
        drop(incoming);
        tokio::time::timeout(SILENCE_MAX / 2, waiting).await.unwrap().unwrap();
    }
}
