//! Store wrappers that report every error immediately, whether in a client's read or in apply (A7).

use std::path::Path;
use std::sync::Arc;

use super::{
    Cf, Error, FamilyFiles, KeyRange, KeyValue, KvScan, KvSnapshot, KvStore, RecentWrites, Result,
    StoreEnv, StoreErrorKind, StoreOptions, StoreSequences, UnflushedData, WriteBatch,
};

/// Called with an error before it is returned.
pub type OnError = Arc<dyn Fn(&Error) + Send + Sync>;

/// An environment that reports every error of its stores. Read-only stores are excluded, because
/// their callers expect damaged files.
pub struct ErrorReportingEnv {
    env: Arc<dyn StoreEnv>,
    on_error: OnError,
}

impl ErrorReportingEnv {
    /// Wraps `env` so that its stores report their errors to `on_error`.
    pub fn new(env: Arc<dyn StoreEnv>, on_error: OnError) -> Self {
        Self { env, on_error }
    }
}

impl StoreEnv for ErrorReportingEnv {
    fn open(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        Ok(Arc::new(ErrorReporting {
            inner: self.env.open(dir, spec)?,
            on_error: self.on_error.clone(),
        }))
    }

    fn open_read_only(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        self.env.open_read_only(dir, spec)
    }

    fn verify(&self, dir: &Path, spec: &StoreOptions, bytes_per_second: Option<u64>) -> Result<()> {
        self.env.verify(dir, spec, bytes_per_second)
    }

    fn has_torn_tail(&self, dir: &Path, spec: &StoreOptions) -> Result<bool> {
        self.env.has_torn_tail(dir, spec)
    }

    fn drop_torn_tail(&self, dir: &Path, copy_prefix: &Path) -> Result<()> {
        self.env.drop_torn_tail(dir, copy_prefix)
    }
}

/// A store, snapshot or scan that reports its errors.
struct ErrorReporting<T> {
    inner: T,
    on_error: OnError,
}

fn report_failure<T>(result: Result<T>, on_error: &OnError) -> Result<T> {
    let is_bad = |error: &&Error| error.kind != StoreErrorKind::NotInMemory;
    if let Some(error) = result.as_ref().err().filter(is_bad) {
        on_error(error);
    }
    result
}

impl KvStore for ErrorReporting<Arc<dyn KvStore>> {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        report_failure(self.inner.get(cf, key), &self.on_error)
    }

    fn get_durable(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        report_failure(self.inner.get_durable(cf, key), &self.on_error)
    }

    fn write(&self, batch: WriteBatch, sync: bool) -> Result<()> {
        report_failure(self.inner.write(batch, sync), &self.on_error)
    }

    fn discard_files(&self, cf: Cf, first: &[u8], last: &[u8]) -> Result<()> {
        report_failure(self.inner.discard_files(cf, first, last), &self.on_error)
    }

    fn compact(&self, cf: Cf, first: &[u8], last: &[u8]) -> Result<()> {
        report_failure(self.inner.compact(cf, first, last), &self.on_error)
    }

    fn forget_deleted_files(&self) -> Result<()> {
        report_failure(self.inner.forget_deleted_files(), &self.on_error)
    }

    fn list_files(&self) -> Vec<FamilyFiles> {
        self.inner.list_files()
    }

    fn read_sequences(&self) -> StoreSequences {
        self.inner.read_sequences()
    }

    fn adjust_cache_warming(&self, families: &[Cf]) -> Result<()> {
        self.inner.adjust_cache_warming(families)
    }

    fn adjust_compactions(&self, free_bytes: u64, writes: RecentWrites) -> Result<()> {
        self.inner.adjust_compactions(free_bytes, writes)
    }

    fn take_skipped_keys(&self) -> u64 {
        self.inner.take_skipped_keys()
    }

    fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(ErrorReporting { inner: self.inner.snapshot(), on_error: self.on_error.clone() })
    }

    fn flush(&self) -> Result<()> {
        report_failure(self.inner.flush(), &self.on_error)
    }

    fn checkpoint(&self, dir: &Path) -> Result<()> {
        report_failure(self.inner.checkpoint(dir), &self.on_error)
    }

    #[cfg(test)]
    fn wait_for_compactions(&self) {
        self.inner.wait_for_compactions();
    }

    fn is_stalled(&self) -> bool {
        self.inner.is_stalled()
    }

    fn compaction_backlog(&self) -> u32 {
        self.inner.compaction_backlog()
    }

    fn background_errors(&self) -> u64 {
        self.inner.background_errors()
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        self.inner.figures()
    }
}

impl KvSnapshot for ErrorReporting<Arc<dyn KvSnapshot>> {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        report_failure(self.inner.get(cf, key), &self.on_error)
    }

    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>> {
        report_failure(self.inner.get_many(cf, keys), &self.on_error)
    }

    fn bytes_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<u64> {
        report_failure(self.inner.bytes_between(cf, from, to), &self.on_error)
    }

    fn unflushed_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<UnflushedData> {
        report_failure(self.inner.unflushed_between(cf, from, to), &self.on_error)
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        Box::new(ErrorReporting {
            inner: self.inner.scan(cf, from, to, reverse),
            on_error: self.on_error.clone(),
        })
    }

    fn scan_ranges<'a>(&'a self, cf: Cf, ranges: Vec<KeyRange>) -> Box<dyn KvScan + 'a> {
        Box::new(ErrorReporting {
            inner: self.inner.scan_ranges(cf, ranges),
            on_error: self.on_error.clone(),
        })
    }

    fn share_files(&self, collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        let inner = self.inner.share_files(collection)?;
        Ok(Arc::new(ErrorReporting { inner, on_error: self.on_error.clone() }))
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(ErrorReporting { inner: self.inner.in_memory(), on_error: self.on_error.clone() })
    }
}

impl KvScan for ErrorReporting<Box<dyn KvScan + '_>> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        report_failure(self.inner.next(), &self.on_error)
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::storage::kv::WalMode;
    use crate::storage::kv::rocks::RocksEnv;

    const A: Cf = Cf(0);
    const SPEC: StoreOptions = StoreOptions {
        families: &["a"],
        logging: WalMode::WriteAhead,
        write_buffer_bytes: 1 << 20,
    };

    /// Damages every block of every table in `dir`.
    fn damage(dir: &Path) {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "sst") {
                let mut bytes = std::fs::read(&path).unwrap();
                bytes[10] ^= 0x40;
                std::fs::write(&path, bytes).unwrap();
            }
        }
    }

    #[test]
    fn damaged_block_is_reported_by_every_read() {
        let reads: [fn(&dyn KvStore) -> Option<Error>; 3] = [
            |store| store.get(A, b"k").err(),
            |store| store.snapshot().get(A, b"k").err(),
            |store| store.snapshot().scan(A, b"", b"z", false).next().err(),
        ];
        for read in reads {
            let (dir, heard) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(Vec::new())));
            let open = || {
                let heard = heard.clone();
                let on_error: OnError = Arc::new(move |error| heard.lock().push(error.kind));
                ErrorReportingEnv::new(Arc::new(RocksEnv::new(1 << 20)), on_error)
                    .open(dir.path(), &SPEC)
                    .unwrap()
            };
            let store = open();
            let mut batch = WriteBatch::new();
            batch.put(A, "k", "v");
            store.write(batch, true).unwrap();
            store.flush().unwrap();
            drop(store);
            damage(dir.path());
            let unread = open().snapshot().in_memory().get(A, b"k").map_err(|error| error.kind);
            assert_eq!(
                (unread, heard.lock().len()),
                (Err(StoreErrorKind::NotInMemory), 0),
                "nothing to be told of"
            );
            let met = read(&*open()).expect("the damage is met");
            assert_eq!(
                (met.kind, &heard.lock()[..]),
                (StoreErrorKind::Corruption, &[StoreErrorKind::Corruption][..])
            );
        }
    }
}
