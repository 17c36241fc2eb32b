//! Scans by id: documents are stored in the order of their ids, so conditions on `id` bound the
//! scan.

use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::index::EntryRange;
use crate::document::index::bounds::{self, KeyInterval};
use crate::document::json::{FieldPath, Value};
use crate::document::order::{SortDirection, SortOrder};
use crate::storage::state::keys;

/// A scan by id.
#[derive(Clone, Debug)]
pub(crate) struct IdRangeScan {
    /// Half-open ID ranges, in order.
    pub(crate) ranges: Vec<EntryRange>,
    /// Scans backwards.
    pub(crate) reverse: bool,
    /// Documents come in the requested order.
    pub(crate) ordered: bool,
    /// The filter bounds the ids.
    pub(crate) bounded: bool,
    /// The filter has no other conditions.
    pub(super) covers_filter: bool,
}

impl IdRangeScan {
    /// The scan of the ids that `filter` allows.
    pub(crate) fn bounded(filter: Option<&Filter>, order: &SortOrder) -> Self {
        let tests = filter
            .map(|filter| bounds::tests_of(filter, FieldPath::shared_id()))
            .unwrap_or_default();
        let ranges = match tests.as_slice() {
            // The range of one ID needs no index encoding.
            [FieldTest::Eq(Value::String(id))] if !id.contains('\0') => {
                Some(vec![(id.as_bytes().to_vec(), [id.as_bytes(), &[keys::AFTER_ID]].concat())])
            }
            _ => bounds::intervals(&tests, true)
                .map(|intervals| intervals.iter().filter_map(KeyInterval::ids).collect::<Vec<_>>()),
        };
        let (ordered, reverse) = match order.by_id() {
            Some(direction) => (true, direction == SortDirection::Descending),
            None => (false, false),
        };
        let bounded = ranges.is_some();
        let id = FieldPath::shared_id();
        let mut covers_filter = bounded;
        filter.iter().for_each(|filter| filter.each_path(&mut |path| covers_filter &= path == id));
        let ranges = ranges.unwrap_or_else(|| vec![keys::ids_after(None)]);
        Self { ranges, reverse, ordered, bounded, covers_filter }
    }

    /// The IDs, if every range contains exactly one ID (point lookups).
    pub(crate) fn points(&self) -> Option<impl Iterator<Item = &[u8]>> {
        let is_point =
            |(from, to): &EntryRange| to.strip_prefix(&from[..]) == Some(&[keys::AFTER_ID]);
        self.ranges.iter().all(is_point).then(|| self.ranges.iter().map(|(from, _)| &from[..]))
    }

    /// Resumes this scan after the document with this ID.
    pub(super) fn resume_after(mut self, id: &str) -> Self {
        match self.reverse {
            false => {
                // The smallest key after `id`.
                let (next, _) = keys::ids_after(Some(id));
                self.ranges.retain(|(_, to)| *to > next);
                self.ranges
                    .iter_mut()
                    .for_each(|(from, _)| *from = std::mem::take(from).max(next.clone()));
            }
            true => {
                self.ranges.retain(|(from, _)| **from < *id.as_bytes());
                self.ranges
                    .iter_mut()
                    .for_each(|(_, to)| *to = std::mem::take(to).min(id.as_bytes().to_vec()));
            }
        }
        self
    }
}

/// The conditions of `filter` that bound ids, each as a filter of its own.
pub(super) fn bounds(filter: &Filter) -> Vec<Filter> {
    let tests = bounds::used(&bounds::tests_of(filter, FieldPath::shared_id()), true);
    let to_condition = |test: &&FieldTest| FilterCondition::Field {
        path: FieldPath::id(),
        tests: vec![(*test).clone()],
    };
    tests.iter().map(|test| Filter { conditions: vec![to_condition(test)] }).collect()
}
