//! Comparisons with the system timestamps of documents.
//!
//! Documents store them in one string format that sorts chronologically. Operands are normalized to
//! it when the filter is parsed, so evaluation and index bounds only compare strings.

use super::{FieldTest, ValueSet};
use crate::base::time::ParsedTime;
use crate::document::json::{FieldPath, Value};

/// The system timestamp fields of every document.
const TIMESTAMP_FIELDS: [&str; 2] = ["_created_at", "_updated_at"];

/// Whether a path from the document root refers to a system timestamp.
pub(super) fn is_system_time(path: &FieldPath) -> bool {
    matches!(path.segments(), [only] if TIMESTAMP_FIELDS.contains(&only.name()))
}

/// Normalizes the operands of `tests` to the system timestamp format. Invalid ones are left
/// unchanged, and the first is reported as the error.
pub(super) fn normalize_operands(tests: &mut [FieldTest]) -> Result<(), String> {
    let mut problem = Ok(());
    for test in tests {
        let result = match test {
            FieldTest::Gte(value) | FieldTest::Lt(value) => round_up(value),
            FieldTest::Gt(value) | FieldTest::Lte(value) => round_down(value),
            FieldTest::Eq(value) | FieldTest::Ne(value) => normalize_exact(value),
            FieldTest::In(values) | FieldTest::Nin(values) | FieldTest::All(values) => {
                normalize_set(values)
            }
            FieldTest::Not(tests) => normalize_operands(tests),
            _ => Ok(()),
        };
        problem = problem.and(result);
    }
    problem
}

/// Rounds `value` up to a system timestamp.
fn round_up(value: &mut Value) -> Result<(), String> {
    normalize_with(value, |time| Some(if time.is_whole_ms() { time } else { time.next_ms() }))
}

/// Rounds `value` down to a system timestamp.
fn round_down(value: &mut Value) -> Result<(), String> {
    normalize_with(value, Some)
}

/// Normalizes `value` without rounding. System timestamps have millisecond precision, so a finer
/// value is left unchanged and matches nothing.
fn normalize_exact(value: &mut Value) -> Result<(), String> {
    normalize_with(value, |time| Some(time).filter(|time| time.is_whole_ms()))
}

fn normalize_set(values: &mut ValueSet) -> Result<(), String> {
    let mut items = values.as_slice().to_vec();
    let result = items.iter_mut().map(normalize_exact).fold(Ok(()), Result::and);
    *values = ValueSet::new(items);
    result
}

fn normalize_with(
    value: &mut Value,
    rounded: impl Fn(ParsedTime) -> Option<ParsedTime>,
) -> Result<(), String> {
    let text = match value {
        Value::Null => return Ok(()),
        // The empty string sorts first. A client that has seen no timestamp yet starts from it.
        Value::String(text) if text.is_empty() => return Ok(()),
        Value::String(text) => text,
        _ => return Err(value.to_string()),
    };
    // A year (`2026`) or a month (`2026-01`) stands for its first day.
    let time = ParsedTime::parse(text).or_else(|| match text.len() {
        4 => ParsedTime::parse(&format!("{text}-01-01")),
        7 => ParsedTime::parse(&format!("{text}-01")),
        _ => None,
    });
    let time = time.ok_or_else(|| value.to_string())?;
    if let Some(time) = rounded(time) {
        *value = Value::String(time.rfc3339());
    }
    Ok(())
}
