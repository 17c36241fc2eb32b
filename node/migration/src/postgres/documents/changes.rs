//! What is different in the documents of a table, found before any of them is moved.

use std::collections::BTreeMap;

use aerodb_ddl::SourceTable;

use crate::postgres::documents::DocumentWriter;
use crate::postgres::rows::{RowPart, RowSource};
use crate::postgres::table_reader::TableReader;
use crate::storable::ConversionLog;
use crate::{NoteCause, NoteKind, NoteSubject, PlanNote};

/// What `infinity`, `Infinity` and `NaN` have in them.
const INFINITE_WORDS: [&[u8]; 2] = [b"nfinity", b"NaN"];

/// Notes about values that are missing or become others. Tables of a dump are read for them if they
/// may have such values. Those of a running database are not: all would be sent twice.
pub(crate) fn changed_values(table: &SourceTable, parts: &[RowPart]) -> Vec<PlanNote> {
    let mut notes = unknown_columns(table, parts);
    if parts.iter().any(|part| matches!(part.source, RowSource::Query { .. })) {
        return notes;
    }
    let has = |is_it: fn(&str) -> bool| {
        table.fields.iter().any(|column| is_it(column.type_name.trim_end_matches("[]")))
    };
    // What cannot be read is reported when it should come.
    let has_infinite = || parts.iter().any(|part| part.has_words(&INFINITE_WORDS).unwrap_or(false));
    if has(may_change) || has(may_be_infinite) && has_infinite() {
        let mut log = ConversionLog::default();
        let mut writer = DocumentWriter::new(table);
        let mut reader = TableReader::new(parts, Vec::new());
        let rows = std::iter::from_fn(|| {
            reader.next_with(|part, row, number, is_first| {
                if is_first {
                    writer.begin_part(part);
                }
                writer.write(part, row, number, &mut log).map(drop)
            })
        });
        // A row that cannot come is reported when it should.
        rows.for_each(drop);
        notes.extend(log.into_notes());
    }
    let has_rows = parts.iter().any(|part| part.count != Some(0));
    for column in table.columns.iter().filter(|column| column.is_generated() && has_rows) {
        notes.push(PlanNote {
            kind: NoteKind::Missing,
            cause: NoteCause::Other,
            subject: NoteSubject::Column(column.name.clone()),
            place: table.place.clone(),
            text: "dumps do not include the values of generated columns".to_owned(),
            advice: "migrate from the database's connection string, or set the values in the app"
                .to_owned(),
        });
    }
    notes
}

/// Notes about the columns whose values [`changed_values`] would check in a dump.
pub(crate) fn describe_unchecked_values(table: &SourceTable) -> Vec<PlanNote> {
    let text = "the values are not checked in a running database: duplicate JSON keys can be lost";
    let columns = table.columns.iter().zip(&table.fields);
    let columns = columns.filter(|(_, it)| may_change(it.type_name.trim_end_matches("[]")));
    let notes = columns.map(|(column, _)| {
        let note = PlanNote::new(NoteKind::Differs, NoteSubject::Column(column.name.clone()), text);
        note.at(&table.place).advise("migrate from a dump to see which values change")
    });
    notes.collect()
}

/// Notes about columns of the rows that the table's definition lacks: it is older, or a part of it
/// cannot be read.
fn unknown_columns(table: &SourceTable, parts: &[RowPart]) -> Vec<PlanNote> {
    let mut unknown = BTreeMap::new();
    for part in parts {
        for name in &part.columns {
            if !table.columns.iter().any(|column| column.name == *name) {
                unknown.entry(name).or_insert_with(|| format!("{}{}", part.place, part.first));
            }
        }
    }
    let note = |(name, place): (&String, String)| PlanNote {
        kind: NoteKind::Missing,
        cause: NoteCause::Other,
        subject: NoteSubject::Column(name.clone()),
        place,
        text: "the column is not migrated, because it does not appear in any parsed table \
             definition"
            .to_owned(),
        advice: "dump the schema and the data at the same time".to_owned(),
    };
    unknown.into_iter().map(note).collect()
}

/// Whether values of a type often change in a document, as duplicate JSON keys do.
fn may_change(sql_type: &str) -> bool {
    matches!(sql_type, "json" | "jsonb")
}

/// Whether a type has values such as `infinity`, which are rare.
fn may_be_infinite(sql_type: &str) -> bool {
    let types = ["timestamp", "date", "real", "double precision", "numeric"];
    types.iter().any(|name| sql_type.starts_with(name))
}

#[cfg(test)]
mod tests {
    use aerodb_ddl::{AccessOptions, SourceKind, SqlStatement, read_source};

    use super::*;

    #[test]
    fn columns_whose_values_can_change_are_reported() {
        let text = "create table t (a jsonb, b numeric(8,2), c numeric, d text)".to_owned();
        let statements = vec![SqlStatement { text, place: String::new() }];
        let source = read_source(statements, SourceKind::Files, &AccessOptions::default());
        let notes = describe_unchecked_values(&source.unwrap().tables[0]);
        let subjects: Vec<_> = notes.iter().map(|note| note.subject.to_string()).collect();
        assert_eq!(subjects, ["column a"]);
    }
}
