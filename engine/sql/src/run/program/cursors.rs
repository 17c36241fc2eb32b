//! Opens PL/pgSQL cursors, including those of `FOR` loops, and computes their rows.
//!
//! PostgreSQL computes a row when it is fetched. Here the query runs when the cursor opens, and
//! only its volatile outputs wait. If another part has written something for a row that is never
//! fetched, the call fails.

use std::sync::Arc;

use super::ProgramRun;
use crate::bind::lazy_outputs::LazyOutputs;
use crate::catalog::SearchPath;
use crate::differences::KnownDifference;
use crate::plan::BoundExpr;
use crate::run::QueryFrame;
use crate::syntax::program::{LoopSource, RowCommand};
use crate::{RowType, SqlError, SqlResult, SqlSession, SqlType, SqlValue};

/// The rows that PostgreSQL fetches for a `FOR` loop over a query: at first, and then each time.
const FIRST_PREFETCH_ROWS: usize = 10;
const LATER_PREFETCH_ROWS: usize = 50;

/// A cursor. Its rows are counted from 1, and the end of its result counts as one more row.
pub(super) struct OpenCursor {
    pub(super) row_type: Arc<RowType>,
    /// With `lazy`, the rows after `reached_row` have only its saved slots.
    pub(super) rows: Vec<Vec<SqlValue>>,
    /// The current row. It can also be before the first or after the last.
    pub(super) position: i64,
    /// The memory that is counted for `rows` and `variables`.
    pub(super) held_bytes: usize,
    /// The last row for which opening the cursor has written something, or 0.
    pub(super) last_writing_row: usize,
    /// The last row whose side effects can have run earlier than in PostgreSQL, or 0.
    last_early_row: usize,
    /// Whether opening the cursor has locked all its rows.
    has_locked_rows: bool,
    /// The furthest row that has been fetched or passed over.
    reached_row: usize,
    lazy: Option<LazyOutputs>,
    /// The values that the variables of `lazy` had when the cursor opened.
    variables: Vec<SqlValue>,
}

impl OpenCursor {
    /// Fails if ending the cursor now would keep writes that PostgreSQL has not made, and warns
    /// of such locks and of early side effects.
    pub(super) fn check_end(&self, session: &mut SqlSession<'_>) -> SqlResult<()> {
        if self.reached_row < self.last_writing_row {
            return Err(SqlError::unfetched_writes());
        }
        if self.last_early_row > 0 {
            session.warn_of(KnownDifference::EarlyEffects);
        }
        if self.has_locked_rows && self.reached_row < self.rows.len() {
            session.warn_of(KnownDifference::UnfetchedLocks);
        }
        Ok(())
    }
}

impl SqlError {
    /// The refusal of a cursor that ends before the rows for which its query has written.
    pub fn unfetched_writes() -> Self {
        Self::unsupported(
            "ending a cursor or loop before the rows for which its query has changed data",
            "Fetch all rows, add LIMIT, or call the function separately for each fetched row.",
        )
    }
}

impl ProgramRun<'_> {
    /// Checks the cursors that are still open when the program ends.
    pub(in crate::run) fn check_open_cursors(&self, session: &mut SqlSession<'_>) -> SqlResult<()> {
        self.cursors.values().try_for_each(|cursor| cursor.check_end(session))
    }
}

impl SqlSession<'_> {
    /// Reads all rows at once, so that the cursor does not see later writes.
    pub(super) fn start_cursor(
        &mut self,
        run: &ProgramRun<'_>,
        command: &RowCommand,
    ) -> SqlResult<OpenCursor> {
        let mut lazy: Option<LazyOutputs> = None;
        let mut variables = Vec::new();
        let mut last_writing_row = 0;
        let mut last_early_row = 0;
        let mut has_locked_rows = false;
        let (result, ..) = self.run_command_with(
            &run.context(),
            command,
            usize::MAX,
            &mut |session, context, id| {
                if lazy.is_some() {
                    refuse!("a cursor over several statements", "Execute them separately.");
                }
                session.with_query(context, id, |session, query, frame| {
                    let known_effects = session.effect_count;
                    let read = if let Some((plan, outputs)) = query.split_lazy_outputs() {
                        let slots = outputs.saved_slots.iter();
                        let saved: Vec<_> =
                            slots.map(|slot| BoundExpr::slot(*slot, SqlType::Unknown)).collect();
                        lazy = Some(outputs);
                        variables = context.values.to_vec();
                        session.read_result(frame, query, &plan, &saved, usize::MAX)?
                    } else {
                        session.read_result(
                            frame,
                            query,
                            &query.plan,
                            &query.outputs,
                            usize::MAX,
                        )?
                    };
                    has_locked_rows = query.locks_rows && !query.is_write && lazy.is_none();
                    // PostgreSQL runs a whole `INSERT`, `UPDATE` or `DELETE` at the first fetch.
                    last_writing_row = if query.is_write { 1 } else { read.last_writing_row };
                    last_early_row = if query.is_write || known_effects == session.effect_count {
                        last_writing_row
                    } else {
                        read.result.rows.len() + 1
                    };
                    Ok((read.result, query.returns_rows, query.is_write))
                })
            },
        )?;
        let row_bytes: usize = result.rows.iter().map(|row| SqlValue::count_bytes(row)).sum();
        let held_bytes = row_bytes + SqlValue::count_bytes(&variables);
        self.meter.function_bytes += held_bytes;
        Ok(OpenCursor {
            row_type: result.row_type,
            rows: result.rows,
            position: 0,
            held_bytes,
            last_writing_row,
            last_early_row,
            has_locked_rows,
            reached_row: 0,
            lazy,
            variables,
        })
    }

    /// Completes the rows of `cursor` up to the row `target`.
    pub(super) fn reach_row(
        &mut self,
        cursor: &mut OpenCursor,
        target: usize,
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        while let Some(lazy) = &cursor.lazy
            && cursor.reached_row < target
            && let Some(row) = cursor.rows.get_mut(cursor.reached_row)
        {
            self.meter.spend(1 + lazy.slot_count / 4)?;
            let slots = vec![SqlValue::Null; lazy.slot_count];
            let mut frame =
                QueryFrame { variables: &cursor.variables, path, slots, ..QueryFrame::default() };
            frame.restore(lazy.saved_slots.iter().copied(), row.iter().cloned());
            let statement_bytes = self.meter.statement_bytes;
            let computed_bytes = self.meter.computed_bytes;
            let completed = self.eval_lazy_outputs(&mut frame, lazy);
            self.meter.statement_bytes = statement_bytes;
            self.meter.computed_bytes = computed_bytes;

            let saved = std::mem::replace(row, completed?);
            let growth = SqlValue::count_bytes(row).saturating_sub(SqlValue::count_bytes(&saved));
            self.meter.reserve(growth)?;
            self.meter.function_bytes += growth;
            cursor.held_bytes += growth;
            cursor.reached_row += 1;
        }
        cursor.reached_row = cursor.reached_row.max(target);
        Ok(())
    }

    fn eval_lazy_outputs(
        &mut self,
        frame: &mut QueryFrame<'_>,
        lazy: &LazyOutputs,
    ) -> SqlResult<Vec<SqlValue>> {
        self.poll_interrupt()?;
        for (slot, expr) in &lazy.assignments {
            frame.slots[*slot] = self.eval(frame, expr)?;
        }
        self.eval_all(frame, &lazy.outputs)
    }

    /// Removes the next row from the cursor of a `FOR` loop.
    pub(super) fn take_loop_row(
        &mut self,
        run: &ProgramRun<'_>,
        source: &LoopSource,
        cursor: &mut OpenCursor,
    ) -> SqlResult<Option<Vec<SqlValue>>> {
        let taken = cursor.position as usize;
        if taken == cursor.reached_row {
            let count = if matches!(source, LoopSource::Cursor(..)) || self.is_non_atomic(run) {
                1
            } else if taken == 0 {
                FIRST_PREFETCH_ROWS
            } else {
                LATER_PREFETCH_ROWS
            };
            if cursor.last_early_row <= count && taken == 0 {
                // PostgreSQL also computes these rows before the first iteration.
                cursor.last_early_row = 0;
            }
            self.reach_row(cursor, taken + count, run.path)?;
        }
        cursor.position += 1;
        Ok(cursor.rows.get_mut(taken).map(std::mem::take))
    }

    /// Whether `run` is a `DO` block or procedure that PostgreSQL would allow to commit. Its loops
    /// do not prefetch.
    fn is_non_atomic(&self, run: &ProgramRun<'_>) -> bool {
        let is_top_level = match run.function {
            Some(function) => function.syntax.options.is_procedure && self.call_depth == 1,
            None => self.call_depth == 0,
        };
        is_top_level && !self.has_several_statements
    }
}
