//! The values of the `change` column family: the change of one row, a `TRUNCATE`, or the inserts of
//! a [run of rows](super::row_run).

use bytes::Bytes;

use super::record::ChangeRecord;
use crate::storage::kv::Error;

/// The format versions of the events of many rows. Those of [`ChangeRecord`] are lower.
const VERSION_TRUNCATION: u8 = 5;
const VERSION_INSERTS: u8 = 6;

/// No event adds fewer bytes to the history of its collection.
pub(crate) const EVENT_BYTES_MIN: u64 = 32;

/// The part of a collection's history that an event of many rows covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowSpan {
    /// The size that it adds to history. It includes [`EVENT_BYTES_MIN`] for each row.
    pub(crate) bytes: u64,
    /// As [`ChangeRecord::written`].
    pub(crate) written: u64,
}

impl RowSpan {
    /// Encodes a [`StoredEvent::Truncation`].
    pub(crate) fn encode_truncation(self) -> Vec<u8> {
        self.encode(VERSION_TRUNCATION, &[])
    }

    /// Encodes a [`StoredEvent::Inserts`].
    pub(crate) fn encode_inserts(self, ids: &[u8]) -> Vec<u8> {
        self.encode(VERSION_INSERTS, ids)
    }

    fn encode(self, version: u8, rest: &[u8]) -> Vec<u8> {
        [&[version][..], &self.bytes.to_le_bytes(), &self.written.to_le_bytes(), rest].concat()
    }

    /// Returns the span at the start of `fields`, and the bytes after it.
    fn decode(fields: &[u8]) -> Option<(Self, &[u8])> {
        let (bytes, rest) = fields.split_first_chunk()?;
        let (written, rest) = rest.split_first_chunk()?;
        let span =
            Self { bytes: u64::from_le_bytes(*bytes), written: u64::from_le_bytes(*written) };
        (span.bytes <= span.written).then_some((span, rest))
    }

    /// The [`ChangeRecord::written`] of the row at `position`.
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
    /// The deletion of each row of the generation that its revision has retired.
    Truncation(RowSpan),
    /// The inserts of a run, with its block of IDs.
    Inserts(RowSpan, Bytes),
}

impl StoredEvent {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let [version @ (VERSION_TRUNCATION | VERSION_INSERTS), fields @ ..] = bytes else {
            return ChangeRecord::decode(bytes).map(Self::Row);
        };
        match (*version, RowSpan::decode(fields)) {
            (VERSION_TRUNCATION, Some((span, []))) => Ok(Self::Truncation(span)),
            (VERSION_INSERTS, Some((span, ids))) => {
                Ok(Self::Inserts(span, Bytes::copy_from_slice(ids)))
            }
            _ => Err(Error::corruption("reading the state", "an event of many rows is corrupt")),
        }
    }

    /// The cumulative size of the collection's history, up to and including this event.
    pub(crate) fn written(&self) -> u64 {
        match self {
            Self::Row(change) => change.written,
            Self::Truncation(span) | Self::Inserts(span, _) => span.written,
        }
    }

    /// The [`ChangeRecord::written`] of the first row that it changes.
    pub(crate) fn first_written(&self) -> u64 {
        match self {
            Self::Row(change) => change.written,
            Self::Truncation(span) | Self::Inserts(span, _) => span.compute_written(0),
        }
    }

    /// The cumulative size of history before this event. It includes the one version that the
    /// change of a row has replaced.
    pub(crate) fn written_before(&self) -> u64 {
        match self {
            Self::Row(change) => change.written.saturating_sub(change.bytes()),
            Self::Truncation(span) | Self::Inserts(span, _) => span.written - span.bytes,
        }
    }
}
