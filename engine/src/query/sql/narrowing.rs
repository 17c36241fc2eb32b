//! Predicate pushdown: translates the conditions of a SQL scan into a document filter, which
//! indexes can serve. The filter may match more documents than the conditions accept, but never
//! fewer: the interpreter checks every row again. A condition without a translation is left out.
//!
//! A translation *encodes* the SQL operand as the JSON value that a document would store. That is
//! safe only if stored values compare as SQL values do, which depends on the column's type.

use aerodb_proto::Collection;
use aerodb_sql::{
    JsonValue, ScanCondition, ScanOperator, ScanTest, SqlType, SqlValue, StructuredType, TableField,
};

use crate::catalog::sql::tables::{ID_FIELD, MappedTable};
use crate::document::date_time::InCollection;
use crate::document::filter::{FieldTest, Filter, FilterCondition, KeyHint, ValueSet, split_like};
use crate::document::ids::{format_integer_id, span_decimal_id};
use crate::document::json::{FieldPath, Value};
use crate::document::order::{StringOrder, list_sql_columns};
use crate::document::sql_values::{StoredForm, write_value};

/// 2^53. Below this magnitude, comparing stored numbers gives the same result as comparing the
/// decimals that SQL converts them to.
const EXACT_FLOAT_MAX: f64 = 9_007_199_254_740_992.0;

/// Describes how a column's values are stored and compared. It can also describe an *undeclared*
/// field, which documents have without a column definition; its SQL type is `Dynamic`.
pub(super) struct StoredField<'t> {
    pub(super) name: &'t str,
    column_type: &'t SqlType,
    /// Whether the value is an ordinary field, is encoded in the document ID, or is not stored.
    form: StoredForm,
    /// Filters and indexes compare its strings as timestamps.
    is_date_time: bool,
    /// Whether the column stores decimals without rounding.
    is_exact: bool,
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
                (&table.table.definition.columns[*at].column_type, table.columns[*at].form)
            }
            // The name belongs to the ID or a system field, which rows do not expose as undeclared
            // fields. Marking it as computed prevents pushdown.
            TableField::Undeclared(_) if table.find_column(name).as_ref() != Some(field) => {
                (&SqlType::Dynamic, StoredForm::Computed)
            }
            TableField::Undeclared(_) => (&SqlType::Dynamic, StoredForm::Plain),
        };
        let is_date_time = collection.date_time_fields().iter().any(|path| path == name);
        let is_exact = matches!(field, TableField::Column(at) if table.columns[*at].is_exact);
        Self { name, column_type, form, is_date_time, is_exact }
    }

    /// Whether stored values sort as SQL sorts the column.
    pub(super) fn preserves_order(&self) -> bool {
        use SqlType::*;
        match (self.form, &self.column_type.base()) {
            (StoredForm::Computed, _) => false,
            (StoredForm::Plain, TimestampTz) => self.is_date_time,
            _ if self.is_date_time => false,
            (StoredForm::IntegerId, column_type) => matches!(column_type, Int2 | Int4 | Int8),
            // Text is not listed: SQL sorts it by collation, and the store by code point.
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

    /// Encodes `value` for an equality test that finds every match, and possibly more. Returns
    /// `None` if equal values can be stored in different ways.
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
                // SQL reads a float as its shortest round-trip decimal. From 2^53 on, that can
                // differ from the exact value that filters compare.
                (self.is_exact && matches!(self.column_type, SqlType::Numeric(_)))
                    || number.to_float().abs() < EXACT_FLOAT_MAX
            }),
            (StoredForm::Plain, SqlValue::Float(number)) => float(*number),
            (StoredForm::Plain, SqlValue::TimestampTz(_)) => None,
            // Equal values of these types have one text form in a column.
            (_, SqlValue::Structured(_)) => match self.column_type {
                SqlType::Structured(
                    StructuredType::Char(Some(_))
                    | StructuredType::Inet
                    | StructuredType::Cidr
                    | StructuredType::LabelPath,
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

    /// The ID of the only document in which this field can equal `value`, if it is the ID field.
    pub(super) fn encode_id(&self, value: &SqlValue) -> Option<String> {
        let has_one_form =
            matches!(value, SqlValue::Int(_) | SqlValue::Text(_) | SqlValue::Uuid(_));
        if self.name != ID_FIELD || self.is_date_time || !has_one_form {
            return None;
        }
        match self.encode(value)? {
            Value::String(id) if !id.contains('\0') => Some(id),
            _ => None,
        }
    }

    /// Encodes `value` as an inclusive lower bound (`side` is -1) or upper bound (`side` is 1).
    /// `None` if stored values do not sort as SQL values do.
    fn encode_bound(&self, value: &SqlValue, side: i64) -> Option<Value> {
        let compares_bytes = matches!(value, SqlValue::Bytes(_)) && self.is_plain_text();
        if !self.preserves_order() && !compares_bytes {
            return None;
        }
        let SqlValue::TimestampTz(micros) = value else { return self.encode(value) };
        if value.has_infinity() {
            return Some(Value::String(value.to_string()));
        }
        // Widen the bound by a microsecond: a stored string can have nanoseconds, which SQL rounds.
        let bound = write_value(&SqlValue::TimestampTz(micros + side), self.column_type, self.form);
        bound
            .ok()
            .filter(|bound| bound.as_str().and_then(crate::base::time::ParsedTime::parse).is_some())
    }

    /// Like [`Self::encode`], but only if the equality test also has no false positives. Negations
    /// and exclusive bounds need this, or they could lose rows.
    fn encode_exact(&self, value: &SqlValue) -> Option<Value> {
        use SqlValue::*;
        let is_exact = matches!(value, Bool(_) | Int(_) | Text(_) | Uuid(_) | Date(_) | Enum(..));
        self.encode(value).filter(|_| is_exact && self.is_scalar() && !self.is_date_time)
    }

    /// Whether the column can never hold an array. A document filter also tests an array's
    /// elements, so a negated test could wrongly reject the row.
    fn is_scalar(&self) -> bool {
        use SqlType::*;
        !matches!(self.column_type, Dynamic | Json | Jsonb | Array(_) | Vector(_) | Row(_) | Record)
    }

    /// The filter tests that `field operator value` implies, or `None` if it has no translation.
    fn build_tests(&self, operator: ScanOperator, value: &SqlValue) -> Option<Vec<FieldTest>> {
        use ScanOperator::*;
        let lower = || self.encode_bound(value, -1).map(FieldTest::Gte);
        let upper = || self.encode_bound(value, 1).map(FieldTest::Lte);
        // Use an exclusive bound only if the value is encoded exactly. Otherwise the bound must be
        // inclusive, because encoding can round.
        let strict = || self.encode_exact(value).filter(|_| self.preserves_order());
        let test = match (operator, value) {
            (IsNull, _) => FieldTest::Eq(Value::Null),
            (IsNotNull, _) if self.is_scalar() => FieldTest::Ne(Value::Null),
            (Equal, SqlValue::Numeric(number))
                if self.form == StoredForm::TextId
                    && matches!(self.column_type, SqlType::Numeric(_)) =>
            {
                let ids = span_decimal_id(&number.to_string());
                return Some(vec![FieldTest::Gte(ids.start.into()), FieldTest::Lt(ids.end.into())]);
            }
            (Equal, _)
                if self.form == StoredForm::Plain && value.is_non_finite() && self.is_scalar() =>
            {
                FieldTest::Eq(Value::String(value.to_string()))
            }
            (Equal, _) => match self.encode(value) {
                Some(stored) => FieldTest::Eq(stored),
                None => return Some(vec![lower()?, upper()?]),
            },
            (NotEqual, _) => {
                FieldTest::Nin(ValueSet::new(vec![self.encode_exact(value)?, Value::Null]))
            }
            (In, SqlValue::Array(items)) => {
                let items = items.iter().filter(|item| !item.is_null());
                let stored = items.map(|item| self.encode(item)).collect::<Option<_>>()?;
                FieldTest::In(ValueSet::new(stored))
            }
            (Like, SqlValue::Text(pattern)) if self.is_plain_text() => {
                let prefix = split_like(pattern).into_iter().next();
                FieldTest::StartsWith(prefix.filter(|prefix| !prefix.is_empty())?)
            }
            (IsNotNull | In | Contains | Overlaps | Like | ILike, _) => return None,
            // Enums are stored as labels, so a range becomes the list of the labels in it.
            (_, SqlValue::Enum(enum_type, at)) => {
                let split = *at + usize::from(matches!(operator, Greater | LessOrEqual));
                let (below, above) = enum_type.labels.split_at_checked(split)?;
                let labels = if matches!(operator, Less | LessOrEqual) { below } else { above };
                FieldTest::In(ValueSet::new(labels.iter().cloned().map(Value::String).collect()))
            }
            // In `jsonb`, values of other types are less or greater than every string.
            (_, SqlValue::Json(json)) if !matches!(json, JsonValue::String(_)) => return None,
            (Greater, _) => strict().map(FieldTest::Gt).or_else(lower)?,
            (GreaterOrEqual, _) => lower()?,
            (Less, _) => strict().map(FieldTest::Lt).or_else(upper)?,
            (LessOrEqual, _) => upper()?,
        };
        Some(vec![test])
    }

    /// Translates a range comparison on text into an inclusive bound. The caller must mark the path
    /// to be compared by collation.
    fn build_text_bound(&self, operator: ScanOperator, value: &SqlValue) -> Option<FieldTest> {
        let SqlValue::Text(text) = value else { return None };
        let bound = || Value::from(&**text);
        match operator {
            _ if !self.is_plain_text() || self.name == ID_FIELD => None,
            ScanOperator::Greater | ScanOperator::GreaterOrEqual => Some(FieldTest::Gte(bound())),
            ScanOperator::Less | ScanOperator::LessOrEqual => Some(FieldTest::Lte(bound())),
            _ => None,
        }
    }

    /// Translates a test of this field. Its `functions`, such as `lower`, are applied to the field
    /// before the comparison.
    fn narrow_test(&self, test: &ScanTest<'_>) -> Option<FilterCondition> {
        let ScanTest { functions, operator, value, .. } = test;
        let mut path = FieldPath::parse(self.name).ok()?;
        if self.form == StoredForm::Computed || path.segments().len() > 1 {
            return None;
        }
        let mut tests = Vec::new();
        if functions.is_empty() {
            tests = self.build_tests(*operator, value).unwrap_or_default();
            if let Some(bound) = self.build_text_bound(*operator, value) {
                path.set_string_order(StringOrder::Linguistic);
                tests.push(bound);
            }
        }
        // Hints reject no documents. They only tell the planner which index keys can match.
        if self.form != StoredForm::IntegerId {
            let hints = KeyHint::derive(self.column_type, functions, *operator, value);
            tests.extend(hints.into_iter().map(FieldTest::Hint));
        }
        (!tests.is_empty()).then_some(FilterCondition::Field { path, tests })
    }
}

/// Whether an index on a column of this type can serve any condition besides `IS NULL`.
pub fn is_indexable(column_type: &SqlType) -> bool {
    use SqlType::*;
    match column_type.base() {
        Array(element) => {
            matches!(*element, Bool | Int2 | Int4 | Int8 | Text | Uuid | Date | Enum(_))
        }
        Structured(kind) => {
            use StructuredType::*;
            matches!(kind, Char(_) | Inet | Cidr | MacAddress | MacAddress8 | LabelPath)
        }
        other => !matches!(other, Interval | Json | Jsonb | Vector(_) | Row(_) | Record),
    }
}

/// Translates a conjunction, and omits the conditions that have no translation.
fn narrow_all(
    table: &MappedTable,
    collection: &Collection,
    conditions: &[ScanCondition<'_>],
) -> Filter {
    let translate = |condition: &ScanCondition<'_>| match condition {
        ScanCondition::Test(test) => {
            StoredField::new(table, collection, test.field).narrow_test(test)
        }
        ScanCondition::AnyOf(branches) => {
            let filters: Vec<_> =
                branches.iter().map(|it| narrow_all(table, collection, it)).collect();
            // A branch without a translation matches everything, and so does the whole `OR`.
            let narrows = filters.iter().all(|filter| !filter.conditions.is_empty());
            narrows.then_some(FilterCondition::Or(filters))
        }
    };
    Filter { conditions: conditions.iter().filter_map(translate).collect() }
}

/// A filter that matches at least the documents whose rows meet `conditions`.
pub(crate) fn narrow_conditions(
    table: &MappedTable,
    collection: &Collection,
    conditions: &[ScanCondition<'_>],
) -> Filter {
    narrow_all(table, collection, conditions)
        .comparing_date_times(collection.date_time_fields())
        .with_number_order(list_sql_columns(collection))
}
