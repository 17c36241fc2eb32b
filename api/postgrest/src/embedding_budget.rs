//! Limits of what one answer embeds.

use aerodb_engine::RecordBody;
use aerodb_engine::sql::interpreter::base::sqlstate;

use super::error::RestError;

/// Rows of all embedded collections of one answer, at most.
const EMBEDDED_ROWS_MAX: usize = 200_000;
/// Bytes of them. Rows and columns count each time that they appear in the response.
pub(super) const EMBEDDED_BYTES_MAX: usize = 256 << 20;

/// Rows and bytes that an answer may still embed.
#[derive(Clone, Copy)]
pub(super) struct EmbeddingBudget {
    rows: usize,
    bytes: usize,
    /// Memory that the response needs besides its embedded rows.
    other_bytes: usize,
}

impl Default for EmbeddingBudget {
    fn default() -> Self {
        Self { rows: EMBEDDED_ROWS_MAX, bytes: EMBEDDED_BYTES_MAX, other_bytes: 0 }
    }
}

impl EmbeddingBudget {
    /// Counts memory that the embedding limit does not apply to.
    pub(super) fn add_other(&mut self, bytes: usize) {
        self.other_bytes += bytes;
    }

    /// The memory of everything that was counted.
    pub(super) fn used_bytes(&self) -> usize {
        EMBEDDED_BYTES_MAX - self.bytes + self.other_bytes
    }

    /// Counts documents that were read.
    pub(super) fn read(&mut self, documents: &[RecordBody]) -> Result<(), RestError> {
        self.take(documents.len(), documents.iter().map(RecordBody::len).sum())
    }

    /// Counts rows and bytes, and refuses what is too much.
    pub(super) fn take(&mut self, rows: usize, bytes: usize) -> Result<(), RestError> {
        let too_much = |limit: String| {
            RestError::new(
                400,
                sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(),
                format!("the embedded resources exceed the limit of {limit}"),
            )
            .hint("request fewer rows or columns, or query the embedded collection separately")
        };
        let (rows, bytes) = (self.rows.checked_sub(rows), self.bytes.checked_sub(bytes));
        self.rows = rows.ok_or_else(|| too_much(format!("{EMBEDDED_ROWS_MAX} rows")))?;
        self.bytes = bytes.ok_or_else(|| too_much(format!("{} MiB", EMBEDDED_BYTES_MAX >> 20)))?;
        Ok(())
    }
}
