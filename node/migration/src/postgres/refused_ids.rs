//! Negative integer IDs, which no collection accepts.

use crate::postgres::TableSchema;
use crate::postgres::rows::{RowFormat, RowPart, RowSource};
use crate::postgres::table_reader::TableReader;
use crate::{NoteKind, PlanNote};

/// Beginnings of rows with such an id in the first column, behind the end of a line.
const REFUSED_BEGINNINGS: [&[u8]; 1] = [b"\n-"];

/// Says how many rows of a table have an id that its collection refuses.
pub(crate) fn refused_ids(table: &TableSchema, parts: &[RowPart]) -> Option<PlanNote> {
    let [key] = &table.primary_key[..] else { return None };
    let column = table.columns.iter().find(|column| column.name == *key)?;
    if !matches!(&*column.sql_type, "integer" | "bigint" | "smallint") {
        return None;
    }
    let condition = format!("WHERE \"{}\" < 0", key.replace('"', "\"\""));
    let parts = parts.iter().filter(|part| may_have_refused_ids(part, table, key));
    let parts: Vec<RowPart> = parts.map(|part| part.narrowed(&condition)).collect();
    let (mut reader, mut position) = (TableReader::new(&parts, Vec::new()), None);
    let ids = std::iter::from_fn(|| {
        reader.next_with(|part, row, _, is_first| {
            if is_first {
                position = part.columns_of(table).iter().position(|column| column == key);
            }
            Ok(position.and_then(|at| row.get(at)?.parse::<i64>().ok()))
        })
    });
    // A row that cannot be read is reported when it should come.
    let mut refused = ids.filter_map(|id| id.ok().flatten()).filter(|id| *id < 0);
    let first = refused.next()?;
    let count = 1 + refused.count();
    Some(PlanNote {
        kind: NoteKind::Missing,
        subject: format!("column {key}"),
        place: table.place.clone(),
        text: format!(
            "integer IDs start at 0: rows with a negative ID, and rows that reference them, \
             are not migrated ({count}, such as {first})"
        ),
        advice: format!(
            "change these IDs in the source, or convert {key} and the columns that reference it \
             to text; then dump again"
        ),
    })
}

/// Whether rows may have such an id, as far as that can be seen without reading them.
fn may_have_refused_ids(part: &RowPart, table: &TableSchema, key: &str) -> bool {
    let is_copy = !matches!(part.format, RowFormat::Inserts { .. });
    let is_database = matches!(part.source, RowSource::Query { .. });
    let columns = part.columns_of(table);
    if is_database || !is_copy || columns.first().is_none_or(|first| first != key) {
        return true;
    }
    part.has_words(&REFUSED_BEGINNINGS).unwrap_or(true)
}
