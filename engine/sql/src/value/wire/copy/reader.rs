//! Splits the data of `COPY FROM` into rows and fields. Messages can end anywhere in a row.

use std::ops::Range;

use memchr::{memchr2, memchr3};

use super::format::{CopyFormat, CopySyntax, HeaderLine};
use super::{BINARY_SIGNATURE, BINARY_TRAILER, END_MARKER};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::wire::{ByteReader, decode_utf8};

/// The capacity that a buffer keeps after a large row.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// A reusable buffer for the fields of a row.
#[derive(Default)]
pub struct CopyRow {
    bytes: Vec<u8>,
    fields: Vec<Option<Range<usize>>>,
}

impl CopyRow {
    /// The fields, without quotes and escapes. `None` is a null.
    pub fn fields(&self) -> impl Iterator<Item = Option<&[u8]>> {
        self.fields.iter().map(|range| range.clone().map(|range| &self.bytes[range]))
    }

    /// The total size of the fields.
    pub(super) fn count_bytes(&self) -> usize {
        self.bytes.len()
    }

    fn push(&mut self, field: Option<&[u8]>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(field.unwrap_or_default());
        self.fields.push(field.map(|field| start..start + field.len()));
    }
}

/// An incremental parser. After each [`Self::push`], call [`Self::read_row`] until it returns
/// false.
pub struct CopyReader {
    format: CopyFormat,
    buffer: Vec<u8>,
    /// Where the unread input starts in `buffer`.
    start: usize,
    /// The bytes of the input that are known to belong to the current line.
    scanned: usize,
    /// Whether a CSV quote is open after those bytes.
    is_in_quotes: bool,
    /// How the first line ended. All others must end in the same way.
    line_ending: Option<&'static [u8]>,
    expects_header: bool,
    /// The data had an end marker.
    has_ended: bool,
    /// The client has sent everything.
    is_complete: bool,
}

fn reject_data(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, message)
}

impl CopyReader {
    /// Creates a reader. It buffers a row of any size, so the caller must limit
    /// [`Self::count_buffered_bytes`].
    pub fn new(format: CopyFormat) -> Self {
        Self {
            buffer: Vec::new(),
            start: 0,
            scanned: 0,
            is_in_quotes: false,
            line_ending: None,
            expects_header: format.syntax == CopySyntax::Binary
                || format.header != HeaderLine::Absent,
            has_ended: false,
            is_complete: false,
            format,
        }
    }

    fn input(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// Adds data. All complete rows must have been read.
    pub fn push(&mut self, data: &[u8]) {
        self.buffer.drain(..self.start);
        self.start = 0;
        self.buffer.extend_from_slice(data);
        // Free the memory of an earlier large row.
        self.buffer.shrink_to(KEPT_BYTES_MAX.max(2 * self.buffer.len()));
    }

    /// The size of the data that it holds.
    pub fn count_buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Declares that no more data follows.
    pub fn mark_complete(&mut self) {
        self.is_complete = true;
    }

    /// Whether [`Self::mark_complete`] was called.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Reads the next row into `row`. Returns false unless all of it has arrived.
    pub fn read_row(&mut self, row: &mut CopyRow) -> SqlResult<bool> {
        row.bytes.clear();
        row.bytes.shrink_to(KEPT_BYTES_MAX);
        row.fields.clear();
        if self.format.syntax == CopySyntax::Binary {
            return self.read_binary_row(row);
        }
        while !self.has_ended {
            let Some(range) = self.read_line()? else { return Ok(false) };
            let line = &self.buffer[range];
            if line == END_MARKER {
                self.has_ended = true;
            } else if !std::mem::take(&mut self.expects_header) {
                return self.split_line(line, row).map(|()| true);
            } else if self.format.header == HeaderLine::Matching {
                self.check_header(line)?;
            } else {
                // psql sends a whole UTF-16 file as one line, which must not be skipped silently.
                decode_utf8(line)?;
            }
        }
        // Older clients end CSV data with the marker too. Elsewhere in CSV it may be meant as a
        // value, so the rows after it must not be dropped silently.
        if self.format.syntax == CopySyntax::Csv && !self.input().is_empty() {
            return Err(reject_data("received data after the end marker: quote the value \\."));
        }
        self.start = self.buffer.len();
        Ok(false)
    }

    /// Advances to the next byte that can affect where the line ends, and returns it.
    fn skip_plain_bytes(&mut self) -> Option<u8> {
        let CopyFormat { syntax, quote, escape, .. } = self.format;
        let rest = self.input().get(self.scanned..)?;
        let found = if self.is_in_quotes {
            memchr2(quote, escape, rest)
        } else {
            memchr3(if syntax == CopySyntax::Csv { quote } else { b'\\' }, b'\n', b'\r', rest)
        };
        let plain_bytes = found.unwrap_or(rest.len());
        self.scanned += plain_bytes;
        self.input().get(self.scanned).copied()
    }

    /// Consumes the next complete line, and returns its range in the buffer. Escaped or quoted line
    /// breaks do not end it.
    fn read_line(&mut self) -> SqlResult<Option<Range<usize>>> {
        let CopyFormat { syntax, quote, escape, .. } = self.format;
        while let Some(byte) = self.skip_plain_bytes() {
            let next = self.input().get(self.scanned + 1).copied();
            // Wait for one byte of lookahead, which escapes and `\r\n` need. Only `\n` needs none.
            if next.is_none() && byte != b'\n' && !self.is_complete {
                return Ok(None);
            }
            let is_escape = if syntax == CopySyntax::Csv {
                self.is_in_quotes && byte == escape && (next == Some(quote) || next == Some(escape))
            } else {
                byte == b'\\'
            };
            match byte {
                _ if is_escape => self.scanned += 1,
                _ if syntax == CopySyntax::Csv && byte == quote => {
                    self.is_in_quotes = !self.is_in_quotes;
                }
                _ if self.is_in_quotes => {}
                b'\n' => return self.take_line(b"\n"),
                b'\r' if next == Some(b'\n') => return self.take_line(b"\r\n"),
                b'\r' => return self.take_line(b"\r"),
                _ => {}
            }
            self.scanned += 1;
        }
        if !self.is_complete || self.input().is_empty() {
            return Ok(None);
        }
        if self.is_in_quotes {
            return Err(reject_data("unterminated CSV quoted field"));
        }
        self.scanned = 0;
        let line = self.start..self.buffer.len();
        self.start = line.end;
        Ok(Some(line))
    }

    fn take_line(&mut self, ending: &'static [u8]) -> SqlResult<Option<Range<usize>>> {
        if *self.line_ending.get_or_insert(ending) != ending {
            return Err(reject_data("a line break in the data must be escaped or quoted"));
        }
        let line = self.start..self.start + std::mem::take(&mut self.scanned);
        self.start = line.end + ending.len();
        Ok(Some(line))
    }

    fn check_header(&self, line: &[u8]) -> SqlResult<()> {
        let mut header = CopyRow::default();
        self.split_line(line, &mut header)?;
        for (field, column) in header.fields().zip(&self.format.columns) {
            if field != Some(column.name.as_bytes()) {
                let name = &column.name;
                return Err(reject_data(format!(
                    "column name mismatch in header line: expected \"{name}\""
                )));
            }
        }
        Ok(())
    }

    /// Splits a text or CSV line into exactly one field for each column.
    fn split_line(&self, line: &[u8], row: &mut CopyRow) -> SqlResult<()> {
        let mut fields = self.format.read_fields(line);
        for column in &self.format.columns {
            let missing = || reject_data(format!("missing data for column \"{}\"", column.name));
            row.push(fields.next().ok_or_else(missing)?.as_deref());
        }
        // An empty line is also the row of a table without columns.
        if !line.is_empty() && fields.next().is_some() {
            return Err(reject_data("extra data after last expected column"));
        }
        Ok(())
    }

    /// Handles an incomplete binary row: returns false, or fails if no more data can arrive.
    fn wait_for_data(&self) -> SqlResult<bool> {
        if self.is_complete && (self.expects_header || !self.input().is_empty()) {
            return Err(reject_data("unexpected EOF in COPY data"));
        }
        Ok(false)
    }

    /// Validates and consumes the binary header. Returns false if it has not fully arrived.
    fn skip_binary_header(&mut self) -> SqlResult<bool> {
        let mut reader = ByteReader(self.input());
        let Ok(signature) = reader.read_bytes(BINARY_SIGNATURE.len()) else { return Ok(false) };
        let Ok(flags) = reader.read_u32() else { return Ok(false) };
        // The upper flags mark incompatible changes of the format.
        if signature != BINARY_SIGNATURE || flags >> 16 != 0 {
            return Err(reject_data("COPY file signature not recognized"));
        }
        let Ok(_extension) = reader.read_field() else { return Ok(false) };
        let length = self.input().len() - reader.0.len();
        self.start += length;
        self.expects_header = false;
        Ok(true)
    }

    fn read_binary_row(&mut self, row: &mut CopyRow) -> SqlResult<bool> {
        if self.expects_header && !self.skip_binary_header()? {
            return self.wait_for_data();
        }
        let mut reader = ByteReader(self.input());
        let expected = self.format.columns.len();
        match reader.read_u16() {
            Err(_) => return self.wait_for_data(),
            // The trailer stays in the input, so that later data is noticed.
            Ok(BINARY_TRAILER) if reader.0.is_empty() => return Ok(false),
            Ok(BINARY_TRAILER) => return Err(reject_data("received copy data after EOF marker")),
            Ok(count) if usize::from(count) != expected => {
                return Err(reject_data(format!(
                    "row field count is {count}, expected {expected}"
                )));
            }
            Ok(_) => {}
        }
        // Copy nothing until the row is complete, because a large one arrives in many messages.
        let mut ahead = reader.clone();
        if (0..expected).any(|_| ahead.read_field().is_err()) {
            return self.wait_for_data();
        }
        for _ in 0..expected {
            row.push(reader.read_field()?);
        }
        let length = self.input().len() - reader.0.len();
        self.start += length;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::RowType;
    use crate::value::wire::copy::{CopyDirection, CopyOption};

    #[test]
    fn a_skipped_header_must_be_utf8() {
        let options = [CopyOption { name: "header".to_owned(), values: Vec::new() }];
        let row_type = RowType::new(Vec::new()).unwrap();
        let format = CopyFormat::new(&options, &row_type, CopyDirection::FromClient).unwrap();
        let mut reader = CopyReader::new(format);
        reader.push(b"\xff\xfei\n");
        let error = reader.read_row(&mut CopyRow::default()).unwrap_err();
        assert_eq!(error.code, sqlstate::CHARACTER_NOT_IN_REPERTOIRE);
    }
}
