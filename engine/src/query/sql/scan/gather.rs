//! Collects and sorts document IDs for a SQL scan: those of an index union or intersection, or the
//! next part of a long index scan. On the leader, they include documents whose changes are not
//! applied yet.

use aerodb_sql::{MemoryLease, SqlMeter};

use super::key_walk::KeyWalk;
use super::{KEY_UNITS, ScanError, ScanSource};
use crate::query::view::plan::{MergeKind, PlannedAccess};

/// The memory limit for the IDs that one scan collects.
const GATHERED_BYTES_MAX: usize = 32 << 20;
/// The memory of an ID without its bytes.
const ID_BYTES: usize = 32;
/// The work units for reading an ID and sorting it.
const ID_UNITS: usize = 2 * KEY_UNITS;

/// Collects IDs within a quarter of the call's remaining work units.
pub(super) struct IdCollector<'a> {
    source: &'a dyn ScanSource,
    collection: u32,
    meter: &'a mut SqlMeter,
    lease: &'a MemoryLease,
    ids_left: u64,
    bytes: usize,
}

impl<'a> IdCollector<'a> {
    pub(super) fn new(
        source: &'a dyn ScanSource,
        collection: u32,
        meter: &'a mut SqlMeter,
        lease: &'a MemoryLease,
    ) -> Self {
        let ids_left = meter.remaining_units() / 4 / ID_UNITS as u64;
        Self { source, collection, meter, lease, ids_left, bytes: 0 }
    }

    /// A sorted, deduplicated superset of the IDs that `access` finds, or `None` if there are too
    /// many.
    pub(super) fn collect_ids(
        &mut self,
        access: &PlannedAccess,
    ) -> Result<Option<Vec<Vec<u8>>>, ScanError> {
        let mut ids: Vec<Vec<u8>> = Vec::new();
        let is_complete = match access {
            PlannedAccess::Ids(by_id) => match by_id.points() {
                Some(points) => return Ok(Some(points.map(<[u8]>::to_vec).collect())),
                None => self.append_ids(
                    &mut KeyWalk::over_ids(self.collection, by_id.ranges.clone(), false),
                    &mut ids,
                )?,
            },
            PlannedAccess::Index(scan) => {
                self.append_ids(&mut KeyWalk::over_index(self.collection, scan), &mut ids)?
            }
            PlannedAccess::Merged(merged) => {
                for (at, part) in merged.parts.iter().enumerate() {
                    // The flag is true if the part adds IDs, and false if it is intersected with
                    // them.
                    match (self.collect_ids(part)?, at == 0 || merged.kind == MergeKind::Union) {
                        (Some(found), true) => ids.extend(found),
                        (Some(found), false) => ids.retain(|id| found.binary_search(id).is_ok()),
                        (None, true) => return Ok(None),
                        // Omitting the remaining parts of an intersection still gives a superset.
                        (None, false) => break,
                    }
                }
                true
            }
        };
        // A stable sort merges the sorted runs of the parts.
        ids.sort();
        ids.dedup();
        Ok(is_complete.then_some(ids))
    }

    /// Advances `walk` by up to `ids_max` keys, and returns their IDs in descending order. The list
    /// is empty only at the end of the walk.
    pub(super) fn collect_run(
        mut self,
        walk: &mut KeyWalk,
        ids_max: u64,
    ) -> Result<Vec<Vec<u8>>, ScanError> {
        self.ids_left = self.ids_left.min(ids_max);
        let mut ids = Vec::new();
        self.append_ids(walk, &mut ids)?;
        ids.sort_unstable_by(|a, b| b.cmp(a));
        Ok(ids)
    }

    /// Appends the IDs of `walk`. Returns false if it reaches a limit.
    fn append_ids(
        &mut self,
        walk: &mut KeyWalk,
        ids: &mut Vec<Vec<u8>>,
    ) -> Result<bool, ScanError> {
        let source = self.source;
        let is_complete = walk.visit_keys::<ScanError>(source, |key| {
            self.meter.spend(ID_UNITS)?;
            self.bytes += ID_BYTES + key.id.len();
            self.lease.cover(self.bytes)?;
            self.ids_left = self.ids_left.saturating_sub(1);
            ids.push(key.id.as_bytes().to_vec());
            Ok(self.ids_left > 0 && self.bytes < GATHERED_BYTES_MAX)
        })?;
        self.meter.spend(std::mem::take(&mut walk.units))?;
        Ok(is_complete)
    }
}
