//! The first stage of a vector search: selects candidates without reading documents.
//!
//! A vector index clusters its entries into IVF (inverted file) lists. Each entry has a quantized
//! vector, which gives an estimate of the distance, and a lower and an upper bound. This stage
//! reads the lists nearest to the query first, and keeps the best entries. The parent module then
//! re-ranks them by their exact vectors.
//!
//! A *rank* is a distance as a fixed-point integer. `probes` is the number of lists that the
//! request asks to read. *Preselected* IDs are those that the filter's other conditions allow.

use std::collections::BTreeMap;

use aerodb_search::vectors::{DistanceBounds, QuantizedQuery};

use super::lists::visit_list;
use super::{NearVectors, RANKS_PER_VECTOR_UNIT, UNITS_PER_CHECK, vector_rank};
use crate::document::query_error::QueryError;
use crate::query::view::scan::deadline;
use crate::query::view::scan::ranked::RankedId;
use crate::query::view::scan::segments::SegmentSource;
use crate::storage::error::Error;

/// Without `probes`, a search reads this many entries per candidate, and at least `ENTRIES_MIN`.
const ENTRIES_PER_CANDIDATE: usize = 50;
const ENTRIES_MIN: usize = 5_000;
/// Without `probes`, a search reads at least one in this many lists.
const LISTS_PER_PROBE: usize = 32;
/// A filtered search reads at least this many preselected entries per candidate. The number is low
/// because such entries are sparse, so finding them takes many lists.
const PRESELECTED_PER_CANDIDATE: usize = 4;

/// The entries with the smallest estimated distances.
pub(super) struct VectorCandidates {
    capacity: usize,
    /// Maps each candidate to the lower bound of its true rank.
    pub(super) found: BTreeMap<RankedId, i64>,
    /// The rank of the last candidate once `capacity` is reached.
    cutoff: i64,
    /// Whether the index has no other eligible entries.
    pub(super) is_complete: bool,
}

impl VectorCandidates {
    fn new(capacity: usize) -> Self {
        Self { capacity, found: BTreeMap::new(), cutoff: i64::MAX, is_complete: false }
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.capacity
    }

    /// Whether an entry at `distance` may be within the cutoff. For speed, this truncates the rank
    /// and allows a margin of one: rounding would be a library call on x86-64.
    fn may_accept(&self, distance: f32) -> bool {
        ((f64::from(distance) * RANKS_PER_VECTOR_UNIT) as i64).saturating_sub(1) <= self.cutoff
    }

    /// Adds a candidate, and evicts the worst one if there are too many.
    fn add(&mut self, rank: i64, lower_bound: i64, id: &[u8]) {
        // Several vectors of one document can have the same rank.
        let bound = self.found.entry((rank, id.to_vec())).or_insert(lower_bound);
        *bound = lower_bound.min(*bound);
        if self.found.len() > self.capacity {
            self.found.pop_last();
        }
        if self.is_full() {
            self.cutoff = self.found.last_key_value().map_or(i64::MAX, |((rank, _), _)| *rank);
        }
    }
}

impl NearVectors<'_> {
    /// Selects up to `capacity` candidates that may lie beyond `after`. An exact search ranks them
    /// by their lower bounds, and an approximate search by their estimates.
    pub(super) fn select_candidates(
        &self,
        after: Option<&RankedId>,
        capacity: usize,
    ) -> Result<VectorCandidates, QueryError> {
        let Self { run, index, field, wanted: search, .. } = *self;
        let reads_all = search.is_exact || run.few_preselected().is_some();
        // Guaranteed error bounds are wide. An approximate search uses narrower ones, which save
        // document reads and cost far less recall than skipping lists does.
        let is_exhaustive = reads_all || field.centers.is_empty();
        let needs_strict_bounds = search.is_exact || (is_exhaustive && after.is_none());
        let query = QuantizedQuery::new(field.distance, &search.numbers, needs_strict_bounds);
        let lists = field.centers.nearest(&search.numbers);
        // The search stops once it has `capacity` candidates and has read these minimum numbers of
        // lists, entries and preselected entries.
        let (lists_min, entries_min) = match search.probes {
            _ if reads_all => (lists.len(), 0),
            Some(probes) => (usize::from(probes), 0),
            None => (
                lists.len().div_ceil(LISTS_PER_PROBE),
                (capacity * ENTRIES_PER_CANDIDATE).max(ENTRIES_MIN),
            ),
        };
        let is_filtered = run.preselected.is_some() && !reads_all;
        let mut preselected_needed =
            if is_filtered { capacity * PRESELECTED_PER_CANDIDATE } else { 0 };
        let source = SegmentSource {
            view: run.view,
            collection: run.collection.id,
            index,
            revision: run.revision,
            expired: run.expired,
        };
        let rank = |distance: f32| vector_rank(f64::from(distance));
        let (mut candidates, mut entries) = (VectorCandidates::new(capacity), 0_usize);
        for (lists_read, list) in lists.into_iter().enumerate() {
            let has_read_enough =
                lists_read >= lists_min && entries >= entries_min && preselected_needed == 0;
            if has_read_enough && candidates.is_full() {
                return Ok(candidates);
            }
            visit_list(&source, list, |key| {
                entries += 1;
                if entries.is_multiple_of(UNITS_PER_CHECK) {
                    deadline::check(run.expired)?;
                }
                let (packed, id) = field.split_key(key).ok_or_else(truncated_key_error)?;
                // Checking whether an ID is preselected costs more than estimating its distance.
                // Check it first only while `preselected_needed` is still counting down.
                let checks_id_first = preselected_needed > 0;
                if checks_id_first {
                    if !run.may_match(id) {
                        return Ok(());
                    }
                    preselected_needed -= 1;
                }
                let DistanceBounds { about: estimate, least: lower_bound, most: upper_bound } =
                    query.estimate(packed).ok_or_else(truncated_key_error)?;
                let distance = if search.is_exact { lower_bound } else { estimate };
                if candidates.may_accept(distance)
                    && after.is_none_or(|after| rank(upper_bound) >= after.0)
                    && (checks_id_first || run.may_match(id))
                {
                    candidates.add(rank(distance), rank(lower_bound), id);
                }
                Ok(())
            })?;
        }
        candidates.is_complete = !candidates.is_full();
        Ok(candidates)
    }
}

fn truncated_key_error() -> Error {
    Error::malformed("a vector index", "truncated key")
}
