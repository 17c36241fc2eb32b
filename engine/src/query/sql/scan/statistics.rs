//! Row estimates for planning a SQL scan. The work of estimating counts against the call's work
//! budget.
//!
//! Read-only SQL runs on a `StateView`, and can use RocksDB's sizes of key ranges. These depend on
//! flushes and compactions, so SQL that writes on the leader does not use them: it counts keys up
//! to a limit, and guesses beyond it. Its plans thus depend only on the rows, whether or not they
//! are applied yet.

use std::cell::Cell;
use std::sync::Arc;

use aerodb_proto::Collection;

use super::key_walk::KeyWalk;
use super::{KEY_UNITS, SEEK_UNITS, ScanSource};
use crate::document::index::{CompiledIndex, EntryRange, EntryRole, EntryRoles, IndexScan};
use crate::document::query_error::QueryError;
use crate::query::view::plan::{
    CountLimits, CountRound, EstimatedEntries, MergeKind, PlanStatistics, PlannedAccess,
    VIEW_ROUND, ViewStatistics,
};
use crate::storage::state::{self, META, keys};

/// The limits of the leader's successive attempts to count each path's keys. They grow, so that
/// counting costs only a fraction of reading the shortest path.
const LEADER_ROUNDS: &[CountRound] = &[
    CountRound { scan_max: 33, branch_max: 33 },
    CountRound { scan_max: 200, branch_max: 200 },
    CountRound { scan_max: 1_000, branch_max: 1_000 },
    CountRound { scan_max: 4_000, branch_max: 4_000 },
];
/// The maximum number of keys that the leader counts for one plan.
const COUNTED_KEYS_MAX: u64 = 20_000;
/// The size that the leader assumes for every table.
const ASSUMED_DOCUMENTS: f64 = 1e6;
/// The selectivities that the leader assumes for an equality and for a range.
const EQUALITY_SELECTIVITY: f64 = 0.1;
const RANGE_SELECTIVITY: f64 = 0.3;

/// Planner statistics that track the cost of their own work.
pub(super) struct MeteredStatistics<'a> {
    source: &'a dyn ScanSource,
    collection: u32,
    /// The statistics for read-only SQL. `None` on the leader's write path.
    view: Option<ViewStatistics<'a>>,
    keys_left: Cell<u64>,
    /// The SQL work units spent so far, which the caller must deduct from its budget.
    pub(super) units: Cell<usize>,
}

impl<'a> MeteredStatistics<'a> {
    pub(super) fn new(source: &'a dyn ScanSource, collection: &'a Collection) -> Self {
        let view = source.as_view();
        let view = view.map(|view| ViewStatistics { view, collection, revision: view.revision() });
        let keys_left = Cell::new(COUNTED_KEYS_MAX);
        Self { source, collection: collection.id, view, keys_left, units: Cell::new(0) }
    }

    /// Returns the counting limits for the planner. A scan with a `LIMIT` and no order can stop
    /// early, so long counts are not worthwhile for it.
    pub(super) fn list_rounds(&self, has_unordered_limit: bool) -> &'static [CountRound] {
        match self.view {
            _ if has_unordered_limit => &LEADER_ROUNDS[..1],
            Some(_) => &[VIEW_ROUND],
            None => &LEADER_ROUNDS[1..],
        }
    }

    /// About how many documents `access` examines. Counting can stop at `rows_max`.
    pub(super) fn estimate_access(
        &self,
        access: &PlannedAccess,
        rows_max: u64,
    ) -> Result<f64, QueryError> {
        let counted_max = if self.view.is_some() { VIEW_ROUND.scan_max } else { COUNTED_KEYS_MAX };
        let entries_max = rows_max.clamp(1, counted_max);
        let limits = CountLimits { entries_max, ranges_max: 32, allows_guess: false };
        Ok(match access {
            PlannedAccess::Ids(by_id) if by_id.points().is_some() => by_id.ranges.len() as f64,
            PlannedAccess::Ids(by_id) if !by_id.bounded && self.view.is_some() => {
                self.count_documents()?
            }
            PlannedAccess::Ids(by_id) => self.estimate_documents(&by_id.ranges, limits)?.entries,
            PlannedAccess::Index(scan) => self.estimate_entries(scan, limits)?.entries,
            PlannedAccess::Merged(merged) => {
                // An intersection begins with its smallest part.
                let counted = if merged.kind == MergeKind::Union { merged.parts.len() } else { 1 };
                let parts = merged.parts.iter().take(counted);
                parts.map(|part| self.estimate_access(part, rows_max)).sum::<Result<f64, _>>()?
            }
        })
    }

    /// The size of the table. The leader guesses it beyond its counting limit.
    pub(super) fn count_table_rows(&self) -> Result<f64, QueryError> {
        if self.view.is_some() {
            return self.count_documents();
        }
        let walk = KeyWalk::over_ids(self.collection, vec![keys::ids_after(None)], false);
        Ok(self.count_keys(walk, COUNTED_KEYS_MAX, 1.0)?.entries)
    }

    fn charge_units(&self, units: usize) {
        self.units.set(self.units.get() + units);
    }

    /// Counts the keys of `walk`. If it reaches `keys_max` or the plan's counting budget, guesses
    /// the number from `selectivity` instead.
    fn count_keys(
        &self,
        mut walk: KeyWalk,
        keys_max: u64,
        selectivity: f64,
    ) -> Result<EstimatedEntries, QueryError> {
        let (keys_max, mut count) = (keys_max.min(self.keys_left.get()), 0_u64);
        let known = keys_max > 0
            && walk.visit_keys::<QueryError>(self.source, |_| {
                count += 1;
                Ok(count < keys_max)
            })?;
        let units = walk.units + count as usize * KEY_UNITS;
        self.charge_units(units);
        self.keys_left.set(self.keys_left.get().saturating_sub((units / KEY_UNITS) as u64));
        // The constant term makes every guess larger than any completed count.
        let guess = COUNTED_KEYS_MAX as f64 + ASSUMED_DOCUMENTS * selectivity;
        Ok(EstimatedEntries { entries: if known { count as f64 } else { guess }, known })
    }
}

impl PlanStatistics for MeteredStatistics<'_> {
    fn revision(&self) -> u64 {
        self.view.map_or_else(|| self.source.applied().0, |view| view.revision)
    }

    fn count_documents(&self) -> Result<f64, QueryError> {
        self.view.map_or(Ok(ASSUMED_DOCUMENTS), |view| view.count_documents())
    }

    fn read_roles(&self, index: &Arc<CompiledIndex>) -> Result<EntryRoles, QueryError> {
        if let Some(view) = &self.view {
            return view.read_roles(index);
        }
        let (revision, snapshot) = self.source.applied();
        let read_meta = |key: &[u8]| snapshot.get(META, key);
        let counts = state::index_counts(&read_meta, self.collection, index.definition.id)?;
        let mut roles = EntryRoles::at(&counts, revision);
        let changed = self.source.list_changed_roles(self.collection, index)?;
        // Unapplied writes can add entries for array elements or unsortable values.
        roles.members |= changed.contains(&EntryRole::Member);
        roles.unsortable |= changed.contains(&EntryRole::Unsortable);
        Ok(roles)
    }

    fn estimate_documents(
        &self,
        ranges: &[EntryRange],
        limits: CountLimits,
    ) -> Result<EstimatedEntries, QueryError> {
        if let Some(view) = &self.view {
            self.charge_units(SEEK_UNITS * ranges.len().min(limits.ranges_max));
            return view.estimate_documents(ranges, limits);
        }
        let selectivity =
            if ranges.contains(&keys::ids_after(None)) { 1.0 } else { RANGE_SELECTIVITY };
        self.count_keys(
            KeyWalk::over_ids(self.collection, ranges.to_vec(), false),
            limits.entries_max,
            selectivity,
        )
    }

    fn estimate_entries(
        &self,
        scan: &IndexScan,
        limits: CountLimits,
    ) -> Result<EstimatedEntries, QueryError> {
        if let Some(view) = &self.view {
            let found = view.estimate_entries(scan, limits)?;
            let seeks = scan.ranges.len().min(limits.ranges_max);
            self.charge_units(
                SEEK_UNITS * seeks + limits.entries_max.min(found.entries as u64) as usize,
            );
            return Ok(found);
        }
        // Multiply the selectivities of all bounds. The filter of a partial index counts as a
        // range.
        let range_bounds =
            scan.bounded - scan.equal_fields + usize::from(scan.index.filter.is_some());
        let selectivities = std::iter::repeat_n(EQUALITY_SELECTIVITY, scan.equal_fields);
        let selectivity =
            selectivities.chain(std::iter::repeat_n(RANGE_SELECTIVITY, range_bounds)).product();
        let keys_max = if scan.is_narrowed() { limits.entries_max } else { 0 };
        self.count_keys(KeyWalk::over_index(self.collection, scan), keys_max, selectivity)
    }
}
