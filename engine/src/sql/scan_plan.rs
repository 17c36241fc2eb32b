//! Chooses the key ranges that a scan reads. The rules use no statistics, so the work of a call
//! does not change suddenly as a table grows. Only a tie between indexes is broken by their keys.

use std::cmp::Reverse;
use std::sync::Arc;

use aerodb_proto::Collection;
use aerodb_sql::{ScanOrder, SqlMeter, TableField};

use super::narrowing::StoredField;
use super::scan::{SEEK_STEPS, ScanError, ScanSource};
use super::tables::{ID_FIELD, MappedTable};
use crate::error::Error;
use crate::filter::Filter;
use crate::index::bounds::{self, KeyInterval};
use crate::index::{CompiledIndex, EntryRange, EntryRoles, IndexScan, IndexedField};
use crate::json::FieldPath;
use crate::state::{self, INDEX, META, keys};

/// The most keys that a range can have to be preferred to an equally selective one.
const SHORT_RANGE_KEYS_MAX: usize = 32;

/// How much of a collection a plan excludes. Greater is better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct PlanSelectivity {
    /// Each range holds at most one document.
    is_unique: bool,
    /// The leading fields that have one value, or one of a list.
    point_fields: usize,
    has_range: bool,
}

/// One way to find the documents that a filter matches.
pub(super) struct KeyScan {
    /// Without an index, the ranges are ranges of document IDs.
    pub(super) index: Option<Arc<CompiledIndex>>,
    /// In ascending order, without the prefix of the collection or index.
    pub(super) ranges: Vec<EntryRange>,
    /// Whether the keys are in the requested order, and if so whether backwards.
    pub(super) direction: Option<ScanDirection>,
    /// The ranges have the same values in all fields, so no document is in them twice.
    pub(super) is_single_value: bool,
    /// Stored documents can have several entries.
    pub(super) has_arrays: bool,
    selectivity: PlanSelectivity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanDirection {
    Forward,
    Backward,
}

impl KeyScan {
    pub(super) fn is_bounded(&self) -> bool {
        self.selectivity != PlanSelectivity::default()
    }

    /// Whether each range is one document ID.
    pub(super) fn is_lookup(&self) -> bool {
        self.index.is_none() && self.selectivity.is_unique
    }
}

/// Plans the scans of one table.
pub(super) struct ScanPlanner<'a> {
    pub(super) source: &'a dyn ScanSource,
    pub(super) table: &'a MappedTable,
    pub(super) collection: &'a Collection,
}

impl ScanPlanner<'_> {
    /// The most selective scan for `filter`. Among equals, one that has `order` wins.
    pub(super) fn choose(
        &self,
        filter: &Filter,
        order: Option<&ScanOrder>,
    ) -> Result<KeyScan, Error> {
        let mut best = self.plan_by_id(filter, order);
        if best.is_lookup() {
            return Ok(best);
        }
        let rank = |scan: &KeyScan| {
            let PlanSelectivity { is_unique, point_fields, has_range } = scan.selectivity;
            (
                is_unique,
                point_fields,
                has_range,
                scan.direction.is_some(),
                Reverse(scan.ranges.len()),
            )
        };
        for index in self.source.catalog().indexes(self.collection.id) {
            let is_tested =
                |first: &IndexedField| !bounds::tests_of(filter, &first.path).is_empty();
            if (order.is_some() || index.fields.first().is_some_and(is_tested))
                && let Some(scan) = self.plan_by_index(index, filter, order)?
                && rank(&scan) > rank(&best)
            {
                best = scan;
            }
        }
        Ok(best)
    }

    /// If `chosen` looks up one value that many documents have, an equally selective lookup that
    /// finds few. The result depends on the data, so it must be read in one page.
    pub(super) fn find_shorter(
        &self,
        filter: &Filter,
        chosen: &KeyScan,
        meter: &mut SqlMeter,
    ) -> Result<Option<KeyScan>, ScanError> {
        let is_tied = |scan: &KeyScan| {
            scan.selectivity == chosen.selectivity && scan.is_single_value && scan.ranges.len() == 1
        };
        let is_eligible =
            filter.conditions.len() > 1 && is_tied(chosen) && !chosen.selectivity.is_unique;
        let Some(used) = chosen.index.as_ref().filter(|_| is_eligible) else { return Ok(None) };
        let is_tested = |first: &IndexedField| !bounds::tests_of(filter, &first.path).is_empty();
        let mut others = Vec::new();
        for index in self.source.catalog().indexes(self.collection.id) {
            if index.definition.id != used.definition.id
                && index.fields.first().is_some_and(is_tested)
            {
                others.extend(self.plan_by_index(index, filter, None)?.filter(is_tied));
            }
        }
        if others.is_empty() || self.probe_range(chosen, meter)? <= SHORT_RANGE_KEYS_MAX {
            return Ok(None);
        }
        for other in others {
            if self.probe_range(&other, meter)? <= SHORT_RANGE_KEYS_MAX {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// Counts the index entries in the only range of `scan`, until it is known not to be short.
    fn probe_range(&self, scan: &KeyScan, meter: &mut SqlMeter) -> Result<usize, ScanError> {
        let (Some(index), [(from, to)]) = (&scan.index, &scan.ranges[..]) else {
            return Ok(usize::MAX);
        };
        let (collection, index) = (self.collection.id, index.definition.id);
        let prefix = keys::index_prefix(collection, index);
        let (from, to) = ([&prefix[..], &from[..]].concat(), [&prefix[..], &to[..]].concat());
        let limit = SHORT_RANGE_KEYS_MAX + 1;
        let mut count =
            self.source.list_changed_keys(collection, Some(index), &from, &to, false, limit)?.len();
        let (_, snapshot) = self.source.applied();
        let mut applied = snapshot.scan(INDEX, &from, &to, false);
        while count < limit && applied.next()?.is_some() {
            count += 1;
        }
        meter.spend(SEEK_STEPS + 2 * count)?;
        Ok(count)
    }

    fn plan_by_id(&self, filter: &Filter, order: Option<&ScanOrder>) -> KeyScan {
        let intervals = bounds::intervals(&bounds::tests_of(filter, &FieldPath::id()), true);
        let ranges: Option<Vec<_>> =
            intervals.map(|intervals| intervals.iter().filter_map(KeyInterval::ids).collect());
        let is_point =
            |(from, to): &EntryRange| to.strip_prefix(&from[..]) == Some(&[keys::BEHIND_ID]);
        let is_unique = ranges.as_ref().is_some_and(|ranges| ranges.iter().all(is_point));
        KeyScan {
            index: None,
            selectivity: PlanSelectivity {
                is_unique,
                point_fields: 0,
                has_range: ranges.is_some(),
            },
            ranges: ranges.unwrap_or_else(|| vec![keys::ids_behind(None)]),
            direction: order.and_then(|order| self.find_direction(&[], order)),
            is_single_value: true,
            has_arrays: false,
        }
    }

    fn plan_by_index(
        &self,
        index: &Arc<CompiledIndex>,
        filter: &Filter,
        order: Option<&ScanOrder>,
    ) -> Result<Option<KeyScan>, Error> {
        let (revision, snapshot) = self.source.applied();
        let read_meta = |key: &[u8]| snapshot.get(META, key);
        let counts = state::index_counts(&read_meta, self.collection.id, index.definition.id)?;
        let roles = EntryRoles::at(&counts, revision);
        // This refuses indexes that are being built, and partial ones that could lack a match.
        let Ok(scan) = IndexScan::find(index, Some(filter), roles, revision) else {
            return Ok(None);
        };
        let has_points = |field: &&IndexedField| {
            let intervals =
                bounds::intervals(&bounds::tests_of(filter, &field.path), !roles.members);
            intervals.is_some_and(|all| all.iter().all(|one| one.as_point(false).is_some()))
        };
        let point_fields = index.fields[..scan.bounded].iter().take_while(has_points).count();
        let order = order.filter(|_| !roles.members && !roles.unsortable);
        Ok(Some(KeyScan {
            index: Some(index.clone()),
            direction: order
                .and_then(|it| self.find_direction(&index.fields[scan.equal_fields..], it)),
            is_single_value: scan.equal_fields == index.fields.len(),
            has_arrays: roles.members,
            selectivity: PlanSelectivity {
                is_unique: index.definition.unique && point_fields == index.fields.len(),
                point_fields,
                has_range: scan.bounded > point_fields,
            },
            ranges: scan.ranges,
        }))
    }

    /// Whether some scan is likely to have `order`. If the chosen one lacks it, rows are sorted.
    pub(super) fn can_order(&self, order: &ScanOrder) -> bool {
        let is_fixed = |field: &&IndexedField| {
            let mut fixed = order.fixed_columns.iter();
            fixed.any(|at| is_named(field, &self.table.layout.columns[*at].field))
        };
        let indexes = self.source.catalog().indexes(self.collection.id);
        self.find_direction(&[], order).is_some()
            || indexes.iter().any(|index| {
                let fixed = index.fields.iter().take_while(is_fixed).count();
                self.find_direction(&index.fields[fixed..], order).is_some()
            })
    }

    /// The direction in which keys that consist of `fields` and the document ID have `order`.
    fn find_direction(&self, fields: &[IndexedField], order: &ScanOrder) -> Option<ScanDirection> {
        let mut found = None;
        for (position, (at, wanted)) in order.keys.iter().enumerate() {
            let column = TableField::Column(*at);
            let stored = StoredField::new(self.table, self.collection, &column);
            let is_id = stored.name == ID_FIELD;
            let is_descending = match fields.get(position) {
                Some(field) if is_named(field, stored.name) => {
                    // An index that is being replaced can compare date-times as strings.
                    let is_date_time =
                        self.collection.date_time_fields().iter().any(|it| it == stored.name);
                    (field.path.is_date_time() == is_date_time).then_some(field.is_descending())?
                }
                None if is_id => false,
                _ => return None,
            };
            // In an index, null is less than every value.
            let has_null_order = is_id
                || self.table.table.definition.columns[*at].is_not_null
                || wanted.nulls_first != wanted.is_descending;
            let direction = if is_descending == wanted.is_descending {
                ScanDirection::Forward
            } else {
                ScanDirection::Backward
            };
            let sorts_by_bytes = stored.is_plain_text() && order.encoded_columns.contains(at);
            if !(stored.preserves_order() || sorts_by_bytes)
                || !has_null_order
                || *found.get_or_insert(direction) != direction
            {
                return None;
            }
            if is_id {
                break;
            }
        }
        found
    }
}

fn is_named(field: &IndexedField, name: &str) -> bool {
    matches!(field.path.segments(), [only] if only.name() == name)
}
