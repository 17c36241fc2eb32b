//! Detects changes in a project directory by polling, which also works on network file systems and
//! in container mounts.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::folder::TYPES_FILE;
use super::read::is_foreign;
use crate::shared::exit::UserError;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The files and directories that are watched. It also ends a cycle of symbolic links.
const WATCHED_ENTRIES_MAX: usize = 20_000;

/// The size and the change time (seconds and nanoseconds) of each file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DirectorySnapshot(BTreeMap<PathBuf, (u64, i64, i64)>);

impl DirectorySnapshot {
    /// Skips what cannot be read: a file can disappear at any time, and applying reports the rest.
    pub(crate) fn take(directory: &Path) -> Result<Self, UserError> {
        let (mut files, mut pending) = (BTreeMap::new(), vec![directory.to_owned()]);
        let mut count = 0;
        while let Some(parent) = pending.pop() {
            for entry in fs::read_dir(&parent).into_iter().flatten().flatten() {
                if !is_watched(&entry.file_name().to_string_lossy()) {
                    continue;
                }
                count += 1;
                if count > WATCHED_ENTRIES_MAX {
                    return Err(UserError::usage(format!("cannot watch {}", directory.display()))
                        .why(format!("it has more than {WATCHED_ENTRIES_MAX} files"))
                        .remedy("move files that are not part of the project elsewhere"));
                }
                let Ok(found) = fs::metadata(entry.path()) else { continue };
                if found.is_dir() {
                    pending.push(entry.path());
                } else {
                    files.insert(entry.path(), (found.len(), found.ctime(), found.ctime_nsec()));
                }
            }
        }
        Ok(Self(files))
    }

    pub(crate) fn into_paths(self) -> impl Iterator<Item = PathBuf> {
        self.0.into_keys()
    }

    /// Waits until the directory differs from this snapshot and has stopped changing, so that the
    /// files of a checkout are applied together.
    pub(crate) async fn wait_for_change(&self, directory: &Path) -> Result<Self, UserError> {
        let mut previous = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let current = Self::take(directory)?;
            if current != *self && previous.as_ref() == Some(&current) {
                return Ok(current);
            }
            previous = Some(current);
        }
    }
}

fn is_watched(name: &str) -> bool {
    (!is_foreign(name) || name.starts_with(".env")) && name != "node_modules" && name != TYPES_FILE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_files_are_not_changes() {
        let directory = tempfile::tempdir().unwrap();
        let take = || DirectorySnapshot::take(directory.path()).unwrap();
        for (file, is_change) in [
            (".data/log/000001.log", false),
            ("functions/node_modules/a/index.js", false),
            (TYPES_FILE, false),
            ("functions/_shared/cors.ts", true),
            ("functions/.env", true),
            ("migrations/1_notes.sql", true),
        ] {
            let (before, path) = (take(), directory.path().join(file));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "a").unwrap();
            assert_eq!(take() != before, is_change, "{file}");
        }
    }
}
