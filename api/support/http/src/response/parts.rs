//! A body of known length that is sent from several buffers, without joining them.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

/// The concatenation of `parts`. The response budget sees only one part at a time, so the handler
/// must reserve the total with [`crate::budget::MemoryBudgets::settle_response`].
pub fn concatenate(parts: Vec<Bytes>) -> Body {
    let unsent_bytes = parts.iter().map(Bytes::len).sum();
    Body::new(ConcatenatedBody { parts: parts.into_iter(), unsent_bytes })
}

struct ConcatenatedBody {
    parts: std::vec::IntoIter<Bytes>,
    unsent_bytes: usize,
}

impl HttpBody for ConcatenatedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let part = self.parts.find(|part| !part.is_empty());
        self.unsent_bytes -= part.as_ref().map_or(0, Bytes::len);
        Poll::Ready(part.map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent_bytes == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.unsent_bytes as u64)
    }
}
