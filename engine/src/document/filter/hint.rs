//! Index hints: necessary conditions that are derived from a SQL comparison and that an index can
//! look up. For example, `name like '%ann%'` implies that the stored string contains `ann`.
//!
//! SQL scans and `$typed` tests use hints only to skip documents, and still evaluate the comparison
//! itself.

use aerodb_search::unicode17;
use aerodb_sql::{ScanFunction, ScanOperator, SqlType, SqlValue};

use super::ValueSet;
use crate::base::work::Metering;
use crate::document::index::{KeyFunction, SubstringSet, TextTransform};
use crate::document::json::Value;

/// The work units for comparing one element of an array.
pub(super) const ELEMENT_UNITS: usize = 8;

/// A necessary condition on a top-level field. Users cannot write hints. A hint also accepts some
/// values that fail its comparison, so it must never be negated.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyHint(pub(crate) HintKind);

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum HintKind {
    /// After `transform` (such as `lower`), the string equals one of `results` or, with
    /// `is_prefix`, starts with one.
    Transformed { transform: TextTransform, results: Vec<String>, is_prefix: bool },
    /// The array contains one of these elements. Multidimensional arrays always pass, because their
    /// inner elements are not indexed.
    Elements(ValueSet),
    /// The string contains all of these.
    Substrings(SubstringSet),
}

/// The stored form of an array element, or `None` for types whose equal values can be stored
/// differently, such as `1.0` and `1.00`.
pub(super) fn encode_element(element: &SqlValue) -> Option<Value> {
    match element {
        SqlValue::Bool(value) => Some(Value::Bool(*value)),
        SqlValue::Int(number) => Some(Value::Int(*number)),
        SqlValue::Text(_) | SqlValue::Uuid(_) | SqlValue::Enum(..) | SqlValue::Date(_) => {
            Some(Value::String(element.to_string()))
        }
        _ => None,
    }
}

/// The literal parts of a `LIKE` pattern. The first is its prefix, and can be empty.
pub(crate) fn split_like(pattern: &str) -> Vec<String> {
    let (mut parts, mut part, mut characters) = (Vec::new(), String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        match character {
            '%' | '_' if part.is_empty() && !parts.is_empty() => {}
            '%' | '_' => parts.push(std::mem::take(&mut part)),
            '\\' => part.extend(characters.next()),
            _ => part.push(character),
        }
    }
    parts.push(part);
    parts
}

fn find_transform(functions: &[ScanFunction]) -> Option<TextTransform> {
    TextTransform::compose(functions.iter().map(|function| match function {
        ScanFunction::Lower => KeyFunction::Lower,
        ScanFunction::Upper => KeyFunction::Upper,
        ScanFunction::Trim => KeyFunction::Trim,
    }))
}

/// Builds the hint for `functions(column) IN (values)`. Without functions, only a `citext` column
/// gets a hint, because it compares in lowercase.
fn describe_equality(functions: &[ScanFunction], values: &[SqlValue]) -> Option<HintKind> {
    let is_citext = functions.is_empty();
    let read = |value: &SqlValue| match value {
        SqlValue::Text(text) if !is_citext => Some(text.to_string()),
        SqlValue::Citext(text) if is_citext => {
            Some(text.chars().flat_map(unicode17::lowercase).collect())
        }
        _ => None,
    };
    let results = values.iter().filter(|it| !it.is_null()).map(read).collect::<Option<_>>()?;
    let transform = find_transform(if is_citext { &[ScanFunction::Lower] } else { functions })?;
    Some(HintKind::Transformed { transform, results, is_prefix: false })
}

fn describe_elements(elements: &[SqlValue]) -> Option<HintKind> {
    let stored = elements.iter().filter(|it| !it.is_null()).map(encode_element);
    Some(HintKind::Elements(ValueSet::new(stored.collect::<Option<_>>()?)))
}

impl KeyHint {
    /// The maximum number of hints for an array operand of `@>` or `=`, one for each element.
    const CONTAINED_ELEMENTS_MAX: usize = 4;

    /// The hints that `functions(column) operator value` implies.
    pub(crate) fn derive(
        column_type: &SqlType,
        functions: &[ScanFunction],
        operator: ScanOperator,
        value: &SqlValue,
    ) -> Vec<Self> {
        let is_array = matches!(column_type, SqlType::Array(_));
        let is_text = matches!(column_type, SqlType::Text | SqlType::Varchar(_) | SqlType::Citext);
        let mut kinds = Vec::new();
        match (operator, value) {
            (ScanOperator::Contains | ScanOperator::Equal, SqlValue::Array(items)) if is_array => {
                let items = items.chunks(1).filter(|item| !item[0].is_null());
                kinds
                    .extend(items.take(Self::CONTAINED_ELEMENTS_MAX).filter_map(describe_elements));
            }
            (ScanOperator::Overlaps, SqlValue::Array(items)) if is_array => {
                kinds.extend(describe_elements(items));
            }
            _ if !is_text => {}
            (ScanOperator::Equal, _) => {
                kinds.extend(describe_equality(functions, std::slice::from_ref(value)));
            }
            (ScanOperator::In, SqlValue::Array(items)) => {
                kinds.extend(describe_equality(functions, items));
            }
            (ScanOperator::Like | ScanOperator::ILike, SqlValue::Text(pattern)) => {
                let mut results = split_like(pattern);
                kinds.extend(SubstringSet::from_literals(&results).map(HintKind::Substrings));
                // A case-sensitive pattern's literal prefix gives a second hint.
                results.truncate(1);
                if operator == ScanOperator::Like
                    && !results[0].is_empty()
                    && let Some(transform) = find_transform(functions)
                {
                    kinds.push(HintKind::Transformed { transform, results, is_prefix: true });
                }
            }
            _ => {}
        }
        kinds.into_iter().map(Self).collect()
    }

    /// The values that the hint looks for, as shown in a query plan.
    pub(super) fn to_value(&self) -> Value {
        Value::Array(match &self.0 {
            HintKind::Transformed { results, .. } => {
                results.iter().cloned().map(Value::String).collect()
            }
            HintKind::Elements(all) => all.as_slice().to_vec(),
            HintKind::Substrings(all) => all.describe(),
        })
    }

    /// False if `stored` cannot meet the condition.
    pub(super) fn admits(&self, stored: &Value, meter: impl Metering) -> bool {
        match (&self.0, stored) {
            (HintKind::Transformed { .. }, Value::String(_)) => true,
            (HintKind::Elements(wanted), Value::Array(items)) => {
                meter.allows(items.len() * ELEMENT_UNITS)
                    && (matches!(items.first(), Some(Value::Array(_)))
                        || items.iter().any(|item| wanted.contains(item)))
            }
            (HintKind::Substrings(wanted), Value::String(text)) => wanted.occurs_in(text, meter),
            _ => false,
        }
    }
}
