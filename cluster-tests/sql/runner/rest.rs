//! HTTP requests in `query` records, and how their responses are written in a file.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use reqwest::header::HeaderMap;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use sqllogictest::{QueryExpect, SortMode};

use crate::outcome::{Outcome, SqlResult, format_elements, format_json};
use crate::script::Record;

const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
/// A longer array is written with one element on each line.
const LINE_BYTES_MAX: usize = 100;

pub(crate) struct Request {
    /// One of [`METHODS`].
    pub(crate) method: String,
    /// The path and query.
    pub(crate) path: String,
    /// Names and values.
    pub(crate) headers: Vec<(String, String)>,
    /// Empty if there is none.
    pub(crate) body: String,
    /// The statement that PostgreSQL runs instead.
    pub(crate) sql: Option<String>,
    /// The expected status, which is never recorded.
    status: u16,
    /// The expected response headers and error fields, which are never recorded.
    fields: Vec<(String, String)>,
}

pub(crate) struct Response {
    /// The HTTP status.
    pub(crate) status: u16,
    /// All headers.
    pub(crate) headers: HeaderMap,
    /// The unparsed body.
    pub(crate) body: String,
}

impl Request {
    pub(crate) fn is_request(text: &str) -> bool {
        text.split_once(" /").is_some_and(|(method, _)| METHODS.contains(&method))
    }

    pub(crate) fn parse(text: &str, results: &[String]) -> Result<Self> {
        let (request, sql) = match text.split_once("\nSQL:") {
            Some((request, sql)) => (request, Some(sql.trim().to_owned())),
            None => (text, None),
        };
        let lines: Vec<&str> = request.lines().collect();
        let (method, path) = lines[0].split_once(' ').context("no path")?;
        let headers: Vec<_> = lines[1..].iter().map_while(|line| parse_field(line)).collect();
        let status = results.first().and_then(|line| line.split(' ').next()?.parse().ok());
        Ok(Self {
            method: method.to_owned(),
            path: path.to_owned(),
            body: lines[1 + headers.len()..].join("\n"),
            headers,
            sql,
            status: status.context("write the expected status below `----`")?,
            fields: results.iter().skip(1).map_while(|line| parse_field(line)).collect(),
        })
    }

    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.method.as_str(), "GET" | "HEAD")
    }

    pub(crate) fn can_write(&self) -> bool {
        !self.is_read_only() && is_success(self.status)
    }

    /// Returns `record` with AeroDB's response as its expected result.
    pub(crate) fn fill_from_response(
        &self,
        record: &Record,
        response: &Response,
    ) -> Result<Record> {
        let mut lines = vec![response.status.to_string()];
        let (mut body, mut error) = (None, Value::Null);
        if !is_success(response.status) {
            error = serde_json::from_str(&response.body).unwrap_or_default();
            // The native API reports a SQLSTATE next to its own code.
            let codes = [&error["code"], &error["sql"]["sqlstate"]].map(Value::as_str);
            lines[0].extend(codes.into_iter().flatten().map(|code| format!(" {code}")));
        } else if !response.body.is_empty() {
            // Other formats, such as CSV, are written as one JSON string.
            let json = serde_json::from_str::<Box<RawValue>>(&response.body);
            body = Some(json.or_else(|_| to_raw_value(&response.body))?);
        }
        for (name, _) in &self.fields {
            let header = || response.headers.get(name.as_str())?.to_str().ok();
            let value = error[name.as_str()].as_str().or_else(header);
            lines.push(format!("{name}: {}", value.unwrap_or("NULL")));
        }
        fill_results(record, lines, body.as_deref())
    }

    /// Returns `record` with the body or error code that the outcome of its `SQL:` implies.
    pub(crate) fn fill_from_sql(&self, record: &Record, outcome: Outcome) -> Result<Record> {
        let status = self.status;
        let (first, body) = match outcome {
            Ok(_) if !is_success(status) => bail!("expected {status}, but `SQL:` succeeded"),
            Ok(result) if status == 204 || self.method == "HEAD" || result.columns.is_empty() => {
                (status.to_string(), None)
            }
            Ok(result) => (status.to_string(), Some(build_body(&result)?)),
            Err(error) if is_success(status) => {
                bail!("expected {status}, but got error {}: {}", error.sqlstate, error.message)
            }
            Err(error) => (format!("{status} {}", error.sqlstate), None),
        };
        let mut lines = vec![first];
        lines.extend(self.fields.iter().map(|(name, value)| format!("{name}: {value}")));
        fill_results(record, lines, body.as_deref())
    }
}

fn is_success(status: u16) -> bool {
    (200..300).contains(&status)
}

fn parse_field(line: &str) -> Option<(String, String)> {
    let (name, value) = line.split_once(": ")?;
    let is_name = name.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '-' | '_'));
    is_name.then(|| (name.to_owned(), value.to_owned()))
}

/// Builds an array with an object for each row, unless the only column is `_body`.
fn build_body(result: &SqlResult) -> Result<Box<RawValue>> {
    let names: Vec<&str> = result.columns.iter().map(|column| column.name.as_str()).collect();
    if names == ["_body"] {
        ensure!(result.rows.len() == 1, "`_body` needs one row, not {}", result.rows.len());
        return Ok(result.rows[0][0].clone());
    }
    let objects = result.rows.iter().map(|row| names.iter().zip(row).collect::<BTreeMap<_, _>>());
    Ok(to_raw_value(&objects.collect::<Vec<_>>())?)
}

fn fill_results(record: &Record, lines: Vec<String>, body: Option<&RawValue>) -> Result<Record> {
    let mut filled = record.clone();
    let Record::Query { expected: QueryExpect::Results { sort_mode, results, .. }, .. } =
        &mut filled
    else {
        bail!("expected a query");
    };
    *results = lines;
    match body {
        Some(array) if array.get().starts_with('[') => {
            let mut elements = format_elements(array)?;
            if *sort_mode == Some(SortMode::RowSort) {
                elements.sort();
            }
            let mut text = format!("[{}]", elements.join(","));
            if text.len() > LINE_BYTES_MAX {
                text = format!("[{}]", elements.join(",\n "));
            }
            results.extend(text.lines().map(str::to_owned));
        }
        Some(value) => results.push(format_json(value)?),
        None => {}
    }
    Ok(filled)
}
