//! Converts the operands of a client's filter to the column types of a SQL table.
//!
//! A filter compares stored JSON, which is not always what the client sees in SQL: the integer key
//! `1` is stored as `"0000000000000001"`. Each operand is therefore read as a literal of its
//! column's type, and replaced by its stored form. If equal values have several stored forms, or
//! these sort differently, the test becomes a `$typed` one.
//!
//! An operand that is no value of the type stays as it is, so it equals nothing. Policies are not
//! converted: SQL generates them in the stored form.

use aerodb_proto::Collection;
use aerodb_sql::{SessionZone, SqlType, SqlValue};

use super::tables::{ID_FIELD, MappedTable};
use super::typed_column::TypedColumn;
use crate::catalog::Catalog;
use crate::document::filter::comparison::ColumnComparison;
use crate::document::filter::{FieldTest, Filter, FilterCondition, ValueSet};
use crate::document::ids::{format_integer_id, parse_integer_id};
use crate::document::json::{FieldPath, JsonType, Value};
use crate::document::sql_values::StoredForm;

impl Catalog {
    /// `filter` with the column types of `collection`, or `None` if they do not change it.
    pub fn convert_operands(&self, collection: &Collection, filter: &Filter) -> Option<Filter> {
        if !collection.is_sql_table() {
            return None;
        }
        let schema = self.sql();
        let table = schema.table(collection.id)?;
        FilterConverter { table, collection, zone: schema.catalog().default_zone() }.convert(filter)
    }
}

struct FilterConverter<'a> {
    table: &'a MappedTable,
    collection: &'a Collection,
    /// The zone of times without an offset.
    zone: &'a SessionZone,
}

impl FilterConverter<'_> {
    fn convert(&self, filter: &Filter) -> Option<Filter> {
        let mut typed = Vec::new();
        let mut conditions = replace_some(&filter.conditions, |condition| match condition {
            FilterCondition::And(all) => self.convert_each(all).map(FilterCondition::And),
            FilterCondition::Or(all) => self.convert_each(all).map(FilterCondition::Or),
            FilterCondition::Nor(all) => self.convert_each(all).map(FilterCondition::Nor),
            FilterCondition::Not(negated) => self.convert(negated).map(FilterCondition::Not),
            FilterCondition::Field { path, tests } => {
                let converted = self.find_column(path)?.convert_tests(tests)?;
                typed.extend(converted.typed);
                Some(FilterCondition::Field { path: path.clone(), tests: converted.tests })
            }
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => None,
        })?;
        conditions
            .retain(|it| !matches!(it, FilterCondition::Field { tests, .. } if tests.is_empty()));
        // The filter is sent to the leader as a JSON object, which can have `$and` only once.
        let existing = conditions.iter_mut().find_map(|condition| match condition {
            FilterCondition::And(all) => Some(all),
            _ => None,
        });
        match existing {
            Some(all) => all.extend(typed),
            None if typed.is_empty() => {}
            None => conditions.push(FilterCondition::And(typed)),
        }
        Some(Filter { conditions })
    }

    fn convert_each(&self, filters: &[Filter]) -> Option<Vec<Filter>> {
        replace_some(filters, |filter| self.convert(filter))
    }

    /// The column at `path`, unless it holds arrays or JSON, which filters look into.
    fn find_column<'c>(&'c self, path: &'c FieldPath) -> Option<ComparedColumn<'c>> {
        use SqlType::{Array, Json, Jsonb, Row, Vector};
        let [field] = path.segments() else { return None };
        let at = self.table.columns.iter().position(|it| it.field == field.name())?;
        let column = self.table.describe_column(self.collection, at);
        if matches!(column.column_type, Array(_) | Json | Jsonb | Row(_) | Vector(_)) {
            return None;
        }
        Some(ComparedColumn { column, path, zone: self.zone })
    }
}

/// A copy of `items` with the replacements that `replace` returns, or `None` if it returns none.
fn replace_some<T: Clone>(items: &[T], mut replace: impl FnMut(&T) -> Option<T>) -> Option<Vec<T>> {
    let mut copy: Option<Vec<T>> = None;
    for (position, item) in items.iter().enumerate() {
        if let Some(replacement) = replace(item) {
            copy.get_or_insert_with(|| items.to_vec())[position] = replacement;
        }
    }
    copy
}

fn wrap(condition: FilterCondition) -> Filter {
    Filter { conditions: vec![condition] }
}

/// The tests of one field, all of which must pass.
struct ConvertedTests {
    tests: Vec<FieldTest>,
    /// Those that need `$typed`, which cannot share a field with other operators.
    typed: Vec<Filter>,
}

enum ConvertedTest {
    Ordinary(FieldTest),
    Typed(Filter),
}

impl ConvertedTest {
    /// The negation of an equality or a list. Unlike in SQL, it is true for null.
    fn negate(self) -> Self {
        match self {
            Self::Ordinary(FieldTest::Eq(value)) => Self::Ordinary(FieldTest::Ne(value)),
            Self::Ordinary(FieldTest::In(values)) => Self::Ordinary(FieldTest::Nin(values)),
            Self::Ordinary(other) => Self::Ordinary(FieldTest::Not(vec![other])),
            Self::Typed(filter) => Self::Typed(wrap(FilterCondition::Not(filter))),
        }
    }
}

struct ComparedColumn<'a> {
    column: TypedColumn<'a>,
    path: &'a FieldPath,
    zone: &'a SessionZone,
}

/// The methods that convert return `None` if nothing changes.
impl ComparedColumn<'_> {
    fn convert_tests(&self, tests: &[FieldTest]) -> Option<ConvertedTests> {
        let mut changed: Option<ConvertedTests> = None;
        for (position, test) in tests.iter().enumerate() {
            let Some(converted) = self.convert_test(test) else {
                if let Some(changed) = &mut changed {
                    changed.tests.push(test.clone());
                }
                continue;
            };
            let changed = changed.get_or_insert_with(|| ConvertedTests {
                tests: tests[..position].to_vec(),
                typed: Vec::new(),
            });
            match converted {
                ConvertedTest::Ordinary(test) => changed.tests.push(test),
                ConvertedTest::Typed(filter) => changed.typed.push(filter),
            }
        }
        changed
    }

    fn convert_test(&self, test: &FieldTest) -> Option<ConvertedTest> {
        match test {
            FieldTest::Eq(value) => self.convert_equality(value),
            FieldTest::Ne(value) => self.convert_equality(value).map(ConvertedTest::negate),
            FieldTest::In(values) => self.convert_list(values),
            FieldTest::Nin(values) => self.convert_list(values).map(ConvertedTest::negate),
            FieldTest::Gt(bound) => self.convert_range(">", bound, FieldTest::Gt),
            FieldTest::Gte(bound) => self.convert_range(">=", bound, FieldTest::Gte),
            FieldTest::Lt(bound) => self.convert_range("<", bound, FieldTest::Lt),
            FieldTest::Lte(bound) => self.convert_range("<=", bound, FieldTest::Lte),
            FieldTest::All(values) => {
                let encode = |value: &Value| self.column.encode(&self.read_operand(value)?);
                let stored = replace_some(values.as_slice(), encode)?;
                Some(ConvertedTest::Ordinary(FieldTest::All(ValueSet::new(stored))))
            }
            FieldTest::Not(negated) => {
                let ConvertedTests { tests, mut typed } = self.convert_tests(negated)?;
                if typed.is_empty() {
                    return Some(ConvertedTest::Ordinary(FieldTest::Not(tests)));
                }
                if !tests.is_empty() {
                    typed.push(self.test_field(tests));
                }
                Some(ConvertedTest::Typed(wrap(FilterCondition::And(typed))).negate())
            }
            _ => None,
        }
    }

    fn convert_equality(&self, operand: &Value) -> Option<ConvertedTest> {
        let value = self.read_operand(operand)?;
        match self.column.encode(&value) {
            Some(stored) if stored == *operand => None,
            Some(stored) => Some(ConvertedTest::Ordinary(FieldTest::Eq(stored))),
            None => self.build_typed("=", &value).map(ConvertedTest::Typed),
        }
    }

    fn convert_list(&self, operands: &ValueSet) -> Option<ConvertedTest> {
        if operands.as_slice().iter().all(|operand| self.is_stored_form(operand)) {
            return None;
        }
        let mut stored = Vec::new();
        let mut typed = Vec::new();
        for operand in operands.as_slice() {
            match self.read_operand(operand) {
                Some(value) => match self.column.encode(&value) {
                    Some(encoded) => stored.push(encoded),
                    None => typed.push(value),
                },
                None => stored.push(operand.clone()),
            }
        }
        let stored = ValueSet::new(stored);
        if typed.is_empty() {
            return (stored != *operands).then_some(ConvertedTest::Ordinary(FieldTest::In(stored)));
        }
        let typed = self.build_typed("in", &SqlValue::array(typed))?;
        if stored.as_slice().is_empty() {
            return Some(ConvertedTest::Typed(typed));
        }
        let ordinary = self.test_field(vec![FieldTest::In(stored)]);
        Some(ConvertedTest::Typed(wrap(FilterCondition::Or(vec![ordinary, typed]))))
    }

    fn convert_range(
        &self,
        operator: &str,
        bound: &Value,
        build: fn(Value) -> FieldTest,
    ) -> Option<ConvertedTest> {
        if self.column.form == StoredForm::IntegerId
            && matches!(bound, Value::Float(_) | Value::Decimal(_) | Value::UInt(_))
        {
            // `> 2.5` is `> 2`, and `>= 2.5` is `>= 3`. The cast saturates.
            let number = bound.to_decimal()?.to_float();
            let whole = if matches!(operator, ">" | "<=") { number.floor() } else { number.ceil() };
            return Some(ConvertedTest::Ordinary(build(format_integer_id(whole as i64).into())));
        }
        let is_ordered = self.column.is_ordered();
        // IDs sort by code point, and a client that pages through them relies on the same order.
        if !is_ordered && self.column.field == ID_FIELD && bound.as_str().is_some() {
            return None;
        }
        let value = self.read_operand(bound)?;
        match self.column.encode(&value) {
            Some(stored) if is_ordered && stored == *bound => None,
            Some(stored) if is_ordered => Some(ConvertedTest::Ordinary(build(stored))),
            _ => self.build_typed(operator, &value).map(ConvertedTest::Typed),
        }
    }

    /// Whether `operand` certainly needs no conversion. Most operands are recognized here.
    fn is_stored_form(&self, operand: &Value) -> bool {
        use SqlType::{Bool, Enum, Float4, Float8, Int2, Int4, Int8, Numeric, Text, Varchar};
        match (operand.kind(), self.column.column_type, self.column.form) {
            (JsonType::String, _, StoredForm::IntegerId) => {
                operand.as_str().and_then(parse_integer_id).is_some()
            }
            (JsonType::String, column_type, _) => {
                matches!(column_type, Text | Varchar(_) | Enum(_))
            }
            (JsonType::Number, column_type, StoredForm::Plain) => {
                matches!(column_type, Int2 | Int4 | Int8 | Numeric(_) | Float4 | Float8)
            }
            (JsonType::Number, ..) => false,
            (_, column_type, form) => {
                !matches!(operand, Value::Bool(_))
                    || (matches!(column_type, Bool) && form == StoredForm::Plain)
            }
        }
    }

    /// Reads an operand that may need a conversion as a value of the column's type.
    fn read_operand(&self, operand: &Value) -> Option<SqlValue> {
        if self.is_stored_form(operand) {
            return None;
        }
        let column_type = self.column.column_type.base();
        let literal = match operand {
            Value::String(text) => text.clone(),
            Value::Float(number) if self.column.form == StoredForm::IntegerId => number.to_string(),
            other => other.to_string(),
        };
        // A bound can lie outside the range of a smaller integer type.
        if matches!(column_type, SqlType::Int2 | SqlType::Int4) {
            return SqlValue::parse(&literal, &SqlType::Int8).ok();
        }
        SqlValue::parse(&self.zone.resolve_literal(&literal, &column_type).ok()?, &column_type).ok()
    }

    fn build_typed(&self, operator: &str, value: &SqlValue) -> Option<Filter> {
        let comparison = ColumnComparison {
            operator: operator.to_owned(),
            literal: value.to_string(),
            ..ColumnComparison::default()
        };
        Filter::parse(&self.column.build_filter(comparison, false).ok()?).ok()
    }

    fn test_field(&self, tests: Vec<FieldTest>) -> Filter {
        wrap(FilterCondition::Field { path: self.path.clone(), tests })
    }
}
