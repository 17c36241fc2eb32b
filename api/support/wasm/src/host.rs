//! The surroundings of a guest: variables, output, outgoing requests and limits.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt;
use wasmtime::Result;
use wasmtime::component::ResourceTable;
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::p2::body::{HostOutgoingBody, StreamContext};
use wasmtime_wasi_http::{
    RequestOptions, WasiBody, WasiHttpCtx, WasiHttpCtxView, WasiHttpHooks, WasiHttpView,
};

use crate::body::BoxedBody;
use crate::call::{Limits, TaskSpawner};
use crate::drained::DrainedBody;
use crate::memory::{MemoryLimiter, MemoryPool};
use crate::output::{LineSink, OutputLines, StandardStream};
use crate::progress::ResponseProgress;

/// Sends the requests of a function.
pub trait RequestSender: Send + Sync {
    /// Sends one and waits for the head of its answer. The future is polled on the threads of
    /// functions.
    fn send(
        &self,
        request: Request<BoxedBody>,
    ) -> BoxFuture<'static, Result<Response<BoxedBody>, wasmtime_wasi_http::Error>>;
}

/// The state of one instance.
pub(crate) struct GuestHost {
    wasi: WasiCtx,
    http: WasiHttpCtx,
    table: ResourceTable,
    hooks: HttpHooks,
    pub(crate) memory: MemoryLimiter,
    /// The progress of its answer.
    pub(crate) progress: ResponseProgress,
}

impl GuestHost {
    pub(crate) fn new(
        env: &[(String, String)],
        printed: &LineSink,
        outgoing: Arc<dyn RequestSender>,
        spawner: TaskSpawner,
        progress: ResponseProgress,
        limits: &Limits,
        memory: &MemoryPool,
    ) -> Self {
        let mut wasi = WasiCtx::builder();
        let Limits { requests_max, memory_bytes_max, .. } = *limits;
        wasi.envs(env);
        wasi.stdout(OutputLines::new(StandardStream::Out, printed.clone()));
        wasi.stderr(OutputLines::new(StandardStream::Error, printed.clone()));
        Self {
            wasi: wasi.build(),
            http: WasiHttpCtx::new(),
            table: ResourceTable::new(),
            hooks: HttpHooks {
                outgoing,
                spawner,
                requests_left: requests_max,
                requests_max,
                printed: printed.clone(),
            },
            memory: MemoryLimiter::new(memory.clone(), memory_bytes_max),
            progress,
        }
    }
}

impl GuestHost {
    /// Ends bodies with an error that the guest has begun and not finished. Dropped with the guest,
    /// they would look complete.
    pub(crate) fn break_off_bodies(&mut self) {
        let entries = self.table.iter_mut().map(|(_, entry)| entry.into_entry_mut());
        for body in entries.filter_map(|entry| entry.downcast_mut::<HostOutgoingBody>()) {
            let (empty, _) = HostOutgoingBody::new(StreamContext::Response, None, 1, 1);
            std::mem::replace(body, empty).abort();
        }
    }
}

impl WasiView for GuestHost {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        WasiCtxView { ctx: &mut self.wasi, table: &mut self.table }
    }
}

impl WasiHttpView for GuestHost {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        WasiHttpCtxView { ctx: &mut self.http, table: &mut self.table, hooks: &mut self.hooks }
    }
}

struct HttpHooks {
    outgoing: Arc<dyn RequestSender>,
    spawner: TaskSpawner,
    requests_left: usize,
    requests_max: usize,
    printed: LineSink,
}

type SentResponse =
    (Response<WasiBody>, Box<dyn Future<Output = Result<(), wasmtime_wasi_http::Error>> + Send>);

impl WasiHttpHooks for HttpHooks {
    fn send_request(
        &mut self,
        request: Request<WasiBody>,
        options: Option<RequestOptions>,
        _: Box<dyn Future<Output = Result<(), wasmtime_wasi_http::Error>> + Send>,
    ) -> Box<dyn Future<Output = Result<SentResponse, wasmtime_wasi_http::Error>> + Send> {
        let Some(left) = self.requests_left.checked_sub(1) else {
            let why = format!(
                "a request was blocked: the invocation exceeded requests_max ({})",
                self.requests_max
            );
            // JavaScript only sees that a request has failed.
            (self.printed)(StandardStream::Error, why.clone());
            return Box::new(
                async move { Err(wasmtime_wasi_http::Error::InternalError(Some(why))) },
            );
        };
        self.requests_left = left;
        let spawner = self.spawner.clone();
        let request = request.map(|body| {
            DrainedBody::new(body, usize::MAX, spawner).map_err(Into::into).boxed_unsync()
        });
        let sending = self.outgoing.send(request);
        let patience = options.and_then(|options| options.first_byte_timeout);
        Box::new(async move {
            let answer = match patience {
                Some(time) => match tokio::time::timeout(time, sending).await {
                    Ok(answer) => answer?,
                    Err(_) => return Err(wasmtime_wasi_http::Error::ConnectionReadTimeout),
                },
                None => sending.await?,
            };
            let broken = |error: crate::body::BoxError| {
                wasmtime_wasi_http::Error::InternalError(Some(error.to_string()))
            };
            let done: Box<dyn Future<Output = _> + Send> = Box::new(async { Ok(()) });
            Ok((answer.map(|body| body.map_err(broken).boxed_unsync()), done))
        })
    }
}
