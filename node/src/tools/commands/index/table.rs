//! Indexes as a table.

use serde_json::Value;

use crate::shared::output::{Align, TextTable, cell};
use crate::shared::units;

/// Members with a column of their own.
const KNOWN: [&str; 15] = [
    "name",
    "fields",
    "text",
    "place",
    "vector",
    "unique",
    "filter",
    "state",
    "entries",
    "bytes",
    "built_documents",
    "progress",
    "failure",
    "created_revision",
    "replacement",
];

/// The table of some indexes, and why those failed that did.
pub(in crate::tools::commands) fn render(indexes: &[Value]) -> String {
    let failures = indexes.iter().filter(|index| !index["failure"].is_null());
    let failures = failures.map(|index| {
        format!("\n{} failed: {}", cell(index.get("name")), cell(index.get("failure")))
    });
    let of_texts = indexes.iter().filter(|index| !index["replacement"]["failure"].is_null());
    let of_texts = of_texts.map(|index| {
        let (purpose, remedy) = if index["text"].is_object() {
            ("", "run `aerodb index rebuild`")
        } else {
            (" for the schema's date-time fields", "set the schema again")
        };
        format!(
            "\n{} cannot be rebuilt{purpose}: {}. Fix this, then {remedy}",
            cell(index.get("name")),
            cell(index["replacement"].get("failure"))
        )
    });
    format!("{}{}", table(indexes), failures.chain(of_texts).collect::<String>())
}

/// A row for each index.
fn table(indexes: &[Value]) -> TextTable {
    let mut columns = vec![
        ("name".to_owned(), Align::Left),
        ("fields".to_owned(), Align::Left),
        ("kind".to_owned(), Align::Left),
        ("state".to_owned(), Align::Left),
        ("entries".to_owned(), Align::Right),
    ];
    let has_bytes = indexes.iter().any(|index| index["bytes"].is_u64());
    if has_bytes {
        columns.push(("bytes".to_owned(), Align::Right));
    }
    // Additional members of newer nodes.
    let mut more: Vec<&str> = Vec::new();
    for (name, value) in indexes.iter().filter_map(Value::as_object).flatten() {
        if !KNOWN.contains(&name.as_str())
            && !more.contains(&name.as_str())
            && !value.is_object()
            && !value.is_array()
        {
            more.push(name);
        }
    }
    columns.extend(more.iter().map(|name| (name.replace('_', " "), Align::Right)));
    let mut table = TextTable::new(columns);
    for index in indexes {
        let mut row = vec![
            cell(index.get("name")),
            fields(index),
            kind(index),
            state(index),
            number(&index["entries"]),
        ];
        if has_bytes {
            row.push(index["bytes"].as_u64().map(units::bytes).unwrap_or_default());
        }
        row.extend(more.iter().map(|name| number(&index[*name])));
        table.row(row);
    }
    table
}

/// A number with thousands apart; anything else as it is.
pub(super) fn number(value: &Value) -> String {
    value.as_u64().map_or_else(|| cell(Some(value)), units::count)
}

/// As an order is written: `age.desc,name`. An index for searches has them elsewhere.
fn fields(index: &Value) -> String {
    let of_search = [&index["place"], &index["vector"]["path"]].into_iter().find_map(Value::as_str);
    if let Some(path) = of_search {
        return path.to_owned();
    }
    let fields =
        if index["text"].is_object() { &index["text"]["fields"] } else { &index["fields"] };
    let field = |field: &Value| match field["order"].as_str() {
        Some("desc") => format!("{}.desc", cell(field.get("path"))),
        _ => cell(field.get("path")),
    };
    fields.as_array().into_iter().flatten().map(field).collect::<Vec<_>>().join(",")
}

fn kind(index: &Value) -> String {
    let unique = (index["unique"] == true).then_some("unique");
    let partial = (!index["filter"].is_null()).then_some("partial");
    let reference = index["reference"].is_object().then_some("reference");
    let text = index["text"]["language"].as_str().map(|language| format!("text, {language}"));
    let text = text.as_deref();
    let place = index["place"].is_string().then_some("geospatial");
    let vector = index["vector"].is_object().then_some("vectors");
    unique
        .into_iter()
        .chain(text)
        .chain(place)
        .chain(vector)
        .chain(partial)
        .chain(reference)
        .collect::<Vec<_>>()
        .join(", ")
}

/// State of the index, with the progress of a build: 100 % only at its end.
fn state(index: &Value) -> String {
    let state = cell(index.get("state"));
    let percent = |part: f64| (part * 100.0).floor().min(99.0);
    match (index["progress"].as_f64(), index["replacement"]["progress"].as_f64()) {
        (Some(part), _) => format!("{state} {:.0} %", percent(part)),
        (None, Some(part)) => format!("{state}, rebuilding {:.0} %", percent(part)),
        (None, None) => state,
    }
}
