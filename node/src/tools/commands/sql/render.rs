//! Results and errors in the layout of `psql`.

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::shared::client::Problem;

/// A longer value is shown in full, but does not widen its column.
const COLUMN_CHARS_MAX: usize = 120;
/// The characters of a line that are shown on each side of an error.
const CONTEXT_CHARS_MAX: usize = 60;
/// Types whose values are aligned to the right.
const NUMBER_TYPES: [&str; 6] =
    ["smallint", "integer", "bigint", "numeric", "real", "double precision"];

/// The response of `POST /admin/sql`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ScriptResponse {
    pub(super) results: Vec<StatementResult>,
    pub(super) notices: Vec<ScriptNotice>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct StatementResult {
    command: String,
    columns: Vec<ResultColumn>,
    /// Not parsed, so that `numeric` values keep all their digits.
    rows: Vec<Vec<Box<RawValue>>>,
    row_count: u64,
}

#[derive(Deserialize)]
struct ResultColumn {
    name: String,
    #[serde(rename = "type")]
    sql_type: String,
}

#[derive(Deserialize)]
pub(super) struct ScriptNotice {
    pub(super) level: String,
    pub(super) message: String,
}

/// A table, or the command with the number of rows that it wrote.
pub(super) fn render_result(result: &StatementResult) -> String {
    let StatementResult { command, columns, rows, row_count } = result;
    if columns.is_empty() {
        let is_write = ["INSERT", "UPDATE", "DELETE"].contains(&command.as_str());
        return if is_write { format!("{command} {row_count}") } else { command.clone() };
    }
    let render_row = |row: &Vec<Box<RawValue>>| -> Vec<String> {
        row.iter().zip(columns).map(|(value, column)| render_cell(value, column)).collect()
    };
    let names: Vec<String> = columns.iter().map(|column| flatten(&column.name)).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(render_row).collect();
    let measure_column = |at: usize| {
        let cells = rows.iter().chain([&names]).filter_map(|row| row.get(at));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0).min(COLUMN_CHARS_MAX)
    };
    let widths: Vec<usize> = (0..columns.len()).map(measure_column).collect();
    let join = |cells: Vec<String>| cells.join("|").trim_end().to_owned();
    let heading = names.iter().zip(widths.iter().copied());
    let heading = heading.map(|(name, width)| format!(" {name:^width$} ")).collect();
    let rule: Vec<String> = widths.iter().map(|width| "-".repeat(width + 2)).collect();
    let mut lines = vec![join(heading), rule.join("+")];
    for row in &rows {
        let cells = row.iter().zip(columns).zip(widths.iter().copied());
        let cells = cells.map(|((cell, column), width)| {
            if NUMBER_TYPES.contains(&column.sql_type.as_str()) {
                format!(" {cell:>width$} ")
            } else {
                format!(" {cell:<width$} ")
            }
        });
        lines.push(join(cells.collect()));
    }
    lines.push(format!("({} row{})\n", rows.len(), if rows.len() == 1 { "" } else { "s" }));
    lines.join("\n")
}

fn render_cell(value: &RawValue, column: &ResultColumn) -> String {
    match (value.get(), column.sql_type.as_str()) {
        ("null", _) => String::new(),
        ("true", "boolean") => "t".to_owned(),
        ("false", "boolean") => "f".to_owned(),
        (json, "json" | "jsonb") => flatten(json),
        (json, _) => flatten(serde_json::from_str::<String>(json).as_deref().unwrap_or(json)),
    }
}

/// Replaces control characters with spaces, which keeps columns and the caret aligned.
fn flatten(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// An error with its position in `script`, and what was committed before it.
pub(crate) fn render_error(problem: &Problem, script: &str) -> String {
    let sql = &problem.body["sql"];
    let mut lines = vec![match (sql["message"].as_str(), sql["sqlstate"].as_str()) {
        (Some(message), Some(sqlstate)) => format!("{message} (SQLSTATE {sqlstate})"),
        _ => problem.to_string(),
    }];
    let number = |value: &Value| usize::try_from(value.as_u64()?).ok().filter(|it| *it > 0);
    if let Some(line) = number(&sql["line"]) {
        lines.extend(point_at(script, line, number(&sql["column"]).unwrap_or(1)));
    }
    for (label, member) in [("DETAIL", "detail"), ("HINT", "hint")] {
        lines.extend(sql[member].as_str().map(|text| format!("{label}:  {text}")));
    }
    lines.extend(number(&sql["committed_statements"]).map(|count| match count {
        1 => "The first statement was committed.".to_owned(),
        _ => format!("The first {count} statements were committed."),
    }));
    lines.join("\n")
}

/// The line of `script`, and a caret below the column. Both count from 1.
fn point_at(script: &str, line: usize, column: usize) -> Option<String> {
    let text: Vec<char> = flatten(script.lines().nth(line - 1)?).chars().collect();
    let at = (column - 1).min(text.len());
    let (start, end) =
        (at.saturating_sub(CONTEXT_CHARS_MAX), text.len().min(at + CONTEXT_CHARS_MAX));
    let label = format!("LINE {line}: {}", if start > 0 { "..." } else { "" });
    let shown: String = text[start..end].iter().collect();
    let (more, indent) = (if end < text.len() { "..." } else { "" }, label.len() + at - start);
    Some(format!("{label}{shown}{more}\n{}^", " ".repeat(indent)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_tables_or_command_tags() {
        let response = r#"{"results":[{"command":"SELECT","row_count":2,
            "columns":[{"name":"n","type":"numeric"},{"name":"name","type":"text"}],
            "rows":[[1.50,"a\u001b\nb"],[7,null]]},
            {"command":"UPDATE","columns":[],"rows":[],"row_count":3}]}"#;
        let ScriptResponse { results, .. } = serde_json::from_str(response).unwrap();
        let table = "  n   | name\n------+------\n 1.50 | a  b\n    7 |\n(2 rows)\n";
        assert_eq!(render_result(&results[0]), table);
        assert_eq!(render_result(&results[1]), "UPDATE 3");
    }

    #[test]
    fn errors_point_at_their_position() {
        let body = br#"{"sql":{"sqlstate":"42601","message":"syntax error","hint":"Fix it.",
            "line":2,"column":6,"committed_statements":1}}"#;
        let rendered =
            render_error(&Problem::from_answer(400, None, body), "select 1;\n\t'å' form t");
        let expected = [
            "syntax error (SQLSTATE 42601)",
            "LINE 2:  'å' form t",
            "             ^",
            "HINT:  Fix it.",
            "The first statement was committed.",
        ];
        assert_eq!(rendered, expected.join("\n"));
    }
}
