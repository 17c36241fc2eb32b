//! Temporary files that share a disk with the Raft log, and must not delay its fsyncs.
//!
//! Two things would: many files that are flushed at once, and large files that are freed at once.
//! Files therefore take turns to flush, and one thread shrinks dropped files piece by piece.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{LazyLock, mpsc};

use parking_lot::FairMutex;

/// The most that is freed at a time.
const RELEASE_BYTES: u64 = 4 << 20;

static FLUSH_TURN: FairMutex<()> = FairMutex::new(());

/// Takes the files to shrink. If its thread cannot start, they are freed at once.
static DROPPED_FILES: LazyLock<mpsc::Sender<File>> = LazyLock::new(|| {
    let (sender, files) = mpsc::channel::<File>();
    // A file that fails to shrink is still freed when it is closed.
    let shrink_all = move || files.into_iter().for_each(|file| drop(shrink(&file)));
    if let Err(error) = std::thread::Builder::new().name("file-release".into()).spawn(shrink_all) {
        tracing::warn!(%error, "cannot start the thread that frees temporary files");
    }
    sender
});

/// A file without a name, so that a crash frees its space. All methods block the thread.
#[derive(Debug)]
pub struct TemporaryFile(File);

fn shrink(file: &File) -> io::Result<()> {
    let mut length = file.metadata()?.len();
    while length > RELEASE_BYTES {
        length -= RELEASE_BYTES;
        file.set_len(length)?;
        // A journaling file system frees the blocks only when it commits.
        file.sync_data()?;
    }
    Ok(())
}

impl TemporaryFile {
    /// Creates an empty file in `directory`.
    ///
    /// # Errors
    /// If the directory is missing, full or not writable.
    pub fn create(directory: &Path) -> io::Result<Self> {
        let mut number: u64 = 0;
        loop {
            let path = directory.join(format!(".spool-{number}"));
            match File::options().read(true).write(true).create_new(true).mode(0o600).open(&path) {
                Ok(file) => return std::fs::remove_file(&path).map(|()| Self(file)),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
                Err(error) => return Err(error),
            }
        }
    }

    /// Writes `bytes` at `offset`. Call [`Self::flush`] every few megabytes.
    ///
    /// # Errors
    /// If the disk is full or fails.
    pub fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    /// Moves what has been written to the disk. The file need not be durable, but the kernel would
    /// otherwise write gigabytes back at once.
    ///
    /// # Errors
    /// If the disk is full or fails.
    pub fn flush(&self) -> io::Result<()> {
        let _turn = FLUSH_TURN.lock();
        self.0.sync_data()
    }

    /// Fills `buffer` from `offset`.
    ///
    /// # Errors
    /// If the file ends first, or the disk fails.
    pub fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if self.0.metadata().is_ok_and(|metadata| metadata.len() > RELEASE_BYTES) {
            // The second descriptor keeps the file until it has shrunk.
            drop(self.0.try_clone().map(|file| DROPPED_FILES.send(file)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_large_file_shrinks_after_it_is_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let file = TemporaryFile::create(directory.path()).unwrap();
        file.write(3 * RELEASE_BYTES, b"end").unwrap();
        file.flush().unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);

        let observer = file.0.try_clone().unwrap();
        drop(file);
        let has_shrunk = (0..6_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            observer.metadata().unwrap().len() <= RELEASE_BYTES
        });
        assert!(has_shrunk);
    }
}
