//! The thread that writes records. Whoever has one hands it over and does not wait.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use prometheus::{IntCounter, Registry};
use rustix::fs::FlockOperation;

use super::files::{self, RecordFile};
use super::record::{Record, RecordLevel};
use super::repeats::RepeatCounter;
use super::search::{self, RecordPage, RecordQuery};
use super::time::RecordTime;
use crate::{is_in_place, make_missing_folder};

/// Bytes that are written at a time.
const WRITE_BYTES: usize = 256 << 10;
/// How long the writer sleeps without records, at most.
const LOOK: Duration = Duration::from_secs(1);
/// How often old files are looked for, and how long the writer pauses when it cannot write.
const UPKEEP: Duration = Duration::from_secs(60);
/// Room that is left on the disk for the node itself: bytes, and on a small disk a part of it.
const DISK_FREE_BYTES_MIN: u64 = 512 << 20;
const DISK_FREE_PART_MIN: u64 = 5;

/// Bounds of the store.
#[derive(Clone, Copy, Debug)]
pub struct RecordLimits {
    /// Bytes of all files.
    pub bytes_max: u64,
    /// Bytes of a file before it is compressed.
    pub file_bytes_max: usize,
    /// How long records are kept, seconds.
    pub seconds_max: u64,
    /// Bytes of records that wait to be written; more are dropped and counted.
    pub queued_bytes_max: usize,
}

impl Default for RecordLimits {
    fn default() -> Self {
        Self {
            bytes_max: 256 << 20,
            file_bytes_max: 4 << 20,
            seconds_max: 7 * 86_400,
            queued_bytes_max: 16 << 20,
        }
    }
}

/// The records of a node. Cheap to clone. The default one keeps nothing.
#[derive(Clone, Debug, Default)]
pub struct RecordLog(Option<Arc<SharedLog>>);

#[derive(Debug)]
struct SharedLog {
    dir: PathBuf,
    limits: RecordLimits,
    queue: Sender<WriterMessage>,
    queued_bytes: AtomicUsize,
    dropped: IntCounter,
}

enum WriterMessage {
    Record(Record),
    /// Answered once all records before it are in their file.
    Flush(Sender<()>),
}

impl RecordLog {
    /// Opens the store in `dir` and starts its thread.
    ///
    /// # Errors
    /// When the folder cannot be written, or another process has it.
    pub fn open(dir: &Path, limits: RecordLimits) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let lock = OpenOptions::new().create(true).append(true).open(dir.join("lock"))?;
        rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
        files::remove_unfinished(dir)?;
        let (queue, messages) = mpsc::channel();
        let dropped = IntCounter::new(
            "aerodb_records_dropped_total",
            "Number of log entries that were dropped instead of stored.",
        )
        .map_err(io::Error::other)?;
        let shared = Arc::new(SharedLog {
            dir: dir.to_owned(),
            limits,
            queue,
            queued_bytes: AtomicUsize::new(0),
            dropped,
        });
        let writer = RecordWriter {
            shared: Arc::downgrade(&shared),
            dir: dir.to_owned(),
            limits,
            _lock: lock,
            file: None,
            waiting: Vec::new(),
            last: search::last_time(dir)?,
            repeats: RepeatCounter::default(),
            dropped_before: 0,
            next_upkeep: Instant::now(),
            paused_until: None,
        };
        thread::Builder::new().name("records".to_owned()).spawn(move || writer.run(&messages))?;
        Ok(Self(Some(shared)))
    }

    /// Adds the figures of the store to `registry`.
    ///
    /// # Errors
    /// When the registry has figures of these names already.
    pub fn register(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        let Some(shared) = &self.0 else { return Ok(()) };
        registry.register(Box::new(shared.dropped.clone()))
    }

    /// Keeps `record`, or counts it if too many wait. Returns at once.
    pub fn write(&self, record: Record) {
        let Some(shared) = &self.0 else { return };
        let bytes = record.bytes();
        let queued = shared.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_taken = queued + bytes <= shared.limits.queued_bytes_max
            && shared.queue.send(WriterMessage::Record(record)).is_ok();
        if !is_taken {
            shared.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
            shared.dropped.inc();
        }
    }

    /// Waits until all records are in their file, at most for `time`.
    pub fn flush(&self, time: Duration) {
        let Some(shared) = &self.0 else { return };
        let (done, wait) = mpsc::channel();
        if shared.queue.send(WriterMessage::Flush(done)).is_ok() {
            // The time being over is as good as done: the caller has to go on.
            let _ = wait.recv_timeout(time);
        }
    }

    /// The newest records that `query` asks for. It reads files.
    ///
    /// # Errors
    /// When the folder cannot be read.
    pub fn search(&self, query: &RecordQuery) -> io::Result<RecordPage> {
        match &self.0 {
            Some(shared) => search::search(&shared.dir, shared.limits.file_bytes_max, query),
            None => Ok(RecordPage::default()),
        }
    }
}

struct RecordWriter {
    /// Ends the thread once no handle is left.
    shared: std::sync::Weak<SharedLog>,
    dir: PathBuf,
    limits: RecordLimits,
    /// Held as long as the thread lives.
    _lock: File,
    file: Option<OpenFile>,
    /// Lines that are not in the file yet.
    waiting: Vec<u8>,
    /// The time of the last record.
    last: RecordTime,
    repeats: RepeatCounter,
    /// The count of dropped records that the store has told already.
    dropped_before: u64,
    next_upkeep: Instant,
    /// Nothing is written until then: the disk has no room, or fails.
    paused_until: Option<Instant>,
}

struct OpenFile {
    file: File,
    info: RecordFile,
}

impl RecordWriter {
    fn run(mut self, messages: &Receiver<WriterMessage>) {
        loop {
            let first = match messages.recv_timeout(LOOK) {
                Ok(message) => Some(message),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => break,
            };
            let mut flushed = Vec::new();
            for message in first.into_iter().chain(messages.try_iter()) {
                match message {
                    WriterMessage::Record(record) => self.take(record),
                    WriterMessage::Flush(done) => flushed.push(done),
                }
                if self.waiting.len() >= WRITE_BYTES {
                    break;
                }
            }
            for summary in self.repeats.summaries(Instant::now()) {
                self.add(&summary);
            }
            self.write_out();
            if Instant::now() >= self.next_upkeep {
                self.next_upkeep = Instant::now() + UPKEEP;
                self.look_after_files(RecordTime::now());
            }
            for done in flushed {
                // The caller may have gone on.
                let _ = done.send(());
            }
        }
    }

    fn take(&mut self, record: Record) {
        if let Some(shared) = self.shared.upgrade() {
            shared.queued_bytes.fetch_sub(record.bytes(), Ordering::Relaxed);
        }
        if let Some(record) = self.repeats.admit(record, Instant::now()) {
            self.add(&record);
        }
    }

    /// Gives `record` its time.
    fn add(&mut self, record: &Record) {
        // A clock that is set back makes no two records equal, and none older than the one before.
        self.last = RecordTime::now().max(self.last.next());
        let before = self.waiting.len();
        if record.write(self.last, &mut self.waiting).is_err() {
            self.waiting.truncate(before);
        }
    }

    fn write_out(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            self.discard();
            return;
        }
        self.paused_until = None;
        if let Err(error) = self.try_write() {
            // What has been written of a line is skipped by readers.
            self.file = None;
            self.paused_until = Some(Instant::now() + UPKEEP);
            tracing::warn!(%error, "log entries are temporarily not being stored");
            self.discard();
        }
        self.waiting.clear();
    }

    /// Counts the lines that wait as dropped.
    fn discard(&mut self) {
        let lines = self.waiting.iter().filter(|byte| **byte == b'\n').count();
        if let Some(shared) = self.shared.upgrade() {
            shared.dropped.inc_by(lines as u64);
        }
        self.waiting.clear();
    }

    fn try_write(&mut self) -> io::Result<()> {
        if let Some(open) = &self.file
            && !is_in_place(&open.file, &open.info.path)
        {
            let path = open.info.path.display();
            tracing::warn!(%path, "log file was deleted; starting a new one");
            self.file = None;
        }
        let open = match &mut self.file {
            Some(open) => open,
            none => none.insert(self::open(&self.dir, &self.waiting)?),
        };
        open.file.write_all(&self.waiting)?;
        open.info.bytes += self.waiting.len() as u64;
        if open.info.bytes >= self.limits.file_bytes_max as u64 {
            let full = self.file.take().map(|open| open.info);
            full.map_or(Ok(()), |full| full.compress())?;
            self.remove_old(RecordTime::now())?;
        }
        Ok(())
    }

    fn remove_old(&self, now: RecordTime) -> io::Result<()> {
        // The file that is being filled has to have room as well, and its compressed copy beside
        // it.
        let spare = 2 * self.limits.file_bytes_max as u64;
        let bytes_max = self.limits.bytes_max.saturating_sub(spare);
        files::remove_old(&self.dir, bytes_max, now.seconds_before(self.limits.seconds_max))
    }

    /// Removes old files, compresses those of earlier runs, and tells how many records were
    /// dropped.
    fn look_after_files(&mut self, now: RecordTime) {
        let tidied = self.remove_old(now).and_then(|()| {
            let current = self.file.as_ref().map(|open| open.info.start);
            let files = files::list(&self.dir)?;
            files
                .iter()
                .filter(|file| !file.is_compressed && Some(file.start) != current)
                .try_for_each(RecordFile::compress)
        });
        if let Err(error) = tidied {
            tracing::warn!(%error, "failed to clean up log files");
        }
        let dropped = self.shared.upgrade().map_or(0, |shared| shared.dropped.get());
        if dropped > self.dropped_before {
            let text =
                "log entries were dropped because they arrived faster than they could be written";
            let record = Record::new(RecordLevel::Warn, "records_dropped", text)
                .with("records", dropped - self.dropped_before);
            self.dropped_before = dropped;
            self.add(&record);
        }
    }
}

/// A new file for `lines`, if the disk has room to spare.
fn open(dir: &Path, lines: &[u8]) -> io::Result<OpenFile> {
    make_missing_folder(dir)?;
    let disk = rustix::fs::statvfs(dir)?;
    let (free, all) = (disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize);
    if free < DISK_FREE_BYTES_MIN.min(all / DISK_FREE_PART_MIN) {
        return Err(io::Error::other(
            "not enough disk space for logs; the remaining space is reserved for data",
        ));
    }
    let start = search::time_of(lines).and_then(|time| time.parse().ok()).unwrap_or_default();
    let path = RecordFile::path_for(dir, start);
    let file = OpenOptions::new().create_new(true).append(true).open(&path)?;
    Ok(OpenFile { file, info: RecordFile { start, path, bytes: 0, is_compressed: false } })
}
