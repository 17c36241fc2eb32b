//! Streams a backup as the body of a response, from a thread with a low priority.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use aerodb_backup_format::ArchiveWriter;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::checkpoints::BackupCheckpoint;
use super::throttle::{CpuThrottle, RevisionSource};
use aerodb_api_http::panics;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::routes::backups::sending";
/// Size of the pieces of the body, and how many of them may wait for the connection.
const PIECE_BYTES: usize = 256 << 10;
const PIECES_MAX: usize = 4;
/// How often the stream carries a sign of life while the digest is computed.
const WAIT_EVERY: Duration = Duration::from_secs(5);
/// Niceness of the thread: it gets a tenth of a request's share of a busy processor.
const NICENESS: i32 = 10;

/// A running stream.
pub(super) struct BackupStream {
    /// The body of the response. An error means that it is incomplete.
    pub(super) pieces: mpsc::Receiver<io::Result<Bytes>>,
    /// Resolves when the stream ends: whether it was complete.
    pub(super) sent: oneshot::Receiver<bool>,
}

/// Starts to stream `backup` from part `from` on. `is_allowed` is checked before each part. While
/// `revision` rises, the stream is slower.
pub(super) fn send(
    backup: Arc<BackupCheckpoint>,
    from: usize,
    is_allowed: impl Fn() -> bool + Send + 'static,
    revision: RevisionSource,
) -> io::Result<BackupStream> {
    let (to_client, pieces) = mpsc::channel(PIECES_MAX);
    let (done, sent) = oneshot::channel();
    let work = move || {
        // If this fails, the work is done at the normal priority.
        let _ = rustix::process::setpriority_process(None, NICENESS);
        let writer = BufWriter::with_capacity(PIECE_BYTES, ChunkSender(to_client.clone()));
        let writing = || write(&backup, from, writer, &is_allowed, &revision);
        // The client must not take a part for the whole.
        let written = catch_unwind(AssertUnwindSafe(writing)).unwrap_or_else(|_| {
            Err(io::Error::other("the backup was aborted by an internal error"))
        });
        if let Err(error) = &written {
            tracing::info!(
                target: LOG_TARGET, %error, backup = backup.header.id, "backup stream ended early"
            );
            let _ = to_client.blocking_send(Err(io::Error::other(error.to_string())));
        }
        let _ = done.send(written.is_ok());
    };
    std::thread::Builder::new().name("backup".to_owned()).spawn(panics::of_caller(work))?;
    Ok(BackupStream { pieces, sent })
}

fn write(
    backup: &Arc<BackupCheckpoint>,
    from: usize,
    output: impl Write,
    is_allowed: &dyn Fn() -> bool,
    revision: &RevisionSource,
) -> io::Result<()> {
    let mut writer = ArchiveWriter::begin(output, backup.header.clone(), None)?;
    match parts(backup, from, &mut writer, is_allowed, revision) {
        Ok(digest) => writer.finish(digest).map(drop),
        Err(error) => {
            // The client learns the reason, if it is still there.
            let _ = writer.stop(&error.to_string());
            Err(error)
        }
    }
}

fn parts<W: Write>(
    backup: &Arc<BackupCheckpoint>,
    from: usize,
    writer: &mut ArchiveWriter<W>,
    is_allowed: &dyn Fn() -> bool,
    revision: &RevisionSource,
) -> io::Result<String> {
    let state = backup.checkpoint.files.iter();
    let state = state
        .map(|(name, bytes)| (format!("state/{name}"), *bytes, backup.checkpoint.path(name), None));
    let content = backup
        .files
        .iter()
        .map(|file| (format!("content/{}", file.name), file.bytes, file.path.clone(), Some(file)));
    let mut pace = CpuThrottle::new(revision.clone());
    for (name, bytes, path, chunk) in state.chain(content).skip(from) {
        if !is_allowed() {
            return Err(io::Error::other(
                "the backup was aborted because the node is shutting down or the API key is no \
                 longer valid",
            ));
        }
        chunk.map(|chunk| chunk.read_verified()).transpose()?;
        writer.add(&name, bytes, ThrottledFile { file: File::open(path)?, pace: &mut pace })?;
    }
    if let Some(known) = backup.digest.lock().clone() {
        return Ok(known);
    }
    let (found, digest) = sync_channel(1);
    let (copy, revision) = (backup.clone(), revision.clone());
    let work = panics::of_caller(move || {
        let mut pace = CpuThrottle::new(revision);
        drop(found.send(copy.checkpoint.digest(&mut || pace.give_way())));
    });
    std::thread::Builder::new().name("backup-digest".to_owned()).spawn(work)?;
    loop {
        match digest.recv_timeout(WAIT_EVERY) {
            Ok(digest) => {
                let digest = digest?;
                *backup.digest.lock() = Some(digest.clone());
                return Ok(digest);
            }
            Err(RecvTimeoutError::Timeout) => writer.wait()?,
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("failed to read the checkpoint"));
            }
        }
    }
}

/// A file that is read no faster than the pace allows.
struct ThrottledFile<'p> {
    file: File,
    pace: &'p mut CpuThrottle,
}

impl Read for ThrottledFile<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.pace.give_way();
        self.file.read(buffer)
    }
}

/// Sends pieces to the connection, and blocks while enough of them wait.
struct ChunkSender(mpsc::Sender<io::Result<Bytes>>);

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes))) {
            Ok(()) => Ok(bytes.len()),
            Err(_) => Err(io::Error::new(io::ErrorKind::BrokenPipe, "the client disconnected")),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
