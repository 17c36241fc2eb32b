//! Removes the values of dropped columns from stored rows. The other fields keep their stored
//! names, so the column changes apply to the result as they did to the original.

use aerodb_proto::ColumnChange;

use super::{LaterChanges, copy_members};
use crate::storage::error::Error;

/// The values in a collection's current rows that nothing can read any more.
pub(crate) struct DroppedValues<'a> {
    /// The collection's column changes.
    pub(crate) changes: &'a [ColumnChange],
    /// The revisions of its snapshots, which can be restored with the columns that they had.
    pub(crate) pins: &'a [u64],
    /// Later changes are ignored.
    pub(crate) up_to_revision: u64,
}

impl DroppedValues<'_> {
    /// Returns the row that was written at `revision` without these values, if it has any.
    pub(crate) fn remove_from(
        &self,
        revision: u64,
        stored: &[u8],
    ) -> Result<Option<Vec<u8>>, Error> {
        let pins = self.pins.iter().copied().filter(|pin| *pin >= revision);
        let oldest_reader = pins.fold(self.up_to_revision, u64::min);
        let count = self.changes.partition_point(|change| change.revision <= oldest_reader);
        let later = LaterChanges::new(&self.changes[..count], revision);
        if later.changes.is_empty() {
            return Ok(None);
        }
        let keep_name = |name: &[u8]| later.map_field_name(name).map(|_renamed| None);
        let mut body = copy_members(stored, Vec::with_capacity(stored.len()), keep_name)?;
        body.push(b'}');
        Ok((body.len() < stored.len()).then_some(body))
    }
}
