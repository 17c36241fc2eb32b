//! Lets a cursor read in the snapshot of its opening, after later commits and after later writes of
//! its own transaction.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::Overlay;
use super::write_log::LogPosition;
use crate::catalog::key_conversions::has_same_definition;
use crate::catalog::sql::errors::unsupported;
use crate::query::view::StateView;
use crate::storage::kv::KvSnapshot;

/// What the statement that has opened a cursor could see.
pub(in crate::decide) struct CursorSnapshot {
    /// The committed state. It changes only in an interactive transaction, or by `TRUNCATE`.
    view: Option<Arc<StateView>>,
    /// No spill changes the undo log before this position, for as long as the cursor exists.
    position: Arc<LogPosition>,
}

/// Whether the indexes or stored columns of a table differ between two states. Key conversions do
/// not count, because each read is planned again with the indexes that were ready in its snapshot.
fn has_layout_changes(earlier: &StateView, latest: &StateView) -> bool {
    if earlier.catalog_revision() == latest.catalog_revision() {
        return false;
    }
    let (_, earlier, _) = earlier.share_state();
    let (_, latest, _) = latest.share_state();
    earlier.iter().any(|before| {
        latest.by_id(before.id).is_some_and(|after| {
            (after.indexes != before.indexes || after.column_changes != before.column_changes)
                && !has_same_definition(before, after)
        })
    })
}

impl Overlay {
    /// The snapshot of the current statement.
    pub(in crate::decide) fn retain_snapshot(&self) -> CursorSnapshot {
        let mut view = self.log.earlier_view.clone();
        if view.is_none() && (self.locks.is_transaction() || self.spill.can_plan_clears) {
            view = self.detached.as_ref().map(|state| state.view.clone());
        }
        let position = Arc::new(LogPosition {
            generation: self.log.generation,
            writes: self.statement_start(),
        });
        if self.locks.is_transaction() {
            let mut cursors = self.spill.cursors.borrow_mut();
            cursors.retain(|cursor| cursor.strong_count() > 0);
            cursors.push(Arc::downgrade(&position));
        }
        CursorSnapshot { view, position }
    }

    /// Makes the current statement read `snapshot`.
    pub(in crate::decide) fn rewind_statement(
        &mut self,
        snapshot: &CursorSnapshot,
    ) -> SqlResult<()> {
        let has_run_ddl = snapshot.position.generation != self.log.generation;
        if has_run_ddl && snapshot.position.writes > 0 {
            return Err(unsupported(
                "this cursor cannot read further rows after its transaction has run DDL",
                "Change the definitions before the cursor opens, or after its last fetch.",
            ));
        }
        // Hidden batches change the view, but not its revision.
        let has_spilled = self.spill.last_revision.is_some();
        if let (Some(view), Some(state)) = (&snapshot.view, &self.detached)
            && (view.revision() != state.view.revision() || has_spilled)
        {
            // The rows that DDL has loaded or indexed are newer than the snapshot.
            if (has_run_ddl && (has_spilled || !self.documents.is_empty()))
                || has_layout_changes(view, &state.view)
            {
                let message = "could not serialize access due to a change of definitions while a \
                               cursor was open: retry the transaction";
                return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message));
            }
            self.log.earlier_view = Some(view.clone());
        }
        self.resume_statement(snapshot.position.writes);
        Ok(())
    }

    /// Sets the committed state that the current statement reads. `None` is the latest one.
    pub(in crate::decide) fn replace_earlier_view(
        &mut self,
        view: Option<Arc<StateView>>,
    ) -> Option<Arc<StateView>> {
        std::mem::replace(&mut self.log.earlier_view, view)
    }

    /// The revision that the current statement reads, unless that is the latest one.
    pub(in crate::decide) fn earlier_revision(&self) -> Option<u64> {
        self.log
            .earlier_view
            .as_ref()
            .map(|view| view.find_own_revision().unwrap_or(view.revision()))
    }

    /// Like [`Self::applied`], for the state that the current statement reads.
    pub(in crate::decide) fn applied_for_statement(&self) -> (u64, Arc<dyn KvSnapshot>) {
        let Some(view) = &self.log.earlier_view else { return self.applied() };
        let (meta, _, snapshot) = view.share_state();
        match &self.detached {
            Some(state) => (meta.revision, Arc::new(state.snapshot.with_inner(snapshot))),
            None => (meta.revision, snapshot),
        }
    }

    /// Whether a commit after `snapshot` has changed a primary key in `collection`.
    pub(in crate::decide) fn has_key_changes(
        &self,
        collection: u32,
        snapshot: &CursorSnapshot,
    ) -> bool {
        snapshot.view.as_ref().is_some_and(|view| {
            let (visible_revision, _) = self.applied();
            self.locks.table.find_key_change(collection).min(visible_revision) > view.revision()
        })
    }
}
