//! Bodies of requests as they arrive over a connection.
//!
//! An answer may be there before the body is: a key is missing, a body is too long. hyper closes a
//! connection whose body is not read. A client that is still sending then sees a broken pipe
//! instead of its answer. So what a handler leaves unread is read here and discarded, within
//! bounds, while the answer is on its way.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::StreamExt;
use http::{Request, header};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::address::RemoteAddress;
use crate::panics;

/// Bytes of one body that are discarded, at most.
const DISCARDED_BYTES_MAX: usize = 256 << 20;
/// How long that may take.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a client that sends nothing more is waited for.
const DISCARD_IDLE_MAX: Duration = Duration::from_secs(5);

/// `request` of a client at `peer`, with a body that is discarded where the handler does not read
/// it.
pub(crate) fn with_draining_body(
    mut request: Request<Incoming>,
    peer: Option<RemoteAddress>,
) -> Request<Body> {
    if let Some(peer) = peer {
        request.extensions_mut().insert(peer);
    }
    if request.body().is_end_stream() {
        return request.map(Body::new);
    }
    let is_sent = !request.headers().contains_key(header::EXPECT);
    request.map(|body| Body::new(DrainingBody { body: Some(body), is_sent }))
}

struct DrainingBody {
    /// Gone once it has ended.
    body: Option<Incoming>,
    /// The client sends it, or is about to. One that expects `100 Continue` waits until the handler
    /// reads.
    is_sent: bool,
}

impl HttpBody for DrainingBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        self.is_sent = true;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(context));
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), HttpBody::size_hint)
    }
}

impl Drop for DrainingBody {
    fn drop(&mut self) {
        let rest = self.body.take().filter(|body| self.is_sent && !body.is_end_stream());
        if let (Some(rest), Ok(_)) = (rest, Handle::try_current()) {
            panics::spawn(discard(rest));
        }
    }
}

async fn discard(body: Incoming) {
    let mut parts = Body::new(body).into_data_stream();
    let reading = async {
        let mut left = DISCARDED_BYTES_MAX;
        while let Ok(Some(Ok(part))) = timeout(DISCARD_IDLE_MAX, parts.next()).await {
            left = left.saturating_sub(part.len());
            if left == 0 {
                break;
            }
        }
    };
    let _ = timeout(DISCARD_TIME_MAX, reading).await;
}
