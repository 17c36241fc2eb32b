//! Tells a locking cursor what other transactions have written since it was opened.

use std::collections::BTreeSet;

use aerodb_sql::{ConcurrentWrites, SqlHost, SqlMeter, SqlTable};

use super::host::{HostError, OverlayHost};
use crate::document::body;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::{ChangeKind, ChangeRecord, DocumentRecord, HistoryRecord};
use crate::storage::state::{self, CHANGE, DOC, HISTORY, keys};

/// The most change events that one fetch examines in a table.
const EVENTS_MAX: usize = 100_000;
/// SQL steps for examining one event.
const EVENT_STEPS: usize = 8;

struct ChangeEvent {
    revision: u64,
    change: ChangeRecord,
}

struct TableHistory<'s> {
    snapshot: &'s dyn KvSnapshot,
    collection: u32,
}

impl TableHistory<'_> {
    /// The events after `since`. `None` if there are too many, or some have been compacted.
    fn list_events(&self, since: u64) -> Result<Option<Vec<ChangeEvent>>, Error> {
        if since < state::watermark(self.snapshot, self.collection)? {
            return Ok(None);
        }
        let from = keys::change(self.collection, since + 1, 0);
        let end = keys::collection_end(self.collection);
        let mut scan = self.snapshot.scan(CHANGE, &from, &end, false);
        let mut events = Vec::new();
        while let Some((key, value)) = scan.next()? {
            if events.len() == EVENTS_MAX {
                return Ok(None);
            }
            let (revision, _) = keys::change_parts(key)
                .ok_or_else(|| Error::malformed("a change", "no revision"))?;
            events.push(ChangeEvent { revision, change: ChangeRecord::decode(value)? });
        }
        Ok(Some(events))
    }

    /// The version of the row `id` that `revision` has written.
    fn read_version(&self, id: &[u8], revision: u64) -> Result<Option<DocumentRecord>, Error> {
        let key = keys::history(self.collection, id, revision);
        if let Some(earlier) = self.snapshot.get(HISTORY, &key)? {
            return Ok(Some(HistoryRecord::decode(earlier)?.document));
        }
        let current = self.snapshot.get(DOC, &keys::doc(self.collection, id))?;
        Ok(current.map(DocumentRecord::decode).transpose()?.filter(|it| it.revision == revision))
    }

    /// Whether `event` stores an existing row under another key. Such a row keeps its creation
    /// time, which is then neither the time of the write nor that of the key's previous row.
    fn is_key_change(&self, event: &ChangeEvent, meter: &mut SqlMeter) -> Result<bool, HostError> {
        let Some(row) = self.read_version(&event.change.id, event.revision)? else {
            return Ok(false);
        };
        meter.count_read(row.body.len())?;
        let as_inserted = body::restamp(&row.body, None, (row.revision, row.created_ms))?;
        if as_inserted == row.body {
            return Ok(false);
        }
        let previous = self.read_version(&event.change.id, event.change.previous)?;
        Ok(previous.is_none_or(|it| it.created_ms != row.created_ms))
    }
}

impl OverlayHost<'_, '_> {
    pub(super) fn find_concurrent_writes(
        &self,
        table: &SqlTable,
        since: u64,
        meter: &mut SqlMeter,
    ) -> Result<ConcurrentWrites, HostError> {
        if self.mark_snapshot().revision <= since {
            return Ok(ConcurrentWrites::Nothing);
        }
        let overlay = &*self.writer.overlay;
        let name = &self.schema.mapped(table)?.collection;
        let Some(collection) = overlay.catalog().get(name) else {
            return Ok(ConcurrentWrites::Nothing);
        };
        let snapshot = overlay.snapshot();
        let history = TableHistory { snapshot: &*snapshot, collection: collection.id };
        let Some(events) = history.list_events(since)? else {
            return Ok(ConcurrentWrites::Untraceable);
        };
        if events.is_empty() {
            return Ok(ConcurrentWrites::Nothing);
        }
        meter.spend(events.len() * EVENT_STEPS)?;
        let mut updated = BTreeSet::new();
        for commit in events.chunk_by(|left, right| left.revision == right.revision) {
            // Changing a primary key deletes the former one.
            let has_deletion = commit.iter().any(|it| it.change.kind == ChangeKind::Delete);
            for event in commit.iter().filter(|it| it.change.kind != ChangeKind::Delete) {
                if has_deletion && history.is_key_change(event, meter)? {
                    return Ok(ConcurrentWrites::Untraceable);
                }
                // Only the first update of a row that existed at `since` is of interest.
                if event.change.kind == ChangeKind::Update && event.change.previous <= since {
                    updated.insert(String::from_utf8_lossy(&event.change.id).into_owned());
                }
            }
        }
        Ok(ConcurrentWrites::Updated(updated))
    }
}
