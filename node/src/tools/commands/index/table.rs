//! Indexes as a table.

use aerodb_api::responses::{IndexDescription, IndexFieldSpec};
use serde_json::Value;

use crate::shared::client::decode;
use crate::shared::exit::UserError;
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
pub(in crate::tools::commands) fn render(indexes: &[Value]) -> Result<String, UserError> {
    let decoded: Vec<IndexDescription> = indexes.iter().map(decode).collect::<Result<_, _>>()?;
    let failures = decoded
        .iter()
        .filter_map(|index| Some(format!("\n{} failed: {}", index.name, index.failure.as_ref()?)));
    let of_texts = decoded.iter().filter_map(|index| {
        let (name, failure) = (&index.name, index.replacement.as_ref()?.failure.as_ref()?);
        let (purpose, remedy) = if index.text.is_some() {
            ("", "run `aerodb index rebuild`")
        } else {
            (" for the schema's date-time fields", "set the schema again")
        };
        Some(format!("\n{name} cannot be rebuilt{purpose}: {failure}. Fix this, then {remedy}"))
    });
    Ok(format!("{}{}", table(indexes, &decoded), failures.chain(of_texts).collect::<String>()))
}

/// A row for each index.
fn table(indexes: &[Value], decoded: &[IndexDescription]) -> TextTable {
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
    for (raw, index) in indexes.iter().zip(decoded) {
        let entries = units::count(index.entries);
        let mut row = vec![index.name.clone(), fields(index), kind(index), state(index), entries];
        row.extend(has_bytes.then(|| units::bytes(index.bytes)));
        row.extend(more.iter().map(|name| number(&raw[*name])));
        table.row(row);
    }
    table
}

/// A number with thousands apart; anything else as it is.
pub(super) fn number(value: &Value) -> String {
    value.as_u64().map_or_else(|| cell(Some(value)), units::count)
}

/// As an order is written: `age.desc,name`. An index for searches has them elsewhere.
fn fields(index: &IndexDescription) -> String {
    if let Some(path) = index.place.as_ref().or(index.vector.as_ref().map(|it| &it.path)) {
        return path.clone();
    }
    let with_order = |field: &IndexFieldSpec| match field.order.as_str() {
        "desc" => format!("{}.desc", field.path),
        _ => field.path.clone(),
    };
    let paths: Vec<String> = match &index.text {
        Some(text) => text.fields.iter().map(|field| field.path.clone()).collect(),
        None => index.fields.iter().map(with_order).collect(),
    };
    paths.join(",")
}

fn kind(index: &IndexDescription) -> String {
    let text = index.text.as_ref().map(|text| format!("text, {}", text.language));
    let kinds = [
        index.unique.then_some("unique"),
        text.as_deref(),
        index.place.is_some().then_some("geospatial"),
        index.vector.is_some().then_some("vectors"),
        index.filter.is_some().then_some("partial"),
        index.reference.is_some().then_some("reference"),
    ];
    kinds.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// State of the index, with the progress of a build: 100 % only at its end.
fn state(index: &IndexDescription) -> String {
    let state = &index.state;
    let percent = |part: f64| (part * 100.0).floor().min(99.0);
    match (index.progress, index.replacement.as_ref().and_then(|it| it.progress)) {
        (Some(part), _) => format!("{state} {:.0} %", percent(part)),
        (None, Some(part)) => format!("{state}, rebuilding {:.0} %", percent(part)),
        (None, None) => state.clone(),
    }
}
