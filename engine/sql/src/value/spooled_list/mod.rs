//! A list whose older items can move to a temporary file. A transaction that writes any number of
//! rows uses it for the work that it postpones for each row: triggers, foreign key actions and
//! constraint checks.
//!
//! Items leave memory in *batches*. A batch is never overwritten, so a clone of the list stays
//! valid whatever happens to the original, and can serve as a savepoint.

mod items;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use items::{ItemDecoder, ItemEncoder, SpooledItem};
use items::{SharedObject, report_missing_item};

use crate::base::spool::{SpoolDisk, SpoolFile};
use crate::base::{SqlResult, sqlstate};
use crate::value::wire::{pack_values, unpack_values};

/// Where and when lists overflow.
#[derive(Clone, Copy)]
pub struct SpoolTarget<'d> {
    /// Provides the files.
    pub disk: &'d dyn SpoolDisk,
    /// Items are written as a batch once their memory reaches this size.
    pub batch_bytes: usize,
}

/// The file of a list and its clones.
struct BatchFile {
    file: Arc<dyn SpoolFile>,
    length: AtomicU64,
}

#[derive(Clone)]
struct StoredBatch {
    file: Arc<BatchFile>,
    offset: u64,
    length: usize,
    /// The list index after its last item. If the list was truncated, the stored batch has further
    /// items, which are ignored.
    end: usize,
    shared: Arc<[SharedObject]>,
}

/// The batches that a list has written, and the measured memory of its remaining items.
#[derive(Clone)]
struct OverflowState<T> {
    batches: Vec<StoredBatch>,
    /// A cache of the two batches that were read last, with their ranges of indexes, the latest
    /// first. With only one, a scan of a transition table and a subquery on the same table would
    /// evict each other's batch for every row.
    loaded: [(Range<usize>, Arc<Vec<T>>); 2],
    /// How many of the recent items have been measured, and their memory.
    measured_count: usize,
    measured_bytes: usize,
    /// Whether the disk has refused a batch. Trying again for each item would take quadratic time.
    is_disk_full: bool,
}

impl<T: SpooledItem> OverflowState<T> {
    fn new() -> Self {
        Self {
            batches: Vec::new(),
            loaded: Default::default(),
            measured_count: 0,
            measured_bytes: 0,
            is_disk_full: false,
        }
    }

    fn count_stored(&self) -> usize {
        self.batches.last().map_or(0, |batch| batch.end)
    }

    /// Appends `items` to the file as one batch.
    fn store(&mut self, items: &[T], disk: &dyn SpoolDisk) -> SqlResult<()> {
        let mut encoder = ItemEncoder::default();
        for item in items {
            item.encode(&mut encoder);
        }
        let mut bytes = Vec::new();
        pack_values(&encoder.values, &mut bytes);
        let file = match self.batches.last() {
            Some(batch) => batch.file.clone(),
            None => Arc::new(BatchFile { file: disk.create_file()?, length: AtomicU64::new(0) }),
        };
        let offset = file.length.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        file.file.write(offset, &bytes)?;
        let end = self.count_stored() + items.len();
        let shared = encoder.shared.into();
        self.batches.push(StoredBatch { file, offset, length: bytes.len(), end, shared });
        Ok(())
    }

    /// Returns the stored item at `index`, and reads its batch unless that is cached.
    #[inline(never)]
    fn load(&mut self, index: usize) -> SqlResult<&T> {
        if !self.loaded[0].0.contains(&index) {
            self.loaded.swap(0, 1);
        }
        let (indexes, loaded) = &mut self.loaded[0];
        if !Range::contains(indexes, &index) {
            let at = self.batches.partition_point(|batch| batch.end <= index);
            let start = self.batches[..at].last().map_or(0, |batch| batch.end);
            let batch = &self.batches[at];
            let mut bytes = vec![0; batch.length];
            batch.file.file.read(batch.offset, &mut bytes)?;
            let values = unpack_values(&bytes)?.into_iter();
            let mut decoder = ItemDecoder { values, shared: &batch.shared };
            let items = (start..batch.end).map(|_| T::decode(&mut decoder));
            *loaded = Arc::new(items.collect::<SqlResult<Vec<T>>>()?);
            *indexes = start..batch.end;
        }
        Ok(&loaded[index - indexes.start])
    }

    /// Shortens the list to `length`, and returns how many of the `recent` items can remain.
    fn truncate(&mut self, length: usize, recent: &[T]) -> usize {
        if length < self.count_stored() {
            let last = self.batches.partition_point(|batch| batch.end < length);
            self.batches[last].end = length;
            self.batches.truncate(if length == 0 { 0 } else { last + 1 });
            self.loaded = Default::default();
        }
        let kept_count = length - self.count_stored();
        while self.measured_count > kept_count {
            self.measured_count -= 1;
            self.measured_bytes -= recent[self.measured_count].measure_memory();
        }
        kept_count
    }
}

/// A list that is a plain vector until [`Self::overflow`] is called. Read it in order, because it
/// keeps only two batches loaded.
#[derive(Clone)]
pub struct SpooledList<T> {
    /// The items after the last batch.
    recent: Vec<T>,
    overflow: Option<Box<OverflowState<T>>>,
}

impl<T> Default for SpooledList<T> {
    fn default() -> Self {
        Self { recent: Vec::new(), overflow: None }
    }
}

impl<T: SpooledItem> SpooledList<T> {
    #[inline]
    fn count_stored(&self) -> usize {
        self.overflow.as_ref().map_or(0, |state| state.count_stored())
    }

    /// The number of items.
    #[inline]
    pub fn len(&self) -> usize {
        self.count_stored() + self.recent.len()
    }

    /// Whether it has no items.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The last items, which have not moved to the file.
    pub fn recent(&self) -> &[T] {
        &self.recent
    }

    /// The memory of the items that [`Self::overflow`] has left in memory.
    pub fn measure_memory(&self) -> usize {
        self.overflow.as_ref().map_or(0, |state| state.measured_bytes)
    }

    /// Adds `item` at the end.
    #[inline]
    pub fn push(&mut self, item: T) {
        self.recent.push(item);
    }

    /// Keeps only the first `length` items.
    #[inline]
    pub fn truncate(&mut self, length: usize) {
        let kept_count = match &mut self.overflow {
            Some(state) => state.truncate(length, &self.recent),
            None => length,
        };
        self.recent.truncate(kept_count);
    }

    /// Returns the item at `index`, if there is one.
    #[inline]
    pub fn get(&mut self, index: usize) -> SqlResult<Option<&T>> {
        let Some(state) = &mut self.overflow else { return Ok(self.recent.get(index)) };
        match index.checked_sub(state.count_stored()) {
            Some(at) => Ok(self.recent.get(at)),
            None => state.load(index).map(Some),
        }
    }

    /// Returns the item at `index`, which must exist.
    #[inline]
    pub fn read(&mut self, index: usize) -> SqlResult<&T> {
        self.get(index)?.ok_or_else(report_missing_item)
    }

    /// Measures the new items, and moves all full batches to `target`, if there is one. Once its
    /// disk is full, they stay in memory, so the caller must limit [`Self::measure_memory`].
    pub fn overflow(&mut self, target: Option<SpoolTarget<'_>>) -> SqlResult<()> {
        let state = self.overflow.get_or_insert_with(|| Box::new(OverflowState::new()));
        while let Some(item) = self.recent.get(state.measured_count) {
            state.measured_bytes += item.measure_memory();
            state.measured_count += 1;
            if let Some(target) = target
                && state.measured_bytes >= target.batch_bytes
                && !state.is_disk_full
            {
                let count = state.measured_count;
                let stored = state.store(&self.recent[..count], target.disk);
                if stored.as_ref().is_err_and(|error| error.code == sqlstate::DISK_FULL) {
                    state.is_disk_full = true;
                    continue;
                }
                stored?;
                self.recent.drain(..count);
                state.measured_count = 0;
                state.measured_bytes = 0;
            }
        }
        Ok(())
    }
}
