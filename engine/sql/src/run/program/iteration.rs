//! Moves PL/pgSQL cursors, and divides an array for `FOREACH`.

use super::ProgramRun;
use super::cursors::OpenCursor;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::run::SqlSession;
use crate::syntax::program::*;
use crate::value::{SqlType, SqlValue};

pub(super) fn report_closed_cursor() -> SqlError {
    error!(sqlstate::INVALID_CURSOR_NAME, "the cursor is not open")
}

impl OpenCursor {
    fn current_row(&self) -> Option<&Vec<SqlValue>> {
        self.rows.get(usize::try_from(self.position - 1).ok()?)
    }

    /// The row that a motion leads to. `None` if it is counted from the end.
    fn find_target(&self, motion: CursorMotion, count: i64) -> Option<i64> {
        match motion {
            CursorMotion::Absolute if count < 0 => None,
            CursorMotion::Absolute => Some(count),
            CursorMotion::Relative | CursorMotion::Forward => Some(self.position + count),
            CursorMotion::Backward => Some(self.position - count),
        }
    }

    /// Moves the cursor, and returns the number of rows that this would fetch.
    fn move_by(&mut self, motion: CursorMotion, count: i64) -> u64 {
        let start = self.position;
        let end = self.rows.len() as i64 + 1;
        self.position = self.find_target(motion, count).unwrap_or(end + count).clamp(0, end);
        // `FORWARD n` and `BACKWARD n` also count the rows that they pass over.
        let skipped = match motion {
            CursorMotion::Absolute | CursorMotion::Relative => 0,
            _ => start.abs_diff(self.position).saturating_sub(1),
        };
        skipped + u64::from(self.current_row().is_some())
    }
}

impl SqlSession<'_> {
    /// Runs `FETCH`, or `MOVE` if there are no targets, and sets `FOUND` and `ROW_COUNT`.
    pub(super) fn run_fetch(
        &mut self,
        run: &mut ProgramRun<'_>,
        fetch: &FetchSyntax,
    ) -> SqlResult<()> {
        let count = match fetch.count {
            MotionCount::Fixed(count) => count,
            MotionCount::Computed(id) => {
                match self.evaluate_as(&run.context(), id, &SqlType::Int4)? {
                    SqlValue::Int(count) => count,
                    _ => bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "the cursor position is null"),
                }
            }
        };
        let cursor = run.cursors.get_mut(&fetch.cursor).ok_or_else(report_closed_cursor)?;
        let target = cursor.find_target(fetch.motion, count);
        let furthest = target.map_or(usize::MAX, |row| usize::try_from(row).unwrap_or(0));
        self.reach_row(cursor, furthest, run.path)?;
        let row_count = cursor.move_by(fetch.motion, count);
        let row_type = cursor.row_type.clone();
        let row = cursor.current_row().cloned().unwrap_or_default();
        self.meter.spend(row.len() / 4)?;
        if !fetch.targets.is_empty() {
            self.assign_row(run, &fetch.targets, &row_type, row)?;
        }
        self.set_row_count(row_count);
        run.set_found(row_count > 0);
        Ok(())
    }

    /// Lists the parts of `array` that have `slice` dimensions, for `FOREACH ... SLICE`. For
    /// `{{1,2},{3,4}}`, slice 1 gives `{1,2}` and `{3,4}`, and slice 0 gives the four elements.
    pub(super) fn slice_array(
        &mut self,
        array: SqlValue,
        slice: usize,
    ) -> SqlResult<Vec<SqlValue>> {
        let is_array = |value: &&SqlValue| matches!(value, SqlValue::Array(_));
        let levels =
            std::iter::successors(Some(&array), |outer| outer.items().first().filter(is_array));
        let dimensions = levels.count();
        if slice > dimensions {
            bail!(
                sqlstate::ARRAY_SUBSCRIPT_ERROR,
                "slice dimension ({slice}) is out of the valid range 0..{dimensions}"
            );
        }
        self.meter.reserve(array.measure().0)?;
        let mut parts = vec![array];
        for _ in slice..dimensions {
            parts = parts.iter().flat_map(SqlValue::items).cloned().collect();
        }
        Ok(parts)
    }

    /// Assigns an item of `FOREACH`. Several targets receive the fields of a row.
    pub(super) fn assign_item(
        &mut self,
        run: &mut ProgramRun<'_>,
        targets: &[AssignTarget],
        item: SqlValue,
        item_type: &SqlType,
    ) -> SqlResult<()> {
        match (targets, &item, item_type) {
            ([only], ..) => self.assign(run, only, item.clone(), item_type),
            (_, SqlValue::Row(row_type, _), _) | (_, _, SqlType::Row(row_type)) => {
                self.assign_row(run, targets, row_type, item.items().to_vec())
            }
            _ => bail!(sqlstate::DATATYPE_MISMATCH, "cannot assign a scalar to several variables"),
        }
    }
}
