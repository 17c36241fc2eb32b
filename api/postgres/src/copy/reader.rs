//! Splits the data of `COPY FROM` into rows and fields. Messages can end anywhere in a row.

use aerodb_sql::wire::ByteReader;
use aerodb_sql::{SqlError, SqlResult, sqlstate};
use bytes::{Buf, BytesMut};

use super::format::{CopyFormat, CopySyntax, HeaderLine};
use super::{BINARY_SIGNATURE, BINARY_TRAILER, END_MARKER};
use crate::limits::MESSAGE_BYTES_MAX;

/// The fields of a row, without quotes and escapes. `None` is a null.
type CopyRow = Vec<Option<Vec<u8>>>;

/// An incremental parser. After each [`Self::push`], call [`Self::read_row`] until it returns
/// `None`.
pub(crate) struct CopyReader {
    format: CopyFormat,
    input: BytesMut,
    /// The bytes of `input` that are known to belong to the current line.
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
    pub(crate) fn new(format: CopyFormat) -> Self {
        Self {
            input: BytesMut::new(),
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

    /// Adds data. All complete rows must have been read.
    pub(crate) fn push(&mut self, data: &[u8]) -> SqlResult<()> {
        if self.input.len() > MESSAGE_BYTES_MAX {
            let message = format!("a row of COPY exceeds message_bytes_max ({MESSAGE_BYTES_MAX})");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.input.extend_from_slice(data);
        Ok(())
    }

    pub(crate) fn mark_complete(&mut self) {
        self.is_complete = true;
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The next row, if all of it has arrived.
    pub(crate) fn read_row(&mut self) -> SqlResult<Option<CopyRow>> {
        if self.format.syntax == CopySyntax::Binary {
            return self.read_binary_row();
        }
        while !self.has_ended {
            let Some(line) = self.read_line()? else { return Ok(None) };
            if line == END_MARKER {
                self.has_ended = true;
            } else if !std::mem::take(&mut self.expects_header) {
                return self.split_line(&line).map(Some);
            } else if self.format.header == HeaderLine::Matching {
                self.check_header(&line)?;
            }
        }
        // Older clients end CSV data with the marker too. Elsewhere in CSV it may be meant as a
        // value, so the rows after it must not be dropped silently.
        if self.format.syntax == CopySyntax::Csv && !self.input.is_empty() {
            return Err(reject_data("received data after the end marker: quote the value \\."));
        }
        self.input.clear();
        Ok(None)
    }

    /// Removes the next complete line from the input. Escaped or quoted line breaks do not end it.
    fn read_line(&mut self) -> SqlResult<Option<BytesMut>> {
        let CopyFormat { syntax, quote, escape, .. } = self.format;
        while let Some(&byte) = self.input.get(self.scanned) {
            let next = self.input.get(self.scanned + 1).copied();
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
        if !self.is_complete || self.input.is_empty() {
            return Ok(None);
        }
        if self.is_in_quotes {
            return Err(reject_data("unterminated CSV quoted field"));
        }
        self.scanned = 0;
        Ok(Some(self.input.split()))
    }

    fn take_line(&mut self, ending: &'static [u8]) -> SqlResult<Option<BytesMut>> {
        if *self.line_ending.get_or_insert(ending) != ending {
            return Err(reject_data("a line break in the data must be escaped or quoted"));
        }
        let line = self.input.split_to(std::mem::take(&mut self.scanned));
        self.input.advance(ending.len());
        Ok(Some(line))
    }

    fn check_header(&self, line: &[u8]) -> SqlResult<()> {
        for (field, column) in self.split_line(line)?.iter().zip(&self.format.columns) {
            if field.as_deref() != Some(column.name.as_bytes()) {
                let name = &column.name;
                return Err(reject_data(format!(
                    "column name mismatch in header line: expected \"{name}\""
                )));
            }
        }
        Ok(())
    }

    /// Splits a text or CSV line into exactly one field for each column.
    fn split_line(&self, mut line: &[u8]) -> SqlResult<CopyRow> {
        let mut row = Vec::with_capacity(self.format.columns.len());
        for column in &self.format.columns {
            if !row.is_empty() {
                let missing =
                    || reject_data(format!("missing data for column \"{}\"", column.name));
                // Skip the delimiter after the previous field.
                line = line.get(1..).ok_or_else(missing)?;
            }
            let (field, rest) = self.split_field(line);
            // The null string is compared with the raw input, so quotes or escapes make it an
            // ordinary value. `FORCE_NOT_NULL` and `FORCE_NULL` override that.
            let written = &line[..line.len() - rest.len()];
            let is_null = if written == self.format.null {
                !column.is_never_null
            } else {
                column.is_null_when_quoted && field == self.format.null
            };
            row.push(if is_null { None } else { Some(field) });
            line = rest;
        }
        if line.is_empty() {
            Ok(row)
        } else {
            Err(reject_data("extra data after last expected column"))
        }
    }

    /// Returns the first field, and the rest from its delimiter on.
    fn split_field<'l>(&self, mut line: &'l [u8]) -> (Vec<u8>, &'l [u8]) {
        let CopyFormat { syntax, delimiter, quote, escape, .. } = self.format;
        let mut field = Vec::new();
        let mut is_in_quotes = false;
        while let Some((&byte, rest)) = line.split_first() {
            if byte == delimiter && !is_in_quotes {
                break;
            }
            line = rest;
            if syntax == CopySyntax::Text && byte == b'\\' {
                line = aerodb_ddl::unescape(line, &mut field);
            } else if is_in_quotes
                && byte == escape
                && line.first().is_some_and(|next| [quote, escape].contains(next))
            {
                field.push(line[0]);
                line = &line[1..];
            } else if syntax == CopySyntax::Csv && byte == quote {
                is_in_quotes = !is_in_quotes;
            } else {
                field.push(byte);
            }
        }
        (field, line)
    }

    /// Handles an incomplete binary row: returns `None`, or fails if no more data can arrive.
    fn wait_for_data(&self) -> SqlResult<Option<CopyRow>> {
        if self.is_complete && (self.expects_header || !self.input.is_empty()) {
            return Err(reject_data("unexpected EOF in COPY data"));
        }
        Ok(None)
    }

    /// Validates and consumes the binary header. Returns false if it has not fully arrived.
    fn skip_binary_header(&mut self) -> SqlResult<bool> {
        let mut reader = ByteReader(&self.input);
        let Ok(signature) = reader.read_bytes(BINARY_SIGNATURE.len()) else { return Ok(false) };
        let Ok(flags) = reader.read_u32() else { return Ok(false) };
        // The upper flags mark incompatible changes of the format.
        if signature != BINARY_SIGNATURE || flags >> 16 != 0 {
            return Err(reject_data("COPY file signature not recognized"));
        }
        let Ok(_extension) = reader.read_field() else { return Ok(false) };
        let length = self.input.len() - reader.0.len();
        self.input.advance(length);
        self.expects_header = false;
        Ok(true)
    }

    fn read_binary_row(&mut self) -> SqlResult<Option<CopyRow>> {
        if self.expects_header && !self.skip_binary_header()? {
            return self.wait_for_data();
        }
        let mut reader = ByteReader(&self.input);
        let expected = self.format.columns.len();
        match reader.read_u16() {
            Err(_) => return self.wait_for_data(),
            // The trailer stays in the input, so that later data is noticed.
            Ok(BINARY_TRAILER) if reader.0.is_empty() => return Ok(None),
            Ok(BINARY_TRAILER) => return Err(reject_data("received copy data after EOF marker")),
            Ok(count) if usize::from(count) != expected => {
                return Err(reject_data(format!(
                    "row field count is {count}, expected {expected}"
                )));
            }
            Ok(_) => {}
        }
        let fields: SqlResult<Vec<_>> = (0..expected).map(|_| reader.read_field()).collect();
        let Ok(fields) = fields else { return self.wait_for_data() };
        let row = fields.into_iter().map(|field| field.map(<[u8]>::to_vec)).collect();
        let length = self.input.len() - reader.0.len();
        self.input.advance(length);
        Ok(Some(row))
    }
}
