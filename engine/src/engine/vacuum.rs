//! The phase of a [vacuum](crate::vacuum) that each node runs on its own files.
//!
//! The node deletes expired data, waits until the older *views* (read snapshots) are closed,
//! compacts its files in slices, and records the number of the completed request.

use std::ops::Range;

use super::Engine;
use super::dropped_collections::{delete_keys, list_unpurged};
use super::readers::OpenViews;
use super::reclaim::CompactionResult;
use super::state_pairs::KEYS_END;
use crate::catalog::snapshots::SnapshotPins;
use crate::catalog::vacuum::VacuumScope;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::{Cf, FamilyFiles, WriteBatch};
use crate::storage::state::{self, COLLECTION_FAMILIES, META, keys, record};

/// The maximum size of the files in one slice. Each slice can cost a flush.
const SLICE_BYTES_MAX: u64 = 1 << 30;
/// A slice takes at most this fraction of the spare disk space, because its neighbors are rewritten
/// too.
const SLICE_DIVISOR: u64 = 4;

/// The key ranges that a vacuum has yet to compact.
#[derive(Clone, Debug)]
pub struct VacuumCursor {
    /// The next one is last.
    ranges: Vec<(Cf, Range<Vec<u8>>)>,
}

impl VacuumCursor {
    /// The key ranges that can have data of `scope`.
    pub fn new(scope: &VacuumScope) -> Self {
        let all_keys = Vec::new()..KEYS_END.to_vec();
        let collections = match scope {
            VacuumScope::Database => vec![all_keys.clone()],
            VacuumScope::Collections(ids) => ids
                .iter()
                .map(|&id| keys::collection_prefix(id)..keys::collection_end(id))
                .collect(),
        };
        // The stored outcomes of commands can contain rows.
        let mut ranges = vec![(META, all_keys)];
        for keys in collections {
            ranges.extend(COLLECTION_FAMILIES.map(|family| (family, keys.clone())));
        }
        Self { ranges }
    }
}

impl Engine {
    /// The latest vacuum request that this node has completed, or 0.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read_completed_vacuum(&self) -> Result<u64, Error> {
        let stored = self.current().store.get(META, keys::VACUUMED)?;
        Ok(stored.map(|bytes| record::number(&bytes)).transpose()?.unwrap_or(0))
    }

    /// Deletes all expired history and dropped collections. Returns the views that still see them.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn begin_vacuum(&self) -> Result<OpenViews, Error> {
        self.with_store(|store| {
            while self.collect_batch()? {}
            self.erase_unpinned_rows()?;
            // A dropped collection may still wait for its files to be deleted. That could uncover
            // values behind this vacuum, so leave the files to the compaction.
            let _collecting = self.collecting.lock();
            for collection in list_unpurged(&*store.snapshot())? {
                delete_keys(&**store, collection)?;
            }
            Ok(OpenViews::of(store))
        })
    }

    /// Deletes the truncated rows whose history has expired and that no snapshot contains.
    fn erase_unpinned_rows(&self) -> Result<(), Error> {
        let current = self.current();
        let view = StateView::new(&current, self.limits().clone())?;
        let (snapshot, catalog) = view.storage();
        let pins = SnapshotPins::load(snapshot, catalog, &current.snapshot_index)?;
        let generations = view.generations();
        for table in generations.list_retiring() {
            let watermark = state::watermark(snapshot, table)?;
            let retired = generations.list_retired(table).iter();
            for expired in retired.filter(|it| it.lifetime().end <= watermark) {
                expired.erase_unpinned(&*current.store, &**generations.files(), pins.of(table))?;
            }
        }
        Ok(())
    }

    /// Rewrites the next slice of `cursor` without deleted and overwritten values, if that writes
    /// at most `spare_bytes`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn vacuum_batch(
        &self,
        cursor: &mut VacuumCursor,
        spare_bytes: u64,
    ) -> Result<CompactionResult, Error> {
        self.with_store(|store| {
            let Some((cf, range)) = cursor.ranges.last_mut() else {
                store.forget_deleted_files()?;
                return Ok(CompactionResult::Finished);
            };
            let family = store.list_files().into_iter().nth(cf.index()).unwrap_or_default();
            let slice_bytes = SLICE_BYTES_MAX.min(spare_bytes / SLICE_DIVISOR);
            let slice = range.start.clone()..=find_slice_end(&family, range, slice_bytes);
            let result = self.compact_if_it_fits(store, *cf, &family, &slice, spare_bytes)?;
            if result == CompactionResult::Compacted {
                range.start = [&slice.end()[..], &[0]].concat();
                if range.is_empty() {
                    cursor.ranges.pop();
                }
            }
            Ok(result)
        })
    }

    /// Records that this node has completed `request`, unless its store was replaced since
    /// [`Engine::begin_vacuum`] returned `views`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn finish_vacuum(&self, request: u64, views: &OpenViews) -> Result<(), Error> {
        let current = self.current();
        if !views.belong_to(&current.store) {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        batch.put(META, keys::VACUUMED, request.to_be_bytes().to_vec());
        current.store.write(batch, false)?;
        Ok(current.store.flush()?)
    }
}

/// The last key of the first slice of `range`: the end of the file with which it has `slice_bytes`.
fn find_slice_end(family: &FamilyFiles, range: &Range<Vec<u8>>, slice_bytes: u64) -> Vec<u8> {
    let files = family.levels.iter().flatten();
    let mut files: Vec<_> = files.filter(|file| range.contains(file.keys.end())).collect();
    files.sort_by(|a, b| a.keys.end().cmp(b.keys.end()));
    let mut bytes = 0;
    let last = files.into_iter().find(|file| {
        bytes += file.bytes;
        bytes >= slice_bytes
    });
    last.map_or(&range.end, |file| file.keys.end()).clone()
}
