//! Streaming readers for JSON, JSON Lines and CSV files, and a CSV writer. Each record is returned
//! with its position in the file, so reading can resume after any record. Memory use is bounded by
//! the longest record.

pub mod cell;
mod columns;
mod csv;
mod date_order;
mod dates;
mod dialect;
mod document;
mod encoding;
mod examine;
mod foreign;
mod json;
mod jsonl;
mod number;
mod rows;
mod scan;
mod schema;
mod sql_columns;
mod sql_header;
mod sql_rows;
mod temp_file;
mod types;

use serde::{Deserialize, Serialize};

pub use columns::{CsvColumns, columns_of};
pub use csv::{CsvSource, ValueConversion};
pub use dates::DateOrder;
pub use document::ImportDocument;
pub use encoding::{TextEncoding, Utf8Reader, read_text, require_utf8};
pub use examine::{CsvAnalysis, TableOptions, examine};
pub use json::{JsonArraySource, is_array};
pub use jsonl::JsonlSource;
pub use number::DecimalSeparator;
pub use schema::{ColumnSchema, column_schemas};
pub use sql_columns::SqlFileColumn;
pub use sql_rows::{NullSyntax, SqlCsvAnalysis, SqlCsvLayout, SqlCsvSource, examine_sql_rows};
pub use temp_file::TempFileReader;
pub use types::ColumnType;

/// The longest record that is read, bytes. Nodes accept less; this limit keeps a wrong file from
/// filling the memory.
pub const RECORD_BYTES_MAX: u64 = 16 << 20;

/// A place in the text of a file: all before it is dealt with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilePosition {
    /// Bytes from the start.
    pub offset: u64,
    /// The line that begins there, or is in it.
    pub line: u64,
}

impl FilePosition {
    /// The start of a file.
    pub const START: Self = Self { offset: 0, line: 1 };
}

/// A file of which no record can be read as it is asked for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {why}")]
pub struct FileFormatError {
    /// The unsupported request.
    pub what: String,
    /// Why not.
    pub why: String,
}

impl FileFormatError {
    fn new(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self { what: what.into(), why: why.into() }
    }
}

/// One record of a file, good or bad.
#[derive(Debug)]
pub struct ImportRecord {
    /// The line that it begins on.
    pub line: u64,
    /// The line that it ends on.
    pub last_line: u64,
    /// Where it begins.
    pub start: u64,
    /// Where the next one begins, at the earliest.
    pub next: FilePosition,
    /// The document that it is, or why it is none.
    pub content: Result<ImportDocument, String>,
}

/// A file that cannot be read on from here.
#[derive(Debug, PartialEq, Eq)]
pub struct RecordReadError {
    /// The line.
    pub line: u64,
    /// The fault.
    pub why: String,
}

impl RecordReadError {
    fn new(line: u64, why: impl ToString) -> Self {
        Self { line, why: why.to_string() }
    }
}

/// Something that records come out of, one after the other.
pub trait RecordSource: Send {
    /// The next record, or nothing at the end.
    ///
    /// # Errors
    /// When what follows cannot be told apart into records, or the file cannot be read.
    fn next(&mut self) -> Result<Option<ImportRecord>, RecordReadError>;
}

/// Transcript of a source for tests: each record as `line: document` or `line! reason`, and how it
/// ended.
#[cfg(test)]
fn transcript(source: &mut dyn RecordSource) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        match source.next() {
            Ok(Some(ImportRecord { line, content: Ok(document), .. })) => {
                lines.push(format!("{line}: {}", String::from_utf8(document.json).unwrap()));
            }
            Ok(Some(ImportRecord { line, content: Err(why), .. })) => {
                lines.push(format!("{line}! {why}"))
            }
            Ok(None) => return lines,
            Err(RecordReadError { line, why }) => {
                lines.push(format!("{line}!! {why}"));
                return lines;
            }
        }
    }
}

/// Reads all records, then again from behind each one, and checks that the rest is the same.
#[cfg(test)]
fn check_resume(
    bytes: &'static [u8],
    open: impl Fn(&'static [u8], FilePosition) -> Box<dyn RecordSource>,
) {
    let mut source = open(bytes, FilePosition::START);
    let all = transcript(&mut *open(bytes, FilePosition::START));
    let mut read = 0;
    while let Ok(Some(record)) = source.next() {
        read += 1;
        let rest = &bytes[usize::try_from(record.next.offset).unwrap()..];
        assert_eq!(transcript(&mut *open(rest, record.next)), all[read..], "after record {read}");
    }
}
