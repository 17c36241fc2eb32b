//! Validation of documents: JSON Schema 2020-12, by the `jsonschema` crate.
//!
//! A schema sees only the caller's fields, without `id` and the system fields, so that
//! `additionalProperties: false` works as expected. Patterns are matched in linear time, formats
//! are asserted, and nothing is fetched: a `$ref` must point within the schema.
//!
//! Integer IDs are stored as strings, but a schema can declare a reference to them as an integer.

mod column_rules;
mod infinity;
mod memoized;
mod metered;
mod pattern;
mod pattern_table;
mod reference_graph;
pub(crate) mod sql_functions;
#[cfg(test)]
mod tests;
mod validator;
pub(crate) mod versions;

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use aerodb_proto::{self as proto, Validation, Violation};
use aerodb_sql::SqlTable;
use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, PatternOptions, ReferencingError, ValidationError};
use parking_lot::Mutex;
use serde_json::Value;

use self::column_rules::ColumnRules;
use self::infinity::NonFiniteFields;
use self::validator::{BoundedValidator, ValidatorOptions};
use crate::base::work::{WORK_UNITS_MAX, WorkExceeded, WorkMeter};
use crate::catalog::sql::MappedTable;
use crate::document::ids::parse_integer_id;
use crate::document::input::SYSTEM_FIELDS;

/// The longest schema, in bytes.
pub const SCHEMA_BYTES_MAX: usize = 64 << 10;

/// The maximum length of a violation's message, path and keyword, which can quote the document.
const TEXT_CHARS_MAX: usize = 200;

/// The size above which only a document's first violation is reported. To list violations, the
/// crate must find all of them, which would hold up the leader's decide task.
const LISTED_BYTES_MAX: usize = 4 << 10;

/// Memory that a compiled pattern may take, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Supported values of `format`.
const FORMATS: [&str; 19] = [
    "date",
    "date-time",
    "duration",
    "email",
    "hostname",
    "idn-email",
    "idn-hostname",
    "ipv4",
    "ipv6",
    "iri",
    "iri-reference",
    "json-pointer",
    "regex",
    "relative-json-pointer",
    "time",
    "uri",
    "uri-reference",
    "uri-template",
    "uuid",
];

/// Values of `type`.
const TYPES: [&str; 7] = ["string", "number", "integer", "boolean", "object", "array", "null"];

/// A schema of a collection, compiled on first use.
pub struct Schema {
    /// The definition in the catalog.
    pub definition: proto::Schema,
    /// The paths of the foreign keys whose IDs are converted from strings to numbers before
    /// validation, because the schema declares them as numeric.
    numbers: Vec<String>,
    /// Whether the schema belongs to a SQL table, whose values need not be finite.
    is_sql_table: bool,
    non_finite_fields: OnceLock<NonFiniteFields>,
    /// Present if the schema has the form that DDL derives from columns.
    column_rules: OnceLock<Option<ColumnRules>>,
    /// The latest table whose column types were found to imply the schema.
    implying_table: Mutex<Weak<SqlTable>>,
    /// The validator, or the error message if the stored schema no longer compiles.
    compiled: OnceLock<Result<BoundedValidator, String>>,
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.definition.fmt(f)
    }
}

/// Why a schema is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SchemaError {
    /// Where in the schema, a JSON pointer.
    pub(crate) path: String,
    /// A human-readable message.
    pub(crate) message: String,
}

/// Checks that `json` is a schema that can be used.
///
/// An unknown format is an error here, although the standard allows it, because it looks like a
/// rule but enforces nothing.
pub(crate) fn check(json: &[u8]) -> Result<(), SchemaError> {
    compile(json, UnknownFormat::Refused).map(|_| ())
}

/// Treatment of an unknown format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UnknownFormat {
    /// The schema is rejected.
    Refused,
    /// The format is ignored. Stored schemas can predate the rejection of unknown formats.
    Ignored,
}

fn compile(json: &[u8], unknown: UnknownFormat) -> Result<BoundedValidator, SchemaError> {
    let at = |path: &str, message: String| SchemaError { path: path.to_owned(), message };
    let schema: Value = serde_json::from_slice(json).map_err(|error| at("", error.to_string()))?;
    if let Some(dialect) = schema.get("$schema")
        && dialect.as_str().map(|dialect| dialect.trim_end_matches('#')) != Some(DIALECT)
    {
        return Err(at(
            "/$schema",
            format!(
                "only JSON Schema 2020-12 is supported: omit `$schema`, or set it to {DIALECT}"
            ),
        ));
    }
    let options = || -> ValidatorOptions {
        jsonschema::options_for()
            .with_draft(Draft::Draft202012)
            .with_pattern_options(pattern_options())
            .should_validate_formats(true)
            .should_ignore_unknown_formats(unknown == UnknownFormat::Ignored)
    };
    BoundedValidator::compile(&schema, options).map_err(|error| {
        let description = describe_unknown_type(&error).unwrap_or_else(|| describe_error(&error));
        at(error.instance_path().as_str(), description)
    })
}

fn pattern_options() -> PatternOptions<jsonschema::Regex> {
    PatternOptions::regex().size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX)
}

const DIALECT: &str = "https://json-schema.org/draft/2020-12/schema";

/// A clear message for an invalid `type`. The meta-schema only reports that none of several
/// alternatives matches.
fn describe_unknown_type(error: &ValidationError<'_>) -> Option<String> {
    let parent = error.instance_path().as_str().strip_suffix("/type")?;
    // A field may be called `type`.
    if parent.ends_with("/properties") {
        return None;
    }
    let field = parent.rsplit_once("/properties/").and_then(|(_, rest)| rest.split('/').next());
    let context = field.map(|field| format!(" for field {field:?}")).unwrap_or_default();
    let named = truncate_text(&error.instance().to_string());
    Some(format!("unknown type {named}{context}; expected one of {}", TYPES.join(", ")))
}

fn describe_error(error: &ValidationError<'_>) -> String {
    // The crate's own message describes its build features, which does not help users.
    if matches!(
        error.kind(),
        ValidationErrorKind::Referencing(ReferencingError::Unretrievable { .. })
    ) {
        return "`$ref` must point within the schema: external references are not fetched"
            .to_owned();
    }
    if matches!(error.kind(), ValidationErrorKind::Custom { .. })
        && error.schema_path().as_str().ends_with("/format")
    {
        let named = truncate_text(&error.instance().to_string());
        return format!("unknown format {named}; omit it, or use one of {}", FORMATS.join(", "));
    }
    truncate_text(&error.to_string())
}

fn truncate_text(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Why a document could not be validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ValidationFailure {
    /// The schema or the document cannot be read: the reason.
    Unusable(String),
    /// The work budget ran out.
    TooExpensive,
}

impl From<String> for ValidationFailure {
    fn from(reason: String) -> Self {
        Self::Unusable(reason)
    }
}

impl From<WorkExceeded> for ValidationFailure {
    fn from(_: WorkExceeded) -> Self {
        Self::TooExpensive
    }
}

impl Schema {
    pub(crate) fn new(definition: proto::Schema) -> Self {
        Self {
            definition,
            numbers: Vec::new(),
            is_sql_table: false,
            non_finite_fields: OnceLock::new(),
            column_rules: OnceLock::new(),
            implying_table: Mutex::default(),
            compiled: OnceLock::new(),
        }
    }

    /// Creates a schema. `references` has the paths of the collection's foreign keys to integer
    /// IDs.
    fn with_references(definition: proto::Schema, references: &[String]) -> Self {
        let mut schema = Self::new(definition);
        if !references.is_empty() {
            let json: Value = serde_json::from_slice(&schema.definition.json).unwrap_or_default();
            let numeric_paths = references.iter().filter(|path| declares_number(&json, path));
            schema.numbers = numeric_paths.cloned().collect();
        }
        schema
    }

    /// Whether invalid documents are rejected.
    pub fn is_strict(&self) -> bool {
        self.definition.validation() == Validation::Strict
    }

    /// Whether every row of `table` that [fits its columns](MappedTable::fits_columns) is valid.
    pub(crate) fn is_implied_by(&self, table: &MappedTable) -> bool {
        if !self.is_sql_table || table.table.definition.is_schemaless {
            return false;
        }
        let mut implying_table = self.implying_table.lock();
        if std::ptr::eq(implying_table.as_ptr(), Arc::as_ptr(&table.table)) {
            return true;
        }
        let rules = self.column_rules.get_or_init(|| ColumnRules::parse(&self.definition.json));
        let is_implied = rules.as_ref().is_some_and(|it| it.are_implied_by(table, &self.numbers));
        if is_implied {
            *implying_table = Arc::downgrade(&table.table);
        }
        is_implied
    }

    /// Validates `fields`, a JSON object, and returns its violations. Only the first is reported if
    /// the document is large or listing them all is expensive.
    ///
    /// # Errors
    /// If the schema or document cannot be parsed, or the work budget runs out.
    pub(crate) fn violations(
        &self,
        fields: &[u8],
        meter: &WorkMeter<'_>,
    ) -> Result<Vec<Violation>, ValidationFailure> {
        let (validator, value) = (self.validator()?, self.read(fields)?);
        if validator.is_valid(&value, meter)? {
            return Ok(Vec::new());
        }
        let is_short = fields.len() <= LISTED_BYTES_MAX;
        let listed = is_short.then(|| validator.list_violations(&value)).flatten();
        Ok(listed.unwrap_or_else(|| vec![validator.first_violation(&value, meter)]))
    }

    /// The first violation in a stored document.
    ///
    /// # Errors
    /// If the schema or document cannot be parsed, or the work budget runs out.
    pub(crate) fn first_violation_of(&self, body: &[u8]) -> Result<Option<Violation>, String> {
        self.first_violation_within(body, &WorkMeter::with_limit(WORK_UNITS_MAX))
    }

    /// Like [`Self::first_violation_of`], within the budget of `meter`.
    fn first_violation_within(
        &self,
        body: &[u8],
        meter: &WorkMeter<'_>,
    ) -> Result<Option<Violation>, String> {
        let mut document = self.read(body)?;
        if let Value::Object(members) = &mut document {
            members.retain(|name, _| name != "id" && !SYSTEM_FIELDS.contains(&name.as_str()));
        }
        let validator = self.validator()?;
        let is_valid = validator.is_valid(&document, meter);
        let is_valid = is_valid.map_err(|_| {
            "validating the document against the schema exceeds the work limit: simplify the \
             schema or reduce the size of the document"
        })?;
        Ok((!is_valid).then(|| validator.first_violation(&document, meter)))
    }

    fn validator(&self) -> Result<&BoundedValidator, String> {
        let compile = || {
            compile(&self.definition.json, UnknownFormat::Ignored)
                .map_err(|malformed| malformed.message)
        };
        self.compiled.get_or_init(compile).as_ref().map_err(Clone::clone)
    }

    /// Whether a document's fields are valid. Returns false if validation cannot be completed.
    pub(crate) fn is_satisfied_by(&self, fields: &[u8], meter: &WorkMeter<'_>) -> bool {
        self.validator().is_ok_and(|validator| {
            self.read(fields).is_ok_and(|value| validator.is_valid(&value, meter) == Ok(true))
        })
    }

    /// Parses a document for validation, and converts the IDs at `self.numbers` to numbers.
    fn read(&self, json: &[u8]) -> Result<Value, String> {
        let mut document = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        if self.is_sql_table {
            let fields = self
                .non_finite_fields
                .get_or_init(|| NonFiniteFields::from_schema(&self.definition.json));
            fields.insert_placeholders(&mut document);
        }
        for path in &self.numbers {
            convert_integer_ids(&mut document, &path.split('.').collect::<Vec<_>>());
        }
        Ok(document)
    }
}

/// Replaces the integer IDs at `path` with their numbers.
fn convert_integer_ids(value: &mut Value, path: &[&str]) {
    match (value, path.split_first()) {
        (Value::Array(items), _) => {
            items.iter_mut().for_each(|item| convert_integer_ids(item, path))
        }
        (Value::Object(members), Some((name, rest))) => {
            members.get_mut(*name).into_iter().for_each(|member| convert_integer_ids(member, rest));
        }
        (value, None) => {
            if let Some(number) = value.as_str().and_then(parse_integer_id) {
                *value = number.into();
            }
        }
        _ => {}
    }
}

/// The paths of a collection's references to integer ids.
pub(crate) fn integer_references(collection: &proto::Collection) -> Vec<String> {
    let refers = |index: &&proto::Index| index.reference.as_ref().is_some_and(|it| it.integer_ids);
    let fields = collection.indexes.iter().filter(refers).filter_map(|index| index.fields.first());
    fields.map(|field| field.path.clone()).collect()
}

/// Returns the element schema if `schema` describes an array, and otherwise `schema` itself.
fn find_element_schema(schema: &Value) -> &Value {
    match &schema["items"] {
        items @ Value::Object(_) => items,
        _ => schema,
    }
}

/// Whether a schema declares the field at `path` as a number. Does not follow `$ref`.
fn declares_number(schema: &Value, path: &str) -> bool {
    let field = path.split('.').fold(schema, |schema, name| {
        find_element_schema(&find_element_schema(schema)["properties"][name])
    });
    let is_number = |name: &Value| matches!(name.as_str(), Some("integer" | "number"));
    match &field["type"] {
        Value::Array(names) => names.iter().any(is_number),
        name => is_number(name),
    }
}
