//! A node's disk. It outlives the node: a crash leaves what is durable, and of the rest what chance
//! leaves.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use aerodb_engine::kv::{Cf, Error, Result, StoreErrorKind, WalMode, WriteBatch};
use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::capacity::{SimDiskCapacity, SimDiskSpace};
use super::content::{SimDigestFilter, SimStoreContent};
use super::damage::SimWalTail;
use super::faults::DiskFaultRates;

/// Synced writes at the end of a WAL that damage can hide, at most.
const WAL_SYNCS_MAX: usize = 12;

/// Records whose block is damaged.
pub(super) type SimDamagedRecords = BTreeSet<(Cf, Bytes)>;

/// Told of what happens on disks, as it happens.
pub trait DiskObserver: Send + Sync + 'static {
    /// `batch` was written to the store `role`; `content` is what it holds now. `durable` says
    /// whether the write, and all before it, would be found after a power cut.
    fn wrote(
        &self,
        role: SimStoreRole,
        batch: &WriteBatch,
        content: &SimStoreContent,
        durable: bool,
    );

    /// Writing `batch` to the store `role` failed: after a power cut it may be found all the same.
    fn failed(&self, role: SimStoreRole, batch: &WriteBatch);

    /// All of `content` is durable in the store `role`.
    fn durable(&self, role: SimStoreRole, content: &SimStoreContent);

    /// The store `role` was opened and holds `content`.
    fn opened(&self, role: SimStoreRole, content: &SimStoreContent);

    /// A checkpoint with damaged blocks was opened as a live store.
    fn adopted_damage(&self);

    /// A Raft snapshot that the node has built or accepted was opened, and its `table` does not
    /// match its checksum.
    fn read_corrupt_snapshot(&self, table: &[u8]);
}

/// An observer that ignores every event.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoDiskObserver;

impl DiskObserver for NoDiskObserver {
    fn wrote(&self, _: SimStoreRole, _: &WriteBatch, _: &SimStoreContent, _: bool) {}
    fn failed(&self, _: SimStoreRole, _: &WriteBatch) {}
    fn durable(&self, _: SimStoreRole, _: &SimStoreContent) {}
    fn opened(&self, _: SimStoreRole, _: &SimStoreContent) {}
    fn adopted_damage(&self) {}
    fn read_corrupt_snapshot(&self, _: &[u8]) {}
}

/// Role of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SimStoreRole {
    /// Raft's log.
    Log,
    /// The state.
    State,
}

impl SimStoreRole {
    pub(super) fn of(logging: WalMode) -> Self {
        match logging {
            WalMode::WriteAhead => Self::Log,
            WalMode::None => Self::State,
        }
    }

    /// Data that is equal on all nodes at the same applied index. History and the feed are left
    /// out: each node trims them by itself, and the engine's own digest covers them.
    fn digested(self) -> SimDigestFilter {
        const DOC: Cf = Cf(0);
        const META: Cf = Cf(5);
        match self {
            Self::Log => |_, _| false,
            Self::State => {
                |cf, key| cf == DOC || (cf == META && !matches!(key.first(), Some(b'r' | b'd')))
            }
        }
    }
}

/// A disk. Clones are the same disk.
#[derive(Clone)]
pub struct SimDisk {
    pub(super) inner: Arc<Mutex<SimDiskState>>,
    pub(super) watch: Arc<dyn DiskObserver>,
}

pub(super) struct SimDiskState {
    pub(super) volumes: BTreeMap<u64, SimVolume>,
    next: u64,
    /// Counts the lives of the node: what an earlier one opened is gone.
    pub(super) life: u64,
    pub(super) faults: DiskFaultRates,
    space: SimDiskSpace,
    /// Each new Raft snapshot has a damaged block.
    pub(super) damages_snapshots: bool,
    /// Something has failed in this life.
    failed: bool,
    pub(super) rng: SmallRng,
}

/// Data of one store on the disk.
#[derive(Clone)]
pub(super) struct SimVolume {
    pub(super) logging: WalMode,
    pub(super) open: bool,
    pub(super) now: SimStoreContent,
    durable: SimStoreContent,
    /// Written since the last sync.
    pending: Vec<WriteBatch>,
    /// A background flush under way.
    flushing: Option<SimStoreContent>,
    /// The durable content before each of the last syncs of the current WAL, oldest first.
    before_syncs: VecDeque<SimStoreContent>,
    /// Records that cannot be read.
    pub(super) damaged: SimDamagedRecords,
    /// The store is too damaged to open.
    pub(super) unreadable: bool,
    /// The state of the end of the WAL.
    pub(super) tail: SimWalTail,
    /// A write has failed: the store takes no more until it is opened again, as RocksDB does.
    failed: bool,
}

impl SimVolume {
    pub(super) fn new(logging: WalMode, content: SimStoreContent) -> Self {
        Self {
            logging,
            open: false,
            durable: content.clone(),
            now: content,
            pending: Vec::new(),
            flushing: None,
            damaged: BTreeSet::new(),
            before_syncs: VecDeque::new(),
            unreadable: false,
            tail: SimWalTail::Intact,
            failed: false,
        }
    }

    pub(super) fn role(&self) -> SimStoreRole {
        SimStoreRole::of(self.logging)
    }

    pub(super) fn digested(&self) -> SimDigestFilter {
        self.role().digested()
    }

    /// The number of synced writes that [`Self::undo_syncs`] can undo.
    pub(super) fn syncs_in_wal(&self) -> usize {
        self.before_syncs.len()
    }

    /// Loses the last `syncs` synced writes and everything after them.
    pub(super) fn undo_syncs(&mut self, syncs: usize) {
        let first = self.before_syncs.len() - syncs;
        self.durable = self.before_syncs[first].clone();
        self.now = self.durable.clone();
        self.before_syncs.truncate(first);
    }

    /// RocksDB moves the WAL into tables when it flushes or opens a store.
    pub(super) fn start_new_wal(&mut self) {
        self.before_syncs.clear();
    }

    /// Data that would survive a power cut now.
    pub(super) fn durable(&self) -> &SimStoreContent {
        &self.durable
    }

    fn sync(&mut self) {
        if self.before_syncs.len() == WAL_SYNCS_MAX {
            self.before_syncs.pop_front();
        }
        self.before_syncs.push_back(std::mem::replace(&mut self.durable, self.now.clone()));
        self.pending.clear();
        self.flushing = None;
    }

    /// A power cut. Of what was not synced a prefix survives, never anything behind a hole.
    fn cut(&mut self, rng: &mut SmallRng) {
        let survive = match rng.random_range(0..3) {
            0 => 0,
            1 => self.pending.len(),
            _ => rng.random_range(0..=self.pending.len()),
        };
        let digested = self.digested();
        for batch in self.pending.drain(..).take(survive) {
            batch.writes().iter().for_each(|write| self.durable.apply(write, digested));
        }
        if let Some(flushing) = self.flushing.take()
            && rng.random_bool(0.5)
        {
            self.durable = flushing;
        }
        self.now = self.durable.clone();
        self.open = false;
        self.failed = false;
    }
}

impl SimDisk {
    /// An empty disk; what chance decides on it follows from `seed`.
    pub fn new(seed: u64, watch: Arc<dyn DiskObserver>) -> Self {
        let inner = SimDiskState {
            volumes: BTreeMap::new(),
            next: 1,
            life: 0,
            faults: DiskFaultRates::none(),
            space: SimDiskSpace::default(),
            damages_snapshots: false,
            failed: false,
            rng: SmallRng::seed_from_u64(seed),
        };
        Self { inner: Arc::new(Mutex::new(inner)), watch }
    }

    /// From now on these faults happen.
    pub fn set_faults(&self, faults: DiskFaultRates) {
        self.inner.lock().faults = faults;
    }

    /// The faults that happen now.
    pub fn faults(&self) -> DiskFaultRates {
        self.inner.lock().faults.clone()
    }

    /// From now on the disk holds this much.
    pub fn set_capacity(&self, capacity: SimDiskCapacity) {
        self.inner.lock().space.capacity = capacity;
    }

    /// Its size, or 0 if it is unbounded.
    pub fn size_bytes(&self) -> u64 {
        self.inner.lock().space.size_bytes()
    }

    /// Its free space, or `None` if it is unbounded.
    pub fn free_bytes(&self) -> Option<u64> {
        self.inner.lock().space.free_bytes()
    }

    /// Whether a read or a write has failed in this life of the node, other than on what a bit flip
    /// has hit.
    pub fn has_failed(&self) -> bool {
        self.inner.lock().failed
    }

    /// The node's process ended, or its machine lost power: what was not durable is gone, or some
    /// of it.
    pub fn crash(&self) {
        let inner = &mut *self.inner.lock();
        inner.life += 1;
        inner.failed = false;
        for volume in inner.volumes.values_mut() {
            volume.cut(&mut inner.rng);
        }
    }

    /// Replaces this disk with a crash-consistent snapshot of `source`.
    pub fn copy_from(&self, source: &Self) {
        {
            let source = source.inner.lock();
            let mut inner = self.inner.lock();
            inner.volumes.clone_from(&source.volumes);
            inner.next = source.next;
        }
        self.crash();
    }

    /// Everything on the disk is gone. The node must not be running.
    pub fn wipe(&self) {
        let mut inner = self.inner.lock();
        inner.life += 1;
        inner.volumes.clear();
        inner.space.clear();
        inner.damages_snapshots = false;
    }

    /// What the node's open state holds now.
    pub(crate) fn read_state(&self) -> Option<SimStoreContent> {
        let inner = self.inner.lock();
        let mut volumes = inner.volumes.values().rev();
        volumes.find(|it| it.open && it.role() == SimStoreRole::State).map(|it| it.now.clone())
    }

    /// True when the node's log holds a vote, and not the note that it is still learning what it
    /// had forgotten.
    pub fn has_learned(&self) -> bool {
        const META: Cf = Cf(1);
        let inner = self.inner.lock();
        let log = inner.volumes.values().rev().find(|volume| volume.logging == WalMode::WriteAhead);
        log.is_some_and(|log| {
            log.durable.get(META, b"vote").is_some()
                && log.durable.get(META, b"lost_log").is_none()
                && log.durable.get(META, b"relearning").is_none()
        })
    }

    pub(super) fn add(&self, volume: SimVolume) -> u64 {
        let mut inner = self.inner.lock();
        let id = inner.next;
        inner.next += 1;
        inner.volumes.insert(id, volume);
        id
    }
}

/// State of a call to a store.
struct SimStoreCall<'a> {
    volume: &'a mut SimVolume,
    rng: &'a mut SmallRng,
    faults: &'a DiskFaultRates,
    failed: &'a mut bool,
}

impl SimDiskState {
    pub(super) fn volume(
        &mut self,
        id: u64,
        life: u64,
    ) -> Result<(&mut SimVolume, &mut SmallRng, &DiskFaultRates)> {
        let SimStoreCall { volume, rng, faults, .. } = self.open(id, life)?;
        Ok((volume, rng, faults))
    }

    fn open(&mut self, id: u64, life: u64) -> Result<SimStoreCall<'_>> {
        if life != self.life {
            return Err(Error::new(
                StoreErrorKind::Misuse,
                "using a store",
                "its process has ended",
            ));
        }
        let volume = self.volumes.get_mut(&id);
        let volume = volume
            .ok_or_else(|| Error::new(StoreErrorKind::Misuse, "using a store", "it was wiped"))?;
        Ok(SimStoreCall {
            volume,
            rng: &mut self.rng,
            faults: &self.faults,
            failed: &mut self.failed,
        })
    }

    /// Fails now and then, and always on a record that a bit flip has hit.
    pub(super) fn check_read(&mut self, id: u64, life: u64, cf: Cf, key: &[u8]) -> Result<()> {
        let SimStoreCall { volume, rng, faults, failed } = self.open(id, life)?;
        if faults.read_fails > 0.0 && rng.random_bool(faults.read_fails) {
            *failed = true;
            return Err(Error::new(StoreErrorKind::Io, "reading", "input/output error"));
        }
        check_damage(&volume.damaged, cf, key)
    }

    /// Writes `batch`; gives what a background flush made durable meanwhile.
    pub(super) fn write(
        &mut self,
        id: u64,
        life: u64,
        batch: &WriteBatch,
        sync: bool,
    ) -> Result<Option<SimStoreContent>> {
        let is_exhausted = self.space.free_bytes() == Some(0);
        let SimStoreCall { volume, rng, faults, failed } = self.open(id, life)?;
        if sync && volume.logging == WalMode::None {
            return Err(Error::new(
                StoreErrorKind::Misuse,
                "writing",
                "a store without a log cannot sync a write",
            ));
        }
        if volume.failed {
            return Err(Error::new(StoreErrorKind::Io, "writing", "an earlier write has failed"));
        }
        if faults.full || is_exhausted {
            (volume.failed, *failed) = (true, true);
            return Err(Error::new(StoreErrorKind::NoSpace, "writing", "no space left on device"));
        }
        if faults.write_fails > 0.0 && rng.random_bool(faults.write_fails) {
            (volume.failed, *failed) = (true, true);
            if rng.random_bool(0.5) && volume.logging == WalMode::WriteAhead {
                volume.pending.push(batch.clone());
            }
            return Err(Error::new(StoreErrorKind::Io, "writing", "input/output error"));
        }
        let digested = volume.digested();
        for write in batch.writes() {
            if let Some(cf) =
                [write].into_iter().map(family_of).find(|cf| volume.now.family(*cf).is_none())
            {
                return Err(unknown(cf));
            }
        }
        let mut flushed = None;
        if volume.logging == WalMode::None {
            if rng.random_bool(faults.flush_ends)
                && let Some(done) = volume.flushing.take()
            {
                volume.durable = done.clone();
                flushed = Some(done);
            }
            if volume.flushing.is_none() && rng.random_bool(faults.flushes) {
                volume.flushing = Some(volume.now.clone());
            }
        }
        for write in batch.writes() {
            volume.heal(write);
            volume.now.apply(write, digested);
        }
        let lies = faults.lies;
        if volume.logging == WalMode::WriteAhead {
            volume.pending.push(batch.clone());
        }
        if sync && !lies {
            volume.sync();
        }
        let role = volume.role();
        let bytes = volume.now.disk_bytes();
        self.space.record(role, bytes);
        Ok(flushed)
    }

    pub(super) fn flush(&mut self, id: u64, life: u64) -> Result<SimStoreContent> {
        let SimStoreCall { volume, rng, faults, failed } = self.open(id, life)?;
        if faults.full {
            *failed = true;
            return Err(Error::new(StoreErrorKind::NoSpace, "flushing", "no space left on device"));
        }
        if volume.failed || (faults.write_fails > 0.0 && rng.random_bool(faults.write_fails)) {
            (volume.failed, *failed) = (true, true);
            return Err(Error::new(StoreErrorKind::Io, "flushing", "input/output error"));
        }
        volume.sync();
        volume.start_new_wal();
        Ok(volume.now.clone())
    }
}

impl SimVolume {
    /// A rewritten record is read from its new place.
    fn heal(&mut self, write: &aerodb_engine::kv::StoreWrite) {
        use aerodb_engine::kv::StoreWrite;
        if self.damaged.is_empty() {
            return;
        }
        match write {
            StoreWrite::Put { cf, key, .. } | StoreWrite::Delete { cf, key } => {
                self.damaged.remove(&(*cf, Bytes::copy_from_slice(key)));
            }
            StoreWrite::DeleteRange { cf, from, to } => {
                self.damaged
                    .retain(|(family, key)| family != cf || **key < **from || **key >= **to);
            }
        }
    }
}

pub(super) fn check_damage(damaged: &SimDamagedRecords, cf: Cf, key: &[u8]) -> Result<()> {
    if !damaged.is_empty() && damaged.contains(&(cf, Bytes::copy_from_slice(key))) {
        return Err(Error::corruption("reading", "block checksum mismatch"));
    }
    Ok(())
}

pub(super) fn unknown(cf: Cf) -> Error {
    Error::new(StoreErrorKind::Misuse, "finding a column family", format!("{cf:?} does not exist"))
}

fn family_of(write: &aerodb_engine::kv::StoreWrite) -> Cf {
    use aerodb_engine::kv::StoreWrite;
    match write {
        StoreWrite::Put { cf, .. }
        | StoreWrite::Delete { cf, .. }
        | StoreWrite::DeleteRange { cf, .. } => *cf,
    }
}
