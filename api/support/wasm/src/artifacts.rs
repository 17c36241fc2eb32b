//! Compiled components on disk. A file is named after its component and the compiler, and only this
//! node writes into the folder: loading one runs what is in it.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use tokio::process::Command;
use tokio::sync::{Semaphore, SemaphorePermit};
use wasmtime::Engine;

use crate::compile::{InvalidComponent, compile};
use crate::engine::compatibility;
use crate::runtime::LoadError;

/// Files that are kept; beyond it the oldest go.
const FILES_MAX: usize = 64;
/// How long compiling may take. The largest take half a minute on an idle machine.
const TIME_MAX: Duration = Duration::from_secs(900);
const ENDING: &str = "cwasm";
const IMAGE_FILE: &str = "image.new";

/// The process that compiles components.
#[derive(Clone, Debug)]
pub enum Compiler {
    /// In this process: for tests with small components.
    Here,
    /// In a process of its own: this program with these arguments, and behind them two files. It
    /// calls [`compile_file`](crate::compile_file), and prints why it fails.
    Process(PathBuf, Vec<String>),
}

pub(crate) struct ArtifactCache {
    dir: PathBuf,
    compiler: Compiler,
    /// Of the engine that loads them.
    compatibility: String,
    /// Compiling takes hundreds of MiB: one at a time.
    turn: Semaphore,
}

impl ArtifactCache {
    pub(crate) fn new(dir: PathBuf, compiler: Compiler, engine: &Engine) -> Self {
        Self { dir, compiler, compatibility: compatibility(engine), turn: Semaphore::new(1) }
    }

    /// The file of the component `id`, if it was compiled before.
    pub(crate) fn find(&self, id: &str) -> Option<PathBuf> {
        Some(self.path(id)).filter(|path| path.exists())
    }

    /// The path at which the file of a memory image is created.
    pub(crate) fn image_path(&self) -> PathBuf {
        self.dir.join(IMAGE_FILE)
    }

    fn path(&self, id: &str) -> PathBuf {
        self.dir.join(format!("{id}-{}.{ENDING}", self.compatibility))
    }

    /// Keeps what was compiled elsewhere of the component `id`.
    pub(crate) async fn install(&self, id: &str, compiled: &[u8]) -> Result<(), LoadError> {
        let _turn = self.turn().await?;
        let path = self.path(id);
        if path.exists() {
            return Ok(());
        }
        self.prepare()?;
        let unfinished = path.with_extension("new");
        tokio::fs::write(&unfinished, compiled).await?;
        finish(&unfinished, &path)
    }

    async fn turn(&self) -> Result<SemaphorePermit<'_>, LoadError> {
        self.turn.acquire().await.map_err(|error| LoadError::Compiler(error.to_string()))
    }

    /// Compiles the component `id`.
    pub(crate) async fn make(
        &self,
        id: &str,
        component: &[u8],
        engine: &Engine,
    ) -> Result<PathBuf, LoadError> {
        let _turn = self.turn().await?;
        let path = self.path(id);
        if path.exists() {
            return Ok(path);
        }
        self.prepare()?;
        let unfinished = path.with_extension("new");
        match &self.compiler {
            Compiler::Here => std::fs::write(&unfinished, compile(engine, component)?)?,
            Compiler::Process(program, arguments) => {
                let source = path.with_extension("wasm");
                tokio::fs::write(&source, component).await?;
                let compiled = run(program, arguments, &source, &unfinished).await;
                tokio::fs::remove_file(&source).await?;
                compiled?;
            }
        }
        finish(&unfinished, &path)?;
        Ok(path)
    }

    /// Makes the folder, and room in it.
    fn prepare(&self) -> io::Result<()> {
        std::fs::create_dir_all(&self.dir)?;
        let mut files: Vec<(SystemTime, PathBuf)> = Vec::new();
        for entry in std::fs::read_dir(&self.dir)? {
            let entry = entry?;
            // The file of an image is unlinked as soon as it is created, possibly right now.
            if entry.file_name() != IMAGE_FILE {
                files.push((entry.metadata()?.modified()?, entry.path()));
            }
        }
        files.sort();
        let surplus = (files.len() + 1).saturating_sub(FILES_MAX);
        // A loaded component does not need its file any more.
        files.iter().take(surplus).try_for_each(|(_, path)| std::fs::remove_file(path))
    }
}

/// A file that was cut short would still run as code: it has its name only once it is whole.
fn finish(unfinished: &Path, path: &Path) -> Result<(), LoadError> {
    std::fs::File::open(unfinished)?.sync_all()?;
    Ok(std::fs::rename(unfinished, path)?)
}

async fn run(
    program: &Path,
    arguments: &[String],
    from: &Path,
    to: &Path,
) -> Result<(), LoadError> {
    let mut command = Command::new(program);
    // It needs nothing of this process's surroundings, which may hold keys.
    command.args(arguments).arg(from).arg(to).env_clear().stdin(Stdio::null()).kill_on_drop(true);
    let output = match tokio::time::timeout(TIME_MAX, command.output()).await {
        Ok(output) => output?,
        Err(_) => {
            return Err(InvalidComponent(format!(
                "compilation timed out after {} s",
                TIME_MAX.as_secs()
            ))
            .into());
        }
    };
    let said = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    match output.status.code() {
        Some(0) => Ok(()),
        Some(_) if !said.is_empty() => Err(InvalidComponent(said).into()),
        _ => {
            let errors: String =
                String::from_utf8_lossy(&output.stderr).trim().chars().take(2_000).collect();
            Err(LoadError::Compiler(format!(
                "the compiler exited with {}: {errors}",
                output.status
            )))
        }
    }
}
