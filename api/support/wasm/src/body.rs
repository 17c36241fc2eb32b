//! Bodies of requests and answers, on their way between a function and its caller.

use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::call::TaskSpawner;
use crate::request_body::{RequestReceipt, send_after_request};

/// Any error.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// The body of a request or an answer.
pub type BoxedBody = UnsyncBoxBody<Bytes, BoxError>;

/// The state of an answer, shared by the call and the body that is being sent.
#[derive(Default)]
pub(crate) struct ResponseEnding {
    /// Cancelled once no client reads the body.
    pub(crate) unread: CancellationToken,
    /// The call was ended early. Set before the function's side of the body is dropped, which looks
    /// like a regular end.
    was_cut: AtomicBool,
    /// The status of the answer; 0 while there is none.
    status: AtomicU16,
    /// Bytes sent.
    sent: AtomicU64,
}

impl ResponseEnding {
    /// The function was ended: the answer is incomplete.
    pub(crate) fn cut(&self) {
        self.was_cut.store(true, Ordering::Release);
    }

    pub(crate) fn status(&self) -> Option<u16> {
        Some(self.status.load(Ordering::Relaxed)).filter(|status| *status != 0)
    }

    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Why the answer is incomplete once its body has ended.
    fn fault(&self) -> Option<String> {
        let was_cut = self.was_cut.load(Ordering::Acquire);
        was_cut.then(|| "the function was terminated before its response was complete".to_owned())
    }
}

/// Passes a function's response to its client.
pub(crate) struct Responder {
    pub(crate) client: oneshot::Sender<Response<BoxedBody>>,
    pub(crate) receipt: RequestReceipt,
    pub(crate) ending: Arc<ResponseEnding>,
    pub(crate) spawner: TaskSpawner,
    pub(crate) bytes_max: u64,
}

impl Responder {
    pub(crate) fn send(self, response: Response<BoxedBody>) {
        let Self { client, receipt, ending, spawner, bytes_max } = self;
        ending.status.store(response.status().as_u16(), Ordering::Relaxed);
        let response = response.map(|body| ResponseBody::new(body, ending, bytes_max));
        // The client may have left.
        send_after_request(response, receipt, &spawner, |response| drop(client.send(response)));
    }

    /// Waits until the client has left.
    pub(crate) async fn closed(&mut self) {
        self.client.closed().await;
    }
}

/// The body of a function's answer. It ends with an error if its stream has failed, the function
/// was ended early or the answer is too long, so that no client takes a part for the whole.
pub(crate) struct ResponseBody {
    inner: BoxedBody,
    ending: Arc<ResponseEnding>,
    bytes_max: u64,
    /// Why the answer is incomplete, until the client is told.
    fault: Option<String>,
    is_over: bool,
}

impl ResponseBody {
    pub(crate) fn new(inner: BoxedBody, ending: Arc<ResponseEnding>, bytes_max: u64) -> Self {
        Self { inner, ending, bytes_max, fault: None, is_over: false }
    }

    /// Ends the body with an error. The server drops what it has not sent yet on an error, so the
    /// first poll is told to come again: meanwhile the beginning of the answer is sent.
    fn broken(
        &mut self,
        why: String,
        context: &Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.fault.is_none() {
            self.fault = Some(why);
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.is_over = true;
        Poll::Ready(Some(Err(why.into())))
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        if let Some(why) = self.fault.clone() {
            return self.broken(why, context);
        }
        match ready!(Pin::new(&mut self.inner).poll_frame(context)) {
            Some(Ok(frame)) => {
                let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
                let sent = self.ending.sent.fetch_add(bytes, Ordering::Relaxed) + bytes;
                if sent > self.bytes_max {
                    let why = format!(
                        "the function's response exceeds response_bytes_max ({})",
                        self.bytes_max
                    );
                    return self.broken(why, context);
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Some(Err(error)) => self.broken(error.to_string(), context),
            None => match self.ending.fault() {
                Some(why) => self.broken(why, context),
                None => Poll::Ready(None),
            },
        }
    }

    fn is_end_stream(&self) -> bool {
        self.is_over
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.ending.unread.cancel();
    }
}

/// Converts any body to that of a function's request or answer.
pub fn body<B>(body: B) -> BoxedBody
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    http_body_util::BodyExt::boxed_unsync(http_body_util::BodyExt::map_err(body, Into::into))
}
