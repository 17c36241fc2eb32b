//! Ids that are numbers in the database, and too large to be numbers here.

use crate::postgres::rows::{RowPart, TableRows};
use crate::postgres::table_reader::TableReader;
use crate::postgres::{DatabaseSchema, TableSchema};
use crate::{NoteKind, PlanNote};

/// The greatest integer id: JavaScript has no greater number exactly.
const ID_MAX: u64 = (1 << 53) - 1;
/// Rows of a table that are looked at. Large ids begin with the time, so all of them are large.
const SAMPLE_ROWS: usize = 100;

/// Makes texts of the ids of tables whose numbers are too large, such as those of Discord. Foreign
/// keys that lead there follow, since they are as the ids that they name.
pub(crate) fn large_ids_as_texts(schema: &mut DatabaseSchema, rows: &TableRows) -> Vec<PlanNote> {
    let mut notes = Vec::new();
    for table in &mut schema.tables {
        let [key] = &table.primary_key[..] else { continue };
        let is_key = |name: &str, sql_type: &str| name == key && sql_type == "bigint";
        let at = table.columns.iter().position(|column| is_key(&column.name, &column.sql_type));
        let parts = rows.get(&(table.schema.clone(), table.name.clone()));
        let (Some(at), Some(parts)) = (at, parts) else { continue };
        if !has_large_ids(table, key, parts) {
            continue;
        }
        notes.push(PlanNote {
            kind: NoteKind::Differs,
            subject: format!("column {key} of {}.{}", table.schema, table.name),
            place: table.place.clone(),
            text: "the column's values exceed 53 bits and are stored as strings".to_owned(),
            advice: "compare them as strings in the app, which also preserves their precision"
                .to_owned(),
        });
        "text".clone_into(&mut table.columns[at].sql_type);
    }
    notes
}

fn has_large_ids(table: &TableSchema, key: &str, parts: &[RowPart]) -> bool {
    let parts: Vec<RowPart> = parts.iter().map(|part| part.beginning(SAMPLE_ROWS)).collect();
    let mut reader = TableReader::new(&parts, Vec::new());
    let ids = std::iter::from_fn(|| {
        reader.next_with(|part, row, _, _| {
            let at = part.columns_of(table).iter().position(|column| column == key);
            Ok(at.and_then(|at| row.get(at)?.parse::<u64>().ok()))
        })
    });
    // A row that cannot be read is reported when it should come.
    ids.take(SAMPLE_ROWS).filter_map(|id| id.ok().flatten()).any(|id| id > ID_MAX)
}
