//! The engine that compiles and runs components. A compiled component can only be loaded by an
//! engine of the same version and settings.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use wasmtime::component::Linker;
use wasmtime::{Config, Enabled, Engine, PoolingAllocationConfig, Result};

use crate::host::GuestHost;
use crate::{builtins, component, script};

/// Stack of a guest, without the frames of host functions that it calls.
pub(crate) const STACK_BYTES_MAX: usize = 1 << 20;
const HOST_STACK_BYTES: usize = 1 << 20;

/// How often a running guest yields and its processor time is checked.
const TICK: Duration = Duration::from_millis(10);

/// Calls that the pool has room for. Each slot keeps memory after its call, so further calls run
/// outside of the pool.
const POOLED_CALLS_MAX: u32 = 64;
/// Instances, memories and tables of one component in the pool.
const POOLED_PER_COMPONENT_MAX: u32 = 10;
const POOLED_MAX: u32 = POOLED_CALLS_MAX * POOLED_PER_COMPONENT_MAX;
/// Bytes of each memory and table that are cleared between calls instead of given back.
const POOLED_BYTES_KEPT: usize = 64 << 10;
/// The same for a memory if the kernel reports which pages were written (`PAGEMAP_SCAN`, Linux
/// 6.7). Only those are restored, and the next call takes no page faults for them. A query with
/// supabase-js writes less than 2 MiB.
const POOLED_WRITTEN_BYTES_KEPT: usize = 4 << 20;
/// Idle memories that keep their pages for the function that used them last. Beyond this number,
/// other functions take them over.
const POOLED_IDLE_MEMORIES_MAX: u32 = 32;

/// What every processor with SSE 4.2 has, which the program needs anyway.
const X86_FEATURES: [&str; 5] = ["has_sse3", "has_ssse3", "has_sse41", "has_sse42", "has_popcnt"];

fn config() -> Config {
    let mut config = Config::new();
    config.epoch_interruption(true);
    config.max_wasm_stack(STACK_BYTES_MAX);
    config.async_stack_size(STACK_BYTES_MAX + HOST_STACK_BYTES);
    config
}

/// An engine of functions. What it compiles uses all that this machine's processor can do.
pub(crate) fn engine() -> Result<Engine> {
    Engine::new(&config())
}

/// An engine that keeps addresses and stacks for the next calls: to map and unmap them takes as
/// long as a small function does. It runs what [`engine`] compiles, but refuses large components,
/// and fails on machines without terabytes of addresses. A table that begins small grows to 20,000
/// entries at most.
fn pooled_engine() -> Result<Engine> {
    let memory_bytes_kept = if PoolingAllocationConfig::is_pagemap_scan_available() {
        POOLED_WRITTEN_BYTES_KEPT
    } else {
        POOLED_BYTES_KEPT
    };
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(POOLED_MAX)
        .total_memories(POOLED_MAX)
        .total_tables(POOLED_MAX)
        // An instance has one. Kernels that never overcommit count them as memory in use.
        .total_stacks(POOLED_CALLS_MAX)
        .max_core_instances_per_component(POOLED_PER_COMPONENT_MAX)
        .max_memories_per_component(POOLED_PER_COMPONENT_MAX)
        .max_tables_per_component(POOLED_PER_COMPONENT_MAX)
        .max_unused_warm_slots(POOLED_IDLE_MEMORIES_MAX)
        .pagemap_scan(Enabled::Auto)
        .linear_memory_keep_resident(memory_bytes_kept)
        .table_keep_resident(POOLED_BYTES_KEPT);
    let mut config = config();
    config.allocation_strategy(pool);
    Engine::new(&config)
}

/// One value for each of the two engines. What one engine has loaded cannot run in the other.
#[derive(Clone)]
pub(crate) struct EnginePair<T> {
    /// Absent if the machine has no room for a pool, or a component does not fit into it.
    pub(crate) pooled: Option<T>,
    pub(crate) unpooled: T,
}

impl<T> EnginePair<T> {
    pub(crate) fn try_map<U, E>(
        &self,
        mut map: impl FnMut(&T) -> Result<U, E>,
    ) -> Result<EnginePair<U>, E> {
        let pooled = self.pooled.as_ref().map(&mut map).transpose()?;
        Ok(EnginePair { pooled, unpooled: map(&self.unpooled)? })
    }
}

/// The engines of a node.
pub(crate) struct GuestEngines {
    pub(crate) engines: EnginePair<Engine>,
    pub(crate) ticker: EpochTicker,
    pool_slots: Semaphore,
}

impl GuestEngines {
    pub(crate) fn start() -> Result<Self> {
        let pooled = pooled_engine().inspect_err(|error| {
            tracing::info!(%error, "cannot reserve memory for the instance pool; function invocations will \
                start more slowly");
        });
        let engines = EnginePair { pooled: pooled.ok(), unpooled: engine()? };
        let ticker = EpochTicker::start(engines.clone())?;
        Ok(Self { engines, ticker, pool_slots: Semaphore::new(POOLED_CALLS_MAX as usize) })
    }

    /// Chooses the pooled engine if it has a free slot. The slot must outlive the instance.
    pub(crate) fn choose<'a, T>(
        &'a self,
        pair: &'a EnginePair<T>,
    ) -> (&'a T, Option<SemaphorePermit<'a>>) {
        if let Some(pooled) = &pair.pooled
            && let Ok(slot) = self.pool_slots.try_acquire()
        {
            return (pooled, Some(slot));
        }
        (&pair.unpooled, None)
    }
}

/// An engine whose code every machine of this architecture runs.
#[allow(unsafe_code, reason = "a wrong feature makes code that ends the process")]
pub(crate) fn portable_engine() -> Result<Engine> {
    let mut config = config();
    // With a target named, nothing is taken from this machine's processor.
    config.target(&format!("{}-unknown-linux-gnu", std::env::consts::ARCH))?;
    if cfg!(target_arch = "x86_64") {
        for feature in X86_FEATURES {
            // SAFETY: an engine compares the features of a component with its processor before it
            // runs anything of it.
            unsafe { config.cranelift_flag_enable(feature) };
        }
    }
    Engine::new(&config)
}

/// The imports of components: all of WASI 0.2, where calls to files and sockets fail.
pub(crate) fn linker(engine: &Engine) -> Result<Linker<GuestHost>> {
    let mut linker = Linker::new(engine);
    wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
    component::add_answer_interface(&mut linker)?;
    Ok(linker)
}

/// The imports of the JavaScript engine, which adds the interfaces of `aerodb:functions`.
pub(crate) fn script_linker(engine: &Engine) -> Result<Linker<GuestHost>> {
    let mut linker = linker(engine)?;
    script::add_to_linker(&mut linker)?;
    builtins::add_to_linker(&mut linker)?;
    Ok(linker)
}

/// A hash of the compiler's version and settings.
pub(crate) fn compatibility(engine: &Engine) -> String {
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Increments the engines' epochs while a guest runs. It has a thread of its own, because guests
/// may occupy all threads that run timers.
pub(crate) struct EpochTicker(Arc<TickerState>);

struct TickerState {
    running: Mutex<RunningGuests>,
    changed: Condvar,
}

#[derive(Default)]
struct RunningGuests {
    guests: usize,
    has_ended: bool,
}

/// A guest that runs.
pub(crate) struct TickGuard(Arc<TickerState>);

impl TickerState {
    fn change(&self, change: impl FnOnce(&mut RunningGuests)) {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let was_idle = running.guests == 0;
        change(&mut running);
        drop(running);
        // The thread waits only while no guest runs, and a notification is a system call.
        if was_idle {
            self.changed.notify_all();
        }
    }

    /// Waits until a guest runs; false once there will be none any more.
    fn wait(&self) -> bool {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let idle = |running: &mut RunningGuests| running.guests == 0 && !running.has_ended;
        !self.changed.wait_while(running, idle).unwrap_or_else(PoisonError::into_inner).has_ended
    }
}

impl EpochTicker {
    fn start(engines: EnginePair<Engine>) -> std::io::Result<Self> {
        let ticking = Arc::new(TickerState { running: Mutex::default(), changed: Condvar::new() });
        let own = ticking.clone();
        thread::Builder::new().name("function-ticks".to_owned()).spawn(move || {
            while own.wait() {
                thread::sleep(TICK);
                engines.unpooled.increment_epoch();
                engines.pooled.iter().for_each(Engine::increment_epoch);
            }
        })?;
        Ok(Self(ticking))
    }

    /// Ticks until the result is dropped.
    pub(crate) fn tick(&self) -> TickGuard {
        self.0.change(|running| running.guests += 1);
        TickGuard(self.0.clone())
    }
}

impl Drop for EpochTicker {
    fn drop(&mut self) {
        self.0.change(|running| running.has_ended = true);
    }
}

impl Drop for TickGuard {
    fn drop(&mut self) {
        self.0.change(|running| running.guests -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::compile;

    #[test]
    fn small_components_fit_into_the_pool() {
        let (engine, pooled) = (engine().unwrap(), pooled_engine().unwrap());
        assert_eq!(compatibility(&engine), compatibility(&pooled), "it loads what was compiled");
        compile(&pooled, include_bytes!("../tests/guest.wasm")).unwrap();
    }

    #[test]
    fn pool_takes_little_where_reserved_memory_counts() {
        let writable_kilobytes = || {
            let status = std::fs::read_to_string("/proc/self/status").unwrap();
            let line = status.lines().find_map(|line| line.strip_prefix("VmData:")).unwrap();
            line.trim().trim_end_matches(" kB").parse::<u64>().unwrap()
        };
        let before = writable_kilobytes();
        let _pool = pooled_engine().unwrap();
        let taken = writable_kilobytes().saturating_sub(before);
        assert!(taken < 1_000_000, "{taken} kB");
    }
}
