//! Memory images of the JavaScript engine. An image is the engine's linear memory after it has
//! loaded a function's source, and each invocation maps it copy-on-write.
//!
//! The engine imports its memory as a core module (`javascript/split-memory.mjs`). An image is such
//! a module: it has data and no code, so all images share the engine's compiled code.
//!
//! While an image is built, only the imports for variables, a stopped clock and pure built-ins
//! work, and all others trap. An image therefore cannot contain random numbers, timestamps or
//! handles of host resources. One that contains the value of a variable is kept only in memory.

use std::convert::Infallible;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use wasmtime::component::{Component, InstancePre, Linker};
use wasmtime::{Engine, Error, Module, Result, Store, StoreContextMut, format_err};

use crate::builtins::{self, BuiltinHost};
use crate::call::{GuestProgram, Limit, LimitExceeded, Limits, LoadedFunction, limit_cpu_time};
use crate::callers::CallerShare;
use crate::cpu::CpuTime;
use crate::engine::{EnginePair, GuestEngines, script_linker};
use crate::host::GuestHost;
use crate::image_variables::{ImageVariables, VariableReads, VariableRecorder};
use crate::memory::{
    ImageReservation, MemoryAccount, MemoryLimiter, MemoryPool, MemoryRefusal, PAGE_BYTES,
};
use crate::script::{INVOCATION_INTERFACE, ScriptGuest, ScriptSource, ScriptStartup};

/// The limits of one attempt to build an image. The engine itself takes about 20 MiB.
const BUILD_LIMITS: Limits = Limits {
    cpu_ms_max: 5_000,
    wall_ms_max: 30_000,
    memory_bytes_max: 96 << 20,
    response_bytes_max: 0,
    requests_max: 0,
};

const IMAGE_IMPORT: &str = "image";
pub(crate) const BASE_IMAGE_EXPORT: &str = "base-image";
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

/// The images of one function.
#[derive(Clone, Debug)]
pub struct FunctionImages {
    /// Serves every invocation, because it depends on no variable.
    pub general: FunctionImage,
    /// The result of top-level code that reads variables.
    pub with_variables: VariableImage,
}

/// An image that depends on variables.
#[derive(Clone, Debug)]
pub enum VariableImage {
    /// Serves the invocations for which the reads are current.
    Built(Box<FunctionImage>, VariableReads),
    /// Other such images have taken all the memory that they may have.
    LacksMemory,
    /// The top-level code reads no variable, or cannot run ahead of invocations.
    Absent,
}

/// The state of an instance that builds an image.
struct ImageHost {
    memory: MemoryLimiter,
    variables: VariableRecorder,
}

impl BuiltinHost for ImageHost {
    fn account(&self) -> &Arc<MemoryAccount> {
        &self.memory.account
    }
}

/// Where the pages of an image are kept.
enum ImageBacking {
    /// An unlinked file at this path. Its pages can be evicted while the function is idle.
    Disk(PathBuf),
    Memory(ImageReservation),
}

/// The JavaScript engine. Cheap to clone.
#[derive(Clone)]
pub struct ScriptEngine(Arc<EngineParts>);

/// The component in one engine.
struct EngineComponent {
    component: Component,
    /// The imports of invocations, without the image.
    linker: Linker<GuestHost>,
    /// Its original memory.
    base_image: Module,
}

impl EngineComponent {
    async fn load(component: &Component, memory: &MemoryPool) -> Result<Self> {
        // Only an instance exposes its exports. Instantiating the component runs none of its code.
        let engine = component.engine();
        let cpu = CpuTime::default();
        let mut store = isolated_store(engine, memory, &cpu, ImageVariables::default());
        let empty = link_isolated(component, &Module::new(engine, encode_image(&[]))?)?;
        let instance = cpu.of(empty.instantiate_async(&mut store)).await?;
        let base_image = instance
            .get_module(&mut store, BASE_IMAGE_EXPORT)
            .ok_or_else(|| format_err!("the component does not export its base image"))?;
        Ok(Self { component: component.clone(), linker: script_linker(engine)?, base_image })
    }

    fn link(&self, image: &Module) -> Result<InstancePre<GuestHost>> {
        let mut linker = self.linker.clone();
        linker.root().module(IMAGE_IMPORT, image)?;
        linker.instantiate_pre(&self.component)
    }
}

struct EngineParts {
    components: EnginePair<EngineComponent>,
    /// The component with its original memory.
    base: EnginePair<InstancePre<GuestHost>>,
    /// The same with imports that trap.
    isolated: InstancePre<ImageHost>,
    guests: Arc<GuestEngines>,
    memory: MemoryPool,
}

impl ScriptEngine {
    /// Links a component that imports its memory to the image that it exports.
    pub(crate) async fn load(
        guests: &Arc<GuestEngines>,
        components: &EnginePair<Component>,
        memory: &MemoryPool,
    ) -> Result<Self> {
        let unpooled = EngineComponent::load(&components.unpooled, memory).await?;
        let pooled = match guests.choose(components) {
            (component, Some(_slot)) => Some(EngineComponent::load(component, memory).await?),
            (_, None) => None,
        };
        let isolated = link_isolated(&unpooled.component, &unpooled.base_image)?;
        let components = EnginePair { pooled, unpooled };
        let base = components.try_map(|it| it.link(&it.base_image))?;
        let guests = guests.clone();
        Ok(Self(Arc::new(EngineParts {
            components,
            base,
            isolated,
            guests,
            memory: memory.clone(),
        })))
    }

    /// A function whose invocations each compile `source`.
    pub fn with_source(&self, source: ScriptSource) -> LoadedFunction {
        self.create_function(&self.0.base, &ScriptStartup::Compile(source), None)
    }

    /// A function that responds with 400 and the reason if `source` cannot handle requests.
    pub fn checking(&self, source: ScriptSource) -> LoadedFunction {
        self.create_function(&self.0.base, &ScriptStartup::Check(source), None)
    }

    fn create_function(
        &self,
        engines: &EnginePair<InstancePre<GuestHost>>,
        startup: &ScriptStartup,
        image_memory: Option<ImageReservation>,
    ) -> LoadedFunction {
        let image_memory = image_memory.map(Arc::new);
        let Ok(programs) = engines.try_map(|engine| {
            Ok::<_, Infallible>(GuestProgram::Script {
                engine: engine.clone(),
                startup: startup.clone(),
                _image_memory: image_memory.clone(),
            })
        });
        LoadedFunction { programs, guests: self.0.guests.clone(), memory: self.0.memory.clone() }
    }

    /// Builds the most advanced images that `source` allows. `scratch` is a path that only the
    /// caller uses.
    pub(crate) async fn build_images(
        &self,
        source: &ScriptSource,
        variables: ImageVariables,
        scratch: &Path,
    ) -> Result<FunctionImages, ImageError> {
        let disk = || ImageBacking::Disk(scratch.to_owned());
        let building = async {
            let evaluated = self.capture(source, ImageStage::Evaluated, variables).await;
            let with_variables = match evaluated {
                Ok((module, reads)) if reads.is_empty() => {
                    let general = self.map(module, ImageStage::Evaluated, disk()).await?;
                    return Ok(FunctionImages { general, with_variables: VariableImage::Absent });
                }
                Ok((module, reads)) => {
                    // The absence of a variable is no secret.
                    let backing = if reads.has_content() {
                        self.0.memory.reserve_image(module.len()).map(ImageBacking::Memory)
                    } else {
                        Some(disk())
                    };
                    match backing {
                        Some(backing) => {
                            let image = self.map(module, ImageStage::Evaluated, backing).await?;
                            VariableImage::Built(Box::new(image), reads)
                        }
                        None => VariableImage::LacksMemory,
                    }
                }
                // This says nothing about the source, so a later attempt may do better.
                Err(error) if is_node_out_of_memory(&error) => return Err(error),
                Err(error) => {
                    tracing::debug!(
                        file = source.file_name,
                        reason = %error.root_cause(),
                        "top-level code cannot run ahead of invocations"
                    );
                    VariableImage::Absent
                }
            };
            let (module, _) =
                self.capture(source, ImageStage::Compiled, ImageVariables::default()).await?;
            let general = self.map(module, ImageStage::Compiled, disk()).await?;
            Ok(FunctionImages { general, with_variables })
        };
        building.await.map_err(|error: Error| ImageError(error.root_cause().to_string()))
    }

    /// Loads `source` into a new instance, and returns its memory as a module.
    async fn capture(
        &self,
        source: &ScriptSource,
        stage: ImageStage,
        variables: ImageVariables,
    ) -> Result<(Vec<u8>, VariableReads)> {
        let EngineParts { isolated, memory, guests, .. } = &*self.0;
        let cpu = CpuTime::default();
        let mut store = isolated_store(isolated.engine(), memory, &cpu, variables);
        let _ticking = guests.ticker.tick();
        let capturing = cpu.of(async {
            let mut guest = ScriptGuest::start(isolated, &mut store).await?;
            guest.notify("compile", (&*source.code, source.file_name.as_str(), true)).await?;
            if stage == ImageStage::Evaluated {
                guest.notify("evaluate", ()).await?;
            }
            guest.read_memory().await.map(encode_image)
        });
        let wall_ms_max = BUILD_LIMITS.wall_ms_max;
        let module = timeout(Duration::from_millis(wall_ms_max), capturing)
            .await
            .map_err(|_| LimitExceeded(Limit::WallMs(wall_ms_max)))??;
        Ok((module, store.into_data().variables.into_reads()))
    }

    async fn map(
        &self,
        module: Vec<u8>,
        stage: ImageStage,
        backing: ImageBacking,
    ) -> Result<FunctionImage> {
        let this = self.clone();
        let mapping = move || {
            let EngineParts { components, isolated, .. } = &*this.0;
            let file = write_image(isolated.engine(), &module, &backing)?;
            let mut added_bytes = 0;
            let linked = components.try_map(|it| {
                let image = map_image(it.component.engine(), &file)?;
                added_bytes = image_bytes(&image).saturating_sub(image_bytes(&it.base_image));
                it.link(&image)
            })?;
            let reservation = match backing {
                ImageBacking::Disk(_) => None,
                ImageBacking::Memory(reservation) => Some(reservation),
            };
            let function = this.create_function(&linked, &ScriptStartup::FromImage, reservation);
            Ok(FunctionImage { function, stage, added_bytes })
        };
        spawn_blocking(mapping).await?
    }
}

fn is_node_out_of_memory(error: &Error) -> bool {
    matches!(error.downcast_ref::<LimitExceeded>(), Some(LimitExceeded(Limit::AllMemoryBytes(_))))
}

fn isolated_store(
    engine: &Engine,
    memory: &MemoryPool,
    cpu: &CpuTime,
    variables: ImageVariables,
) -> Store<ImageHost> {
    let caller = CallerShare::new(1);
    let memory = MemoryLimiter::new(memory, &caller, &BUILD_LIMITS, MemoryRefusal::EndsCall);
    let host = ImageHost { memory, variables: VariableRecorder::new(variables) };
    let mut store = Store::new(engine, host);
    store.limiter_async(|host| &mut host.memory);
    limit_cpu_time(&mut store, cpu.clone(), BUILD_LIMITS.cpu_ms_max);
    store
}

/// Links `component` so that it can observe nothing outside of its memory, apart from variables.
fn link_isolated(component: &Component, image: &Module) -> Result<InstancePre<ImageHost>> {
    type Host<'a> = StoreContextMut<'a, ImageHost>;
    let engine = component.engine();
    let mut linker = Linker::<ImageHost>::new(engine);
    builtins::add_pure_to_linker(&mut linker)?;
    let mut interface = linker.instance(INVOCATION_INTERFACE)?;
    interface.func_wrap("variable", |mut host: Host<'_>, (name,): (String,)| {
        Ok((host.data_mut().variables.read(name)?,))
    })?;
    interface.func_wrap("variable-names", |mut host: Host<'_>, (): ()| {
        Ok((host.data_mut().variables.list_names(),))
    })?;
    // The clocks of an invocation start at zero, so they never appear to run backward.
    interface.func_wrap("elapsed-ms", |_, (): ()| Ok((0_f64,)))?;
    // The engine times its compiler and garbage collector.
    let component_type = component.component_type();
    for (name, _) in component_type.imports(engine) {
        if name.starts_with(MONOTONIC_CLOCK) {
            linker.instance(name)?.func_wrap("now", |_, (): ()| Ok((0_u64,)))?;
        }
    }
    linker.root().module(IMAGE_IMPORT, image)?;
    linker.define_unknown_imports_as_traps(component)?;
    linker.instantiate_pre(component)
}

fn image_bytes(image: &Module) -> usize {
    let pages = image.resources_required().max_initial_memory_size.unwrap_or(0);
    usize::try_from(pages).unwrap_or(usize::MAX).saturating_mul(PAGE_BYTES)
}

/// A compiled image in a file without a name, so that nothing remains after the process exits.
struct ImageFile(File);

fn write_image(engine: &Engine, module: &[u8], backing: &ImageBacking) -> Result<ImageFile> {
    let compiled = engine.precompile_module(module)?;
    let mut file = match backing {
        ImageBacking::Memory(_) => File::from(memfd_create("function-image", MemfdFlags::CLOEXEC)?),
        ImageBacking::Disk(path) => {
            let mut options = OpenOptions::new();
            let file = options.read(true).write(true).create(true).truncate(true).open(path)?;
            std::fs::remove_file(path)?;
            file
        }
    };
    file.write_all(&compiled)?;
    Ok(ImageFile(file))
}

#[allow(unsafe_code, reason = "wasmtime cannot validate a compiled module")]
fn map_image(engine: &Engine, ImageFile(file): &ImageFile) -> Result<Module> {
    // SAFETY: the file contains what this process has compiled. It has no name, and nothing writes
    // to it after `write_image`, so it cannot change.
    unsafe { Module::deserialize_open_file(engine, file.try_clone()?) }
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
    use crate::private_pages::measure_private_bytes;

    #[test]
    fn instances_of_an_image_do_not_see_each_others_writes() {
        let dir = TempDir::new().unwrap();
        let mut contents = vec![7; 3 * PAGE_BYTES];
        contents[PAGE_BYTES] = 1;
        let scratch = dir.path().join("image");
        let EnginePair { pooled, unpooled } = GuestEngines::start().unwrap().engines;
        let reservation = MemoryPool::new(1 << 20).reserve_image(1).unwrap();
        for (engine, backing) in [
            (&unpooled, ImageBacking::Disk(scratch.clone())),
            (pooled.as_ref().unwrap(), ImageBacking::Disk(scratch.clone())),
            (pooled.as_ref().unwrap(), ImageBacking::Memory(reservation)),
        ] {
            let file = write_image(&unpooled, &encode_image(&contents), &backing).unwrap();
            let image = map_image(engine, &file).unwrap();
            assert!(!scratch.exists());
            assert_eq!(image_bytes(&image), contents.len());
            // The pool gives each instance the memory slot of the previous one.
            for _ in 0..3 {
                let mut store = Store::new(engine, ());
                store.set_epoch_deadline(1);
                let instance = wasmtime::Instance::new(&mut store, &image, &[]).unwrap();
                let memory = instance.get_memory(&mut store, "memory").unwrap();
                assert!(memory.data(&store) == contents, "the image has changed");
                // More than the pool keeps resident.
                memory.grow(&mut store, 100).unwrap();
                let grown = &memory.data(&store)[contents.len()..];
                assert!(grown == vec![0; grown.len()], "grown memory is not zeroed");
                memory.data_mut(&mut store).fill(9);
                let written = memory.data(&store);
                assert_eq!(measure_private_bytes(written), Some(written.len()));
            }
        }
    }
}
