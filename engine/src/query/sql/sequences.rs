//! The stored form of sequences and ID counters, and the row that `SELECT` reads from it.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SequenceRow, SqlError, SqlResult};

use crate::catalog::Catalog;
use crate::catalog::sql::{SQL_COLLECTION, SqlSchema};
use crate::document::json::{self, Value};
use crate::storage::error::Error;

/// The system collection of counters. A counter's document ID is the ID of its collection.
pub(crate) const COUNTER_COLLECTION: &str = "_sequences";
const LAST: &str = "last";
const RESTARTED_AT: &str = "restarted_at";

/// Gives a read the current state of sequences. A snapshot lacks the uncommitted values.
pub trait SequenceSource: std::fmt::Debug + Send + Sync {
    /// Reads a sequence, and may block. Returns `None` if it no longer exists.
    ///
    /// # Errors
    /// If the leader is unavailable.
    fn read_sequence(&self, schema: &str, name: &str) -> SqlResult<Option<SequenceRow>>;

    /// Discards the rows that it has cached, so that later reads see current values.
    fn forget_rows(&self);
}

/// The fields of a sequence's document.
#[derive(Clone, Copy, Default)]
pub(crate) struct StoredSequence {
    /// The value before the next one. `None` if the sequence is unused.
    pub(crate) last: Option<i64>,
    /// The `last` that `setval(..., false)` has stored, from feature level 10. `is_called` is false
    /// while the two are equal, so that advancing a sequence need not clear this field.
    pub(crate) restarted_at: Option<i64>,
}

impl StoredSequence {
    pub(crate) fn parse(body: &[u8]) -> Result<Self, Error> {
        let fields =
            json::parse(body, &json::STORED).map_err(|e| Error::malformed("a sequence", e))?;
        let read = |name: &str| match fields.get(name) {
            Some(Value::Int(value)) => Some(*value),
            _ => None,
        };
        Ok(Self { last: read(LAST), restarted_at: read(RESTARTED_AT) })
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let fields = [(LAST, self.last), (RESTARTED_AT, self.restarted_at)].into_iter();
        let present =
            fields.filter_map(|(name, value)| Some((name.to_owned(), Value::Int(value?))));
        Value::Object(present.collect()).to_bytes()
    }
}

/// Where a sequence is stored, and how it counts.
pub(crate) struct SequenceLayout {
    pub(crate) collection: &'static str,
    pub(crate) document_id: String,
    start: i64,
    increment: i64,
}

impl SequenceLayout {
    /// Finds the sequence or ID counter with the qualified `name`.
    pub(crate) fn find(catalog: &Catalog, schema: &SqlSchema, name: &str) -> SqlResult<Self> {
        if let Some(sequence) = schema.sequence(name) {
            return Ok(Self {
                collection: SQL_COLLECTION,
                document_id: name.to_owned(),
                start: sequence.start,
                increment: sequence.increment,
            });
        }
        let owner = find_counter_owner(schema, name)?;
        Self::find_counter(catalog, owner)
    }

    /// Finds the ID counter of the collection `name`.
    pub(crate) fn find_counter(catalog: &Catalog, name: &str) -> SqlResult<Self> {
        let document_id = catalog.get(name).ok_or_else(|| report_missing(name))?.id.to_string();
        Ok(Self { collection: COUNTER_COLLECTION, document_id, start: 1, increment: 1 })
    }

    /// The inverse of [`Self::build_row`], except that a counter cannot be negative.
    pub(crate) fn encode_row(&self, row: SequenceRow) -> StoredSequence {
        let step = if row.is_called { 0 } else { self.increment };
        let minimum = if self.collection == COUNTER_COLLECTION { 0 } else { i64::MIN };
        let last = Some(row.last_value.saturating_sub(step).max(minimum));
        StoredSequence { last, restarted_at: if row.is_called { None } else { last } }
    }

    pub(crate) fn build_row(&self, stored: StoredSequence) -> SequenceRow {
        let Some(last) = stored.last else {
            return SequenceRow { last_value: self.start, is_called: false };
        };
        let is_unused_counter = self.collection == COUNTER_COLLECTION && last == 0;
        if is_unused_counter || stored.restarted_at == Some(last) {
            SequenceRow { last_value: last.saturating_add(self.increment), is_called: false }
        } else {
            SequenceRow { last_value: last, is_called: true }
        }
    }
}

/// The collection whose ID counter SQL sees as the sequence with the qualified `name`.
pub(crate) fn find_counter_owner<'s>(schema: &'s SqlSchema, name: &str) -> SqlResult<&'s str> {
    Ok(&schema.find_counter_table(name).ok_or_else(|| report_missing(name))?.collection)
}

fn report_missing(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}
