//! Filters the rows of a cached group, one condition at a time. If a condition cannot be evaluated
//! for a row here, the row stays selected. That is safe because the SQL interpreter checks every
//! row again.

use aerodb_sql::{KeyFilter, ScanOperator, SqlValue};

use super::chunk::{CellList, NULL_NUMBER, NumberKind, RowGroup};
use crate::catalog::sql::row_formats::CellDecoder;
use crate::catalog::sql::tables::MappedTable;
use crate::query::sql::scan::column_tests::{ColumnCondition, ColumnTest};
use crate::storage::state::row_cell::RowCell;

/// The numbers from `first` through `first + span`.
struct NumberRange {
    kind: NumberKind,
    first: i64,
    span: u64,
}

impl NumberRange {
    /// Returns the range of numbers that pass `test`, if it compares the column with one integer,
    /// date or timestamp.
    fn from_test(test: &ColumnTest) -> Option<Self> {
        let (kind, operand) = match &test.operands[..] {
            [SqlValue::Int(number)] => (NumberKind::Int, *number),
            [SqlValue::Date(days)] => (NumberKind::Date, *days),
            [SqlValue::Timestamp(micros)] => (NumberKind::Timestamp, *micros),
            [SqlValue::TimestampTz(micros)] => (NumberKind::TimestampTz, *micros),
            _ => return None,
        };
        // Ranges without a lower bound start above `NULL_NUMBER`, so that nulls do not match.
        let (first, last) = match test.operator {
            ScanOperator::Equal => (operand, operand),
            ScanOperator::Less => (NULL_NUMBER + 1, operand.checked_sub(1)?),
            ScanOperator::LessOrEqual => (NULL_NUMBER + 1, operand),
            ScanOperator::Greater => (operand.checked_add(1)?, i64::MAX),
            ScanOperator::GreaterOrEqual => (operand, i64::MAX),
            _ => return None,
        };
        Some(Self { kind, first, span: last.abs_diff(first) })
    }

    #[inline]
    fn contains(&self, number: i64) -> bool {
        // One comparison tests both bounds, because a number below `first` wraps around.
        number.wrapping_sub(self.first).cast_unsigned() <= self.span
    }
}

/// Whether `condition` can usually be tested without decoding a cell.
pub(super) fn is_number_range(condition: &ColumnCondition) -> bool {
    matches!(condition, ColumnCondition::Test(test, _) if NumberRange::from_test(test).is_some())
}

/// Like [`Vec::retain`], without a branch that the CPU could mispredict.
#[inline]
fn retain_rows(rows: &mut Vec<usize>, mut keeps: impl FnMut(usize) -> bool) {
    let mut kept = 0;
    let all = &mut rows[..];
    for position in 0..all.len() {
        let row = all[position];
        all[kept] = row;
        kept += usize::from(keeps(row));
    }
    rows.truncate(kept);
}

/// Filters lists of row numbers by the values that those rows have in `group`.
pub(super) struct GroupSelector<'a> {
    pub(super) table: &'a MappedTable,
    pub(super) group: &'a RowGroup,
    pub(super) decoder: &'a mut CellDecoder,
}

impl GroupSelector<'_> {
    /// Removes the `rows` that are certain to fail one of `conditions`.
    pub(super) fn apply_conditions(
        &mut self,
        conditions: &[ColumnCondition],
        rows: &mut Vec<usize>,
    ) {
        for condition in conditions {
            match condition {
                _ if rows.is_empty() => return,
                ColumnCondition::Test(test, _) => self.apply_test(test, rows),
                ColumnCondition::AnyOf(branches) => {
                    let mut is_met = vec![false; self.group.count_rows()];
                    for branch in branches {
                        let mut matches = rows.clone();
                        self.apply_conditions(branch, &mut matches);
                        for row in matches {
                            is_met[row] = true;
                        }
                    }
                    retain_rows(rows, |row| is_met[row]);
                }
            }
        }
    }

    /// Removes the `rows` whose key is excluded by the filter of a hash join.
    pub(super) fn apply_key_filter(&mut self, filter: &KeyFilter, rows: &mut Vec<usize>) {
        self.retain_values(filter.column, rows, |value| !filter.excludes(value));
    }

    /// Removes the `rows` that fail one comparison. Numbers are compared without being decoded.
    fn apply_test(&mut self, test: &ColumnTest, rows: &mut Vec<usize>) {
        let group = self.group;
        if let Some(chunk) = &group.columns[test.column]
            && let CellList::Numbers { kind, values } = &chunk.cells
            && let Some(range) = NumberRange::from_test(test)
            && *kind == Some(range.kind)
        {
            retain_rows(rows, |row| range.contains(values[row]));
        } else {
            self.retain_values(test.column, rows, |value| test.accepts(value) != Some(false));
        }
    }

    /// Keeps the rows whose value in the column `at` passes `accepts` or cannot be decoded here. In
    /// a dictionary-encoded chunk, each distinct value is tested only once.
    fn retain_values(
        &mut self,
        at: usize,
        rows: &mut Vec<usize>,
        accepts: impl Fn(&SqlValue) -> bool,
    ) {
        let group = self.group;
        let table = self.table;
        let chunk = match &group.columns[at] {
            Some(chunk) => chunk,
            None if table.id_column() == Some(at) => &group.ids,
            None => return,
        };
        let column_type = &table.table.definition.columns[at].column_type;
        let mut value = SqlValue::Null;
        let mut keeps = |position: usize| {
            let cell = chunk.cells.get(position).unwrap_or(RowCell::Null);
            !self.decoder.decode_directly(cell, column_type, &mut value) || accepts(&value)
        };
        let Some(codes) = &chunk.codes else { return retain_rows(rows, keeps) };
        let mut verdicts: [Option<bool>; 1 << u8::BITS] = [None; 1 << u8::BITS];
        retain_rows(rows, |row| {
            let code = usize::from(codes[row]);
            *verdicts[code].get_or_insert_with(|| keeps(code))
        });
    }
}
