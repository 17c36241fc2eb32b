//! Remembers where scans have found only tombstones, so that later scans seek past them.
//!
//! The store has one set of empty ranges for each column family, which every write updates. A
//! snapshot starts with a copy, and its scans add to that copy. They also add to the store's set,
//! except for the keys that were put after the snapshot was taken.
//!
//! None of this is stored or replicated, and it never changes the result of a scan.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::empty_ranges::EmptyRanges;
use crate::storage::kv::{Cf, Result, StoreWrite, WriteBatch};

/// The maximum size of the recently put keys. Older snapshots keep their findings to themselves.
const RECENT_PUTS_BYTES_MAX: usize = 2 << 20;
/// How many recent keys the scans of one snapshot may examine in total. Writers wait meanwhile.
const REPLAYED_KEYS_MAX: usize = 200_000;

/// The empty ranges of a store.
pub(super) struct RangeTracker {
    /// Held during a write, so that the ranges see writes in the same order as RocksDB.
    writing: Mutex<()>,
    /// Never held while RocksDB reads or writes.
    state: Mutex<TrackerState>,
}

struct TrackerState {
    /// The ranges of each column family, as of `finished_writes`.
    families: Vec<EmptyRanges>,
    /// The number of writes that have started.
    started_writes: u64,
    /// The number of writes that have returned. At most one is in progress.
    finished_writes: u64,
    /// The puts of the last writes that have started, oldest first.
    recent_puts: VecDeque<PutKeys>,
    /// The size of `recent_puts`.
    recent_puts_bytes: usize,
}

/// The keys that one write puts.
struct PutKeys {
    /// The concatenated keys.
    bytes: Vec<u8>,
    /// The column family and length of each key.
    keys: Vec<(Cf, usize)>,
}

impl PutKeys {
    fn of(batch: &WriteBatch) -> Self {
        let mut puts = Self { bytes: Vec::new(), keys: Vec::with_capacity(batch.writes().len()) };
        for write in batch.writes() {
            if let StoreWrite::Put { cf, key, .. } = write {
                puts.bytes.extend_from_slice(key);
                puts.keys.push((*cf, key.len()));
            }
        }
        puts
    }

    fn iter(&self) -> impl Iterator<Item = (Cf, &[u8])> {
        let mut rest = self.bytes.as_slice();
        self.keys.iter().map(move |&(cf, length)| {
            let (key, after) = rest.split_at(length);
            rest = after;
            (cf, key)
        })
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.bytes.capacity() + self.keys.capacity() * size_of::<(Cf, usize)>()
    }
}

impl TrackerState {
    /// The keys put after the first `writes` writes, or `None` if some have been forgotten.
    fn puts_after(&self, writes: u64) -> Option<impl Iterator<Item = (Cf, &[u8])>> {
        let count = usize::try_from(self.started_writes - writes).ok()?;
        let first = self.recent_puts.len().checked_sub(count)?;
        Some(self.recent_puts.range(first..).flat_map(PutKeys::iter))
    }

    fn start_write(&mut self, puts: PutKeys) {
        self.started_writes += 1;
        self.recent_puts_bytes += puts.memory_bytes();
        self.recent_puts.push_back(puts);
        while self.recent_puts_bytes > RECENT_PUTS_BYTES_MAX
            && let Some(oldest) = self.recent_puts.pop_front()
        {
            self.recent_puts_bytes -= oldest.memory_bytes();
        }
    }

    fn forget_everything(&mut self) {
        self.families.fill(EmptyRanges::default());
        self.recent_puts.clear();
        self.recent_puts_bytes = 0;
    }
}

impl RangeTracker {
    /// A tracker that knows of no empty range.
    pub(super) fn new(family_count: usize) -> Arc<Self> {
        let state = TrackerState {
            families: vec![EmptyRanges::default(); family_count],
            started_writes: 0,
            finished_writes: 0,
            recent_puts: VecDeque::new(),
            recent_puts_bytes: 0,
        };
        Arc::new(Self { writing: Mutex::new(()), state: Mutex::new(state) })
    }

    /// Runs `write`, which writes `batch` to RocksDB.
    pub(super) fn track_write(
        &self,
        batch: &WriteBatch,
        write: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let puts = PutKeys::of(batch);
        let _writing = self.writing.lock();
        self.state.lock().start_write(puts);
        let result = write();
        let mut state = self.state.lock();
        for write in batch.writes() {
            match write {
                StoreWrite::Put { cf, key, .. } => state.families[cf.index()].record_put(key),
                StoreWrite::Delete { cf, key } => state.families[cf.index()].record_delete(key),
                // Ranges that were empty stay empty.
                StoreWrite::DeleteRange { .. } => {}
            }
        }
        if result.is_err() {
            state.forget_everything();
        }
        state.finished_writes += 1;
        result
    }

    /// Runs `change`, which can make any key live.
    pub(super) fn track_file_change(&self, change: impl FnOnce() -> Result<()>) -> Result<()> {
        let _writing = self.writing.lock();
        let mut state = self.state.lock();
        state.started_writes += 1;
        state.forget_everything();
        drop(state);
        let result = change();
        self.state.lock().finished_writes += 1;
        result
    }

    /// Runs `take`, which takes a RocksDB snapshot, and returns it with its empty ranges.
    pub(super) fn track_snapshot<T>(
        self: &Arc<Self>,
        take: impl FnOnce() -> T,
    ) -> (T, SnapshotRanges) {
        let state = self.state.lock();
        let snapshot = take();
        let mut families = state.families.clone();
        // The snapshot may or may not include a write that is in progress.
        match state.puts_after(state.finished_writes) {
            Some(puts) => puts.for_each(|(cf, key)| families[cf.index()].record_put(key)),
            None => families.fill(EmptyRanges::default()),
        }
        let ranges = SnapshotRanges {
            tracker: self.clone(),
            included_writes: state.finished_writes,
            state: Mutex::new(SnapshotState { families, replayed_keys: 0 }),
        };
        (snapshot, ranges)
    }
}

/// The empty ranges of a snapshot.
pub(super) struct SnapshotRanges {
    tracker: Arc<RangeTracker>,
    /// The number of writes that the snapshot is certain to include.
    included_writes: u64,
    state: Mutex<SnapshotState>,
}

struct SnapshotState {
    /// The ranges of each column family.
    families: Vec<EmptyRanges>,
    /// Counts towards `REPLAYED_KEYS_MAX`.
    replayed_keys: usize,
}

impl SnapshotRanges {
    /// The ranges of `cf` that are known so far.
    pub(super) fn known(&self, cf: Cf) -> EmptyRanges {
        self.state.lock().families[cf.index()].clone()
    }

    /// Records that the snapshot has no key in `from..to`.
    pub(super) fn record_empty(&self, cf: Cf, from: &[u8], to: &[u8]) {
        let mut own = self.state.lock();
        own.families[cf.index()].insert(from, to);
        if own.replayed_keys > REPLAYED_KEYS_MAX {
            return;
        }

        // Share the range with the store, without the keys that were put after this snapshot.
        let mut still_empty = EmptyRanges::default();
        still_empty.insert(from, to);
        let mut store = self.tracker.state.lock();
        let Some(puts) = store.puts_after(self.included_writes) else { return };
        for (family, key) in puts {
            own.replayed_keys += 1;
            if family == cf && from <= key && key < to {
                still_empty.record_put(key);
            }
        }
        // If the range is empty because of the write in progress, then that write is already
        // visible, and so every later snapshot includes it too.
        for (start, end) in still_empty.iter() {
            store.families[cf.index()].insert(start, end);
        }
    }
}
