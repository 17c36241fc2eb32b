//! Fast paths for common `$typed` comparisons of arrays and JSON. They work on the stored JSON,
//! which is several times faster than converting it to a SQL value. Whenever the result is
//! uncertain, they return `None` and the SQL interpreter decides.

use std::cmp::Ordering;
use std::mem::discriminant;

use aerodb_sql::{SqlType, SqlValue, collate_text};

use super::ValueSet;
use super::hint::{ELEMENT_UNITS, encode_element, split_like};
use crate::base::work::Metering;
use crate::document::filter::comparison::{ColumnComparison, JsonStep};
use crate::document::index::SubstringSet;
use crate::document::json::{self, Value};

/// The work units for one linguistic comparison. Longer strings cost a unit for each byte.
const COLLATION_UNITS: usize = 256;

/// A comparison with its literal in the stored form. The `Array` variants apply to an array column,
/// the `Json` variants to a JSON value, and the `Text` variants to the result of `->>`.
#[derive(Debug)]
pub(super) enum TypedShortcut {
    ArrayContains(ValueSet),
    ArrayContained(ValueSet),
    ArrayOverlaps(ValueSet),
    ArrayEquals(Vec<Value>),
    JsonContains(Value),
    JsonCompares(Value, fn(Ordering) -> bool),
    TextIn(ValueSet),
    TextCompares(String, fn(Ordering) -> bool),
    TextLike(SubstringSet),
    /// `is null` or, with false, `is not null`.
    TextIsNull(bool),
}

/// The test of an [`Ordering`] that a comparison operator stands for.
fn find_ordering_test(operator: &str) -> Option<fn(Ordering) -> bool> {
    let accepts: fn(Ordering) -> bool = match operator {
        "=" => Ordering::is_eq,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return None,
    };
    Some(accepts)
}

/// The elements of an array literal that is flat, not empty and without nulls.
fn parse_elements(literal: &str, array_type: &SqlType) -> Option<Vec<Value>> {
    match SqlValue::parse(literal, array_type).ok()? {
        SqlValue::Array(items) if !items.is_empty() => items.iter().map(encode_element).collect(),
        _ => None,
    }
}

impl TypedShortcut {
    pub(super) fn find(column_type: &SqlType, comparison: &ColumnComparison) -> Option<Self> {
        let ColumnComparison { steps, as_text, operator, literal } = comparison;
        if matches!(column_type, SqlType::Array(_)) && steps.is_empty() {
            let elements = parse_elements(literal, column_type)?;
            return match operator.as_str() {
                "@>" => Some(Self::ArrayContains(ValueSet::new(elements))),
                "<@" => Some(Self::ArrayContained(ValueSet::new(elements))),
                "&&" => Some(Self::ArrayOverlaps(ValueSet::new(elements))),
                // Equal arrays also have equal bounds, as in `[0:1]={a,b}`.
                "=" if !literal.trim_start().starts_with('[') => Some(Self::ArrayEquals(elements)),
                _ => None,
            };
        }
        if !matches!(column_type, SqlType::Json | SqlType::Jsonb) {
            return None;
        }
        if !*as_text || steps.is_empty() {
            return match (operator.as_str(), json::parse(literal.as_bytes(), &json::STORED).ok()?) {
                ("@>", operand @ (Value::Object(_) | Value::Array(_))) => {
                    Some(Self::JsonContains(operand))
                }
                (_, value) => Some(Self::JsonCompares(value, find_ordering_test(operator)?)),
            };
        }
        Some(match operator.as_str() {
            "=" => Self::TextIn(ValueSet::new(vec![literal.as_str().into()])),
            "in" => {
                Self::TextIn(ValueSet::new(parse_elements(literal, &SqlType::Text.to_array())?))
            }
            "like" | "ilike" => Self::TextLike(SubstringSet::from_literals(&split_like(literal))?),
            "is" if literal.ends_with("null") => Self::TextIsNull(literal == "null"),
            _ => Self::TextCompares(literal.clone(), find_ordering_test(operator)?),
        })
    }

    /// Whether the comparison of `stored` evaluates to `expected`, which is false for a negated
    /// comparison. Returns `None` if the interpreter must decide.
    pub(super) fn decide(
        &self,
        stored: &Value,
        comparison: &ColumnComparison,
        expected: bool,
        meter: impl Metering,
    ) -> Option<bool> {
        // With SQL null, every comparison except a null test is neither true nor false.
        let decide_for_null = || matches!(self, Self::TextIsNull(result) if *result == expected);
        let mut value = stored;
        for step in &comparison.steps {
            let child = match (step, value) {
                (JsonStep::Key(key), Value::Object(members)) => {
                    meter.allows(members.len() * ELEMENT_UNITS).then(|| value.get(key))?
                }
                (JsonStep::Key(_), Value::Null) => None,
                (JsonStep::Index(at), Value::Array(items)) => items.get(usize::try_from(*at).ok()?),
                _ => return None,
            };
            let Some(child) = child else { return Some(decide_for_null()) };
            value = child;
        }
        let result = match (self, value) {
            // A stored null can be JSON `null` or SQL `NULL`, which only the interpreter can tell.
            (Self::JsonContains(_) | Self::JsonCompares(..), Value::Null) => return None,
            (_, Value::Verbatim(_)) => return None,
            (_, Value::Null) => return Some(decide_for_null()),
            (Self::TextIsNull(result), _) => !*result,
            (Self::JsonContains(inner), _) => contains(value, inner, meter)?,
            (
                Self::TextCompares(other, accepts)
                | Self::JsonCompares(Value::String(other), accepts),
                Value::String(text),
            ) if comparison.operator != "=" => {
                meter.allows(COLLATION_UNITS.max(text.len() + other.len()))
                    && accepts(collate_text(text, other))
            }
            (Self::JsonCompares(other, accepts), _) => accepts(compare_scalars(value, other)?),
            (Self::TextIn(operand), Value::String(_)) => operand.contains(value),
            (Self::TextIn(operand), Value::Int(_) | Value::Bool(_)) => {
                operand.contains(&Value::String(value.to_string()))
            }
            (Self::TextLike(parts), Value::String(text)) if !parts.occurs_in(text, meter) => false,
            (_, Value::Array(items)) => self.compare_array(items, meter)?,
            _ => return None,
        };
        Some(result == expected)
    }

    fn compare_array(&self, items: &[Value], meter: impl Metering) -> Option<bool> {
        let has_same_type = |literal: &[Value]| {
            meter.allows(items.len() * ELEMENT_UNITS)
                && items.iter().all(|item| discriminant(item) == discriminant(&literal[0]))
        };
        Some(match self {
            Self::ArrayContains(operand) if has_same_type(operand.as_slice()) => {
                let has = |it| meter.allows(items.len() * ELEMENT_UNITS) && items.contains(it);
                operand.as_slice().iter().all(has)
            }
            Self::ArrayContained(operand) if has_same_type(operand.as_slice()) => {
                items.iter().all(|item| operand.contains(item))
            }
            Self::ArrayOverlaps(operand) if has_same_type(operand.as_slice()) => {
                items.iter().any(|item| operand.contains(item))
            }
            Self::ArrayEquals(operand) if has_same_type(operand.as_slice()) => {
                items == operand.as_slice()
            }
            _ => return None,
        })
    }
}

fn compare_scalars(a: &Value, b: &Value) -> Option<Ordering> {
    match (a, b) {
        (Value::Null, Value::Null)
        | (Value::Bool(_), Value::Bool(_))
        | (Value::Int(_), Value::Int(_))
        | (Value::String(_), Value::String(_)) => Some(a.compare(b)),
        _ => None,
    }
}

/// Implements `outer @> inner` for `jsonb`, or returns `None` if the result is uncertain. It omits
/// the special case that a top-level array contains a bare scalar.
fn contains(outer: &Value, inner: &Value, meter: impl Metering) -> Option<bool> {
    let is_unmet = |result: &Option<bool>| *result != Some(true);
    match (outer, inner) {
        (Value::Object(present), Value::Object(expected)) => {
            let has = |(key, value): &(String, Value)| {
                let found = meter.allows(present.len() * ELEMENT_UNITS).then(|| outer.get(key))?;
                found.map_or(Some(false), |found| contains(found, value, meter))
            };
            expected.iter().map(has).find(is_unmet).unwrap_or(Some(true))
        }
        (Value::Array(present), Value::Array(expected)) => {
            let has = |value: &Value| {
                meter.allows(present.len() * ELEMENT_UNITS).then_some(())?;
                let mut results = present.iter().map(|item| contains(item, value, meter));
                results.find(|result| *result != Some(false)).unwrap_or(Some(false))
            };
            expected.iter().map(has).find(is_unmet).unwrap_or(Some(true))
        }
        _ if outer.kind() != inner.kind() => Some(false),
        (Value::String(a), Value::String(b)) => meter.allows(b.len() / 8).then(|| a == b),
        _ => compare_scalars(outer, inner).map(Ordering::is_eq),
    }
}
