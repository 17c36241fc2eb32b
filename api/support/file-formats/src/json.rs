//! A JSON array of objects, cut into its elements without reading the whole of it.

use std::io::Read;

use super::document::ObjectMembers;
use super::scan::{JsonScanner, ValueEnd, ValueFraming, last_line};
use super::{
    FilePosition, ImportDocument, ImportRecord, RECORD_BYTES_MAX, RecordReadError, RecordSource,
    SqlFileColumn,
};

/// The longest beginning of an object that holds the array, as CouchDB answers it.
const HEAD_BYTES_MAX: usize = 1 << 10;

/// Where in the array the reader is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ArrayPosition {
    /// Before the bracket that opens it.
    Before,
    /// Where its first element may stand, or its end.
    First,
    /// Behind an element: a comma or the end.
    BehindElement,
    /// Behind its end.
    End,
}

/// Records from the elements of an array.
pub struct JsonArraySource<R> {
    scanner: JsonScanner<R>,
    place: ArrayPosition,
    id_field: Option<String>,
    columns: Vec<SqlFileColumn>,
}

/// Whether a file that begins like this holds its records in an array, by itself or within the
/// answer of a CouchDB view.
#[must_use]
pub fn is_array(beginning: &[u8]) -> bool {
    let text = beginning.trim_ascii_start();
    text.first() == Some(&b'[') || head_bytes(text).is_some()
}

/// How long the beginning `{"total_rows":2,"offset":0,"rows":` of a CouchDB view is, up to its
/// array.
fn head_bytes(text: &[u8]) -> Option<usize> {
    let end = text.iter().take(HEAD_BYTES_MAX).position(|byte| *byte == b'[')?;
    let whole = [&text[..end], b"[]}"].concat();
    let ObjectMembers(members) = serde_json::from_slice(&whole).ok()?;
    let (rows, others) = members.split_last()?;
    let is_known = |name: &str| ["total_rows", "offset", "update_seq", "new_edits"].contains(&name);
    let is_view = matches!(&*rows.0, "rows" | "docs")
        && rows.1.get() == "[]"
        && others.iter().all(|(name, _)| is_known(name));
    is_view.then_some(end)
}

impl<R: Read> JsonArraySource<R> {
    /// Records from an input that begins at a position of its file: the start, or behind an
    /// element.
    pub fn new(input: R, at: FilePosition, id_field: Option<String>) -> Self {
        let place =
            if at.offset == 0 { ArrayPosition::Before } else { ArrayPosition::BehindElement };
        Self { scanner: JsonScanner::new(input, at), place, id_field, columns: Vec::new() }
    }

    /// Reads the records for a SQL table with these `columns`.
    #[must_use]
    pub fn with_columns(self, columns: &[SqlFileColumn]) -> Self {
        Self { columns: columns.to_vec(), ..self }
    }

    fn broken(&self, why: impl ToString) -> RecordReadError {
        RecordReadError::new(self.scanner.at.line, why)
    }

    /// Goes into the array.
    fn enter(&mut self) -> Result<(), RecordReadError> {
        match self.scanner.skip_space(None)? {
            Some(b'[') => self.scanner.skip(b'['),
            Some(b'{') if self.scanner.skip_head(head_bytes)? => self.scanner.skip(b'['),
            Some(_) => return Err(self.broken("the file is not a JSON array")),
            None => return Err(self.broken("the file is empty")),
        }
        self.place = ArrayPosition::First;
        Ok(())
    }

    /// Goes to the next element. False at the end of the file.
    fn find_element(&mut self) -> Result<bool, RecordReadError> {
        if self.place == ArrayPosition::Before {
            self.enter()?;
        }
        let next = self.scanner.skip_space(None)?;
        match (self.place, next) {
            // The rest of an object that holds the array.
            (ArrayPosition::End, None | Some(b'}' | b',')) => Ok(false),
            (ArrayPosition::End, Some(b'[')) => {
                self.place = ArrayPosition::Before;
                self.find_element()
            }
            (ArrayPosition::End, Some(_)) => {
                Err(self.broken("unexpected data after the end of the array"))
            }
            (_, None) => Err(self.broken("unexpected end of file inside the array")),
            (_, Some(b']')) => {
                self.scanner.skip(b']');
                self.place = ArrayPosition::End;
                self.find_element()
            }
            (ArrayPosition::BehindElement, Some(b',')) => {
                self.scanner.skip(b',');
                match self.scanner.skip_space(None)? {
                    Some(b']' | b',') => Err(self.broken("missing element after a comma")),
                    Some(_) => Ok(true),
                    None => Err(self.broken("unexpected end of file inside the array")),
                }
            }
            (ArrayPosition::BehindElement, Some(_)) => {
                Err(self.broken("missing comma between elements"))
            }
            (_, Some(b',')) => Err(self.broken("missing element before a comma")),
            (_, Some(_)) => Ok(true),
        }
    }
}

impl<R: Read + Send> RecordSource for JsonArraySource<R> {
    fn next(&mut self) -> Result<Option<ImportRecord>, RecordReadError> {
        if !self.find_element()? {
            return Ok(None);
        }
        let start = self.scanner.at.clone();
        let (text, end) = self.scanner.value(ValueFraming::Array)?;
        match end {
            ValueEnd::Whole => {}
            ValueEnd::Cut => {
                return Err(RecordReadError::new(
                    start.line,
                    "unexpected end of file inside this record",
                ));
            }
            ValueEnd::TooLong => {
                return Err(RecordReadError::new(
                    start.line,
                    format!("this record is longer than {RECORD_BYTES_MAX} bytes"),
                ));
            }
        }
        self.place = ArrayPosition::BehindElement;
        let content = ImportDocument::from_json(&text, self.id_field.as_deref(), &self.columns);
        Ok(Some(ImportRecord {
            line: start.line,
            last_line: last_line(start.line, &text),
            start: start.offset,
            next: self.scanner.at.clone(),
            content,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{check_resume, transcript};
    use super::*;

    fn open(bytes: &'static [u8], at: FilePosition) -> Box<dyn RecordSource> {
        Box::new(JsonArraySource::new(bytes, at, None))
    }

    fn check(text: &'static str) -> Vec<String> {
        transcript(&mut *open(text.as_bytes(), FilePosition::START))
    }

    #[test]
    fn json_array_elements_have_their_line() {
        let text =
            "[\n {\"a\": \"]}\\\"\", \"b\": [1, {}]},\n {\"a\":\n2},  7, \"x,y\",\n null\n]\n";
        let lines = check(text);
        assert_eq!(lines[0], r#"2: {"a": "]}\"", "b": [1, {}]}"#);
        assert_eq!(lines[1], "3: {\"a\":\n2}");
        assert!(
            lines[2].starts_with("4! ")
                && lines[3].starts_with("4! ")
                && lines[4].starts_with("5! "),
            "{lines:?}"
        );
        assert_eq!(lines.len(), 5);
        assert!(check("[]").is_empty() && check(" [ ] \n").is_empty());
    }

    #[test]
    fn json_array_errors_name_their_line() {
        for (text, says) in [
            ("", "1!! the file is empty"),
            ("{\"a\":1}\n{\"a\":2}", "not a JSON array"),
            ("7", "not a JSON array"),
            ("[{\"a\":1}\n{\"a\":2}]", "2!! missing comma"),
            ("[{\"a\":1},\n]", "2!! missing element"),
            ("[,{}]", "1!! missing element"),
            ("[{\"a\":1},\n{\"a\":", "2!! unexpected end of file inside this record"),
            ("[{\"a\":1}", "unexpected end of file inside the array"),
            ("[{}] x", "unexpected data after"),
        ] {
            let lines = check(text);
            assert!(lines.last().unwrap().contains(says), "{text}: {lines:?}");
        }
        assert_eq!(
            check("[{\"a\":},{\"a\":2}]")[1],
            r#"1: {"a":2}"#,
            "a bad element does not spoil the next"
        );
    }

    #[test]
    fn couchdb_view_rows_are_read_as_an_array() {
        let rows =
            r#"{"id":"a","key":"a","value":{"rev":"1-9"},"doc":{"_id":"a","_rev":"1-9","n":1}}"#;
        let text: &'static str =
            format!("{{\"total_rows\":1,\"offset\":0,\"rows\":[\n{rows}\n]}}\n").leak();
        assert!(
            is_array(text.as_bytes())
                && is_array(b" [")
                && !is_array(b"{\"rows\":1}")
                && !is_array(b"{\"a\":[]}")
        );
        assert_eq!(check(text), [r#"2: {"id":"a","n":1}"#]);
        assert_eq!(check("[{\"a\":1}]\n[{\"a\":2}]\n"), [r#"1: {"a":1}"#, r#"2: {"a":2}"#]);
    }

    #[test]
    fn json_array_resumes_behind_any_element() {
        check_resume(b"[ {\"a\":1},\n 7 ,\n\n{\"a\":[2,3]} ]\n[{\"a\":4}]", open);
    }
}
