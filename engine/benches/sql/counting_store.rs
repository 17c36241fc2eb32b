//! Wraps RocksDB to count the bytes of its write batches.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::kv::{
    Cf, KvScan, KvSnapshot, KvStore, Result, StoreEnv, StoreOptions, StoreWrite, WriteBatch,
};

use crate::costs::STATE_BYTES;

pub(crate) struct CountingEnv(pub(crate) RocksEnv);

impl StoreEnv for CountingEnv {
    fn open(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        Ok(Arc::new(CountingStore(self.0.open(dir, spec)?)))
    }

    fn open_read_only(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        self.0.open_read_only(dir, spec)
    }
}

struct CountingStore(Arc<dyn KvStore>);

impl KvStore for CountingStore {
    fn write(&self, batch: WriteBatch, sync: bool) -> Result<()> {
        let sizes = batch.writes().iter().map(|write| match write {
            StoreWrite::Put { key, value, .. } => key.len() + value.len(),
            StoreWrite::Delete { key, .. } => key.len(),
            StoreWrite::DeleteRange { from, to, .. } => from.len() + to.len(),
        });
        STATE_BYTES.fetch_add(sizes.sum::<usize>() as u64, Relaxed);
        self.0.write(batch, sync)
    }

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.0.get(cf, key)
    }

    fn get_durable(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.0.get_durable(cf, key)
    }

    fn load(&self, cf: Cf, pairs: &mut dyn KvScan) -> Result<()> {
        self.0.load(cf, pairs)
    }

    fn compact(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<()> {
        self.0.compact(cf, from, to)
    }

    fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        self.0.snapshot()
    }

    fn flush(&self) -> Result<()> {
        self.0.flush()
    }

    fn checkpoint(&self, dir: &Path) -> Result<()> {
        self.0.checkpoint(dir)
    }

    fn is_stalled(&self) -> bool {
        self.0.is_stalled()
    }

    fn background_errors(&self) -> u64 {
        self.0.background_errors()
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        self.0.figures()
    }
}
