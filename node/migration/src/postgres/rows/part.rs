//! Where the rows of a table lie.

use std::collections::HashMap;
use std::io::{BufRead, Read};
use std::sync::Arc;

use aerodb_ddl::{FullName, SourceTable};
use memchr::memmem;

use crate::SourceError;
use crate::postgres::archive::ArchiveBlock;
use crate::postgres::connection::DatabaseConnection;
use crate::postgres::dump::InputFile;
use crate::postgres::rows::{CopyReader, InsertReader, RowReader};

/// Bytes of rows that are searched at once.
const PIECE_BYTES: u64 = 1 << 18;

/// The parts of each table, by schema and name.
pub(crate) type TableRows = HashMap<FullName, Vec<RowPart>>;

/// Rows of one table that lie together.
#[derive(Clone, Debug)]
pub(crate) struct RowPart {
    /// The columns in the order of the values; empty for all of the table.
    pub(crate) columns: Vec<String>,
    /// Where they are.
    pub(crate) source: RowSource,
    /// How they are written.
    pub(crate) format: RowFormat,
    /// What stands before a row's number to make a place, such as `data.sql:`.
    pub(crate) place: String,
    /// The number of the first one: a line, or 1.
    pub(crate) first: u64,
    /// How many there are, if that is known.
    pub(crate) count: Option<u64>,
}

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowFormat {
    /// As by `COPY`, up to the line `\.`.
    Copy,
    /// As by `COPY`, up to the end.
    CopyStream,
    /// As statements.
    Inserts {
        /// Lines end in CR LF.
        has_crlf: bool,
        /// Backslashes are ordinary characters.
        standard_strings: bool,
    },
}

/// Where rows are.
#[derive(Clone, Debug)]
pub(crate) enum RowSource {
    /// Between two positions of a script.
    Script { file: Arc<InputFile>, start: u64, end: u64 },
    /// In an archive.
    Archive(ArchiveBlock),
    /// In a database, which sends them.
    Query { connection: Arc<DatabaseConnection>, sql: String },
}

impl RowPart {
    /// The columns in the order of the values. Where the part names none, `INSERT` has all of the
    /// table, and `COPY` all but generated ones.
    pub(crate) fn columns_of(&self, table: &SourceTable) -> Vec<String> {
        if !self.columns.is_empty() {
            return self.columns.clone();
        }
        let has_generated = matches!(self.format, RowFormat::Inserts { .. });
        let given = table.columns.iter().filter(|column| has_generated || !column.is_generated());
        given.map(|column| column.name.clone()).collect()
    }

    /// The number of rows. A running database counts them in the snapshot that they are read from.
    /// `None` if it refuses to, which is reported when the rows are read.
    pub(crate) fn count_rows(&self) -> Option<u64> {
        let RowSource::Query { connection, sql } = &self.source else { return self.count };
        let query = sql.strip_prefix("COPY ")?.strip_suffix(" TO STDOUT")?;
        let sql = format!("COPY (SELECT count(*) FROM {query} AS counted) TO STDOUT");
        let mut count = String::new();
        connection.copy_out(&sql).ok()?.read_to_string(&mut count).ok()?;
        count.trim().parse().ok()
    }

    /// Whether the text of the rows, behind the end of a line, has one of these words. Searching is
    /// much faster than reading rows.
    pub(crate) fn has_words(&self, words: &[&[u8]]) -> Result<bool, SourceError> {
        let (mut input, mut text) = (self.text()?, vec![b'\n']);
        let longest = words.iter().map(|word| word.len()).max().unwrap_or_default();
        loop {
            let read = input.by_ref().take(PIECE_BYTES).read_to_end(&mut text);
            if read.map_err(SourceError::new)? == 0 {
                return Ok(false);
            }
            if words.iter().any(|word| memmem::find(&text, word).is_some()) {
                return Ok(true);
            }
            // The next piece may have the rest of a word.
            text.drain(..text.len().saturating_sub(longest));
        }
    }

    /// The text of the rows.
    pub(crate) fn text(&self) -> Result<Box<dyn BufRead>, SourceError> {
        Ok(match &self.source {
            RowSource::Script { file, start, end } => {
                Box::new(file.reader_at(*start)?.take(end - start))
            }
            RowSource::Archive(block) => block.open()?,
            RowSource::Query { connection, sql } => Box::new(connection.copy_out(sql)?),
        })
    }

    /// Reads the rows from the first one.
    pub(crate) fn open(&self) -> Result<Box<dyn RowReader>, SourceError> {
        let input = self.text()?;
        Ok(match self.format {
            RowFormat::Copy => Box::new(CopyReader::new(input, self.first, true)),
            RowFormat::CopyStream => Box::new(CopyReader::new(input, self.first, false)),
            RowFormat::Inserts { has_crlf, standard_strings } => {
                Box::new(InsertReader::new(input, self.first, has_crlf, standard_strings))
            }
        })
    }
}
