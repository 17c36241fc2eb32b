//! The state transitions of the hidden-writes model, whose terms the parent module defines. A
//! function returns `None` if its transition is not possible in the given state.

use super::{
    BatchUndo, HiddenAction, HiddenModel, HiddenModelState, ModelRange, ModelSavepoint,
    OmittedHiddenRule as Rule, OverlayRow, OwnerMemory, OwnerStage, PARENT_ROW, RivalStage,
    SHARED_ROW, WRITES_MAX,
};

impl HiddenModelState {
    /// Starts a new revision, with the same stored and expected rows as the previous one.
    fn take_revision(&mut self) {
        self.stored.push(self.stored_rows());
        self.expected.extend_from_within(self.expected.len() - 1..);
    }

    fn store_row(&mut self, row: usize, value: u8) {
        let revision = self.revision();
        self.stored[revision][row] = value;
        self.index[row] = value;
    }

    /// Records that the latest revision commits `increment` to `row`.
    fn publish_row(&mut self, row: usize, increment: u8) {
        let revision = self.revision();
        self.expected[revision][row] += increment;
        self.cache[row] = self.stored[revision][row];
    }

    /// Discards the transaction's memory. If the table is still marked, reverting starts.
    fn end_transaction(&mut self) {
        self.owner = OwnerMemory::default();
        self.rival = RivalStage::Ended;
        self.stage = if self.mark.is_some() { OwnerStage::Reverting } else { OwnerStage::Ended };
    }
}

impl HiddenModel {
    pub(super) fn step(self, state: &mut HiddenModelState, action: HiddenAction) -> Option<()> {
        match (action, state.stage) {
            (HiddenAction::Write(row), OwnerStage::Running) => write_row(state, row)?,
            (HiddenAction::LockTable, OwnerStage::Running) if state.mark.is_none() => {
                state.stage = OwnerStage::Locking;
            }
            (HiddenAction::Mark, OwnerStage::Locking) if state.rival == RivalStage::Ended => {
                self.mark_table(state);
            }
            (HiddenAction::Spill(row), OwnerStage::Running) if state.mark.is_some() => {
                self.spill_row(state, row)?;
            }
            (HiddenAction::Clear(row), OwnerStage::Running) if state.mark.is_some() => {
                self.clear_row(state, row)?;
            }
            (HiddenAction::Save, OwnerStage::Running) if state.owner.savepoint.is_none() => {
                state.owner.savepoint = Some(ModelSavepoint {
                    batches: state.undo.len(),
                    overlay: state.owner.overlay,
                    increments: state.owner.increments,
                });
            }
            (HiddenAction::RollBackToSavepoint, OwnerStage::Running) => {
                self.roll_back_to_savepoint(state)?;
            }
            (HiddenAction::Commit, OwnerStage::Running) => self.commit(state)?,
            (HiddenAction::RollBack, OwnerStage::Running) => state.end_transaction(),
            (HiddenAction::Revert, OwnerStage::Reverting) if state.undo.is_empty() => {
                state.take_revision();
                state.mark = None;
                state.stage = OwnerStage::Ended;
            }
            (HiddenAction::Revert, OwnerStage::Reverting) => self.revert_write(state),
            (HiddenAction::Recover, _) => self.recover(state),
            (HiddenAction::WriteElsewhere, _) => self.write_elsewhere(state)?,
            (HiddenAction::InsertChild, _) => self.insert_child(state)?,
            (HiddenAction::RivalWaits, _) if state.rival == RivalStage::Running => {
                state.rival = RivalStage::Waiting;
            }
            (HiddenAction::RivalEnds, _) if state.rival == RivalStage::Running => {
                state.rival = RivalStage::Ended;
            }
            (HiddenAction::Compact, _) if self.omits(Rule::WatermarkNotPinned) => {
                state.watermark = state.revision();
            }
            (HiddenAction::Compact, _) => state.watermark = self.settle(state, state.revision()),
            (HiddenAction::ForgetRange, _) => {
                let range = state.range.take()?;
                if state.watermark < range.commit && !self.omits(Rule::RangeForgottenEarly) {
                    return None;
                }
            }
            _ => return None,
        }
        if state.is_deadlocked() && !self.omits(Rule::DeadlockUndetected) {
            state.end_transaction();
        }
        Some(())
    }

    fn mark_table(self, state: &mut HiddenModelState) {
        state.mark = Some(state.revision());
        state.stage = OwnerStage::Running;
        if !self.omits(Rule::RevisionShared) {
            state.take_revision();
        }
        if self.omits(Rule::MarkInCatalog) {
            state.catalog_revision = state.revision();
        }
    }

    /// Moves a row from memory to the latest revision. Returns `None` if the stored row has changed
    /// since the transaction read it, in which case the transaction can only roll back.
    fn flush_row(self, state: &mut HiddenModelState, row: usize) -> Option<()> {
        let OverlayRow { replaced, value } = state.owner.overlay[row].take()?;
        if replaced != state.stored_rows()[row] && !self.omits(Rule::VersionUnchecked) {
            return None;
        }
        state.store_row(row, value);
        Some(())
    }

    /// Moves a row from memory to the log as one hidden batch, and records how to undo it. A row
    /// that was already in memory at the savepoint cannot spill, because a rollback to the
    /// savepoint would then lose that earlier change.
    fn spill_row(self, state: &mut HiddenModelState, row: usize) -> Option<()> {
        let is_older = state.owner.savepoint.is_some_and(|it| it.overlay[row].is_some());
        if is_older && !self.omits(Rule::OlderRowSpilled) {
            return None;
        }
        if !self.omits(Rule::RevisionShared) {
            state.take_revision();
        }
        let revision = state.revision();
        let replaced = state.stored_rows()[row];
        self.flush_row(state, row)?;
        state.undo.push(BatchUndo { revision, row, replaced });
        if self.omits(Rule::HiddenRowCached) {
            state.cache = state.stored_rows();
        }
        if self.omits(Rule::ConflictAtStep) {
            state.conflict_revision = revision;
        }
        Some(())
    }

    /// Models one batch of `TRUNCATE`. Nodes apply it as an ordinary deletion, so it behaves like a
    /// write followed by a spill, unless a rule is omitted.
    fn clear_row(self, state: &mut HiddenModelState, row: usize) -> Option<()> {
        write_row(state, row)?;
        self.spill_row(state, row)?;
        if self.omits(Rule::TruncateWithoutEvents) {
            state.batch_without_event = Some(state.revision());
        }
        if self.omits(Rule::TruncateWithoutHistory) {
            let deleted = state.stored_rows()[row];
            for rows in &mut state.stored {
                rows[row] = deleted;
            }
        }
        Some(())
    }

    fn roll_back_to_savepoint(self, state: &mut HiddenModelState) -> Option<()> {
        let savepoint = state.owner.savepoint.take()?;
        while state.undo.len() > savepoint.batches {
            self.revert_write(state);
        }
        // Restore only the rows that are still in memory, because the in-memory undo log has no
        // record of a row that has spilled.
        for (row, saved) in state.owner.overlay.iter_mut().zip(savepoint.overlay) {
            *row = row.and(saved);
        }
        state.owner.increments = savepoint.increments;
        Some(())
    }

    /// Undoes the latest hidden batch, in the index and in every revision since that batch.
    fn revert_write(self, state: &mut HiddenModelState) {
        let position = if self.omits(Rule::RevertedInOrder) { 0 } else { state.undo.len() - 1 };
        let BatchUndo { revision, row, replaced } = state.undo.remove(position);
        state.take_revision();
        let first = if self.omits(Rule::HistoryNotReverted) { state.revision() } else { revision };
        for rows in &mut state.stored[first..] {
            rows[row] = replaced;
        }
        if !self.omits(Rule::IndexNotReverted) {
            state.index[row] = replaced;
        }
    }

    /// Stores the rows that are still in memory, makes all changes visible at a new revision, and
    /// turns the mark into a range.
    fn commit(self, state: &mut HiddenModelState) -> Option<()> {
        let before = state.mark.take()?;
        state.take_revision();
        let commit = state.revision();
        if state.undo.is_empty() || !self.omits(Rule::ConflictAtStep) {
            state.conflict_revision = commit;
        }
        for row in [SHARED_ROW, PARENT_ROW] {
            if state.owner.overlay[row].is_some() {
                self.flush_row(state, row)?;
            }
            let increment = state.owner.increments[row];
            state.publish_row(row, increment);
        }
        state.range = Some(ModelRange { before, commit });
        state.undo.clear();
        state.end_transaction();
        Some(())
    }

    /// Models a new leader, which has lost the transaction and must revert its stored mark.
    fn recover(self, state: &mut HiddenModelState) {
        if self.omits(Rule::MarkNotStored) {
            state.mark = None;
        }
        state.end_transaction();
        if self.omits(Rule::MarkNotReverted) {
            state.stage = OwnerStage::Ended;
        }
    }

    /// Lets another command increment the shared row, at most once. It waits for an open mark.
    fn write_elsewhere(self, state: &mut HiddenModelState) -> Option<()> {
        let must_wait = state.mark.is_some() && !self.omits(Rule::MarkedTableWritten);
        if must_wait || state.has_other_write {
            return None;
        }
        state.has_other_write = true;
        state.take_revision();
        let value = state.stored_rows()[SHARED_ROW] + 1;
        state.store_row(SHARED_ROW, value);
        state.publish_row(SHARED_ROW, 1);
        state.conflict_revision = state.revision();
        Some(())
    }

    /// Lets another table reference the parent row. It waits while the transaction has changed that
    /// row, and is impossible once such a change has committed.
    fn insert_child(self, state: &mut HiddenModelState) -> Option<()> {
        let visible = state.stored[self.settle(state, state.revision())][PARENT_ROW];
        let has_spilled = state.stored_rows()[PARENT_ROW] != visible;
        let must_wait = state.owner.overlay[PARENT_ROW].is_some()
            || (has_spilled && !self.omits(Rule::SpilledParentUnlocked));
        if must_wait || visible != 0 {
            return None;
        }
        state.has_child = true;
        Some(())
    }
}

/// Increments a row in the transaction's memory. A referenced parent row cannot be changed.
fn write_row(state: &mut HiddenModelState, row: usize) -> Option<()> {
    if state.owner.writes == WRITES_MAX || (row == PARENT_ROW && state.has_child) {
        return None;
    }
    let stored = state.stored_rows()[row];
    state.owner.overlay[row].get_or_insert(OverlayRow { replaced: stored, value: stored }).value +=
        1;
    state.owner.increments[row] += 1;
    state.owner.writes += 1;
    Some(())
}
