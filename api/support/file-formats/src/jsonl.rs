//! JSON objects, one after the other: one a line (JSON Lines), or each over several lines, or
//! several on one.

use std::io::Read;

use super::scan::{JsonScanner, ValueEnd, ValueFraming, last_line};
use super::{
    FilePosition, ImportDocument, ImportRecord, RECORD_BYTES_MAX, RecordReadError, RecordSource,
    SqlFileColumn,
};

/// Records from objects.
pub struct JsonlSource<R> {
    scanner: JsonScanner<R>,
    id_field: Option<String>,
    columns: Vec<SqlFileColumn>,
}

impl<R: Read> JsonlSource<R> {
    /// Records from an input that begins at a position of its file.
    pub fn new(input: R, at: FilePosition, id_field: Option<String>) -> Self {
        Self { scanner: JsonScanner::new(input, at), id_field, columns: Vec::new() }
    }

    /// Reads the records for a SQL table with these `columns`.
    #[must_use]
    pub fn with_columns(self, columns: &[SqlFileColumn]) -> Self {
        Self { columns: columns.to_vec(), ..self }
    }
}

impl<R: Read + Send> RecordSource for JsonlSource<R> {
    fn next(&mut self) -> Result<Option<ImportRecord>, RecordReadError> {
        // Commas stand between objects that were taken out of an array.
        if self.scanner.skip_space(Some(b','))?.is_none() {
            return Ok(None);
        }
        let start = self.scanner.at.clone();
        let (text, end) = self.scanner.value(ValueFraming::Lines)?;
        let content = match end {
            ValueEnd::TooLong => Err(format!("the line is longer than {RECORD_BYTES_MAX} bytes")),
            ValueEnd::Whole | ValueEnd::Cut => {
                ImportDocument::from_json(&text, self.id_field.as_deref(), &self.columns)
            }
        };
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
        Box::new(JsonlSource::new(bytes, at, None))
    }

    #[test]
    fn jsonl_errors_name_their_line() {
        let text = b"{\"a\":1}\n\n  \n{\"a\":}\r\n{\"a\":2}\r\n[3]\n{\"a\":\"\xff\"}\n{\"a\":4}";
        let lines = transcript(&mut *open(text, FilePosition::START));
        assert_eq!(lines.len(), 6);
        assert_eq!(lines[0], r#"1: {"a":1}"#);
        assert!(lines[1].starts_with("4! expected value (column 6)"), "{}", lines[1]);
        assert_eq!(lines[2], r#"5: {"a":2}"#);
        assert!(lines[3].starts_with("6! ") && lines[4].starts_with("7! "), "{lines:?}");
        assert_eq!(lines[5], r#"8: {"a":4}"#);
    }

    #[test]
    fn jsonl_objects_may_take_several_lines_or_share_one() {
        let text = b"{\n  \"a\": [\n{\"b\": \"}\"},\n{}\n]\n}\r\n{\"a\":2}{\"a\":3}\r{\"a\":4},\n{\"a\":5},\n";
        let lines = transcript(&mut *open(text, FilePosition::START));
        assert_eq!(lines.len(), 5, "{lines:?}");
        assert!(lines[0].starts_with("1: {"), "{}", lines[0]);
        assert_eq!(
            lines[1..],
            [r#"7: {"a":2}"#, r#"7: {"a":3}"#, r#"7: {"a":4}"#, r#"8: {"a":5}"#]
        );
    }

    #[test]
    fn jsonl_object_that_is_cut_off_does_not_spoil_the_next() {
        for cut in ["{\"a\":1,", "{\"a\":\"x", "{\"a\":{\"b\":[1]", "{\"a\"", "{"] {
            let text: &'static str = format!("{cut}\n{{\"a\":2}}\n").leak();
            let lines = transcript(&mut *open(text.as_bytes(), FilePosition::START));
            assert!(lines[0].starts_with("1! "), "{cut}: {lines:?}");
            assert_eq!(lines[1..], [r#"2: {"a":2}"#], "{cut}");
        }
    }

    #[test]
    fn jsonl_resumes_behind_any_record() {
        check_resume(b"{\"a\":1}\n\n{\"a\":}\n{\"a\":2}{\"a\":\n3}\nx y\n\n{\"a\":4}", open);
    }

    #[test]
    fn jsonl_line_over_the_limit_does_not_spoil_the_next() {
        let long = std::io::repeat(b'x').take(RECORD_BYTES_MAX + 5);
        let mut source =
            JsonlSource::new(long.chain(&b"\n{\"a\":1}\n"[..]), FilePosition::START, None);
        let lines = transcript(&mut source);
        assert!(lines[0].starts_with("1! the line is longer than"), "{}", lines[0]);
        assert_eq!(lines[1..], [r#"2: {"a":1}"#]);
    }
}
