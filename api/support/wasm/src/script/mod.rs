//! Runs JavaScript. The host is the event loop: it waits for I/O and timers, and calls an export of
//! the engine for each event (`javascript/world.wit`).

mod exchanges;
mod headers;
mod streamed_body;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use tokio::time::{Instant, sleep_until, timeout};
use wasmtime::component::{
    ComponentNamedList, Instance, InstancePre, Lift, Linker, Lower, WasmList,
};
use wasmtime::{Result, Store, StoreContextMut};

use crate::body::{BoxedBody, Responder};
use crate::call::CallFailure;
use crate::host::GuestHost;
use crate::private_pages::measure_private_bytes;
pub(crate) use exchanges::Exchanges;
use exchanges::{ExchangeEvent, ResponseStage};

pub(crate) const INVOCATION_INTERFACE: &str = "aerodb:functions/invocation";
/// How long an invocation waits before it releases the memory that it shares with its image, unless
/// the node is short of memory. Measuring that memory costs about as much as an event.
const SUSPENSION_DELAY: Duration = Duration::from_millis(100);
/// Longer timers cannot fire within any invocation.
const ALARM_DELAY_MAX: Duration = Duration::from_secs(86_400);

/// JavaScript source.
#[derive(Clone, Debug)]
pub struct ScriptSource {
    /// The source code.
    pub code: Arc<str>,
    /// The file name in stack traces.
    pub file_name: String,
}

/// What an instance does before it gets its request.
#[derive(Clone)]
pub(crate) enum ScriptStartup {
    /// Nothing, because its image has the source.
    FromImage,
    Compile(ScriptSource),
    /// It compiles the source, and responds with whether that can handle requests.
    Check(ScriptSource),
}

pub(crate) fn add_to_linker(linker: &mut Linker<GuestHost>) -> Result<()> {
    type Host<'a> = StoreContextMut<'a, GuestHost>;
    exchanges::add_to_linker(linker)?;
    let mut interface = linker.instance(INVOCATION_INTERFACE)?;
    interface.func_wrap("variable", |host: Host<'_>, (name,): (String,)| {
        Ok((host.data().variables.get(&name).cloned(),))
    })?;
    interface.func_wrap("variable-names", |host: Host<'_>, (): ()| {
        Ok((Vec::from_iter(host.data().variables.keys().cloned()),))
    })?;
    interface.func_wrap("elapsed-ms", |host: Host<'_>, (): ()| {
        Ok((host.data().began.elapsed().as_secs_f64() * 1e3,))
    })
}

/// An instance of the engine.
pub(crate) struct ScriptGuest<'a, T: 'static> {
    store: &'a mut Store<T>,
    instance: Instance,
}

impl<'a, T: Send> ScriptGuest<'a, T> {
    pub(crate) async fn start(engine: &InstancePre<T>, store: &'a mut Store<T>) -> Result<Self> {
        // The engine copies each argument within its memory, so the memory limit bounds them.
        // Wasmtime's own limit, 128 MiB, would also fail `read_memory`.
        store.set_hostcall_fuel(usize::MAX);
        let instance = engine.instantiate_async(&mut *store).await?;
        Ok(Self { store, instance })
    }

    /// Calls an export that has no result.
    pub(crate) async fn notify<P>(&mut self, name: &str, parameters: P) -> Result<()>
    where
        P: ComponentNamedList + Lower + Send + Sync,
    {
        self.call(name, parameters).await
    }

    async fn call<P, R>(&mut self, name: &str, parameters: P) -> Result<R>
    where
        P: ComponentNamedList + Lower + Send + Sync,
        R: ComponentNamedList + Lift + Send + Sync + 'static,
    {
        let function = self.instance.get_typed_func::<P, R>(&mut *self.store, name)?;
        function.call_async(&mut *self.store, parameters).await
    }

    /// The whole linear memory.
    pub(crate) async fn read_memory(&mut self) -> Result<&[u8]> {
        let (memory,): (WasmList<u8>,) = self.call("read-memory", ()).await?;
        Ok(memory.as_le_slice(&*self.store))
    }
}

/// What an instance waits for, as `settle` reports it.
struct GuestInterest {
    alarm: Option<Duration>,
    /// Whether work must continue after the response.
    is_held: bool,
    watches_client: bool,
}

enum ScriptEvent {
    Alarm,
    Exchange(ExchangeEvent),
}

pub(crate) async fn run_script(
    engine: &InstancePre<GuestHost>,
    startup: &ScriptStartup,
    store: &mut Store<GuestHost>,
    request: Request<BoxedBody>,
    responder: Responder,
) -> Result<Option<CallFailure>> {
    let (head, body) = request.into_parts();
    let has_body = !matches!(head.method, http::Method::GET | http::Method::HEAD);
    store.data_mut().exchanges.begin(has_body.then_some(body), responder);
    let mut guest = ScriptGuest::start(engine, store).await?;
    if let ScriptStartup::Compile(source) | ScriptStartup::Check(source) = startup {
        guest.notify("compile", (&*source.code, source.file_name.as_str(), false)).await?;
    }
    if let ScriptStartup::Check(_) = startup {
        guest.notify("check", ()).await?;
    }
    let headers = headers::encode_headers(&head.headers);
    guest.notify("start", (head.method.as_str(), head.uri.to_string(), headers, has_body)).await?;
    loop {
        let interest = guest.settle().await?;
        let exchanges = &guest.store.data().exchanges;
        let is_done = exchanges.stage.has_ended() && !interest.is_held;
        let has_events = interest.alarm.is_some()
            || exchanges.has_operations()
            || (interest.watches_client && exchanges.has_client());
        if is_done || !has_events {
            if interest.alarm.is_some() || interest.is_held {
                guest.notify("finish", ()).await?;
            }
            return Ok(judge_response(guest.store.data()));
        }
        let event = guest.wait(interest.alarm).await?;
        guest.deliver(event).await?;
    }
}

/// Why the response of an invocation that has nothing left to do is missing or incomplete.
fn judge_response(host: &GuestHost) -> Option<CallFailure> {
    match &host.exchanges.stage {
        ResponseStage::Pending(_) => Some(CallFailure::Stuck),
        ResponseStage::Streaming(_) => Some(CallFailure::BrokenOff(
            "the response stream is waiting for an event that cannot occur".to_owned(),
        )),
        ResponseStage::Failed(failure) => Some(failure.clone()),
        ResponseStage::Complete => None,
    }
}

impl ScriptGuest<'_, GuestHost> {
    async fn settle(&mut self) -> Result<GuestInterest> {
        let ((alarm_ms, is_held, watches_client),): ((Option<f64>, bool, bool),) =
            self.call("settle", ()).await?;
        let to_delay = |ms: f64| {
            Duration::try_from_secs_f64(ms / 1e3).unwrap_or_default().min(ALARM_DELAY_MAX)
        };
        Ok(GuestInterest { alarm: alarm_ms.map(to_delay), is_held, watches_client })
    }

    async fn wait(&mut self, alarm: Option<Duration>) -> Result<ScriptEvent> {
        let deadline = alarm.map(|delay| Instant::now() + delay);
        let host = self.store.data_mut();
        let delay = if host.memory.is_pool_short() { Duration::ZERO } else { SUSPENSION_DELAY };
        if let Ok(event) = timeout(delay, wait_for_event(&mut host.exchanges, deadline)).await {
            return Ok(event);
        }
        let private_bytes = measure_private_bytes(self.read_memory().await?);
        let host = self.store.data_mut();
        host.memory.suspend(private_bytes.unwrap_or(host.memory.bytes));
        let event = wait_for_event(&mut host.exchanges, deadline).await;
        host.memory.resume().await?;
        Ok(event)
    }

    async fn deliver(&mut self, event: ScriptEvent) -> Result<()> {
        let ScriptEvent::Exchange(event) = event else { return self.notify("on-alarm", ()).await };
        match event {
            ExchangeEvent::Response { id, status, reason, headers } => {
                self.notify("on-response", (id, status, reason, headers)).await
            }
            ExchangeEvent::Chunk { id, bytes, is_last } => {
                self.notify("on-chunk", (id, bytes, is_last)).await
            }
            ExchangeEvent::Failure { id, message } => {
                self.notify("on-failure", (id, message)).await
            }
            ExchangeEvent::Written { id, is_open } => {
                self.notify("on-written", (id, is_open)).await
            }
            ExchangeEvent::ClientLeft => self.notify("on-client-left", ()).await,
            ExchangeEvent::Cancelled => Ok(()),
        }
    }
}

async fn wait_for_event(exchanges: &mut Exchanges, deadline: Option<Instant>) -> ScriptEvent {
    let alarm = async {
        match deadline {
            // A sleep would last until the next millisecond.
            Some(deadline) if deadline <= Instant::now() => {}
            Some(deadline) => sleep_until(deadline).await,
            None => pending().await,
        }
    };
    tokio::select! {
        event = exchanges.next_event() => ScriptEvent::Exchange(event),
        () = alarm => ScriptEvent::Alarm,
    }
}
