//! The rows of a CSV file (RFC 4180), each with the line that it begins on and its place in the
//! file. A value in quotes may have separators, line breaks and doubled quotes in it. A line ends
//! with LF, CR LF or CR. Rows without any value are passed over, as spreadsheets write them below a
//! table.

use std::borrow::Cow;
use std::io::{BufRead, BufReader, Read};

use super::{FilePosition, RECORD_BYTES_MAX, RecordReadError};

/// One row.
#[derive(Debug)]
pub(super) struct CsvRow {
    /// The line that it begins on.
    pub(super) line: u64,
    /// The line that it ends on.
    pub(super) last_line: u64,
    /// Where it begins.
    pub(super) start: u64,
    /// Its values.
    pub(super) fields: Vec<CsvField>,
}

/// A value of a row.
#[derive(Debug, Default)]
pub(super) struct CsvField {
    /// The value without quotes and the white space around them.
    pub(super) bytes: Vec<u8>,
    /// It stood in quotes.
    pub(super) quoted: bool,
}

impl CsvField {
    /// The value as a string. `Utf8Reader` has validated the input, so nothing is replaced.
    pub(super) fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.bytes)
    }
}

/// Where in a value the reader is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QuoteState {
    /// Before its first byte.
    Start,
    /// In one without quotes.
    Bare,
    /// Between quotes.
    Quoted,
    /// Behind a quote that ends it, or is the first of two.
    BehindQuote,
    /// In white space behind the quote that ended it.
    BehindValue,
}

/// Rows of an input.
pub(super) struct CsvReader<R> {
    input: BufReader<R>,
    pub(super) kept: KeptLayout,
    at: FilePosition,
    separator: u8,
}

/// What a reader keeps, although it is only layout in most files. `COPY` writes both as data.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub(super) struct KeptLayout {
    /// The white space around unquoted values.
    pub(super) has_white_space: bool,
    /// Rows of this many empty values.
    pub(super) empty_row_width: Option<usize>,
}

impl<R: Read> CsvReader<R> {
    /// Rows of an input that begins at a position of its file.
    pub(super) fn new(input: R, at: FilePosition, separator: u8) -> Self {
        Self {
            input: BufReader::with_capacity(1 << 16, input),
            kept: KeptLayout::default(),
            at,
            separator,
        }
    }

    /// Behind the last row.
    pub(super) fn position(&self) -> FilePosition {
        self.at.clone()
    }

    /// The next row, or nothing at the end.
    pub(super) fn next(&mut self) -> Result<Option<CsvRow>, RecordReadError> {
        loop {
            let begun = self.at.clone();
            let mut row = FieldSplitter::new(self.separator);
            row.keeps_white_space = self.kept.has_white_space;
            let Some(last_line) = self.read_row(&mut row, &begun)? else { return Ok(None) };
            if row.fields.iter().any(|field| field.quoted || !field.bytes.is_empty())
                || self.kept.empty_row_width == Some(row.fields.len())
            {
                return Ok(Some(CsvRow {
                    line: begun.line,
                    last_line,
                    start: begun.offset,
                    fields: row.fields,
                }));
            }
        }
    }

    /// Reads up to the end of a row, and returns its last line; nothing at the end of the input.
    fn read_row(
        &mut self,
        row: &mut FieldSplitter,
        begun: &FilePosition,
    ) -> Result<Option<u64>, RecordReadError> {
        loop {
            let bytes =
                self.input.fill_buf().map_err(|error| RecordReadError::new(self.at.line, error))?;
            if bytes.is_empty() {
                if row.place == QuoteState::Quoted {
                    return Err(RecordReadError::new(
                        begun.line,
                        "the quoted value that starts here has no closing quote",
                    ));
                }
                let is_row = self.at.offset > begun.offset;
                row.end_value();
                return Ok(is_row.then_some(self.at.line));
            }
            let taken = row.take(bytes);
            self.input.consume(taken.bytes);
            self.at = FilePosition {
                offset: self.at.offset + taken.bytes as u64,
                line: self.at.line + taken.lines,
            };
            match taken.end {
                None => {}
                Some(b'\r') => {
                    self.skip_line_feed()?;
                    return Ok(Some(self.at.line - 1));
                }
                Some(_) => return Ok(Some(self.at.line - 1)),
            }
            if self.at.offset - begun.offset > RECORD_BYTES_MAX {
                let why = match row.place {
                    QuoteState::Quoted => {
                        "the quoted value that starts here has no closing quote".to_owned()
                    }
                    _ => format!("this row is longer than {RECORD_BYTES_MAX} bytes"),
                };
                return Err(RecordReadError::new(begun.line, why));
            }
        }
    }

    /// Passes over the second half of CR LF.
    fn skip_line_feed(&mut self) -> Result<(), RecordReadError> {
        let next =
            self.input.fill_buf().map_err(|error| RecordReadError::new(self.at.line, error))?;
        if next.first() == Some(&b'\n') {
            self.input.consume(1);
            self.at.offset += 1;
        }
        Ok(())
    }
}

/// Result of consuming bytes.
struct ConsumedBytes {
    bytes: usize,
    /// Line ends among them.
    lines: u64,
    /// The byte that ended the row, if it did end.
    end: Option<u8>,
}

/// Takes a row apart, piece by piece.
struct FieldSplitter {
    separator: u8,
    keeps_white_space: bool,
    fields: Vec<CsvField>,
    field: CsvField,
    place: QuoteState,
    /// The last byte was a CR between quotes: an LF behind it begins no further line.
    behind_return: bool,
    /// Bytes of the value before the white space behind its quotes.
    value_bytes: usize,
}

impl FieldSplitter {
    fn new(separator: u8) -> Self {
        Self {
            separator,
            keeps_white_space: false,
            fields: Vec::new(),
            field: CsvField::default(),
            place: QuoteState::Start,
            behind_return: false,
            value_bytes: 0,
        }
    }

    /// Takes bytes up to the end of the row, or all.
    fn take(&mut self, bytes: &[u8]) -> ConsumedBytes {
        let mut lines = 0;
        for (place, &byte) in bytes.iter().enumerate() {
            self.place = match (self.place, byte) {
                (QuoteState::Quoted, b'"') => QuoteState::BehindQuote,
                (QuoteState::Quoted, _) => {
                    lines += u64::from(byte == b'\r' || (byte == b'\n' && !self.behind_return));
                    self.behind_return = byte == b'\r';
                    self.push(byte, QuoteState::Quoted)
                }
                (_, b'\r' | b'\n') => {
                    self.end_value();
                    return ConsumedBytes { bytes: place + 1, lines: lines + 1, end: Some(byte) };
                }
                (QuoteState::BehindQuote, b'"') => self.push(byte, QuoteState::Quoted),
                (_, separator) if separator == self.separator => self.end_value(),
                (QuoteState::Start, b' ' | b'\t') if self.keeps_white_space => {
                    self.push(byte, QuoteState::Start)
                }
                (QuoteState::Start, b' ' | b'\t') => QuoteState::Start,
                (QuoteState::Start, b'"') => {
                    self.field.bytes.clear();
                    self.field.quoted = true;
                    QuoteState::Quoted
                }
                (QuoteState::BehindQuote, b' ' | b'\t') => {
                    self.value_bytes = self.field.bytes.len();
                    self.push(byte, QuoteState::BehindValue)
                }
                (QuoteState::BehindValue, b' ' | b'\t') => self.push(byte, QuoteState::BehindValue),
                // Text after a closing quote belongs to the value, as in most programs.
                _ => self.push(byte, QuoteState::Bare),
            };
        }
        ConsumedBytes { bytes: bytes.len(), lines, end: None }
    }

    fn push(&mut self, byte: u8, place: QuoteState) -> QuoteState {
        self.field.bytes.push(byte);
        place
    }

    fn end_value(&mut self) -> QuoteState {
        let mut field = std::mem::take(&mut self.field);
        if self.place == QuoteState::BehindValue {
            field.bytes.truncate(self.value_bytes);
        } else if !field.quoted && !self.keeps_white_space {
            let white =
                field.bytes.iter().rev().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
            field.bytes.truncate(field.bytes.len() - white);
        }
        self.fields.push(field);
        QuoteState::Start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rows, a `'` before each value that stood in quotes.
    fn check(text: &str) -> String {
        check_separated(text, b',')
    }

    fn check_separated(text: &str, separator: u8) -> String {
        let mut rows = CsvReader::new(text.as_bytes(), FilePosition::START, separator);
        let mut shown = Vec::new();
        loop {
            match rows.next() {
                Ok(Some(row)) => {
                    let text = |field: &CsvField| {
                        let quote = if field.quoted { "'" } else { "" };
                        format!("{quote}{}", field.text())
                    };
                    let fields: Vec<_> = row.fields.iter().map(text).collect();
                    let breaks = row.fields.iter().map(|field| line_breaks(&field.bytes));
                    assert_eq!(row.last_line, row.line + breaks.sum::<u64>());
                    shown.push(format!("{}:{}", row.line, fields.join("|")));
                }
                Ok(None) => break,
                Err(broken) => {
                    shown.push(format!("{}!", broken.line));
                    break;
                }
            }
        }
        assert!(rows.position().offset <= text.len() as u64);
        shown.join(" ")
    }

    fn line_breaks(value: &[u8]) -> u64 {
        let text = String::from_utf8_lossy(value).replace("\r\n", "\n");
        text.matches(['\r', '\n']).count() as u64
    }

    #[test]
    fn csv_values_with_and_without_quotes_are_split() {
        assert_eq!(check("a,b\r\n1,2\r\n"), "1:a|b 2:1|2");
        assert_eq!(check("a,,\n\"\","), "1:a|| 2:'|");
        assert_eq!(check("\"a,\"\"b\"\"\",\"\"\n"), "1:'a,\"b\"|'");
        assert_eq!(check("5\" pipe,x\ny,z"), "1:5\" pipe|x 2:y|z");
        assert_eq!(check("\"a\"b,\"c\" d\n\"e\" ,f"), "1:'ab|'c d 2:'e|f");
    }

    #[test]
    fn csv_rows_may_span_lines() {
        assert_eq!(check("\"a\nb\",c\n\n\r\nd,e"), "1:'a\nb|c 5:d|e");
        assert_eq!(check("\"a\r\nb\"\r\nc"), "1:'a\r\nb 3:c");
        assert_eq!(check("a\n\"b\nc"), "1:a 2!");
        assert_eq!(check(""), "");
    }

    #[test]
    fn csv_line_ends_of_all_systems_are_read() {
        for end in ["\n", "\r\n", "\r"] {
            let text = "a,b\n\n1,\"x\ny\"\n3,4".replace('\n', end);
            assert_eq!(check(&text), format!("1:a|b 3:1|'x{end}y 5:3|4"), "{end:?}");
        }
        assert_eq!(check("a\r\nb\nc\rd"), "1:a 2:b 3:c 4:d");
    }

    #[test]
    fn csv_white_space_and_empty_rows_are_ignored() {
        assert_eq!(check("a, b ,\"c\" \n , ,\n 1 2 , \" x, y \"\n,,"), "1:a|b|'c 3:1 2|' x, y ");
        assert_eq!(check_separated("a; b\t\n1,5;\"x;y\"", b';'), "1:a|b 2:1,5|'x;y");
        assert_eq!(check_separated("a\t b\t\n\tx", b'\t'), "1:a|b| 2:|x");
    }
}
