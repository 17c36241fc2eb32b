//! One call: an instance handles one request within its limits.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use http::header::CONTENT_LENGTH;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use tokio::sync::oneshot;
use wasmtime::{Error, Store, Trap, UpdateDeadline};
use wasmtime_wasi_http::p2::bindings::ProxyPre;
use wasmtime_wasi_http::p2::bindings::http::types::{ErrorCode, Scheme};
use wasmtime_wasi_http::{WasiBody, WasiHttpView};

use crate::body::{BoxedBody, ResponseBody, ResponseEnding};
use crate::cpu::CpuTime;
use crate::engine::{EpochTicker, STACK_BYTES_MAX};
use crate::exchange::Responder;
use crate::host::{CallServices, GuestHost, RequestSender};
use crate::image::ImageBuilder;
use crate::memory::{MemoryLimiter, MemoryPool};
use crate::output::LineSink;
use crate::progress::ResponseProgress;
use crate::request_body::{RequestBody, send_after_request};
use crate::reuse::{self, InstanceLease, InstanceSecret, InvokeExport};

/// Limits of one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Processor time.
    pub cpu_ms_max: u64,
    /// From the request to the end of all work.
    pub wall_ms_max: u64,
    /// All memories of the instance.
    pub memory_bytes_max: usize,
    /// The body of the answer.
    pub response_bytes_max: u64,
    /// Requests that the function sends.
    pub requests_max: usize,
}

/// The limit that a call came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// `cpu_ms_max`.
    CpuMs(u64),
    /// `wall_ms_max`.
    WallMs(u64),
    /// `memory_bytes_max`.
    MemoryBytes(usize),
    /// The memory of all guests: others have it.
    AllMemoryBytes(usize),
    /// The stack, which is the same for all functions.
    StackBytes(usize),
    /// `response_bytes_max`.
    ResponseBytes(u64),
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CpuMs(ms) => write!(f, "CPU time exceeded cpu_ms_max ({ms})"),
            Self::WallMs(ms) => write!(f, "run time exceeded wall_ms_max ({ms})"),
            Self::MemoryBytes(bytes) => {
                write!(f, "memory use exceeded memory_bytes_max ({bytes})")
            }
            Self::AllMemoryBytes(bytes) => write!(
                f,
                "the total memory use of functions on this node exceeded \
                 function_memory_bytes_max ({bytes})"
            ),
            Self::StackBytes(bytes) => {
                write!(f, "stack size exceeded stack_bytes_max ({bytes})")
            }
            Self::ResponseBytes(bytes) => {
                write!(f, "response size exceeded response_bytes_max ({bytes})")
            }
        }
    }
}

/// Carries a limit through the guest's frames.
#[derive(Debug)]
pub(crate) struct LimitExceeded(pub(crate) Limit);

impl fmt::Display for LimitExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for LimitExceeded {}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallFailure {
    /// It came to a limit.
    #[error("{0}")]
    Limit(Limit),
    /// It crashed.
    #[error("the function crashed: {0}")]
    Trap(String),
    /// It gave no answer.
    #[error("the function exited without a response")]
    NoAnswer,
    /// Its answer was incomplete.
    #[error("the response was interrupted: {0}")]
    BrokenOff(String),
    /// Its handler never returned a response.
    #[error("the handler never responded: it is waiting for an event that cannot occur")]
    Stuck,
    /// It answered with an error of `wasi:http` instead of a response.
    #[error("the function returned an error: {0}")]
    Refused(String),
}

/// The result of a finished call.
#[derive(Clone, Debug)]
pub struct CallReport {
    /// Why it failed, if it did.
    pub failure: Option<CallFailure>,
    /// The status of its answer, if it gave one.
    pub status: Option<u16>,
    /// The processor time that it took.
    pub cpu: Duration,
    /// The time that it took.
    pub wall: Duration,
    /// The memory that it had.
    pub memory_bytes: usize,
    /// The bytes of its answer that were sent until then.
    pub response_bytes: u64,
}

/// Starts a task on the threads of functions that works for the call and may outlive it.
pub type TaskSpawner = Arc<dyn Fn(BoxFuture<'static, ()>) + Send + Sync>;

/// A request to a function, and all that this instance may have.
pub struct FunctionCall {
    /// Its URI has a scheme and an authority.
    pub request: Request<BoxedBody>,
    /// The variables.
    pub env: Vec<(String, String)>,
    /// Its bounds.
    pub limits: Limits,
    /// Takes what it prints.
    pub printed: LineSink,
    /// Sends its requests.
    pub outgoing: Arc<dyn RequestSender>,
    /// Starts its tasks.
    pub spawner: TaskSpawner,
}

/// A function, ready to be called. Cheap to clone.
#[derive(Clone)]
pub struct LoadedFunction {
    pub(crate) component: ProxyPre<GuestHost>,
    pub(crate) ticker: Arc<EpochTicker>,
    pub(crate) memory: MemoryPool,
    /// It reports the progress of its answer.
    pub(crate) reports: bool,
    /// Present if this is the JavaScript engine without a function's source.
    pub(crate) images: Option<Arc<ImageBuilder>>,
}

impl fmt::Debug for LoadedFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Function")
    }
}

/// An instance of a function.
pub(crate) struct GuestInstance {
    pub(crate) store: Store<GuestHost>,
    ticker: Arc<EpochTicker>,
    /// Present once it has been instantiated for reuse.
    pub(crate) invoke: Option<InvokeExport>,
    /// Present once it has been kept for another call.
    pub(crate) secret: Option<InstanceSecret>,
    /// Whether its last call has finished and left no work behind.
    is_reusable: bool,
}

/// The way from a guest's response to its client.
struct ResponseChannel {
    ending: Arc<ResponseEnding>,
    bytes_max: u64,
    spawner: TaskSpawner,
    client: oneshot::Sender<Response<BoxedBody>>,
}

impl LoadedFunction {
    /// Answers a request through `answer`, and returns once all work for it is done. Nothing comes
    /// through `answer` if the call fails before it answers. Run this on [`Runtime::threads`].
    ///
    /// [`Runtime::threads`]: crate::Runtime::threads
    pub async fn run(
        &self,
        call: FunctionCall,
        answer: oneshot::Sender<Response<BoxedBody>>,
    ) -> CallReport {
        self.run_leased(None, call, answer).await
    }

    /// Like [`run`](Self::run). With a lease, which only the JavaScript engine supports, the call
    /// runs in the leased instance if there is one, and its instance may be kept for another call.
    pub async fn run_leased(
        &self,
        mut lease: Option<InstanceLease>,
        call: FunctionCall,
        answer: oneshot::Sender<Response<BoxedBody>>,
    ) -> CallReport {
        let FunctionCall { request, env, limits, printed, outgoing, spawner } = call;
        let (begun, cpu, progress) =
            (Instant::now(), CpuTime::default(), ResponseProgress::new(self.reports));
        let ending = Arc::new(ResponseEnding::new(progress.clone()));
        let channel = ResponseChannel {
            ending: ending.clone(),
            bytes_max: limits.response_bytes_max,
            spawner: spawner.clone(),
            client: answer,
        };
        let requests_max = limits.requests_max;
        let services = CallServices { env, printed, outgoing, spawner, requests_max, progress };
        let mut instance = match lease.as_mut().and_then(|lease| lease.instance.take()) {
            Some(mut idle) => {
                idle.is_reusable = false;
                idle.store.data_mut().begin_call(services);
                idle
            }
            None => self.create_instance(services, &limits),
        };
        limit_cpu_time(&mut instance.store, cpu.clone(), limits.cpu_ms_max);
        let ticking = instance.ticker.tick();
        let answering = cpu.of(self.answer(&mut instance, lease.is_some(), request, channel));
        let ended =
            tokio::time::timeout(Duration::from_millis(limits.wall_ms_max), answering).await;
        let failure = match ended {
            Ok(Ok(failure)) => {
                failure.or_else(|| ending.progress.fault().map(CallFailure::BrokenOff))
            }
            Ok(Err(error)) => Some(explain(&error)),
            Err(_) => Some(CallFailure::Limit(Limit::WallMs(limits.wall_ms_max))),
        };
        if !instance.is_reusable {
            instance.store.data_mut().break_off_bodies();
        }
        // An answer that broke off has ended, and its progress says why.
        if !matches!(failure, None | Some(CallFailure::BrokenOff(_))) {
            // Before the store goes, and with it the function's side of the answer.
            ending.cut();
        }
        instance.store.data_mut().end_call();
        let memory_bytes = instance.store.data().memory.bytes;
        let reusable = instance.is_reusable.then_some(instance);
        drop(ticking);
        let response_bytes = ending.sent();
        let failure = if response_bytes > limits.response_bytes_max {
            Some(CallFailure::Limit(Limit::ResponseBytes(limits.response_bytes_max)))
        } else {
            failure
        };
        if let (Some(lease), Some(instance), None) = (lease, reusable, &failure) {
            lease.release(instance, &limits);
        }
        let status = ending.status();
        CallReport {
            failure,
            status,
            cpu: cpu.total(),
            wall: begun.elapsed(),
            memory_bytes,
            response_bytes,
        }
    }

    fn create_instance(&self, services: CallServices, limits: &Limits) -> GuestInstance {
        let memory = MemoryLimiter::new(self.memory.clone(), limits.memory_bytes_max);
        let mut store = Store::new(self.component.engine(), GuestHost::new(services, memory));
        store.limiter_async(|host| &mut host.memory);
        let ticker = self.ticker.clone();
        GuestInstance { store, ticker, invoke: None, secret: None, is_reusable: false }
    }

    async fn answer(
        &self,
        instance: &mut GuestInstance,
        is_leased: bool,
        request: Request<BoxedBody>,
        channel: ResponseChannel,
    ) -> Result<Option<CallFailure>, Error> {
        let scheme = match request.uri().scheme_str() {
            Some("https") => Scheme::Https,
            _ => Scheme::Http,
        };
        let broken = |error: crate::body::BoxError| {
            wasmtime_wasi_http::Error::InternalError(Some(error.to_string()))
        };
        let (head, body) = request.into_parts();
        let (body, receipt) = RequestBody::new(body);
        let request = Request::from_parts(head, body.map_err(broken).boxed_unsync());
        // Tells what the function did: `None` while it has given no answer.
        let (said, mut done) = oneshot::channel();
        let ResponseChannel { ending, bytes_max, spawner, client } = channel;
        let respond = move |response: Result<Response<WasiBody>, ErrorCode>| {
            let failure = match response {
                // The engine generated this response itself, so it is not sent to the client.
                Ok(response) if ending.progress.is_missing() => {
                    drop(
                        response
                            .map(|body| ResponseBody::new(body, ending, bytes_max, true, spawner)),
                    );
                    Some(CallFailure::Stuck)
                }
                Ok(response) => {
                    ending.answered(response.status().as_u16());
                    let has_length = response.headers().contains_key(CONTENT_LENGTH);
                    // The call may end before the client has read a body that is already complete.
                    let is_too_long = response.body().size_hint().lower() > bytes_max;
                    let own = spawner.clone();
                    let response = response
                        .map(|body| ResponseBody::new(body, ending, bytes_max, has_length, own));
                    // The client may have left.
                    send_after_request(response, receipt, &spawner, |response| {
                        drop(client.send(response));
                    });
                    is_too_long.then_some(CallFailure::Limit(Limit::ResponseBytes(bytes_max)))
                }
                Err(error) => Some(CallFailure::Refused(format!("{error:?}"))),
            };
            let _ = said.send(failure);
        };
        if is_leased {
            let responder: Responder =
                Box::new(move |response: Response<WasiBody>| respond(Ok(response)));
            let is_idle = reuse::invoke(&self.component, instance, request, responder).await?;
            let host = instance.store.data_mut();
            instance.is_reusable = is_idle && !host.has_open_requests();
            if host.progress.is_missing() {
                return Ok(Some(CallFailure::Stuck));
            }
        } else {
            let store = &mut instance.store;
            let request = store.data_mut().http().new_incoming_request(scheme, request)?;
            let outparam = store.data_mut().http().new_response_outparam_from_callback(respond)?;
            let proxy = self.component.instantiate_async(&mut *store).await?;
            proxy.wasi_http_incoming_handler().call_handle(&mut *store, request, outparam).await?;
        }
        Ok(done.try_recv().unwrap_or(Some(CallFailure::NoAnswer)))
    }
}

/// Makes the guest yield at every epoch, and terminates it once `cpu` exceeds the limit.
pub(crate) fn limit_cpu_time<T: 'static>(store: &mut Store<T>, cpu: CpuTime, cpu_ms_max: u64) {
    store.set_epoch_deadline(1);
    store.epoch_deadline_callback(move |_| {
        if cpu.now() > Duration::from_millis(cpu_ms_max) {
            return Err(Error::new(LimitExceeded(Limit::CpuMs(cpu_ms_max))));
        }
        Ok(UpdateDeadline::Yield(1))
    });
}

fn explain(error: &Error) -> CallFailure {
    if let Some(LimitExceeded(limit)) = error.downcast_ref::<LimitExceeded>() {
        return CallFailure::Limit(*limit);
    }
    if let Some(Trap::StackOverflow) = error.downcast_ref::<Trap>() {
        return CallFailure::Limit(Limit::StackBytes(STACK_BYTES_MAX));
    }
    // The first line has the reason; the guest's frames are below it.
    let (text, cause) = (error.to_string(), error.root_cause().to_string());
    let text = if text.contains(&cause) { text } else { format!("{cause}\n{text}") };
    CallFailure::Trap(text.chars().take(2_000).collect())
}
