//! Rows as `COPY` writes them: a line each, tabs between the values, `\N` for null.

use std::io::{self, BufRead, Read};

use aerodb_sql::value::wire::copy::CopyFormat;
use memchr::memchr;

use crate::SourceError;
use crate::postgres::rows::{LINE_BYTES_MAX, RowReader, RowValues};

/// The line behind the last row.
const END_LINE: &[u8] = b"\\.";

/// Reads rows of `COPY`.
pub(crate) struct CopyReader<R> {
    input: R,
    format: CopyFormat,
    line: Vec<u8>,
    /// The number of the next row or line.
    number: u64,
    /// A database ends without [`END_LINE`].
    needs_end: bool,
}

impl<R: BufRead> CopyReader<R> {
    /// `number` is that of the first row.
    pub(crate) fn new(input: R, number: u64, needs_end: bool) -> Self {
        Self { input, format: CopyFormat::of_dump(), line: Vec::new(), number, needs_end }
    }
}

impl<R: BufRead> RowReader for CopyReader<R> {
    fn read_row(&mut self, row: &mut RowValues) -> Result<bool, SourceError> {
        row.number = self.number;
        self.number += 1;
        if !read_line(&mut self.input, &mut self.line).map_err(SourceError::new)? {
            return if self.needs_end { Err(missing_end()) } else { Ok(false) };
        }
        let line = without_line_end(&self.line);
        if line == END_LINE {
            return Ok(false);
        }
        row.fill(|bytes, cells| {
            for field in self.format.read_fields(line) {
                let start = bytes.len();
                bytes.extend_from_slice(field.as_deref().unwrap_or_default());
                cells.push(field.map(|field| start..start + field.len()));
            }
            Ok(())
        })?;
        Ok(true)
    }
}

/// Passes over rows up to and with the line that ends them, and returns how many there are and
/// their bytes.
pub(crate) fn skip_copy_rows(input: &mut impl BufRead) -> Result<(u64, u64), SourceError> {
    let (mut rows, mut bytes) = (0, 0);
    // The beginning of the line, as far as it matters.
    let mut start = Vec::with_capacity(4);
    loop {
        let buffer = input.fill_buf().map_err(SourceError::new)?;
        if buffer.is_empty() {
            return match &start[..] {
                b"\\." | b"\\.\r" => Ok((rows, bytes)),
                _ => Err(missing_end()),
            };
        }
        let end = memchr(b'\n', buffer);
        let piece = &buffer[..end.unwrap_or(buffer.len())];
        let wanted = piece.len().min(4 - start.len());
        start.extend_from_slice(&piece[..wanted]);
        let used = piece.len() + usize::from(end.is_some());
        input.consume(used);
        bytes += used as u64;
        if end.is_some() {
            if matches!(&start[..], b"\\." | b"\\.\r") {
                return Ok((rows, bytes));
            }
            rows += 1;
            start.clear();
        }
    }
}

fn missing_end() -> SourceError {
    SourceError::new("the rows end without `\\.`: the dump is incomplete, or that line was changed")
        .advise("dump the database again, and check the output and exit code of pg_dump")
}

/// Reads a line with its end; `false` at the end of the input.
pub(crate) fn read_line(input: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    let read = input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', line)?;
    if read as u64 == LINE_BYTES_MAX {
        return Err(io::Error::other("a line exceeds 2 GiB"));
    }
    Ok(read > 0)
}

fn without_line_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    // A carriage return of a value is written as `\r`.
    line.strip_suffix(b"\r").unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<Vec<Option<String>>> {
        let mut reader = CopyReader::new(text.as_bytes(), 1, true);
        let (mut row, mut rows) = (RowValues::default(), Vec::new());
        while reader.read_row(&mut row).unwrap() {
            rows.push((0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect());
        }
        assert_eq!(skip_copy_rows(&mut text.as_bytes()).unwrap().0, rows.len() as u64);
        rows
    }

    #[test]
    fn values_are_unescaped() {
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(
            read("a\\tb\t\\N\t\t\\\\N\t\\303\\xa9\\n\r\n\\.x\t\\Nx\n\\.\r\n"),
            [
                vec![some("a\tb"), None, some(""), some("\\N"), some("é\n")],
                vec![some(".x"), some("Nx")]
            ]
        );
        assert!(read("\\.").is_empty());
    }

    #[test]
    fn rows_without_end_are_an_error() {
        for text in ["", "1\n", "1\n\\", "1\n\\.x\n"] {
            assert!(skip_copy_rows(&mut text.as_bytes()).is_err(), "{text:?}");
        }
        let mut row = RowValues::default();
        let mut reader = CopyReader::new(&b"1\n"[..], 7, true);
        assert!(reader.read_row(&mut row).unwrap());
        assert_eq!(row.number, 7);
        assert!(reader.read_row(&mut row).unwrap_err().to_string().contains("incomplete"));
    }

    #[test]
    fn rows_that_are_not_utf_8_do_not_hide_others() {
        let mut row = RowValues::default();
        let mut reader = CopyReader::new(&b"\xfc\t1\n\xc3\t\xa4\nb\n\\.\n"[..], 1, true);
        for problem in ["0xfc", "a value"] {
            assert!(reader.read_row(&mut row).unwrap());
            assert!(row.take_problem().unwrap().problem.contains(problem));
            assert_eq!((row.len(), row.get(0)), (0, None));
        }
        assert!(reader.read_row(&mut row).unwrap() && row.take_problem().is_none());
        assert_eq!(row.get(0), Some("b"));
    }
}
