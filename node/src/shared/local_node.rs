//! What `aerodb start` shares with the node that it runs, and with the commands that find it.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::shared::dev_project::{CONFIG_FILES, PROJECT_MARKER};
use crate::shared::local_keys::LocalKeys;
use crate::shared::node_config::LogFormat;

/// The hidden subcommand that runs the node.
pub(crate) const LOCAL_NODE_COMMAND: &str = "local-node";
/// The variable with the node's [`LocalNodeSpec`]. Arguments would be visible to other users.
pub(crate) const SPEC_VARIABLE: &str = "AERODB_LOCAL_NODE";
/// Marks a data directory. Only a local node opens one that has it, and it opens no other.
pub(crate) const LOCAL_MARKER: &str = "local-development-only";
/// The project directory of the Supabase CLI.
pub(crate) const SUPABASE_DIRECTORY: &str = "supabase";
/// The default directory of a native project.
pub(crate) const NATIVE_DIRECTORY: &str = "aerodb";

/// The settings of a local node.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LocalNodeSpec {
    /// The name that the dashboard shows.
    #[serde(default)]
    pub(crate) project_name: String,
    pub(crate) data_dir: PathBuf,
    /// Set unless the node is temporary.
    pub(crate) migrations_dir: Option<PathBuf>,
    pub(crate) http_port: u16,
    pub(crate) peer_port: u16,
    /// The port for PostgreSQL connections, if the node accepts them.
    pub(crate) postgres_port: Option<u16>,
    /// The port at which the project's triggers expect the node.
    pub(crate) configured_port: u16,
    pub(crate) service_key: String,
    /// The well-known keys, if the node accepts them.
    pub(crate) keys: Option<LocalKeys>,
    pub(crate) origins: Vec<String>,
    pub(crate) private_networks: Vec<String>,
    /// Whether the node cannot open any connection.
    #[serde(default)]
    pub(crate) is_isolated: bool,
    pub(crate) log: Option<String>,
    pub(crate) log_format: Option<LogFormat>,
}

/// How to reach a running `aerodb start`.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunningProject {
    pub(crate) url: String,
    pub(crate) database_url: String,
    pub(crate) service_key: String,
    pub(crate) keys: LocalKeys,
}

/// The files that AeroDB keeps for a project, in a directory that Git ignores.
#[derive(Clone)]
pub(crate) struct StateDirectory(PathBuf);

impl StateDirectory {
    pub(crate) fn of(project: &Path) -> Self {
        Self(project.join(".temp/aerodb"))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// The directory that `aerodb start` locks while it runs.
    pub(crate) fn run_dir(&self) -> PathBuf {
        self.0.join("run")
    }

    /// The file with the [`RunningProject`].
    pub(crate) fn running_file(&self) -> PathBuf {
        self.run_dir().join("running.json")
    }

    pub(crate) fn is_running(&self) -> bool {
        let is_locked = |it: File| matches!(it.try_lock_shared(), Err(TryLockError::WouldBlock));
        File::open(self.run_dir()).is_ok_and(is_locked)
    }

    /// The lock decides, because the file outlives a process that was killed.
    pub(crate) fn read_running(&self) -> Option<RunningProject> {
        let text = fs::read(self.running_file()).ok().filter(|_| self.is_running())?;
        serde_json::from_slice(&text).ok()
    }
}

/// The project of either format in the working directory or in the nearest parent that has one.
pub(crate) fn find_project_directory() -> Option<PathBuf> {
    search_upward(find_project_in)
}

/// As [`find_project_directory`], but only a `supabase` directory.
pub(crate) fn find_supabase_directory() -> Option<PathBuf> {
    search_upward(find_supabase_in)
}

/// The `supabase` directory of `repository`, or else its native project.
pub(crate) fn find_project_in(repository: &Path) -> Option<PathBuf> {
    let native = repository.join(NATIVE_DIRECTORY);
    find_supabase_in(repository).or(native.join(PROJECT_MARKER).is_file().then_some(native))
}

fn find_supabase_in(repository: &Path) -> Option<PathBuf> {
    let directory = repository.join(SUPABASE_DIRECTORY);
    // Source trees often have a module of that name, such as `src/lib/supabase`.
    let mut entries = CONFIG_FILES.into_iter().chain(["migrations", "functions"]);
    entries.any(|name| directory.join(name).exists()).then_some(directory)
}

fn search_upward(find: fn(&Path) -> Option<PathBuf>) -> Option<PathBuf> {
    let current = std::env::current_dir().ok()?;
    let found = current.ancestors().find_map(find)?;
    Some(found.strip_prefix(&current).unwrap_or(&found).to_owned())
}
