//! Opens PL/pgSQL cursors, including those of `FOR` loops, and computes their rows.
//!
//! A row is locked, and its volatile functions are called, when it is fetched. If a part of the
//! query that cannot wait has had side effects for a row that is never fetched, the call fails.

use std::sync::Arc;

use super::ProgramRun;
use crate::base::{SqlError, SqlResult};
use crate::catalog::SearchPath;
use crate::plan::host::EarlyAccesses;
use crate::run::SqlSession;
use crate::run::cursor::SuspendedQuery;
use crate::syntax::program::{LoopSource, RowCommand};
use crate::value::{RowType, SqlValue};

/// The rows that PostgreSQL fetches for a `FOR` loop over a query: at first, and then each time.
const FIRST_PREFETCH_ROWS: usize = 10;
const LATER_PREFETCH_ROWS: usize = 50;

/// A cursor. Its rows are counted from 1, and the end of its result counts as one more row.
pub(super) struct OpenCursor {
    pub(super) row_type: Arc<RowType>,
    /// The rows that have been computed so far.
    pub(super) rows: Vec<Vec<SqlValue>>,
    /// The current row. It can also be before the first or after the last.
    pub(super) position: i64,
    /// The memory that is counted for `rows`, `suspended` and `variables`.
    pub(super) held_bytes: usize,
    /// The last row for which the cursor has written or locked ahead of its fetch, or 0.
    pub(super) last_writing_row: usize,
    /// The furthest row that has been fetched or passed over.
    reached_row: usize,
    suspended: Option<Box<SuspendedQuery>>,
    /// Those of a write statement, which PostgreSQL runs only at the first fetch.
    early_accesses: Option<Box<EarlyAccesses>>,
    /// The values that the variables of `suspended` had when the cursor opened.
    variables: Vec<SqlValue>,
}

impl SqlError {
    /// The refusal of a cursor that ends before the rows for which its query has written.
    pub fn unfetched_writes() -> Self {
        Self::unsupported(
            "ending a cursor or loop before the rows for which its query has written or locked",
            "Fetch all rows, add LIMIT, or call the function separately for each fetched row.",
        )
    }
}

impl SqlSession<'_> {
    /// Fails if ending `cursor` now would keep side effects that PostgreSQL has not had. Warns if
    /// that is uncertain.
    pub(super) fn check_cursor_end(&mut self, cursor: &OpenCursor) -> SqlResult<()> {
        if cursor.reached_row < cursor.last_writing_row {
            return Err(SqlError::unfetched_writes());
        }
        if let Some(query) = &cursor.suspended {
            self.warn_of_early_work(&query.progress);
        }
        Ok(())
    }

    /// Checks the cursors that are still open when the program ends.
    pub(in crate::run) fn check_open_cursors(&mut self, run: &ProgramRun<'_>) -> SqlResult<()> {
        run.cursors.values().try_for_each(|cursor| self.check_cursor_end(cursor))
    }

    /// Opens a cursor, which does not see later writes. `source` is set for that of a loop.
    pub(super) fn start_cursor(
        &mut self,
        run: &ProgramRun<'_>,
        command: &RowCommand,
        source: Option<&LoopSource>,
    ) -> SqlResult<OpenCursor> {
        let first_fetch_rows =
            source.map_or(0, |source| self.count_prefetched_rows(run, source, 0));
        let mut suspended: Option<Box<SuspendedQuery>> = None;
        let mut variables = Vec::new();
        let mut last_writing_row = 0;
        let mut accesses_before = None;
        let (result, ..) = self.run_command_with(
            &run.context(),
            command,
            usize::MAX,
            &mut |session, context, id| {
                if suspended.is_some() {
                    refuse!("a cursor over several statements", "Execute them separately.");
                }
                session.with_query(context, id, |session, query, frame| {
                    if query.is_write && source.is_none() {
                        accesses_before = Some(session.host.count_accesses());
                    }
                    let (read, rest) =
                        session.start_cursor_query(frame, query, first_fetch_rows)?;
                    if let Some(rest) = rest {
                        suspended = Some(Box::new(rest));
                        variables = context.values.to_vec();
                    }
                    last_writing_row = read.last_writing_row;
                    Ok((read.result, query.returns_rows, query.is_write))
                })
            },
        )?;
        let row_bytes: usize = result.rows.iter().map(|row| SqlValue::count_bytes(row)).sum();
        let suspended_bytes = suspended.as_ref().map_or(0, |it| it.progress.count_bytes());
        let held_bytes = row_bytes + suspended_bytes + SqlValue::count_bytes(&variables);
        self.meter.function_bytes += held_bytes;
        let early_accesses = accesses_before
            .map(|before| Box::new(EarlyAccesses { before, after: self.host.count_accesses() }));
        Ok(OpenCursor {
            row_type: result.row_type,
            rows: result.rows,
            position: 0,
            held_bytes,
            last_writing_row,
            reached_row: 0,
            suspended,
            early_accesses,
            variables,
        })
    }

    /// Computes the rows of `cursor` up to the row `target`.
    pub(super) fn reach_row(
        &mut self,
        cursor: &mut OpenCursor,
        target: usize,
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        if let Some(early) = &cursor.early_accesses
            && cursor.reached_row == 0
        {
            early.check_unobserved(&self.host.count_accesses())?;
        }
        if let Some(query) = &mut cursor.suspended
            && cursor.rows.len() < target
        {
            let statement_bytes = self.meter.statement_bytes;
            let computed_bytes = self.meter.computed_bytes;
            let released_bytes = query.progress.count_bytes();
            let count = target - cursor.rows.len();
            let fetched = self.fetch_suspended(query, &cursor.variables, path, count);
            self.meter.statement_bytes = statement_bytes;
            self.meter.computed_bytes = computed_bytes;

            let row_bytes = fetched.iter().flatten().map(|row| SqlValue::count_bytes(row));
            let added_bytes = query.progress.count_bytes() + row_bytes.sum::<usize>();
            self.meter.function_bytes = self.meter.function_bytes + added_bytes - released_bytes;
            cursor.held_bytes = cursor.held_bytes + added_bytes - released_bytes;
            cursor.last_writing_row += std::mem::take(&mut query.progress.last_writing_row);
            cursor.rows.extend(fetched?);
        }
        cursor.reached_row = cursor.reached_row.max(target);
        Ok(())
    }

    /// How many rows a loop fetches at once after it has taken `taken` rows.
    fn count_prefetched_rows(
        &self,
        run: &ProgramRun<'_>,
        source: &LoopSource,
        taken: usize,
    ) -> usize {
        if matches!(source, LoopSource::Cursor(..)) || self.is_non_atomic(run) {
            1
        } else if taken == 0 {
            FIRST_PREFETCH_ROWS
        } else {
            LATER_PREFETCH_ROWS
        }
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
            let count = self.count_prefetched_rows(run, source, taken);
            self.reach_row(cursor, taken + count, run.path)?;
        }
        cursor.position += 1;
        let row = cursor.rows.get_mut(taken).map(std::mem::take);
        let row_bytes = row.as_deref().map_or(0, SqlValue::count_bytes).min(cursor.held_bytes);
        self.meter.function_bytes -= row_bytes;
        cursor.held_bytes -= row_bytes;
        Ok(row)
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
