//! Converts a JSON array of rows to the format that `Accept` asks for.

use std::collections::HashMap;

use axum::body::Body;
use axum::response::Response;
use http::StatusCode;
use serde_json::value::RawValue;

use super::csv_types::CsvTypes;
use super::error::{RestError, RestFailure};
use super::json_text::{JsonText, TextBuilder, split_array, split_object};
use super::request::RowFormat;
use super::rows::OBJECT_TYPE;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::{LARGE_RESPONSE_BYTES, has_build_slot};
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::{self, parts};
use aerodb_engine::sql::interpreter::base::sqlstate;

/// Cells of a CSV response, including empty ones.
const CSV_CELLS_MAX: usize = 32_000_000;
/// The memory of a CSV conversion as a multiple of the JSON: the input, and an output in which
/// every quote is doubled.
const CSV_MEMORY_FACTOR: usize = 3;

/// The response for `rows`, a JSON array of `count` items. Reserves its memory.
pub(super) async fn respond_with_rows(
    state: &ApiState,
    status: StatusCode,
    (rows, count): (JsonText, usize),
    form: RowFormat,
    types: &CsvTypes,
) -> Result<Response, RestFailure> {
    let budgets = state.front().budgets();
    if form == RowFormat::Csv {
        budgets.reserve_response(CSV_MEMORY_FACTOR * rows.size()).await?;
    }
    let (content_type, text) = convert_rows(rows, count, form, types)?;
    // Without a slot nothing was reserved, and the response is counted like any other: as one part.
    let is_reserved = has_build_slot();
    if is_reserved {
        budgets.settle_response(text.size()).await?;
    }
    let body = if is_reserved && text.size() > LARGE_RESPONSE_BYTES {
        parts::concatenate(text.into_parts())
    } else {
        Body::from(text.into_bytes())
    };
    Ok(response::typed(status, content_type, body))
}

/// The media type and content for `rows`, a JSON array of `count` items.
pub(super) fn convert_rows(
    rows: JsonText,
    count: usize,
    form: RowFormat,
    types: &CsvTypes,
) -> Result<(&'static str, JsonText), RestFailure> {
    let (content_type, text, without_nulls) = match form {
        RowFormat::Array { without_nulls } => ("application/json", rows, without_nulls),
        RowFormat::Object { .. } if count != 1 => return Err(RestError::not_single(count).into()),
        RowFormat::Object { without_nulls } => {
            (OBJECT_TYPE, rows.without_brackets(), without_nulls)
        }
        RowFormat::Csv => ("text/csv; charset=utf-8", write_csv(&rows.into_bytes(), types)?, false),
    };
    Ok((content_type, if without_nulls { strip_nulls(text) } else { text }))
}

/// Removes null members at any depth from valid JSON. Nulls in arrays stay.
fn strip_nulls(text: JsonText) -> JsonText {
    let mut out = TextBuilder::with_capacity(text.size());
    let (mut is_in_string, mut is_escaped) = (false, false);
    let (mut member_begin, mut skipped) = (0, 0);
    for part in text.into_parts() {
        for &byte in part.iter() {
            if skipped > 0 {
                skipped -= 1;
                continue;
            }
            if is_in_string {
                is_in_string = is_escaped || byte != b'"';
                is_escaped = !is_escaped && byte == b'\\';
                out.push(byte);
                continue;
            }
            match (out.buffer.last().copied(), byte) {
                // A comma follows a brace if the members before it were removed.
                (_, b' ' | b'\t' | b'\r' | b'\n') | (Some(b'{'), b',') => {}
                (Some(b':'), b'n') => {
                    out.roll_back(member_begin);
                    skipped = "ull".len();
                }
                (_, b',') => {
                    out.close_if_full();
                    member_begin = out.buffer.len();
                    out.push(byte);
                }
                (_, b'{') => {
                    out.push(byte);
                    member_begin = out.buffer.len();
                }
                _ => {
                    is_in_string = byte == b'"';
                    out.push(byte);
                }
            }
        }
    }
    out.finish()
}

/// A header and a line for each row. As in PostgreSQL, null is an empty cell.
fn write_csv(array: &[u8], types: &CsvTypes) -> Result<JsonText, RestFailure> {
    let rows = split_array(array)?;
    let mut out = TextBuilder::with_capacity(array.len());
    let mut columns: HashMap<String, usize> = HashMap::new();
    for row in &rows {
        for (name, _) in split_object(row)? {
            let next = columns.len();
            columns.entry(name).or_insert_with_key(|name| {
                if next > 0 {
                    out.push(b',');
                }
                write_cell(name, &mut out);
                next
            });
        }
        if columns.len().saturating_mul(rows.len()) > CSV_CELLS_MAX {
            let message = format!("the CSV response exceeds {CSV_CELLS_MAX} cells");
            let error = RestError::new(400, sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(), message);
            return Err(error.hint("list the columns in `select`").into());
        }
    }
    out.push(b'\n');
    for row in &rows {
        let mut cells: Vec<Option<(String, &RawValue)>> = vec![None; columns.len()];
        for (name, value) in split_object(row)? {
            if let Some(position) = columns.get(&name)
                && value.get() != "null"
            {
                cells[*position] = Some((name, value));
            }
        }
        for (position, cell) in cells.into_iter().enumerate() {
            if position > 0 {
                out.push(b',');
            }
            let Some((name, value)) = cell else { continue };
            let json = value.get();
            if let Some(text) = types.convert(&name, json) {
                write_cell(&text, &mut out);
            } else if json.starts_with('"') {
                let string: String = serde_json::from_str(json).map_err(Problem::internal)?;
                write_cell(&string, &mut out);
            } else {
                write_cell(json, &mut out);
            }
        }
        out.push(b'\n');
        out.close_if_full();
    }
    Ok(out.finish())
}

fn write_cell(text: &str, out: &mut TextBuilder) {
    if !text.is_empty() && !text.contains([',', '"', '\n', '\r']) {
        out.extend_from_slice(text.as_bytes());
        return;
    }
    out.push(b'"');
    for (position, piece) in text.split('"').enumerate() {
        if position > 0 {
            out.extend_from_slice(b"\"\"");
        }
        out.extend_from_slice(piece.as_bytes());
        out.close_if_full();
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(rows: &'static str, form: RowFormat, expected: &str) {
        let (_, text) =
            convert_rows(JsonText::from_static(rows.as_bytes()), 1, form, &CsvTypes::default())
                .unwrap();
        assert_eq!(text.into_bytes(), expected, "{rows}");
    }

    #[test]
    fn null_members_are_stripped_at_any_depth() {
        for (rows, expected) in [
            (r#"[{"a":null}]"#, "{}"),
            (r#"[{"a":null,"b":null,"c":1,"d":null}]"#, r#"{"c":1}"#),
            (r#"[{"a": [null, {"b" : null}], "c": null }]"#, r#"{"a":[null,{}]}"#),
            (r#"[{"a":"\":null, \\","b,{":null}]"#, r#"{"a":"\":null, \\"}"#),
        ] {
            check(rows, RowFormat::Object { without_nulls: true }, expected);
        }
    }

    #[test]
    fn csv_has_the_columns_of_all_rows() {
        let rows = r#"[{"a":"x\"y","b":null},{"c":{"d":1},"a":""},{"b":2}]"#;
        check(rows, RowFormat::Csv, "a,b,c\n\"x\"\"y\",,\n\"\",,\"{\"\"d\"\":1}\"\n,2,\n");
    }
}
