//! Applies column changes (add, rename, drop) to pending and staged documents. Stored documents are
//! converted when they are read, but the overlay returns its own as they are.

use aerodb_proto::{Collection, ColumnChange};

use super::Overlay;
use crate::catalog::column_changes::{alters_rows, upgrade_body};
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;

impl Overlay {
    /// Applies the column changes that `after` adds to `before` in the command at `revision`.
    pub(in crate::decide) fn upgrade_unapplied(
        &mut self,
        before: &Collection,
        after: &Collection,
        revision: u64,
    ) -> Result<(), DecideError> {
        let collection = after.id;
        let is_own = |change: &&ColumnChange| change.revision == revision && alters_rows(change);
        // Earlier steps of a transaction have the same revision.
        let applied = before.column_changes.iter().filter(is_own).count();
        let changes = after.column_changes.iter().filter(is_own).skip(applied);
        let changes: Vec<ColumnChange> = changes.cloned().collect();
        if changes.is_empty() {
            return Ok(());
        }
        for (_, staged) in self.staged.iter_mut().filter(|(key, _)| key.0 == collection) {
            for document in staged.base.iter_mut().chain(&mut staged.now) {
                // A staged version precedes the changes, although it shares their revision.
                let written = document.revision.min(revision - 1);
                if let Some(body) = upgrade_body(&changes, written, document.body.view())? {
                    self.staged_bytes += body.len().saturating_sub(document.body.len());
                    document.body = body;
                }
            }
            let bytes_max = self.engine.limits().large_bytes_max;
            // The limit is doubled because `staged_bytes` includes the old versions.
            if self.staged_bytes > 2 * bytes_max {
                return Err(refuse_growth(after, bytes_max));
            }
        }
        for (key, pending) in self.documents.iter_mut().filter(|(key, _)| key.0 == collection) {
            if let Some(document) = &mut pending.document
                && let Some(body) = upgrade_body(&changes, document.revision, document.body.view())?
            {
                if let Some(state) = &mut self.detached {
                    state.loaded_bytes += body.len().saturating_sub(document.body.len());
                    if state.loaded_bytes > state.limits.large_bytes_max {
                        return Err(refuse_growth(after, state.limits.large_bytes_max));
                    }
                }
                let former = std::mem::replace(&mut document.body, body);
                self.upgraded_bodies.push((key.clone(), former));
            }
        }
        Ok(())
    }

    /// Undoes [`Self::upgrade_unapplied`] for a command that is discarded.
    pub(super) fn restore_pending(&mut self) {
        while let Some((key, body)) = self.upgraded_bodies.pop() {
            if let Some(document) = self.documents.get_mut(&key).and_then(|it| it.document.as_mut())
            {
                document.body = body;
            }
        }
    }
}

fn refuse_growth(collection: &Collection, bytes_max: usize) -> DecideError {
    let name = &collection.name;
    let detail = format!("the rows of {name:?} exceed {bytes_max} bytes with their new columns");
    refusal("too_large", detail).into()
}
