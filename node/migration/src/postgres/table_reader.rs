//! The rows of a table from all its parts, one after the other.

use crate::SourceError;
use crate::postgres::rows::{RowPart, RowReader, RowValues};

/// Reads the rows of a table.
pub(crate) struct TableReader<'p> {
    parts: &'p [RowPart],
    /// The table's columns, for parts that do not name them.
    columns: Vec<String>,
    open: Option<Box<dyn RowReader>>,
    /// Nothing was made of a row of the open part yet.
    is_first: bool,
    row: RowValues,
    /// Rows that were read.
    number: u64,
    /// The rows cannot be read further.
    has_failed: bool,
}

/// A row whose values are found by the names of their columns.
pub(crate) struct NamedRow<'r> {
    columns: &'r [String],
    row: &'r RowValues,
}

impl NamedRow<'_> {
    /// A value; `None` for null, and if the table has no such column.
    pub(crate) fn get(&self, column: &str) -> Option<&str> {
        let position = self.columns.iter().position(|name| name == column)?;
        self.row.get(position)
    }

    /// Whether the table has this column.
    pub(crate) fn has(&self, column: &str) -> bool {
        self.columns.iter().any(|name| name == column)
    }

    /// The same as a text of its own, if it is not empty.
    pub(crate) fn text(&self, column: &str) -> Option<String> {
        self.get(column).filter(|text| !text.is_empty()).map(str::to_owned)
    }
}

impl<'p> TableReader<'p> {
    pub(crate) fn new(parts: &'p [RowPart], columns: Vec<String>) -> Self {
        let row = RowValues::default();
        Self { parts, columns, open: None, is_first: true, row, number: 0, has_failed: false }
    }

    /// Whether there are rows, or may be.
    pub(crate) fn is_there(&self) -> bool {
        !self.parts.is_empty()
    }

    /// What `make` makes of the next row: it gets the part, the row, its number in the table from
    /// 1 on, and whether it is the first one of the part that anything is made of. A row that
    /// cannot be used is an error, and those behind it follow. Nothing follows where the rows
    /// themselves end early.
    pub(crate) fn next_with<T>(
        &mut self,
        make: impl FnOnce(&'p RowPart, &RowValues, u64, bool) -> Result<T, SourceError>,
    ) -> Option<Result<T, SourceError>> {
        if self.has_failed {
            return None;
        }
        let part = match self.read_row() {
            Ok(part) => part?,
            Err(error) => {
                self.has_failed = true;
                return Some(Err(error));
            }
        };
        self.number += 1;
        let made = match self.row.take_problem() {
            Some(problem) => Err(problem.at(format_args!("{}{}", part.place, self.row.number))),
            None => make(part, &self.row, self.number, self.is_first),
        };
        self.is_first &= made.is_err();
        Some(made)
    }

    /// The same for rows whose columns are found by their names.
    pub(crate) fn next_named<T>(
        &mut self,
        make: impl FnOnce(&NamedRow<'_>) -> Result<T, SourceError>,
    ) -> Option<Result<T, SourceError>> {
        let columns = std::mem::take(&mut self.columns);
        let made = self.next_with(|part, row, _, _| {
            let columns = if part.columns.is_empty() { &columns } else { &part.columns };
            let made = match columns.is_empty() {
                true => Err(SourceError::new(
                    "column names are missing: neither the rows nor a table definition provide \
                     them",
                )
                .advise("dump with `--column-inserts`, or also specify a schema dump")),
                false => make(&NamedRow { columns, row }),
            };
            made.map_err(|error| error.at(format_args!("{}{}", part.place, row.number)))
        });
        self.columns = columns;
        made
    }

    fn read_row(&mut self) -> Result<Option<&'p RowPart>, SourceError> {
        while let Some(part) = self.parts.first() {
            let reader = match &mut self.open {
                Some(reader) => reader,
                None => {
                    self.is_first = true;
                    self.open.insert(part.open()?)
                }
            };
            let is_there = reader
                .read_row(&mut self.row)
                .map_err(|error| error.at(format_args!("{}{}", part.place, self.row.number)))?;
            if is_there {
                return Ok(Some(part));
            }
            self.open = None;
            self.parts = &self.parts[1..];
        }
        Ok(None)
    }
}
