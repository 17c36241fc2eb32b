//! `aerodb stop` and `aerodb db reset`. They reach `aerodb start` through files in the directory
//! that it locks, so they can never affect a cluster.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::ProjectLocationArgs;
use super::cache::{DATA_DIR, StateCache};
use crate::shared::data_folder::{self, DataFolderLock};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::local_node::{RunningProject, StateDirectory};
use crate::shared::os;
use crate::shared::output::CommandOutput;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PID_FILE: &str = "pid";
/// The extensions of a request's file, and of the file with its [`SessionOutcome`].
const REQUEST: &str = "request";
const OUTCOME: &str = "outcome";

/// Arguments of `aerodb stop`.
#[derive(Debug, Args)]
pub(crate) struct StopCommand {
    #[command(flatten)]
    location: ProjectLocationArgs,
    /// Also delete the local data
    #[arg(long)]
    no_backup: bool,
}

/// Arguments of `aerodb db reset`.
#[derive(Debug, Args)]
pub(crate) struct ResetCommand {
    #[command(flatten)]
    location: ProjectLocationArgs,
    /// Do not run the seed files
    #[arg(long)]
    no_seed: bool,
    /// Has no effect: only the local database can be reset
    #[arg(long, hide = true)]
    local: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ResetRequest {
    pub(super) skips_seed: bool,
}

/// The result of a reset or a start.
#[derive(Serialize, Deserialize)]
pub(super) struct SessionOutcome {
    pub(super) error: Option<String>,
}

/// The side of `aerodb start`. A project runs while this exists.
pub(super) struct SessionControl {
    state: StateDirectory,
    _lock: DataFolderLock,
}

impl SessionControl {
    pub(super) fn lock(state: &StateDirectory) -> anyhow::Result<Self> {
        if state.is_running() {
            return Err(UserError::failed("this project is already running")
                .remedy("see `aerodb status`, or stop it with `aerodb stop`")
                .into());
        }
        let lock = data_folder::lock(&state.run_dir())?;
        // A request to an earlier session must not delete today's data.
        for entry in fs::read_dir(state.run_dir())? {
            fs::remove_file(entry?.path())?;
        }
        write_atomically(&state.run_dir().join(PID_FILE), &std::process::id())?;
        Ok(Self { state: state.clone(), _lock: lock })
    }

    pub(super) fn publish(&self, running: &RunningProject) -> io::Result<()> {
        write_atomically(&self.state.running_file(), running)
    }

    /// Waits for a request, and returns its file with it.
    pub(super) async fn wait_for_reset(&self) -> (PathBuf, ResetRequest) {
        loop {
            let entries = fs::read_dir(self.state.run_dir()).into_iter().flatten().flatten();
            let mut requests = entries
                .map(|entry| entry.path())
                .filter(|path| path.extension().is_some_and(|it| it == REQUEST));
            if let Some(found) = requests.find_map(|path| Some((path.clone(), read_file(&path)?))) {
                return found;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn finish_reset(
        &self,
        request: &Path,
        result: &anyhow::Result<()>,
    ) -> io::Result<()> {
        write_outcome(request, result)?;
        fs::remove_file(request)
    }

    pub(super) fn finish_start(&self, result: &anyhow::Result<()>) -> io::Result<()> {
        write_outcome(&self.state.run_dir().join(std::process::id().to_string()), result)
    }
}

fn write_outcome(request: &Path, result: &anyhow::Result<()>) -> io::Result<()> {
    let error = result.as_ref().err().map(|error| format!("{error:#}"));
    write_atomically(&request.with_extension(OUTCOME), &SessionOutcome { error })
}

/// The outcome of the start of process `pid`, once it has applied the project.
pub(super) fn read_start_outcome(state: &StateDirectory, pid: u32) -> Option<SessionOutcome> {
    read_file(&state.run_dir().join(format!("{pid}.{OUTCOME}")))
}

/// Only the owner can read the file.
fn write_atomically(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path))?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.persist(path)?;
    Ok(())
}

fn read_file<T: serde::de::DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

pub(crate) async fn stop(command: StopCommand, output: CommandOutput) -> anyhow::Result<()> {
    let state = StateDirectory::of(&command.location.find()?);
    let (was_running, mut is_signaled) = (state.is_running(), false);
    while state.is_running() {
        if let Some(pid) = read_file(&state.run_dir().join(PID_FILE)).filter(|_| !is_signaled) {
            check_holder(&state, pid)?;
            os::terminate(pid);
            is_signaled = true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if command.no_backup {
        delete_data(&state).await?;
    }
    let stopped = if was_running { "stopped" } else { "the project was not running" };
    let data = if command.no_backup { "deleted" } else { "kept" };
    let result = json!({ "stopped": was_running, "data": data });
    Ok(output.result(&result, || format!("{stopped}; its data is {data}"))?)
}

/// In another container, or under another user, `pid` can be an unrelated process.
fn check_holder(state: &StateDirectory, pid: u32) -> anyhow::Result<()> {
    let locked = state.run_dir().canonicalize()?;
    let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    if files.any(|file| file.path().read_link().is_ok_and(|target| target == locked)) {
        return Ok(());
    }
    Err(UserError::failed("cannot stop the project")
        .why("it runs in another container or as another user")
        .remedy("run `aerodb stop` there")
        .into())
}

async fn delete_data(state: &StateDirectory) -> anyhow::Result<()> {
    let data_dir = state.path().join(DATA_DIR);
    if data_dir.exists() {
        let _control = SessionControl::lock(state)?;
        StateCache::lock(state).await?.discard(&data_dir)?;
    }
    Ok(())
}

pub(crate) async fn reset(command: ResetCommand, output: CommandOutput) -> anyhow::Result<()> {
    let state = StateDirectory::of(&command.location.find()?);
    if !state.is_running() {
        return Err(UserError::unavailable("the project is not running")
            .remedy("run `aerodb start`, or delete its data with `aerodb stop --no-backup`")
            .into());
    }
    let request = state.run_dir().join(random_key()).with_extension(REQUEST);
    write_atomically(&request, &ResetRequest { skips_seed: command.no_seed })?;
    while request.exists() && state.is_running() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let file = request.with_extension(OUTCOME);
    let outcome: SessionOutcome = read_file(&file)
        .ok_or_else(|| UserError::failed("`aerodb start` exited before it finished the reset"))?;
    fs::remove_file(file)?;
    if let Some(error) = outcome.error {
        return Err(UserError::failed(error).into());
    }
    Ok(output.result(&json!({ "reset": true }), || "reset the local database".to_owned())?)
}
