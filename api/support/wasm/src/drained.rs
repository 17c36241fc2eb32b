//! A body of a component whose receiver may stop early. The rest is then read and discarded,
//! because components that were built from JavaScript trap when they cannot write.

use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use wasmtime_wasi_http::p2::body::HyperOutgoingBody;

use crate::call::TaskSpawner;

/// A body that a function writes.
pub(crate) struct DrainedBody {
    inner: HyperOutgoingBody,
    /// Parts that are discarded at most. Then the function cannot write on.
    parts_max: usize,
    is_over: bool,
    /// Starts the task that discards the rest.
    spawner: TaskSpawner,
}

impl DrainedBody {
    pub(crate) fn new(inner: HyperOutgoingBody, parts_max: usize, spawner: TaskSpawner) -> Self {
        Self { inner, parts_max, is_over: false, spawner }
    }
}

impl HttpBody for DrainedBody {
    type Data = Bytes;
    type Error = wasmtime_wasi_http::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        self.is_over = !matches!(frame, Some(Ok(_)));
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for DrainedBody {
    fn drop(&mut self) {
        if self.is_over {
            return;
        }
        let (mut rest, parts_max) = (mem::take(&mut self.inner), self.parts_max);
        // It ends with the function at the latest.
        (self.spawner)(Box::pin(async move {
            let mut parts = 0;
            while parts < parts_max && matches!(rest.frame().await, Some(Ok(_))) {
                parts += 1;
            }
        }));
    }
}
