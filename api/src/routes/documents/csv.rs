//! Documents as CSV (RFC 4180): one row each. How values are written,
//! [`cell`](aerodb_file_formats::cell) says: an import makes the same documents of the rows.

use std::collections::HashSet;

use aerodb_engine::json::{FieldPath, Value};
use aerodb_engine::view::Grouping;
use aerodb_file_formats::cell;

use aerodb_api_http::error::{Code, Problem};

/// Separator of cells.
const SEPARATOR: u8 = b',';
const ROW_END: &[u8] = b"\r\n";

/// Columns of every table: first the id, last the system's fields.
const FIRST: &str = "id";
const LAST: [&str; 3] = ["_revision", "_created_at", "_updated_at"];

/// The columns of a table.
#[derive(Debug)]
pub(super) struct ExportColumns(Vec<ExportColumn>);

#[derive(Debug)]
struct ExportColumn {
    name: String,
    /// Where the cells are taken from; without one, from the field of that name.
    path: Option<FieldPath>,
}

/// The fields that documents turn out to have.
#[derive(Debug)]
pub(super) struct ColumnDiscovery {
    max: usize,
    names: Vec<String>,
    known: HashSet<String>,
}

impl ColumnDiscovery {
    /// None yet, and room for `max`.
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            names: Vec::new(),
            known: LAST.into_iter().chain([FIRST]).map(str::to_owned).collect(),
        }
    }

    /// Adds the fields of `document` that are new.
    pub(super) fn add(&mut self, document: &Value) -> Result<(), Problem> {
        for (name, _) in document.as_object().unwrap_or_default() {
            if self.known.contains(name) {
                continue;
            }
            if self.names.len() >= self.max {
                let detail = format!(
                    "the documents have more than {} fields; use `select` to choose the columns",
                    self.max
                );
                return Err(Problem::new(Code::QueryTooExpensive, detail));
            }
            self.known.insert(name.clone());
            self.names.push(name.clone());
        }
        Ok(())
    }

    /// The table of all of them.
    pub(super) fn table(self) -> ExportColumns {
        let names = [FIRST.to_owned()].into_iter().chain(self.names).chain(LAST.map(str::to_owned));
        ExportColumns(names.map(|name| ExportColumn { name, path: None }).collect())
    }
}

impl ExportColumns {
    /// The columns that were asked for, after the id and the revision.
    pub(super) fn selected(paths: impl Iterator<Item = String>) -> Self {
        let mut columns = vec![
            ExportColumn { name: FIRST.into(), path: None },
            ExportColumn { name: LAST[0].into(), path: None },
        ];
        for name in paths {
            if columns.iter().all(|column| column.name != name) {
                columns.push(ExportColumn { path: FieldPath::parse(&name).ok(), name });
            }
        }
        Self(columns)
    }

    /// The columns of groups: what they are made by, and their figures. Their names are those of
    /// the answer.
    pub(super) fn groups(grouping: &Grouping) -> Self {
        let names = grouping.group_by.iter().map(FieldPath::to_string);
        let names = names.chain(grouping.aggregates.iter().map(|(name, _)| name.clone()));
        Self(names.map(|name| ExportColumn { name, path: None }).collect())
    }

    /// The first row.
    pub(super) fn header(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (position, column) in self.0.iter().enumerate() {
            separate(position, &mut out);
            cell::write_name(&column.name, &mut out);
        }
        out.extend_from_slice(ROW_END);
        out
    }

    /// Appends the row of `document`.
    pub(super) fn row(&self, document: &Value, out: &mut Vec<u8>) {
        for (position, column) in self.0.iter().enumerate() {
            separate(position, out);
            match &column.path {
                None => document.get(&column.name).into_iter().for_each(|value| write(value, out)),
                Some(path) => reached(path, document, out),
            }
        }
        out.extend_from_slice(ROW_END);
    }
}

/// Writes the value at `path`. Values within an array of objects become one array.
fn reached(path: &FieldPath, document: &Value, out: &mut Vec<u8>) {
    let mut found = Vec::new();
    path.any(document, &mut |value| {
        found.push(value);
        false
    });
    match found[..] {
        [] => {}
        [value] => write(value, out),
        _ => write(&Value::Array(found.into_iter().cloned().collect()), out),
    }
}

fn separate(position: usize, out: &mut Vec<u8>) {
    if position > 0 {
        out.push(SEPARATOR);
    }
}

fn write(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::String(text) => cell::write_text(text, out),
        other => cell::write_json(&other.to_string(), out),
    }
}

#[cfg(test)]
mod tests {
    use aerodb_file_formats::{CsvSource, FilePosition, RecordSource, ValueConversion};

    use super::*;

    #[test]
    fn csv_export_of_groups_has_their_columns() {
        let grouping = Grouping {
            group_by: vec![FieldPath::parse("a.b").unwrap()],
            aggregates: vec![("n".to_owned(), aerodb_engine::view::Aggregate::Count(None))],
        };
        let table = ExportColumns::groups(&grouping);
        let mut rows = table.header();
        table.row(
            &aerodb_engine::json::parse(br#"{"a.b":"x","n":3}"#, &aerodb_engine::json::STORED)
                .unwrap(),
            &mut rows,
        );
        assert_eq!(rows, b"a.b,n\r\nx,3\r\n");
    }

    fn value(text: &str) -> Value {
        aerodb_engine::json::parse(text.as_bytes(), &Default::default()).unwrap()
    }

    fn check(columns: &ExportColumns, documents: &[&str]) -> String {
        let mut out = columns.header();
        for document in documents {
            columns.row(&value(document), &mut out);
        }
        String::from_utf8(out).unwrap()
    }

    const DOCUMENTS: [&str; 3] = [
        r#"{"id":"a","_revision":1,"_created_at":"t","_updated_at":"t","n":1.0,"s":"x,\"y\"\n","o":{"k":[1]}}"#,
        r#"{"id":"b","_revision":2,"_created_at":"t","_updated_at":"t","s":"","z":null}"#,
        r#"{"id":"c","_revision":3,"_created_at":"t","_updated_at":"t","z":true}"#,
    ];

    #[test]
    fn csv_export_finds_all_fields_of_all_documents() {
        let mut fields = ColumnDiscovery::new(4);
        for document in DOCUMENTS {
            fields.add(&value(document)).unwrap();
        }
        assert_eq!(
            fields.add(&value(r#"{"one_more":1}"#)).unwrap_err().code(),
            Code::QueryTooExpensive
        );
        let expected = "id,n,s,o,z,_revision,_created_at,_updated_at\r\n\
                        a,1.0,\"x,\"\"y\"\"\n\",\"{\"\"k\"\":[1]}\",,1,t,t\r\n\
                        b,,\"\",,null,2,t,t\r\n\
                        c,,,,true,3,t,t\r\n";
        assert_eq!(check(&fields.table(), &DOCUMENTS), expected);
    }

    #[test]
    fn csv_export_has_the_selected_columns() {
        let columns = ExportColumns::selected(
            ["o.k".to_owned(), "id".to_owned(), "l.v".to_owned(), "p.1".to_owned()].into_iter(),
        );
        let documents =
            [DOCUMENTS[0], r#"{"id":"d","_revision":4,"l":[{"v":1},{"v":"x"}],"p":[7,8]}"#];
        let expected = "id,_revision,o.k,l.v,p.1\r\na,1,\"[1]\",,\r\nd,4,,\"[1,\"\"x\"\"]\",8\r\n";
        assert_eq!(check(&columns, &documents), expected);
    }

    #[test]
    fn csv_export_is_imported_as_equal_documents() {
        let documents = [
            r#"{"id":"1","s":"1","a":[],"o":{"k":"1.0","l":1.0},"_revision":1,"_created_at":"t","_updated_at":"t"}"#,
            r#"{"id":"[]","s":"[]","a":null,"o":18446744073709551615,"_revision":2,"_created_at":"t"}"#,
            r#"{"id":"x","s":"","o":"null","_revision":3,"_created_at":"t","_updated_at":"t"}"#,
        ];
        let mut fields = ColumnDiscovery::new(9);
        documents.iter().for_each(|document| fields.add(&value(document)).unwrap());
        assert_eq!(read(&check(&fields.table(), &documents)), documents.map(value));
        // Selected fields keep their place.
        let selected = ExportColumns::selected(["o.k".to_owned(), "o.l".to_owned()].into_iter());
        let expected = [
            r#"{"id":"1","_revision":1,"o":{"k":"1.0","l":1.0}}"#,
            r#"{"id":"[]","_revision":2}"#,
            r#"{"id":"x","_revision":3}"#,
        ];
        assert_eq!(read(&check(&selected, &documents)), expected.map(value));
    }

    /// The documents that an import makes of a file.
    fn read(file: &str) -> Vec<Value> {
        let mut csv = CsvSource::new(
            file.as_bytes(),
            FilePosition::START,
            None,
            ValueConversion::Inferred,
            None,
        )
        .unwrap();
        let mut documents = Vec::new();
        while let Some(record) = csv.next().unwrap() {
            documents.push(value(std::str::from_utf8(&record.content.unwrap().json).unwrap()));
        }
        documents
    }

    #[test]
    fn csv_export_without_documents_has_a_header() {
        assert_eq!(
            check(&ColumnDiscovery::new(9).table(), &[]),
            "id,_revision,_created_at,_updated_at\r\n"
        );
    }
}
