//! Writes the rows of `COPY TO`.

use super::format::{CopyFormat, CopySyntax, HeaderLine};
use super::{BINARY_SIGNATURE, BINARY_TRAILER, END_MARKER};

/// The letters that stand for the control characters from backspace to carriage return.
const ESCAPE_LETTERS: &[u8; 6] = b"btnvfr";
const BACKSPACE: u8 = 8;

impl CopyFormat {
    /// The line with the names of the columns, if there is one.
    pub fn build_header_line(&self) -> Option<Vec<u8>> {
        if self.header == HeaderLine::Absent {
            return None;
        }
        let mut line = Vec::new();
        for (position, column) in self.columns.iter().enumerate() {
            line.extend((position > 0).then_some(self.delimiter));
            self.write_field(column.name.as_bytes(), &mut line);
        }
        line.push(b'\n');
        Some(line)
    }

    /// Writes the binary header if no rows precede: the signature, no flags and an empty extension.
    /// Drivers expect it in the same message as the first row.
    pub fn write_binary_header(earlier_rows: u64, output: &mut Vec<u8>) {
        if earlier_rows == 0 {
            output.extend_from_slice(BINARY_SIGNATURE);
            output.extend_from_slice(&[0; 2 * size_of::<u32>()]);
        }
    }

    /// Returns the end of the binary format, which includes the header if there were no rows.
    pub fn build_trailer(&self, row_count: u64) -> Option<Vec<u8>> {
        if self.syntax != CopySyntax::Binary {
            return None;
        }
        let mut trailer = Vec::new();
        Self::write_binary_header(row_count, &mut trailer);
        trailer.extend(BINARY_TRAILER.to_be_bytes());
        Some(trailer)
    }

    /// Appends the value of the column at `position` to a text or CSV line. `None` is a null.
    pub fn write_value(&self, position: usize, text: Option<&[u8]>, output: &mut Vec<u8>) {
        output.extend((position > 0).then_some(self.delimiter));
        match text {
            None => output.extend_from_slice(&self.null),
            Some(text) if self.columns[position].is_always_quoted => {
                self.write_quoted(text, output)
            }
            Some(text) => self.write_field(text, output),
        }
    }

    /// Writes a value with the escapes of the text format, or with CSV quotes if it needs them.
    fn write_field(&self, text: &[u8], output: &mut Vec<u8>) {
        if self.syntax == CopySyntax::Text {
            return self.write_escaped(text, output);
        }
        let has_special =
            [self.delimiter, self.quote, b'\n', b'\r'].iter().any(|it| text.contains(it));
        if has_special || text == self.null || (self.columns.len() == 1 && text == END_MARKER) {
            self.write_quoted(text, output);
        } else {
            output.extend_from_slice(text);
        }
    }

    fn write_escaped(&self, text: &[u8], output: &mut Vec<u8>) {
        for &byte in text {
            match byte {
                BACKSPACE..=b'\r' => {
                    output.extend([b'\\', ESCAPE_LETTERS[usize::from(byte - BACKSPACE)]]);
                }
                _ if byte == b'\\' || byte == self.delimiter => output.extend([b'\\', byte]),
                _ => output.push(byte),
            }
        }
    }

    fn write_quoted(&self, text: &[u8], output: &mut Vec<u8>) {
        output.push(self.quote);
        for &byte in text {
            if byte == self.quote || byte == self.escape {
                output.push(self.escape);
            }
            output.push(byte);
        }
        output.push(self.quote);
    }
}
