//! The simulated storage: the ordered key-value interface over disks that outlive their nodes.
//!
//! A write is pending until it is synced (stores with a write-ahead log) or flushed (stores without
//! one, all families at once, also in the background without a call). A power cut keeps what is
//! durable and, of a log, a prefix of the rest. Real files appear only where the product moves
//! files: checkpoints, and the folder that says which state is in force. They count as durable when
//! they are written; that is a limit of this model.

mod capacity;
mod content;
mod damage;
mod disk;
mod faults;
mod file;

use std::path::Path;
use std::sync::Arc;

use aerodb_engine::kv::{
    Cf, Error, KeyValue, KvScan, KvSnapshot, KvStore, Result, StoreEnv, StoreErrorKind,
    StoreOptions, WalMode, WriteBatch,
};
use bytes::Bytes;
use rand::RngExt;

pub use capacity::{DISK_BYTES, SimDiskCapacity};
pub use content::SimStoreContent;
pub use damage::SimStoreDamage;
pub use disk::{DiskObserver, NoDiskObserver, SimDisk, SimStoreRole};
pub use faults::DiskFaultRates;

use content::range;
use damage::SimWalTail;
use disk::{SimDamagedRecords, SimVolume, check_damage, unknown};
use file::SimFolderContent;

/// Opens stores on one node's disk, for one life of the node.
pub struct SimEnv {
    disk: SimDisk,
    life: u64,
}

impl SimEnv {
    /// The stores of `disk`, until its next crash.
    pub fn new(disk: SimDisk) -> Self {
        let life = disk.inner.lock().life;
        Self { disk, life }
    }
}

impl StoreEnv for SimEnv {
    fn open(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        let id = match file::look(dir)? {
            SimFolderContent::Live(id) => id,
            found => {
                let (content, damaged) = match found {
                    SimFolderContent::Checkpoint => file::read(
                        dir,
                        SimVolume::new(spec.logging, SimStoreContent::default()).digested(),
                    )?,
                    _ => (SimStoreContent::new(spec.families.len()), SimDamagedRecords::new()),
                };
                if !damaged.is_empty() {
                    self.disk.watch.adopted_damage();
                }
                let mut volume = SimVolume::new(spec.logging, content);
                volume.damaged = damaged;
                let id = self.disk.add(volume);
                file::mark_live(dir, id)?;
                id
            }
        };
        let content = {
            let mut inner = self.disk.inner.lock();
            let (volume, ..) = inner.volume(id, self.life)?;
            if volume.open {
                return Err(Error::new(
                    StoreErrorKind::Busy,
                    "opening the store",
                    "it is open already",
                ));
            }
            check_readable(volume)?;
            if volume.tail != SimWalTail::Intact {
                return Err(Error::corruption("opening the store", "the WAL has a damaged tail"));
            }
            volume.start_new_wal();
            volume.open = true;
            volume.now.clone()
        };
        self.disk.watch.opened(SimStoreRole::of(spec.logging), &content);
        let families = spec.families.len();
        Ok(Arc::new(SimStore {
            disk: self.disk.clone(),
            id,
            life: self.life,
            logging: spec.logging,
            families,
        }))
    }

    fn open_read_only(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        match file::look(dir)? {
            SimFolderContent::Checkpoint => {
                let (content, damaged) = file::read(dir, |_, _| false).inspect_err(|_| {
                    if file::is_raft_snapshot(dir)
                        && let Ok(table) = file::read_table(dir)
                    {
                        self.disk.watch.read_corrupt_snapshot(&table);
                    }
                })?;
                Ok(Arc::new(ReadOnlySimStore(SimSnapshot { content, damaged })))
            }
            SimFolderContent::Live(id) => {
                let mut inner = self.disk.inner.lock();
                let (volume, ..) = inner.volume(id, self.life)?;
                check_readable(volume)?;
                let view =
                    SimSnapshot { content: volume.now.clone(), damaged: volume.damaged.clone() };
                Ok(Arc::new(ReadOnlySimStore(view)))
            }
            SimFolderContent::Nothing => {
                let problem =
                    format!("{} holds no store of {} families", dir.display(), spec.families.len());
                Err(Error::new(StoreErrorKind::Io, "opening the store for reading", problem))
            }
        }
    }

    fn has_torn_tail(&self, dir: &Path, _spec: &StoreOptions) -> Result<bool> {
        let SimFolderContent::Live(id) = file::look(dir)? else { return Ok(false) };
        match self.disk.inner.lock().volume(id, self.life)?.0.tail {
            SimWalTail::Intact => Ok(false),
            SimWalTail::Torn => Ok(true),
            SimWalTail::Lost => {
                Err(Error::corruption("checking the WAL", "synced writes are missing"))
            }
        }
    }

    fn drop_torn_tail(&self, dir: &Path, _copy_prefix: &Path) -> Result<()> {
        if let SimFolderContent::Live(id) = file::look(dir)? {
            self.disk.inner.lock().volume(id, self.life)?.0.tail = SimWalTail::Intact;
        }
        Ok(())
    }
}

fn check_readable(volume: &SimVolume) -> Result<()> {
    if volume.unreadable {
        return Err(Error::corruption("opening the store", "checksum mismatch"));
    }
    Ok(())
}

/// An open store.
struct SimStore {
    disk: SimDisk,
    id: u64,
    life: u64,
    logging: WalMode,
    families: usize,
}

impl SimStore {
    fn role(&self) -> SimStoreRole {
        SimStoreRole::of(self.logging)
    }

    fn check(&self, cf: Cf) -> Result<()> {
        if usize::from(cf.0) < self.families { Ok(()) } else { Err(unknown(cf)) }
    }
}

impl KvStore for SimStore {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.check(cf)?;
        let mut inner = self.disk.inner.lock();
        inner.check_read(self.id, self.life, cf, key)?;
        let (volume, ..) = inner.volume(self.id, self.life)?;
        Ok(volume.now.get(cf, key).map(|value| value.to_vec()))
    }

    fn get_durable(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.check(cf)?;
        let mut inner = self.disk.inner.lock();
        inner.check_read(self.id, self.life, cf, key)?;
        let (volume, ..) = inner.volume(self.id, self.life)?;
        // As RocksDB: where there is a log, everything written counts as persisted.
        let content =
            if volume.logging == WalMode::WriteAhead { &volume.now } else { volume.durable() };
        Ok(content.get(cf, key).map(|value| value.to_vec()))
    }

    fn write(&self, batch: WriteBatch, sync: bool) -> Result<()> {
        let written = {
            let mut inner = self.disk.inner.lock();
            let flushed = inner.write(self.id, self.life, &batch, sync);
            flushed
                .and_then(|flushed| Ok((flushed, inner.volume(self.id, self.life)?.0.now.clone())))
        };
        let (flushed, content) =
            written.inspect_err(|_| self.disk.watch.failed(self.role(), &batch))?;
        if let Some(flushed) = flushed {
            self.disk.watch.durable(self.role(), &flushed);
        }
        self.disk.watch.wrote(self.role(), &batch, &content, sync);
        Ok(())
    }

    /// The checker recognizes this deletion by its empty start key.
    fn discard_files(&self, cf: Cf, first: &[u8], last: &[u8]) -> Result<()> {
        let mut batch = WriteBatch::new();
        batch.delete_range(cf, first, [last, &[0]].concat());
        self.write(batch, self.logging == WalMode::WriteAhead)
    }

    fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        let mut inner = self.disk.inner.lock();
        match inner.volume(self.id, self.life) {
            Ok((volume, ..)) => Arc::new(SimSnapshot {
                content: volume.now.clone(),
                damaged: volume.damaged.clone(),
            }),
            Err(error) => Arc::new(BrokenSimStore(error)),
        }
    }

    fn flush(&self) -> Result<()> {
        let content = self.disk.inner.lock().flush(self.id, self.life)?;
        self.disk.watch.durable(self.role(), &content);
        Ok(())
    }

    fn checkpoint(&self, dir: &Path) -> Result<()> {
        if dir.exists() {
            return Err(Error::new(
                StoreErrorKind::Io,
                "beginning a checkpoint",
                "the folder exists",
            ));
        }
        let content = self.disk.inner.lock().flush(self.id, self.life)?;
        self.disk.watch.durable(self.role(), &content);
        let mut inner = self.disk.inner.lock();
        let mut damaged = inner.volume(self.id, self.life)?.0.damaged.clone();
        if file::is_raft_snapshot(dir) {
            damaged.extend(inner.choose_snapshot_damage(&content));
        }
        file::write(dir, &content, &damaged)
    }

    fn is_stalled(&self) -> bool {
        let mut inner = self.disk.inner.lock();
        inner
            .volume(self.id, self.life)
            .is_ok_and(|(_, rng, faults)| faults.stalls > 0.0 && rng.random_bool(faults.stalls))
    }

    fn background_errors(&self) -> u64 {
        0
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }
}

impl Drop for SimStore {
    fn drop(&mut self) {
        if let Ok((volume, ..)) = self.disk.inner.lock().volume(self.id, self.life) {
            volume.open = false;
        }
    }
}

/// A consistent view.
#[derive(Clone)]
struct SimSnapshot {
    content: SimStoreContent,
    damaged: SimDamagedRecords,
}

impl KvSnapshot for SimSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        check_damage(&self.damaged, cf, key)?;
        let family = self.content.family(cf).ok_or_else(|| unknown(cf))?;
        Ok(family.get(key).map(|value| value.to_vec()))
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        let Some(family) = self.content.family(cf) else {
            return Box::new(BrokenSimStore(unknown(cf)));
        };
        let pairs = range(family, from, to);
        let pairs: SimOrderedPairs<'a> =
            if reverse { Box::new(pairs.rev()) } else { Box::new(pairs) };
        Box::new(SimScan { view: self, cf, pairs })
    }

    fn share_files(&self, _collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        Ok(Arc::new(self.clone()))
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(self.clone())
    }
}

type SimOrderedPairs<'a> = Box<dyn Iterator<Item = (&'a Bytes, &'a Bytes)> + 'a>;

struct SimScan<'a> {
    view: &'a SimSnapshot,
    cf: Cf,
    pairs: SimOrderedPairs<'a>,
}

impl KvScan for SimScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        let Some((key, value)) = self.pairs.next() else { return Ok(None) };
        check_damage(&self.view.damaged, self.cf, key)?;
        Ok(Some((key, value)))
    }
}

/// A store that cannot be used any more.
struct BrokenSimStore(Error);

impl KvSnapshot for BrokenSimStore {
    fn get(&self, _cf: Cf, _key: &[u8]) -> Result<Option<Vec<u8>>> {
        Err(self.0.clone())
    }

    fn scan<'a>(
        &'a self,
        _cf: Cf,
        _from: &[u8],
        _to: &[u8],
        _reverse: bool,
    ) -> Box<dyn KvScan + 'a> {
        Box::new(BrokenSimStore(self.0.clone()))
    }

    fn share_files(&self, _collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        Err(self.0.clone())
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(Self(self.0.clone()))
    }
}

impl KvScan for BrokenSimStore {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        Err(self.0.clone())
    }
}

/// A store opened for reading only.
struct ReadOnlySimStore(SimSnapshot);

impl KvStore for ReadOnlySimStore {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.0.get(cf, key)
    }

    fn get_durable(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.0.get(cf, key)
    }

    fn write(&self, _batch: WriteBatch, _sync: bool) -> Result<()> {
        Err(read_only("writing"))
    }

    fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(SimSnapshot { content: self.0.content.clone(), damaged: self.0.damaged.clone() })
    }

    fn flush(&self) -> Result<()> {
        Err(read_only("flushing"))
    }

    fn checkpoint(&self, _dir: &Path) -> Result<()> {
        Err(read_only("beginning a checkpoint"))
    }

    fn is_stalled(&self) -> bool {
        false
    }

    fn background_errors(&self) -> u64 {
        0
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }
}

fn read_only(what: &'static str) -> Error {
    Error::new(StoreErrorKind::Io, what, "the store is open for reading only")
}
