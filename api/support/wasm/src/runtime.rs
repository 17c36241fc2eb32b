//! The threads that functions run on, and the functions that are loaded.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use tokio::runtime::{Builder, Handle, Runtime as Threads};
use tokio::sync::OnceCell;
use wasmtime::component::Component;

use crate::artifacts::{ArtifactCache, Compiler};
use crate::call::{GuestProgram, LoadedFunction};
use crate::callers::CallerShare;
use crate::compile::{InvalidComponent, link_component};
use crate::engine::{EnginePair, GuestEngines};
use crate::image::{FunctionImages, ImageError, ScriptEngine};
use crate::image_variables::ImageVariables;
use crate::memory::MemoryPool;
use crate::script::ScriptSource;

/// By how much the priority of functions is lower than that of everything else.
const NICE: i32 = 10;
/// After how many polls a thread looks for I/O and timers. A poll can be a whole time slice.
const EVENT_INTERVAL: u32 = 8;
/// Limit of loaded functions; above it all are unloaded, and loading one again takes milliseconds.
const LOADED_MAX: usize = 256;

/// How functions run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where compiled components are kept.
    pub dir: PathBuf,
    /// The compiler of components.
    pub compiler: Compiler,
    /// Threads that guests run on.
    pub threads: usize,
    /// Bytes of all guests' memories together. A guest that finds no room soon is ended.
    pub memory_bytes_max: usize,
}

/// Why a function cannot be called.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The component cannot be a function.
    #[error(transparent)]
    Invalid(#[from] InvalidComponent),
    /// The compiler failed by itself.
    #[error("{0}")]
    Compiler(String),
    /// A file failed.
    #[error("cannot cache compiled functions: {0}")]
    File(#[from] io::Error),
    /// The component could not be had.
    #[error("{0}")]
    Missing(String),
}

/// Loads functions and has the threads that they run on. Cheap to clone.
#[derive(Clone)]
pub struct FunctionRuntime(Arc<RuntimeState>);

struct RuntimeState {
    guests: Arc<GuestEngines>,
    memory: MemoryPool,
    artifacts: ArtifactCache,
    /// Images are built one at a time, because a build holds several copies of the image.
    image_turn: tokio::sync::Mutex<()>,
    /// By the ids of their components.
    loaded: Mutex<HashMap<String, Arc<OnceCell<LoadedFunction>>>>,
    script_engine: OnceCell<ScriptEngine>,
    /// Gone only when this is dropped.
    threads: Option<Threads>,
}

impl Drop for RuntimeState {
    fn drop(&mut self) {
        if let Some(threads) = self.threads.take() {
            // The thread that drops this must not block.
            threads.shutdown_background();
        }
    }
}

impl FunctionRuntime {
    /// Starts the threads.
    ///
    /// # Errors
    /// When the machine has none left, or cannot run what the compiler makes.
    pub fn start(options: Options) -> Result<Self, LoadError> {
        let failed = |error: wasmtime::Error| LoadError::Compiler(format!("{error:#}"));
        let guests = Arc::new(GuestEngines::start().map_err(failed)?);
        let threads = Builder::new_multi_thread()
            .worker_threads(options.threads.max(1))
            .thread_name("function")
            .event_interval(EVENT_INTERVAL)
            .on_thread_start(|| {
                // Of this thread only, on Linux.
                let _ = rustix::process::setpriority_process(None, NICE);
            })
            .enable_all()
            .build()?;
        Ok(Self(Arc::new(RuntimeState {
            memory: MemoryPool::new(options.memory_bytes_max),
            artifacts: ArtifactCache::new(options.dir, options.compiler, &guests.engines.unpooled),
            image_turn: tokio::sync::Mutex::default(),
            loaded: Mutex::default(),
            script_engine: OnceCell::new(),
            threads: Some(threads),
            guests,
        })))
    }

    /// The threads that functions run on.
    pub fn threads(&self) -> Handle {
        match &self.0.threads {
            Some(threads) => threads.handle().clone(),
            None => unreachable!("they go when this is dropped"),
        }
    }

    /// The share of a caller that has no invocation yet.
    pub fn create_share(&self) -> CallerShare {
        CallerShare::new(self.threads().metrics().num_workers())
    }

    /// The JavaScript engine, if it is loaded.
    pub fn loaded_engine(&self) -> Option<ScriptEngine> {
        self.0.script_engine.get().cloned()
    }

    /// The function whose component is called `id`, if it is loaded.
    pub fn loaded(&self, id: &str) -> Option<LoadedFunction> {
        self.lock().get(id)?.get().cloned()
    }

    /// Takes what [`precompile`](crate::precompile) has made of the component `id`, unless it was
    /// compiled here before. Then [`load`](Self::load) only compiles it if the code does not fit
    /// this version or machine. `compiled` must come with the program: it runs unchecked.
    ///
    /// # Errors
    /// When `compiled` fails, or a file.
    pub async fn install(
        &self,
        id: &str,
        compiled: impl Future<Output = Result<Bytes, LoadError>>,
    ) -> Result<(), LoadError> {
        match self.0.artifacts.find(id) {
            Some(_) => Ok(()),
            None => self.0.artifacts.install(id, &compiled.await?).await,
        }
    }

    /// The function whose component is called `id`. `component` is asked for only if it was never
    /// compiled here; then this takes up to half a minute. Concurrent callers wait for the same
    /// result.
    ///
    /// # Errors
    /// When the component is missing, or cannot be a function.
    pub async fn load(
        &self,
        id: &str,
        component: impl Future<Output = Result<Bytes, LoadError>>,
    ) -> Result<LoadedFunction, LoadError> {
        let cell = {
            let mut loaded = self.lock();
            if loaded.len() >= LOADED_MAX && !loaded.contains_key(id) {
                loaded.clear();
            }
            loaded.entry(id.to_owned()).or_default().clone()
        };
        let load = async {
            let components = self.compile_and_open(id, component).await?;
            Ok(LoadedFunction {
                programs: components
                    .try_map(|it| link_component(it).map(GuestProgram::Component))?,
                guests: self.0.guests.clone(),
                memory: self.0.memory.clone(),
            })
        };
        cell.get_or_try_init(|| load).await.cloned()
    }

    /// Like [`load`](Self::load), for the JavaScript engine.
    ///
    /// # Errors
    /// When the component is missing, or is not the engine.
    pub async fn load_engine(
        &self,
        id: &str,
        component: impl Future<Output = Result<Bytes, LoadError>>,
    ) -> Result<ScriptEngine, LoadError> {
        let load = async {
            let components = self.compile_and_open(id, component).await?;
            let engine = ScriptEngine::load(&self.0.guests, &components, &self.0.memory).await;
            engine.map_err(|error| LoadError::Compiler(format!("{error:#}")))
        };
        self.0.script_engine.get_or_try_init(|| load).await.cloned()
    }

    /// Builds the images of a JavaScript function. Run this on [`threads`](Self::threads).
    ///
    /// # Errors
    /// When compiling the source exceeds a limit, or an image cannot be written.
    pub async fn build_images(
        &self,
        engine: &ScriptEngine,
        source: &ScriptSource,
        variables: ImageVariables,
    ) -> Result<FunctionImages, ImageError> {
        let _turn = self.0.image_turn.lock().await;
        engine.build_images(source, variables, &self.0.artifacts.image_path()).await
    }

    async fn compile_and_open(
        &self,
        id: &str,
        component: impl Future<Output = Result<Bytes, LoadError>>,
    ) -> Result<EnginePair<Component>, LoadError> {
        if let Some(path) = self.0.artifacts.find(id) {
            match self.open(&path) {
                Ok(opened) => return Ok(opened),
                // Cut short when the machine lost power, say.
                Err(error) => {
                    tracing::warn!(%error, path = %path.display(), "compiled function is corrupt; recompiling it");
                    std::fs::remove_file(&path)?;
                }
            }
        }
        self.open(
            &self.0.artifacts.make(id, &component.await?, &self.0.guests.engines.unpooled).await?,
        )
    }

    /// Opens a compiled component, also for the pool if it fits.
    #[allow(unsafe_code, reason = "compiled code is code: nothing can check what it does")]
    fn open(&self, path: &Path) -> Result<EnginePair<Component>, LoadError> {
        // SAFETY: this process, one that it started, or the build of this program has compiled the
        // file, and it was renamed once it was whole. No other process writes into the folder of a
        // node's data. The engine refuses files of other versions and settings.
        let open = |engine| unsafe { Component::deserialize_file(engine, path) };
        let EnginePair { pooled, unpooled } = &self.0.guests.engines;
        Ok(EnginePair {
            pooled: pooled.as_ref().and_then(|engine| open(engine).ok()),
            unpooled: open(unpooled).map_err(|error| LoadError::Compiler(format!("{error:#}")))?,
        })
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<String, Arc<OnceCell<LoadedFunction>>>> {
        self.0.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
