//! Stores the rows that the interpreter writes, whether they come from a SQL statement, a native
//! request or a foreign key action. Apart from their large values, they have the same size limits
//! as other documents.
//!
//! `propose_row` encodes a row and checks row-level security. `stage_row` then adds it to the
//! *overlay* of uncommitted changes. For a *native* request, which comes from the document API,
//! `statement.requested` is set.

use aerodb_proto::{FEATURE_LEVEL_12, NewDocument};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ErrorKind, LockMode, RowOperation, SqlError, SqlHost, SqlMeter, SqlValue, StoredRow,
};
use bytes::Bytes;

use super::host::{HostError, OverlayHost};
use super::keys::changes::DocumentVersion;
use super::rows::check_operation;
use crate::base::levels::UPGRADE_UNFINISHED;
use crate::base::limits::{LARGE_VALUES_BYTES_MAX, Limits};
use crate::catalog::sql::row_formats::{RowFormat, count_string_bytes};
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::base::detachable::BATCH_ADVICE;
use crate::decide::base::error::{DecideError, already_exists};
use crate::decide::base::refusal;
use crate::decide::locks::TRANSACTIONS_BYTES_MAX;
use crate::decide::write::numbers::{IdOrigin, NUMBER_MAX, format_counter_id};
use crate::decide::write::sizes::refuse_large_values;
use crate::decide::write::target::TargetCollection;
use crate::document::ids::{format_integer_id, parse_integer_id};
use crate::document::input;
use crate::document::json::Value;
use crate::storage::state::body::{RecordBody, RowStamp};
use crate::storage::state::record::DocumentRecord;

/// SQL work units for converting and staging a row, and for each index that it has entries in.
pub(super) const WRITE_UNITS: usize = 48;
pub(super) const INDEX_UNITS: usize = 16;
/// Bytes of a written document that count as one SQL work unit.
const WRITTEN_BYTES_PER_UNIT: usize = 16;

/// A new row that the policies allow, with the document that stores it.
pub(super) struct ProposedRow {
    /// The values as they are stored, unless the interpreter has them already.
    pub(super) values: Option<Vec<SqlValue>>,
    pub(super) id: String,
    /// Its JSON, unless its types show that it satisfies the table's JSON Schemas.
    unvalidated_fields: Option<Bytes>,
    pub(super) record: DocumentRecord,
    pub(super) old: Option<DocumentVersion>,
    /// Whether a native patch or a change of type leaves the stored row as it is.
    pub(super) is_unchanged: bool,
}

impl ProposedRow {
    /// The version that it replaces under the same ID.
    fn find_replaced(&self) -> Option<&DocumentRecord> {
        self.old.as_ref().filter(|old| old.id == self.id).map(|old| &old.record)
    }
}

/// Fails if the changes that cannot leave memory exceed what all transactions may keep.
pub(super) fn check_unspilled_memory(bytes: usize) -> Result<(), SqlError> {
    if bytes <= TRANSACTIONS_BYTES_MAX {
        return Ok(());
    }
    let message =
        format!("the transaction keeps more than {TRANSACTIONS_BYTES_MAX} bytes in memory");
    let mut error = SqlError::new(sqlstate::OUT_OF_MEMORY, message).with_kind(ErrorKind::Limit);
    let hint = "Commit more often. Rows stay in memory before an open savepoint, in most \
                system collections, and in tables with an unfinished index.";
    error.hint = Some(hint.to_owned());
    Err(error)
}

impl OverlayHost<'_, '_> {
    /// The document that stores the row `old`.
    fn read_stored(
        &self,
        table: &MappedTable,
        old: &StoredRow,
    ) -> Result<DocumentVersion, HostError> {
        let record = match &self.statement.requested {
            Some(request) => request.read_existing(self.writer, &old.key),
            None => self.find_system_document(&table.collection, &old.key)?,
        };
        let message = "the row was already deleted by the current command";
        let deleted = || SqlError::new(sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION, message);
        Ok(DocumentVersion::new(&old.key, record.ok_or_else(deleted)?))
    }

    /// Encodes the new row `values`, rounds them as they are stored, and checks the policies.
    pub(super) fn propose_row(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        values: &mut [SqlValue],
    ) -> Result<ProposedRow, HostError> {
        let operation = RowOperation::classify(old, Some(&*values));
        let id = self.choose_id(table, old, values)?;
        let old = old.map(|old| self.read_stored(table, old)).transpose()?;
        let existing = old.as_ref().map(|old| &old.record);
        if self.request.is_some() {
            for message in table.describe_rounding(values) {
                self.report_notice("warning", &message);
            }
        }
        let revision = self.writer.stamp.revision;
        let updated_ms = self.writer.stamp.time_ms;
        let created_ms = existing.map_or(updated_ms, |existing| existing.created_ms);
        let stamp = RowStamp { revision, created_ms, updated_ms };
        let (body, unvalidated_fields) = self.encode_row(table, &id, existing, values, stamp)?;
        let mut replaced = old.as_ref().filter(|old| old.id == id).map(|old| &old.record.body);
        // A row that moves takes copies of its large values to its new partition.
        if replaced.is_some()
            && table.is_partitioned()
            && self.statement.target_partition
                != Some(self.writer.overlay.locate_document(table.id(), &id)?)
        {
            replaced = None;
        }
        // Many values have the same stored form in their former and their new type.
        let is_unchanged = table.map_for_writes().is_some()
            && unvalidated_fields.is_none()
            && replaced.is_some_and(|old| old.packed_row() == body.packed_row())
            && body.packed_row().is_some();
        let body = self.writer.overlay.separate_values(body, replaced);
        let record = DocumentRecord { revision, created_ms, reserved_xmin: 0, body };
        let mut row =
            ProposedRow { values: None, id, unvalidated_fields, record, old, is_unchanged };
        match &self.statement.requested {
            Some(request) => request.authorize(self.writer, &mut row)?,
            None => self.authorize_document(table, operation, &row.id, row.record.body.view())?,
        }
        Ok(row)
    }

    /// Returns the body that stores `values`, and [`ProposedRow::unvalidated_fields`].
    fn encode_row(
        &self,
        table: &MappedTable,
        id: &str,
        existing: Option<&DocumentRecord>,
        values: &mut [SqlValue],
        stamp: RowStamp,
    ) -> Result<(RecordBody, Option<Bytes>), HostError> {
        let table = match table.map_for_writes() {
            Some(written) => {
                // The former value is the last one, and is not stored.
                values[written.columns.len() - 1] = SqlValue::Null;
                written
            }
            None => table,
        };
        let overlay = &*self.writer.overlay;
        let feature_level = overlay.feature_level();
        if feature_level < FEATURE_LEVEL_12
            && let Err(detail) = table.check_number_level(values, feature_level)
        {
            return Err(refusal(UPGRADE_UNFINISHED, detail).into());
        }
        let is_valid = table.kind == TableKind::Collection
            && table.fits_columns(values)
            && overlay.catalog().schemas(table.id()).is_none_or(|schemas| {
                schemas.enforced_schemas().all(|schema| schema.is_implied_by(table))
            });
        let format = overlay.choose_row_format(id);
        let old = existing.map(|existing| &existing.body);
        let bytes_max = self.writer.choose_encoded_bytes_max(table, format, existing);
        if is_valid
            && let RowFormat::Packed(bytea_form) = format
            && let Some(row) =
                table.pack_row(id, values, old, bytea_form, bytes_max, self.writer.limits)?
        {
            return Ok((RecordBody::packed(id, stamp, row), None));
        }

        let document = self.build_document(table, id, existing, values, bytes_max)?;
        let body = table.encode_document(&document, stamp, format);
        Ok((body, (!is_valid).then_some(document.fields)))
    }

    /// Returns the row's document ID. It is derived from the primary key if possible, or else is
    /// the old row's ID, the request's ID or a generated one.
    fn choose_id(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        values: &mut [SqlValue],
    ) -> Result<String, HostError> {
        // For these types, equal values have the same ID.
        if let (Some(old), [at]) = (old, &table.primary_key[..])
            && table.kind == TableKind::Collection
            && matches!(values[*at], SqlValue::Int(_) | SqlValue::Uuid(_))
            && values[*at] == old.values[*at]
        {
            return Ok(old.key.to_string());
        }
        let id = match (table.derive_id(values)?, old, &self.statement.requested) {
            // Keep the ID if the primary key is unchanged. A document that was written through the
            // document API can have an ID that is not derived from its key.
            (Some(id), Some(old), _) if table.derive_id(&old.values)?.as_ref() == Some(&id) => {
                return Ok(old.key.to_string());
            }
            (Some(id), ..) => return Ok(id),
            (None, Some(old), _) => old.key.to_string(),
            (None, None, Some(request)) if !request.sent.id.is_empty() => request.sent.id.clone(),
            // A null serial key fails `NOT NULL` after the policies, and must not use up a number.
            (None, None, _) if table.id_sequence().is_some() => format_integer_id(0),
            (None, None, _) => self.generate_id(&self.open_table(table)?)?,
        };
        // Show the chosen ID in a nullable key column. A `NOT NULL` key stays null, so that the row
        // fails that constraint.
        if table.id_column().is_some_and(|at| !table.table.definition.columns[at].is_not_null) {
            table.set_id(values, &id)?;
        }
        Ok(id)
    }

    /// Encodes the row `values` as the JSON document `id`, which can have `bytes_max`.
    fn build_document(
        &self,
        table: &MappedTable,
        id: &str,
        existing: Option<&DocumentRecord>,
        values: &mut [SqlValue],
        bytes_max: usize,
    ) -> Result<NewDocument, HostError> {
        let limits = &Limits { document_bytes_max: bytes_max, ..self.writer.limits.clone() };
        let is_schemaless = table.table.definition.is_schemaless;
        let sent = self.statement.requested.as_ref().map(|request| &request.sent);
        // Typed columns are stored in their canonical form, and other fields as they were sent.
        let template = match sent {
            Some(sent) if is_schemaless => Some(&sent.fields[..]),
            _ => existing.map(|existing| &existing.body[..]),
        };
        let refuse_document = |error: input::Error| -> HostError {
            if sent.is_some() {
                return refusal(error.code, error.message).into();
            }
            let message = format!("the row cannot be stored in {:?}: {error}", table.collection);
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
                .restricted_if(!is_schemaless)
                .into()
        };
        if table.kind == TableKind::Collection {
            // Encoding copies a value several times, so first refuse one that cannot fit.
            let bytes_min: usize = values.iter().map(count_string_bytes).sum();
            let inline_bytes_max = self.writer.limits.document_bytes_max;
            if bytes_max > inline_bytes_max && bytes_min > inline_bytes_max + LARGE_VALUES_BYTES_MAX
            {
                return Err(refuse_large_values(bytes_min).into());
            }
            if bytes_min > bytes_max {
                return Err(refuse_document(input::report_oversized_row(limits)));
            }
        }
        let mut fields = table.write_fields(values, template)?;
        let is_migration_or_restore = self.writer.overlay.sql.skips_triggers;
        if is_migration_or_restore
            && table.kind == TableKind::Collection
            && !is_schemaless
            && let Value::Object(members) = &mut fields
        {
            // A migration rewrites rows to remove the values of dropped columns.
            members.retain(|(name, _)| table.find_column(name).is_some());
        }

        // Built-in tables such as `auth.users` skip the validation of documents, because user
        // metadata can have field names that it refuses. Too deep a row continues, and fails below.
        if table.kind != TableKind::Collection
            && fields.depth() <= self.writer.limits.json_depth_max
        {
            return Ok(NewDocument { id: id.to_owned(), fields: fields.to_bytes().into() });
        }
        // The document of a native request is already validated, unless SQL has changed it.
        if let Some(sent) = sent.filter(|sent| sent.id == id && sent.fields == fields.to_bytes()) {
            return Ok(sent.clone());
        }
        table.prepare_document(id, &fields, limits).map_err(refuse_document)
    }

    /// Inserts, updates or deletes a row. Its keys are enforced when the statement ends.
    pub(super) fn stage_row(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        check_operation(table, RowOperation::classify(old, new.as_ref()))?;
        let target = match self.statement.last_target.take() {
            Some(target) if target.id == table.id() && target.name == table.collection => target,
            _ => self.open_table(table)?,
        };
        self.check_nul_characters(table, old, new.as_deref())?;
        let proposed = self.statement.proposed.take();
        if let Some(values) = new {
            let mut row = match proposed {
                Some(row) => *row,
                None => self.propose_row(table, old, values)?,
            };
            self.charge_and_authorize_write(table, row.old.as_ref(), Some(&row.record), meter)?;
            if let Some(stored) = &mut row.values {
                values.swap_with_slice(stored);
            }
            if table.is_in_partition_tree() {
                self.stage_in_partition(table, row, values, meter)?;
            } else if self.writer.overlay.find_loaded_table() == Some(target.id) {
                self.load_row(table, &target, row, values, meter)?;
            } else {
                self.claim_primary_key(table, &target, &row, values, meter)?;
                self.stage_proposed(&target, row)?;
            }
            // While there are only inserts, no later row can resolve a duplicate, so report it now.
            if old.is_none()
                && self.statement.requested.as_ref().is_none_or(|it| it.has_only_inserts)
            {
                self.check_inserted_row(meter)?;
            }
            self.check_references_early(meter)?;
        } else if let Some(old) = old {
            let old = self.read_stored(table, old)?;
            self.charge_and_authorize_write(table, Some(&old), None, meter)?;
            if table.is_in_partition_tree() {
                self.delete_from_partition(table, old)?;
            } else {
                self.stage_deletion(target.id, old);
            }
        }
        self.statement.last_target = Some(target);
        match &mut self.statement.requested {
            Some(request) => request.written.is_skipped = false,
            None => self.check_staged_size()?,
        }
        Ok(())
    }

    /// Charges `meter` for a write, and checks the policies on its old row again. For a native
    /// request, the writer has already done both.
    fn charge_and_authorize_write(
        &self,
        table: &MappedTable,
        old: Option<&DocumentVersion>,
        new: Option<&DocumentRecord>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        if self.statement.requested.is_some() {
            return Ok(());
        }
        let indexes = self.writer.overlay.catalog().indexes(table.id()).len();
        let bytes = new.map_or(0, |new| new.body.measure_memory());
        meter.spend(WRITE_UNITS + indexes * INDEX_UNITS + bytes / WRITTEN_BYTES_PER_UNIT)?;
        let operation = RowOperation::classify(old, new);
        old.map_or(Ok(()), |old| self.authorize_again(table, operation, old.record.body.view()))
    }

    /// Fails if another row has the primary key of `row`. If the key has changed, deletes the
    /// document under the former ID.
    pub(super) fn claim_primary_key(
        &mut self,
        table: &MappedTable,
        target: &TargetCollection,
        row: &ProposedRow,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let id = row.id.as_str();
        let own_id = row.old.as_ref().map(|old| old.id.as_str());
        if own_id == Some(id) {
            return Ok(());
        }
        let request = self.statement.requested.as_ref();
        let is_free = request.is_some_and(|request| request.has_found_free(self.writer, id))
            || self.writer.overlay.document(target.id, id)?.is_none();
        if !is_free || self.find_equal_decimal_key(table, values, own_id, meter)?.is_some() {
            // Wait for any transaction that may be deleting the conflicting row.
            self.writer.overlay.await_row(target.id, id, LockMode::AccessShare);
            return Err(match request {
                Some(_) => already_exists(&target.name, id).into(),
                None => self.violate_primary_key(table, values).into(),
            });
        }
        if let Some(old) = &row.old {
            self.writer.overlay.stage_document(target.id, &old.id, Some(old.record.clone()), None);
            self.writer.overlay.mark_moved(target.id, &old.id);
        }
        Ok(())
    }

    /// Validates `row`, stages it, and records it for the key checks.
    pub(super) fn stage_proposed(
        &mut self,
        target: &TargetCollection,
        row: ProposedRow,
    ) -> Result<(), HostError> {
        self.validate_proposed(target, &row)?;
        if !row.is_unchanged {
            self.stage_validated(target.id, row);
        }
        Ok(())
    }

    /// Stages a row that [`Self::validate_proposed`] has accepted.
    pub(super) fn stage_validated(&mut self, collection: u32, row: ProposedRow) {
        let replaced = row.find_replaced().cloned();
        let ProposedRow { id, record, old, .. } = row;
        let overlay = &mut *self.writer.overlay;
        overlay.stage_document(collection, &id, replaced, Some(record.clone()));
        let new = DocumentVersion { id, record };
        self.statement.constraints.add(overlay.catalog(), collection, old, Some(new));
    }

    /// Validates the ID, the schema and the size of `row`.
    pub(super) fn validate_proposed(
        &mut self,
        target: &TargetCollection,
        row: &ProposedRow,
    ) -> Result<(), HostError> {
        let origin = if row.old.is_some() {
            IdOrigin::KeyUpdate
        } else if self.statement.requested.as_ref().is_none_or(|it| it.is_sql_insert) {
            IdOrigin::SqlInsert
        } else {
            IdOrigin::Document
        };
        // The code runs with the caller's rights, not those of a `SECURITY DEFINER` owner.
        let is_invoker = self.has_policies() && self.owner_guard.is_none();
        let mut target = target;
        // Whether the ID counts as chosen by the caller, whose choice of integer IDs is restricted.
        let mut has_callers_id = is_invoker;
        if let Some(request) = &mut self.statement.requested {
            request.record_result(row);
            has_callers_id = !request.is_id_generated;
            // The request's own `target` records that its fields were validated against the schema.
            // Use it to skip a second validation if they are unchanged.
            if row.unvalidated_fields.as_ref() == Some(&request.sent.fields)
                && request.target.id == target.id
            {
                target = &request.target;
            }
        } else if !self.statement.constraints.is_cascading {
            // Record the collection for its quota check.
            self.writer.overlay.sql.written_collections.insert(target.id);
        }
        if row.is_unchanged {
            return Ok(());
        }
        let ProposedRow { id, unvalidated_fields, record, .. } = row;

        let replaced = row.find_replaced();
        if self.writer.overlay.spill.is_allowed
            && target.integer_ids
            && origin == IdOrigin::SqlInsert
            && !has_callers_id
            && self.writer.overlay.decided_catalog().by_id(target.id).is_none()
            && let Some(key @ 1..=NUMBER_MAX) = parse_integer_id(id).map(i64::cast_unsigned)
            && self.statement.highest_key.is_none_or(|(table, _)| table == target.id)
        {
            // The counter of an uncommitted table is a document, so write it once per statement.
            self.statement.highest_key = self.statement.highest_key.max(Some((target.id, key)));
        } else if replaced.is_none() && !has_callers_id {
            // A default or a `SECURITY DEFINER` function may choose any integer ID, so check it
            // without the caller's policy guard.
            let guard = self.writer.guard.take();
            let checked = self.writer.check_new_id(target, id, origin);
            self.writer.guard = guard;
            checked?;
        } else if replaced.is_none() {
            self.writer.check_new_id(target, id, origin)?;
        }

        // A schema error can quote values, which a `SECURITY DEFINER` function must not reveal.
        let may_quote_row = is_invoker || self.writer.principal.is_some_and(|it| it.is_developer());
        let fields = unvalidated_fields.as_deref();
        match self.writer.check_version(target, id, fields, record, replaced) {
            Err(DecideError::Refused(refused))
                if refused.code == "schema_violation" && !may_quote_row =>
            {
                let detail = format!("a row does not match the schema of {:?}", target.name);
                Err(refusal(&refused.code, detail).into())
            }
            checked => Ok(checked?),
        }
    }

    /// Advances the ID counter for the rows whose check [`Self::validate_proposed`] has postponed.
    #[inline]
    pub(super) fn check_highest_key(&mut self) -> Result<(), DecideError> {
        let Some((table, key)) = self.statement.highest_key.take() else { return Ok(()) };
        let Some(table) = self.writer.overlay.catalog().by_id(table) else { return Ok(()) };
        let target = TargetCollection::from(&**table);
        let guard = self.writer.guard.take();
        let checked =
            self.writer.check_new_id(&target, &format_counter_id(key), IdOrigin::SqlInsert);
        self.writer.guard = guard;
        checked
    }

    pub(super) fn stage_deletion(&mut self, collection: u32, old: DocumentVersion) {
        let overlay = &mut *self.writer.overlay;
        overlay.stage_document(collection, &old.id, Some(old.record.clone()), None);
        self.statement.constraints.add(overlay.catalog(), collection, Some(old), None);
    }

    /// Accounts for a staged row. Fails if the transaction has written too many rows or bytes.
    pub(super) fn check_staged_size(&self) -> Result<(), HostError> {
        if self.writer.overlay.spill.is_allowed {
            self.writer.overlay.locks.count_written_row();
            return Ok(check_unspilled_memory(self.writer.overlay.measure_memory())?);
        }
        if let Err(refused) = self.writer.overlay.check_large_count() {
            let mut error = SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, refused.detail)
                .with_kind(ErrorKind::Limit);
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
