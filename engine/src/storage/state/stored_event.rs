//! The values of the `change` column family: the change of one row, or a `TRUNCATE`.

use super::record::ChangeRecord;
use crate::storage::kv::Error;

/// The format version of a truncation. Those of [`ChangeRecord`] are lower.
const VERSION_TRUNCATION: u8 = 5;

/// No event adds fewer bytes to the history of its collection.
pub(crate) const EVENT_BYTES_MIN: u64 = 32;

/// The single event of a `TRUNCATE`. It stands for the deletion of each row of the generation that
/// its revision has retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowSpan {
    /// The size that it adds to history. It includes [`EVENT_BYTES_MIN`] for each row.
    pub(crate) bytes: u64,
    /// As [`ChangeRecord::written`].
    pub(crate) written: u64,
}

impl RowSpan {
    pub(crate) fn encode(self) -> Vec<u8> {
        [&[VERSION_TRUNCATION][..], &self.bytes.to_le_bytes(), &self.written.to_le_bytes()].concat()
    }

    fn decode(fields: &[u8]) -> Option<Self> {
        let ([bytes, written], []) = fields.as_chunks() else { return None };
        Some(Self { bytes: u64::from_le_bytes(*bytes), written: u64::from_le_bytes(*written) })
    }

    /// The [`ChangeRecord::written`] of the deletion of the row at `position`.
    pub(crate) fn compute_written(self, position: u64) -> u64 {
        self.written - self.bytes + (position + 1) * EVENT_BYTES_MIN
    }

    /// The number of positions at which [`Self::compute_written`] is below `written`.
    pub(crate) fn count_rows_below(self, written: u64) -> u64 {
        written.saturating_sub(self.compute_written(0)).div_ceil(EVENT_BYTES_MIN)
    }
}

/// A value of `change`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoredEvent {
    Row(ChangeRecord),
    Truncation(RowSpan),
}

impl StoredEvent {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let [VERSION_TRUNCATION, fields @ ..] = bytes else {
            return ChangeRecord::decode(bytes).map(Self::Row);
        };
        let record = RowSpan::decode(fields).filter(|it| it.bytes <= it.written);
        let corrupt = || Error::corruption("reading the state", "a truncation's event is corrupt");
        record.map(Self::Truncation).ok_or_else(corrupt)
    }

    /// The cumulative size of the collection's history, up to and including this event.
    pub(crate) fn written(&self) -> u64 {
        match self {
            Self::Row(change) => change.written,
            Self::Truncation(truncation) => truncation.written,
        }
    }

    /// The [`ChangeRecord::written`] of the first row that it changes.
    pub(crate) fn first_written(&self) -> u64 {
        match self {
            Self::Row(change) => change.written,
            Self::Truncation(truncation) => truncation.compute_written(0),
        }
    }

    /// The cumulative size of history before this event. It includes the one version that the
    /// change of a row has replaced.
    pub(crate) fn written_before(&self) -> u64 {
        match self {
            Self::Row(change) => change.written.saturating_sub(change.bytes()),
            Self::Truncation(truncation) => truncation.written - truncation.bytes,
        }
    }
}
