//! The columns of a CSV file, as its first row names them, and the documents that its rows become.
//!
//! A name with dots leads to a field within a field, as `select` writes it: `b.c` becomes
//! `{"b":{"c":..}}`. Fields that `select` took out of an array become objects too.

use std::collections::BTreeMap;
use std::io::Read;

use super::document::quoted;
use super::rows::CsvReader;
use super::types::ColumnFormat;
use super::{FileFormatError, FilePosition};

/// How many fields a name may lead through: as many as a path of a node has segments.
const SEGMENTS_MAX: usize = 32;

/// The columns of a file.
#[derive(Clone, Debug)]
pub struct CsvColumns {
    /// Their names, in their order; an empty one where there is none.
    pub(super) names: Vec<String>,
    /// How each is read.
    pub(super) readings: Vec<ColumnFormat>,
    /// All names are in quotes: the program that wrote the file quotes everything, so quotes around
    /// values say nothing.
    pub(super) all_quoted: bool,
    /// Separator of values.
    pub(super) separator: u8,
    /// Behind the row of names.
    pub(super) records: FilePosition,
    fields: FieldTree,
}

/// The fields of an object, in the order in which columns first lead to them.
#[derive(Clone, Debug, Default)]
struct FieldTree {
    /// Each with its name as JSON and a colon.
    members: Vec<(String, FieldNode)>,
    /// Where in the list a name is.
    places: BTreeMap<String, usize>,
}

/// Content of a field.
#[derive(Clone, Debug)]
enum FieldNode {
    /// The value in this column.
    Value(usize),
    /// Fields of its own.
    Fields(FieldTree),
}

/// The columns of a file as exports write it: commas between values, names in the first row, types
/// in each cell.
///
/// # Errors
/// When its first row cannot be read, or what it holds cannot be names.
pub fn columns_of(input: impl Read) -> Result<CsvColumns, FileFormatError> {
    columns_of_rows(&mut CsvReader::new(input, FilePosition::START, b','))
}

/// The columns of rows as exports write them.
pub(super) fn columns_of_rows(
    rows: &mut CsvReader<impl Read>,
) -> Result<CsvColumns, FileFormatError> {
    CsvColumns::read(rows, b',', UnnamedColumn::Refused)
}

/// Treatment of a column without a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnnamedColumn {
    /// The names are no good.
    Refused,
    /// Its values have to say whether it can be left out.
    Kept,
}

impl CsvColumns {
    /// Reads the row of names.
    pub(super) fn read(
        rows: &mut CsvReader<impl Read>,
        separator: u8,
        unnamed: UnnamedColumn,
    ) -> Result<Self, FileFormatError> {
        let row = match rows.next() {
            Ok(Some(row)) => row,
            Ok(None) => return Err(unusable("the file is empty")),
            Err(broken) => return Err(unusable(broken.why)),
        };
        let all_quoted = row.fields.iter().all(|field| field.quoted);
        let (mut names, mut fields) = (Vec::new(), FieldTree::default());
        for (column, field) in row.fields.iter().enumerate() {
            let name = &*field.text();
            // Where quotes say something, they say that a name is exactly this.
            let is_exact = field.quoted && !all_quoted;
            let name = if is_exact { name } else { name.trim() };
            if name.is_empty() && !is_exact {
                if unnamed == UnnamedColumn::Refused {
                    return Err(no_name(column, ""));
                }
                names.push(String::new());
                continue;
            }
            let path: Vec<&str> = name.split('.').collect();
            check_path(name, &path)?;
            if !fields.add(&path, column) {
                return Err(unusable(clash(name, &names)));
            }
            names.push(name.to_owned());
        }
        let readings = vec![ColumnFormat::Cell; names.len()];
        Ok(Self { names, readings, all_quoted, separator, records: rows.position(), fields })
    }

    /// Their names; an empty one where there is none.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Where the first record may begin.
    #[must_use]
    pub fn records(&self) -> &FilePosition {
        &self.records
    }

    /// Summary of the options that decide how rows become documents, to compare two reads of a
    /// file.
    #[must_use]
    pub fn manner(&self) -> String {
        let Self { names, readings, all_quoted, separator, .. } = self;
        serde_json::json!([names, readings, all_quoted, separator]).to_string()
    }

    /// Whether a column belongs to a field.
    pub(super) fn is_named(&self, column: usize) -> bool {
        !self.names[column].is_empty()
            || self
                .fields
                .places
                .get("")
                .is_some_and(|place| matches!(self.fields.members[*place].1, FieldNode::Value(named) if named == column))
    }

    /// The document with this id and these values of the columns, all as JSON.
    pub(super) fn document(&self, id: Option<&str>, values: &[Option<String>]) -> Vec<u8> {
        let mut json = String::from("{");
        if let Some(id) = id {
            json.push_str("\"id\":");
            json.push_str(&quoted(id));
        }
        self.fields.write(values, &mut json);
        json.push('}');
        json.into_bytes()
    }
}

fn unusable(why: impl Into<String>) -> FileFormatError {
    FileFormatError::new("invalid CSV header row", why)
}

/// Why a column without a name stands against a file.
pub(super) fn no_name(column: usize, but: &str) -> FileFormatError {
    unusable(format!("column {} has no name{but}", column + 1))
}

fn check_path(name: &str, path: &[&str]) -> Result<(), FileFormatError> {
    let why = match path {
        _ if path.iter().any(|name| name.starts_with('$')) => "field names cannot start with `$`",
        [_] => return Ok(()),
        ["id", ..] => "the document ID is a string and cannot have nested fields",
        _ if path.contains(&"") => {
            "dots separate nested fields, and one of the field names is empty"
        }
        _ if path.len() > SEGMENTS_MAX => "the field is nested too deeply",
        _ => return Ok(()),
    };
    let shown: String = name.chars().take(64).collect();
    Err(unusable(format!("'{shown}': {why}; rename the column")))
}

/// Why a name cannot stand beside those before it.
fn clash(name: &str, names: &[String]) -> String {
    let is_within = |inner: &str, outer: &str| {
        inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('.'))
    };
    match names.iter().find(|other| is_within(name, other) || is_within(other, name)) {
        Some(other) => {
            format!(
                "'{other}' and '{name}' conflict: a field cannot have both a value and \
                 nested fields; rename one of the columns"
            )
        }
        None => format!("two columns are named '{name}'; rename one of them"),
    }
}

impl FieldTree {
    /// Adds the field that `path` leads to. False if another column stands in its way.
    fn add(&mut self, path: &[&str], column: usize) -> bool {
        let [name, rest @ ..] = path else { return false };
        let end = self.members.len();
        let place = *self.places.entry((*name).to_owned()).or_insert(end);
        if place == end {
            let holds = if rest.is_empty() {
                FieldNode::Value(column)
            } else {
                FieldNode::Fields(Self::default())
            };
            self.members.push((format!("{}:", quoted(name)), holds));
        }
        match &mut self.members[place].1 {
            FieldNode::Value(taken) => rest.is_empty() && *taken == column,
            FieldNode::Fields(fields) => fields.add(rest, column),
        }
    }

    /// Appends those that are not missing.
    fn write(&self, values: &[Option<String>], json: &mut String) {
        for (name, holds) in &self.members {
            let before = json.len();
            if !json.ends_with('{') {
                json.push(',');
            }
            json.push_str(name);
            let begun = json.len();
            match holds {
                FieldNode::Value(column) => {
                    json.push_str(values[*column].as_deref().unwrap_or_default())
                }
                FieldNode::Fields(fields) => {
                    json.push('{');
                    fields.write(values, json);
                    match json.ends_with('{') {
                        true => json.truncate(begun),
                        false => json.push('}'),
                    }
                }
            }
            if json.len() == begun {
                json.truncate(before);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(first_row: &str, values: &[&str], expected: &str) {
        let columns = columns_of(first_row.as_bytes()).unwrap();
        let values: Vec<_> =
            values.iter().map(|value| (!value.is_empty()).then(|| (*value).to_owned())).collect();
        assert_eq!(String::from_utf8(columns.document(Some("x"), &values)).unwrap(), expected);
    }

    #[test]
    fn column_names_with_dots_are_nested_fields() {
        check(
            "a,b.c,d,b.e.f",
            &["1", "2", "3", "4"],
            r#"{"id":"x","a":1,"b":{"c":2,"e":{"f":4}},"d":3}"#,
        );
        check("a,b.c,d,b.e.f", &["", "{}", "", ""], r#"{"id":"x","b":{"c":{}}}"#);
        check("a,b.c,d,b.e.f", &["", "", "3", ""], r#"{"id":"x","d":3}"#);
        check("a,b.c,d,b.e.f", &["", "", "", ""], r#"{"id":"x"}"#);
        check("a.0,\"b \",\"\"", &["1", "2", "3"], r#"{"id":"x","a":{"0":1},"b ":2,"":3}"#);
    }

    #[test]
    fn invalid_column_names_are_refused() {
        let deep = "a.".repeat(SEGMENTS_MAX) + "a";
        for (first_row, says) in [
            ("", "empty"),
            ("a,,b", "column 2 has no name"),
            ("\"a\",\"\"", "column 2 has no name"),
            ("a, a", "two columns are named 'a'"),
            ("b,b.c", "'b' and 'b.c'"),
            ("b.c.d,a,b.c", "'b.c.d' and 'b.c'"),
            ("b.c,b.c", "two columns"),
            ("id,id.a", "is a string"),
            ("No.,a", "'No.': dots separate"),
            ("a..b", "dots separate"),
            ("$a", "cannot start with `$`"),
            ("a.$b", "cannot start with `$`"),
            (deep.as_str(), "nested too deeply"),
        ] {
            let why = columns_of(first_row.as_bytes()).unwrap_err().to_string();
            assert!(why.contains(says), "{first_row}: {why}");
        }
    }
}
