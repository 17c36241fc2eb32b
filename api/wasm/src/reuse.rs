//! Instance reuse: one instance of the JavaScript engine handles consecutive calls of a function.
//!
//! Except for its [`InstanceSecret`], everything that the host provides to an instance belongs to
//! one call and is replaced for the next. An instance is kept only if its event loop is empty, so
//! that no work of a call can resume during another.

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use http::Request;
use wasmtime::component::{Linker, Resource, TypedFunc};
use wasmtime::{Result, StoreContextMut, format_err};
use wasmtime_wasi::I32Exit;
use wasmtime_wasi::p2::DynPollable;
use wasmtime_wasi::p2::bindings::io::poll::Host as PollHost;
use wasmtime_wasi_http::p2::bindings::ProxyPre;
use wasmtime_wasi_http::{DEFAULT_FORBIDDEN_HEADERS, WasiBody};

use crate::call::{GuestInstance, Limits};
use crate::exchange::{CallExchange, Responder};
use crate::host::GuestHost;
use crate::idle::{IdlePool, ReuseKey};
use crate::progress;

/// Calls and outgoing requests of an instance, in total. The engine leaks a few host resources for
/// each of them.
const EXCHANGES_MAX: usize = 1_000;

/// The version must be the one that `wasmtime-wasi` defines. Otherwise no instance is reused.
const POLL_INTERFACE: &str = "wasi:io/poll@0.2.12";

/// The `invoke` export of `javascript/world.wit`.
pub(crate) type InvokeExport = TypedFunc<(String, String, Vec<(String, String)>), (bool,)>;

/// Random bytes that stay with an instance, for deriving keys that its code can keep between calls.
pub type InstanceSecret = [u8; 32];

/// Lets one call run in an idle instance, if there was one, and leave its instance for the next.
pub struct InstanceLease {
    pool: Arc<IdlePool<GuestInstance>>,
    key: ReuseKey,
    secret: InstanceSecret,
    pub(crate) instance: Option<GuestInstance>,
}

impl InstanceLease {
    pub(crate) fn new(
        pool: Arc<IdlePool<GuestInstance>>,
        key: ReuseKey,
        new_secret: InstanceSecret,
    ) -> Self {
        let instance = pool.take(&key, Instant::now());
        let secret = instance.as_ref().and_then(|idle| idle.secret).unwrap_or(new_secret);
        Self { pool, key, secret, instance }
    }

    /// The secret of the instance that the call will run in.
    pub fn secret(&self) -> InstanceSecret {
        self.secret
    }

    /// Discards the idle instance, so that the call runs in a new one with `new_secret`.
    pub fn discard_instance(&mut self, new_secret: InstanceSecret) {
        self.instance = None;
        self.secret = new_secret;
    }

    /// Whether the call gets an instance that has already loaded the function's source.
    pub fn is_reused(&self) -> bool {
        self.instance.is_some()
    }

    /// Keeps the instance of a successful call, unless it is worn out or its memory is needed.
    pub(crate) fn release(self, mut instance: GuestInstance, limits: &Limits) {
        instance.secret = Some(self.secret);
        let host = instance.store.data();
        let bytes = host.memory.bytes;
        // Memory never shrinks, and the next call must not fail because of earlier ones.
        if bytes <= limits.memory_bytes_max / 2
            && host.exchanges < EXCHANGES_MAX
            && !host.memory.is_pool_exhausted()
        {
            self.pool.put(self.key, instance, bytes, Instant::now());
        }
    }
}

/// Handles a request, after instantiating `component` if the instance is new. Returns whether the
/// guest has finished normally with an empty event loop.
pub(crate) async fn invoke(
    component: &ProxyPre<GuestHost>,
    instance: &mut GuestInstance,
    request: Request<WasiBody>,
    responder: Responder,
) -> Result<bool> {
    let store = &mut instance.store;
    let export = match instance.invoke {
        Some(export) => export,
        None => {
            let created = component.instance_pre().instantiate_async(&mut *store).await?;
            let export: InvokeExport = created.get_typed_func(&mut *store, "invoke")?;
            instance.invoke = Some(export);
            export
        }
    };
    let (head, body) = request.into_parts();
    let mut headers = Vec::with_capacity(head.headers.len());
    for (name, value) in &head.headers {
        if !DEFAULT_FORBIDDEN_HEADERS.contains(name) {
            // JavaScript represents each byte of a header as one character.
            let value: String = value.as_bytes().iter().copied().map(char::from).collect();
            headers.push((name.as_str().to_owned(), value));
        }
    }
    let arguments = (head.method.as_str().to_owned(), head.uri.to_string(), headers);
    store.data_mut().set_exchange(CallExchange::new(body, responder));
    let returned = export.call_async(&mut *store, arguments).await;
    match returned {
        // The guest's last wait is for a timer of its own.
        Ok((is_intact,)) => Ok(is_intact && store.data().polled_tasks == 1),
        // The engine exits if it waits for a promise that nothing can resolve.
        Err(error) if error.downcast_ref::<I32Exit>().is_some() => Ok(false),
        Err(error) => Err(error),
    }
}

pub(crate) fn add_to_linker(linker: &mut Linker<GuestHost>) -> Result<()> {
    linker.instance(progress::INTERFACE)?.func_wrap("respond", respond)?;
    linker.allow_shadowing(true);
    linker.instance(POLL_INTERFACE)?.func_wrap_async("poll", poll_and_count)?;
    linker.allow_shadowing(false);
    Ok(())
}

fn respond(
    mut store: StoreContextMut<'_, GuestHost>,
    (status, headers, body): (u16, Vec<(String, String)>, Vec<u8>),
) -> Result<()> {
    let exchange = store.data_mut().exchange();
    let sent = exchange.and_then(|exchange| exchange.send_whole_response(status, &headers, body));
    sent.ok_or_else(|| format_err!("cannot send the response: its status or a header is invalid"))
}

type PollFuture<'a> = Box<dyn Future<Output = Result<(Vec<u32>,)>> + Send + 'a>;

/// Replaces `poll`. The engine passes it all tasks of its event loop, and reveals them in no other
/// way.
fn poll_and_count(
    mut store: StoreContextMut<'_, GuestHost>,
    (pollables,): (Vec<Resource<DynPollable>>,),
) -> PollFuture<'_> {
    Box::new(async move {
        let host = store.data_mut();
        let tasks = pollables.len();
        host.polled_tasks = tasks;
        let mut polling = pin!(PollHost::poll(&mut host.table, pollables));
        // An expired timer yields once, which puts the call behind all newly arrived ones. Calls
        // that have already responded would then pile up on their last timer, each holding an
        // instance. Polling twice skips the yield; a single task has no other that it could starve.
        let early = if tasks == 1 { polling.as_mut().now_or_never() } else { None };
        let ready = match early {
            Some(ready) => ready,
            None => polling.await,
        };
        ready.map(|ready| (ready,))
    })
}
