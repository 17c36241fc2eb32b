//! A folder that exists for as long as a reader uses it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// A folder on disk, shared behind an `Arc` by all its readers. Once it is
/// [retired](SharedFolder::retire), the last of them removes it with all that is in it: files are
/// opened only when they are needed, so their names must last as long as a reader does.
#[derive(Debug)]
pub struct SharedFolder {
    path: PathBuf,
    retired: AtomicBool,
}

impl SharedFolder {
    /// Takes care of the folder at `path`, which stays until it is retired.
    pub fn new(path: PathBuf) -> Self {
        Self { path, retired: AtomicBool::new(false) }
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Says that another folder has taken its place.
    pub fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }
}

impl Drop for SharedFolder {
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
        drop(SharedFolder::new(path.clone()));
        assert!(path.is_dir(), "in force: it stays");
        let (one, other) = {
            let folder = std::sync::Arc::new(SharedFolder::new(path.clone()));
            (folder.clone(), folder)
        };
        one.retire();
        drop(one);
        assert!(path.is_dir(), "it is still read from");
        drop(other);
        assert!(!path.exists());
    }
}
