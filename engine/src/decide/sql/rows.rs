//! Reads rows for SQL statements and authorizes their writes, with the privileges and policies of
//! the caller or of a `SECURITY DEFINER` function.

use std::rc::Rc;

use aerodb_proto::{AuditScope, Refusal};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ConversionCharge, RowOperation, ScanPage, ScanRequest, SqlError, SqlMeter, SqlValue, StoredRow,
};

use super::host::{HostError, OverlayHost};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{AccessPath, DocumentAccess, PolicySide};
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::base::error::DecideError;
use crate::decide::base::stored::parse_stored;
use crate::decide::write::numbers::format_counter_id;
use crate::decide::write::target::TargetCollection;
use crate::query::sql::{self, ScanSource};
use crate::storage::state::body::BodyView;

/// SQL work units for assigning an ID.
const ID_UNITS: usize = 16;

thread_local! {
    /// Shared, because each written row asks for its access several times.
    static OPEN_ACCESS: Rc<DocumentAccess> = Rc::new(DocumentAccess::Open);
}

fn to_access(operation: RowOperation) -> AccessOperation {
    match operation {
        RowOperation::Insert => AccessOperation::Insert,
        RowOperation::Update => AccessOperation::Update,
        RowOperation::Delete => AccessOperation::Delete,
    }
}

fn violate_policy(table: &MappedTable) -> HostError {
    let name = &table.table.definition.name;
    let message = format!("new row violates row-level security policy for table \"{name}\"");
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).into()
}

/// Refuses the writes that no caller can make, such as those reserved for the auth and storage
/// services.
pub(super) fn check_operation(
    table: &MappedTable,
    operation: RowOperation,
) -> Result<(), SqlError> {
    sql::decide_access(table, &Principal::Service, to_access(operation), true)?;
    table.check_writable()
}

impl OverlayHost<'_, '_> {
    pub(super) fn open_table(&self, table: &MappedTable) -> Result<TargetCollection, Refusal> {
        TargetCollection::find_any(self.writer.overlay, &table.collection, "nothing was written")
    }

    /// The rows that the running code may apply `operation` to. `side` selects the policies for the
    /// row before the write (`USING`) or after it (`WITH CHECK`).
    pub(super) fn find_access(
        &self,
        table: &MappedTable,
        operation: AccessOperation,
        side: PolicySide,
    ) -> Result<Rc<DocumentAccess>, HostError> {
        // A rewrite skips triggers and foreign keys, also in the definer functions that it calls.
        if self.writer.overlay.sql.is_internal_step
            && operation != AccessOperation::Select
            && self.login_role().is_some()
            && self.find_login_grant(&table.collection, operation).is_none()
        {
            let name = &table.table.definition.name;
            let message = format!("must be owner of table {name} to change it in a definition");
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).into());
        }
        let is_auth_role = self.has_auth_role && !self.is_definer && self.owner_guard.is_none();
        if is_auth_role && !self.admits_auth_role(table, operation)? {
            return Ok(Rc::new(DocumentAccess::Closed));
        }
        let principal = self.principal().unwrap_or(&Principal::Service);
        if let Some(access) = sql::decide_access(table, principal, operation, self.is_definer)? {
            if matches!(access, DocumentAccess::Open) {
                return Ok(OPEN_ACCESS.with(Rc::clone));
            }
            // Buckets appear empty to a client, unless it cannot use their schema.
            if access.is_closed() && principal.function_owner().is_none() {
                let catalog = self.writer.overlay.catalog();
                sql::check_privilege(catalog, &table.collection, principal, operation)?;
            }
            return Ok(Rc::new(access));
        }
        let overlay = &*self.writer.overlay;
        sql::check_privilege(overlay.catalog(), &table.collection, principal, operation)?;
        Ok(match (self.guard(), overlay.catalog().get(&table.collection)) {
            (Some(guard), Some(collection)) => {
                let target = TargetCollection::from(&**collection);
                let is_blind = (operation, side) == (AccessOperation::Update, PolicySide::After)
                    && self.statement.blind_table == Some(table.id())
                    && !self.statement.is_row_returned;
                let path = if is_blind { AccessPath::BlindUpdate } else { AccessPath::of(table) };
                guard.resolve_access(overlay, (&target, path), operation, side)?
            }
            _ => Rc::new(DocumentAccess::Closed),
        })
    }

    /// Fails unless the policies allow each of `operations` on the document `body`.
    fn require_access(
        &self,
        table: &MappedTable,
        operations: impl IntoIterator<Item = (AccessOperation, PolicySide)>,
        body: BodyView<'_>,
    ) -> Result<(), HostError> {
        for (operation, side) in operations {
            let access = self.find_access(table, operation, side)?;
            if !self.test_access(&access, body)? {
                return Err(violate_policy(table));
            }
        }
        Ok(())
    }

    fn test_access(
        &self,
        access: &DocumentAccess,
        body: BodyView<'_>,
    ) -> Result<bool, DecideError> {
        match self.guard() {
            Some(guard) => guard.test_access(self.writer.overlay, access, body),
            None => Ok(*access == DocumentAccess::Open),
        }
    }

    /// The policies that a new row must meet.
    fn list_checks(
        &self,
        operation: RowOperation,
    ) -> impl Iterator<Item = (AccessOperation, PolicySide)> {
        let read = (AccessOperation::Select, PolicySide::Before);
        let write = (to_access(operation), PolicySide::After);
        std::iter::once(write).chain(self.statement.is_row_returned.then_some(read))
    }

    pub(super) fn scan_rows(
        &mut self,
        request: &ScanRequest<'_>,
        meter: &mut SqlMeter,
    ) -> Result<ScanPage, HostError> {
        let table = self.schema.mapped(request.table)?;
        let mut access = if request.is_blind_write && request.purpose.is_some() {
            self.statement.blind_table = Some(table.id());
            Rc::new(DocumentAccess::Open)
        } else {
            self.find_access(table, AccessOperation::Select, PolicySide::Before)?
        };
        // A scan for an `UPDATE` or `DELETE` returns only the rows that may also be written.
        if let Some(mut purpose) = request.purpose {
            if self.locked_for_delete == Some(table.id()) {
                purpose = RowOperation::Delete;
            }
            let writable = self.find_access(table, to_access(purpose), PolicySide::Before)?;
            access = Rc::new(Rc::unwrap_or_clone(access).and(Rc::unwrap_or_clone(writable)));
        }
        // The scan cannot evaluate the SQL predicates of policies, which read the state before the
        // statement. Scan as if they were true, then test each row against the full policies.
        let widened = access.with_predicates().map(|_| DocumentAccess::clone(&access).widen());
        let scanned = widened.as_ref().unwrap_or(&*access);
        let mut page = sql::scan_page(&self.statement_source(), table, request, scanned, meter)?;
        if widened.is_some() {
            for row in std::mem::take(&mut page.rows) {
                if let Some(body) = self.statement_source().read_document(table.id(), &row.key)?
                    && self.test_access(&access, body.view())?
                {
                    page.rows.push(row);
                }
            }
        }
        self.record_reads(table, &page.rows);
        Ok(page)
    }

    /// Records the IDs of `rows` for the audit log, if their collection audits reads.
    pub(super) fn record_reads(&mut self, table: &MappedTable, rows: &[StoredRow]) {
        let collection = self.writer.overlay.catalog().get(&table.collection);
        if collection.is_some_and(|collection| collection.audit() == AuditScope::ReadsAndWrites) {
            let reads = &mut self.writer.overlay.sql.audited_reads;
            for row in rows {
                reads.entry(table.collection.clone()).or_default().add(&row.key);
            }
        }
    }

    /// Checks the insert permission and assigns an ID before BEFORE triggers run, as a native
    /// insert does. A `SECURITY DEFINER` trigger could write and then skip the row, so a caller who
    /// cannot insert at all must not reach it.
    pub(super) fn begin_insert(
        &mut self,
        table: &MappedTable,
        values: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        check_operation(table, RowOperation::Insert)?;
        if self.find_access(table, AccessOperation::Insert, PolicySide::Before)?.is_closed() {
            return Err(violate_policy(table));
        }
        if table.kind == TableKind::AuthUsers {
            self.ensure_collection(&crate::catalog::credential::USERS)?;
        }
        let Some(values) = values else { return Ok(()) };
        // An ID column is nullable only if the host assigns it.
        let columns = &table.table.definition.columns;
        if table.id_column().is_some_and(|at| values[at].is_null() && !columns[at].is_not_null) {
            meter.spend(ID_UNITS)?;
            let id = self.generate_id(&self.open_table(table)?)?;
            table.set_id(values, &id)?;
        }
        Ok(())
    }

    /// The row with the ID `key`, regardless of policies.
    pub(super) fn fetch_row(
        &self,
        table: &MappedTable,
        key: &str,
        charge: ConversionCharge<'_>,
    ) -> Result<Option<StoredRow>, HostError> {
        let document = match table.kind {
            TableKind::Collection => self.writer.overlay.document(table.id(), key)?,
            TableKind::AuthIdentities => {
                // An identity's key starts with its user's ID and a slash.
                let rows = self.list_identities(key.split('/').next().unwrap_or_default())?;
                return Ok(rows.into_iter().find(|row| *row.key == *key));
            }
            _ => self.find_system_document(&table.collection, key)?,
        };
        Ok(document
            .map(|document| table.read_body_within(document.body.view(), charge))
            .transpose()?)
    }

    /// Fails unless the running code may read the row `key`, and apply `operation` to it.
    pub(super) fn authorize_existing(
        &self,
        table: &MappedTable,
        operation: RowOperation,
        key: &str,
    ) -> Result<(), HostError> {
        if matches!(table.kind, TableKind::AuthUsers | TableKind::AuthIdentities) {
            // These tables have no policies, but operator accounts must be refused: scans hide
            // them, while a conflict in a unique index can still find them.
            self.find_access(table, to_access(operation), PolicySide::Before)?;
            let id = key.split('/').next().unwrap_or_default();
            let user = self.find_system_document(&table.collection, id)?;
            let user = user.ok_or_else(|| violate_policy(table))?;
            return Ok(sql::refuse_operator(&parse_stored(&user)?)?);
        }
        let document = self.writer.overlay.document(table.id(), key)?;
        let document = document.ok_or_else(|| violate_policy(table))?;
        let operations = [AccessOperation::Select, to_access(operation)];
        self.require_access(
            table,
            operations.map(|it| (it, PolicySide::Before)),
            document.body.view(),
        )
    }

    /// Checks policies before constraints and conflicts, whose errors would leak data to a caller
    /// who may not write the row.
    pub(super) fn authorize_proposed(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        values: &[SqlValue],
    ) -> Result<(), HostError> {
        self.statement.proposed = None;
        let operation = RowOperation::classify(old, Some(values));
        if self.statement.service_row.is_none()
            && (self.statement.requested.is_some() || self.has_conditions(table, operation)?)
        {
            let mut values = values.to_vec();
            let mut row = self.propose_row(table, old, &mut values)?;
            row.values = Some(values);
            self.statement.proposed = Some(Box::new(row));
        }
        Ok(())
    }

    /// Whether the policies depend on the new row. Fails if they allow none.
    pub(super) fn has_conditions(
        &self,
        table: &MappedTable,
        operation: RowOperation,
    ) -> Result<bool, HostError> {
        check_operation(table, operation)?;
        let mut is_conditional = false;
        for (operation, side) in self.list_checks(operation) {
            match *self.find_access(table, operation, side)? {
                DocumentAccess::Open => {}
                DocumentAccess::Closed => return Err(violate_policy(table)),
                DocumentAccess::Where(_) => is_conditional = true,
            }
        }
        Ok(is_conditional)
    }

    /// Policies apply neither to the database owner's functions nor to foreign key actions.
    pub(super) fn has_policies(&self) -> bool {
        !self.is_definer && !self.statement.constraints.is_cascading
    }

    /// Checks the policies and the file names of a document that SQL writes.
    pub(super) fn authorize_document(
        &self,
        table: &MappedTable,
        operation: RowOperation,
        id: &str,
        body: BodyView<'_>,
    ) -> Result<(), HostError> {
        if !self.has_policies() {
            return Ok(());
        }
        self.require_access(table, self.list_checks(operation), body)?;
        if let Some(guard) = self.guard() {
            guard.check_file_names(self.writer.overlay, &self.open_table(table)?, id, body)?;
        }
        Ok(())
    }

    /// Tests a scanned row again if its policy runs SQL, because the rows that were written since
    /// the scan can change a volatile function's result.
    pub(super) fn authorize_again(
        &self,
        table: &MappedTable,
        operation: RowOperation,
        body: BodyView<'_>,
    ) -> Result<(), HostError> {
        if self.has_policies() {
            let access = self.find_access(table, to_access(operation), PolicySide::Before)?;
            if access.runs_sql() && !self.test_access(&access, body)? {
                return Err(violate_policy(table));
            }
        }
        Ok(())
    }

    /// Generates an ID for a row that has no primary key value.
    pub(super) fn generate_id(&mut self, target: &TargetCollection) -> Result<String, HostError> {
        if target.integer_ids {
            return Ok(format_counter_id(self.writer.take_number(target)?));
        }
        let mut time_ms = self.writer.stamp.time_ms;
        let mut random = [0; 10];
        aerodb_sql::SqlHost::fill_random(self, &mut random);
        if self.writer.is_sql_table(target.id) {
            // Keep the rows of one command in their order, by a counter in the 18 leading bits that
            // the UUID's version and variant leave.
            let counter = self.writer.overlay.staged_count() + self.writer.overlay.spill.row_count;
            time_ms += (counter >> 18) as u64;
            random[0] = (counter >> 14) as u8;
            random[1] = (counter >> 6) as u8;
            random[2] = counter as u8;
        }
        let id = uuid::Builder::from_unix_timestamp_millis(time_ms, &random);
        Ok(id.into_uuid().to_string())
    }

    /// Whether the caller can read all rows and columns of the collection with this ID.
    pub(super) fn is_privileged(&self, collection: u32) -> bool {
        let table = self.schema.table(collection);
        let grant =
            table.and_then(|it| self.find_login_grant(&it.collection, AccessOperation::Select));
        self.writer.principal.is_some_and(Principal::is_developer)
            || grant.is_some_and(|grant| grant.columns.is_empty() && grant.using.is_empty())
    }
}
