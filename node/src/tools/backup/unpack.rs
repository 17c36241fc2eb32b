//! The files of a backup, back in a folder.

use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use aerodb_backup_format::{ArchiveReader, Error, Identities};
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::{Engine, Limits};
use aerodb_proto::{BackupEntry, FEATURE_LEVEL};
use indicatif::ProgressBar;

use crate::shared::exit::UserError;
use crate::shared::units;

const BUFFER_BYTES: usize = 1 << 20;
/// Threads that extract parts. There are more than processors, because some wait for the disk.
const THREADS_MAX: usize = 8;
/// A file of this size is synced by the thread that wrote it. Smaller ones are synced together at
/// the end.
const LARGE_BYTES: u64 = 1 << 20;
/// Where the parts of a state are named to be, and those of files that users have stored.
const STATE: &str = "state/";
const CONTENT: &str = "content/";
/// Bytes of the cache of a state that is only looked through.
const CACHE_BYTES: usize = 64 << 20;

/// A backup that was opened.
pub(super) type BackupReader = ArchiveReader<BufReader<File>>;

/// Opens a backup and looks at its two ends: whether it is one, whole, and of a version that this
/// program can restore.
pub(super) fn open(path: &Path) -> Result<(BackupReader, aerodb_proto::BackupSummary), UserError> {
    if path.is_dir() {
        return Err(UserError::usage(format!("{} is a directory", path.display()))
            .remedy("specify a backup file; `aerodb backup list` lists them"));
    }
    let wrong = |why: String| UserError::failed(format!("cannot use {}", path.display())).why(why);
    let file = File::open(path).map_err(|error| {
        UserError::usage(format!("cannot open {}", path.display())).why(error.to_string())
    })?;
    let opened = ArchiveReader::open(BufReader::with_capacity(BUFFER_BYTES, file));
    let mut reader = opened.map_err(|error| wrong(error.to_string()))?;
    let summary = reader.summary().map_err(|error| wrong(error.to_string()))?;
    let level = reader.header().feature_level;
    if level > FEATURE_LEVEL {
        return Err(wrong(format!(
            "the backup was created by AeroDB {}, which is newer than this binary",
            reader.header().version
        ))
        .remedy("use that version or a newer one"));
    }
    Ok((reader, summary))
}

/// Refuses where `dir`, which exists, has no room for a backup of `bytes`.
pub(super) fn check_room(dir: &Path, bytes: u64) -> Result<(), UserError> {
    let Ok(found) = rustix::fs::statvfs(dir) else { return Ok(()) };
    let free = found.f_bavail * found.f_frsize;
    match free >= bytes {
        true => Ok(()),
        false => Err(UserError::failed(format!(
            "not enough disk space in {}: {} available, {} required",
            dir.display(),
            units::bytes(free),
            units::bytes(bytes)
        ))),
    }
}

/// Options of unpacking a backup.
pub(super) struct UnpackOptions<'u> {
    /// The backup.
    pub(super) path: &'u Path,
    /// Keys of an encrypted backup.
    pub(super) keys: Option<&'u Identities>,
    /// The new folder for the state. Files of users come into the folder `content` beside it.
    pub(super) state: &'u Path,
    /// Whether all files must survive a power cut.
    pub(super) durable: bool,
}

impl UnpackOptions<'_> {
    /// Writes all files, checks every part, and opens the state.
    pub(super) fn run(&self, bar: &ProgressBar) -> anyhow::Result<Engine> {
        let files = Engine::create_store_dir(self.state)?;
        let (mut backup, _) = open(self.path)?;
        bar.set_length(backup.header().content_bytes);
        // Opened before the first write: the sync then reports every error of the disk since.
        let folder = File::open(&files)?;
        self.extract_all(&backup.directory()?, &files, bar)?;
        if self.durable {
            rustix::fs::syncfs(&folder)?;
        }
        let env = Arc::new(RocksEnv::new(CACHE_BYTES));
        Ok(Engine::open(
            env,
            self.state,
            Limits { document_cache_bytes_max: CACHE_BYTES, ..Limits::default() },
        )?)
    }

    /// Extracts parts on several threads. Of several faults the first in the file is reported.
    fn extract_all(
        &self,
        parts: &[BackupEntry],
        files: &Path,
        bar: &ProgressBar,
    ) -> anyhow::Result<()> {
        let next = AtomicUsize::new(0);
        let work = || -> Result<(), (usize, anyhow::Error)> {
            let (mut backup, _) = open(self.path).map_err(|error| (0, error.into()))?;
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                let Some(entry) = parts.get(number) else { return Ok(()) };
                if let Err(error) = self.extract(&mut backup, number, entry, files) {
                    // The other threads end after their present part.
                    next.store(parts.len(), Ordering::Relaxed);
                    return Err((number, error));
                }
                bar.inc(entry.part.as_ref().map_or(0, |part| part.content_bytes));
            }
        };
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let threads = (2 * processors).min(THREADS_MAX).min(parts.len());
        let ended: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
            threads
                .into_iter()
                .map(|thread| {
                    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                })
                .collect()
        });
        let faults = ended.into_iter().filter_map(Result::err);
        faults.min_by_key(|(number, _)| *number).map_or(Ok(()), |(_, error)| Err(error))
    }

    fn extract(
        &self,
        backup: &mut BackupReader,
        number: usize,
        entry: &BackupEntry,
        files: &Path,
    ) -> anyhow::Result<()> {
        backup.seek_part(number as u64, entry.offset)?;
        let part = backup.part()?.filter(|part| Some(part) == entry.part.as_ref());
        let part = part.ok_or_else(|| Error::Damaged {
            place: "its directory".to_owned(),
            what: "a part of the backup is not at its recorded offset".to_owned(),
        })?;
        let path = match part.name.strip_prefix(STATE).filter(|name| is_plain(name)) {
            Some(name) => Some(files.join(name)),
            None => content_path(&part.name, self.state)?,
        };
        let path = path.ok_or_else(|| Error::Newer(format!("unknown part {:?}", part.name)))?;
        let mut file = BufWriter::with_capacity(BUFFER_BYTES, File::create_new(path)?);
        backup.extract(&part, self.keys, &mut file)?;
        file.flush()?;
        if self.durable && part.content_bytes >= LARGE_BYTES {
            file.get_ref().sync_data()?;
        }
        Ok(())
    }
}

/// Where a part of users' files goes, in a folder that is there then; `None` if it is none.
pub(super) fn content_path(part: &str, state: &Path) -> std::io::Result<Option<PathBuf>> {
    let names = part.strip_prefix(CONTENT).and_then(|name| name.split_once('/'));
    let Some((folder, name)) = names.filter(|(folder, name)| is_plain(folder) && is_plain(name))
    else {
        return Ok(None);
    };
    let folder = state.with_file_name("content").join(folder);
    std::fs::create_dir_all(&folder)?;
    Ok(Some(folder.join(name)))
}

/// The name of a file, and not a path that leads elsewhere.
fn is_plain(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\0'])
}
