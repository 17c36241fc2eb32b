//! Reads and writes rows for SQL statements, with the privileges and policies of the caller or of a
//! `SECURITY DEFINER` function. Writes pass through the same schema validation, size limits and
//! file checks as native ones.

use std::rc::Rc;

use aerodb_proto::{AuditScope, NewDocument, Refusal};
use aerodb_sql::{
    ConversionCharge, ErrorKind, RowOperation, ScanPage, ScanRequest, SqlError, SqlMeter, SqlValue,
    StoredRow,
};
use bytes::Bytes;

use super::constraints::{RowChange, violate_unique};
use super::host::{HostError, OverlayHost};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{AccessPath, DocumentAccess, PolicySide};
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::detached::BATCH_ADVICE;
use crate::decide::error::DecideError;
use crate::decide::numbers::format_counter_id;
use crate::decide::refusal;
use crate::decide::stored::parse_stored;
use crate::decide::target::TargetCollection;
use crate::document::body;
use crate::query::sql;
use crate::storage::state::record::DocumentRecord;

/// SQL steps for converting and staging a row, and for each index that it has entries in.
const WRITE_STEPS: usize = 48;
const INDEX_STEPS: usize = 16;
/// SQL steps for assigning an ID.
const ID_STEPS: usize = 16;
/// Bytes of a written document that count as one SQL step.
const WRITTEN_BYTES_PER_STEP: usize = 16;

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
    SqlError::new("42501", message).into()
}

/// Refuses the writes that no caller can make, such as those reserved for the auth and storage
/// services.
fn check_operation(table: &MappedTable, operation: RowOperation) -> Result<(), SqlError> {
    sql::decide_access(table, &Principal::Service, to_access(operation), true)?;
    table.check_writable()
}

impl OverlayHost<'_, '_> {
    fn open_table(&self, table: &MappedTable) -> Result<TargetCollection, Refusal> {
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
        let is_auth_role = self.has_auth_role && !self.is_definer && self.owner_guard.is_none();
        if is_auth_role && !self.admits_auth_role(table, operation)? {
            return Ok(Rc::new(DocumentAccess::Closed));
        }
        let principal = self.principal().unwrap_or(&Principal::Service);
        if let Some(access) = sql::decide_access(table, principal, operation, self.is_definer)? {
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
        operations: &[(AccessOperation, PolicySide)],
        body: &[u8],
    ) -> Result<(), HostError> {
        for (operation, side) in operations {
            let access = self.find_access(table, *operation, *side)?;
            if !self.test_access(&access, body)? {
                return Err(violate_policy(table));
            }
        }
        Ok(())
    }

    fn test_access(&self, access: &DocumentAccess, body: &[u8]) -> Result<bool, DecideError> {
        match self.guard() {
            Some(guard) => guard.test_access(self.writer.overlay, access, body),
            None => Ok(*access == DocumentAccess::Open),
        }
    }

    /// The policies that a new row must meet.
    fn list_checks(&self, operation: RowOperation) -> Vec<(AccessOperation, PolicySide)> {
        let read = (AccessOperation::Select, PolicySide::Before);
        let write = (to_access(operation), PolicySide::After);
        std::iter::once(write).chain(self.statement.is_row_returned.then_some(read)).collect()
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
        if let Some(purpose) = request.purpose {
            let writable = self.find_access(table, to_access(purpose), PolicySide::Before)?;
            access = Rc::new(Rc::unwrap_or_clone(access).and(Rc::unwrap_or_clone(writable)));
        }
        // The scan cannot evaluate the SQL predicates of policies, which read the state before the
        // statement. Scan as if they were true, then test each row against the full policies.
        let widened = access.with_predicates().map(|_| DocumentAccess::clone(&access).widen());
        let scanned = widened.as_ref().unwrap_or(&*access);
        let mut page = sql::scan_page(&self.source(), table, request, scanned, meter)?;
        if widened.is_some() {
            for row in std::mem::take(&mut page.rows) {
                if let Some(document) = self.writer.overlay.document(table.id(), &row.key)?
                    && self.test_access(&access, &document.body)?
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
        values: &mut [SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        check_operation(table, RowOperation::Insert)?;
        if self.find_access(table, AccessOperation::Insert, PolicySide::Before)?.is_closed() {
            return Err(violate_policy(table));
        }
        if table.kind == TableKind::AuthUsers {
            self.ensure_collection(&crate::catalog::credential::USERS)?;
        }
        // An ID column is nullable only if the host assigns it.
        let columns = &table.table.definition.columns;
        if table.id_column().is_some_and(|at| values[at].is_null() && !columns[at].is_not_null) {
            meter.spend(ID_STEPS)?;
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
        Ok(document.map(|document| table.read_row_within(&document.body, charge)).transpose()?)
    }

    /// Fails unless the running code may read and update the row `key`.
    pub(super) fn authorize_existing(
        &self,
        table: &MappedTable,
        key: &str,
    ) -> Result<(), HostError> {
        if matches!(table.kind, TableKind::AuthUsers | TableKind::AuthIdentities) {
            // These tables have no policies, but operator accounts must be refused: scans hide
            // them, while a conflict in a unique index can still find them.
            self.find_access(table, AccessOperation::Update, PolicySide::Before)?;
            let id = key.split('/').next().unwrap_or_default();
            let user = self.find_system_document(&table.collection, id)?;
            let user = user.ok_or_else(|| violate_policy(table))?;
            return Ok(sql::refuse_operator(&parse_stored(&user)?)?);
        }
        let document = self.writer.overlay.document(table.id(), key)?;
        let document = document.ok_or_else(|| violate_policy(table))?;
        let operations = [AccessOperation::Select, AccessOperation::Update];
        self.require_access(table, &operations.map(|it| (it, PolicySide::Before)), &document.body)
    }

    /// Checks policies before constraints and conflicts, whose errors would leak data to a caller
    /// who may not insert the row. [`Self::stage_row`] checks the final document again.
    pub(super) fn authorize_proposed(
        &self,
        table: &MappedTable,
        operation: RowOperation,
        values: &[SqlValue],
    ) -> Result<(), HostError> {
        check_operation(table, operation)?;
        let (checks, mut is_conditional) = (self.list_checks(operation), false);
        for (operation, side) in &checks {
            match *self.find_access(table, *operation, *side)? {
                DocumentAccess::Open => {}
                DocumentAccess::Closed => return Err(violate_policy(table)),
                DocumentAccess::Where(_) => is_conditional = true,
            }
        }
        if !is_conditional || operation != RowOperation::Insert {
            return Ok(());
        }
        let id = match table.derive_id(values)? {
            Some(id) => id,
            None => format_counter_id(self.writer.last_number(&self.open_table(table)?)? + 1),
        };
        let fields = table.write_fields(&mut values.to_vec(), None)?.to_bytes().into();
        self.require_access(table, &checks, &self.render(&NewDocument { id, fields }, None).0)
    }

    /// The stored form of `document`, and its creation time.
    fn render(&self, document: &NewDocument, old: Option<&DocumentRecord>) -> (Bytes, u64) {
        let stamp = self.writer.stamp;
        let created_ms = old.map_or(stamp.time_ms, |old| old.created_ms);
        (body::render(document, created_ms, stamp.time_ms, stamp.revision), created_ms)
    }

    /// Generates an ID for a row that has no primary key value.
    fn generate_id(&mut self, target: &TargetCollection) -> Result<String, HostError> {
        if target.integer_ids {
            return Ok(format_counter_id(self.writer.take_number(target)?));
        }
        let mut random = [0; 10];
        aerodb_sql::SqlHost::fill_random(self, &mut random);
        let id = uuid::Builder::from_unix_timestamp_millis(self.writer.stamp.time_ms, &random);
        Ok(id.into_uuid().to_string())
    }

    /// The document that stores `values`, which replace the row `old` if there is one.
    fn build_document(
        &mut self,
        (table, target): (&MappedTable, &TargetCollection),
        old: Option<(&StoredRow, &DocumentRecord)>,
        values: &mut [SqlValue],
    ) -> Result<NewDocument, HostError> {
        let derived = table.derive_id(values)?;
        let id = match (derived, old) {
            // Keep the ID if the primary key is unchanged. A document that was written through the
            // document API can have an ID that is not derived from its key.
            (Some(id), Some((old, _))) if table.derive_id(&old.values)?.as_ref() == Some(&id) => {
                old.key.to_string()
            }
            (Some(id), _) => id,
            (None, _) => {
                let id = match old {
                    Some((old, _)) => old.key.to_string(),
                    None => self.generate_id(target)?,
                };
                table.set_id(values, &id)?;
                id
            }
        };
        for message in table.describe_rounding(values) {
            aerodb_sql::SqlHost::report_notice(self, "warning", &message);
        }
        let mut fields = table.write_fields(values, old.map(|(_, old)| &old.body[..]))?;
        let definition = &table.table.definition;
        if self.writer.overlay.sql.skips_triggers
            && table.kind == TableKind::Collection
            && !definition.is_schemaless
            && let crate::document::json::Value::Object(members) = &mut fields
        {
            // A migration rewrites rows to remove the values of dropped columns.
            members.retain(|(name, _)| table.find_column(name).is_some());
        }
        if table.kind != TableKind::Collection
            && fields.depth() <= self.writer.limits.json_depth_max
        {
            // Skip the validation of field names: user metadata can have names that collections
            // refuse.
            return Ok(NewDocument { id, fields: fields.to_bytes().into() });
        }
        table.prepare_document(&id, &fields, self.writer.limits).map_err(|error| {
            let message = format!("the row cannot be stored in {:?}: {error}", target.name);
            SqlError::new("22023", message).into()
        })
    }

    /// Inserts, updates or deletes a row. Its keys are checked when the statement ends.
    pub(super) fn stage_row(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let operation = match (old, &new) {
            (None, _) => RowOperation::Insert,
            (_, None) => RowOperation::Delete,
            _ => RowOperation::Update,
        };
        check_operation(table, operation)?;
        let target = self.open_table(table)?;
        let indexes = self.writer.overlay.catalog().indexes(target.id).len();
        meter.spend(WRITE_STEPS + indexes * INDEX_STEPS)?;
        let existing = match old {
            Some(old) => {
                Some(self.writer.overlay.document(target.id, &old.key)?.ok_or_else(|| {
                    SqlError::new("27000", "the row was already deleted by the current command")
                })?)
            }
            None => None,
        };
        // Policies apply neither to the database owner's functions nor to foreign key actions.
        let has_policies = !self.is_definer && !self.statement.writes.is_cascading;
        let is_invoker = has_policies && self.owner_guard.is_none();
        if has_policies
            && let Some(existing) = &existing
            && self.writer.overlay.catalog().has_postgres_rules()
        {
            // Test the old row again if its policy runs SQL, because the rows that were written
            // since the scan can change a volatile function's result.
            let access = self.find_access(table, to_access(operation), PolicySide::Before)?;
            if access.runs_sql() && !self.test_access(&access, &existing.body)? {
                return Err(violate_policy(table));
            }
        }
        self.check_nul_characters(table, old, new.as_deref())?;
        let Some(values) = new else {
            if let Some((old, existing)) = old.zip(existing) {
                self.stage_deletion(target.id, &old.key, existing, true);
            }
            return self.check_staged_size();
        };
        let document = self.build_document((table, &target), old.zip(existing.as_ref()), values)?;
        let (body, created_ms) = self.render(&document, existing.as_ref());
        meter.spend(body.len() / WRITTEN_BYTES_PER_STEP)?;
        if has_policies {
            self.require_access(table, &self.list_checks(operation), &body)?;
            if let Some(guard) = self.guard() {
                guard.check_file_names(self.writer.overlay, &target, &document.id, &body)?;
            }
        }
        let replaced = match old.zip(existing) {
            Some((old, existing)) if *old.key == *document.id => Some(existing),
            moved => {
                let own_id = old.map(|row| &*row.key);
                if self.writer.overlay.document(target.id, &document.id)?.is_some()
                    || self.find_equal_decimal_key(table, values, own_id, meter)?.is_some()
                {
                    return Err(violate_unique(table.primary_key_name()).into());
                }
                if let Some((old, existing)) = moved {
                    self.stage_deletion(target.id, &old.key, existing, false);
                }
                None
            }
        };
        // Remove the policy guard unless the caller's policies apply, so that a `SECURITY DEFINER`
        // function can choose integer IDs as an operator can.
        let guard = self.writer.guard;
        self.writer.guard = guard.filter(|_| is_invoker);
        let staged =
            self.writer.stage_created_at(&target, &document, body, created_ms, replaced.clone());
        self.writer.guard = guard;
        staged.map_err(|error| match error {
            DecideError::Refused(found)
                if found.code == "schema_violation" && !is_invoker && !self.is_privileged() =>
            {
                // The violations quote values of a row that the caller may not be able to read.
                let detail = format!("a row does not match the schema of {:?}", target.name);
                refusal(&found.code, detail).into()
            }
            other => other,
        })?;
        if !self.statement.writes.is_cascading {
            self.writer.overlay.sql.written_collections.insert(target.id);
        }
        if indexes > 0 {
            let change = RowChange::Written { before: replaced };
            self.statement.writes.add(target.id, document.id, change);
        }
        self.check_staged_size()
    }

    /// Whether the caller can read every collection.
    pub(super) fn is_privileged(&self) -> bool {
        self.writer.principal.is_some_and(Principal::is_developer)
    }

    /// Stages a deletion. `cascades` is false if only the row's primary key changes.
    fn stage_deletion(
        &mut self,
        collection: u32,
        id: &str,
        existing: DocumentRecord,
        cascades: bool,
    ) {
        self.writer.overlay.stage_document(collection, id, Some(existing), None);
        if !self.writer.overlay.catalog().referrers(collection).is_empty() {
            self.statement.writes.add(collection, id.to_owned(), RowChange::Removed { cascades });
        }
    }

    fn check_staged_size(&self) -> Result<(), HostError> {
        if let Err(refused) = self.writer.overlay.check_large_count() {
            let mut error = SqlError::new("54000", refused.detail).with_kind(ErrorKind::Limit);
            error.hint = Some(BATCH_ADVICE.to_owned());
            return Err(error.into());
        }
        self.writer.allow_work_for(self.writer.overlay.staged_count());
        // The limit is doubled because `staged_bytes` includes the old versions.
        let bytes_max = self.writer.limits.transaction_bytes_max;
        if self.writer.overlay.staged_bytes() <= 2 * bytes_max {
            return Ok(());
        }
        let detail =
            format!("the rows that the transaction writes exceed {bytes_max} bytes: split it");
        Err(refusal("too_large", detail).into())
    }
}
