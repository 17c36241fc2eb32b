//! Applies column changes (add, rename, drop) to pending documents. Stored documents are converted
//! when they are read, but the overlay returns pending ones as they are, so they are converted
//! here.

use super::Overlay;
use crate::catalog::column_changes::upgrade_body;
use crate::storage::error::Error;

impl Overlay {
    /// Applies the column changes that the command at `revision` has staged for `collection` to its
    /// pending documents.
    pub(in crate::decide) fn upgrade_pending(
        &mut self,
        collection: u32,
        revision: u64,
    ) -> Result<(), Error> {
        let mut changes = self.catalog().column_changes(collection).to_vec();
        changes.retain(|change| change.revision == revision);
        for (key, pending) in self.documents.iter_mut().filter(|(key, _)| key.0 == collection) {
            if let Some(document) = &mut pending.document
                && let Some(body) = upgrade_body(&changes, document.revision, &document.body)?
            {
                let former = std::mem::replace(&mut document.body, body.into());
                self.upgraded_bodies.push((key.clone(), former));
            }
        }
        Ok(())
    }

    /// Undoes [`Self::upgrade_pending`] for a command that is discarded.
    pub(super) fn restore_pending(&mut self) {
        while let Some((key, body)) = self.upgraded_bodies.pop() {
            if let Some(document) = self.documents.get_mut(&key).and_then(|it| it.document.as_mut())
            {
                document.body = body;
            }
        }
    }
}
