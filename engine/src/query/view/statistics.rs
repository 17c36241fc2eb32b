//! Statistics that every query needs: document and entry counts, the history watermark, and
//! estimates of index scans. A view computes each only once for all its queries.

use std::collections::HashMap;

use aerodb_proto::{Collection, CollectionCounts, IndexCounts};
use parking_lot::Mutex;

use super::plan::{CountLimits, EstimatedEntries};
use super::{QueryError, StateView};
use crate::document::index::{CompiledIndex, EntryRange};
use crate::storage::error::Error;
use crate::storage::kv;
use crate::storage::state::{self, META, keys, record};

/// The maximum number of statistics that a view caches, at a few dozen bytes each.
const STATISTICS_MAX: usize = 1_024;
/// The maximum number of estimates that a view caches, and of key ranges in each. A range is as
/// long as the values of its index.
const ESTIMATES_MAX: usize = 256;
const CACHED_RANGES_MAX: usize = 4;

/// The statistics cached by one view. They are dropped with it, because the next view has different
/// data.
#[derive(Default)]
pub(super) struct StatisticsCache {
    /// Records of `meta`, by key.
    records: Mutex<HashMap<Vec<u8>, Option<Vec<u8>>>>,
    estimates: Mutex<HashMap<ScanToEstimate, EstimatedEntries>>,
}

/// An index scan whose entries are estimated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ScanToEstimate {
    pub(super) collection: u32,
    pub(super) index: u32,
    pub(super) ranges: Vec<EntryRange>,
    pub(super) limits: CountLimits,
}

impl StateView {
    /// The record of `meta` at `key`.
    pub(super) fn statistic(&self, key: &[u8]) -> kv::Result<Option<Vec<u8>>> {
        if let Some(known) = self.statistics.records.lock().get(key) {
            return Ok(known.clone());
        }
        let found = self.snapshot.get(META, key)?;
        let mut known = self.statistics.records.lock();
        if known.len() < STATISTICS_MAX {
            known.insert(key.to_vec(), found.clone());
        }
        Ok(found)
    }

    /// The estimate for `scan`, from this view's cache or else from `estimate`.
    pub(super) fn estimate_once(
        &self,
        scan: ScanToEstimate,
        estimate: impl FnOnce() -> Result<EstimatedEntries, QueryError>,
    ) -> Result<EstimatedEntries, QueryError> {
        if scan.ranges.len() > CACHED_RANGES_MAX {
            return estimate();
        }
        if let Some(known) = self.statistics.estimates.lock().get(&scan) {
            return Ok(*known);
        }
        let found = estimate()?;
        let mut known = self.statistics.estimates.lock();
        // Evict old estimates, because a view lives long without writes, and its first queries may
        // not be the frequent ones.
        if known.len() >= ESTIMATES_MAX {
            known.clear();
        }
        known.insert(scan, found);
        Ok(found)
    }

    /// Statistics of a collection, maintained with every write.
    pub(super) fn counts(&self, collection: &Collection) -> Result<CollectionCounts, QueryError> {
        Ok(state::collection_counts(&|key| self.statistic(key), collection.id)?)
    }

    /// Statistics of an index, maintained with every write.
    pub(super) fn index_counts(
        &self,
        collection: &Collection,
        index: &CompiledIndex,
    ) -> Result<IndexCounts, QueryError> {
        Ok(state::index_counts(&|key| self.statistic(key), collection.id, index.definition.id)?)
    }

    /// The revision below which nothing of `collection` is kept.
    pub(super) fn watermark(&self, collection: u32) -> Result<u64, QueryError> {
        let bytes = self.statistic(&keys::watermark(collection)).map_err(Error::from)?;
        Ok(bytes.map(|bytes| record::number(&bytes)).transpose()?.unwrap_or(0))
    }
}
