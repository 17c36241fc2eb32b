//! Reads the change events of a collection as one event for each row. A `TRUNCATE` and a run of new
//! rows each store a single event, from which those of their rows are derived here.

use bytes::Bytes;

use super::error::Error;
use super::generations::{GenerationSnapshot, RetiredRows};
use super::kv::{KvScan, KvSnapshot};
use super::state::record::{ChangeKind, ChangeRecord};
use super::state::row_run::RunIds;
use super::state::stored_event::{RowSpan, StoredEvent};
use super::state::{CHANGE, keys};

/// Where a scan of events starts.
pub(crate) struct EventPosition {
    /// The key of a stored event.
    pub(crate) key: Vec<u8>,
    /// If the first event has many rows, they are skipped until their
    /// [`ChangeRecord::written`] reaches this value.
    pub(crate) written_min: u64,
}

impl EventPosition {
    pub(crate) fn at(key: Vec<u8>) -> Self {
        Self { key, written_min: 0 }
    }
}

/// The change of one row.
pub(crate) struct RowEvent {
    pub(crate) revision: u64,
    /// The position of the stored event in its command. The rows of one event share it.
    pub(crate) position: u32,
    pub(crate) change: ChangeRecord,
}

/// A truncation whose rows are being returned.
struct OpenTruncation<'a> {
    revision: u64,
    record: RowSpan,
    rows: RetiredRows<'a>,
}

/// A run whose inserts are being returned.
struct OpenInserts {
    revision: u64,
    span: RowSpan,
    ids: RunIds,
    /// The number of IDs that have been read.
    position: u64,
}

impl OpenInserts {
    /// The next insert whose [`ChangeRecord::written`] is at least `written_min`.
    fn next(&mut self, written_min: u64) -> Result<Option<RowEvent>, Error> {
        while let Some(id) = self.ids.read_next()? {
            let written = self.span.compute_written(self.position);
            self.position += 1;
            if written >= written_min {
                let change = ChangeRecord {
                    kind: ChangeKind::Insert,
                    previous: 0,
                    id: Bytes::copy_from_slice(id),
                    written,
                    former_entries: Vec::new(),
                };
                return Ok(Some(RowEvent { revision: self.revision, position: 0, change }));
            }
        }
        Ok(None)
    }
}

/// A scan of events, in the order of the feed.
pub(crate) struct RowEvents<'a> {
    generations: &'a GenerationSnapshot,
    collection: u32,
    written_min: u64,
    stored: Box<dyn KvScan + 'a>,
    truncation: Option<OpenTruncation<'a>>,
    inserts: Option<OpenInserts>,
}

impl<'a> RowEvents<'a> {
    /// Scans the events of `snapshot` up to the key `to`. `generations` must include their
    /// truncations.
    pub(crate) fn open(
        snapshot: &'a dyn KvSnapshot,
        generations: &'a GenerationSnapshot,
        from: &EventPosition,
        to: &[u8],
    ) -> Self {
        Self {
            generations,
            collection: keys::doc_collection(&from.key),
            written_min: from.written_min,
            stored: snapshot.scan(CHANGE, &from.key, to, false),
            truncation: None,
            inserts: None,
        }
    }

    pub(crate) fn next(&mut self) -> Result<Option<RowEvent>, Error> {
        loop {
            if let Some(OpenTruncation { revision, record, rows }) = &mut self.truncation
                && let Some(row) = rows.next()?
            {
                let change = ChangeRecord {
                    kind: ChangeKind::Delete,
                    previous: row.revision,
                    id: Bytes::copy_from_slice(row.id),
                    written: record.compute_written(row.position),
                    former_entries: Vec::new(),
                };
                return Ok(Some(RowEvent { revision: *revision, position: 0, change }));
            }
            self.truncation = None;
            if let Some(inserts) = &mut self.inserts
                && let Some(event) = inserts.next(self.written_min)?
            {
                return Ok(Some(event));
            }
            self.inserts = None;
            let Some((key, value)) = self.stored.next()? else { return Ok(None) };
            let (revision, position) = keys::change_parts(key)
                .ok_or_else(|| Error::malformed("a change", "corrupt key"))?;
            match StoredEvent::decode(value)? {
                StoredEvent::Row(change) => {
                    return Ok(Some(RowEvent { revision, position, change }));
                }
                StoredEvent::Inserts(..) if crate::planted!("load-without-events") => {}
                StoredEvent::Inserts(span, ids) => {
                    let ids = RunIds::new(ids);
                    self.inserts = Some(OpenInserts { revision, span, ids, position: 0 });
                }
                StoredEvent::Truncation(_) if crate::planted!("truncate-without-events") => {}
                StoredEvent::Truncation(record) => {
                    let skipped_count = record.count_rows_below(self.written_min);
                    let rows = self.generations.scan_truncated(
                        self.collection,
                        revision,
                        skipped_count,
                    )?;
                    self.truncation = Some(OpenTruncation { revision, record, rows });
                }
            }
        }
    }
}
