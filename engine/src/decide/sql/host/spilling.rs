//! Keeps the memory of a large transaction bounded while its SQL runs.

use aerodb_sql::SqlMeter;

use super::{HostError, OverlayHost};
use crate::decide::base::error::DecideError;
use crate::decide::sql::loads::LoadStage;

impl OverlayHost<'_, '_> {
    /// Whether the transaction has outgrown memory, and rows can leave it now.
    #[inline]
    pub(super) fn may_spill(&self) -> bool {
        self.writer.overlay.is_spilling() && self.can_queue_batches()
    }

    /// Whether the stored rows can change now. A row that is being written holds on to its old
    /// version.
    pub(super) fn can_queue_batches(&self) -> bool {
        let statement = &self.statement;
        self.request.is_some()
            && self.failure.is_none()
            && statement.proposed.is_none()
            && statement.service_row.is_none()
            && !statement.constraints.is_native
    }

    /// Whether a SQL statement is running, and can queue the rows that it writes.
    pub(in crate::decide::sql) fn is_in_statement_that_spills(&self) -> bool {
        !self.outer_statements.is_empty() && self.can_queue_batches()
    }

    /// Stages all further rows of the current statement, and lets reads find the earlier ones.
    #[inline]
    pub(in crate::decide::sql) fn end_load(&mut self) -> Result<(), DecideError> {
        match std::mem::replace(&mut self.statement.load, LoadStage::Over) {
            LoadStage::Running(_) => self.store_loaded_rows(),
            _ => Ok(()),
        }
    }

    #[cold]
    fn store_loaded_rows(&mut self) -> Result<(), DecideError> {
        let protected = self.writer.overlay.find_protected(self.find_nested_start());
        let spilled = self.spill(protected);
        self.writer.overlay.discard_load();
        spilled?;
        self.read_own_batches()
    }

    /// Frees what the transaction no longer needs in memory after it has written a row.
    pub(super) fn release_written_rows(&mut self, meter: &mut SqlMeter) -> Result<(), HostError> {
        if !self.writer.overlay.hidden.is_empty() {
            self.drop_satisfied_change(meter)?;
        }
        let spilled = self.writer.overlay.mark_large_tables().and_then(|()| self.spill_if_due());
        self.applied.take();
        spilled.map_err(|failure| self.abort(failure).into())
    }

    /// Spills before a statement or an exception block begins, and protects the earlier rows.
    #[inline]
    pub(super) fn spill_before_nesting(&mut self) {
        if let Err(failure) = self.end_load() {
            self.fail(failure);
        }
        if self.may_spill()
            && let Err(failure) = self.spill_if_due()
        {
            self.fail(failure);
        }
        self.finish_spill();
    }

    /// Waits for the batches that the current statement has run ahead of.
    #[inline]
    pub(super) fn finish_spill(&mut self) {
        if self.writer.overlay.spill.is_view_outdated
            && let Err(failure) = self.read_own_batches()
        {
            self.fail(failure);
        }
    }

    /// The highest position in the undo log at which an enclosing statement or block has begun.
    fn find_nested_start(&self) -> usize {
        let block_start = self.savepoints.last().map_or(0, |it| it.overlay.position.writes);
        // A statement that reads for a cursor can start before those that enclose it.
        let statements = self.outer_statements.iter().chain([&self.statement]);
        statements.map(|it| it.outer_start).fold(block_start, usize::max)
    }

    fn spill_if_due(&mut self) -> Result<(), DecideError> {
        let due = self.writer.overlay.find_due_spill(self.find_nested_start());
        due.map_or(Ok(()), |protected| self.spill(protected))
    }

    /// Queues the rows after the position `protected`, and those of a running load.
    fn spill(&mut self, protected: usize) -> Result<(), DecideError> {
        let overlay = &mut *self.writer.overlay;
        if !overlay.hidden.is_empty() {
            // A wait repeats the statement, which is cheaper the earlier it happens.
            overlay.locks.acquire_requested();
            if overlay.locks.must_stop() {
                return Err(overlay.locks.stop().into());
            }
            // Only one spill is in flight, which bounds the memory of its batches.
            self.read_own_batches()?;
            self.pin_statement_views();
        }
        let staged = self.writer.overlay.spill_after(protected);
        let mut spilled = self.writer.overlay.queue_loaded_rows()?;
        spilled.append(staged);
        if self.outer_statements.is_empty() {
            return self.read_own_batches();
        }
        self.writer.overlay.await_own_batches(spilled)
    }

    /// Keeps the running statements on the current snapshot, which lacks the rows to be spilled.
    pub(super) fn pin_statement_views(&mut self) {
        let overlay = &mut *self.writer.overlay;
        let Some(view) = overlay.detached.as_ref().map(|state| state.view.clone()) else { return };
        if self.outer_statements.is_empty() {
            return;
        }
        // The first entry is no statement, and the second has no enclosing one.
        for nested in self.outer_statements.iter_mut().chain([&mut self.statement]).skip(2) {
            nested.outer_view.get_or_insert_with(|| view.clone());
        }
        let pinned = overlay.replace_earlier_view(None).unwrap_or(view);
        overlay.replace_earlier_view(Some(pinned));
    }

    /// Continues on a snapshot that has exactly the batches in force.
    pub(super) fn read_own_batches(&mut self) -> Result<(), DecideError> {
        if self.writer.overlay.spill.last_revision.is_some() {
            self.applied.take();
        }
        self.writer.overlay.read_own_batches()
    }
}
