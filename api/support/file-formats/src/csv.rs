//! Documents from the rows of a CSV file. The type of a value follows from its column or, in
//! exports, from its cell ([`cell`](super::cell)).

use std::io::Read;

use super::columns::{CsvColumns, columns_of_rows};
use super::document::{ImportDocument, quoted};
use super::foreign;
use super::rows::{CsvReader, CsvRow};
use super::types::ColumnFormat;
use super::{FileFormatError, FilePosition, ImportRecord, RecordReadError, RecordSource};

/// Conversion of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueConversion {
    /// They are what their columns say, or their cells.
    Inferred,
    /// All are texts, and what is empty is missing.
    Texts,
}

/// Records from rows.
pub struct CsvSource<R> {
    rows: CsvReader<R>,
    columns: CsvColumns,
    values: ValueConversion,
    /// The column that the id comes from.
    id_column: Option<usize>,
    /// Without an id a row is no record.
    needs_id: bool,
}

impl<R: Read> CsvSource<R> {
    /// Records from an input that begins at a position of its file: behind the row of names or
    /// behind a record. Without `columns` it begins with the row of names, and is written as
    /// exports are.
    ///
    /// # Errors
    /// When the first row cannot be names, or it is not clear which column has the ids.
    pub fn new(
        input: R,
        at: FilePosition,
        columns: Option<CsvColumns>,
        values: ValueConversion,
        id_field: Option<String>,
    ) -> Result<Self, FileFormatError> {
        let mut rows =
            CsvReader::new(input, at, columns.as_ref().map_or(b',', |columns| columns.separator));
        let columns = match columns {
            Some(columns) => columns,
            None => columns_of_rows(&mut rows)?,
        };
        let id_column = id_column(&columns.names, id_field.as_deref())?;
        Ok(Self { rows, columns, values, id_column, needs_id: id_field.is_some() })
    }

    fn document(&self, row: &CsvRow) -> Result<ImportDocument, String> {
        let names = &self.columns.names;
        let (fields, behind) = row.fields.split_at(names.len().min(row.fields.len()));
        if fields.len() < names.len()
            || behind.iter().any(|field| field.quoted || !field.bytes.is_empty())
        {
            return Err(match names.as_slice() {
                [name] => format!(
                    "the row has {} values, but '{name}' is the only column; if that \
                     line is a title, use --skip-lines",
                    row.fields.len()
                ),
                _ => format!(
                    "the row has {} values, but there are {} columns",
                    row.fields.len(),
                    names.len()
                ),
            });
        }
        let mut id = None;
        let mut values = Vec::with_capacity(fields.len());
        for (column, (name, field)) in names.iter().zip(fields).enumerate() {
            let text = &*field.text();
            if self.id_column == Some(column) {
                id = self
                    .value(ColumnFormat::Cell, text, field.quoted)?
                    .and_then(|value| id_of(text, &value));
            }
            let reading = self.columns.readings[column];
            // The id is written once, in front.
            let is_id = name == "id" || (name == foreign::ID && self.id_column.is_some());
            let value = if is_id { Ok(None) } else { self.value(reading, text, field.quoted) };
            values.push(value.map_err(|why| format!("invalid value in column '{name}': {why}"))?);
        }
        if self.needs_id && id.is_none() {
            let name = self.id_column.map_or("id", |column| &names[column]);
            return Err(format!("the ID column '{name}' is empty"));
        }
        Ok(ImportDocument { json: self.columns.document(id.as_deref(), &values), id })
    }

    fn value(
        &self,
        reading: ColumnFormat,
        text: &str,
        is_quoted: bool,
    ) -> Result<Option<String>, String> {
        match self.values {
            ValueConversion::Inferred => reading.value(text, is_quoted && !self.columns.all_quoted),
            ValueConversion::Texts => {
                Ok((!text.is_empty() && reading != ColumnFormat::Ignored).then(|| quoted(text)))
            }
        }
    }
}

/// The column that has the ids, if any has.
fn id_column(names: &[String], id_field: Option<&str>) -> Result<Option<usize>, FileFormatError> {
    let place = |wanted: &str| names.iter().position(|name| name == wanted);
    match (id_field, place("id"), place(foreign::ID)) {
        (None, Some(_), Some(_)) => Err(FileFormatError::new(
            "ambiguous ID column: the file has both 'id' and '_id'",
            "use --id-field id or --id-field _id; the other column is ignored",
        )),
        (None, id, foreign) => Ok(id.or(foreign)),
        (Some(field), ..) => match place(field) {
            Some(column) => Ok(Some(column)),
            None => Err(FileFormatError::new(
                format!("ID column '{field}' not found"),
                format!("available columns: {}", names.join(", ")),
            )),
        },
    }
}

/// Ids are texts, whatever they look like. `value` is what `cell` says.
fn id_of(cell: &str, value: &str) -> Option<String> {
    if value == "null" {
        return None;
    }
    let text: String = serde_json::from_str(value).unwrap_or_else(|_| cell.to_owned());
    Some(foreign::plain_id(text)).filter(|text| !text.is_empty())
}

impl<R: Read + Send> RecordSource for CsvSource<R> {
    fn next(&mut self) -> Result<Option<ImportRecord>, RecordReadError> {
        let Some(row) = self.rows.next()? else { return Ok(None) };
        let content = self.document(&row);
        Ok(Some(ImportRecord {
            line: row.line,
            last_line: row.last_line,
            start: row.start,
            next: self.rows.position(),
            content,
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use serde_json::Value;
    use serde_json::value::RawValue;

    use super::super::{cell, check_resume, columns_of, transcript};
    use super::*;

    fn open_with(
        bytes: &[u8],
        values: ValueConversion,
        id_field: Option<&str>,
    ) -> Result<Vec<String>, String> {
        let csv =
            CsvSource::new(bytes, FilePosition::START, None, values, id_field.map(str::to_owned));
        csv.map(|mut csv| transcript(&mut csv)).map_err(|unusable| unusable.to_string())
    }

    #[test]
    fn csv_rows_become_documents() {
        let text = b"id,name,n\n7,\"a \"\"b\"\"\",1\n8,,\n";
        let expected = [r#"2: {"id":"7","name":"a \"b\"","n":1}"#, r#"3: {"id":"8"}"#];
        assert_eq!(open_with(text, ValueConversion::Inferred, None).unwrap(), expected);
        let text = b"code,n\nNO,1\n,2\nnull,3\n";
        let lines = open_with(text, ValueConversion::Texts, Some("code")).unwrap();
        assert_eq!(
            lines,
            [
                r#"2: {"id":"NO","code":"NO","n":"1"}"#,
                "3! the ID column 'code' is empty",
                r#"4: {"id":"null","code":"null","n":"3"}"#
            ]
        );
        let lines = open_with(text, ValueConversion::Inferred, Some("code")).unwrap();
        assert_eq!(lines[2], "4! the ID column 'code' is empty");
    }

    #[test]
    fn csv_quotes_mark_texts_unless_all_values_have_them() {
        let rows = "\"7\",\"42\",\"\",\"[1]\"\n8,42,,null\n";
        let some = open_with(
            format!("id,\"a\",\"b\",\"c\"\n{rows}").as_bytes(),
            ValueConversion::Inferred,
            None,
        )
        .unwrap();
        assert_eq!(
            some,
            [r#"2: {"id":"7","a":"42","b":"","c":[1]}"#, r#"3: {"id":"8","a":42,"c":null}"#]
        );
        let all = open_with(
            format!("\"id\",\"a\",\"b\",\"c\"\n{rows}").as_bytes(),
            ValueConversion::Inferred,
            None,
        )
        .unwrap();
        assert_eq!(all, [r#"2: {"id":"7","a":42,"c":[1]}"#, r#"3: {"id":"8","a":42,"c":null}"#]);
    }

    #[test]
    fn csv_errors_name_the_line_of_their_row() {
        let text = b"a,b\n1,\"two\nlines\"\n\n3\n4,5,6\n7,8\n";
        let lines = open_with(text, ValueConversion::Inferred, None).unwrap();
        assert_eq!(
            lines,
            [
                r#"2: {"a":1,"b":"two\nlines"}"#,
                "5! the row has 1 values, but there are 2 columns",
                "6! the row has 3 values, but there are 2 columns",
                r#"7: {"a":7,"b":8}"#,
            ]
        );
    }

    #[test]
    fn csv_columns_need_names() {
        for (text, says) in
            [(&b""[..], "empty"), (b"a,,b\n", "column 2"), (b"a,a\n", "two columns")]
        {
            assert!(open_with(text, ValueConversion::Inferred, None).unwrap_err().contains(says));
        }
        assert!(
            open_with(b"a,b\n", ValueConversion::Inferred, Some("c")).unwrap_err().contains("a, b")
        );
    }

    #[test]
    fn csv_resumes_behind_any_row() {
        const FILES: [&[u8]; 2] = [
            b"a,b.c\n1,\"x\ny\"\n3\n\n\"4\",5\n\"6\",7\n",
            b"\"a\",\"b.c\"\n\"1\",\"x\"\n\"4\",\"5\"\n\"6\",\"7\"\n",
        ];
        for file in FILES {
            check_resume(file, |bytes, at| {
                // The first row tells of names and quotes, wherever reading goes on.
                let columns = (at.offset > 0).then(|| columns_of(file).unwrap());
                Box::new(
                    CsvSource::new(bytes, at, columns, ValueConversion::Inferred, None).unwrap(),
                )
            });
        }
    }

    /// Texts, most of them with something in them that a cell could be read wrongly by.
    fn text() -> impl Strategy<Value = String> {
        prop_oneof![
            any::<String>(),
            "[0-9eE.+-]{0,5}",
            "[ \\[\\]{}\",:\\\\\r\n\t1a]{0,8}",
            "null|true|True|FALSE|\\[\\]|\\{\\}|\\[1,2\\]|\\{\"a\":1\\}|\"\\[1\\]\"|\"a\"",
        ]
    }

    fn value() -> impl Strategy<Value = Value> {
        let scalar = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            text().prop_map(Value::from),
        ];
        let value = scalar.prop_recursive(3, 16, 3, |inner| {
            prop_oneof![
                vec(inner.clone(), 0..3).prop_map(Value::from),
                btree_map(name(), inner, 0..3)
                    .prop_map(|fields| Value::Object(fields.into_iter().collect())),
            ]
        });
        // A text may hold any document's JSON, and such a text again.
        prop_oneof![
            4 => value.clone(),
            1 => value.clone().prop_map(|value| Value::from(value.to_string())),
            1 => value.prop_map(|value| Value::from(Value::from(value.to_string()).to_string())),
        ]
    }

    fn name() -> impl Strategy<Value = String> {
        text().prop_map(|name| name.replace(['.', '$'], "_"))
    }

    /// The members of a document as they are written.
    fn members(json: &[u8]) -> BTreeMap<String, String> {
        let members: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(json).unwrap();
        members.into_iter().map(|(name, value)| (name, value.get().to_owned())).collect()
    }

    proptest! {
        #[test]
        fn csv_round_trip_keeps_documents(
            documents in vec((text(), btree_map(name(), value(), 0..5)), 1..4),
            line_end in prop_oneof![Just("\n"), Just("\r\n")],
        ) {
            let written: Vec<BTreeMap<String, String>> = documents
                .into_iter()
                .map(|(id, fields)| {
                    let id = ("id".to_owned(), Value::from(format!("x{id}")));
                    fields.into_iter().chain([id]).map(|(name, value)| (name, value.to_string())).collect()
                })
                .collect();
            let mut names: Vec<&String> = written.iter().flat_map(BTreeMap::keys).collect();
            names.retain(|name| *name != "id");
            names.sort();
            names.dedup();
            let mut file = b"id".to_vec();
            for name in &names {
                file.push(b',');
                cell::write_name(name, &mut file);
            }
            for document in &written {
                file.extend_from_slice(line_end.as_bytes());
                cell::write_json(&document["id"], &mut file);
                for name in &names {
                    file.push(b',');
                    document.get(*name).into_iter().for_each(|value| cell::write_json(value, &mut file));
                }
            }
            let mut csv = CsvSource::new(&file[..], FilePosition::START, None, ValueConversion::Inferred, None).unwrap();
            let mut read = Vec::new();
            while let Some(record) = csv.next().unwrap() {
                read.push(members(&record.content.unwrap().json));
            }
            prop_assert_eq!(read, written, "{}", String::from_utf8_lossy(&file));
        }
    }
}
