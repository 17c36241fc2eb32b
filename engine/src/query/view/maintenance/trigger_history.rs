//! History that triggers still need. A trigger whose receiver fails falls behind the change feed.
//! Its undelivered changes are kept beyond the collection's own retention, within
//! `trigger_history_seconds` and `trigger_history_bytes_max`.

use std::collections::HashMap;

use aerodb_proto::Collection;
use serde::Deserialize;

use crate::document::query_error::QueryError;
use crate::prepare::SystemCollection;
use crate::query::view::{ListQuery, StateView};
use crate::storage::error::Error;
use crate::storage::state::stored_event::StoredEvent;
use crate::storage::state::{CHANGE, keys};

/// The positions of triggers. A position document has a `collection` name and the `revision` up to
/// which changes have been delivered. Other documents have neither field.
pub const TRIGGER_POSITIONS: SystemCollection =
    SystemCollection { name: "_function_triggers", indexes: &[], history_seconds: 0 };

/// The page size for reading positions, which is normally enough for all of them.
const PAGE_ITEMS_MAX: usize = 1_000;

/// The fields of a position document that affect retention.
#[derive(Default, Deserialize)]
struct StoredPosition {
    collection: Option<String>,
    /// Finds the collection after a rename, until the position has its new name.
    collection_id: Option<u32>,
    revision: Option<u64>,
}

/// Changes that a trigger has not received yet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct UnreadChanges {
    /// When the first of them was made: milliseconds since the epoch, to the second.
    pub since_ms: u64,
    /// The fraction of their retention limit that is used. At 1, the oldest are removed.
    pub room_used: f64,
}

impl StateView {
    /// For each collection with triggers, by ID, the revision up to which all of them have received
    /// its changes.
    pub(super) fn trigger_positions(&self) -> Result<HashMap<u32, u64>, QueryError> {
        let mut positions = HashMap::new();
        let Some(stored) = self.system_collection(TRIGGER_POSITIONS.name) else {
            return Ok(positions);
        };
        let mut query = ListQuery::of(PAGE_ITEMS_MAX);
        loop {
            let page = self.list(&stored, &query, &|| false)?;
            for document in &page.items {
                // An unreadable position must not block retention for all collections.
                let position = serde_json::from_slice(document).unwrap_or_default();
                let StoredPosition {
                    collection: Some(name),
                    collection_id,
                    revision: Some(revision),
                } = position
                else {
                    continue;
                };
                let followed = collection_id.and_then(|id| self.catalog.by_id(id));
                let followed = followed.filter(|it| it.dropped().is_none());
                for collection in self.catalog.get(&name).into_iter().chain(followed) {
                    let first = positions.entry(collection.id).or_insert(revision);
                    *first = revision.min(*first);
                }
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                return Ok(positions);
            }
        }
    }

    /// The revision up to which a collection's history can be removed at `now_ms`, even if triggers
    /// still need it.
    pub(super) fn find_trigger_cutoff(
        &self,
        collection: &Collection,
        watermark: u64,
        now_ms: u64,
    ) -> Result<u64, QueryError> {
        let age_ms = self.limits.trigger_history_seconds.saturating_mul(1_000);
        let by_time = self.revision_at(now_ms.saturating_sub(age_ms))?;
        let bytes_max = self.limits.trigger_history_bytes_max;
        Ok(by_time.max(self.find_size_cutoff(collection, watermark, bytes_max)?))
    }

    /// The oldest revision whose following changes are all kept.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn oldest_revision(&self, collection: &Collection) -> Result<u64, QueryError> {
        let mut oldest = self.watermark(collection.id)?;
        if collection.is_partitioned() {
            oldest = oldest.max(self.read_partition_revisions(collection)?.changed);
            for partition in self.list_partitions(collection) {
                oldest = oldest.max(self.watermark(partition.id)?);
            }
        }
        Ok(oldest)
    }

    /// The changes of a collection after the revision `position`, or `None` if there are none.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn unread_changes(
        &self,
        collection: &Collection,
        position: u64,
        now_ms: u64,
    ) -> Result<Option<UnreadChanges>, QueryError> {
        if collection.is_partitioned() {
            let mut unread = Vec::new();
            for partition in self.list_partitions(collection) {
                let attached = self.read_partition_revisions(partition)?.attached;
                unread.extend(self.unread_changes(partition, position.max(attached), now_ms)?);
            }
            return Ok(unread.into_iter().reduce(|left, right| UnreadChanges {
                since_ms: left.since_ms.min(right.since_ms),
                room_used: left.room_used.max(right.room_used),
            }));
        }
        let position = self.catalog.stable_revision(collection.id, position);
        let from = position.max(self.watermark(collection.id)?).saturating_add(1);
        let (from, to) =
            (keys::change(collection.id, from, 0), keys::collection_end(collection.id));
        let mut scan = self.snapshot.scan(CHANGE, &from, &to, false);
        let Some((key, value)) = scan.next()? else { return Ok(None) };
        let (revision, _) =
            keys::change_parts(key).ok_or_else(|| Error::malformed("an event", "corrupt key"))?;
        let first = StoredEvent::decode(value)?;
        let revision = self.catalog.commit_revision(collection.id, revision);
        let since_ms = self.find_revision_time(revision, now_ms)?;
        let written = self.counts(collection)?.history_bytes_written;
        // Subtract the running total of history bytes just before the first unread event.
        let bytes = written.saturating_sub(first.written_before());
        let age_seconds = now_ms.saturating_sub(since_ms) as f64 / 1e3;
        let fraction = |used: f64, max: u64| used / max.max(1) as f64;
        let room_used = fraction(age_seconds, self.limits.trigger_history_seconds)
            .max(fraction(bytes as f64, self.limits.trigger_history_bytes_max));
        // Changes are also kept while they are within the collection's own retention period, so
        // report the smaller fraction.
        let is_bound_by_time_only =
            collection.history_revisions_max == 0 && collection.history_bytes_max == 0;
        let retention_used = match is_bound_by_time_only {
            true => fraction(age_seconds, collection.history_retention_seconds),
            false => f64::INFINITY,
        };
        Ok(Some(UnreadChanges { since_ms, room_used: room_used.min(retention_used) }))
    }

    /// When a revision was written, to the second, found by binary search. The result is at most
    /// `now_ms`.
    fn find_revision_time(&self, revision: u64, now_ms: u64) -> Result<u64, QueryError> {
        let (mut before, mut after) = (0, now_ms / 1_000 + 1);
        while after - before > 1 {
            let middle = before + (after - before) / 2;
            // This is the last revision of the preceding second.
            match self.revision_at(middle * 1_000)? < revision {
                true => before = middle,
                false => after = middle,
            }
        }
        Ok((before * 1_000).min(now_ms))
    }
}
