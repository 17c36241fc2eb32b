//! Reads the rows that a statement is about to change in one sorted batch, so that neighbors share
//! their lookups in the store.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use smallvec::SmallVec;

use super::Overlay;
use crate::base::packed_keys::PackedKeys;
use crate::query::scan_threads::HelperThread;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

/// A helper stops reading ahead after this size of rows, so that the cache still has the first.
const READ_AHEAD_BYTES_MAX: usize = 4 << 20;

fn pack_sorted_keys(collection: u32, mut ids: Vec<&str>) -> PackedKeys {
    ids.sort_unstable();
    let mut packed = PackedKeys::with_capacity(ids.len());
    for id in ids {
        packed.push(keys::doc_parts(&collection.to_be_bytes(), id.as_bytes()));
    }
    packed
}

struct PrefetchedRow {
    key: SmallVec<u8, 64>,
    record: DocumentRecord,
}

/// Some stored rows of one snapshot, in key order.
#[derive(Default)]
pub(in crate::decide) struct PrefetchedRows {
    /// The snapshot that the rows were read from, which is compared by address. The weak reference
    /// prevents a later snapshot from being allocated at the same address.
    view: Weak<StateView>,
    rows: Vec<PrefetchedRow>,
}

impl PrefetchedRows {
    /// The row at `key`, if it has been read from `view`.
    #[inline]
    pub(super) fn find(&self, view: &Arc<StateView>, key: &[u8]) -> Option<&DocumentRecord> {
        if !std::ptr::eq(self.view.as_ptr(), Arc::as_ptr(view)) {
            return None;
        }
        let at = self.rows.binary_search_by(|row| row.key.as_slice().cmp(key)).ok()?;
        Some(&self.rows[at].record)
    }
}

impl Overlay {
    /// Reads the stored rows `ids` in one batch, and replaces the prefetched rows with them. Does
    /// nothing unless the command runs on a fixed snapshot. The rows are not recorded as reads for
    /// conflict detection.
    pub(in crate::decide) fn prefetch_rows(
        &mut self,
        collection: u32,
        mut ids: Vec<&str>,
    ) -> Result<(), Error> {
        ids.retain(|id| !self.is_changed(collection, id));
        let Some(state) = &mut self.detached else { return Ok(()) };
        let packed = pack_sorted_keys(collection, ids);
        let mut rows = Vec::with_capacity(packed.len());
        for (key, record) in packed.iter().zip(state.view.read_stored(&packed)?) {
            rows.extend(record.map(|record| PrefetchedRow { key: SmallVec::from(key), record }));
        }
        state.prefetched = PrefetchedRows { view: Arc::downgrade(&state.view), rows };
        Ok(())
    }

    /// Has a helper thread, if one is free, load the rows of later calls of
    /// [`Self::prefetch_rows`] into the document cache. Those calls report any error.
    pub(in crate::decide) fn read_ahead<'a>(
        &self,
        collection: u32,
        batches: impl Iterator<Item = &'a [String]>,
    ) -> Option<HelperThread<()>> {
        let view = self.detached.as_ref()?.view.clone();
        let permit = view.reserve_helper()?;
        let batches: Vec<PackedKeys> = batches
            .map(|ids| pack_sorted_keys(collection, ids.iter().map(String::as_str).collect()))
            .collect();
        HelperThread::spawn(permit, move |must_stop| {
            let mut bytes = 0;
            for batch in &batches {
                if bytes > READ_AHEAD_BYTES_MAX || must_stop.load(Ordering::Relaxed) {
                    return;
                }
                let Ok(rows) = view.read_stored(batch) else { return };
                bytes += rows.iter().flatten().map(|row| row.body.measure_memory()).sum::<usize>();
            }
        })
    }

    /// Frees the prefetched rows, which an idle transaction must not keep.
    pub(in crate::decide) fn forget_prefetched_rows(&mut self) {
        if let Some(state) = &mut self.detached {
            state.prefetched = PrefetchedRows::default();
        }
    }
}
