//! Comparisons with the times that the system gives documents.
//!
//! Documents show them as text in one form, in which the order of texts is that of times. A
//! filter's values are brought into that form once, when the filter is read: evaluation and the
//! bounds of indexes go on comparing texts.

use super::{FieldTest, ValueSet};
use crate::base::time::ParsedTime;
use crate::document::json::{FieldPath, Value};

/// The fields of every document that hold a time of the system.
const TIMES: [&str; 2] = ["_created_at", "_updated_at"];

/// Whether a path from the top of a document leads to a time of the system.
pub(super) fn is_system_time(path: &FieldPath) -> bool {
    matches!(path.segments(), [only] if TIMES.contains(&only.name()))
}

/// Brings the values of these tests into the form of the system's times. Those that are no times
/// stay as they are; the first of them is the error.
pub(super) fn read(tests: &mut [FieldTest]) -> Result<(), String> {
    let mut problem = Ok(());
    for test in tests {
        let read = match test {
            FieldTest::Gte(value) | FieldTest::Lt(value) => at_or_after(value),
            FieldTest::Gt(value) | FieldTest::Lte(value) => at_or_before(value),
            FieldTest::Eq(value) | FieldTest::Ne(value) => exactly(value),
            FieldTest::In(values) | FieldTest::Nin(values) | FieldTest::All(values) => {
                several(values)
            }
            FieldTest::Not(tests) => read(tests),
            _ => Ok(()),
        };
        problem = problem.and(read);
    }
    problem
}

/// The first time of the system that is not before `value`.
fn at_or_after(value: &mut Value) -> Result<(), String> {
    replace(value, |time| Some(if time.is_whole_ms() { time } else { time.next_ms() }))
}

/// The last time of the system that is not after `value`.
fn at_or_before(value: &mut Value) -> Result<(), String> {
    replace(value, Some)
}

/// The very time. The system has none that is finer than a millisecond: such a value stays, and
/// equals none.
fn exactly(value: &mut Value) -> Result<(), String> {
    replace(value, |time| Some(time).filter(|time| time.is_whole_ms()))
}

fn several(values: &mut ValueSet) -> Result<(), String> {
    let mut items = values.as_slice().to_vec();
    let read = items.iter_mut().map(exactly).fold(Ok(()), Result::and);
    *values = ValueSet::new(items);
    read
}

fn replace(
    value: &mut Value,
    rounded: impl Fn(ParsedTime) -> Option<ParsedTime>,
) -> Result<(), String> {
    let text = match value {
        Value::Null => return Ok(()),
        // Before all times: a client that has seen no time yet begins here.
        Value::String(text) if text.is_empty() => return Ok(()),
        Value::String(text) => text,
        _ => return Err(value.to_string()),
    };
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
