//! Converts the documents of a native request to the typed rows that the interpreter writes.

use std::cell::LazyCell;

use aerodb_proto::NewDocument;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::{
    ColumnSource, ConversionCharge, ExpressionKey, IndexDefinition, IndexKind, RowConflict,
    RowWrite, SqlError, SqlResult, SqlType, SqlValue, StoredRow, StructuredType, TableField,
    contain_panics, limit_conversion,
};

use super::{InsertOptions, RequestedRow, WriteOrigin, refuse_sql};
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::{OverlayWriter, WrittenDocument};
use crate::document::body::estimate_parse_units;
use crate::document::ids::parse_integer_id;
use crate::document::input::report_oversized_row;
use crate::document::json::{self, Value};
use crate::storage::state::record::DocumentRecord;

/// The most memory that the values of a row with padded arrays take for each stored byte.
const PADDED_EXPANSION_MAX: usize = 24;

/// Whether the type has an array whose elements are stored with padding: the spaces of `char(n)`,
/// or the omitted fields of a composite value.
fn has_padded_array(value_type: &SqlType) -> bool {
    match value_type {
        SqlType::Array(element) => matches!(
            **element,
            SqlType::Row(_) | SqlType::Structured(StructuredType::Char(Some(_)))
        ),
        SqlType::Row(row) => row.fields().iter().any(|(_, field)| has_padded_array(field)),
        _ => false,
    }
}

impl OverlayWriter<'_> {
    /// Writes the request's document `sent` over `existing`, as a row of `table`.
    pub(in crate::decide) fn write_sql_row(
        &mut self,
        (target, table): (&TargetCollection, &MappedTable),
        sent: &NewDocument,
        existing: Option<DocumentRecord>,
        origin: WriteOrigin<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        let write = || {
            if table.kind != TableKind::Collection {
                return self.write_service_document((target, table), sent, existing, origin);
            }
            let old = self.read_old_row(table, existing.as_ref())?;
            self.meter.spend(estimate_parse_units(&sent.fields))?;
            let mut fields = parse_fields(sent)?;
            if let Some(zone) = self.find_request_zone()? {
                let is_new_key = old.is_none() && !origin.insert_options().is_id_generated;
                let id = is_new_key.then_some(sent.id.as_str());
                table
                    .resolve_local_times(&mut fields, id, &zone, self.stamp.time_ms)
                    .map_err(refuse_sql)?;
            }
            table.resolve_relative_times(&mut fields, self.stamp.time_ms);
            let row = self.describe_write((target, table), (&sent.id, &fields), old, origin);
            // PostgreSQL rejects an invalid request before it draws any sequence value.
            self.overlay.locks.sequences.is_transactional |= row.is_err();
            let row = row?;
            let conflict = describe_conflict(table, &row, origin.insert_options());
            self.overlay.locks.sequences.is_transactional |= conflict.is_err();
            let request = RequestedRow::new(self, target, sent.clone(), existing, origin);
            self.write_requested_row(request, row, conflict.map_err(refuse_sql)?)
        };
        // Converting the caller's values runs interpreter code outside any SQL session.
        contain_panics(|| Ok(write())).map_err(refuse_sql)?
    }

    /// Deletes `existing`. Returns false if a BEFORE trigger keeps it.
    pub(in crate::decide) fn delete_sql_row(
        &mut self,
        (target, table): (&TargetCollection, &MappedTable),
        id: &str,
        existing: DocumentRecord,
    ) -> Result<bool, DecideError> {
        let old = self.read_old_row(table, Some(&existing))?;
        let row = RowWrite {
            table: table.table.clone(),
            old,
            new: None,
            assigned: Vec::new(),
            generated_id: None,
        };
        if table.kind != TableKind::Collection {
            return self.delete_service_document((target, table), id, existing, row).map(|()| true);
        }
        let sent = NewDocument { id: id.to_owned(), ..NewDocument::default() };
        let request = RequestedRow::new(self, target, sent, Some(existing), WriteOrigin::Internal);
        Ok(!self.write_requested_row(request, row, None)?.is_skipped)
    }

    pub(super) fn read_old_row(
        &self,
        table: &MappedTable,
        existing: Option<&DocumentRecord>,
    ) -> Result<Option<StoredRow>, DecideError> {
        if self.principal.is_none() {
            // A node's own command cannot be split, so each document gets a fresh work budget.
            self.meter.reset();
        }
        let Some(existing) = existing else { return Ok(None) };
        self.meter.spend(estimate_parse_units(&existing.body))?;
        self.convert_row(|charge| table.read_body_within(existing.body.view(), charge)).map(Some)
    }

    /// Runs the conversion of a document to a row as part of the command's work.
    pub(super) fn convert_row<T>(
        &self,
        convert: impl FnOnce(ConversionCharge<'_>) -> SqlResult<T>,
    ) -> Result<T, DecideError> {
        /// The bytes of SQL values that are built in one work unit.
        const BUILT_BYTES_PER_UNIT: usize = 2;
        let mut charge = |bytes: usize| {
            let spent = self.meter.spend(bytes / BUILT_BYTES_PER_UNIT);
            spent.map_err(|_| {
                SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the write exceeds its work limit")
            })
        };
        let row = contain_panics(|| convert(&mut charge));
        self.meter.unless_exceeded(row)?.map_err(refuse_sql)
    }

    /// Converts the fields of a request, and stops once padding makes them too large to store.
    fn convert_sent_row(
        &self,
        table: &MappedTable,
        id: Option<&str>,
        fields: &Value,
    ) -> Result<Vec<SqlValue>, DecideError> {
        let columns = &table.table.definition.columns;
        let bytes_max = PADDED_EXPANSION_MAX.saturating_mul(self.limits.document_bytes_max);
        let is_padded =
            LazyCell::new(|| columns.iter().any(|it| has_padded_array(&it.column_type)));
        let is_oversized = |bytes: usize| bytes > bytes_max && *is_padded;
        // Apply the conversion limit of reads too, so that no unreadable row is stored.
        let mut limit = limit_conversion();
        let mut built_bytes = 0_usize;
        let converted = self.convert_row(|charge| {
            table.read_values_within(id, fields, &mut |bytes| {
                built_bytes += bytes;
                if is_oversized(built_bytes) {
                    return Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "the row is too large"));
                }
                limit(bytes).and_then(|()| charge(bytes))
            })
        });
        if is_oversized(built_bytes) {
            let error = report_oversized_row(self.limits);
            return Err(refusal(error.code, error.message).into());
        }
        converted
    }

    /// Converts a request's document to the old and new rows and the list of assigned columns,
    /// before any SQL has run.
    fn describe_write(
        &self,
        (target, table): (&TargetCollection, &MappedTable),
        (id, fields): (&str, &Value),
        old: Option<StoredRow>,
        origin: WriteOrigin<'_>,
    ) -> Result<RowWrite, DecideError> {
        let definition = &table.table.definition;
        let options = origin.insert_options();
        let key = table.id_column().map(|at| &definition.columns[at]);
        if options.is_key_null
            && let Some(key) = key
            && matches!(key.source, ColumnSource::Identity(_) | ColumnSource::Generated(_))
        {
            return Err(refuse_sql(report_generated(&key.name)));
        }
        // The document API also numbers the rows of a key without a default.
        let uses_id_counter = target.integer_ids
            && !options.is_key_null
            && key.is_none_or(|key| {
                !key.is_not_null || (key.source == ColumnSource::Plain && !options.is_sql_insert)
            });
        // Keep the ID if the caller chose it, it came from the integer ID counter, or the table is
        // schemaless. Otherwise the primary key's default or a trigger provides the ID.
        let has_id = !options.is_id_generated || uses_id_counter || definition.is_schemaless;
        // The ID is among the fields if `/rest/v1` updates it, or has sent it as a local time.
        let id = fields.get("id").and_then(Value::as_str).unwrap_or(id);
        let mut new = self.convert_sent_row(table, has_id.then_some(id), fields)?;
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
        if let (WriteOrigin::Patch(_), Some(old)) = (origin, &old) {
            // Applying the patch may have reformatted the text of other `json` columns.
            let columns = 0..definition.columns.len();
            for at in columns.filter(|at| !assigned.contains(&TableField::Column(*at))) {
                new[at] = old.values[at].clone();
            }
        }
        if let (WriteOrigin::Replace | WriteOrigin::Internal, Some(old)) = (origin, &old) {
            table.keep_unchanged_json(&old.values, &mut new, fields);
        }
        let assigns_key = (has_id && old.is_none()) || options.is_key_null;
        let sent_id = if assigns_key { table.id_column().map(TableField::Column) } else { None };
        if !self.overlay.sql.skips_triggers {
            let mut checked: Vec<_> = assigned.iter().chain(&sent_id).collect();
            for (at, column) in definition.columns.iter().enumerate() {
                if matches!(column.source, ColumnSource::Identity(_))
                    && self.may_set_identity((target, table), at, id, origin)?
                {
                    checked.retain(|field| **field != TableField::Column(at));
                }
            }
            check_assignable(table, checked.into_iter(), old.as_ref(), &new).map_err(refuse_sql)?;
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
        let is_numbered = uses_id_counter && options.is_id_generated && old.is_none();
        let generated_id = if is_numbered { parse_integer_id(id) } else { None };
        Ok(RowWrite { table: table.table.clone(), old, new: Some(new), assigned, generated_id })
    }

    /// Whether the `GENERATED ALWAYS` identity `column` of the row `id` can take a given value.
    /// Operators import such values. A client could take over what a deleted row has left behind.
    fn may_set_identity(
        &self,
        (target, table): (&TargetCollection, &MappedTable),
        column: usize,
        id: &str,
        origin: WriteOrigin<'_>,
    ) -> Result<bool, DecideError> {
        let is_key = table.id_column() == Some(column);
        let WriteOrigin::Insert(options) = origin else {
            return Ok(is_key && self.guard.is_none());
        };
        if is_key && options.is_id_generated {
            return Ok(true);
        }
        if self.guard.is_none() {
            return Ok(is_key || !options.is_sql_insert);
        }
        // A key with its own sequence does not use the counter.
        if !is_key || options.is_sql_insert || table.id_sequence().is_none() {
            return Ok(false);
        }
        self.was_unassigned(target, id)
    }
}

fn report_generated(column: &str) -> SqlError {
    SqlError::new(sqlstate::GENERATED_ALWAYS, format!("column \"{column}\" is generated: omit it"))
}

/// The `ON CONFLICT` clause of an upsert. Its target is the primary key or, if the request names
/// columns, a unique index on exactly those. It updates the columns that were sent.
fn describe_conflict(
    table: &MappedTable,
    row: &RowWrite,
    options: InsertOptions<'_>,
) -> SqlResult<Option<RowConflict>> {
    let Some(on_conflict) = options.on_conflict else { return Ok(None) };
    let columns = on_conflict.columns.iter().map(|name| table.table.find_field(name));
    let columns = columns.collect::<SqlResult<Vec<_>>>()?;
    let is_target = |index: &&IndexDefinition| {
        if columns.is_empty() {
            return index.kind == IndexKind::Primary;
        }
        index.kind != IndexKind::Plain
            && !index.is_partial
            && index.fields.len() == columns.len()
            && index.fields.iter().all(|field| columns.contains(field))
    };
    let is_searched_target = |key: &&ExpressionKey| {
        key.operators.is_empty()
            && key.predicate.is_none()
            && key.expressions.len() == columns.len()
            && key
                .expressions
                .iter()
                .all(|key| on_conflict.columns.iter().any(|it| quote_always(it) == *key))
    };
    let definition = &table.table.definition;
    let index = definition.indexes.iter().find(is_target).map(|index| &index.name);
    let searched = definition.expression_keys.iter().find(is_searched_target).map(|key| &key.name);
    let Some(constraint) = index.or(searched).cloned() else {
        if columns.is_empty() {
            return Ok(None);
        }
        let message =
            "there is no unique or exclusion constraint matching the ON CONFLICT specification";
        return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
    };
    let generated_key =
        if options.is_id_generated && !options.is_key_null { table.id_column() } else { None };
    let sent = row.assigned.iter().filter_map(|field| match field {
        TableField::Column(at) if Some(*at) != generated_key => Some(*at),
        _ => None,
    });
    let updated = (!on_conflict.ignores_duplicates).then(|| sent.collect());
    Ok(Some(RowConflict { constraint, updated }))
}

pub(super) fn parse_fields(document: &NewDocument) -> Result<Value, DecideError> {
    let fields = json::parse_row(&document.fields);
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
            Some(Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message)))
        }
    };
    names.filter_map(find).collect()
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
            return Err(report_generated(&column.name));
        }
    }
    Ok(())
}
