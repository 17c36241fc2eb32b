//! Reads the change events of a collection as one event for each row. A `TRUNCATE` stores a single
//! event, from which the deletions of its retired generation are derived here.

use bytes::Bytes;

use super::error::Error;
use super::generations::{GenerationSnapshot, RetiredRows};
use super::kv::{KvScan, KvSnapshot};
use super::state::record::{ChangeKind, ChangeRecord};
use super::state::stored_event::{RowSpan, StoredEvent};
use super::state::{CHANGE, keys};

/// Where a scan of events starts.
pub(crate) struct EventPosition {
    /// The key of a stored event.
    pub(crate) key: Vec<u8>,
    /// If the first event is a truncation, its rows are skipped until their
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
    /// The position of the stored event in its command. The rows of a truncation share it.
    pub(crate) position: u32,
    pub(crate) change: ChangeRecord,
}

/// A truncation whose rows are being returned.
struct OpenTruncation<'a> {
    revision: u64,
    record: RowSpan,
    rows: RetiredRows<'a>,
}

/// A scan of events, in the order of the feed.
pub(crate) struct RowEvents<'a> {
    generations: &'a GenerationSnapshot,
    collection: u32,
    written_min: u64,
    stored: Box<dyn KvScan + 'a>,
    truncation: Option<OpenTruncation<'a>>,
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
            let Some((key, value)) = self.stored.next()? else { return Ok(None) };
            let (revision, position) = keys::change_parts(key)
                .ok_or_else(|| Error::malformed("a change", "corrupt key"))?;
            match StoredEvent::decode(value)? {
                StoredEvent::Row(change) => {
                    return Ok(Some(RowEvent { revision, position, change }));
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
