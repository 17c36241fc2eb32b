//! Writes and reads the rewrite markers of [`crate::query::sql::relation_versions`] on the leader.

use aerodb_proto::FEATURE_LEVEL_10;
use aerodb_sql::SqlError;

use super::{OverlayHost, stage_system_document};
use crate::catalog::Catalog;
use crate::catalog::sql::SQL_COLLECTION;
use crate::decide::error::DecideError;
use crate::decide::overlay::Overlay;
use crate::prepare::SystemCollection;
use crate::query::sql::relation_versions::{VersionedHost, name_rewrite_marker};
use crate::storage::error::Error;

const MARKERS: SystemCollection =
    SystemCollection { name: SQL_COLLECTION, indexes: &[], history_seconds: 0 };

impl OverlayHost<'_, '_> {
    /// Gives the marker of `table` a new revision, unless no other transaction can have read it.
    pub(super) fn stage_rewrite_marker(&mut self, table: u32) -> Result<(), DecideError> {
        let overlay = &*self.writer.overlay;
        let is_committed = overlay.decided_catalog().by_id(table).is_some();
        if !is_committed || overlay.feature_level() < FEATURE_LEVEL_10 {
            return Ok(());
        }
        let target = self.ensure_collection(&MARKERS)?;
        let id = name_rewrite_marker(table);
        let existing = self.writer.overlay.document(target.id, &id)?;
        stage_system_document(self.writer, &target, (id, b"{}".to_vec()), existing)
    }
}

/// Deletes the marker of a dropped table.
pub(in crate::decide) fn delete_rewrite_marker(
    overlay: &mut Overlay,
    table: u32,
) -> Result<(), DecideError> {
    let Some(markers) = overlay.catalog().get(SQL_COLLECTION).map(|it| it.id) else {
        return Ok(());
    };
    let id = name_rewrite_marker(table);
    let existing = overlay.document(markers, &id)?;
    if existing.is_some() {
        overlay.stage_document(markers, &id, existing, None);
    }
    Ok(())
}

impl VersionedHost for OverlayHost<'_, '_> {
    fn committed_catalog(&self) -> &Catalog {
        self.writer.overlay.decided_catalog()
    }

    fn read_committed_revision(&self, collection: u32, id: &str) -> Result<u64, Error> {
        Ok(self.writer.overlay.read_decided(collection, id)?.map_or(0, |it| it.revision))
    }

    fn report_storage_failure(&mut self, cause: Error) -> SqlError {
        self.abort(DecideError::Failed(cause))
    }
}
