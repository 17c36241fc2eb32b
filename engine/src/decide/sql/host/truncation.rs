//! Empties tables for `TRUNCATE`, without firing triggers.
//!
//! A large table begins a new storage generation (`overlay/truncation.rs`). For any other table,
//! the deletion of each row is staged, within the caller's limits.
//!
//! A top-level `TRUNCATE` also empties the SQL tables that have foreign keys to the truncated ones.
//! It does not empty document collections that reference them. Instead, the `on_delete` rules of
//! those references run once all tables are empty.

use aerodb_proto::SqlTruncation;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    AccessedObject, LockMode, OpenStatement, RoleHost, RowOperation, SqlError, SqlLimits, SqlMeter,
    SqlResult, SqlSession, StatementHost, TransactionHost,
};

use super::{HostError, OverlayHost};
use crate::catalog::column_changes::upgrade_record;
use crate::catalog::credential::AccessOperation;
use crate::catalog::policy::{DocumentAccess, PolicySide};
use crate::catalog::sql::MappedTable;
use crate::decide::locks::LockTarget;
use crate::decide::sql::keys::changes::DocumentVersion;
use crate::decide::sql::rows::check_operation;
use crate::decide::sql::shares::ACCESS_UNITS_MAX;
use crate::decide::sql::staging::{INDEX_UNITS, WRITE_UNITS};
use crate::query::sql::check_service_scan;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, keys};

/// Searching the staged rows costs one unit of the work budget for every this many rows.
const STAGED_ROWS_PER_UNIT: usize = 64;

/// A truncated table that is referenced by a collection that is not truncated.
struct ReferencedTable {
    id: u32,
    /// The rows that it had in the overlay before the truncation, in addition to the stored ones.
    rows_in_memory: Vec<DocumentVersion>,
}

fn parse_id(key: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(keys::doc_id(key)).map_err(|error| Error::malformed("a document ID", error))
}

fn report_missing(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation {name:?} does not exist"))
}

impl OverlayHost<'_, '_> {
    /// Runs a top-level `TRUNCATE`.
    pub(in crate::decide::sql) fn truncate_together(
        &mut self,
        truncation: &SqlTruncation,
        limits: SqlLimits,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        let schema = self.schema;
        let mut tables = Vec::new();
        for name in &truncation.collections {
            let found = self.writer.overlay.catalog().get(name).and_then(|it| schema.table(it.id));
            tables.push(found.ok_or_else(|| report_missing(name))?);
        }
        if !truncation.partitions.is_empty() {
            let message = "a migration of an earlier version cannot truncate a partition; \
                           revert it, and run it again";
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        self.finish_spill();
        let former = self.writer.overlay.snapshot();
        let catalog = self.writer.overlay.catalog();
        let ids: Vec<u32> =
            tables.iter().flat_map(|table| catalog.list_with_partitions(table.id())).collect();
        let referenced = self.list_referenced_tables(&ids);
        for table in tables {
            self.truncate(&table.table, meter)?;
        }
        if referenced.is_empty() || crate::planted!("truncate-skips-references") {
            return Ok(());
        }

        self.begin_statement();
        let queued = self.attempt(|host| {
            referenced.into_iter().try_for_each(|it| host.queue_former_rows(it, &*former, meter))
        });
        let result = queued.and_then(|()| {
            let mut session = SqlSession::new(schema.catalog(), &mut *self, limits);
            session.finish_rows(&mut OpenStatement::default())?;
            meter.spend(session.meter().units() as usize)
        });
        self.end_statement();
        result
    }

    /// Returns the tables in `truncated` that are referenced by a collection outside that list.
    fn list_referenced_tables(&self, truncated: &[u32]) -> Vec<ReferencedTable> {
        let overlay = &*self.writer.overlay;
        let mut referenced = Vec::new();
        for &id in truncated {
            if overlay.catalog().referrers(id).iter().any(|(it, _)| !truncated.contains(it)) {
                let rows = overlay.list_rows(id).into_iter();
                let rows = rows.map(|(key, row)| DocumentVersion::new(key, row.clone()));
                referenced.push(ReferencedTable { id, rows_in_memory: rows.collect() });
            }
        }
        referenced
    }

    /// Queues the `on_delete` rules for each row that `table` had before it was emptied. `former`
    /// is a snapshot from before the truncation.
    fn queue_former_rows(
        &mut self,
        table: ReferencedTable,
        former: &dyn KvSnapshot,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let record = self.writer.overlay.catalog().by_id(table.id);
        let column_changes = record.map(|it| it.column_changes.clone()).unwrap_or_default();
        let from = keys::collection_prefix(table.id);
        let mut stored = former.scan(DOC, &from, &keys::collection_end(table.id), false);
        while let Some((key, value)) = stored.next().map_err(Error::from)? {
            let id = parse_id(key)?;
            let mut row =
                DocumentRecord::decode_pair(former, key, value.to_vec()).map_err(Error::from)?;
            upgrade_record(&column_changes, &mut row)?;
            self.queue_if_referenced(table.id, DocumentVersion::new(id, row), meter)?;
        }
        for row in table.rows_in_memory {
            self.queue_if_referenced(table.id, row, meter)?;
        }
        Ok(())
    }

    /// Queues the deletion of `row` for foreign key processing, and drops it from the queue again
    /// if no check or action remains for it.
    fn queue_if_referenced(
        &mut self,
        collection: u32,
        row: DocumentVersion,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let queue = &mut self.statement.constraints;
        queue.write_count += 1;
        queue.add(self.writer.overlay.catalog(), collection, Some(row), None);
        self.drop_satisfied_change(meter)
    }

    /// Deletes all rows of `table`, as the only work of the current statement.
    pub(super) fn empty_table(
        &mut self,
        table: &MappedTable,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let in_memory = self.begin_truncation(table, meter)?;
        let collection = table.id();
        if self.can_queue_batches() && self.writer.overlay.should_clear(collection)? {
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
                self.delete_truncated_row(collection, parse_id(key)?, meter)?;
            }
        }
        in_memory.iter().try_for_each(|id| self.delete_truncated_row(collection, id, meter))
    }

    /// Empties `table` and its partitions. Only the table itself needs the privilege.
    pub(super) fn empty_with_partitions(
        &mut self,
        table: &MappedTable,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        self.authorize_truncation(table)?;
        self.empty_table(table, meter)?;
        let schema = self.schema;
        let partitions = self.writer.overlay.catalog().list_partitions(table.id()).into_iter();
        let partitions: Vec<_> = partitions.filter_map(|it| schema.table(it.id)).collect();
        partitions.into_iter().try_for_each(|partition| self.empty_table(partition, meter))
    }

    /// Locks `table`. Returns the sorted IDs of its rows in memory.
    fn begin_truncation(
        &mut self,
        table: &MappedTable,
        meter: &mut SqlMeter,
    ) -> Result<Vec<String>, HostError> {
        let collection = self.open_table(table)?.id;
        let overlay = &mut *self.writer.overlay;
        if let Some(accesses) = &mut overlay.sql.accesses {
            accesses.add_write(AccessedObject::Table(collection));
        }
        overlay.locks.has_scanned = true;
        if overlay.locks.is_transaction() {
            // Exclude other writers, because the snapshot lacks their uncommitted rows.
            overlay.request_lock(LockTarget::Table(collection), LockMode::ShareRowExclusive);
        }
        meter.spend(WRITE_UNITS + overlay.staged_count() / STAGED_ROWS_PER_UNIT)?;
        let pending = overlay.pending_since(collection, 0).map(|(id, _)| id);
        let mut in_memory: Vec<String> =
            pending.chain(overlay.list_staged_ids(collection)).map(str::to_owned).collect();
        in_memory.sort_unstable();
        Ok(in_memory)
    }

    /// Fails unless the caller owns `table`, or may delete all its rows without a policy check.
    fn authorize_truncation(&self, table: &MappedTable) -> Result<(), HostError> {
        check_operation(table, RowOperation::Delete)?;
        // A login may truncate the tables that its role owns. Check that here, because a top-level
        // `TRUNCATE` runs without a SQL session, which would have switched to that role.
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
        meter.spend(WRITE_UNITS + overlay.catalog().indexes(collection).len() * INDEX_UNITS)?;
        overlay.stage_document(collection, id, row, None);
        self.check_staged_size()?;
        if self.may_spill() {
            self.release_written_rows(meter)?;
        }
        self.extend_budget(ACCESS_UNITS_MAX, meter);
        Ok(())
    }
}
