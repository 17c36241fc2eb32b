//! The file that a backup is written to. It appears under its name once it is whole; until then it
//! grows in a part beside it, and a later run goes on behind the last part of the state that it
//! holds as a whole.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, BufReader, BufWriter, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aerodb_backup_format::{ArchiveReader, BackupRecipients};
use aerodb_proto::{BackupEncryption, BackupEntry, BackupHeader};
use rustix::fs::fadvise;

use crate::shared::exit::UserError;
use crate::shared::output::{DataOutput, data_output};

/// How backups are called.
pub(super) const EXTENSION: &str = "aero";

/// How those are called that have no name of their own.
const PREFIX: &str = "aerodb-";
/// Behind the name of one that is not whole yet.
const PART: &str = ".part";
/// How long a node keeps a backup that was interrupted.
const RESUME_TIME: Duration = Duration::from_secs(600);
const BUFFER_BYTES: usize = 1 << 20;
/// Bytes between two syncs. A node on the same disk waits for them in its own sync.
const SYNC_BYTES: u64 = 8 << 20;

/// Where a backup goes.
pub(super) struct BackupTarget {
    /// None: standard output.
    pub(super) path: Option<PathBuf>,
}

/// State of an interrupted run.
pub(super) struct PartialBackup {
    pub(super) header: BackupHeader,
    /// The parts that are there as a whole, and the bytes up to their end.
    pub(super) entries: Vec<BackupEntry>,
    pub(super) bytes: u64,
}

impl PartialBackup {
    /// Whether it is encrypted for these keys: one that goes on for others would need both.
    pub(super) fn is_for(&self, recipients: Option<&BackupRecipients>) -> bool {
        match recipients {
            None => self.header.encryption() == BackupEncryption::None,
            Some(keys) => keys.are_of(&self.header),
        }
    }
}

impl BackupTarget {
    /// The target that `given` names: a folder gets a file named by `time`.
    pub(super) fn of(given: &Path, time: &str) -> Result<Self, UserError> {
        if given.as_os_str() == "-" {
            return Ok(Self { path: None });
        }
        let path = match given.is_dir() {
            true => interrupted(given)
                .unwrap_or_else(|| given.join(format!("{PREFIX}{time}.{EXTENSION}"))),
            false => given.to_owned(),
        };
        if path.exists() {
            return Err(UserError::usage(format!("{} already exists", path.display()))
                .remedy("specify another file name, or a directory to generate a unique name"));
        }
        Ok(Self { path: Some(path) })
    }

    /// The name, for messages.
    pub(super) fn name(&self) -> String {
        self.path.as_ref().map_or("standard output".to_owned(), |path| path.display().to_string())
    }

    fn part(path: &Path) -> PathBuf {
        with_ending(path, PART)
    }

    /// State of an interrupted run, if it can be resumed.
    pub(super) fn begun(&self) -> Option<PartialBackup> {
        let file = File::open(Self::part(self.path.as_ref()?)).ok()?;
        let mut reader = ArchiveReader::open(BufReader::with_capacity(BUFFER_BYTES, file)).ok()?;
        while reader.record().is_ok() {}
        let (entries, bytes) = (reader.entries().to_vec(), reader.whole_bytes());
        (!entries.is_empty()).then(|| PartialBackup {
            header: reader.header().clone(),
            entries,
            bytes,
        })
    }

    /// The node that an interrupted run had its stream from.
    pub(super) fn source_node_id(&self) -> Option<u64> {
        let file = File::open(Self::part(self.path.as_ref()?)).ok()?;
        Some(ArchiveReader::open(BufReader::new(file)).ok()?.header().node_id)
    }

    /// Opens the target; of what is there its first `bytes` stay.
    pub(super) fn open(&self, bytes: u64) -> Result<BackupOutput, UserError> {
        let Some(path) = &self.path else {
            return Ok(BackupOutput::Stdout(BufWriter::new(data_output())));
        };
        let part = Self::part(path);
        let cannot =
            |why: String| UserError::usage(format!("cannot write {}", part.display())).why(why);
        // Only its owner may read it: it holds the whole database.
        let open =
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&part);
        let mut file = open.map_err(|error| cannot(error.to_string()))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(cannot("another backup is writing to this file".to_owned()));
            }
            Err(TryLockError::Error(error)) => return Err(cannot(error.to_string())),
        }
        let cut = file.set_len(bytes).and_then(|()| file.seek(SeekFrom::Start(bytes)));
        cut.map_err(|error| cannot(error.to_string()))?;
        Ok(BackupOutput::File { file: BufWriter::with_capacity(BUFFER_BYTES, file), unsynced: 0 })
    }

    /// The file is whole: it takes its name.
    pub(super) fn publish(&self, output: BackupOutput) -> io::Result<()> {
        let (Some(path), BackupOutput::File { file, .. }) = (&self.path, output) else {
            return Ok(());
        };
        file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
        std::fs::rename(Self::part(path), path)?;
        File::open(folder(path))?.sync_all()
    }

    /// Removes the partial file: no later run can go on with it.
    pub(super) fn give_up(&self) {
        if let Some(path) = &self.path {
            // A partial file that cannot be removed does no harm.
            let _ = std::fs::remove_file(Self::part(path));
        }
    }
}

/// The backup in `folder` that an interrupted run can still go on with. Parts of older ones are
/// removed: no node has the rest.
fn interrupted(folder: &Path) -> Option<PathBuf> {
    let mut found = None;
    for entry in std::fs::read_dir(folder).ok()?.flatten() {
        let name = entry.file_name();
        let Some(name) = name.to_str().and_then(|name| name.strip_suffix(PART)) else { continue };
        let is_ours = name.starts_with(PREFIX) && name.ends_with(EXTENSION);
        let is_free = is_ours && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok());
        if !is_free {
            continue;
        }
        let age = entry
            .metadata()
            .and_then(|part| part.modified())
            .ok()
            .and_then(|time| time.elapsed().ok());
        match age {
            Some(age) if age < RESUME_TIME => found = Some(folder.join(name)),
            _ => drop(std::fs::remove_file(entry.path())),
        }
    }
    found
}

/// `path` with `ending` behind its name.
pub(super) fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

/// The folder that `path` is in.
pub(super) fn folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// An open target.
pub(super) enum BackupOutput {
    Stdout(BufWriter<DataOutput>),
    File { file: BufWriter<File>, unsynced: u64 },
}

impl Write for BackupOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Stdout(stdout) => stdout.write(bytes),
            Self::File { file, unsynced } => {
                let written = file.write(bytes)?;
                *unsynced += written as u64;
                if *unsynced >= SYNC_BYTES {
                    file.flush()?;
                    file.get_ref().sync_data()?;
                    // The memory is of more use to a node on this machine. If this fails, it is
                    // freed later.
                    let _ = fadvise(file.get_ref(), 0, None, rustix::fs::Advice::DontNeed);
                    *unsynced = 0;
                }
                Ok(written)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Stdout(stdout) => stdout.flush(),
            Self::File { file, .. } => file.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    use aerodb_backup_format::{ArchiveWriter, new_identity};

    use super::*;

    /// An interrupted backup goes on only for the keys that it was begun for.
    #[test]
    fn interrupted_backup_begins_anew_for_other_keys() {
        let folder = tempfile::tempdir().unwrap();
        let target = BackupTarget { path: Some(folder.path().join("a.aero")) };
        let [one, other] = [(); 2].map(|()| new_identity().1);
        let keys = |texts: &[&String]| {
            BackupRecipients::parse(texts.iter().map(|text| text.as_str())).unwrap()
        };
        let check = |begun: Option<BackupRecipients>, next: Option<BackupRecipients>| {
            let header = BackupHeader { id: "b1".into(), parts: 2, ..BackupHeader::default() };
            let mut writer = ArchiveWriter::begin(target.open(0).unwrap(), header, begun).unwrap();
            writer.add("state/a", 3, &b"abc"[..]).unwrap();
            writer.wait().unwrap();
            drop(writer);
            target.begun().unwrap().is_for(next.as_ref())
        };
        assert!(check(None, None));
        assert!(check(Some(keys(&[&one])), Some(keys(&[&one]))));
        assert!(check(Some(keys(&[&one, &other])), Some(keys(&[&other, &one, &one]))));
        assert!(!check(Some(keys(&[&one])), Some(keys(&[&other]))));
        assert!(!check(Some(keys(&[&one])), Some(keys(&[&one, &other]))));
        assert!(!check(Some(keys(&[&one])), None) && !check(None, Some(keys(&[&one]))));
    }
}
