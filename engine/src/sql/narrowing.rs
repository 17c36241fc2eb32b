//! Translates the conditions of a scan into a filter. The filter may match more documents than the
//! conditions accept, but never fewer: the interpreter checks every row again.

use aerodb_proto::Collection;
use aerodb_sql::{
    JsonValue, ScanCondition, ScanOperator, SqlType, SqlValue, StructuredType, TableField,
};

use super::tables::{ID_FIELD, MappedTable};
use super::values::{StoredForm, write_value};
use crate::date_time::InCollection;
use crate::filter::{FieldTest, Filter, FilterCondition, ValueSet};
use crate::ids::format_integer_id;
use crate::json::{FieldPath, Value};

/// Below this magnitude, stored integers and floats compare like the decimals they are read as.
const EXACT_FLOAT_MAX: f64 = 9_007_199_254_740_992.0;

/// A column or undeclared field, with what determines how its stored values compare.
pub(super) struct StoredField<'t> {
    pub(super) name: &'t str,
    column_type: &'t SqlType,
    form: StoredForm,
    /// Filters and indexes compare its strings as timestamps.
    is_date_time: bool,
}

impl<'t> StoredField<'t> {
    pub(super) fn new(
        table: &'t MappedTable,
        collection: &Collection,
        field: &'t TableField,
    ) -> Self {
        let name = table.field_name(field);
        let (column_type, form) = match field {
            TableField::Column(at) => {
                (&table.table.definition.columns[*at].column_type, table.layout.columns[*at].form)
            }
            // Rows do not show the ID or system fields under such a name.
            TableField::Undeclared(_) if table.find_column(name).as_ref() != Some(field) => {
                (&SqlType::Dynamic, StoredForm::Computed)
            }
            TableField::Undeclared(_) => (&SqlType::Dynamic, StoredForm::Plain),
        };
        let is_date_time = collection.date_time_fields().iter().any(|path| path == name);
        Self { name, column_type, form, is_date_time }
    }

    /// Whether stored values sort as SQL sorts the column.
    pub(super) fn preserves_order(&self) -> bool {
        use SqlType::*;
        match (self.form, &self.column_type.base()) {
            (StoredForm::Computed, _) => false,
            (StoredForm::Plain, TimestampTz) => self.is_date_time,
            _ if self.is_date_time => false,
            (StoredForm::IntegerId, column_type) => matches!(column_type, Int2 | Int4 | Int8),
            // Text sorts linguistically, and indexes sort it by code point.
            (_, Uuid | Date | Time | Timestamp) => true,
            // Other dynamic fields can hold any type, which `jsonb` orders differently.
            (StoredForm::TextId, Dynamic) => self.name == ID_FIELD,
            (StoredForm::Plain, Bool | Int2 | Int4 | Int8 | Numeric(_) | Float8) => true,
            _ => false,
        }
    }

    /// Whether it stores text that filters and indexes compare by its bytes.
    pub(super) fn is_plain_text(&self) -> bool {
        matches!(self.column_type, SqlType::Text | SqlType::Varchar(_))
            && self.form != StoredForm::Computed
            && !self.is_date_time
    }

    /// The stored form of `value`, if every stored value that SQL finds equal to it has that form.
    fn encode(&self, value: &SqlValue) -> Option<Value> {
        let float = |float: f64| (float.abs() < EXACT_FLOAT_MAX).then_some(Value::Float(float));
        let integer_id = |number: i64| Value::from(format_integer_id(number));
        match (self.form, value) {
            (StoredForm::Computed, _) => None,
            (_, SqlValue::Bytes(bytes)) if *self.column_type != SqlType::Bytea => {
                str::from_utf8(bytes).ok().filter(|_| self.is_plain_text()).map(Value::from)
            }
            (StoredForm::IntegerId, SqlValue::Int(number)) => Some(integer_id(*number)),
            (StoredForm::IntegerId, SqlValue::Json(JsonValue::Number(number))) => {
                number.to_integer().map(integer_id)
            }
            (StoredForm::IntegerId, _) => None,
            (_, SqlValue::Json(JsonValue::String(text))) => Some(Value::from(&**text)),
            (StoredForm::Plain, SqlValue::Json(JsonValue::Bool(value))) => {
                Some(Value::Bool(*value))
            }
            (
                StoredForm::Plain,
                SqlValue::Numeric(number) | SqlValue::Json(JsonValue::Number(number)),
            ) => Value::from_decimal(number).filter(|_| {
                // A large float of a schemaless field does not compare like its shortest digits.
                matches!(self.column_type, SqlType::Numeric(_))
                    || number.to_float().abs() < EXACT_FLOAT_MAX
            }),
            (StoredForm::Plain, SqlValue::Float(number)) => float(*number),
            (StoredForm::Plain, SqlValue::TimestampTz(_)) => None,
            // Equal values of these types have one text form in a column.
            (_, SqlValue::Structured(_)) => match self.column_type {
                SqlType::Structured(
                    StructuredType::Char(Some(_)) | StructuredType::Inet | StructuredType::Cidr,
                ) => {
                    let stored = SqlValue::parse(&value.to_string(), self.column_type).ok()?;
                    Some(Value::String(stored.to_string()))
                }
                _ => None,
            },
            (
                _,
                SqlValue::Bool(_)
                | SqlValue::Int(_)
                | SqlValue::Text(_)
                | SqlValue::Bytes(_)
                | SqlValue::Uuid(_)
                | SqlValue::Date(_)
                | SqlValue::Time(_)
                | SqlValue::Timestamp(_)
                | SqlValue::TimestampTz(_)
                | SqlValue::Enum(..),
            ) => write_value(value, self.column_type, self.form).ok(),
            _ => None,
        }
    }

    /// A stored value that is not beyond `value` in the direction of `side`, which is -1 or 1.
    fn encode_bound(&self, value: &SqlValue, side: i64) -> Option<Value> {
        let compares_bytes = matches!(value, SqlValue::Bytes(_)) && self.is_plain_text();
        if !self.preserves_order() && !compares_bytes {
            return None;
        }
        let SqlValue::TimestampTz(micros) = value else { return self.encode(value) };
        // A stored string can have nanoseconds, which SQL rounds.
        let bound = write_value(&SqlValue::TimestampTz(micros + side), self.column_type, self.form);
        bound.ok().filter(|bound| bound.as_str().and_then(crate::time::ParsedTime::parse).is_some())
    }

    /// Bounds are inclusive, because encoding can round.
    fn build_tests(&self, operator: ScanOperator, value: &SqlValue) -> Option<Vec<FieldTest>> {
        let lower = || self.encode_bound(value, -1).map(FieldTest::Gte);
        let upper = || self.encode_bound(value, 1).map(FieldTest::Lte);
        Some(match (operator, value) {
            (ScanOperator::Equal, _) => match self.encode(value) {
                Some(stored) => vec![FieldTest::Eq(stored)],
                None => vec![lower()?, upper()?],
            },
            (ScanOperator::In, SqlValue::Array(items)) => {
                let items = items.iter().filter(|item| !item.is_null());
                let stored = items.map(|item| self.encode(item)).collect::<Option<_>>()?;
                vec![FieldTest::In(ValueSet::new(stored))]
            }
            (ScanOperator::In, _) => return None,
            // In `jsonb`, values of other types are less or greater than every string.
            (_, SqlValue::Json(json)) if !matches!(json, JsonValue::String(_)) => return None,
            (ScanOperator::Greater | ScanOperator::GreaterOrEqual, _) => vec![lower()?],
            (ScanOperator::Less | ScanOperator::LessOrEqual, _) => vec![upper()?],
        })
    }
}

/// A filter that matches at least the documents whose rows meet `conditions`.
pub(crate) fn narrow_conditions(
    table: &MappedTable,
    collection: &Collection,
    conditions: &[ScanCondition<'_>],
) -> Filter {
    let translate = |condition: &ScanCondition<'_>| {
        let field = StoredField::new(table, collection, condition.field);
        let tests = field.build_tests(condition.operator, &condition.value)?;
        let path = FieldPath::parse(field.name).ok().filter(|path| path.segments().len() == 1)?;
        Some(FilterCondition::Field { path, tests })
    };
    let filter = Filter { conditions: conditions.iter().filter_map(translate).collect() };
    filter.comparing_date_times(collection.date_time_fields())
}
