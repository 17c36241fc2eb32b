//! Data directories with a migrated and seeded project, by the checksum of everything that they
//! depend on, and the scratch directories that they are copied to.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use crate::shared::local_node::StateDirectory;
use crate::tools::commands::project::DirectorySnapshot;
use crate::tools::supabase_config::SupabaseConfig;

/// Seeds often use `now()`, so an old state differs from a new one.
const ENTRY_AGE_MAX: Duration = Duration::from_secs(60 * 60);
const ENTRIES_MAX: usize = 4;
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// In an entry: the checksums of the files that functions were bundled from. It is written last.
const SOURCES_FILE: &str = "sources.json";
/// The name of the data directory in an entry, a scratch directory and the state directory.
pub(super) const DATA_DIR: &str = "data";
/// The logs and the metric history of the node that built the state.
const UNCACHED: [&str; 2] = ["records", "metrics"];
/// Files that a node never modifies are linked instead of copied.
const IMMUTABLE_EXTENSIONS: [&str; 2] = ["sst", "cwasm"];

/// Exclusive access to a project's cache. Sessions that start together build a state only once.
pub(super) struct StateCache {
    entries: PathBuf,
    scratch: PathBuf,
    _lock: File,
}

/// Deleted when dropped, or by a later session if this process is killed.
pub(super) struct ScratchDirectory {
    directory: TempDir,
    _lock: File,
}

impl ScratchDirectory {
    pub(super) fn data_dir(&self) -> PathBuf {
        self.directory.path().join(DATA_DIR)
    }
}

impl StateCache {
    pub(super) async fn lock(state: &StateDirectory) -> io::Result<Self> {
        let (entries, scratch) = (state.path().join("cache"), state.path().join("scratch"));
        fs::create_dir_all(&entries)?;
        fs::create_dir_all(&scratch)?;
        let lock = File::open(&entries)?;
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(Self { entries, scratch, _lock: lock }),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_POLL_INTERVAL).await,
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }

    pub(super) fn create_scratch(&self) -> io::Result<ScratchDirectory> {
        for entry in fs::read_dir(&self.scratch)?.flatten() {
            if File::open(entry.path()).is_ok_and(|abandoned| abandoned.try_lock().is_ok()) {
                // The node of a killed session may still be exiting. The next session tries again.
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        let directory = TempDir::new_in(&self.scratch)?;
        let lock = File::open(directory.path())?;
        lock.lock()?;
        Ok(ScratchDirectory { directory, _lock: lock })
    }

    /// Deletes a data directory atomically, if it exists.
    pub(super) fn discard(&self, data_dir: &Path) -> io::Result<()> {
        if data_dir.exists() {
            let scratch = self.create_scratch()?;
            fs::rename(data_dir, scratch.data_dir())?;
        }
        Ok(())
    }

    /// Copies a current entry to `data_dir`. Returns whether there is one.
    pub(super) fn restore(&self, checksum: &str, data_dir: &Path) -> io::Result<bool> {
        let entry = self.entries.join(checksum);
        let sources = fs::read(entry.join(SOURCES_FILE)).unwrap_or_default();
        let sources = serde_json::from_slice::<BTreeMap<PathBuf, String>>(&sources);
        let is_current = read_age(&entry) < ENTRY_AGE_MAX
            && sources.is_ok_and(|all| all.iter().all(|(path, known)| hash_file(path) == *known));
        if is_current {
            copy_data_dir(&entry.join(DATA_DIR), data_dir)?;
        }
        Ok(is_current)
    }

    /// Adds the `data_dir` of a stopped node, and evicts old entries.
    pub(super) fn store(
        &self,
        checksum: &str,
        data_dir: &Path,
        sources: Vec<PathBuf>,
    ) -> io::Result<()> {
        let entry = self.entries.join(checksum);
        self.discard(&entry)?;
        let mut others: Vec<_> =
            fs::read_dir(&self.entries)?.flatten().map(|it| it.path()).collect();
        others.sort_by_cached_key(|other| read_age(other));
        for (position, other) in others.iter().enumerate() {
            if position + 1 >= ENTRIES_MAX || read_age(other) >= ENTRY_AGE_MAX {
                self.discard(other)?;
            }
        }
        copy_data_dir(data_dir, &entry.join(DATA_DIR))?;
        let sources = sources.into_iter().filter_map(|path| std::path::absolute(path).ok());
        let hashes: BTreeMap<_, _> = sources.map(|path| (path.clone(), hash_file(&path))).collect();
        fs::write(entry.join(SOURCES_FILE), serde_json::to_vec(&hashes)?)
    }
}

/// The checksum of a project's files and configuration, this binary, and the session's `settings`.
pub(super) fn compute_checksum(
    directory: &Path,
    config: &SupabaseConfig,
    settings: &str,
) -> anyhow::Result<String> {
    let (mut inputs, named_files) = config.list_inputs()?;
    let binary = fs::metadata("/proc/self/exe")?;
    inputs.push(format!("{settings} {} {} {}", binary.len(), binary.mtime(), binary.mtime_nsec()));
    let variables = std::env::vars_os().map(|(name, value)| format!("{name:?}={value:?}"));
    inputs.extend(variables.filter(|it| it.starts_with("\"AERODB_SECRET_")));
    let tests = directory.join("tests");
    let files = DirectorySnapshot::take(directory)?.into_paths();
    for path in files.filter(|path| !path.starts_with(&tests)).chain(named_files) {
        let name = path.strip_prefix(directory).unwrap_or(&path);
        inputs.push(format!("{} {}", name.display(), hash_file(&path)));
    }
    Ok(blake3::hash(&serde_json::to_vec(&inputs)?).to_hex()[..32].to_owned())
}

/// An unreadable file has an empty hash. Applying the project reports it.
fn hash_file(path: &Path) -> String {
    let mut hasher = blake3::Hasher::new();
    let file = path.is_file().then(|| File::open(path).ok()).flatten();
    let is_read = file.is_some_and(|file| hasher.update_reader(file).is_ok());
    if is_read { hasher.finalize().to_hex().to_string() } else { String::new() }
}

fn read_age(entry: &Path) -> Duration {
    let written = fs::metadata(entry.join(SOURCES_FILE)).and_then(|file| file.modified());
    written.ok().and_then(|time| time.elapsed().ok()).unwrap_or(Duration::MAX)
}

fn copy_data_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        let extension = source.extension().unwrap_or_default();
        if entry.file_type()?.is_dir() {
            if !UNCACHED.iter().any(|name| entry.file_name() == *name) {
                copy_data_dir(&source, &target)?;
            }
        } else if !IMMUTABLE_EXTENSIONS.iter().any(|it| extension == *it)
            || fs::hard_link(&source, &target).is_err()
        {
            fs::copy(&source, &target)?;
        }
    }
    Ok(())
}
