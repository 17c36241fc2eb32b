//! Stages the rows of partitioned tables and of partitions.
//!
//! The table that the statement names has already encoded and authorized the row. Its partition
//! stores it and enforces its keys, except for the foreign keys that reference the parent.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{LockMode, SqlError, SqlMeter, SqlValue};

use super::host::{HostError, OverlayHost};
use super::keys::changes::DocumentVersion;
use super::staging::ProposedRow;
use crate::catalog::sql::MappedTable;
use crate::decide::base::error::already_exists;
use crate::decide::locks::LockTarget;

impl OverlayHost<'_, '_> {
    /// Stages an insert or update, in the partition that the interpreter has selected.
    pub(super) fn stage_in_partition(
        &mut self,
        table: &MappedTable,
        mut row: ProposedRow,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let schema = self.schema;
        let Some(partition) = self.statement.target_partition.and_then(|id| schema.table(id))
        else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a row has no partition").into());
        };
        partition.check_writable()?;
        let target = self.open_table(partition)?;
        let parent = self.lock_parent(target.id);
        // The document API can choose the ID of a row, which must be free in all partitions.
        if let (Some(request), Some(parent), None) = (&self.statement.requested, parent, &row.old)
            && !request.is_id_generated
            && table.derive_id(values)?.is_none_or(|derived| derived != row.id)
            && self.writer.overlay.document(parent, &row.id)?.is_some()
        {
            return Err(already_exists(&table.collection, &row.id).into());
        }
        let is_update = row.old.is_some();
        if let Some(old) = row.old.clone().filter(|_| !row.is_unchanged) {
            let source = self.writer.overlay.locate_document(table.id(), &old.id)?;
            let new = DocumentVersion::new(&row.id, row.record.clone());
            self.record_parent_change(target.id, &old, Some(new));
            if source != target.id {
                self.open_collection(source)?;
                self.writer.overlay.stage_document(source, &old.id, Some(old.record.clone()), None);
                self.writer.overlay.mark_moved(source, &old.id);
                // A conversion leaves all keys as they are.
                if source != table.id() {
                    self.statement.constraints.add(
                        self.writer.overlay.catalog(),
                        source,
                        Some(old),
                        None,
                    );
                }
                row.old = None;
            }
        }
        self.claim_primary_key(partition, &target, &row, values, meter)?;
        self.stage_proposed(&target, row)?;
        if let Some(request) = &mut self.statement.requested {
            request.written.created = !is_update;
        }
        Ok(())
    }

    pub(super) fn delete_from_partition(
        &mut self,
        table: &MappedTable,
        old: DocumentVersion,
    ) -> Result<(), HostError> {
        let source = self.writer.overlay.locate_document(table.id(), &old.id)?;
        self.open_collection(source)?;
        self.lock_parent(source);
        self.record_parent_change(source, &old, None);
        self.stage_deletion(source, old);
        Ok(())
    }

    /// Makes changes of the parent of `partition` wait for this write. Returns the parent's ID.
    fn lock_parent(&self, partition: u32) -> Option<u32> {
        let overlay = &*self.writer.overlay;
        let parent = overlay.catalog().find_parent(overlay.catalog().by_id(partition)?)?.id;
        if self.statement.locked_parent.replace(Some(parent)) != Some(parent) {
            overlay.request_lock(LockTarget::Table(parent), LockMode::RowExclusive);
        }
        Some(parent)
    }

    /// Fails if the table of the collection `id` cannot be written.
    fn open_collection(&self, id: u32) -> Result<(), HostError> {
        if let Some(table) = self.schema.table(id) {
            table.check_writable()?;
            self.open_table(table)?;
        }
        Ok(())
    }

    /// Records a change in `partition` for the foreign keys that reference its parent. To them, a
    /// row that moves is updated.
    fn record_parent_change(
        &mut self,
        partition: u32,
        old: &DocumentVersion,
        new: Option<DocumentVersion>,
    ) {
        let catalog = self.writer.overlay.catalog();
        let parent = catalog.by_id(partition).and_then(|it| catalog.find_parent(it));
        if let Some(parent) = parent.and_then(|it| self.schema.table(it.id))
            && !parent.referenced_by().is_empty()
        {
            self.statement.constraints.add(catalog, parent.id(), Some(old.clone()), new);
        }
    }
}
