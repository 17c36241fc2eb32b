//! A body that JavaScript writes in chunks.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tokio::sync::mpsc;

use crate::body::BoxError;

/// Set before the channel closes. Without it, the function was terminated.
type BodyEnding = Arc<OnceLock<Result<(), String>>>;

/// The function's side.
pub(super) struct BodyWriter {
    /// Absent while a chunk is being written.
    pub(super) chunks: Option<mpsc::Sender<Bytes>>,
    ending: BodyEnding,
}

impl BodyWriter {
    pub(super) fn close(self, ending: Result<(), String>) {
        self.ending.get_or_init(|| ending);
    }
}

/// The receiver's side. It ends with an error unless the function has completed it.
pub(super) struct StreamedBody {
    chunks: mpsc::Receiver<Bytes>,
    ending: BodyEnding,
}

impl StreamedBody {
    pub(super) fn open() -> (BodyWriter, Self) {
        let (sender, chunks) = mpsc::channel(1);
        let ending = BodyEnding::default();
        (BodyWriter { chunks: Some(sender), ending: ending.clone() }, Self { chunks, ending })
    }
}

impl Body for StreamedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Poll::Ready(match (ready!(self.chunks.poll_recv(context)), self.ending.get()) {
            (Some(chunk), _) => Some(Ok(Frame::data(chunk))),
            (None, Some(Ok(()))) => None,
            (None, Some(Err(why))) => Some(Err(why.as_str().into())),
            (None, None) => Some(Err("the function ended before its body was complete".into())),
        })
    }
}
