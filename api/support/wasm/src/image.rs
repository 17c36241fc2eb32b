//! Memory images of the JavaScript engine. An image is the engine's linear memory after it has
//! loaded a function's source, and each invocation maps it copy-on-write.
//!
//! The engine imports its memory as a core module (`javascript/split-memory.mjs`). An image is such
//! a module: it has data and no code, so all images share the engine's compiled code.
//!
//! While an image is built, every import except a stopped monotonic clock traps. An image therefore
//! cannot contain variables, random numbers, timestamps or handles of host resources.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;
use wasmtime::component::{Component, Instance, InstancePre, Linker, WasmList};
use wasmtime::{Engine, Error, Module, Result, Store, StoreContextMut, format_err};
use wasmtime_wasi_http::p2::bindings::ProxyPre;

use crate::call::{Limit, LimitExceeded, Limits, LoadedFunction, limit_cpu_time};
use crate::cpu::CpuTime;
use crate::engine::GuestEngine;
use crate::host::GuestHost;
use crate::memory::{MemoryLimiter, MemoryPool, PAGE_BYTES};

/// The size of an image, of which the engine itself takes 25 MiB.
const IMAGE_BYTES_MAX: usize = 96 << 20;
/// Limits of one attempt to build an image.
const BUILD_CPU_MS_MAX: u64 = 5_000;
const BUILD_WALL_MS_MAX: u64 = 30_000;

const IMAGE_IMPORT: &str = "image";
const MONOTONIC_CLOCK: &str = "wasi:clocks/monotonic-clock@";

/// How much of a function's startup an image contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageStage {
    /// The source is compiled to bytecode. Each invocation runs the top-level code.
    Compiled,
    /// The top-level code has also run.
    Evaluated,
}

/// Why a function has no image. It can still run from its source.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ImageError(String);

/// A JavaScript function whose invocations start from an image. Cheap to clone.
#[derive(Clone, Debug)]
pub struct FunctionImage {
    /// Runs the function, and needs no source.
    pub function: LoadedFunction,
    /// What the image contains.
    pub stage: ImageStage,
    /// The size of the image beyond that of the engine's own.
    added_bytes: usize,
}

impl FunctionImage {
    /// Whether the image leaves enough memory under these limits. It has bytecode for all code,
    /// whereas an invocation that starts from source compiles only the code that it runs.
    pub fn fits(&self, limits: &Limits) -> bool {
        self.added_bytes <= limits.memory_bytes_max / 2
    }
}

/// The JavaScript source that an image is built from.
#[derive(Clone, Debug)]
pub struct ImageSource {
    /// The source code.
    pub code: Arc<str>,
    /// The file name in stack traces.
    pub file_name: String,
}

/// Builds the images of one component.
pub(crate) struct ImageBuilder {
    /// The component with its original memory.
    base: LoadedFunction,
    base_bytes: usize,
    /// The imports of invocations, without the image.
    linker: Linker<GuestHost>,
    /// The component with its original memory and imports that trap.
    isolated: InstancePre<MemoryLimiter>,
}

impl ImageBuilder {
    /// Links a component that imports its memory to the image that it exports.
    pub(crate) async fn load(
        guests: &GuestEngine,
        component: &Component,
        memory: &MemoryPool,
    ) -> Result<LoadedFunction> {
        // Only an instance exposes its exports. Instantiating the component runs none of its code.
        let cpu = CpuTime::default();
        let mut store = isolated_store(&guests.engine, memory, &cpu);
        let empty = link_isolated(component, &empty_image(&guests.engine)?)?;
        let instance = cpu.of(empty.instantiate_async(&mut store)).await?;
        let image = instance
            .get_module(&mut store, "base-image")
            .ok_or_else(|| format_err!("the component does not export its base image"))?;
        let base = LoadedFunction {
            component: link_image(&guests.linker, component, &image)?,
            ticker: guests.ticker.clone(),
            memory: memory.clone(),
            reports: crate::progress::reports(&guests.engine, component),
            images: None,
        };
        let builder = Self {
            base: base.clone(),
            base_bytes: image_bytes(&image),
            linker: guests.linker.clone(),
            isolated: link_isolated(component, &image)?,
        };
        Ok(LoadedFunction { images: Some(Arc::new(builder)), ..base })
    }

    /// Builds the most advanced image that `source` allows. `scratch` is a path that only the
    /// caller uses.
    async fn build(&self, source: &ImageSource, scratch: &Path) -> Result<FunctionImage> {
        let (module, stage) = match self.capture(source, ImageStage::Evaluated).await {
            Ok(module) => (module, ImageStage::Evaluated),
            // This says nothing about the source, so a later attempt may do better.
            Err(error) if is_node_out_of_memory(&error) => return Err(error),
            Err(error) => {
                tracing::debug!(
                    file = source.file_name,
                    reason = %error.root_cause(),
                    "top-level code cannot run ahead of invocations"
                );
                (self.capture(source, ImageStage::Compiled).await?, ImageStage::Compiled)
            }
        };
        let (engine, scratch) = (self.isolated.engine().clone(), scratch.to_owned());
        let image = spawn_blocking(move || map_image(&engine, &module, &scratch)).await??;
        let component = link_image(&self.linker, self.isolated.component(), &image)?;
        Ok(FunctionImage {
            function: LoadedFunction { component, ..self.base.clone() },
            stage,
            added_bytes: image_bytes(&image).saturating_sub(self.base_bytes),
        })
    }

    /// Loads `source` into a new instance, and returns its memory as a module.
    async fn capture(&self, source: &ImageSource, stage: ImageStage) -> Result<Vec<u8>> {
        let cpu = CpuTime::default();
        let mut store = isolated_store(self.isolated.engine(), &self.base.memory, &cpu);
        let _ticking = self.base.ticker.tick();
        let capturing = cpu.of(async {
            let instance = self.isolated.instantiate_async(&mut store).await?;
            initialize_instance(&mut store, instance, source, stage).await?;
            read_memory(&mut store, instance).await
        });
        timeout(Duration::from_millis(BUILD_WALL_MS_MAX), capturing)
            .await
            .map_err(|_| Error::new(LimitExceeded(Limit::WallMs(BUILD_WALL_MS_MAX))))?
    }
}

/// Builds an image of `engine` that has loaded `source`.
pub(crate) async fn build_image(
    engine: &LoadedFunction,
    source: &ImageSource,
    scratch: &Path,
) -> Result<FunctionImage, ImageError> {
    let Some(builder) = &engine.images else {
        return Err(ImageError("the component does not support images".to_owned()));
    };
    builder.build(source, scratch).await.map_err(|error| ImageError(error.root_cause().to_string()))
}

async fn initialize_instance(
    store: &mut Store<MemoryLimiter>,
    instance: Instance,
    source: &ImageSource,
    stage: ImageStage,
) -> Result<()> {
    let initialize =
        instance.get_typed_func::<(String, String, bool), ()>(&mut *store, "initialize")?;
    let evaluates = stage == ImageStage::Evaluated;
    initialize
        .call_async(store, (source.code.to_string(), source.file_name.clone(), evaluates))
        .await
}

async fn read_memory(store: &mut Store<MemoryLimiter>, instance: Instance) -> Result<Vec<u8>> {
    let read = instance.get_typed_func::<(), (WasmList<u8>,)>(&mut *store, "read-memory")?;
    let (memory,) = read.call_async(&mut *store, ()).await?;
    Ok(encode_image(memory.as_le_slice(&*store)))
}

fn is_node_out_of_memory(error: &Error) -> bool {
    matches!(error.downcast_ref::<LimitExceeded>(), Some(LimitExceeded(Limit::AllMemoryBytes(_))))
}

fn isolated_store(engine: &Engine, memory: &MemoryPool, cpu: &CpuTime) -> Store<MemoryLimiter> {
    let mut store = Store::new(engine, MemoryLimiter::new(memory.clone(), IMAGE_BYTES_MAX));
    store.limiter_async(|limiter| limiter);
    limit_cpu_time(&mut store, cpu.clone(), BUILD_CPU_MS_MAX);
    store
}

/// Links `component` so that it can observe nothing outside of its memory.
fn link_isolated(component: &Component, image: &Module) -> Result<InstancePre<MemoryLimiter>> {
    let engine = component.engine();
    let mut linker = Linker::<MemoryLimiter>::new(engine);
    define_image(&mut linker, image)?;
    // The engine times its compiler and garbage collector. The clock of an invocation starts at
    // zero, so it never appears to run backward.
    let component_type = component.component_type();
    for (name, _) in component_type.imports(engine) {
        if name.starts_with(MONOTONIC_CLOCK) {
            linker
                .instance(name)?
                .func_wrap("now", |_: StoreContextMut<'_, MemoryLimiter>, (): ()| Ok((0_u64,)))?;
        }
    }
    linker.define_unknown_imports_as_traps(component)?;
    linker.instantiate_pre(component)
}

fn link_image(
    linker: &Linker<GuestHost>,
    component: &Component,
    image: &Module,
) -> Result<ProxyPre<GuestHost>> {
    let mut linker = linker.clone();
    define_image(&mut linker, image)?;
    ProxyPre::new(linker.instantiate_pre(component)?)
}

/// Satisfies a component's import of its memory.
pub(crate) fn define_image<T: 'static>(linker: &mut Linker<T>, image: &Module) -> Result<()> {
    linker.root().module(IMAGE_IMPORT, image)
}

/// An image of zero bytes, for checking a component's imports and exports.
pub(crate) fn empty_image(engine: &Engine) -> Result<Module> {
    Module::new(engine, encode_image(&[]))
}

fn image_bytes(image: &Module) -> usize {
    let pages = image.resources_required().max_initial_memory_size.unwrap_or(0);
    usize::try_from(pages).unwrap_or(usize::MAX).saturating_mul(PAGE_BYTES)
}

/// Compiles an image into an unlinked file and maps it. Unlike anonymous memory, the file's pages
/// can be evicted while the function is idle, and nothing remains after the process exits.
#[allow(unsafe_code, reason = "wasmtime cannot validate a compiled module")]
fn map_image(engine: &Engine, module: &[u8], scratch: &Path) -> Result<Module> {
    let compiled = engine.precompile_module(module)?;
    let mut file: File =
        OpenOptions::new().read(true).write(true).create(true).truncate(true).open(scratch)?;
    std::fs::remove_file(scratch)?;
    file.write_all(&compiled)?;
    // SAFETY: the file contains what this engine has just compiled. It has no name, and this is its
    // only descriptor, so it cannot change.
    unsafe { Module::deserialize_open_file(engine, file) }
}

/// Encodes a core module that exports a memory with these contents, which are whole pages.
fn encode_image(memory: &[u8]) -> Vec<u8> {
    const MEMORY_SECTION: u8 = 5;
    const EXPORT_SECTION: u8 = 7;
    const DATA_SECTION: u8 = 11;
    // One memory without a maximum size.
    let limits = [&[1_u8, 0][..], &encode_leb128(memory.len() / PAGE_BYTES)].concat();
    // One active segment at `i32.const 0`.
    let segment = [&[1_u8, 0, 0x41, 0, 0x0b][..], &encode_leb128(memory.len())].concat();
    let mut module = b"\0asm\x01\0\0\0".to_vec();
    push_section(&mut module, MEMORY_SECTION, &limits, &[]);
    push_section(&mut module, EXPORT_SECTION, b"\x01\x06memory\x02\0", &[]);
    push_section(&mut module, DATA_SECTION, &segment, memory);
    module
}

fn push_section(module: &mut Vec<u8>, id: u8, head: &[u8], tail: &[u8]) {
    module.push(id);
    module.extend_from_slice(&encode_leb128(head.len() + tail.len()));
    module.extend_from_slice(head);
    module.extend_from_slice(tail);
}

fn encode_leb128(mut value: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn instances_of_an_image_do_not_see_each_others_writes() {
        let dir = TempDir::new().unwrap();
        let mut contents = vec![7; 3 * PAGE_BYTES];
        contents[PAGE_BYTES] = 1;
        for guests in [GuestEngine::start().unwrap(), GuestEngine::start_pooled().unwrap()] {
            let scratch = dir.path().join("image");
            let image = map_image(&guests.engine, &encode_image(&contents), &scratch).unwrap();
            assert!(!scratch.exists());
            assert_eq!(image_bytes(&image), contents.len());
            // The pool gives each instance the memory slot of the previous one.
            for _ in 0..3 {
                let mut store = Store::new(&guests.engine, ());
                store.set_epoch_deadline(1);
                let instance = wasmtime::Instance::new(&mut store, &image, &[]).unwrap();
                let memory = instance.get_memory(&mut store, "memory").unwrap();
                assert!(memory.data(&store) == contents, "the image has changed");
                // More than the pool keeps resident.
                memory.grow(&mut store, 100).unwrap();
                let grown = &memory.data(&store)[contents.len()..];
                assert!(grown == vec![0; grown.len()], "grown memory is not zeroed");
                memory.data_mut(&mut store).fill(9);
            }
        }
    }
}
