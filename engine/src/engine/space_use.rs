//! Divides the size of the state's files by what they hold.

use std::collections::BTreeMap;

use super::Engine;
use super::dropped_collections::list_unpurged;
use super::reclaim::measure_flushed;
use crate::catalog::snapshots::SnapshotPins;
use crate::query::view::{QueryError, StateView};
use crate::storage::dead_bytes::take_share;
use crate::storage::kv::Cf;
use crate::storage::state::{self, DOC, INDEX, INDEX_HISTORY, META, keys};

/// The estimated bytes in the state's files, after compression. Unflushed writes are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateSpace {
    /// The current rows and documents, including those of system collections.
    pub rows: u64,
    /// The current index entries.
    pub indexes: u64,
    /// Earlier versions and change events within their retention.
    pub history: u64,
    /// Earlier versions that only named and automatic snapshots need.
    pub snapshots: u64,
    /// Dropped collections that a snapshot or a reader still needs.
    pub dropped: u64,
    /// Overwritten and deleted data that a compaction is going to free.
    pub dead: u64,
}

impl Engine {
    /// Measures what the state's files hold. The sum omits the catalog and other bookkeeping.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn measure_space(&self) -> Result<StateSpace, QueryError> {
        let dead = self.find_dead_data()?;
        let current = self.current();
        let view = StateView::new(&current, self.limits().clone())?;
        let (snapshot, catalog) = view.storage();
        let pins = SnapshotPins::load(snapshot, catalog, &current.snapshot_index)?;

        let mut dropped = list_unpurged(snapshot)?;
        // For each collection, the bytes of history that only snapshots need, and all of them.
        let mut pinned = Vec::new();
        // The large values of each table's current rows. They share their key range with earlier
        // ones, so this assumes that they have the same proportion as the rows.
        let mut current_values = BTreeMap::new();
        let generations = view.generations();
        let files = &**generations.files();
        for collection in catalog.iter() {
            let id = collection.id;
            let kept: u64 = pins.of(id).iter().map(|pin| current.retained.bytes(id, *pin)).sum();
            if collection.dropped().is_some() {
                dropped.push(id);
                continue;
            }
            if kept > 0 {
                pinned.push((id, kept, kept + view.stats(collection)?.history_bytes));
            }
            let (from, to) = keys::all_values(id);
            let value_bytes = measure_flushed(files, INDEX_HISTORY, &from, &to)?;
            if value_bytes > 0 {
                let stats = view.stats(collection)?;
                let all = stats.bytes + stats.history_bytes + kept;
                current_values.insert(id, take_share(value_bytes, stats.bytes, all));
            }
        }

        // The retired generations, and whether only snapshots need each.
        let mut retired = Vec::new();
        for id in generations.list_retiring().filter(|id| !dropped.contains(id)) {
            let watermark = state::watermark(snapshot, id)?;
            let all = generations.list_retired(id).iter();
            retired.extend(all.map(|it| (it.id.range(), it.lifetime().end <= watermark)));
        }

        let mut space = StateSpace::default();
        for (cf, family) in (0..).map(Cf).zip(current.store.list_files()) {
            let measure = |id: u32| {
                let from = keys::collection_prefix(id);
                measure_flushed(files, cf, &from, &keys::collection_end(id))
            };
            // The parts are estimates, so each gets at most what the earlier ones have left.
            let mut rest = family.count_bytes();
            let mut take = |bytes: u64| {
                let taken = bytes.min(rest);
                rest -= taken;
                taken
            };
            if cf == META {
                space.dead += take(dead.count_family_bytes(cf));
                continue;
            }
            for id in &dropped {
                space.dropped += take(measure(*id)?);
            }
            space.dead += take(dead.count_family_bytes(cf));
            if cf == DOC || cf == INDEX {
                for ((from, to), is_expired) in &retired {
                    let part = if *is_expired { &mut space.snapshots } else { &mut space.history };
                    *part += take(measure_flushed(files, cf, from, to)?);
                }
            }
            if cf == INDEX_HISTORY {
                space.rows += take(current_values.values().sum());
            }
            match cf {
                DOC => space.rows += take(u64::MAX),
                INDEX => space.indexes += take(u64::MAX),
                _ => {
                    for (id, kept, all) in &pinned {
                        let mut bytes = measure(*id)?;
                        if cf == INDEX_HISTORY {
                            bytes = bytes.saturating_sub(*current_values.get(id).unwrap_or(&0));
                        }
                        space.snapshots += take(take_share(bytes, *kept, *all));
                    }
                    space.history += take(u64::MAX);
                }
            }
        }
        Ok(space)
    }
}
