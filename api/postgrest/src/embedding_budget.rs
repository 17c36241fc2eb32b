//! Limits of what one answer embeds.

use bytes::Bytes;

use super::error::RestError;

/// Rows of all embedded collections of one answer, at most.
const EMBEDDED_ROWS_MAX: usize = 200_000;
/// Bytes of them, with the copies of those that stand in several rows.
const EMBEDDED_BYTES_MAX: usize = 256 << 20;

/// Rows and bytes that an answer may still embed.
#[derive(Clone, Copy)]
pub(super) struct EmbeddingBudget {
    rows: usize,
    bytes: usize,
}

impl Default for EmbeddingBudget {
    fn default() -> Self {
        Self { rows: EMBEDDED_ROWS_MAX, bytes: EMBEDDED_BYTES_MAX }
    }
}

impl EmbeddingBudget {
    /// Counts documents that were read.
    pub(super) fn read(&mut self, documents: &[Bytes]) -> Result<(), RestError> {
        self.take(documents.len(), documents.iter().map(Bytes::len).sum())
    }

    /// Counts rows and bytes, and refuses what is too much.
    pub(super) fn take(&mut self, rows: usize, bytes: usize) -> Result<(), RestError> {
        let too_much = |limit: String| {
            RestError::new(
                400,
                "54000",
                format!("the embedded resources exceed the limit of {limit}"),
            )
            .hint("request fewer rows, or query the embedded collection separately")
        };
        let (rows, bytes) = (self.rows.checked_sub(rows), self.bytes.checked_sub(bytes));
        self.rows = rows.ok_or_else(|| too_much(format!("{EMBEDDED_ROWS_MAX} rows")))?;
        self.bytes = bytes.ok_or_else(|| too_much(format!("{} MiB", EMBEDDED_BYTES_MAX >> 20)))?;
        Ok(())
    }
}
