//! One supervisor a folder: a lock that ends with the process that holds it.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use crate::shared::exit::UserError;

const FILE: &str = "up.lock";

/// The lock of a folder; it lasts as long as this value.
#[derive(Debug)]
pub(super) struct FolderLock {
    _file: File,
}

/// Takes the lock, or says which process has it.
pub(super) fn take(dir: &Path) -> Result<FolderLock, UserError> {
    let path = dir.join(FILE);
    let wrong = |why: String| {
        UserError::failed(format!("cannot lock directory {}", dir.display())).why(why)
    };
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(|error| wrong(error.to_string()))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut owner = String::new();
            // The owner's name is helpful but not required.
            let _ = file.read_to_string(&mut owner);
            return Err(wrong(format!(
                "another `aerodb cluster up` (process {}) is running a cluster in it",
                owner.trim()
            ))
            .remedy("stop that process, or use different ports and another directory (--dir)"));
        }
        Err(TryLockError::Error(error)) => return Err(wrong(error.to_string())),
    }
    let mut note = || {
        file.set_len(0)?;
        writeln!(file, "{}", std::process::id())
    };
    note().map_err(|error| wrong(error.to_string()))?;
    Ok(FolderLock { _file: file })
}

/// The process that has the lock of a folder. It is found by its open files: a lock that is tried,
/// even for a moment, is refused to a supervisor that begins.
pub(super) fn holder(dir: &Path) -> Option<u32> {
    let path = dir.join(FILE).canonicalize().ok()?;
    let process: u32 = std::fs::read_to_string(&path).ok()?.trim().parse().ok()?;
    let mut files = std::fs::read_dir(format!("/proc/{process}/fd")).ok()?.flatten();
    let has_it = |target: PathBuf| target == path;
    files.any(|file| file.path().read_link().is_ok_and(has_it)).then_some(process)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_lock_names_the_process_that_holds_it() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(holder(folder.path()), None);
        let first = take(folder.path()).unwrap();
        let error = take(folder.path()).unwrap_err().to_string();
        assert!(error.contains(&std::process::id().to_string()), "{error}");
        assert_eq!(holder(folder.path()), Some(std::process::id()));
        drop(first);
        assert_eq!(holder(folder.path()), None, "its number is still in the file");
        take(folder.path()).unwrap();
    }
}
