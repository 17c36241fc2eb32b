//! Converts a `text/csv` body to the JSON rows that a write takes. As in PostgREST, the word `NULL`
//! is null, and an empty cell of a text column is an empty string.

use std::collections::BTreeMap;
use std::fmt::Display;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::sql::interpreter::{SessionZone, SqlResult, SqlType, SqlValue};
use aerodb_engine::sql::{RowCodec, parse_cell, render_json_value, to_failure};
use aerodb_file_formats::{
    NullSyntax, RecordSource, SqlCsvSource, SqlFileColumn, TableOptions, Utf8Reader,
    examine_sql_rows,
};
use bytes::Bytes;
use http::{HeaderMap, header};

use crate::error::{RestError, RestFailure};
use crate::profiles::split_name;
use crate::request::find_time_zone;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// The conversion of one body.
struct CsvBody {
    columns: BTreeMap<String, SqlType>,
    now_ms: u64,
    zone: SessionZone,
    /// JSON repeats the header in every row, so it has a limit of its own.
    json_bytes_max: usize,
}

/// Returns the body of a write to the table or view `name` as JSON.
pub(crate) async fn convert_body(
    state: &ApiState,
    name: &str,
    action: AccessOperation,
    headers: &HeaderMap,
    body: Bytes,
) -> Result<Bytes, RestFailure> {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
    if action == AccessOperation::Delete || !media_type.trim().eq_ignore_ascii_case("text/csv") {
        return Ok(body);
    }
    let preferred_zone = find_time_zone(headers).and_then(|name| SessionZone::find(name).ok());
    let csv = CsvBody {
        zone: preferred_zone
            .unwrap_or_else(|| state.catalog().sql().catalog().default_zone().clone()),
        columns: list_columns(state, name),
        now_ms: state.now_ms(),
        json_bytes_max: state.limits().command_bytes_max,
    };
    let converted = panics::spawn_blocking(move || csv.convert(&body)).await;
    let mut rows = converted.map_err(Problem::from_join_error)??;
    match action {
        AccessOperation::Insert => Ok([&b"["[..], &rows.join(&b','), b"]"].concat().into()),
        _ if rows.len() == 1 => Ok(rows.remove(0).into()),
        _ => Err(refuse("the CSV of an update must have exactly one row")),
    }
}

fn list_columns(state: &ApiState, name: &str) -> BTreeMap<String, SqlType> {
    let catalog = state.catalog();
    if let Some(codec) = RowCodec::find(&catalog, name) {
        return codec.columns().map(|it| (it.name.clone(), it.column_type.clone())).collect();
    }
    let (schema, name) = split_name(&catalog, name);
    let view = catalog.sql().catalog().view(schema, name);
    view.into_iter().flat_map(|view| view.row_type.fields()).cloned().collect()
}

fn refuse(message: impl Display) -> RestFailure {
    RestError::new(400, "PGRST102", message.to_string()).into()
}

impl CsvBody {
    /// The JSON of each row.
    fn convert(&self, body: &[u8]) -> Result<Vec<Vec<u8>>, RestFailure> {
        // Declaring all columns `NOT NULL` makes the reader skip blank lines, instead of returning
        // rows of nulls. Single cells can still be null.
        let columns = self.columns.iter().map(|(name, column_type)| SqlFileColumn {
            name: name.clone(),
            sql_type: column_type.to_string(),
            not_null: true,
        });
        let options = TableOptions {
            sql_columns: columns.collect(),
            skip_lines: Some(0),
            ..TableOptions::default()
        };

        // The first pass matches the header, and detects the formats of numbers and dates.
        let declared_encoding = None;
        let id_field = None;
        let open = |offset| Utf8Reader::new(body, declared_encoding).start_at(offset);
        let Some(mut analysis) = examine_sql_rows(&open, &options, id_field).map_err(refuse)?
        else {
            // The target has no SQL columns, or the header has document paths like `address.city`.
            return Err(refuse("CSV must have the rows of a SQL table; send documents to /api"));
        };
        analysis.layout.nulls = NullSyntax::Word;

        // The second pass returns each row as a JSON object of strings.
        let rows_start = analysis.layout.records.clone();
        let mut source = SqlCsvSource::new(
            open(rows_start.offset).map_err(refuse)?,
            rows_start,
            analysis.layout,
        );
        let refuse_line = |line: u64, why: String| refuse(format!("line {line}: {why}"));
        let mut rows = Vec::new();
        let mut bytes = 0;
        while let Some(record) = source.next().map_err(|it| refuse_line(it.line, it.why))? {
            let cells = record.content.map_err(|why| refuse_line(record.line, why))?;
            let cells = serde_json::from_slice(&cells.json).map_err(Problem::internal)?;
            let row = self.render_row(&cells).map_err(|mut error| {
                error.detail = Some(format!("In line {}.", record.line));
                Problem::from(to_failure(&error))
            })?;
            bytes += row.len() + 1;
            if bytes > self.json_bytes_max {
                let detail = format!(
                    "as JSON, the rows exceed {} bytes; split the request",
                    self.json_bytes_max
                );
                return Err(Problem::new(Code::BodyTooLarge, detail).into());
            }
            rows.push(row);
        }
        Ok(rows)
    }

    /// Parses each cell as its column's type, and returns the row as a JSON object.
    fn render_row(&self, cells: &BTreeMap<String, Option<String>>) -> SqlResult<Vec<u8>> {
        let mut members = Vec::with_capacity(cells.len());
        for (name, cell) in cells {
            let column_type = self.columns.get(name).unwrap_or(&SqlType::Text);
            let value = match cell {
                Some(text) => parse_cell(text, column_type, &self.zone, self.now_ms)?,
                None => SqlValue::Null,
            };
            let name = render_json_value(&SqlValue::text(name.as_str()))?;
            members.push([name, render_json_value(&value)?].join(&b':'));
        }
        Ok([&b"{"[..], &members.join(&b','), b"}"].concat())
    }
}
