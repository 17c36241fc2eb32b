//! One call: a new instance answers one request and goes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use http::{Request, Response};
use tokio::sync::oneshot;
use wasmtime::component::InstancePre;
use wasmtime::{Engine, Error, Store, Trap, UpdateDeadline};
use wasmtime_wasi_http::p2::bindings::ProxyPre;

use crate::body::{BoxedBody, Responder, ResponseEnding, body};
use crate::callers::CallerShare;
use crate::component::{HttpHooks, break_off_bodies, run_component};
use crate::cpu::CpuTime;
use crate::engine::{EnginePair, GuestEngines, STACK_BYTES_MAX};
use crate::host::{GuestHost, GuestVariables};
use crate::memory::{ImageReservation, MemoryLimiter, MemoryPool, MemoryRefusal};
use crate::output::{LineSink, StandardStream};
use crate::request_body::RequestBody;
use crate::requests::{OutgoingRequests, RequestSender};
use crate::script::{ScriptStartup, run_script};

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
    /// `requests_max`.
    Requests(usize),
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
            Self::Requests(count) => {
                write!(f, "the number of requests exceeded requests_max ({count})")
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
    pub env: BTreeMap<String, String>,
    /// The share of the caller.
    pub caller: CallerShare,
    /// Its bounds.
    pub limits: Limits,
    /// Takes what it prints.
    pub printed: LineSink,
    /// Sends its requests.
    pub outgoing: Arc<dyn RequestSender>,
    /// Starts its tasks.
    pub spawner: TaskSpawner,
}

/// The code of a function.
#[derive(Clone)]
pub(crate) enum GuestProgram {
    Component(ProxyPre<GuestHost>),
    Script {
        engine: InstancePre<GuestHost>,
        startup: ScriptStartup,
        /// Released when the last invocation that maps the image has ended.
        _image_memory: Option<Arc<ImageReservation>>,
    },
}

impl GuestProgram {
    fn engine(&self) -> &Engine {
        match self {
            Self::Component(component) => component.engine(),
            Self::Script { engine, .. } => engine.engine(),
        }
    }
}

/// A function, ready to be called. Cheap to clone.
#[derive(Clone)]
pub struct LoadedFunction {
    pub(crate) programs: EnginePair<GuestProgram>,
    pub(crate) guests: Arc<GuestEngines>,
    pub(crate) memory: MemoryPool,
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
        let FunctionCall { request, env, caller, limits, printed, outgoing, spawner } = call;
        let begun = Instant::now();
        let (program, _pool_slot) = self.guests.choose(&self.programs);
        let is_component = matches!(program, GuestProgram::Component(_));
        let (variables, refusal) = if is_component {
            (GuestVariables::Wasi(env), MemoryRefusal::EndsCall)
        } else {
            (GuestVariables::ByName(env), MemoryRefusal::FailsAllocation)
        };
        let memory = MemoryLimiter::new(&self.memory, &caller, &limits, refusal);
        let requests = OutgoingRequests::new(outgoing, memory.account.clone(), limits.requests_max);
        let hooks = HttpHooks { requests, spawner: spawner.clone() };
        let host = GuestHost::new(variables, &printed, hooks, memory);
        let mut store = Store::new(program.engine(), host);
        store.limiter_async(|host| &mut host.memory);
        let cpu = CpuTime::default();
        limit_cpu_time(&mut store, cpu.clone(), limits.cpu_ms_max);

        let (head, content) = request.into_parts();
        let (content, receipt) = RequestBody::new(content);
        let request = Request::from_parts(head, body(content));
        let ending = Arc::new(ResponseEnding::default());
        let bytes_max = limits.response_bytes_max;
        let responder =
            Responder { client: answer, receipt, ending: ending.clone(), spawner, bytes_max };
        let ticking = self.guests.ticker.tick();
        let running = caller.take_turns(
            &cpu,
            cpu.of(async {
                match program {
                    GuestProgram::Component(component) => {
                        run_component(component, &mut store, request, responder).await
                    }
                    GuestProgram::Script { engine, startup, .. } => {
                        run_script(engine, startup, &mut store, request, responder).await
                    }
                }
            }),
        );
        let ended = tokio::time::timeout(Duration::from_millis(limits.wall_ms_max), running).await;
        let mut failure = match ended {
            Ok(Ok(failure)) => failure,
            Ok(Err(error)) => Some(explain(&error)),
            Err(_) => Some(CallFailure::Limit(Limit::WallMs(limits.wall_ms_max))),
        };
        match (&failure, store.data().find_exceeded_limit()) {
            (Some(CallFailure::Limit(_)), _) | (_, None) => {}
            (None, Some(limit)) => printed(StandardStream::Error, limit.to_string()),
            // The function has not recovered from the error.
            (Some(_), Some(limit)) => failure = Some(CallFailure::Limit(limit)),
        }
        if is_component {
            break_off_bodies(store.data_mut());
            if failure.is_some() {
                // Before the store goes, and with it the function's side of the answer.
                ending.cut();
            }
        }
        let memory_bytes = store.data().memory.bytes;
        drop((store, ticking));
        let response_bytes = ending.sent();
        if response_bytes > bytes_max {
            failure = Some(CallFailure::Limit(Limit::ResponseBytes(bytes_max)));
        }
        CallReport {
            failure,
            status: ending.status(),
            cpu: cpu.total(),
            wall: begun.elapsed(),
            memory_bytes,
            response_bytes,
        }
    }
}

/// Makes the guest yield at every epoch, and terminates it once `cpu` exceeds the limit.
pub(crate) fn limit_cpu_time<T: 'static>(store: &mut Store<T>, cpu: CpuTime, cpu_ms_max: u64) {
    store.set_epoch_deadline(1);
    store.epoch_deadline_callback(move |_| {
        if cpu.now() > Duration::from_millis(cpu_ms_max) {
            return Err(Error::new(LimitExceeded(Limit::CpuMs(cpu_ms_max))));
        }
        cpu.note_preemption();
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
