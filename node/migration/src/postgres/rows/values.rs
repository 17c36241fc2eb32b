//! One row.

use std::ops::Range;

use crate::SourceError;

/// The values of a row as PostgreSQL writes them. It is used again for each row of a table.
#[derive(Debug, Default)]
pub(crate) struct RowValues {
    /// All values, one behind the other.
    text: String,
    cells: Vec<Option<Range<usize>>>,
    /// Columns whose value is `DEFAULT`: generated ones, in dumps with `INSERT`.
    defaults: Vec<usize>,
    /// The line, or the row's number where there are no lines.
    pub(crate) number: u64,
    /// Why this row cannot be used, although those behind it can be read.
    problem: Option<SourceError>,
}

impl RowValues {
    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    /// A value; `None` for null, and for a column that the row does not have.
    pub(crate) fn get(&self, column: usize) -> Option<&str> {
        self.cells.get(column)?.clone().map(|range| &self.text[range])
    }

    /// Whether the database made the value itself.
    pub(crate) fn is_default(&self, column: usize) -> bool {
        self.defaults.contains(&column)
    }

    pub(super) fn set_defaults(&mut self, columns: Vec<usize>) {
        self.defaults = columns;
    }

    /// Says why the row cannot be used; the first reason counts.
    pub(super) fn refuse(&mut self, problem: SourceError) {
        self.cells.clear();
        self.problem = self.problem.take().or(Some(problem));
    }

    /// Why the row cannot be used. It has no values then.
    pub(crate) fn take_problem(&mut self) -> Option<SourceError> {
        self.problem.take()
    }

    /// Fills the row again: `fill` appends bytes and says where each value lies. An error means
    /// that no further row can be read.
    pub(super) fn fill(
        &mut self,
        fill: impl FnOnce(&mut Vec<u8>, &mut Vec<Option<Range<usize>>>) -> Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        let mut bytes = std::mem::take(&mut self.text).into_bytes();
        bytes.clear();
        self.cells.clear();
        self.defaults.clear();
        self.problem = None;
        fill(&mut bytes, &mut self.cells)?;
        match String::from_utf8(bytes) {
            Ok(text) => self.text = text,
            Err(error) => {
                let bad = error.as_bytes()[error.utf8_error().valid_up_to()];
                let problem = SourceError::new(format!("the byte 0x{bad:02x} is not valid UTF-8"));
                self.refuse(problem.advise(
                    "dump the database again with `pg_dump --encoding=UTF8`, or fix the row in \
                     the dump",
                ));
            }
        }
        // A value that ends within a character of the next one is not UTF-8 either.
        let is_cut = |range: &Range<usize>| {
            !self.text.is_char_boundary(range.start) || !self.text.is_char_boundary(range.end)
        };
        if self.cells.iter().flatten().any(is_cut) {
            self.refuse(SourceError::new("a value is not valid UTF-8"));
        }
        Ok(())
    }
}
