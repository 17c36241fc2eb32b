//! CSV needs its columns first, and only the last document tells which there are. So documents are
//! put aside as lines of JSON, and become rows once all of them were seen. [`cell`] says how values
//! are written: an import reads them back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};

use aerodb_file_formats::cell;
use serde_json::value::RawValue;

/// Adds the fields of `document` to `columns`.
pub(super) fn note_columns(
    document: &RawValue,
    columns: &mut BTreeSet<String>,
) -> anyhow::Result<()> {
    let fields: BTreeMap<String, serde::de::IgnoredAny> = serde_json::from_str(document.get())?;
    for name in fields.into_keys() {
        columns.insert(name);
    }
    Ok(())
}

/// Writes the documents of `lines` as rows, under the names of all columns: the id, the fields,
/// those of the system.
pub(super) fn write_rows(
    lines: File,
    columns: BTreeSet<String>,
    to: &mut impl Write,
) -> anyhow::Result<()> {
    let mut columns: Vec<String> = columns.into_iter().collect();
    columns.sort_by_key(|name| (name != "id", name.starts_with('_')));
    if columns.is_empty() {
        return Ok(to.flush()?);
    }
    to.write_all(&row(&columns, cell::write_name))?;
    for line in BufReader::with_capacity(1 << 18, lines).lines() {
        let line = line?;
        let document: BTreeMap<String, Box<RawValue>> = serde_json::from_str(&line)?;
        to.write_all(&row(&columns, |name, row| {
            if let Some(value) = document.get(name) {
                cell::write_json(value.get(), row);
            }
        }))?;
    }
    Ok(to.flush()?)
}

/// A row with what `write` says of each column.
fn row(columns: &[String], write: impl Fn(&str, &mut Vec<u8>)) -> Vec<u8> {
    let mut row = Vec::new();
    for (position, name) in columns.iter().enumerate() {
        if position > 0 {
            row.push(b',');
        }
        write(name, &mut row);
    }
    row.push(b'\n');
    row
}
