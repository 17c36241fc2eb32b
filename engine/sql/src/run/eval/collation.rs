//! Charges the work budget for comparing strings by collation.
//!
//! Most comparisons end after a few letters, and are paid for in advance. Long strings that differ
//! only in case or accents are collated to their end, which is charged for each such pair.

use std::cell::Cell;
use std::cmp::Ordering;

use crate::base::SqlResult;
use crate::base::limits::BYTES_PER_UNIT;
use crate::run::SqlSession;
use crate::run::operators::rows::compare_rows;
use crate::run::operators::sort::MERGED_PARTS;
use crate::syntax::tree::SortDirection;
use crate::value::collation::estimate_collated_bytes;
use crate::value::{JsonOrder, SqlValue, TextOrder};

/// The leading bytes of a string that every comparison pays for.
const PREPAID_BYTES_MAX: usize = 128;
/// Values up to this size cost no more than that.
const SHORT_BYTES_MAX: usize = 512;
/// The bytes that are collated in one work unit.
const COLLATED_BYTES_PER_UNIT: usize = 4;
/// The maximum number of long values that are sorted before their comparisons are charged.
const UNCHARGED_ITEMS_MAX: usize = 16;

fn is_long(value: &SqlValue) -> bool {
    value.measure().0 > SHORT_BYTES_MAX
}

/// The work units that every comparison of `value` costs.
#[inline]
fn count_prepaid_units(value: &SqlValue, json_order: JsonOrder) -> usize {
    match value {
        SqlValue::Json(_) if json_order == JsonOrder::CodePoint => 0,
        SqlValue::Text(_) | SqlValue::Json(_) => {
            1 + value.measure().0.min(PREPAID_BYTES_MAX) / BYTES_PER_UNIT
        }
        // Each comparison folds the whole string, and other letters need a search in a table.
        SqlValue::Citext(text) if !text.is_ascii() => 1 + text.len() / COLLATED_BYTES_PER_UNIT,
        SqlValue::Citext(_) | SqlValue::Array(_) | SqlValue::Row(..) => {
            1 + value.measure().0 / BYTES_PER_UNIT
        }
        _ => 0,
    }
}

/// The further work units that a pair of long values costs. Only the first unequal strings are
/// collated.
fn count_long_units(a: &SqlValue, b: &SqlValue, json_order: JsonOrder) -> usize {
    if !is_long(a) || !is_long(b) {
        return 0;
    }
    let count_strings = |a: &str, b: &str| estimate_collated_bytes(a, b) / COLLATED_BYTES_PER_UNIT;
    let count_lists = |a: &[SqlValue], b: &[SqlValue]| {
        let unequal = a.iter().zip(b).find(|(a, b)| a != b);
        unequal.map_or(0, |(a, b)| count_long_units(a, b, json_order))
    };
    match (a, b) {
        (SqlValue::Text(a), SqlValue::Text(b)) | (SqlValue::Citext(a), SqlValue::Citext(b)) => {
            count_strings(a, b)
        }
        (SqlValue::Json(a), SqlValue::Json(b)) if json_order == JsonOrder::Linguistic => {
            let units = Cell::new(0);
            a.compare_documents(b, &|a: &str, b: &str| {
                units.set(units.get() + count_strings(a, b));
                a.cmp(b)
            });
            units.get()
        }
        (SqlValue::Array(a), SqlValue::Array(b)) | (SqlValue::Row(_, a), SqlValue::Row(_, b)) => {
            count_lists(a, b)
        }
        (SqlValue::Structured(a), SqlValue::Structured(b)) => count_lists(&a.parts, &b.parts),
        _ => 0,
    }
}

/// Returns the extra work units of comparing `a` with `b` by collation instead of by bytes.
#[inline]
pub(in crate::run) fn count_collation_units(
    a: &SqlValue,
    b: &SqlValue,
    json_order: JsonOrder,
) -> usize {
    let units = count_prepaid_units(a, json_order);
    if is_long(a) { units + count_long_units(a, b, json_order) } else { units }
}

/// Compares the rows of one sort, and counts the work that was not paid for in advance.
pub(in crate::run) struct RowCollator<'k> {
    keys: &'k [(usize, SortDirection)],
    has_long_values: bool,
    unpaid_units: Cell<usize>,
}

impl RowCollator<'_> {
    #[inline]
    pub(in crate::run) fn compare(&self, a: &[SqlValue], b: &[SqlValue]) -> Ordering {
        if self.has_long_values
            && let Some((at, direction)) = self.keys.iter().find(|(at, _)| a[*at] != b[*at])
        {
            let units = count_long_units(&a[*at], &b[*at], direction.json_order);
            self.unpaid_units.set(self.unpaid_units.get() + units);
        }
        compare_rows(self.keys, a, b)
    }
}

impl SqlSession<'_> {
    /// Charges in advance for sorting `rows` by `keys`, and returns the collator for that sort.
    pub(in crate::run) fn prepare_collator<'k>(
        &mut self,
        keys: &'k [(usize, SortDirection)],
        rows: &[impl AsRef<[SqlValue]>],
    ) -> SqlResult<RowCollator<'k>> {
        let mut units = 0;
        let mut has_long_values = false;
        for (at, direction) in keys {
            if matches!(direction.text_order, TextOrder::Bytes | TextOrder::Char) {
                continue;
            }
            for value in rows.iter().filter_map(|row| row.as_ref().get(*at)) {
                units += count_prepaid_units(value, direction.json_order);
                has_long_values |= is_long(value);
            }
        }
        self.poll_interrupt()?;
        self.meter.spend(units * rows.len().max(1).ilog2() as usize)?;
        Ok(RowCollator { keys, has_long_values, unpaid_units: Cell::new(0) })
    }

    /// A stable sort whose `compare` calls `collator`. Long values are sorted in small parts, so
    /// that the budget can stop the sort early.
    pub(in crate::run) fn sort_collated<T>(
        &mut self,
        collator: &RowCollator<'_>,
        items: &mut [T],
        compare: &impl Fn(&T, &T) -> Ordering,
    ) -> SqlResult<()> {
        if !collator.has_long_values {
            return self.sort_interruptibly(items, compare);
        }
        if items.len() > UNCHARGED_ITEMS_MAX {
            let part_length = items.len().div_ceil(MERGED_PARTS);
            for part in items.chunks_mut(part_length) {
                self.sort_collated(collator, part, compare)?;
            }
            self.host.check_interrupt()?;
        }
        items.sort_by(compare);
        self.meter.spend(collator.unpaid_units.take())
    }
}
