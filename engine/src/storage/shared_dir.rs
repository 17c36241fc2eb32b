//! A directory that exists for as long as a reader uses it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// A directory that its readers share through an `Arc`. Once it is [retired](SharedDir::retire),
/// the last reader deletes it with its contents. Files are opened lazily, so they must exist for as
/// long as any reader does.
#[derive(Debug)]
pub struct SharedDir {
    path: PathBuf,
    retired: AtomicBool,
}

impl SharedDir {
    /// Manages the directory at `path`, which is kept unless it is retired.
    pub fn new(path: PathBuf) -> Self {
        Self { path, retired: AtomicBool::new(false) }
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Marks the directory for deletion, because another has replaced it.
    pub fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }
}

impl Drop for SharedDir {
    fn drop(&mut self) {
        if !self.retired.load(Ordering::Acquire) {
            return;
        }
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(%error, path = %self.path.display(), "failed to remove an unused directory; it will be removed at the next start");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retired_folder_is_removed_with_its_last_reader() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("x");
        fs::create_dir(&path).unwrap();
        drop(SharedDir::new(path.clone()));
        assert!(path.is_dir(), "in force: it stays");
        let (one, other) = {
            let folder = std::sync::Arc::new(SharedDir::new(path.clone()));
            (folder.clone(), folder)
        };
        one.retire();
        drop(one);
        assert!(path.is_dir(), "it is still read from");
        drop(other);
        assert!(!path.exists());
    }
}
