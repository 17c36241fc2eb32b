//! Converts between the stored documents of a SQL table and the rows that imports, exports and
//! webhooks exchange.

use std::sync::Arc;

use aerodb_proto::NewDocument;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ColumnDefinition, ColumnSource, JsonValue, SessionZone, SqlError, SqlResult, SqlType, SqlValue,
    TableField, contain_panics, limit_conversion,
};

use super::render::ResultWriter;
use crate::base::limits::Limits;
use crate::catalog::Catalog;
use crate::catalog::sql::MappedTable;
use crate::catalog::sql::input::resolve_in_zone;
use crate::catalog::sql::tables::ID_FIELD;
use crate::document::input::{self, SYSTEM_FIELDS};
use crate::document::json::{self, Value, write_string};
use crate::document::sql_values::read_plain_value;

/// How the JSON object of a row represents its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowForm {
    /// As `to_jsonb` does.
    Json,
    /// As strings in the text format of their types, which `COPY` uses.
    Text,
}

/// The conversions of one table.
#[derive(Clone, Debug)]
pub struct RowCodec {
    table: Arc<MappedTable>,
    /// The positions of the columns that are rendered.
    shown: Vec<usize>,
}

/// How incoming rows are read.
#[derive(Clone, Debug)]
pub struct RowInput {
    /// The form of their values.
    pub form: RowForm,
    /// The time that words such as `now` refer to.
    pub now_ms: u64,
    /// The zone of times without an offset.
    pub zone: SessionZone,
    /// The document fields in which an email address can stand for a user's ID. It is kept, for the
    /// caller to resolve.
    pub user_fields: Vec<String>,
}

/// An incoming row in its stored form.
pub struct ParsedRow {
    /// `None` unless the row has its whole primary key.
    pub id: Option<String>,
    fields: Value,
}

/// Rewrites the local times in a cell to UTC.
fn resolve_cell(
    text: &str,
    column_type: &SqlType,
    zone: &SessionZone,
    now_micros: i64,
) -> SqlResult<String> {
    let is_structured = matches!(column_type, SqlType::Array(_) | SqlType::Row(_));
    let mut cell = Value::from(text);
    if is_structured && let Ok(parsed) = json::parse_row(text.as_bytes()) {
        cell = parsed;
    }
    let given = cell.clone();
    resolve_in_zone(&mut cell, column_type, zone, now_micros)?;
    Ok(match cell {
        _ if cell == given => text.to_owned(),
        Value::String(resolved) => resolved,
        structured => structured.to_string(),
    })
}

/// Parses a cell of a file. Besides the text format of its type, it can have the JSON of an array,
/// a composite value or an integer. An empty string is `NULL` if the type has no such value.
///
/// # Errors
/// When it is not a value of the type.
pub fn parse_cell(
    text: &str,
    column_type: &SqlType,
    zone: &SessionZone,
    now_ms: u64,
) -> SqlResult<SqlValue> {
    use SqlType::{Array, Int2, Int4, Int8, Row};
    let now_micros = now_ms.cast_signed().saturating_mul(1_000);
    let resolved = if zone.is_utc() || text.trim().is_empty() {
        column_type.resolve_relative_times(text, now_micros)
    } else {
        Some(resolve_cell(text, column_type, zone, now_micros)?)
    };
    let text = resolved.as_deref().unwrap_or(text);
    match contain_panics(|| SqlValue::parse(text, column_type)) {
        Err(_) if text.trim().is_empty() => Ok(SqlValue::Null),
        Err(error) if matches!(column_type, Array(_) | Row(_) | Int2 | Int4 | Int8) => {
            let json = JsonValue::parse(text);
            json.and_then(|json| SqlValue::from_json(&json, column_type)).map_err(|_| error)
        }
        parsed => parsed,
    }
}

/// The JSON of `value` as `to_jsonb` returns it, on one line.
///
/// # Errors
/// When the value has no JSON form.
pub fn render_json_value(value: &SqlValue) -> SqlResult<Vec<u8>> {
    let mut writer = ResultWriter::new(usize::MAX);
    writer.write_value(value)?;
    let mut json = writer.take_json()?;
    json.retain(|byte| !matches!(byte, b'\n' | b'\r'));
    Ok(json)
}

fn render_cell(value: &SqlValue) -> Option<String> {
    match value {
        SqlValue::Null => None,
        SqlValue::Bool(value) => Some(if *value { "t" } else { "f" }.to_owned()),
        other => Some(other.to_string()),
    }
}

impl RowCodec {
    /// The codec for all columns of `collection`, if SQL has declared them.
    pub fn find(catalog: &Catalog, collection: &str) -> Option<Self> {
        let table = catalog.sql().table(catalog.get(collection)?.id)?;
        let definition = &table.table.definition;
        let shown = (0..definition.columns.len()).collect();
        (!definition.is_schemaless).then(|| Self { table: table.clone(), shown })
    }

    /// The schema and the name of the table.
    pub fn name(&self) -> (&str, &str) {
        let definition = &self.table.table.definition;
        (&definition.schema, &definition.name)
    }

    /// The columns that are rendered.
    pub fn columns(&self) -> impl Iterator<Item = &ColumnDefinition> {
        self.shown.iter().map(|at| self.column(*at))
    }

    /// Whether `column` is a part of the primary key.
    pub fn is_key(&self, column: &str) -> bool {
        self.table.primary_key.iter().any(|at| self.column(*at).name == column)
    }

    fn column(&self, at: usize) -> &ColumnDefinition {
        &self.table.table.definition.columns[at]
    }

    /// Renders only the columns whose document fields pass `is_kept`.
    pub fn retain_fields(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.shown.retain(|at| is_kept(&self.table.columns[*at].field));
    }

    /// Omits the generated columns, as `COPY` does.
    pub fn omit_generated(&mut self) {
        let columns = &self.table.table.definition.columns;
        self.shown.retain(|at| !matches!(columns[*at].source, ColumnSource::Generated(_)));
    }

    /// Renders only these columns, in this order.
    ///
    /// # Errors
    /// When one is not among the columns that are rendered.
    pub fn select(&mut self, names: impl Iterator<Item = String>) -> SqlResult<()> {
        let find = |name: String| {
            let found = self.shown.iter().find(|at| self.column(**at).name == name);
            found.copied().ok_or_else(|| self.report_unknown(&name))
        };
        self.shown = names.map(find).collect::<SqlResult<_>>()?;
        Ok(())
    }

    /// The values of a stored document in their text format, with `None` for `NULL`.
    ///
    /// # Errors
    /// When a stored value does not have its column's type.
    pub fn render_cells(&self, body: &[u8]) -> SqlResult<Vec<Option<String>>> {
        let values = self.table.read_row(body)?.values;
        Ok(self.shown.iter().map(|at| render_cell(&values[*at])).collect())
    }

    /// The row of a stored document, as a JSON object.
    ///
    /// # Errors
    /// When a stored value does not have its column's type.
    pub fn render(&self, body: &[u8], form: RowForm) -> SqlResult<Vec<u8>> {
        let values = self.table.read_row(body)?.values;
        let mut json = vec![b'{'];
        for &at in &self.shown {
            if json.len() > 1 {
                json.push(b',');
            }
            write_string(&self.column(at).name, &mut json);
            json.push(b':');
            if form == RowForm::Text
                && let Some(cell) = render_cell(&values[at])
            {
                write_string(&cell, &mut json);
            } else {
                json.extend(render_json_value(&values[at])?);
            }
        }
        json.push(b'}');
        Ok(json)
    }

    /// Converts an incoming row. Its generated columns are ignored. An object with a `_revision` is
    /// an exported document, whose members are named after the stored fields.
    ///
    /// # Errors
    /// When a member is not a column, or does not have its column's type.
    pub fn parse(&self, members: &[(String, Value)], input: &RowInput) -> SqlResult<ParsedRow> {
        let is_system = |name: &str| {
            SYSTEM_FIELDS.contains(&name) && self.table.table.row_type.find(name).is_none()
        };
        let is_document = members.iter().any(|(name, _)| name == "_revision" && is_system(name));
        let mut values = vec![SqlValue::Null; self.table.columns.len()];
        let mut is_given = vec![false; values.len()];
        let mut fields = Vec::with_capacity(members.len());
        let mut id = None;
        for (name, given) in members.iter().filter(|(name, _)| name == ID_FIELD || !is_system(name))
        {
            let found = if is_document { self.find_field(name) } else { self.find_column(name) };
            let Some(at) = found else {
                if name != ID_FIELD {
                    return Err(self.report_unknown(name));
                }
                // The table has no column `id`, so this member is the document ID.
                id = given.as_str().map(str::to_owned);
                continue;
            };
            if std::mem::replace(&mut is_given[at], true) {
                let message = format!("column \"{}\" is given twice", self.column(at).name);
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            if matches!(self.column(at).source, ColumnSource::Generated(_)) {
                continue;
            }
            values[at] = self.parse_value(at, given, input).map_err(|mut error| {
                error.message = format!("column \"{}\": {}", self.column(at).name, error.message);
                error
            })?;
            let field = &self.table.columns[at].field;
            if field != ID_FIELD {
                fields.push((field.clone(), self.table.write_column(at, &values[at])?));
            }
        }
        // Refuse a number that storing would round.
        if let Some(message) = self.table.describe_rounding(&values).pop() {
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        // A complete primary key takes precedence over a given document ID.
        if self.table.primary_key.iter().all(|at| !values[*at].is_null()) {
            id = self.table.derive_id(&values)?.or(id);
        }
        Ok(ParsedRow { id, fields: Value::Object(fields) })
    }

    /// The document that stores `row` under `id`.
    ///
    /// # Errors
    /// When it exceeds a limit.
    pub fn prepare(
        &self,
        id: &str,
        row: &ParsedRow,
        limits: &Limits,
    ) -> Result<NewDocument, input::Error> {
        self.table.prepare_document(id, &row.fields, limits)
    }

    fn parse_value(&self, at: usize, given: &Value, input: &RowInput) -> SqlResult<SqlValue> {
        let column = self.column(at);
        let column_type = &column.column_type;
        let is_json = matches!(column_type, SqlType::Json | SqlType::Jsonb);
        let RowInput { zone, now_ms, .. } = input;
        let read = || {
            if zone.is_utc() {
                return read_plain_value(given, column_type, &mut limit_conversion());
            }
            let mut resolved = given.clone();
            let now_micros = now_ms.cast_signed().saturating_mul(1_000);
            resolve_in_zone(&mut resolved, column_type, zone, now_micros)?;
            read_plain_value(&resolved, column_type, &mut limit_conversion())
        };
        match (given, input.form) {
            (Value::String(text), _)
                if input.user_fields.contains(&self.table.columns[at].field)
                    && text.contains('@') =>
            {
                Ok(SqlValue::text(text.as_str()))
            }
            (Value::String(text), RowForm::Text) => parse_cell(text, column_type, zone, *now_ms),
            (Value::String(text), RowForm::Json) => {
                read().or_else(|_| parse_cell(text, column_type, zone, *now_ms))
            }
            // `null` can mean SQL `NULL` or JSON `null`. A `NOT NULL` column allows only the
            // latter.
            (Value::Null, RowForm::Json) if is_json && column.is_not_null => {
                SqlValue::parse("null", column_type)
            }
            _ => read(),
        }
    }

    /// The column with this name, ignoring case if that is unambiguous, or else with this field.
    fn find_column(&self, name: &str) -> Option<usize> {
        self.table.table.row_type.find(name).or_else(|| {
            let folded = name.to_lowercase();
            let positions = 0..self.table.columns.len();
            let mut similar = positions.filter(|at| self.column(*at).name.to_lowercase() == folded);
            match (similar.next(), similar.next()) {
                (Some(at), None) => Some(at),
                _ => self.find_field(name),
            }
        })
    }

    fn find_field(&self, field: &str) -> Option<usize> {
        match self.table.find_column(field)? {
            TableField::Column(at) => Some(at),
            TableField::Undeclared(_) => None,
        }
    }

    fn report_unknown(&self, name: &str) -> SqlError {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", self.name().1);
        SqlError::new(sqlstate::UNDEFINED_COLUMN, message)
    }
}
