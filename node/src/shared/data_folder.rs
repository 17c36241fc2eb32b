//! The data folder of a node: one process at a time has it, and that process may write to it.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{Access, AtFlags, CWD};
use rustix::process::{getegid, geteuid};

use crate::shared::exit::UserError;

/// How long the lock is waited for: a process that was killed may still be ending.
const LOCK_PATIENCE: Duration = Duration::from_secs(1);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The lock of a data folder. It ends with this value, with the process, and when the process
/// starts over. The folder itself is locked, so no file tells of it.
#[derive(Debug)]
pub(crate) struct DataFolderLock {
    _folder: File,
}

/// Makes the folder if there is none, and locks it. Whoever changes anything in a data folder does
/// this first.
pub(crate) fn lock(dir: &Path) -> Result<DataFolderLock, UserError> {
    let unusable = |error: io::Error| {
        access_error(dir, &error.to_string()).unwrap_or_else(|| {
            UserError::failed(format!("cannot use directory {}", dir.display()))
                .why(error.to_string())
        })
    };
    fs::create_dir_all(dir).map_err(unusable)?;
    let folder = File::open(dir).map_err(unusable)?;
    let begun = Instant::now();
    loop {
        match folder.try_lock() {
            Ok(()) => break,
            Err(TryLockError::WouldBlock) if begun.elapsed() < LOCK_PATIENCE => {
                thread::sleep(LOCK_RETRY_INTERVAL);
            }
            Err(TryLockError::WouldBlock) => {
                return Err(UserError::failed(format!(
                    "{} is in use and was not modified",
                    dir.display()
                ))
                .why(
                    "another node is running on this directory, or a restore into it is in \
                     progress",
                )
                .remedy("stop that process, or specify another directory with --data-dir"));
            }
            // Some network file systems lock no folders. RocksDB's own lock guards the data there.
            Err(TryLockError::Error(error)) => {
                tracing::debug!(%error, "cannot lock the data directory");
                break;
            }
        }
    }
    Ok(DataFolderLock { _folder: folder })
}

/// What to do if `reason` says that this process lacks rights to the data folder: whose it is, and
/// what the node needs. It is no usage error, after which systemd does not start a node again: a
/// disk that is not mounted yet refuses, too.
pub(crate) fn access_error(dir: &Path, reason: &str) -> Option<UserError> {
    // RocksDB gives the system's own words, and no code.
    if !reason.contains("Permission denied") {
        return None;
    }
    // `chown -R` does not follow a link to the folder.
    let dir = &dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let (user, group) = (geteuid().as_raw(), getegid().as_raw());
    let what = format!("permission denied for data directory {}", dir.display());
    let place = dir.display();
    if !dir.exists() {
        return Some(
            UserError::failed(what)
                .why(format!("user {user} cannot create it: {reason}"))
                .remedy(format!("sudo install -d -m 700 -o {user} -g {group} '{place}'")),
        );
    }
    let refused = unwritable(dir).unwrap_or_else(|| dir.to_owned());
    let owner = fs::symlink_metadata(&refused).map_or_else(
        |_| "an unknown user".to_owned(),
        |found| format!("user {} with mode {:o}", found.uid(), found.mode() & 0o777),
    );
    Some(
        UserError::failed(what)
            .why(format!(
                "{} is owned by {owner}, but this process runs as user {user}: {reason}",
                refused.display()
            ))
            .remedy(format!(
                "the node's user must own the whole directory and have read and write access. \
                 Run the node as the owner, or change the ownership: sudo chown -R \
                 {user}:{group} '{place}' && sudo chmod -R u+rwX '{place}'"
            )),
    )
}

/// The first file or folder that this process may not write to: `path`, or something in it.
fn unwritable(path: &Path) -> Option<PathBuf> {
    let found = fs::symlink_metadata(path).ok()?;
    let wanted = match found.is_dir() {
        true => Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK,
        false => Access::READ_OK | Access::WRITE_OK,
    };
    if !found.is_symlink() && rustix::fs::accessat(CWD, path, wanted, AtFlags::EACCESS).is_err() {
        return Some(path.to_owned());
    }
    if !found.is_dir() {
        return None;
    }
    fs::read_dir(path).ok()?.flatten().find_map(|entry| unwritable(&entry.path()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::exit::{Exit, code_of};

    #[test]
    fn data_folder_has_one_process_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("data");
        let first = lock(&dir).unwrap();
        let error = lock(&dir).unwrap_err().to_string();
        assert!(error.contains("another node is running on this directory"), "{error}");
        drop(first);
        lock(&dir).unwrap();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0, "the lock leaves no file");
    }

    #[test]
    fn unusable_data_folder_is_tried_again_by_systemd() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        fs::write(&file, "").unwrap();
        let refused = access_error(folder.path(), "Permission denied").unwrap();
        for error in [lock(&file).unwrap_err(), refused] {
            assert_eq!(code_of(&error.into()), Exit::Failed);
        }
    }

    #[test]
    fn missing_rights_behind_a_link_name_the_folder_itself() {
        let folder = tempfile::tempdir().unwrap();
        let (data, link) = (folder.path().join("disk"), folder.path().join("link"));
        fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, &link).unwrap();
        let error = access_error(&link, "Permission denied").unwrap().to_string();
        assert!(error.contains("/disk'") && !error.contains("/link"), "{error}");
    }

    #[test]
    fn missing_rights_name_the_owner_and_not_damage() {
        let folder = tempfile::tempdir().unwrap();
        let reason = "IO error: Permission denied: While opening a file";
        let error = access_error(folder.path(), reason).unwrap().to_string();
        let owner = format!("is owned by user {}", fs::metadata(folder.path()).unwrap().uid());
        assert!(error.contains(&owner) && error.contains("chown"), "{error}");
        let missing = access_error(&folder.path().join("new"), reason).unwrap().to_string();
        assert!(missing.contains("install -d") && !missing.contains("chown"), "{missing}");
        assert!(access_error(folder.path(), "Corruption: bad block").is_none());
    }
}
