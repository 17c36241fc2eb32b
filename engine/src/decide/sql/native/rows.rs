//! Runs a table's SQL for one document that is written through the document API. In order:
//!
//! 1. The document is converted to a row.
//! 2. Defaults, BEFORE triggers and generated columns complete the row.
//! 3. The row is converted back, and checked against policies and then constraints.
//! 4. `ON CONFLICT` is resolved, or the document is staged.
//! 5. Foreign key checks and AFTER triggers are queued for the end of the statement.

use aerodb_proto::{NewDocument, SqlKeyAction};
use aerodb_sql::{
    ColumnSource, ConversionCharge, HostWrite, RowVerdict, SqlError, SqlResult, SqlValue,
    StoredRow, TableField, contain_panics, limit_conversion,
};

use super::super::foreign_keys::KeyChange;
use super::{WriteOrigin, refuse_sql};
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::error::{DecideError, already_exists};
use crate::decide::stored::parse_stored;
use crate::decide::target::TargetCollection;
use crate::decide::writer::{OverlayWriter, WrittenDocument};
use crate::decide::{references, refusal};
use crate::document::body;
use crate::document::body::estimate_parse_steps;
use crate::document::json::{self, Value};
use crate::prepare;
use crate::storage::state::record::DocumentRecord;

impl OverlayWriter<'_> {
    /// Writes the request's document `sent` over `existing`, after the SQL of `table` has processed
    /// it. `target` is the collection and the SQL table that maps it.
    pub(in crate::decide) fn write_sql_row(
        &mut self,
        target: (&TargetCollection, &MappedTable),
        sent: &NewDocument,
        existing: Option<DocumentRecord>,
        origin: WriteOrigin<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        // Catch panics here too: converting the caller's values runs interpreter code outside any
        // SQL session.
        contain_panics(|| Ok(self.run_row_phases(target, sent, existing, origin)))
            .map_err(refuse_sql)?
    }

    fn run_row_phases(
        &mut self,
        (target, table): (&TargetCollection, &MappedTable),
        sent: &NewDocument,
        existing: Option<DocumentRecord>,
        origin: WriteOrigin<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        // Triggers see a moved storage file as an update of the document under its former ID.
        let moved = self.find_moved_file(&target.name, &sent.id).cloned();
        let former = existing.as_ref().or(moved.as_ref());
        let old = self.read_old_row(table, former)?;
        self.meter.spend(estimate_parse_steps(&sent.fields))?;
        let created_ms = existing.as_ref().map_or(self.stamp.time_ms, |it| it.created_ms);
        let (time_ms, revision) = (self.stamp.time_ms, self.stamp.revision);
        let render = |document: &NewDocument| body::render(document, created_ms, time_ms, revision);
        // Other kinds of table are views of a built-in service's documents, such as `auth.users`.
        let (mut write, document, verdict) = if table.kind == TableKind::Collection {
            let mut fields = parse_fields(sent)?;
            table.resolve_relative_times(&mut fields, time_ms);
            let mut write =
                self.describe_write((target, table), (&sent.id, &fields), old, origin)?;
            let verdict = self.prepare_row(table, &mut write)?;
            if matches!(verdict, RowVerdict::Skipped) {
                return Ok(WrittenDocument::skipped(&sent.id));
            }
            let document =
                self.build_document(table, &mut write, (sent, fields), existing.as_ref())?;
            (write, document, verdict)
        } else {
            let (write, document) =
                self.prepare_service_row(table, (sent, &render(sent)), old, former)?;
            (write, document, RowVerdict::Accepted)
        };
        // A patch that changes nothing keeps the stored version. If it writes a field that is
        // hidden from the caller, it always makes a new version, so that the value cannot be
        // guessed.
        let is_unchanged = matches!(origin, WriteOrigin::Patch(it)
            if !self.writes_hidden_field(target, it))
            && existing.as_ref().is_some_and(|it| has_content(it, &document));
        let body = match &existing {
            Some(existing) if is_unchanged => existing.body.clone(),
            _ => render(&document),
        };
        if !matches!(origin, WriteOrigin::Internal) {
            let operation =
                if existing.is_some() { AccessOperation::Update } else { AccessOperation::Insert };
            self.check_after(target, &document.id, &body, operation)?;
        }
        if let RowVerdict::Invalid(error) = verdict {
            return Err(refuse_sql(error).with_document_id(&document.id));
        }
        if let WriteOrigin::Insert(options) = origin
            && let Some(on_conflict) = options.on_conflict
            && let Some(id) = self.find_duplicate(table, &write, on_conflict)?
        {
            let has_key = !options.is_id_generated && table.id_column().is_some();
            let documents = (sent, &document);
            return self.resolve_conflict((target, table), &id, documents, has_key, on_conflict);
        }
        // A user's document also holds rows of `auth.identities` and `auth.mfa_factors`, called its
        // parts, which have their own triggers.
        let parts = self.prepare_user_parts(table, existing.as_ref(), Some(&body))?;
        let is_created = existing.is_none();
        let has_new_id = !is_created && document.id != sent.id;
        let written = match existing {
            Some(existing) if is_unchanged => {
                self.check_not_rewritten(target, &sent.id, &existing)?;
                WrittenDocument::unchanged(&sent.id, existing)
            }
            existing => {
                let replaced =
                    self.vacate_id(target, (&sent.id, &document.id), existing, origin)?;
                if origin.is_id_generated() && document.id != sent.id {
                    // A default or a trigger chose this ID, so check it without the caller's policy
                    // guard, which would refuse an integer ID that is ahead of the collection's
                    // counter.
                    let guard = self.guard.take();
                    let counted = self.check_new_id(target, &document.id);
                    self.guard = guard;
                    counted?;
                }
                // Validate the schema again if SQL changed the fields: the node that prepared the
                // command validated only what was sent.
                let unchecked = (document.fields != sent.fields).then(|| target.unchecked());
                let target = unchecked.as_ref().unwrap_or(target);
                self.stage_created_at(target, &document, body, created_ms, replaced)?
            }
        };
        // A service's update that changes no SQL column fires only the triggers of its parts.
        if table.kind != TableKind::Collection && !is_created && write.assigned.is_empty() {
            parts.into_iter().for_each(|part| self.queue_after_triggers(part));
            return Ok(written);
        }
        self.queue_key_change(table, &write, has_new_id.then_some(sent.id.as_str()))?;
        let confirmation = self.split_confirmation(table, &mut write, &document.id);
        self.queue_after_triggers(write);
        parts.into_iter().chain(confirmation).for_each(|later| self.queue_after_triggers(later));
        Ok(WrittenDocument { created: is_created, ..written })
    }

    /// Splits the insert of a confirmed user into an unconfirmed insert and an update, and returns
    /// the update. Supabase always writes users in these two steps, and triggers rely on that.
    fn split_confirmation(
        &self,
        table: &MappedTable,
        write: &mut HostWrite,
        id: &str,
    ) -> Option<HostWrite> {
        let is_new_user = table.kind == TableKind::AuthUsers && write.old.is_none();
        (is_new_user && self.overlay.catalog().has_postgres_rules()).then_some(())?;
        let find = |name: &str| table.table.row_type.find(name);
        let (email, confirmed_at_column) = (find("email_confirmed_at")?, find("confirmed_at")?);
        let phone = find("phone_confirmed_at")?;
        let inserted = write.new.as_mut().filter(|values| !values[email].is_null())?;
        let confirmed = inserted.clone();
        inserted[email] = SqlValue::Null;
        inserted[confirmed_at_column] = confirmed[phone].clone();
        let old = StoredRow { key: id.into(), values: inserted.clone() };
        Some(HostWrite {
            table: write.table.clone(),
            old: Some(old),
            new: Some(confirmed),
            assigned: vec![TableField::Column(email)],
        })
    }

    /// Deletes `existing`. Returns false if a BEFORE trigger keeps it.
    pub(in crate::decide) fn delete_sql_row(
        &mut self,
        (target, table): (&TargetCollection, &MappedTable),
        id: &str,
        existing: DocumentRecord,
    ) -> Result<bool, DecideError> {
        let old = self.read_old_row(table, Some(&existing))?;
        let mut write =
            HostWrite { table: table.table.clone(), old, new: None, assigned: Vec::new() };
        if matches!(self.prepare_row(table, &mut write)?, RowVerdict::Skipped) {
            return Ok(false);
        }
        let parts = self.prepare_user_parts(table, Some(&existing), None)?;
        self.check_not_rewritten(target, id, &existing)?;
        self.overlay.stage_document(target.id, id, Some(existing), None);
        self.queue_key_change(table, &write, None)?;
        parts.into_iter().for_each(|part| self.queue_after_triggers(part));
        self.queue_after_triggers(write);
        Ok(true)
    }

    fn read_old_row(
        &self,
        table: &MappedTable,
        existing: Option<&DocumentRecord>,
    ) -> Result<Option<StoredRow>, DecideError> {
        if self.principal.is_none() {
            // A node's own command cannot be split, so each document gets a fresh work budget.
            self.meter.reset();
        }
        let Some(existing) = existing else { return Ok(None) };
        self.meter.spend(estimate_parse_steps(&existing.body))?;
        self.convert_row(|charge| table.read_row_within(&existing.body, charge)).map(Some)
    }

    /// Runs the conversion of a document to a row as part of the command's work.
    fn convert_row<T>(
        &self,
        convert: impl FnOnce(ConversionCharge<'_>) -> SqlResult<T>,
    ) -> Result<T, DecideError> {
        /// The bytes of SQL values that are built in one step.
        const BUILT_BYTES_PER_STEP: usize = 2;
        let mut charge = |bytes: usize| {
            let spent = self.meter.spend(bytes / BUILT_BYTES_PER_STEP);
            spent.map_err(|_| SqlError::new("54000", "the write exceeds its work limit"))
        };
        let row = contain_panics(|| convert(&mut charge));
        self.meter.unless_exceeded(row)?.map_err(refuse_sql)
    }

    /// Converts a request's document to the old and new rows and the list of assigned columns,
    /// before any SQL has run.
    fn describe_write(
        &self,
        (target, table): (&TargetCollection, &MappedTable),
        (id, fields): (&str, &Value),
        old: Option<StoredRow>,
        origin: WriteOrigin<'_>,
    ) -> Result<HostWrite, DecideError> {
        let definition = &table.table.definition;
        let uses_id_counter = target.integer_ids
            && table
                .id_column()
                .is_none_or(|at| definition.columns[at].source == ColumnSource::Plain);
        // Keep the ID if the caller chose it, it came from the integer ID counter, or the table is
        // schemaless. Otherwise the primary key's default or a trigger provides the ID.
        let has_id = !origin.is_id_generated() || uses_id_counter || definition.is_schemaless;
        // Only an update of the primary key through `/rest/v1` has the ID among its fields.
        let id = fields.get("id").and_then(Value::as_str).unwrap_or(id);
        // Apply the conversion limit of reads too, so that no unreadable row is stored.
        let mut limit = limit_conversion();
        let mut new = self.convert_row(|charge| {
            table.read_values_within(has_id.then_some(id), fields, &mut |bytes| {
                limit(bytes).and_then(|()| charge(bytes))
            })
        })?;
        let mut assigned = match origin {
            // Without columns, there are no defaults for the named fields to override.
            WriteOrigin::Insert(_) if definition.is_schemaless => Ok(Vec::new()),
            WriteOrigin::Insert(_) | WriteOrigin::Replace => find_fields(table, list_names(fields)),
            WriteOrigin::Patch(patch) => find_fields(table, patch.list_fields().into_iter()),
            WriteOrigin::Internal => Ok(Vec::new()),
        }
        .map_err(refuse_sql)?;
        // A `null` in a `NOT NULL` JSON column is read as the JSON value `null`, unless the request
        // assigned it. A migration is exempt, because its rows satisfied `NOT NULL` in the source.
        let sql_null_columns =
            if self.overlay.sql.skips_triggers { &[] } else { assigned.as_slice() };
        table.restore_json_nulls(&mut new, fields, sql_null_columns);
        let sent_id = table.id_column().filter(|_| has_id && old.is_none()).map(TableField::Column);
        if !self.overlay.sql.skips_triggers {
            // Do not refuse an integer ID as a value for a generated column: it either came from
            // the counter or is checked by `check_new_id`.
            let checked = assigned.iter().chain(sent_id.as_ref().filter(|_| !target.integer_ids));
            check_assignable(table, checked, old.as_ref(), &new).map_err(refuse_sql)?;
            table.parse_changed_tsvectors(old.as_ref(), &mut new).map_err(refuse_sql)?;
        }
        assigned.extend(sent_id);
        if let Some(old) = &old {
            if let WriteOrigin::Patch(patch) = origin
                && let Some(update) = patch.as_update()
            {
                table.add_exactly(update, &old.values, &mut new).map_err(refuse_sql)?;
            }
            assigned.extend(list_changes(table, &old.values, &new));
        }
        table.check_sent_numbers(fields, old.as_ref(), &new).map_err(refuse_sql)?;
        Ok(HostWrite { table: table.table.clone(), old, new: Some(new), assigned })
    }

    /// Runs the BEFORE triggers of `auth.users` or `storage.objects`, unless no column changes.
    /// `body` is the stored form of `sent`. Returns the row change and the document to store.
    fn prepare_service_row(
        &mut self,
        table: &MappedTable,
        (sent, body): (&NewDocument, &[u8]),
        old: Option<StoredRow>,
        existing: Option<&DocumentRecord>,
    ) -> Result<(HostWrite, NewDocument), DecideError> {
        let new = self.convert_row(|charge| table.read_row_within(body, charge))?.values;
        let assigned = match old.as_ref().zip(existing) {
            Some((old, existing)) => {
                list_changes(table, &old.values, &read_with_old_times(table, sent, existing)?)
            }
            None => (0..table.table.definition.columns.len()).map(TableField::Column).collect(),
        };
        let changes_columns = !assigned.is_empty();
        let mut write =
            HostWrite { table: table.table.clone(), old, new: Some(new.clone()), assigned };
        if changes_columns
            && let RowVerdict::Invalid(error) = self.prepare_row(table, &mut write)?
        {
            return Err(refuse_sql(error));
        }
        let Some(values) = write.new.as_mut().filter(|values| **values != new) else {
            return Ok((write, sent.clone()));
        };
        let fields = table.write_fields(values, Some(body)).map_err(refuse_sql)?;
        Ok((write, NewDocument { id: sent.id.clone(), fields: fields.to_bytes().into() }))
    }

    /// Runs the defaults, BEFORE triggers, generated columns and checks for `write`. Statement
    /// triggers run for a statement's first row, and are considered again if a later row assigns
    /// new columns.
    pub(super) fn prepare_row(
        &mut self,
        table: &MappedTable,
        write: &mut HostWrite,
    ) -> Result<RowVerdict, DecideError> {
        let fires_triggers = !self.overlay.sql.skips_triggers;
        let is_cascade = self.overlay.sql.native.is_cascading;
        // `started` lists the table operations whose statement triggers have fired, each with the
        // columns assigned so far. `earlier` is that column list before this row.
        let (mut fires_statement, mut earlier) = (false, None);
        if fires_triggers && write.has_statement_triggers(self.overlay.catalog().sql().catalog()) {
            // Do not track the fields of a schemaless table, because their number is unbounded.
            let tracks_fields = self.overlay.catalog().has_postgres_rules()
                && !table.table.definition.is_schemaless;
            let started = &mut self.overlay.sql.native.started;
            match started.iter_mut().find(|(target, _)| *target == write.target()) {
                Some(_) if !tracks_fields => {}
                Some((_, known)) if write.assigned.iter().all(|it| known.contains(it)) => {}
                Some((_, known)) => {
                    (fires_statement, earlier) = (true, Some(known.clone()));
                    known.retain(|it| !write.assigned.contains(it));
                    known.extend_from_slice(&write.assigned);
                }
                None => {
                    fires_statement = true;
                    started.push((write.target(), write.assigned.clone()));
                }
            }
        }
        let verdict = self.run_for_rows(1, |session, regexes| {
            if fires_statement {
                let writes = std::slice::from_ref(&*write);
                session.fire_statement_triggers(writes, true, earlier.as_deref(), regexes)?;
            }
            session.prepare_row(write, fires_triggers, is_cascade, regexes)
        })?;
        if matches!(verdict, RowVerdict::Skipped) && table.kind != TableKind::Collection {
            // The service's other writes, such as sessions or file content, depend on the row.
            let definition = &table.table.definition;
            let message = format!(
                "a trigger on {}.{} cannot skip a row: return the row or raise an exception",
                definition.schema, definition.name
            );
            return Err(refuse_sql(SqlError::new("09000", message)));
        }
        Ok(verdict)
    }

    /// The document that stores the prepared row of a collection.
    fn build_document(
        &self,
        table: &MappedTable,
        write: &mut HostWrite,
        (sent, sent_fields): (&NewDocument, Value),
        existing: Option<&DocumentRecord>,
    ) -> Result<NewDocument, DecideError> {
        let values = write.new.as_deref_mut().unwrap_or_default();
        // Typed columns are stored in their canonical form, and other fields as they were sent.
        let template = if table.table.definition.is_schemaless {
            Some(sent_fields)
        } else {
            existing.map(parse_stored).transpose()?
        };
        let fields = table.write_fields_over(values, template).map_err(refuse_sql)?.to_bytes();
        let old_id = write.old.as_ref().map(|old| table.derive_id(&old.values));
        let old_id = old_id.transpose().map_err(refuse_sql)?.flatten();
        let id = table.derive_id(values).map_err(refuse_sql)?;
        // Change the document's ID only if the primary key has changed.
        let id = id.filter(|id| Some(id) != old_id.as_ref()).unwrap_or_else(|| sent.id.clone());
        if table.id_column().is_some_and(|at| values[at].is_null())
            && table.table.definition.is_schemaless
        {
            table.set_id(values, &id).map_err(refuse_sql)?;
        }
        if id == sent.id && fields == sent.fields {
            return Ok(sent.clone());
        }
        let document = prepare::put(&id, &fields, &table.adjust_limits(self.limits));
        document.map_err(|error| refusal(error.code, error.message).into())
    }

    /// Prepares to store a document under `new_id`, and fails if another document has that ID. If
    /// the primary key has changed, deletes `existing` from `old_id`. Returns the version that the
    /// write replaces, which is `None` for a new ID.
    fn vacate_id(
        &mut self,
        target: &TargetCollection,
        (old_id, new_id): (&str, &str),
        existing: Option<DocumentRecord>,
        origin: WriteOrigin<'_>,
    ) -> Result<Option<DocumentRecord>, DecideError> {
        // This saves a second read from storage for an ordinary insert.
        if origin.is_id_free() && old_id == new_id && !self.overlay.is_staged(target.id, new_id) {
            return Ok(None);
        }
        if let Some(existing) = existing {
            self.check_not_rewritten(target, old_id, &existing)?;
            if old_id == new_id {
                return Ok(Some(existing));
            }
            self.overlay.stage_document(target.id, old_id, Some(existing), None);
        }
        if self.overlay.document(target.id, new_id)?.is_some() {
            return Err(already_exists(&target.name, new_id).into());
        }
        Ok(None)
    }

    /// Refuses to overwrite what a BEFORE trigger has written since `existing` was read.
    fn check_not_rewritten(
        &self,
        target: &TargetCollection,
        id: &str,
        existing: &DocumentRecord,
    ) -> Result<(), DecideError> {
        match self.overlay.written(target.id, id) {
            Some((_, now)) if now.as_ref().is_none_or(|now| now.body != existing.body) => {
                let message = "the row was already modified by an operation triggered by the \
                               current command; use an AFTER trigger";
                Err(refuse_sql(SqlError::new("27000", message)))
            }
            _ => Ok(()),
        }
    }

    /// Queues the foreign key checks for a staged write. If the row's ID has changed, `vacated_id`
    /// is the old ID and the checks run immediately. The later reference checks would otherwise
    /// treat the old ID as deleted, and apply `ON DELETE` actions.
    fn queue_key_change(
        &mut self,
        table: &MappedTable,
        write: &HostWrite,
        vacated_id: Option<&str>,
    ) -> Result<(), DecideError> {
        let change = KeyChange::describe(table, write.old.as_ref(), write.new.as_deref());
        match (change.filter(|_| !self.overlay.sql.skips_triggers), vacated_id) {
            (Some(mut change), Some(id))
                if !self.overlay.catalog().referrers(table.id()).is_empty() =>
            {
                change.vacated_id = Some(id.to_owned());
                self.settle_keys(vec![change])
            }
            // Apply `SET DEFAULT` now, because the key's native reference would restrict the
            // delete.
            (Some(change), None) if write.new.is_none() && self.has_set_default_referrer(table) => {
                self.settle_keys(vec![change])
            }
            (None, Some(id)) => {
                references::ReferenceChecks::default().check_unreferenced(self, table.id(), id)
            }
            (change, _) => {
                self.overlay.sql.native.key_changes.extend(change);
                Ok(())
            }
        }
    }

    /// Whether a foreign key to `table` has `ON DELETE SET DEFAULT`.
    fn has_set_default_referrer(&self, table: &MappedTable) -> bool {
        let referrers =
            table.referenced_by().iter().filter_map(|it| self.overlay.catalog().get(it));
        let mut keys = referrers.flat_map(|it| &it.sql_table).flat_map(|it| &it.foreign_keys);
        keys.any(|it| {
            it.collection == table.collection && it.on_delete() == SqlKeyAction::SetDefault
        })
    }

    fn queue_after_triggers(&mut self, write: HostWrite) {
        if !self.overlay.sql.skips_triggers
            && write.has_after_triggers(self.overlay.catalog().sql().catalog())
        {
            self.overlay.sql.native.queued.push(write);
        }
    }
}

pub(super) fn parse_fields(document: &NewDocument) -> Result<Value, DecideError> {
    let fields = json::parse(&document.fields, &json::STORED);
    fields.map_err(|error| refusal(error.code(), error.to_string()).into())
}

fn list_names(fields: &Value) -> impl Iterator<Item = &str> {
    fields.as_object().unwrap_or_default().iter().map(|(name, _)| name.as_str())
}

/// The columns of these document fields.
fn find_fields<'n>(
    table: &MappedTable,
    names: impl Iterator<Item = &'n str>,
) -> SqlResult<Vec<TableField>> {
    let definition = &table.table.definition;
    let find = |name: &str| match table.find_column(name) {
        Some(field) => Some(Ok(field)),
        // SQL cannot name this field, and leaves it as it is.
        None if definition.is_schemaless => None,
        None => {
            let relation = &definition.name;
            let message = format!("column \"{name}\" of relation \"{relation}\" does not exist");
            Some(Err(SqlError::new("42703", message)))
        }
    };
    names.filter_map(find).collect()
}

/// Converts `sent` to a row, using the system fields of `existing`. A comparison with the old row
/// then ignores the timestamps that every write changes.
fn read_with_old_times(
    table: &MappedTable,
    sent: &NewDocument,
    existing: &DocumentRecord,
) -> Result<Vec<SqlValue>, DecideError> {
    let (mut fields, stored) = (parse_fields(sent)?, parse_stored(existing)?);
    if let Value::Object(members) = &mut fields {
        let header = stored.as_object().unwrap_or_default().iter();
        members.extend(header.filter(|(name, _)| name.starts_with('_')).cloned());
    }
    table.read_values(Some(&sent.id), &fields).map_err(refuse_sql)
}

/// The fields in which two rows differ.
pub(super) fn list_changes(
    table: &MappedTable,
    old: &[SqlValue],
    new: &[SqlValue],
) -> Vec<TableField> {
    let columns = table.table.definition.columns.len();
    let mut changes: Vec<_> =
        (0..columns).filter(|at| old[*at] != new[*at]).map(TableField::Column).collect();
    // In a schemaless table, an object after the last column holds the undeclared fields.
    if let (Some(SqlValue::Json(old)), Some(SqlValue::Json(new))) =
        (old.get(columns), new.get(columns))
    {
        let names = old.members().iter().chain(new.members()).map(|(name, _)| &**name);
        let changed = names.filter(|name| old.get(name) != new.get(name));
        changes.extend(changed.map(|name| TableField::Undeclared(name.to_owned())));
    }
    changes
}

/// Refuses a value for a `GENERATED ALWAYS` column. The stored value is accepted, so that a client
/// can send back a document that it has read.
fn check_assignable<'f>(
    table: &MappedTable,
    assigned: impl Iterator<Item = &'f TableField>,
    old: Option<&StoredRow>,
    new: &[SqlValue],
) -> SqlResult<()> {
    for field in assigned {
        let TableField::Column(at) = *field else { continue };
        let column = &table.table.definition.columns[at];
        if matches!(column.source, ColumnSource::Generated(_) | ColumnSource::Identity(_))
            && new[at] != *old.map_or(&SqlValue::Null, |old| &old.values[at])
        {
            let message = format!("column \"{}\" is generated: omit it", column.name);
            return Err(SqlError::new("428C9", message));
        }
    }
    Ok(())
}

/// Whether `existing` already has the ID and the fields of `document`.
fn has_content(existing: &DocumentRecord, document: &NewDocument) -> bool {
    let rendered = body::render(document, 0, 0, 0);
    match (body::BodyHeader::of(&existing.body), body::BodyHeader::of(&rendered)) {
        (Some(old), Some(new)) => {
            old.id == new.id && existing.body[old.end..] == rendered[new.end..]
        }
        _ => false,
    }
}
