//! The threads that functions run on, and the functions that are loaded.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use tokio::runtime::{Builder, Handle, Runtime as Threads};
use tokio::sync::OnceCell;
use wasmtime::component::Component;
use wasmtime_wasi_http::p2::bindings::ProxyPre;

use crate::artifacts::{ArtifactCache, Compiler};
use crate::call::LoadedFunction;
use crate::compile::InvalidComponent;
use crate::engine::GuestEngine;
use crate::image::{FunctionImage, ImageBuilder, ImageError, ImageSource, build_image};
use crate::memory::MemoryPool;
use crate::progress;

/// By how much the priority of functions is lower than that of everything else.
const NICE: i32 = 10;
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

#[derive(Clone, Copy, PartialEq, Eq)]
enum ComponentKind {
    Function,
    JavascriptEngine,
}

/// Loads functions and has the threads that they run on. Cheap to clone.
#[derive(Clone)]
pub struct FunctionRuntime(Arc<RuntimeState>);

struct RuntimeState {
    engine: GuestEngine,
    /// Runs the components that fit into its pool, where the machine has room for one.
    pooled: Option<GuestEngine>,
    memory: MemoryPool,
    artifacts: ArtifactCache,
    /// Images are built one at a time, because a build holds several copies of the image.
    image_turn: tokio::sync::Mutex<()>,
    /// By the ids of their components.
    loaded: Mutex<HashMap<String, Arc<OnceCell<LoadedFunction>>>>,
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
        let engine = GuestEngine::start().map_err(failed)?;
        let pooled = GuestEngine::start_pooled();
        if let Err(error) = &pooled {
            tracing::info!(%error, "cannot reserve memory for the instance pool; function invocations will \
                start more slowly");
        }
        let threads = Builder::new_multi_thread()
            .worker_threads(options.threads.max(1))
            .thread_name("function")
            .on_thread_start(|| {
                // Of this thread only, on Linux.
                let _ = rustix::process::setpriority_process(None, NICE);
            })
            .enable_all()
            .build()?;
        Ok(Self(Arc::new(RuntimeState {
            memory: MemoryPool::new(options.memory_bytes_max),
            artifacts: ArtifactCache::new(options.dir, options.compiler, &engine.engine),
            image_turn: tokio::sync::Mutex::default(),
            loaded: Mutex::default(),
            threads: Some(threads),
            pooled: pooled.ok(),
            engine,
        })))
    }

    /// The threads that functions run on.
    pub fn threads(&self) -> Handle {
        match &self.0.threads {
            Some(threads) => threads.handle().clone(),
            None => unreachable!("they go when this is dropped"),
        }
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
        self.load_component(id, component, ComponentKind::Function).await
    }

    /// Like [`load`](Self::load), for the JavaScript engine, which imports its memory.
    ///
    /// # Errors
    /// When the component is missing, or is not the engine.
    pub async fn load_engine(
        &self,
        id: &str,
        component: impl Future<Output = Result<Bytes, LoadError>>,
    ) -> Result<LoadedFunction, LoadError> {
        self.load_component(id, component, ComponentKind::JavascriptEngine).await
    }

    async fn load_component(
        &self,
        id: &str,
        component: impl Future<Output = Result<Bytes, LoadError>>,
        kind: ComponentKind,
    ) -> Result<LoadedFunction, LoadError> {
        let cell = {
            let mut loaded = self.lock();
            if loaded.len() >= LOADED_MAX && !loaded.contains_key(id) {
                loaded.clear();
            }
            loaded.entry(id.to_owned()).or_default().clone()
        };
        let make = async {
            if let Some(path) = self.0.artifacts.find(id) {
                match self.open(&path, kind).await {
                    Ok(function) => return Ok(function),
                    // Cut short when the machine lost power, say.
                    Err(error) => {
                        tracing::warn!(%error, path = %path.display(), "compiled function is corrupt; recompiling it");
                        std::fs::remove_file(&path)?;
                    }
                }
            }
            let path = self.0.artifacts.make(id, &component.await?, &self.0.engine.engine).await?;
            self.open(&path, kind).await
        };
        cell.get_or_try_init(|| make).await.cloned()
    }

    /// Builds the image of a JavaScript function. `engine` comes from
    /// [`load_engine`](Self::load_engine). Run this on [`threads`](Self::threads).
    ///
    /// # Errors
    /// When compiling the source exceeds a limit, or the image cannot be written.
    pub async fn build_image(
        &self,
        engine: &LoadedFunction,
        source: &ImageSource,
    ) -> Result<FunctionImage, ImageError> {
        let _turn = self.0.image_turn.lock().await;
        build_image(engine, source, &self.0.artifacts.image_path()).await
    }

    async fn open(&self, path: &Path, kind: ComponentKind) -> Result<LoadedFunction, LoadError> {
        if let Some(pooled) = &self.0.pooled
            && let Ok(function) = self.open_in(pooled, path, kind).await
        {
            return Ok(function);
        }
        self.open_in(&self.0.engine, path, kind).await
    }

    #[allow(unsafe_code, reason = "compiled code is code: nothing can check what it does")]
    async fn open_in(
        &self,
        guests: &GuestEngine,
        path: &Path,
        kind: ComponentKind,
    ) -> Result<LoadedFunction, LoadError> {
        let GuestEngine { engine, linker, ticker } = guests;
        let failed = |error: wasmtime::Error| LoadError::Compiler(format!("{error:#}"));
        // SAFETY: this process, one that it started, or the build of this program has compiled the
        // file, and it was renamed once it was whole. No other process writes into the folder of a
        // node's data. The engine refuses files of other versions and settings.
        let component = unsafe { Component::deserialize_file(engine, path) }.map_err(failed)?;
        if kind == ComponentKind::JavascriptEngine {
            return ImageBuilder::load(guests, &component, &self.0.memory).await.map_err(failed);
        }
        let reports = progress::reports(engine, &component);
        let component =
            linker.instantiate_pre(&component).and_then(ProxyPre::new).map_err(|error| {
                InvalidComponent(format!("the component has an unsupported import: {error:#}"))
            })?;
        let (ticker, memory) = (ticker.clone(), self.0.memory.clone());
        Ok(LoadedFunction { component, ticker, memory, reports, images: None })
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<String, Arc<OnceCell<LoadedFunction>>>> {
        self.0.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
