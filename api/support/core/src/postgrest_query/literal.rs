//! [`TableSchema`] presents a collection as a table. It types the literals of filters, checks
//! column names, and converts between stored documents and `/rest/v1` rows, which differ in the
//! form of integer IDs and timestamps, and in some column names.

use std::borrow::Cow;
use std::sync::Arc;

use aerodb_engine::Catalog;
use aerodb_engine::ids::{INTEGER_ID_DIGITS, format_integer_id, parse_integer_id};
use aerodb_engine::json::{self, Value};
use aerodb_engine::order::list_sql_columns;
use aerodb_engine::sql::interpreter::SqlType;
use aerodb_engine::sql::{MappedTable, TypedColumn};
use aerodb_proto as proto;

use super::condition::typed::resolve_times;
use super::parsed_schema::parsed;
use super::{QuerySyntaxError, find_similar_name};

/// A column type declared in the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LiteralType {
    Text,
    Number,
    Boolean,
}

/// The types of a collection's columns.
#[derive(Clone, Debug, Default)]
pub struct TableSchema {
    /// The collection's name.
    table: String,
    /// The active schema.
    schema: Option<Arc<serde_json::Value>>,
    /// The paths of columns with integer IDs: `id` and references to such collections. They are
    /// strings in documents and numbers in rows.
    integer_ids: Vec<String>,
    /// The name of the ID column, if it is not `id`.
    id_name: Option<String>,
    /// The names of full-text indexes, which a search can use instead of a column.
    text_indexes: Vec<String>,
    /// The rows are not documents, so `id` is an ordinary column of any type.
    is_untyped: bool,
    /// The name and the field of each SQL column, besides the ID, that is stored under another
    /// name.
    renamed: Vec<(String, String)>,
    /// It is a SQL table whose primary key is one text column.
    has_text_id: bool,
    /// It is a SQL table in which no column holds the document ID.
    hides_id: bool,
    /// The `timestamptz` and `timestamptz[]` fields of a SQL table. Their timestamps
    /// end in `Z` in documents and `+00:00` in rows.
    timestamps: Vec<String>,
    /// The `json` and `jsonb` columns of a SQL table.
    json_columns: Vec<(String, SqlType)>,
    /// The columns of a SQL table.
    sql_columns: Vec<String>,
    /// Where filters find the SQL types of columns.
    sql_types: Option<(Arc<MappedTable>, Arc<proto::Collection>)>,
    /// The fields that a JSON Schema declares as `date-time`.
    date_times: Vec<String>,
    /// The value of `now` in a filter.
    pub(super) now_ms: Option<u64>,
}

impl TableSchema {
    /// A schema without type information, for rows that are not documents.
    pub fn untyped() -> Self {
        Self { is_untyped: true, ..Self::default() }
    }

    /// Like [`Self::of`], plus the type information for filters. Without `now_ms`, filters cannot
    /// use `now`.
    pub fn for_filters(
        catalog: &Catalog,
        collection: &proto::Collection,
        now_ms: Option<u64>,
    ) -> Self {
        let mut types = Self { now_ms, ..Self::of(collection) };
        if types.sql_columns.is_empty() {
            types.date_times = collection.date_time_fields().to_vec();
        } else if let Some(stored) = catalog.get(&collection.name)
            && let Some(table) = catalog.sql().table(collection.id)
        {
            types.sql_types = Some((table.clone(), stored.clone()));
        }
        types
    }

    /// Derives column types from the collection's active schema.
    pub fn of(collection: &proto::Collection) -> Self {
        let schema = collection.schema.as_ref().filter(|schema| !schema.failed);
        let schema = schema.and_then(|schema| parsed(&schema.json));
        let columns = list_sql_columns(collection).iter();
        let sql_columns = columns.map(|it| it.name.clone()).collect();
        Self { schema, sql_columns, ..Self::of_ids(collection) }
    }

    /// Whether IDs sort linguistically.
    pub fn has_text_id(&self) -> bool {
        self.has_text_id
    }

    /// Derives only the type and name of IDs, without parsing the schema.
    pub fn of_ids(collection: &proto::Collection) -> Self {
        let refers = |index: &proto::Index| {
            index.reference.as_ref().is_some_and(|reference| reference.integer_ids)
        };
        let references = collection.indexes.iter().filter(|index| refers(index));
        let references = references.filter_map(|index| Some(index.fields.first()?.path.clone()));
        let own = collection.integer_ids.then(|| "id".to_owned());
        let mut integer_ids: Vec<String> = own.into_iter().chain(references).collect();
        // A column keeps its stored form when its foreign key is dropped.
        for column in list_sql_columns(collection).iter().filter(|it| it.stores_integer_id) {
            let field = if column.field.is_empty() { &column.name } else { &column.field };
            if !integer_ids.contains(field) {
                integer_ids.push(field.clone());
            }
        }
        let id_name = Some(collection.id_name.clone()).filter(|name| !name.is_empty());
        let texts =
            || collection.indexes.iter().filter_map(|index| Some((index, index.text.as_ref()?)));
        // A column or an indexed field takes precedence over an index with the same name.
        let is_field = |name: &str| {
            list_sql_columns(collection).iter().any(|column| column.name == name)
                || texts().any(|(_, text)| text.fields.iter().any(|field| field.path == name))
        };
        let names = texts().map(|(index, _)| index.name.clone());
        let text_indexes = names.filter(|name| !is_field(name)).collect();
        let table = collection.name.clone();
        let columns = list_sql_columns(collection);
        let renamed = columns.iter().filter(|it| !matches!(&*it.field, "" | "id"));
        let renamed = renamed.map(|it| (it.name.clone(), it.field.clone())).collect();
        let hides_id = !columns.is_empty()
            && collection.sql_table.as_ref().is_some_and(|it| it.primary_key.len() != 1);
        let has_text_id = columns.iter().any(|column| {
            let name = column.sql_type.split('(').next().unwrap_or_default();
            column.field == "id"
                && match column.collation() {
                    proto::SqlCollation::OfType => {
                        matches!(name, "text" | "character varying" | "varchar" | "citext")
                    }
                    proto::SqlCollation::Linguistic => true,
                    proto::SqlCollation::Bytes => false,
                }
        });
        let timestamps = columns.iter().filter(|it| it.field != "id" && is_timestamp(&it.sql_type));
        let timestamps = timestamps
            .map(|it| if it.field.is_empty() { &it.name } else { &it.field }.clone())
            .collect();
        let json_columns = columns.iter().filter_map(|column| match column.sql_type.as_str() {
            "json" => Some((column.name.clone(), SqlType::Json)),
            "jsonb" => Some((column.name.clone(), SqlType::Jsonb)),
            _ => None,
        });
        Self {
            table,
            integer_ids,
            id_name,
            text_indexes,
            renamed,
            has_text_id,
            hides_id,
            timestamps,
            json_columns: json_columns.collect(),
            ..Self::default()
        }
    }

    /// Whether the collection has SQL columns.
    pub fn is_sql_table(&self) -> bool {
        !self.sql_columns.is_empty()
    }

    /// The type of `column`, if it is `json` or `jsonb`.
    pub fn find_json_type(&self, column: &str) -> Option<&SqlType> {
        self.json_columns.iter().find(|(name, _)| name == column).map(|(_, json_type)| json_type)
    }

    /// Whether `path` names a full-text index instead of a column.
    pub(super) fn is_text_index(&self, path: &str) -> bool {
        self.text_indexes.iter().any(|name| name == path)
    }

    /// The name of the ID column.
    pub fn id_name(&self) -> &str {
        self.id_name.as_deref().unwrap_or("id")
    }

    /// Maps a column path to its path in documents.
    pub fn stored_path<'p>(&'p self, path: &'p str) -> &'p str {
        match self.renamed.iter().find(|(name, _)| name == path) {
            Some((_, field)) => field,
            _ if self.id_name.as_deref() == Some(path) => "id",
            _ => path,
        }
    }

    /// The column that `field` stores, disregarding the ID.
    fn name_column<'n>(&'n self, field: &'n str) -> &'n str {
        self.renamed.iter().find(|it| it.1 == field).map_or(field, |it| &it.0)
    }

    /// Whether `select=*` shows the document ID and all other fields under their own names.
    pub fn shows_plain_id(&self) -> bool {
        self.id_name.is_none() && !self.hides_id && self.renamed.is_empty()
    }

    /// Maps a document field to its column name in `select=*`. Returns `None` for system fields and
    /// for a field that the ID column shadows.
    pub fn row_name<'n>(&'n self, member: &'n str) -> Option<&'n str> {
        match &self.id_name {
            _ if member.starts_with('_') => None,
            None if member == "id" && self.hides_id => None,
            Some(id) if member == "id" => Some(id),
            Some(id) if member == id => None,
            _ => Some(self.name_column(member)),
        }
    }

    /// Converts a document to a row, with integer IDs as numbers.
    pub fn document_to_row(&self, document: Value) -> Value {
        let mut row = self.convert(document, &number_of);
        for field in &self.timestamps {
            row = map_at_path(row, field, &spell_offset);
        }
        if let Some(name) = &self.id_name {
            row = rename_member(row, "id", name);
        }
        for (column, field) in &self.renamed {
            if let Value::Object(members) = &mut row {
                members.retain(|(name, _)| name != column);
            }
            row = rename_member(row, field, column);
        }
        row
    }

    /// Whether any column needs conversion between documents and rows.
    pub fn converts_values(&self) -> bool {
        !self.integer_ids.is_empty() || !self.timestamps.is_empty()
    }

    /// Converts the JSON `text` of one document field to its row form, with integer IDs as numbers.
    pub fn member_to_row<'t>(&self, name: &str, text: &'t [u8]) -> Cow<'t, [u8]> {
        if self.has_integer_id(name)
            && let Some(number) = plain_number(text)
        {
            return Cow::Borrowed(number);
        }
        if let Some(local) = text.strip_suffix(b"Z\"")
            && self.timestamps.iter().any(|field| field == name)
        {
            return Cow::Owned([local, b"+00:00\"".as_slice()].concat());
        }
        if text.starts_with(b"[") && self.timestamps.iter().any(|field| field == name) {
            return Cow::Owned(
                String::from_utf8_lossy(text).replace("Z\"", "+00:00\"").into_bytes(),
            );
        }
        let mut shown = Cow::Borrowed(text);
        for path in &self.integer_ids {
            let rest =
                path.strip_prefix(name).filter(|rest| rest.is_empty() || rest.starts_with('.'));
            let Some((rest, Ok(value))) =
                rest.map(|rest| (rest, json::parse(&shown, &json::STORED)))
            else {
                continue;
            };
            shown =
                Cow::Owned(map_at_path(value, rest.trim_start_matches('.'), &number_of).to_bytes());
        }
        shown
    }

    /// Whether [`Self::member_to_row`] may change the values of the field `name`.
    pub fn converts_member(&self, name: &str) -> bool {
        self.integer_ids.iter().any(|path| path.starts_with(name))
            || self.timestamps.iter().any(|field| field == name)
    }

    /// Appends what [`Self::member_to_row`] returns, without allocating for a timestamp.
    pub fn append_member(&self, name: &[u8], text: &[u8], out: &mut Vec<u8>) {
        if text.starts_with(b"[")
            || self.integer_ids.iter().any(|path| path.as_bytes().starts_with(name))
        {
            let name = std::str::from_utf8(name).unwrap_or_default();
            out.extend_from_slice(&self.member_to_row(name, text));
        } else if let [local @ .., b'Z', b'"'] = text
            && self.timestamps.iter().any(|field| field.as_bytes() == name)
        {
            out.extend_from_slice(local);
            out.extend_from_slice(b"+00:00\"");
        } else {
            out.extend_from_slice(text);
        }
    }

    /// Converts the value at `path` to its row form, with integer IDs as numbers.
    pub fn value_to_row(&self, path: &str, value: Value) -> Value {
        if self.has_integer_id(path) {
            map_at_path(value, "", &number_of)
        } else if self.timestamps.iter().any(|field| field == path) {
            map_at_path(value, "", &spell_offset)
        } else {
            value
        }
    }

    /// Whether the column at `path` holds integer IDs, which documents store as strings.
    pub fn has_integer_id(&self, path: &str) -> bool {
        self.integer_ids.iter().any(|integer| integer == path)
    }

    /// Converts a row to a document, with integer IDs as strings.
    pub fn row_to_document(&self, row: Value) -> Value {
        let row =
            self.renamed.iter().fold(row, |row, (name, field)| rename_member(row, name, field));
        let row = match &self.id_name {
            Some(name) => rename_member(row, name, "id"),
            None => row,
        };
        self.convert(row, &stored_id)
    }

    /// Converts the value at `path` to its document form, with integer IDs as strings, including in
    /// arrays.
    pub fn value_to_document(&self, path: &str, value: Value) -> Value {
        self.integer_ids.iter().fold(value, |value, integer| match integer.strip_prefix(path) {
            Some(rest) if rest.is_empty() || rest.starts_with('.') => {
                map_at_path(value, rest.trim_start_matches('.'), &stored_id)
            }
            _ => value,
        })
    }

    fn convert(&self, document: Value, change: &dyn Fn(Value) -> Value) -> Value {
        self.integer_ids.iter().fold(document, |document, path| map_at_path(document, path, change))
    }

    /// Returns the type of the column at `path`, if the schema declares exactly one non-null type.
    fn get(&self, path: &str) -> Option<LiteralType> {
        if path == "id" && !self.is_untyped {
            return Some(LiteralType::Text);
        }
        let mut schema = self.schema.as_deref()?;
        for name in path.split('.') {
            schema = schema.get("properties")?.get(name)?;
        }
        let named = match schema.get("type")? {
            serde_json::Value::Array(types) => {
                types.iter().filter_map(|name| name.as_str()).collect()
            }
            name => vec![name.as_str()?],
        };
        let mut named = named.into_iter().filter(|name| *name != "null").map(|name| match name {
            "string" => Some(LiteralType::Text),
            "integer" | "number" => Some(LiteralType::Number),
            "boolean" => Some(LiteralType::Boolean),
            _ => None,
        });
        match (named.next(), named.next()) {
            (Some(found), None) => found,
            _ => None,
        }
    }

    /// Whether the schema guarantees that the column at `path` is never an array.
    pub(super) fn is_scalar(&self, path: &str) -> bool {
        self.get(path).is_some() || self.has_integer_id(path)
    }

    /// Whether every document has a value other than null at `path`.
    pub(crate) fn is_never_null(&self, path: &str) -> bool {
        if let Some((table, _)) = &self.sql_types
            && let Some(aerodb_engine::sql::interpreter::TableField::Column(at)) =
                table.find_column(path)
            && table.table.definition.columns[at].is_not_null
        {
            return true;
        }
        let is_required = |name: &serde_json::Value| name.as_str() == Some(path);
        let required = self
            .schema
            .as_deref()
            .and_then(|schema| schema.get("required"))
            .and_then(|names| names.as_array());
        (matches!(path, "id" | "_revision" | "_created_at" | "_updated_at") && !self.is_untyped)
            || (self.get(path).is_some()
                && !self.may_be_null(path)
                && required.is_some_and(|all| all.iter().any(is_required)))
    }

    fn may_be_null(&self, path: &str) -> bool {
        let schema = self
            .schema
            .as_deref()
            .and_then(|schema| schema.get("properties"))
            .and_then(|all| all.get(path));
        let types = schema.and_then(|schema| schema.get("type")).and_then(|types| types.as_array());
        types.is_some_and(|types| types.iter().any(|name| name.as_str() == Some("null")))
    }

    /// Rejects a column that cannot exist, because a SQL table lacks it, the schema forbids
    /// additional properties, or the ID column was renamed.
    pub fn check(&self, path: &str) -> Result<(), QuerySyntaxError> {
        let name = path.split('.').next().unwrap_or(path);
        let is_closed = |schema: &&serde_json::Value| schema["additionalProperties"] == false;
        let is_known = match self.schema.as_deref().filter(is_closed) {
            _ if name == self.id_name() => true,
            _ if !self.sql_columns.is_empty() => {
                name.starts_with('_') || self.sql_columns.iter().any(|column| column == name)
            }
            _ if name == "id" => false,
            Some(schema) => {
                name.starts_with('_')
                    || schema["patternProperties"].is_object()
                    || self.columns().any(|column| column == name)
            }
            None => true,
        };
        match is_known {
            true => Ok(()),
            false => Err(self.no_column(name)),
        }
    }

    fn no_column(&self, name: &str) -> QuerySyntaxError {
        let columns = [self.id_name()].into_iter().chain(self.columns());
        let near = find_similar_name(name, columns);
        let within = if self.table.is_empty() { String::new() } else { format!("{}.", self.table) };
        QuerySyntaxError {
            code: "42703",
            at: super::shortened(name),
            message: format!("column {within}{} does not exist", super::shortened(name)),
            hint: near.map(|near| {
                format!("Perhaps you meant to reference the column \"{within}{near}\".")
            }),
        }
    }

    /// The names of all columns that the schema lists.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        let properties = self
            .schema
            .as_deref()
            .and_then(|schema| schema.get("properties"))
            .and_then(|all| all.as_object());
        let fields = properties.into_iter().flat_map(|all| all.keys().map(String::as_str));
        fields.map(|field| self.name_column(field))
    }

    /// Returns the column `name`, if it has a SQL type. Comparisons on a SQL table's columns are
    /// always typed.
    pub(super) fn find_typed_column(
        &self,
        name: &str,
    ) -> Result<Option<TypedColumn<'_>>, QuerySyntaxError> {
        let types = self.sql_types.as_ref();
        let column = types.and_then(|(table, stored)| table.find_typed_column(stored, name));
        let column = column.filter(|it| *it.column_type != SqlType::Dynamic);
        if column.is_none() && self.sql_columns.iter().any(|column| column == name) {
            let message = "the column's definition has just changed or does not compile: retry, or \
                           correct the table's definition";
            return Err(QuerySyntaxError { code: "55000", ..QuerySyntaxError::new(name, message) });
        }
        Ok(column)
    }

    /// Returns the possible values of `text` for the column at `path`: one if the schema declares a
    /// type, and otherwise the string and any number or boolean that it parses as. As in
    /// PostgreSQL, whitespace around numbers and booleans is ignored.
    pub(super) fn values(&self, path: &str, text: &str) -> Result<Vec<Value>, QuerySyntaxError> {
        let (number, boolean) = (parse_number(text.trim()), parse_boolean(text.trim()));
        let wrong = |what: &str| {
            QuerySyntaxError::value(
                path,
                format!("invalid input syntax for type {what}: \"{text}\""),
            )
        };
        if self.has_integer_id(path) {
            return Ok(vec![Value::String(id_text(text.trim()).ok_or_else(|| wrong("bigint"))?)]);
        }
        if self.date_times.iter().any(|field| field == path) {
            let time = resolve_times(text.to_owned(), &SqlType::TimestampTz, self.now_ms)?;
            // A prefix such as `2026-03` sorts correctly, but any word sorts after all timestamps.
            if time.bytes().take_while(u8::is_ascii_digit).count() != 4 {
                return Err(QuerySyntaxError {
                    code: "22007",
                    ..wrong("timestamp with time zone")
                });
            }
            return Ok(vec![Value::String(time)]);
        }
        Ok(match self.get(path) {
            Some(LiteralType::Text) => vec![Value::String(text.to_owned())],
            Some(LiteralType::Number) => vec![number.ok_or_else(|| wrong("numeric"))?],
            Some(LiteralType::Boolean) => vec![boolean.ok_or_else(|| wrong("boolean"))?],
            None => [Some(Value::String(text.to_owned())), number, boolean]
                .into_iter()
                .flatten()
                .collect(),
        })
    }
}

fn is_timestamp(sql_type: &str) -> bool {
    let sql_type = sql_type.trim_end_matches("[]");
    matches!(sql_type, "timestamp with time zone" | "timestamptz")
        || (sql_type.starts_with("timestamptz(") && sql_type.ends_with(')'))
}

/// Converts a timestamp in UTC to its row form.
fn spell_offset(timestamp: Value) -> Value {
    let local = timestamp.as_str().and_then(|text| text.strip_suffix('Z'));
    let spelled = local.map(|local| format!("{local}+00:00"));
    spelled.map_or(timestamp, Value::String)
}

/// Converts an integer ID to its row form.
fn number_of(id: Value) -> Value {
    let number = id.as_str().and_then(|text| parse_integer_id(text).or_else(|| text.parse().ok()));
    number.map_or(id, Value::Int)
}

/// Strips the quotes and padding from the JSON of a stored integer ID. Returns `None` for other
/// values.
fn plain_number(text: &[u8]) -> Option<&[u8]> {
    let digits = text.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    let begin = digits.iter().position(|digit| *digit != b'0')?;
    (digits.len() == INTEGER_ID_DIGITS && digits.iter().all(u8::is_ascii_digit))
        .then(|| &digits[begin..])
}

/// Converts an integer ID to its stored form. Other values are unchanged.
fn stored_id(id: Value) -> Value {
    let text = match &id {
        Value::String(text) => id_text(text),
        Value::Int(number) => Some(format_integer_id(*number)),
        _ => None,
    };
    text.map_or(id, Value::String)
}

/// The stored form of an integer literal.
fn id_text(number: &str) -> Option<String> {
    number.parse().ok().map(format_integer_id)
}

/// Applies `change` to the value at `path`, or to each element of an array.
fn map_at_path(value: Value, path: &str, change: &dyn Fn(Value) -> Value) -> Value {
    match value {
        Value::Array(items) => {
            Value::Array(items.into_iter().map(|item| map_at_path(item, path, change)).collect())
        }
        value if path.is_empty() => change(value),
        Value::Object(mut members) => {
            let (name, rest) = path.split_once('.').unwrap_or((path, ""));
            if let Some((_, member)) = members.iter_mut().find(|(known, _)| known == name) {
                *member = map_at_path(std::mem::replace(member, Value::Null), rest, change);
            }
            Value::Object(members)
        }
        other => other,
    }
}

/// Renames the member `from` to `to`, replacing any existing member with that name.
fn rename_member(object: Value, from: &str, to: &str) -> Value {
    match object {
        Value::Object(mut members) if members.iter().any(|(name, _)| name == from) => {
            members.retain(|(name, _)| name != to);
            for (name, _) in members.iter_mut().filter(|(name, _)| name == from) {
                *name = to.to_owned();
            }
            Value::Object(members)
        }
        other => other,
    }
}

/// Parses a JSON number.
fn parse_number(text: &str) -> Option<Value> {
    let is_number = text.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    let parsed: serde_json::Number =
        is_number.then(|| serde_json::from_str(text).ok()).flatten()?;
    if let Some(number) = parsed.as_i64() {
        return Some(Value::Int(number));
    }
    parsed.as_u64().map(Value::UInt).or_else(|| parsed.as_f64().map(Value::Float))
}

fn parse_boolean(text: &str) -> Option<Value> {
    match text {
        "true" | "t" => Some(Value::Bool(true)),
        "false" | "f" => Some(Value::Bool(false)),
        _ => None,
    }
}

#[cfg(test)]
pub(super) fn typed(schema: &str) -> TableSchema {
    let schema = Some(Arc::new(serde_json::from_str(schema).unwrap()));
    TableSchema { schema, ..TableSchema::default() }
}

impl TableSchema {
    /// Types of a collection with this schema, for tests.
    pub fn for_tests(schema: Option<&str>, integer_ids: &[&str]) -> Self {
        let integer_ids = integer_ids.iter().map(|path| (*path).to_owned()).collect();
        let schema = schema.and_then(|schema| parsed(schema.as_bytes()));
        Self { schema, integer_ids, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_get_their_type_from_the_schema() {
        let types = typed(
            r#"{"required":["zip"],"properties":{"zip":{"type":"string"},"n":{"type":["integer","null"]},
                "a":{"properties":{"done":{"type":"boolean"}}}}}"#,
        );
        assert_eq!(types.values("zip", "0150").unwrap(), [Value::String("0150".into())]);
        assert_eq!(types.values("n", "12").unwrap(), [Value::Int(12)]);
        assert_eq!(types.values("a.done", "true").unwrap(), [Value::Bool(true)]);
        assert!(types.values("n", "many").is_err());
        assert!(
            types.is_never_null("zip") && !types.is_never_null("n") && types.is_never_null("id")
        );
    }

    #[test]
    fn closed_schemas_refuse_unknown_columns() {
        let types = typed(r#"{"additionalProperties":false,"properties":{"a":{}}}"#);
        assert!(["a", "a.b", "id", "_revision"].iter().all(|path| types.check(path).is_ok()));
        let refused = types.check("b.a").unwrap_err();
        assert_eq!((refused.code, &*refused.message), ("42703", "column b does not exist"));
        assert!(refused.hint.unwrap().contains("the column \"a\""));
        assert!(TableSchema::default().check("b").is_ok());
    }

    #[test]
    fn ids_can_have_another_name() {
        let types = TableSchema { id_name: Some("user_id".into()), ..TableSchema::default() };
        let parse = |text: &str| json::parse(text.as_bytes(), &json::STORED).unwrap();
        let document = parse(r#"{"id":"a","n":1}"#);
        let row = parse(r#"{"user_id":"a","n":1}"#);
        assert_eq!(types.document_to_row(document.clone()), row);
        assert_eq!(types.row_to_document(row), document);
        assert_eq!(["user_id", "id", "n"].map(|path| types.stored_path(path)), ["id", "id", "n"]);
        assert_eq!(
            ["id", "user_id", "n", "_revision"].map(|name| types.row_name(name)),
            [Some("user_id"), None, Some("n"), None]
        );
        assert!(types.check("user_id").is_ok() && types.check("n").is_ok());
        assert_eq!(types.check("id").unwrap_err().code, "42703");
    }

    #[test]
    fn integer_ids_are_numbers_in_rows_and_text_in_documents() {
        let integer_ids = ["id", "lines.product"].map(str::to_owned).into();
        let types = TableSchema { integer_ids, ..TableSchema::default() };
        let parse = |text: &str| {
            aerodb_engine::json::parse(text.as_bytes(), &aerodb_engine::json::STORED).unwrap()
        };
        let row = parse(r#"{"id":7,"n":7,"lines":[{"product":12},{"product":null}]}"#);
        let document = parse(
            r#"{"id":"0000000000000007","n":7,"lines":[{"product":"0000000000000012"},{"product":null}]}"#,
        );
        assert_eq!(types.row_to_document(row.clone()), document);
        assert_eq!(types.document_to_row(document), row);
        for (id, shown) in [
            (&br#""0000000000000007""#[..], &b"7"[..]),
            (br#""0000000000000000""#, b"0"),
            (br#""9007199254740991""#, b"9007199254740991"),
            (br#""7""#, b"7"),
            (br#""a000000000000007""#, br#""a000000000000007""#),
            (b"null", b"null"),
        ] {
            assert_eq!(&*types.member_to_row("id", id), shown);
        }
        assert_eq!(
            &*types.member_to_row("lines", br#"[{"product":"0000000000000012"}]"#),
            br#"[{"product":12}]"#
        );
        assert_eq!(&*types.member_to_row("line", b"null"), b"null");
        assert_eq!(types.values("id", "10").unwrap(), [Value::String("0000000000000010".into())]);
        assert!(types.values("id", "x").is_err());
    }

    #[test]
    fn literals_without_a_schema_match_every_type_they_look_like() {
        let values = |text: &str| TableSchema::default().values("x", text).unwrap();
        assert_eq!(values("5"), [Value::String("5".into()), Value::Int(5)]);
        assert_eq!(values("true"), [Value::String("true".into()), Value::Bool(true)]);
        assert_eq!(values("05"), [Value::String("05".into())]);
        assert_eq!(TableSchema::default().values("id", "5").unwrap(), [Value::String("5".into())]);
        assert_eq!(TableSchema::untyped().values("id", "5").unwrap(), values("5"));
    }
}
