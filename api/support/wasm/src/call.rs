//! One call: a new instance answers one request and goes.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use http::header::CONTENT_LENGTH;
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::sync::oneshot;
use wasmtime::{Error, Store, Trap, UpdateDeadline};
use wasmtime_wasi_http::WasiHttpView;
use wasmtime_wasi_http::p2::bindings::ProxyPre;
use wasmtime_wasi_http::p2::bindings::http::types::Scheme;

use crate::body::{BoxedBody, ResponseBody, ResponseEnding};
use crate::cpu::CpuTime;
use crate::engine::{EpochTicker, STACK_BYTES_MAX};
use crate::host::{GuestHost, RequestSender};
use crate::image::ImageBuilder;
use crate::memory::MemoryPool;
use crate::output::LineSink;
use crate::progress::ResponseProgress;
use crate::request_body::{RequestBody, send_after_request};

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
        let FunctionCall { request, env, limits, printed, outgoing, spawner } = call;
        let (begun, cpu, progress) =
            (Instant::now(), CpuTime::default(), ResponseProgress::new(self.reports));
        let host = GuestHost::new(
            &env,
            &printed,
            outgoing,
            spawner.clone(),
            progress.clone(),
            &limits,
            &self.memory,
        );
        let ending = Arc::new(ResponseEnding::new(progress));
        let mut store = Store::new(self.component.engine(), host);
        store.limiter_async(|host| &mut host.memory);
        limit_cpu_time(&mut store, cpu.clone(), limits.cpu_ms_max);
        let ticking = self.ticker.tick();
        let bytes_max = limits.response_bytes_max;
        let answering =
            cpu.of(self.answer(&mut store, request, bytes_max, &ending, spawner, answer));
        let ended =
            tokio::time::timeout(Duration::from_millis(limits.wall_ms_max), answering).await;
        let failure = match ended {
            Ok(Ok(failure)) => {
                failure.or_else(|| ending.progress.fault().map(CallFailure::BrokenOff))
            }
            Ok(Err(error)) => Some(explain(&error)),
            Err(_) => Some(CallFailure::Limit(Limit::WallMs(limits.wall_ms_max))),
        };
        store.data_mut().break_off_bodies();
        // An answer that broke off has ended, and its progress says why.
        if !matches!(failure, None | Some(CallFailure::BrokenOff(_))) {
            // Before the store goes, and with it the function's side of the answer.
            ending.cut();
        }
        let memory_bytes = store.data().memory.bytes;
        drop((store, ticking));
        let response_bytes = ending.sent();
        let too_long = response_bytes > limits.response_bytes_max;
        let failure = match too_long {
            true => Some(CallFailure::Limit(Limit::ResponseBytes(limits.response_bytes_max))),
            false => failure,
        };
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

    async fn answer(
        &self,
        store: &mut Store<GuestHost>,
        request: Request<BoxedBody>,
        response_bytes_max: u64,
        ending: &Arc<ResponseEnding>,
        spawner: TaskSpawner,
        answer: oneshot::Sender<Response<BoxedBody>>,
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
        let request = store.data_mut().http().new_incoming_request(scheme, request)?;
        // Tells what the function did: `None` while it has given no answer.
        let (said, mut done) = oneshot::channel();
        let ending = ending.clone();
        let outparam =
            store.data_mut().http().new_response_outparam_from_callback(move |response| {
                let failure = match response {
                    // The engine generated this response itself, so it is not sent to the client.
                    Ok(response) if ending.progress.is_missing() => {
                        drop(response.map(|body| {
                            ResponseBody::new(body, ending, response_bytes_max, true, spawner)
                        }));
                        Some(CallFailure::Stuck)
                    }
                    Ok(response) => {
                        ending.answered(response.status().as_u16());
                        let has_length = response.headers().contains_key(CONTENT_LENGTH);
                        let (bytes_max, own) = (response_bytes_max, spawner.clone());
                        let response = response.map(|body| {
                            ResponseBody::new(body, ending, bytes_max, has_length, own)
                        });
                        // The client may have left.
                        send_after_request(response, receipt, &spawner, |response| {
                            drop(answer.send(response));
                        });
                        None
                    }
                    Err(error) => Some(CallFailure::Refused(format!("{error:?}"))),
                };
                let _ = said.send(failure);
            })?;
        let instance = self.component.instantiate_async(&mut *store).await?;
        instance.wasi_http_incoming_handler().call_handle(&mut *store, request, outparam).await?;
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
