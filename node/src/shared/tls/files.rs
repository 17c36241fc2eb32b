//! Values read from files, and read again when the files change.

use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::shared::exit::UserError;

/// A file and its content.
/// It may hold a private key, so it is never printed.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct WatchedFile {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
}

impl WatchedFile {
    pub(crate) fn read(path: PathBuf) -> Result<Self, UserError> {
        match std::fs::read(&path) {
            Ok(bytes) => Ok(Self { path, bytes }),
            Err(error) => Err(UserError::usage(format!(
                "cannot read the certificate file {}",
                path.display()
            ))
            .why(error.to_string())),
        }
    }
}

/// Makes a value of some files.
type FileParser<T> = fn(&[WatchedFile]) -> Result<T, UserError>;

/// The value that `make` makes of some files. It stays in force when changed files are not right.
pub(crate) struct ReloadableValue<T> {
    make: FileParser<T>,
    current: ArcSwap<T>,
    seen: Mutex<FileVersions>,
}

struct FileVersions {
    /// Files of the current value.
    used: Vec<WatchedFile>,
    /// Files that were refused last. Files are replaced one after the other, so the first refusal
    /// of a content is not reported: it may be half of a change.
    refused: Option<Vec<WatchedFile>>,
    /// Whether the refusal was reported.
    is_reported: bool,
}

impl FileVersions {
    fn of(used: Vec<WatchedFile>) -> Self {
        Self { used, refused: None, is_reported: false }
    }
}

impl<T> ReloadableValue<T> {
    /// Reads the files. `first` makes the first value: it may take what `make` refuses to put in
    /// the place of another value.
    pub(crate) fn load(
        paths: impl IntoIterator<Item = PathBuf>,
        first: FileParser<T>,
        make: FileParser<T>,
    ) -> Result<Self, UserError> {
        let used: Vec<_> = paths.into_iter().map(WatchedFile::read).collect::<Result<_, _>>()?;
        let current = ArcSwap::from_pointee(first(&used)?);
        Ok(Self { make, current, seen: Mutex::new(FileVersions::of(used)) })
    }

    /// The value in force.
    pub(crate) fn current(&self) -> Arc<T> {
        self.current.load_full()
    }

    /// Reads the files again. True if they have changed and a new value is in force. An error is
    /// returned once for each content.
    pub(crate) fn refresh(&self) -> Result<bool, UserError> {
        let mut seen = self.seen.lock();
        let found = seen
            .used
            .iter()
            .map(|file| WatchedFile::read(file.path.clone()))
            .collect::<Result<Vec<_>, _>>();
        // A file that is missing is one that is being replaced, or was removed: the value stays.
        let Ok(found) = found else { return Ok(false) };
        if found == seen.used {
            seen.refused = None;
            return Ok(false);
        }
        // Also what was refused before: a certificate may have become valid since.
        match (self.make)(&found) {
            Ok(made) => {
                self.current.store(Arc::new(made));
                *seen = FileVersions::of(found);
                Ok(true)
            }
            Err(error) if seen.refused.as_ref() == Some(&found) => {
                match std::mem::replace(&mut seen.is_reported, true) {
                    true => Ok(false),
                    false => Err(error),
                }
            }
            Err(_) => {
                (seen.refused, seen.is_reported) = (Some(found), false);
                Ok(false)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn certificate_files_are_reloaded_and_errors_reported_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n");
        let write = |text: &str| std::fs::write(&path, text).unwrap();
        write("1");
        let number = |files: &[WatchedFile]| {
            let text = String::from_utf8_lossy(&files[0].bytes).into_owned();
            text.parse::<u32>().map_err(|error| UserError::usage(error.to_string()))
        };
        let value = ReloadableValue::load([path.clone()], number, number).unwrap();
        assert_eq!((value.refresh().unwrap(), *value.current()), (false, 1));
        write("2");
        assert_eq!((value.refresh().unwrap(), *value.current()), (true, 2));
        write("x");
        assert!(!value.refresh().unwrap(), "it may be half of a change");
        value.refresh().unwrap_err();
        assert_eq!((value.refresh().unwrap(), *value.current()), (false, 2));
        assert_eq!((value.refresh().unwrap(), *value.current()), (false, 2));
        write("3");
        assert_eq!((value.refresh().unwrap(), *value.current()), (true, 3));
        std::fs::remove_file(&path).unwrap();
        assert_eq!((value.refresh().unwrap(), *value.current()), (false, 3));
    }

    #[test]
    fn refused_files_are_used_once_they_are_right() {
        static IS_VALID: AtomicBool = AtomicBool::new(false);
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n");
        let later = |_: &[WatchedFile]| match IS_VALID.load(Ordering::Relaxed) {
            true => Ok(2),
            false => Err(UserError::usage("not valid yet")),
        };
        std::fs::write(&path, "old").unwrap();
        let value = ReloadableValue::load([path.clone()], |_| Ok(1), later).unwrap();
        std::fs::write(&path, "new").unwrap();
        assert!(!value.refresh().unwrap());
        value.refresh().unwrap_err();
        IS_VALID.store(true, Ordering::Relaxed);
        assert_eq!((value.refresh().unwrap(), *value.current()), (true, 2));
    }
}
