//! Empties tables for `TRUNCATE`, without triggers or foreign key checks.
//!
//! Hidden steps clear a large table (`overlay/truncation.rs`). Otherwise, the deletion of each row
//! is staged, within the caller's limits.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{AccessedObject, LockMode, RoleHost, RowOperation, SqlError, SqlMeter};

use super::{HostError, OverlayHost};
use crate::catalog::credential::AccessOperation;
use crate::catalog::policy::{DocumentAccess, PolicySide};
use crate::catalog::sql::MappedTable;
use crate::decide::locks::LockTarget;
use crate::decide::sql::rows::check_operation;
use crate::decide::sql::shares::ACCESS_STEPS_MAX;
use crate::decide::sql::staging::{INDEX_STEPS, WRITE_STEPS};
use crate::query::sql::check_service_scan;
use crate::storage::error::Error;
use crate::storage::state::{DOC, keys};

/// The number of staged rows that one SQL step can pass over.
const STAGED_ROWS_PER_STEP: usize = 64;

impl OverlayHost<'_, '_> {
    /// Deletes all rows of `table`, as the only work of the current statement.
    pub(super) fn empty_table(
        &mut self,
        table: &MappedTable,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        self.authorize_truncation(table)?;
        let collection = self.open_table(table)?.id;
        let overlay = &mut *self.writer.overlay;
        if let Some(accesses) = &mut overlay.sql.accesses {
            accesses.add_write(AccessedObject::Table(collection));
        }
        overlay.locks.has_scanned = true;
        if overlay.locks.is_transaction() {
            // The snapshot lacks the rows that others are writing.
            overlay.request_lock(LockTarget::Table(collection), LockMode::ShareRowExclusive);
        }
        meter.spend(WRITE_STEPS + overlay.staged_count() / STAGED_ROWS_PER_STEP)?;
        let pending = overlay.pending_since(collection, 0).map(|(id, _)| id);
        let mut in_memory: Vec<String> =
            pending.chain(overlay.list_staged_ids(collection)).map(str::to_owned).collect();
        in_memory.sort_unstable();

        if self.can_queue_steps() && self.writer.overlay.should_clear(collection)? {
            meter.count_write(0)?;
            self.pin_statement_views();
            self.applied.take();
            let cleared = self.writer.overlay.clear_stored_rows(collection);
            cleared.map_err(|failure| self.abort(failure))?;
        } else {
            let stored = self.writer.overlay.snapshot();
            let from = keys::collection_prefix(collection);
            let mut rows = stored.scan(DOC, &from, &keys::collection_end(collection), false);
            while let Some((key, _)) = rows.next().map_err(Error::from)? {
                let id = std::str::from_utf8(keys::doc_id(key))
                    .map_err(|error| Error::malformed("a document ID", error))?;
                self.delete_truncated_row(collection, id, meter)?;
            }
        }
        in_memory.iter().try_for_each(|id| self.delete_truncated_row(collection, id, meter))
    }

    fn authorize_truncation(&self, table: &MappedTable) -> Result<(), HostError> {
        check_operation(table, RowOperation::Delete)?;
        // A planned truncation has no session, in which a login would have switched to its role.
        if let Some(login) = self.writer.principal.and_then(|it| it.login_role()) {
            let role = self.writer.overlay.catalog().compile_sql().load_role(login)?;
            if role.stored.owned_collections.contains(&table.collection) {
                return Ok(());
            }
        }
        let delete = AccessOperation::Delete;
        if self.is_service_request() {
            check_service_scan(self.writer.overlay.catalog(), &table.collection, delete)?;
        }
        if *self.find_access(table, delete, PolicySide::Before)? == DocumentAccess::Open {
            return Ok(());
        }
        let message = format!("permission denied for table {}", table.table.definition.name);
        Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).into())
    }

    /// Stages the deletion of the row `id`, if it still exists.
    fn delete_truncated_row(
        &mut self,
        collection: u32,
        id: &str,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let overlay = &mut *self.writer.overlay;
        let row = overlay.document(collection, id)?;
        meter.charge_read(row.as_ref().map_or(0, |row| row.body.len()))?;
        if row.is_none() {
            return Ok(());
        }
        meter.count_write(0)?;
        meter.spend(WRITE_STEPS + overlay.catalog().indexes(collection).len() * INDEX_STEPS)?;
        overlay.stage_document(collection, id, row, None);
        self.check_staged_size()?;
        if self.may_spill() {
            self.release_written_rows(meter)?;
        }
        self.extend_budget(ACCESS_STEPS_MAX, meter);
        Ok(())
    }
}
