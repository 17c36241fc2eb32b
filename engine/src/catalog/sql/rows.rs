//! Converts between documents and SQL rows, and derives document IDs from primary keys.
//!
//! A *schemaless* table is a collection without SQL column definitions. Its rows end with one extra
//! JSON value, which holds all undeclared fields.

use aerodb_proto::NewDocument;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ConversionCharge, ErrorKind, JsonValue, SqlError, SqlResult, SqlType, SqlValue, StoredRow,
    StructuredType, TableField,
};

use super::tables::{ID_FIELD, MappedTable, TableKind};
use super::{CONVERTED_COLUMN, service_views};
use crate::base::limits::Limits;
use crate::document::ids::join_key;
use crate::document::input::{self, ROW_KEY_BYTES_MAX, check_id, check_key};
use crate::document::json::{self, Value};
use crate::document::sql_values::{
    ColumnFidelity, StoredForm, from_sql_json, is_short_decimal, read_value_within, store_value,
    to_sql_json, to_sql_json_within,
};

pub(crate) fn parse_document(body: &[u8]) -> SqlResult<Value> {
    json::parse_row(body).map_err(|error| {
        let error = SqlError::new(
            sqlstate::DATA_CORRUPTED,
            format!("a stored document is corrupted: {error}"),
        );
        error.with_kind(ErrorKind::Unsupported)
    })
}

fn list_members(object: &Value) -> &[(String, Value)] {
    object.as_object().unwrap_or_default()
}

/// Whether a member of a stored document is its ID or a system field.
pub(crate) fn is_header(name: &str) -> bool {
    name == ID_FIELD || name.starts_with('_')
}

/// Whether `value` fits a column of `column_type`, given that it has the same base type.
fn fits_column(column_type: &SqlType, value: &SqlValue) -> bool {
    let fits = |text: &str, length: u32| {
        text.len() <= length as usize || text.chars().count() <= length as usize
    };
    match (column_type, value) {
        (SqlType::Varchar(length), SqlValue::Text(text)) => fits(text, *length),
        (SqlType::Structured(StructuredType::Char(Some(length))), SqlValue::Structured(text)) => {
            fits(text.as_str(), *length)
        }
        (SqlType::Array(element), SqlValue::Array(items)) => {
            items.iter().all(|item| fits_column(element, item))
        }
        // An array of an enum can be stored with only one dimension.
        (SqlType::Enum(_), SqlValue::Array(_)) => false,
        _ => true,
    }
}

impl MappedTable {
    /// Whether `values` are within the limits of their columns. The interpreter enforces lengths,
    /// but a string that escaped it would make its row unreadable.
    pub(crate) fn fits_columns(&self, values: &[SqlValue]) -> bool {
        let mut columns = self.table.definition.columns.iter().zip(values);
        columns.all(|(column, value)| fits_column(&column.column_type, value))
    }

    /// The row that a stored document represents.
    ///
    /// # Errors
    /// When a field does not have its column's type.
    pub fn read_row(&self, body: &[u8]) -> SqlResult<StoredRow> {
        self.read_row_within(body, &mut |_| Ok(()))
    }

    /// Like [`Self::read_row`], within the budget of `charge`.
    pub(crate) fn read_row_within(
        &self,
        body: &[u8],
        charge: ConversionCharge<'_>,
    ) -> SqlResult<StoredRow> {
        let document = parse_document(body)?;
        let id = document.get(ID_FIELD).and_then(Value::as_str);
        let mut values = self.read_values_within(id, &document, charge).map_err(|mut error| {
            // Redact the message: it quotes the value, and policies may hide this row from the
            // caller.
            if error.kind != ErrorKind::Limit {
                "a stored value does not have its column's type".clone_into(&mut error.message);
            }
            error
        })?;
        self.restore_json_nulls(&mut values, &document, &[]);
        Ok(StoredRow { values, key: id.unwrap_or("").into() })
    }

    /// Replaces SQL `NULL` with JSON `null` in `NOT NULL` JSON columns. Before feature level 10,
    /// both were stored as `null`. Skips the `assigned` fields, because a `null` sent in a request
    /// means SQL `NULL`.
    pub(crate) fn restore_json_nulls(
        &self,
        values: &mut [SqlValue],
        fields: &Value,
        assigned: &[TableField],
    ) {
        let columns = self.table.definition.columns.iter().zip(&self.columns);
        for (at, (column, storage)) in columns.enumerate() {
            if column.is_not_null
                && matches!(column.column_type, SqlType::Json | SqlType::Jsonb)
                && matches!(fields.get(&storage.field), Some(Value::Null))
                && !assigned
                    .iter()
                    .any(|it| matches!(it, TableField::Column(position) if *position == at))
            {
                values[at] = SqlValue::parse("null", &column.column_type).unwrap_or_default();
            }
        }
    }

    /// The row of a document with this ID and these fields. Absent fields are `NULL`.
    ///
    /// # Errors
    /// When a field does not have its column's type.
    pub fn read_values(&self, id: Option<&str>, fields: &Value) -> SqlResult<Vec<SqlValue>> {
        self.read_values_within(id, fields, &mut |_| Ok(()))
    }

    /// Like [`Self::read_values`], within the budget of `charge`.
    pub(crate) fn read_values_within(
        &self,
        id: Option<&str>,
        fields: &Value,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Vec<SqlValue>> {
        let definition = &self.table.definition;
        let mut values = Vec::with_capacity(definition.columns.len() + 2);
        for (at, storage) in self.columns.iter().enumerate() {
            let value = if storage.form == StoredForm::Computed {
                service_views::compute_column(&definition.columns[at].name, fields)
            } else if storage.field == ID_FIELD {
                id.map_or(Ok(SqlValue::Null), |id| self.read_column(at, &Value::from(id)))
            } else {
                self.read_column_within(
                    at,
                    fields.get(&storage.field).unwrap_or(&Value::Null),
                    charge,
                )
            };
            values.push(value?);
        }
        if definition.is_schemaless {
            let rest = list_members(fields).iter().filter(|(name, _)| self.is_undeclared(name));
            let rest = rest.map(|(name, value)| {
                Ok((name.as_str().into(), to_sql_json_within(value, charge)?))
            });
            values.push(SqlValue::Json(JsonValue::object(rest.collect::<SqlResult<_>>()?)));
        }
        Ok(values)
    }

    fn is_undeclared(&self, name: &str) -> bool {
        !is_header(name) && self.table.definition.columns.iter().all(|column| column.name != name)
    }

    fn read_column(&self, at: usize, stored: &Value) -> SqlResult<SqlValue> {
        self.read_column_within(at, stored, &mut |_| Ok(()))
    }

    fn read_column_within(
        &self,
        at: usize,
        stored: &Value,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<SqlValue> {
        let (definition, form) = (&self.table.definition, self.columns[at].form);
        let column = &definition.columns[at];
        read_value_within(stored, &column.column_type, form, charge).map_err(|mut error| {
            error.detail =
                Some(format!("In column \"{}\" of \"{}\".", column.name, definition.name));
            error
        })
    }

    /// Converts the fields of a document API write, and its ID if given, to typed column values.
    ///
    /// # Errors
    /// When a member is not a column, or does not have its column's type.
    pub fn read_assignments(
        &self,
        id: Option<&str>,
        fields: &Value,
    ) -> SqlResult<Vec<(TableField, SqlValue)>> {
        let mut assignments = Vec::with_capacity(list_members(fields).len() + 1);
        if let Some((id, at)) = id.zip(self.id_column()) {
            assignments.push((TableField::Column(at), self.read_column(at, &Value::from(id))?));
        }
        for (name, stored) in list_members(fields).iter().filter(|(name, _)| !is_header(name)) {
            match self.find_column(name) {
                Some(TableField::Column(at)) => {
                    assignments.push((TableField::Column(at), self.read_column(at, stored)?));
                }
                Some(field) => assignments.push((field, SqlValue::Json(to_sql_json(stored)))),
                // Ignore a field that a view of a system collection omits, or that has the same
                // name as the ID column of a schemaless table.
                None if self.kind != TableKind::Collection
                    || self.table.definition.is_schemaless => {}
                None => {
                    let table = &self.table.definition.name;
                    let message =
                        format!("column \"{name}\" of relation \"{table}\" does not exist");
                    return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
                }
            }
        }
        Ok(assignments)
    }

    /// Derives the document ID from a row's primary key, in the same way as `aerodb move`. Returns
    /// `None` if the table has no primary key, or if its ID column is `NULL`.
    ///
    /// # Errors
    /// When the key cannot be an ID.
    pub fn derive_id(&self, values: &[SqlValue]) -> SqlResult<Option<String>> {
        let id = match self.primary_key[..] {
            [] => return Ok(None),
            [at] => match self.write_column(at, &values[at])? {
                Value::Null => return Ok(None),
                Value::String(id) => id,
                other => {
                    let message = format!("a document ID must be a string, not {other}");
                    return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
                }
            },
            ref key => join_key(key.iter().map(|at| &values[*at])),
        };
        let is_typed = self.kind == TableKind::Collection && !self.table.definition.is_schemaless;
        if is_typed && id.len() > ROW_KEY_BYTES_MAX {
            let message = format!(
                "key size {} exceeds the maximum of {ROW_KEY_BYTES_MAX} bytes for index \"{}\"",
                id.len(),
                self.primary_key_name()
            );
            // PostgreSQL accepts a longer key if it compresses well.
            return Err(SqlError::oversized_value(message).restricted());
        }
        let checked = if is_typed { check_key(&id) } else { check_id(&id) };
        checked.map_err(|error| {
            let table = &self.table.definition.name;
            SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("invalid primary key for \"{table}\": {error}"),
            )
            .restricted_if(is_typed)
        })?;
        Ok(Some(id))
    }

    /// Sets the ID column, if there is one, to an ID that the host assigned.
    ///
    /// # Errors
    /// When the ID does not have the column's type.
    pub fn set_id(&self, values: &mut [SqlValue], id: &str) -> SqlResult<()> {
        if let Some(at) = self.id_column() {
            values[at] = self.read_column(at, &Value::from(id))?;
        }
        Ok(())
    }

    /// Stores the ID of `document` in the field of `column`, unless it has that field.
    pub(crate) fn copy_id_to_column(
        &self,
        document: &mut NewDocument,
        column: &str,
    ) -> SqlResult<()> {
        let columns = &self.table.definition.columns;
        let Some(at) = columns.iter().position(|it| it.name == column) else { return Ok(()) };
        let field = &self.columns[at].field;
        let fields = parse_document(&document.fields)?;
        if fields.get(field).is_none() {
            let value = self.read_column(at, &Value::from(document.id.as_str()))?;
            let mut members = vec![(field.clone(), self.write_column(at, &value)?)];
            members.extend_from_slice(list_members(&fields));
            document.fields = Value::Object(members).to_bytes().into();
        }
        Ok(())
    }

    /// The JSON that stores `value` in the column at position `at`.
    ///
    /// # Errors
    /// When the value cannot be stored.
    pub fn write_column(&self, at: usize, value: &SqlValue) -> SqlResult<Value> {
        self.encode_column(at, value, self.keeps_json_verbatim)
    }

    /// Like [`Self::write_column`], for the planner. Its tables keep JSON verbatim, although they
    /// get the declaration that shows this only when they are stored.
    ///
    /// # Errors
    /// When the value cannot be stored.
    pub fn write_planned_column(&self, at: usize, value: &SqlValue) -> SqlResult<Value> {
        self.encode_column(at, value, true)
    }

    fn encode_column(
        &self,
        at: usize,
        value: &SqlValue,
        keeps_json_verbatim: bool,
    ) -> SqlResult<Value> {
        let column_type = &self.table.definition.columns[at].column_type;
        let storage = &self.columns[at];
        let fidelity = ColumnFidelity {
            is_exact: storage.is_exact,
            is_verbatim: keeps_json_verbatim && storage.form == StoredForm::Plain,
        };
        store_value(value, column_type, storage.form, fidelity)
    }

    /// Validates the `fields` that [`Self::write_fields`] returned, and builds their document.
    ///
    /// # Errors
    /// When the ID or the fields exceed `limits`.
    pub fn prepare_document(
        &self,
        id: &str,
        fields: &Value,
        limits: &Limits,
    ) -> Result<NewDocument, input::Error> {
        let limits = self.adjust_limits(limits);
        let bytes = fields.to_bytes();
        // Most rows are canonical as they were serialized, and need not be parsed again.
        if !self.table.definition.is_schemaless && input::is_canonical_row(fields, &limits) {
            input::check_id_within(id, &limits)?;
            input::check_document_size(fields, bytes.len(), &limits)?;
            return Ok(NewDocument { id: id.to_owned(), fields: bytes.into() });
        }
        let mut document = input::put(id, &bytes, &limits)?;
        // Validation removes white space, and with it the verbatim forms.
        if fields.has_verbatim() {
            input::check_document_size(fields, bytes.len(), &limits)?;
            document.fields = bytes.into();
        }
        Ok(document)
    }

    /// Whether an update can reuse the existing JSON, `stored`, for a column whose new value is
    /// `value`. Most types are encoded again even if unchanged, because indexes compare the stored
    /// JSON and so need one canonical form.
    pub(super) fn can_keep(&self, at: usize, stored: &Value, value: &SqlValue) -> bool {
        let definition = &self.table.definition;
        // Only these combinations of type and stored value are exempt from normalization.
        let allows_reuse = match (&definition.columns[at].column_type, stored) {
            _ if self.retyped_column == Some(at) => false,
            (SqlType::Dynamic, Value::Int(_) | Value::Array(_)) => false,
            _ if definition.is_schemaless => true,
            (SqlType::Json | SqlType::Jsonb | SqlType::Vector(_), _) => true,
            (SqlType::Numeric(None) | SqlType::Float8, Value::Int(_) | Value::Float(_)) => {
                self.columns[at].form == StoredForm::Plain
            }
            _ => false,
        };
        // `==` ignores the scale of a number and the sign of zero, so compare those explicitly.
        let is_same = |old: SqlValue| match (&old, value) {
            (SqlValue::Numeric(old), SqlValue::Numeric(new)) => {
                old == new && old.scale() == new.scale()
            }
            (SqlValue::Json(old), SqlValue::Json(new)) => old == new && has_same_scales(old, new),
            (SqlValue::Float(old), SqlValue::Float(new)) => old.to_bits() == new.to_bits(),
            _ => old == *value,
        };
        allows_reuse && self.read_column(at, stored).is_ok_and(is_same)
    }

    /// Whether `value` is a null in [`CONVERTED_COLUMN`], which is not stored.
    #[inline]
    pub(super) fn is_vacated(&self, at: usize, value: &SqlValue) -> bool {
        matches!(value, SqlValue::Null) && self.columns[at].field == CONVERTED_COLUMN
    }

    /// Converts a row to document fields, without the ID. Fields of the `old` document keep their
    /// order, and an absent field stays absent if it is still `NULL`. If storing rounds a value,
    /// `values` is updated to match.
    ///
    /// # Errors
    /// When a value cannot be stored, or the row changes a read-only column of a view.
    pub fn write_fields(&self, values: &mut [SqlValue], old: Option<&[u8]>) -> SqlResult<Value> {
        self.write_fields_over(values, old.map(parse_document).transpose()?)
    }

    /// Like [`Self::write_fields`], for an `old` document that is already parsed.
    pub(crate) fn write_fields_over(
        &self,
        values: &mut [SqlValue],
        old: Option<Value>,
    ) -> SqlResult<Value> {
        if self.kind != TableKind::Collection {
            return service_views::write_fields(self, values, old);
        }
        let is_schemaless = self.table.definition.is_schemaless;
        let find_old = |name: &str| old.as_ref().and_then(|old| old.get(name));
        let mut members = Vec::with_capacity(values.len());
        for (at, storage) in self.columns.iter().enumerate() {
            let stored = match find_old(&storage.field) {
                _ if storage.field == ID_FIELD => continue,
                _ if !is_schemaless && self.is_vacated(at, &values[at]) => continue,
                None if values[at].is_null() && (old.is_some() || is_schemaless) => continue,
                Some(stored) if self.can_keep(at, stored, &values[at]) => stored.clone(),
                _ => self.store_column(at, &mut values[at])?,
            };
            members.push((storage.field.clone(), stored));
        }
        let old_members = old.as_ref().map_or(&[][..], list_members);
        if let (true, Some(rest)) = (is_schemaless, values.last_mut()) {
            self.write_undeclared(rest, old_members, &mut members)?;
        }
        // Preserve the old fields that map to no column, because SQL cannot see them.
        let hidden = old_members
            .iter()
            .filter(|(name, _)| !is_header(name) && self.find_column(name).is_none());
        members.extend(hidden.cloned());
        if !old_members.is_empty() {
            let positions = index_members(old_members);
            members.sort_by_cached_key(|(name, _)| {
                positions.get(name.as_str()).copied().unwrap_or(usize::MAX)
            });
        }
        Ok(Value::Object(members))
    }

    /// Like [`Self::write_column`]. Storing can round numbers, so `value` is updated to match.
    pub(super) fn store_column(&self, at: usize, value: &mut SqlValue) -> SqlResult<Value> {
        let stored = self.write_column(at, value)?;
        let can_round = matches!(
            value,
            SqlValue::Numeric(_) | SqlValue::Json(_) | SqlValue::Array(_) | SqlValue::JsonText(_)
        );
        if can_round && !self.is_stored_exactly(at, value, &stored) {
            *value = self.read_column(at, &stored)?;
        }
        Ok(stored)
    }

    /// Whether `stored` is known to read back as the `value` that it was written from.
    fn is_stored_exactly(&self, at: usize, value: &SqlValue, stored: &Value) -> bool {
        match (&self.table.definition.columns[at].column_type, value) {
            (SqlType::Numeric(Some((precision, scale))), SqlValue::Numeric(number)) => {
                number.scale() == i64::from(*scale) && is_short_decimal(number, *precision)
            }
            (SqlType::Jsonb, _) => {
                matches!(stored, Value::Object(_)) && has_only_small_integers(stored)
            }
            _ => false,
        }
    }

    /// Appends the undeclared fields of a schemaless row, the JSON object `rest`, to `members`.
    /// Updates `rest` to the values as stored, which may be rounded.
    fn write_undeclared(
        &self,
        rest: &mut SqlValue,
        old: &[(String, Value)],
        members: &mut Vec<(String, Value)>,
    ) -> SqlResult<()> {
        let SqlValue::Json(json) = rest else { return Ok(()) };
        let (positions, mut as_stored) = (index_members(old), Vec::new());
        for (name, value) in json.members() {
            if !self.is_undeclared(name) {
                return Err(SqlError::new(
                    sqlstate::RESERVED_NAME,
                    format!("the field name \"{name}\" is reserved"),
                ));
            }
            let kept = positions.get(&**name).map(|at| &old[*at].1);
            let kept = kept.filter(|stored| to_sql_json(stored) == *value);
            let stored = kept.cloned().map_or_else(|| from_sql_json(value), Ok)?;
            let value = if kept.is_some() { value.clone() } else { to_sql_json(&stored) };
            as_stored.push((name.clone(), value));
            members.push((name.to_string(), stored));
        }
        *json = JsonValue::object(as_stored);
        Ok(())
    }
}

/// Whether the numbers of two equal values also have the same trailing zeros.
fn has_same_scales(old: &JsonValue, new: &JsonValue) -> bool {
    match (old, new) {
        (JsonValue::Number(old), JsonValue::Number(new)) => old.scale() == new.scale(),
        (JsonValue::Array(old), JsonValue::Array(new)) => {
            old.iter().zip(new.iter()).all(|(old, new)| has_same_scales(old, new))
        }
        _ => old.members().iter().zip(new.members()).all(|(a, b)| has_same_scales(&a.1, &b.1)),
    }
}

/// Whether every number in `value` is a 32-bit integer, which storing cannot have rounded.
fn has_only_small_integers(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(_) | Value::String(_) => true,
        Value::Int(number) => i32::try_from(*number).is_ok(),
        Value::UInt(_) | Value::Float(_) | Value::Verbatim(_) | Value::Decimal(_) => false,
        Value::Array(items) => items.iter().all(has_only_small_integers),
        Value::Object(members) => members.iter().all(|(_, it)| has_only_small_integers(it)),
    }
}

/// The position of each member, by name.
fn index_members(members: &[(String, Value)]) -> std::collections::BTreeMap<&str, usize> {
    members.iter().enumerate().map(|(at, (name, _))| (name.as_str(), at)).collect()
}
