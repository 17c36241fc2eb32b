//! The surroundings of a guest: variables, output, outgoing requests and limits.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt;
use wasmtime::Result;
use wasmtime::component::ResourceTable;
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::p2::body::{HostOutgoingBody, StreamContext};
use wasmtime_wasi_http::p2::types::HostFutureIncomingResponse;
use wasmtime_wasi_http::{
    RequestOptions, WasiBody, WasiHttpCtx, WasiHttpCtxView, WasiHttpHooks, WasiHttpView,
};

use crate::body::BoxedBody;
use crate::call::TaskSpawner;
use crate::drained::DrainedBody;
use crate::exchange::{CallExchange, EXCHANGE_HOST};
use crate::memory::MemoryLimiter;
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

/// What the host provides for one call.
pub(crate) struct CallServices {
    pub(crate) env: Vec<(String, String)>,
    pub(crate) printed: LineSink,
    pub(crate) outgoing: Arc<dyn RequestSender>,
    pub(crate) spawner: TaskSpawner,
    pub(crate) requests_max: usize,
    pub(crate) progress: ResponseProgress,
}

/// The state of one instance.
pub(crate) struct GuestHost {
    wasi: WasiCtx,
    /// Standard output and standard error. The guest keeps its handles to them between calls.
    output: [OutputLines; 2],
    http: WasiHttpCtx,
    pub(crate) table: ResourceTable,
    hooks: HttpHooks,
    pub(crate) memory: MemoryLimiter,
    /// The progress of its answer.
    pub(crate) progress: ResponseProgress,
    /// The number of tasks that the guest last waited for.
    pub(crate) polled_tasks: usize,
    /// The calls that have ended, plus their outgoing requests.
    pub(crate) exchanges: usize,
}

impl GuestHost {
    pub(crate) fn new(call: CallServices, memory: MemoryLimiter) -> Self {
        let output = [StandardStream::Out, StandardStream::Error]
            .map(|stream| OutputLines::new(stream, call.printed.clone()));
        Self {
            wasi: build_wasi(&call.env, &output),
            output,
            http: WasiHttpCtx::new(),
            table: ResourceTable::new(),
            hooks: HttpHooks::new(&call),
            memory,
            progress: call.progress,
            polled_tasks: 0,
            exchanges: 0,
        }
    }

    /// Gives an idle instance the services of its next call.
    pub(crate) fn begin_call(&mut self, call: CallServices) {
        for lines in &self.output {
            lines.redirect(Some(call.printed.clone()));
        }
        // The rest of the context stays, so that the monotonic clock does not restart.
        let mut wasi = build_wasi(&call.env, &self.output);
        std::mem::swap(self.wasi.cli(), wasi.cli());
        self.hooks = HttpHooks::new(&call);
        self.progress = call.progress;
        self.polled_tasks = 0;
    }

    /// Sets the request and the response of a call that does not use `wasi:http/incoming-handler`.
    pub(crate) fn set_exchange(&mut self, exchange: CallExchange) {
        if let Some(call) = &mut self.hooks.0 {
            call.exchange = Some(exchange);
        }
    }

    pub(crate) fn exchange(&mut self) -> Option<&mut CallExchange> {
        self.hooks.0.as_mut()?.exchange.as_mut()
    }

    /// Takes the call's services from an instance that may become idle.
    pub(crate) fn end_call(&mut self) {
        for lines in &self.output {
            lines.redirect(None);
        }
        if let Some(call) = self.hooks.0.take() {
            self.exchanges += 1 + call.requests_sent;
        }
    }

    /// Whether a request is still being sent or has no response yet, even if the guest no longer
    /// waits for it.
    pub(crate) fn has_open_requests(&mut self) -> bool {
        self.table.iter_mut().any(|entry| {
            let response = entry.downcast_ref::<HostFutureIncomingResponse>();
            matches!(response, Some(HostFutureIncomingResponse::Pending(_)))
                || entry.is::<HostOutgoingBody>()
        })
    }

    /// Ends bodies with an error that the guest has begun and not finished. Dropped with the guest,
    /// they would look complete.
    pub(crate) fn break_off_bodies(&mut self) {
        for body in
            self.table.iter_mut().filter_map(|entry| entry.downcast_mut::<HostOutgoingBody>())
        {
            let (empty, _) = HostOutgoingBody::new(StreamContext::Response, None, 1, 1);
            std::mem::replace(body, empty).abort();
        }
    }
}

fn build_wasi(env: &[(String, String)], [stdout, stderr]: &[OutputLines; 2]) -> WasiCtx {
    WasiCtx::builder().envs(env).stdout(stdout.clone()).stderr(stderr.clone()).build()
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

/// Empty between the calls of a reused instance.
struct HttpHooks(Option<CallHooks>);

struct CallHooks {
    outgoing: Arc<dyn RequestSender>,
    spawner: TaskSpawner,
    requests_sent: usize,
    requests_max: usize,
    printed: LineSink,
    /// Present if the instance may be reused.
    exchange: Option<CallExchange>,
}

impl HttpHooks {
    fn new(call: &CallServices) -> Self {
        Self(Some(CallHooks {
            outgoing: call.outgoing.clone(),
            spawner: call.spawner.clone(),
            requests_sent: 0,
            requests_max: call.requests_max,
            printed: call.printed.clone(),
            exchange: None,
        }))
    }
}

type PendingResponse = BoxFuture<'static, Result<Response<WasiBody>, wasmtime_wasi_http::Error>>;

impl CallHooks {
    fn send(&mut self, request: Request<WasiBody>, patience: Option<Duration>) -> PendingResponse {
        if let Some(exchange) = &mut self.exchange
            && request.uri().host() == Some(EXCHANGE_HOST)
        {
            let response = exchange.serve(request);
            return Box::pin(ready(response.ok_or(wasmtime_wasi_http::Error::HttpRequestDenied)));
        }
        if self.requests_sent >= self.requests_max {
            let why = format!(
                "a request was blocked: the invocation exceeded requests_max ({})",
                self.requests_max
            );
            // JavaScript only sees that a request has failed.
            (self.printed)(StandardStream::Error, why.clone());
            return Box::pin(ready(Err(wasmtime_wasi_http::Error::InternalError(Some(why)))));
        }
        self.requests_sent += 1;
        let spawner = self.spawner.clone();
        let request = request.map(|body| {
            DrainedBody::new(body, usize::MAX, spawner).map_err(Into::into).boxed_unsync()
        });
        let sending = self.outgoing.send(request);
        Box::pin(async move {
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
            Ok(answer.map(|body| body.map_err(broken).boxed_unsync()))
        })
    }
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
        let Some(call) = &mut self.0 else {
            return Box::new(async { Err(wasmtime_wasi_http::Error::HttpRequestDenied) });
        };
        let scope = call.exchange.as_mut().map(CallExchange::scope_body);
        let sending = call.send(request, options.and_then(|options| options.first_byte_timeout));
        Box::new(async move {
            let response = sending.await?.map(|body| match scope {
                Some(scope) => scope.wrap(body),
                None => body,
            });
            let done: Box<dyn Future<Output = _> + Send> = Box::new(async { Ok(()) });
            Ok((response, done))
        })
    }
}
