//! The surroundings of a guest: variables, output, outgoing requests and limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use wasmtime::component::ResourceTable;
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::{WasiHttpCtx, WasiHttpCtxView, WasiHttpView};

use crate::builtins::{BuiltinHost, Codecs};
use crate::call::Limit;
use crate::component::HttpHooks;
use crate::memory::{MemoryAccount, MemoryLimiter};
use crate::output::{LineSink, OutputLines, StandardStream};
use crate::script::Exchanges;

/// The state of one instance.
pub(crate) struct GuestHost {
    wasi: WasiCtx,
    http: WasiHttpCtx,
    pub(crate) table: ResourceTable,
    pub(crate) hooks: HttpHooks,
    pub(crate) memory: MemoryLimiter,
    pub(crate) began: Instant,
    /// The remaining fields are for JavaScript only.
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) exchanges: Exchanges,
    pub(crate) codecs: Codecs,
}

/// How a guest reads its environment variables.
pub(crate) enum GuestVariables {
    Wasi(BTreeMap<String, String>),
    ByName(BTreeMap<String, String>),
}

impl GuestHost {
    pub(crate) fn new(
        variables: GuestVariables,
        printed: &LineSink,
        hooks: HttpHooks,
        memory: MemoryLimiter,
    ) -> Self {
        let mut wasi = WasiCtx::builder();
        wasi.stdout(OutputLines::new(StandardStream::Out, printed.clone()));
        wasi.stderr(OutputLines::new(StandardStream::Error, printed.clone()));
        let variables = match variables {
            GuestVariables::ByName(variables) => variables,
            GuestVariables::Wasi(variables) => {
                wasi.envs(&Vec::from_iter(variables));
                BTreeMap::new()
            }
        };
        Self {
            wasi: wasi.build(),
            http: WasiHttpCtx::new(),
            table: ResourceTable::new(),
            hooks,
            memory,
            began: Instant::now(),
            variables,
            exchanges: Exchanges::default(),
            codecs: Codecs::default(),
        }
    }

    /// The limit for which the guest got an error that it can handle.
    pub(crate) fn find_exceeded_limit(&self) -> Option<Limit> {
        self.memory.exceeded.or(self.hooks.requests.exceeded)
    }
}

impl BuiltinHost for GuestHost {
    fn account(&self) -> &Arc<MemoryAccount> {
        &self.memory.account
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
