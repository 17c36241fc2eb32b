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
        let pins = self.pins.iter().copied().filter(|pin| *pin >= revision);
        let oldest_reader = pins.fold(self.up_to_revision, u64::min);
        let count = self.changes.partition_point(|change| change.revision <= oldest_reader);
        let later_changes = LaterChanges::new(&self.changes[..count], revision);
        if later_changes.changes.is_empty() {
            return Ok(None);
        }

        // `None` removes a field, and `Some(None)` keeps it under its stored name.
        let keep_name = |name: &[u8]| later_changes.map_field_name(name).map(|_renamed| None);
        let body = edit_fields(stored, keep_name, std::iter::empty())?;
        Ok((body.len() < stored.len()).then_some(body))
    }
}
