//! The outcome of SQL on either database, and how it is written in a file.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use sqllogictest::{DefaultColumnType, ExpectedError, QueryExpect, SortMode, StatementExpect};

use crate::script::Record;

pub(crate) type Outcome = Result<SqlResult, SqlError>;

/// The result of a script's last statement, in the form that `/admin/sql` returns.
#[derive(Default, Deserialize)]
pub(crate) struct SqlResult {
    /// Empty for a statement that cannot return rows.
    pub(crate) columns: Vec<Column>,
    /// The values as `to_json` converts them. They stay unparsed, so that no number is rounded.
    pub(crate) rows: Vec<Vec<Box<RawValue>>>,
    /// How many rows were returned or changed.
    pub(crate) row_count: u64,
}

#[derive(Deserialize)]
pub(crate) struct Column {
    /// The name in the result.
    pub(crate) name: String,
    /// The type as `format_type` names it.
    #[serde(rename = "type")]
    pub(crate) type_name: String,
}

#[derive(Deserialize)]
pub(crate) struct SqlError {
    /// The code that is compared.
    pub(crate) sqlstate: String,
    /// Only for diagnostics.
    pub(crate) message: String,
}

/// Returns `record` with `outcome` as its expected result.
///
/// Whether a record succeeds is never filled in. Otherwise, recording would turn a typo into an
/// expected error.
pub(crate) fn fill_record(record: &Record, outcome: Outcome) -> Result<Record> {
    let mut filled = record.clone();
    match (&mut filled, outcome) {
        (
            Record::Statement { expected: StatementExpect::Error(expected), .. }
            | Record::Query { expected: QueryExpect::Error(expected), .. },
            outcome,
        ) => match outcome {
            Ok(_) => bail!("expected an error, but this succeeded:\n{record}"),
            Err(error) => *expected = ExpectedError::SqlState(error.sqlstate),
        },
        (_, Err(error)) => bail!("error {}: {}\n{record}", error.sqlstate, error.message),
        (Record::Statement { expected: StatementExpect::Count(count), .. }, Ok(result)) => {
            *count = result.row_count;
        }
        (
            Record::Query {
                expected: QueryExpect::Results { types, sort_mode, results, .. }, ..
            },
            Ok(result),
        ) => {
            ensure!(!result.columns.is_empty(), "no columns; use `statement`:\n{record}");
            *types = result.columns.iter().map(classify_column).collect();
            *results = result.rows.iter().map(|row| format_row(row)).collect::<Result<_>>()?;
            if *sort_mode == Some(SortMode::RowSort) {
                results.sort();
            }
        }
        _ => {}
    }
    Ok(filled)
}

fn classify_column(column: &Column) -> DefaultColumnType {
    match column.type_name.as_str() {
        "smallint" | "integer" | "bigint" => DefaultColumnType::Integer,
        "numeric" | "real" | "double precision" => DefaultColumnType::FloatingPoint,
        _ => DefaultColumnType::Text,
    }
}

fn format_row(row: &[Box<RawValue>]) -> Result<String> {
    Ok(row.iter().map(|value| format_value(value)).collect::<Result<Vec<_>>>()?.join(" "))
}

/// A string loses its quotes unless it could then be mistaken for another value, or for several.
fn format_value(value: &RawValue) -> Result<String> {
    let json = format_json(value)?;
    let is_word = |string: &str| {
        !matches!(string, "" | "NULL")
            && !string.contains(|it: char| it.is_whitespace() || it.is_control() || it == '"')
            && serde_json::from_str::<Value>(string).is_err()
    };
    Ok(match serde_json::from_str::<Option<String>>(&json) {
        Ok(None) => "NULL".to_owned(),
        Ok(Some(string)) if is_word(&string) => string,
        _ => json,
    })
}

/// Formats JSON compactly, with sorted keys. Numbers keep their digits, but lose their exponents.
pub(crate) fn format_json(value: &RawValue) -> Result<String> {
    let json = value.get();
    Ok(match json.as_bytes().first() {
        Some(b'{') => {
            let mut members = Vec::new();
            for (key, value) in serde_json::from_str::<BTreeMap<String, &RawValue>>(json)? {
                members.push(format!("{}:{}", Value::from(key), format_json(value)?));
            }
            format!("{{{}}}", members.join(","))
        }
        Some(b'[') => format!("[{}]", format_elements(value)?.join(",")),
        Some(b'"') => serde_json::from_str::<Value>(json)?.to_string(),
        Some(b'-' | b'0'..=b'9') if json.contains(['e', 'E']) => json.parse::<f64>()?.to_string(),
        _ => json.to_owned(),
    })
}

pub(crate) fn format_elements(array: &RawValue) -> Result<Vec<String>> {
    serde_json::from_str::<Vec<&RawValue>>(array.get())?.into_iter().map(format_json).collect()
}
