//! Removes the values of dropped columns from stored rows, for `VACUUM FULL`.
//!
//! `ALTER TABLE` does not rewrite rows. It records a column change, which readers apply to the rows
//! that were written earlier. This module leaves the other fields under their stored names, so
//! those changes still apply to the rewritten row.

use aerodb_proto::ColumnChange;

use super::{LaterChanges, edit_fields};
use crate::storage::error::Error;
use crate::storage::state::body::{BodyView, RecordBody};

/// Identifies the dropped columns of one collection that no query or snapshot can read any more.
pub(crate) struct DroppedValues<'a> {
    /// The collection's column changes.
    pub(crate) changes: &'a [ColumnChange],
    /// The revisions of its snapshots, which can be restored with the columns that they had.
    pub(crate) pins: &'a [u64],
    /// Columns that were dropped after this revision are kept.
    pub(crate) up_to_revision: u64,
    /// The revision up to which its history has expired.
    pub(crate) watermark: u64,
}

impl DroppedValues<'_> {
    /// Returns the row `stored`, which was written at `revision`, without the values of
    /// dropped columns. Returns `None` if there is nothing to remove.
    pub(crate) fn remove_from(
        &self,
        revision: u64,
        stored: BodyView<'_>,
    ) -> Result<Option<RecordBody>, Error> {
        // A snapshot that contains this row needs the columns that were dropped after it was taken.
        // So does one that contains an earlier version with the same large value.
        let mut oldest_write = revision;
        if let BodyView::Packed(packed) = stored {
            let written = packed.row.list_references().map(|(_, it)| it.location.revision);
            oldest_write = written.fold(revision, u64::min);
        }
        let pins = self.pins.iter().copied().filter(|pin| *pin >= oldest_write);
        let oldest_reader = pins.fold(self.up_to_revision, u64::min);
        let count = self.changes.partition_point(|change| change.revision <= oldest_reader);
        let later_changes = LaterChanges::new(&self.changes[..count], revision);
        if later_changes.changes.is_empty() {
            return Ok(None);
        }

        // `None` removes a field, and `Some(None)` keeps it under its stored name.
        let keep_name = |name: &[u8]| {
            let is_kept = later_changes.map_field_name(name).is_some()
                || self.is_shared_with_history(revision, stored, name);
            is_kept.then_some(None)
        };
        let body = edit_fields(stored, keep_name, std::iter::empty())?;
        Ok((body.len() < stored.len()).then_some(body))
    }

    /// Whether `field` has a large value that an unexpired earlier version can have too.
    fn is_shared_with_history(&self, revision: u64, stored: BodyView<'_>, field: &[u8]) -> bool {
        let BodyView::Packed(packed) = stored else { return false };
        self.watermark < revision
            && packed.row.list_references().any(|(slot, reference)| {
                reference.location.revision < revision
                    && packed.row.names().nth(slot) == Some(field)
            })
    }
}
