//! Checkpoints that this node keeps for backups: those being sent, and those of interrupted
//! streams, which a client can resume.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_proto::BackupHeader;
use aerodb_raft::Checkpoint;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use aerodb_api_blobs::{ContentFile, ContentSnapshot};
use aerodb_api_http::error::{Code, Problem};

/// Checkpoints at one time. Each keeps files on disk that the state has replaced since.
const COPIES_MAX: usize = 3;
/// How long an interrupted backup can be resumed.
const RESUME_TIME: Duration = Duration::from_secs(600);
/// How long a completely sent backup is kept: the client may not have received its end.
const SENT_TIME: Duration = Duration::from_secs(30);

/// A backup and its checkpoint.
pub(super) struct BackupCheckpoint {
    pub(super) header: BackupHeader,
    pub(super) checkpoint: Checkpoint,
    /// Files that users have stored, which stay on the disk until the backup goes.
    pub(super) files: Vec<ContentFile>,
    _frozen: ContentSnapshot,
    /// Computed once, for all streams.
    pub(super) digest: Mutex<Option<String>>,
    /// Streams started so far.
    streams: AtomicU64,
    /// Streams that are open.
    sending: AtomicU64,
}

/// The backups of this node, by id.
#[derive(Default)]
pub(super) struct BackupRegistry(Mutex<HashMap<String, Arc<BackupCheckpoint>>>);

impl BackupRegistry {
    /// Makes room for another checkpoint. If there are too many, the oldest without an open stream
    /// goes.
    pub(super) fn make_room(&self) -> Result<(), Problem> {
        let mut kept = self.0.lock();
        if kept.len() < COPIES_MAX {
            return Ok(());
        }
        let idle = kept.values().filter(|backup| backup.sending.load(Ordering::Relaxed) == 0);
        let oldest =
            idle.min_by_key(|backup| backup.header.time_ms).map(|backup| backup.header.id.clone());
        let Some(oldest) = oldest else {
            let detail = format!(
                "{COPIES_MAX} backups are already in progress on this node; use another node"
            );
            return Err(Problem::new(Code::Overloaded, detail));
        };
        kept.remove(&oldest);
        Ok(())
    }

    pub(super) fn insert(
        &self,
        header: BackupHeader,
        checkpoint: Checkpoint,
        files: Vec<ContentFile>,
        frozen: ContentSnapshot,
    ) -> Arc<BackupCheckpoint> {
        let id = header.id.clone();
        let backup = BackupCheckpoint {
            header,
            checkpoint,
            files,
            _frozen: frozen,
            digest: Mutex::default(),
            streams: AtomicU64::new(0),
            sending: AtomicU64::new(0),
        };
        let backup = Arc::new(backup);
        self.0.lock().insert(id, backup.clone());
        backup
    }

    pub(super) fn get(&self, id: &str) -> Result<Arc<BackupCheckpoint>, Problem> {
        self.0.lock().get(id).cloned().ok_or_else(|| {
            Problem::new(
                Code::BackupNotFound,
                "the backup to resume has expired or was started on another node; start a new backup",
            )
        })
    }

    /// Keeps `backup` while the stream that starts now is open, and for a time after it. `sent`
    /// resolves when the stream ends, to whether it was complete.
    pub(super) fn hold(
        self: &Arc<Self>,
        backup: &Arc<BackupCheckpoint>,
        sent: impl Future<Output = bool> + Send + 'static,
        shutdown: CancellationToken,
    ) {
        let stream = backup.streams.fetch_add(1, Ordering::Relaxed) + 1;
        backup.sending.fetch_add(1, Ordering::Relaxed);
        let (kept, backup) = (self.clone(), backup.clone());
        tokio::spawn(async move {
            let time = if sent.await { SENT_TIME } else { RESUME_TIME };
            backup.sending.fetch_sub(1, Ordering::Relaxed);
            shutdown.run_until_cancelled(tokio::time::sleep(time)).await;
            if backup.streams.load(Ordering::Relaxed) == stream {
                kept.0.lock().remove(&backup.header.id);
            }
        });
    }
}
