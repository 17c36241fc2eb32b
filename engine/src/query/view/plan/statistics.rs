//! The planner's statistics interface, and its implementation for a view.

use std::sync::Arc;

use aerodb_proto::Collection;

use crate::document::index::{CompiledIndex, EntryRange, EntryRoles, IndexScan};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::scan::entries::RangeSample;
use crate::query::view::statistics::ScanToEstimate;

/// The counting limits for a read from a view, which needs only one round.
pub(crate) const VIEW_ROUND: CountRound = CountRound { scan_max: 1_000, branch_max: 200 };

/// The planner estimates a path's size by counting its entries, in rounds with growing limits.
/// These are one round's limits for an index scan and for a branch of a union.
#[derive(Clone, Copy)]
pub(crate) struct CountRound {
    pub(crate) scan_max: u64,
    pub(crate) branch_max: u64,
}

/// Limits the work of one estimate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CountLimits {
    /// The maximum number of entries to count.
    pub(crate) entries_max: u64,
    /// The maximum number of key ranges to sample.
    pub(crate) ranges_max: usize,
    /// Whether a guess suffices for a scan with at least `entries_max` entries. Otherwise such a
    /// scan is estimated from its size in the store.
    pub(crate) allows_guess: bool,
}

/// The approximate number of entries or documents in a scan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EstimatedEntries {
    pub(crate) entries: f64,
    /// The number is based on the data. Otherwise it is a guess.
    pub(crate) known: bool,
}

/// What the planner can learn about one collection.
pub(crate) trait PlanStatistics {
    /// The revision that is read.
    fn revision(&self) -> u64;

    /// The number of documents that estimates are relative to.
    fn count_documents(&self) -> Result<f64, QueryError>;

    /// Which kinds of entries `index` contains, such as those of array elements.
    fn read_roles(&self, index: &Arc<CompiledIndex>) -> Result<EntryRoles, QueryError>;

    /// Estimates the documents in ranges of IDs.
    fn estimate_documents(
        &self,
        ranges: &[EntryRange],
        limits: CountLimits,
    ) -> Result<EstimatedEntries, QueryError>;

    fn estimate_entries(
        &self,
        scan: &IndexScan,
        limits: CountLimits,
    ) -> Result<EstimatedEntries, QueryError>;
}

/// Counts short ranges, and estimates long ones from their size in the store.
#[derive(Clone, Copy)]
pub(crate) struct ViewStatistics<'a> {
    pub(crate) view: &'a StateView,
    pub(crate) collection: &'a Collection,
    pub(crate) revision: u64,
}

impl PlanStatistics for ViewStatistics<'_> {
    fn revision(&self) -> u64 {
        self.revision
    }

    fn count_documents(&self) -> Result<f64, QueryError> {
        Ok(self.view.counts(self.collection)?.documents as f64)
    }

    fn read_roles(&self, index: &Arc<CompiledIndex>) -> Result<EntryRoles, QueryError> {
        Ok(EntryRoles::at(&self.view.index_counts(self.collection, index)?, self.revision))
    }

    fn estimate_documents(
        &self,
        ranges: &[EntryRange],
        limits: CountLimits,
    ) -> Result<EstimatedEntries, QueryError> {
        let sample = RangeSample::new(ranges, limits.ranges_max);
        Ok(EstimatedEntries {
            entries: self.view.estimate_documents_in(self.collection, sample)?,
            known: true,
        })
    }

    fn estimate_entries(
        &self,
        scan: &IndexScan,
        limits: CountLimits,
    ) -> Result<EstimatedEntries, QueryError> {
        let (Self { view, collection, .. }, index) = (*self, &*scan.index);
        let count_all = || view.index_counts(collection, index).map(|it| it.entries as f64);
        // A scan that bounds no field reads the whole index.
        if scan.bounded == 0 {
            return Ok(EstimatedEntries { entries: count_all()?, known: true });
        }
        let (id, ranges) = (index.definition.id, scan.ranges.clone());
        view.estimate_once(
            ScanToEstimate { collection: collection.id, index: id, ranges, limits },
            || {
                let sample = RangeSample::new(&scan.ranges, limits.ranges_max);
                let counted =
                    view.count_entries(collection.id, index, sample, limits.entries_max)?;
                let (entries, known) = if counted < limits.entries_max {
                    // The count is complete, and `max` below selects it.
                    (0.0, true)
                } else if limits.allows_guess {
                    // Guess that the scan reads half of the index.
                    (count_all()? / 2.0, false)
                } else {
                    (view.estimate_entries_in(collection, index, sample)?, true)
                };
                Ok(EstimatedEntries { entries: f64::max(entries, counted as f64), known })
            },
        )
    }
}
