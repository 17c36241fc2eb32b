//! Test fixture: a log on real RocksDB behind a store that tests can watch, pause and break.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::kv::{
    self, Cf, KvSnapshot, KvStore, StoreEnv, StoreErrorKind, StoreOptions, WalMode, WriteBatch,
};
use bytes::Bytes;
use futures::FutureExt;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use parking_lot::{Condvar, Mutex};
use tempfile::TempDir;

use super::{LOG_FAMILIES, LogHooks, LogMetrics, LogOptions, LogStore};
use crate::base::runtime::spawn::{Spawner, ThreadSpawner};
use crate::base::time::clock::SystemClock;
use crate::base::types::{
    CommittedLeaderId, LogId, Payload, Proposal, ReplicatedEntry, TypeConfig,
};

pub(super) fn id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

/// An entry with a unique payload of at least `bytes` bytes.
pub(super) fn entry(term: u64, index: u64, bytes: usize) -> ReplicatedEntry {
    let seed = format!("{term}.{index}.");
    let payload: Vec<u8> = seed.bytes().cycle().take(bytes.max(seed.len())).collect();
    ReplicatedEntry {
        log_id: id(term, index),
        payload: Payload::Normal(Proposal(Bytes::from(payload))),
    }
}

/// Entries of `term` with the indexes in `range`.
pub(super) fn entries(term: u64, range: std::ops::Range<u64>) -> Vec<ReplicatedEntry> {
    range.map(|index| entry(term, index, 10)).collect()
}

/// A store that records writes, and can pause or fail them.
pub(super) struct StoreProbe {
    inner: Arc<dyn KvStore>,
    /// Every batch that was written, and whether it was synced.
    pub(super) written: Mutex<Vec<(WriteBatch, bool)>>,
    /// The number of writes started, including paused ones.
    pub(super) begun: AtomicU64,
    held: Mutex<bool>,
    released: Condvar,
    pub(super) broken: AtomicBool,
    /// Called once, right before the next scan.
    pub(super) before_scan: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    /// Called once, right before files are next deleted.
    pub(super) before_discard: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    /// Completed calls of [`KvStore::discard_files`].
    pub(super) discards: AtomicU64,
}

impl StoreProbe {
    pub(super) fn new(inner: Arc<dyn KvStore>) -> Arc<Self> {
        Arc::new(Self {
            inner,
            written: Mutex::default(),
            begun: AtomicU64::new(0),
            held: Mutex::new(false),
            released: Condvar::new(),
            broken: AtomicBool::new(false),
            before_scan: Mutex::new(None),
            before_discard: Mutex::new(None),
            discards: AtomicU64::new(0),
        })
    }

    /// Makes writes wait until [`StoreProbe::release`].
    pub(super) fn hold(&self) {
        *self.held.lock() = true;
    }

    pub(super) fn release(&self) {
        *self.held.lock() = false;
        self.released.notify_all();
    }

    /// Waits until `count` writes in total have started.
    pub(super) async fn begun(&self, count: u64) {
        while self.begun.load(Ordering::SeqCst) < count {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

impl KvStore for StoreProbe {
    fn get(&self, cf: Cf, key: &[u8]) -> kv::Result<Option<Vec<u8>>> {
        self.inner.get(cf, key)
    }

    fn get_durable(&self, cf: Cf, key: &[u8]) -> kv::Result<Option<Vec<u8>>> {
        self.inner.get_durable(cf, key)
    }

    fn write(&self, batch: WriteBatch, sync: bool) -> kv::Result<()> {
        self.begun.fetch_add(1, Ordering::SeqCst);
        let mut held = self.held.lock();
        while *held {
            self.released.wait(&mut held);
        }
        drop(held);
        if self.broken.load(Ordering::SeqCst) {
            return Err(kv::Error::new(StoreErrorKind::Io, "writing", "the disk is gone"));
        }
        self.inner.write(batch.clone(), sync)?;
        self.written.lock().push((batch, sync));
        Ok(())
    }

    fn discard_files(&self, cf: Cf, first: &[u8], last: &[u8]) -> kv::Result<()> {
        let before = self.before_discard.lock().take();
        if let Some(before) = before {
            before();
        }
        if self.broken.load(Ordering::SeqCst) {
            return Err(kv::Error::new(StoreErrorKind::Io, "deleting", "the disk is gone"));
        }
        self.inner.discard_files(cf, first, last)?;
        self.discards.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        let before = self.before_scan.lock().take();
        if let Some(before) = before {
            before();
        }
        self.inner.snapshot()
    }

    fn flush(&self) -> kv::Result<()> {
        self.inner.flush()
    }

    fn list_files(&self) -> Vec<kv::FamilyFiles> {
        self.inner.list_files()
    }

    fn checkpoint(&self, dir: &std::path::Path) -> kv::Result<()> {
        self.inner.checkpoint(dir)
    }

    fn is_stalled(&self) -> bool {
        self.inner.is_stalled()
    }

    fn background_errors(&self) -> u64 {
        self.inner.background_errors()
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        self.inner.figures()
    }
}

/// A log in its own directory.
pub(super) struct LogFixture {
    pub(super) log: LogStore,
    pub(super) probe: Arc<StoreProbe>,
    /// The reasons passed to the `fatal` hook.
    pub(super) fatal: Arc<Mutex<Vec<String>>>,
    /// The state's durable applied index.
    pub(super) durable: Arc<AtomicU64>,
    pub(super) options: LogOptions,
    pub(super) writers: WriterThreads,
    /// Dropped after the writers, because an open store still writes to its directory.
    pub(super) dir: TempDir,
}

/// Joins the writer threads on drop, because a process that exits while RocksDB is closing aborts.
/// It must be dropped after everything else that holds the store.
#[derive(Default)]
pub(super) struct WriterThreads(pub(super) ThreadSpawner);

impl Drop for WriterThreads {
    fn drop(&mut self) {
        self.0.join();
    }
}

impl LogFixture {
    pub(super) fn new() -> Self {
        Self::with(LogOptions::default())
    }

    pub(super) fn with(options: LogOptions) -> Self {
        let writers = WriterThreads::default();
        let dir = TempDir::new().unwrap();
        let probe = StoreProbe::new(open_store(dir.path().join("log")));
        let (fatal, durable) = (Arc::default(), Arc::new(AtomicU64::new(u64::MAX)));
        let log = open_log(probe.clone(), Arc::new(writers.0.clone()), &options, &fatal, &durable)
            .unwrap();
        Self { log, probe, fatal, durable, options, dir, writers }
    }

    /// Reopens the log, as after a restart of the process.
    pub(super) async fn reopen(self) -> Self {
        let Self { log, probe, fatal, durable, options, dir, writers } = self;
        let ended = Arc::downgrade(&probe);
        drop((log, probe));
        while ended.strong_count() > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // The last owner closes the store, and RocksDB modifies the directory until then.
        drop(writers);
        let writers = WriterThreads::default();
        let probe = StoreProbe::new(open_store(dir.path().join("log")));
        let log = open_log(probe.clone(), Arc::new(writers.0.clone()), &options, &fatal, &durable)
            .unwrap();
        Self { log, probe, fatal, durable, options, dir, writers }
    }

    /// Modifies the store directly, bypassing the log.
    pub(super) fn tamper(&self, change: impl FnOnce(&mut WriteBatch)) {
        let mut batch = WriteBatch::new();
        change(&mut batch);
        self.probe.inner.write(batch, true).unwrap();
    }

    /// Starts an append. The callback completes once the entries are durable.
    pub(super) async fn begin_append(
        &mut self,
        entries: Vec<ReplicatedEntry>,
    ) -> std::io::Result<AppendCallback> {
        let (tx, rx) = TypeConfig::oneshot();
        self.log.append(entries, IOFlushed::signal(tx)).await?;
        Ok(AppendCallback { rx })
    }

    /// Appends and waits until it is durable.
    pub(super) async fn append(&mut self, entries: Vec<ReplicatedEntry>) {
        self.begin_append(entries).await.unwrap().done().await.unwrap();
    }
}

type FlushReceiver =
    openraft::type_config::alias::OneshotReceiverOf<TypeConfig, std::io::Result<()>>;

/// A callback of `append`.
pub(super) struct AppendCallback {
    rx: FlushReceiver,
}

impl AppendCallback {
    pub(super) async fn done(self) -> std::io::Result<()> {
        self.rx.await.expect("the callback is called")
    }

    /// Whether the callback has been called. Do not poll again after it returns true.
    pub(super) fn is_done(&mut self) -> bool {
        (&mut self.rx).now_or_never().is_some()
    }
}

pub(super) fn open_log(
    store: Arc<dyn KvStore>,
    spawner: Arc<dyn Spawner>,
    options: &LogOptions,
    fatal: &Arc<Mutex<Vec<String>>>,
    durable: &Arc<AtomicU64>,
) -> Result<LogStore, super::Error> {
    let (fatal, durable) = (fatal.clone(), durable.clone());
    let hooks = LogHooks {
        durable_applied: Arc::new(move || Ok(Some(durable.load(Ordering::SeqCst)))),
        fatal: Arc::new(move |reason| fatal.lock().push(reason.to_owned())),
        clock: Arc::new(SystemClock::new()),
        metrics: LogMetrics::new(&prometheus::Registry::new()).unwrap(),
    };
    LogStore::open(store, spawner, options.clone(), hooks)
}

/// Opens RocksDB, retrying because a store that was just closed may still hold its lock.
pub(super) fn open_store(dir: PathBuf) -> Arc<dyn KvStore> {
    let spec = StoreOptions {
        families: LOG_FAMILIES,
        logging: WalMode::WriteAhead,
        write_buffer_bytes: 4 << 20,
    };
    let env = RocksEnv::new(1 << 20);
    for _ in 0..1000 {
        match env.open(&dir, &spec) {
            Ok(store) => return store,
            Err(error) if error.kind == StoreErrorKind::Busy || error.detail.contains("LOCK") => {
                std::thread::sleep(Duration::from_millis(5))
            }
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the store is still in use");
}
