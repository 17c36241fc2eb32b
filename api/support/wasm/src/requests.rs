//! The outgoing requests of one invocation, and their limits.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt;

use crate::body::BoxedBody;
use crate::call::Limit;
use crate::memory::MemoryAccount;

/// The memory that a request counts as until its response is read. This also bounds the sockets.
const REQUEST_BYTES: usize = 96 << 10;

/// Why an outgoing request has no response.
#[derive(Debug)]
pub struct SendFailure {
    /// What a component sees.
    pub code: wasmtime_wasi_http::Error,
    /// What JavaScript sees.
    pub message: String,
}

impl SendFailure {
    /// A failure for which `wasi:http` has no code.
    pub fn other(message: String) -> Self {
        Self { code: wasmtime_wasi_http::Error::InternalError(Some(message.clone())), message }
    }
}

/// The head of a response, once it has arrived.
pub type PendingResponse = BoxFuture<'static, Result<Response<BoxedBody>, SendFailure>>;

/// Sends the requests of a function.
pub trait RequestSender: Send + Sync {
    /// Sends one. The future is polled on the threads of functions.
    fn send(&self, request: Request<BoxedBody>) -> PendingResponse;
}

/// Counts the requests of an invocation.
pub(crate) struct OutgoingRequests {
    sender: Arc<dyn RequestSender>,
    account: Arc<MemoryAccount>,
    count: usize,
    count_max: usize,
    /// The limit for which a request was refused.
    pub(crate) exceeded: Option<Limit>,
}

impl OutgoingRequests {
    pub(crate) fn new(
        sender: Arc<dyn RequestSender>,
        account: Arc<MemoryAccount>,
        count_max: usize,
    ) -> Self {
        Self { sender, account, count: 0, count_max, exceeded: None }
    }

    pub(crate) fn send(&mut self, request: Request<BoxedBody>) -> PendingResponse {
        let admitted = if self.count < self.count_max {
            self.account.hold(REQUEST_BYTES)
        } else {
            Err(Limit::Requests(self.count_max))
        };
        let held = match admitted {
            Ok(held) => held,
            Err(limit) => {
                self.exceeded = Some(limit);
                return async move { Err(SendFailure::other(limit.to_string())) }.boxed();
            }
        };
        self.count += 1;
        let response = self.sender.send(request);
        async move {
            let keep_held = move |error| {
                let _ = &held;
                error
            };
            Ok(response.await?.map(|body| body.map_err(keep_held).boxed_unsync()))
        }
        .boxed()
    }
}
