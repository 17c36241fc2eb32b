//! Maps the columns in a condition to document fields, and constants to their stored JSON form.
//!
//! A filter compares JSON values, while SQL compares typed ones. In `author_id = 7`, for example,
//! the column may be stored as a document ID, so 7 must be encoded as one too. Where a JSON
//! comparison could give another result than SQL, the functions here return `None`.

use aerodb_engine::ids::format_integer_id;
use aerodb_engine::json::EXACT;
use aerodb_sql::plan::logical::TypeCast;
use aerodb_sql::{SqlType, SqlValue, StructuredType};
use serde_json::{Number, Value, json};

use super::translator::{FilterTranslator, FilterUse};
use super::values::{FilterValue, VariableKind};
use crate::model::columns::ColumnKind;

/// The length of a date such as `2026-01-02`. Other dates do not sort as strings.
const DATE_BYTES: usize = 10;

/// The field of a column.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct StoredField {
    /// Which row has the field: 0 for the policy's row, and higher numbers for subqueries.
    pub(super) row: usize,
    pub(super) path: String,
    pub(super) kind: ColumnKind,
    pub(super) is_not_null: bool,
    /// Whether the row may be one that is being written. Policies are checked before constraints,
    /// so the field can then be null despite `NOT NULL`.
    can_be_new: bool,
    content: FieldContent,
}

/// Details of the SQL type that affect comparisons, but that the JSON type does not show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FieldContent {
    /// Strings that are equal only if their bytes are.
    PlainText,
    /// UUIDs in their canonical form.
    Uuid,
    /// The name of a file, whose folders are fields too.
    FileName,
    /// Numbers that are stored with all digits.
    Decimal,
    /// Numbers of the type `real`.
    Real,
    Other,
}

impl StoredField {
    /// Whether a filter must allow for null in this field.
    pub(super) fn needs_null_test(&self) -> bool {
        !self.is_not_null || self.can_be_new
    }

    pub(super) fn is_plain_text(&self) -> bool {
        matches!(
            self.content,
            FieldContent::PlainText | FieldContent::Uuid | FieldContent::FileName
        )
    }

    pub(super) fn is_array(&self) -> bool {
        matches!(self.kind, ColumnKind::Array(_))
    }

    /// The field for `(storage.foldername(self))[number]`.
    pub(super) fn find_folder(self, number: i64) -> Option<Self> {
        if self.content != FieldContent::FileName || number < 1 {
            return None;
        }
        let path = format!("folders.{}", number - 1);
        Some(Self { path, is_not_null: false, content: FieldContent::PlainText, ..self })
    }
}

/// The field of a column of `storage.objects`.
fn find_file_field(row: usize, column: &str) -> Option<StoredField> {
    let (path, content) = match column {
        "bucket_id" => (column, FieldContent::PlainText),
        "name" => (column, FieldContent::FileName),
        "owner" | "owner_id" => ("owner", FieldContent::PlainText),
        _ => return None,
    };
    let is_not_null = path != "owner";
    Some(StoredField {
        row,
        path: path.to_owned(),
        kind: ColumnKind::Text,
        is_not_null,
        can_be_new: false,
        content,
    })
}

impl FilterTranslator<'_> {
    /// The field of the column `name`, or `None` if a filter cannot use that column.
    pub(super) fn find_field(&self, table_id: usize, name: &str) -> Option<StoredField> {
        let row = self.rows.iter().find(|row| row.id == table_id)?;
        let table = row.table;
        if table.key.schema == "storage" && table.key.name == "objects" {
            return find_file_field(row.number, name);
        }
        let position = table.find_position(name)?;
        let column = &table.columns[position];
        // `Fallback` is for a collection without a SQL definition. Nothing computes its generated
        // columns, so the writer of a document could choose their values.
        let is_untrusted = column.is_generated() && self.usage == FilterUse::Fallback;
        let field = &table.fields[position];
        // Only the interpreter can compare composite values.
        let is_opaque =
            self.facts.has_interpreter() && self.facts.model.is_composite(&column.column_type);
        if is_untrusted || is_opaque {
            return None;
        }
        let element = field.type_name.trim_end_matches("[]");
        let content = match element.split_once('(').map_or(element, |(name, _)| name) {
            // Filters compare bytes, which differ between strings that this collation finds equal.
            _ if !column.collation.is_deterministic() => FieldContent::Other,
            "uuid" => FieldContent::Uuid,
            "text" | "name" | "character varying" => FieldContent::PlainText,
            "numeric" if !table.inexact_columns.contains(name) => FieldContent::Decimal,
            "real" => FieldContent::Real,
            _ if field.labels.is_some() => FieldContent::PlainText,
            _ => FieldContent::Other,
        };
        let is_policy_row = row.number == 0;
        let can_be_new = is_policy_row && self.is_exact() && self.facts.has_interpreter();
        Some(StoredField {
            row: row.number,
            path: field.name.clone(),
            kind: field.kind.clone(),
            is_not_null: column.is_not_null,
            can_be_new,
            content,
        })
    }

    /// Whether `cast` can be ignored, because it does not change the stored value of `field`.
    pub(super) fn keeps_field(&self, field: &StoredField, cast: &TypeCast) -> bool {
        use SqlType::{Array, Citext, Enum, Float4, Float8, Int2, Int4, Int8, Numeric, Text, Uuid};
        if field.is_array() != matches!(cast.target, Array(_)) {
            return false;
        }
        let cast = cast.for_elements();
        match (cast.source.base(), cast.target) {
            // These casts lose nothing. A `citext` or `char` field still does not count as plain
            // text afterwards, so `encode` refuses to compare it.
            (Uuid | Enum(_) | Citext | SqlType::Structured(StructuredType::Char(_)), Text)
            | (Int2 | Int4 | Int8, Int4 | Int8 | Numeric(None))
            | (Float4, Float8) => true,
            // These casts can fail or round, so a filter that must match SQL exactly cannot skip
            // them.
            (Text, Uuid | Enum(_)) | (Numeric(_) | Float4 | Float8, Numeric(None) | Float8) => {
                !self.is_exact()
            }
            _ => false,
        }
    }

    /// Converts `value` to the JSON that `field`, or one of its elements, would store for it.
    pub(super) fn encode(&self, field: &StoredField, value: &FilterValue) -> Option<Value> {
        let kind = match &field.kind {
            ColumnKind::Array(element) => &**element,
            kind => kind,
        };
        let is_text = *kind == ColumnKind::Text && field.is_plain_text();
        let constant = match value {
            FilterValue::Variable(variable) if variable.kind == VariableKind::Timestamp => {
                return (*kind == ColumnKind::DateTime).then(|| json!(variable.name));
            }
            FilterValue::Variable(variable) => return is_text.then(|| json!(variable.name)),
            FilterValue::Constant(constant) => constant,
            _ => return None,
        };
        let text = constant.to_string();
        match (kind, constant) {
            (_, SqlValue::Text(_)) if field.content == FieldContent::Uuid => {
                // The column was cast to text, so only the canonical spelling can be equal to it.
                let canonical = SqlValue::parse(&text, &SqlType::Uuid).ok()?.to_string();
                (canonical == text).then(|| json!(text))
            }
            (_, SqlValue::Text(_) | SqlValue::Uuid(_) | SqlValue::Enum(..)) if is_text => {
                Some(json!(self.escape(&text)))
            }
            (ColumnKind::Integer, _) => text.parse::<i64>().ok().map(Value::from),
            (ColumnKind::IntegerId, _) => {
                // A negative constant returns `None` and is left to the interpreter, so that
                // existing policies keep their translation. A constant above `i64::MAX` becomes
                // `~`, which sorts after every integer ID.
                let id = i64::try_from(text.parse::<u64>().ok()?);
                Some(id.map_or_else(|_| json!("~"), |id| json!(format_integer_id(id))))
            }
            (ColumnKind::Number, _) => self.encode_number(field, constant).map(Value::Number),
            (ColumnKind::Boolean, SqlValue::Bool(value)) => Some(json!(value)),
            (ColumnKind::Date, SqlValue::Date(_)) if text.len() == DATE_BYTES => Some(json!(text)),
            _ => None,
        }
    }

    /// Returns `None` if a filter would round differently than SQL.
    fn encode_number(&self, field: &StoredField, constant: &SqlValue) -> Option<Number> {
        let text = constant.to_string();
        let number = serde_json::from_str::<Number>(&text).ok()?;
        let read = |text: &str| aerodb_engine::json::parse(text.as_bytes(), &EXACT).ok();
        let is_lossless = match (field.content, constant) {
            // The constant must not lose digits in its conversion to a JSON number.
            (FieldContent::Decimal, _) => read(&text)?.equals(&read(&number.to_string())?),
            // SQL widens the column, after which a stored 0.1 is greater than the constant 0.1.
            (FieldContent::Real, SqlValue::Float(wide)) if self.is_exact() => {
                f64::from(*wide as f32) == *wide
            }
            _ => true,
        };
        is_lossless.then_some(number)
    }

    /// Doubles a leading `$`, which in a policy would otherwise start a variable.
    pub(super) fn escape(&self, text: &str) -> String {
        if self.usage != FilterUse::Index && text.starts_with('$') {
            format!("${text}")
        } else {
            text.to_owned()
        }
    }
}
