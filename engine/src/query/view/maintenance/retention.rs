//! Finds the history and the idempotency keys that are past their retention.
//!
//! A collection's history consists of its change events, and the document versions and index
//! entries that those changes replaced. Its *watermark* is the revision up to which that history
//! can be deleted. This module only reads; the leader proposes the commands that advance watermarks
//! and remove keys.

use std::collections::BTreeSet;

use aerodb_proto::{Collection, Watermark};

use crate::base::time::CLOCK_REGRESSION_MS_MIN;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::generations::is_expired;
use crate::storage::state::stored_event::StoredEvent;
use crate::storage::state::{CHANGE, META, keys, record};

impl StateView {
    /// The IDs of the collections that may have history, including some that were dropped. A marked
    /// collection always counts, because its events can be hidden.
    pub(crate) fn list_active_collections(&self) -> BTreeSet<u32> {
        let mut active = self.event_revisions.list_active();
        active.extend(self.catalog.marks().list_marked());
        active.extend(self.generations.list_retiring());
        active
    }

    /// The new watermark of each collection that has history past its retention. An unchanged
    /// watermark is listed if the range of a large transaction or a retired generation has expired.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn watermarks_due(&self, now_ms: u64) -> Result<Vec<Watermark>, QueryError> {
        let (mut due, trigger_positions) = (Vec::new(), self.trigger_positions()?);
        let active = self.list_active_collections().into_iter();
        for collection in active.filter_map(|id| self.catalog.by_id(id)) {
            // A partition has the settings and the triggers of its parent too.
            let settings = self.catalog.find_parent(collection).unwrap_or(collection);
            let retention_ms = settings.history_retention_seconds.max(1).saturating_mul(1_000);
            let watermark = self.watermark(collection.id)?;
            // Each limit gives a cutoff: the last revision to remove. The strictest limit wins. A
            // maximum of 0 means that there is no limit.
            let by_time = self.revision_at(now_ms.saturating_sub(retention_ms))?;
            let by_revisions = match settings.history_revisions_max {
                0 => 0,
                max => self.revision().saturating_sub(max),
            };
            let by_bytes = match settings.history_bytes_max {
                0 => 0,
                max => self.find_size_cutoff(collection, watermark, max)?,
            };
            let cutoff = by_time.max(by_revisions).max(by_bytes);
            // Keep the changes that have not been delivered to all triggers yet, unless they also
            // exceed the separate retention limits for triggers.
            let positions = [collection.id, settings.id].map(|id| trigger_positions.get(&id));
            let cutoff = match positions.into_iter().flatten().min() {
                Some(&delivered) if delivered < cutoff => {
                    let trigger_cutoff = self.find_trigger_cutoff(collection, watermark, now_ms)?;
                    cutoff.min(delivered.max(trigger_cutoff))
                }
                _ => cutoff,
            };
            // Advance only as far as the last expired event. An idle collection's watermark stays
            // put: advancing it would reject resuming subscribers that have missed nothing.
            if let Some(revision) = self.find_last_commit(collection, watermark, cutoff)? {
                due.push(Watermark { collection_id: collection.id, revision });
            } else if self.has_expired_records(collection.id, watermark)? {
                due.push(Watermark { collection_id: collection.id, revision: watermark });
            }
        }
        Ok(due)
    }

    fn has_expired_records(&self, collection: u32, watermark: u64) -> Result<bool, QueryError> {
        let retired = self.generations.list_retired(collection);
        if retired.is_empty() && self.catalog.marks().list_committed(collection).is_empty() {
            return Ok(false);
        }
        let pins = self.pins()?.of(collection);
        Ok(retired.iter().any(|it| is_expired(&it.record, watermark, pins))
            || !self.catalog.list_expired_ranges(collection, watermark, pins).is_empty())
    }

    /// The last revision in `(after, up_to]` that committed writes to a collection.
    fn find_last_commit(
        &self,
        collection: &Collection,
        after: u64,
        up_to: u64,
    ) -> Result<Option<u64>, QueryError> {
        let up_to = self.catalog.stable_revision(collection.id, up_to);
        let last_event = self.last_event(collection, after, up_to)?.map(|(revision, _)| revision);
        let ranges = self.catalog.marks().list_committed(collection.id).iter();
        let last_range = ranges.map(|range| range.commit).rfind(|commit| *commit <= up_to);
        Ok(last_event.max(last_range).filter(|revision| *revision > after))
    }

    /// The approximate uncompressed size of a collection's retained versions, events and former
    /// index entries.
    pub(in crate::query::view) fn history_bytes(
        &self,
        collection: &Collection,
    ) -> Result<u64, QueryError> {
        // This running total never decreases. Each event stores the total so far in `written`.
        let written = self.counts(collection)?.history_bytes_written;
        let first_retained = self.watermark(collection.id)?.saturating_add(1);
        let (from, to) =
            (keys::change(collection.id, first_retained, 0), keys::collection_end(collection.id));
        let first = self.find_boundary_event(&from, &to, false)?;
        // Subtract the running total as it was just before the first retained event. All history
        // before that event can be garbage collected, except the version that the event replaced.
        Ok(first.map_or(0, |(_, event)| written.saturating_sub(event.written_before())))
    }

    /// Finds the last revision to remove so that about `bytes_max` of history remain. A revision
    /// that straddles the limit is kept whole. Returns 0 if nothing needs removing.
    pub(super) fn find_size_cutoff(
        &self,
        collection: &Collection,
        watermark: u64,
        bytes_max: u64,
    ) -> Result<u64, QueryError> {
        let excess_bytes = self.counts(collection)?.history_bytes_written.saturating_sub(bytes_max);
        if excess_bytes == 0 {
            return Ok(0);
        }
        // Binary search for the last revision whose running total of history bytes is within the
        // excess. A revision's last event has that total in `written`. Events from before this
        // counter existed have 0 there; they are the oldest, so the search still works.
        let last_event = |revision: u64| self.last_event(collection, watermark, revision);
        let (mut removed, mut retained) = (watermark, self.revision());
        while retained - removed > 1 {
            let middle = removed + (retained - removed) / 2;
            let is_excess =
                last_event(middle)?.is_none_or(|(_, event)| event.written() <= excess_bytes);
            if is_excess { removed = middle } else { retained = middle }
        }
        Ok(self.find_last_commit(collection, watermark, removed)?.unwrap_or(0))
    }

    /// The last event of a collection in the revisions `(after, up_to]`, and its revision.
    pub(super) fn last_event(
        &self,
        collection: &Collection,
        after: u64,
        up_to: u64,
    ) -> Result<Option<(u64, StoredEvent)>, QueryError> {
        if up_to <= after {
            return Ok(None);
        }
        let key = |revision: u64| keys::change(collection.id, revision.saturating_add(1), 0);
        self.find_boundary_event(&key(after), &key(up_to), true)
    }

    /// The first event between two keys, or the last one if `reverse`, and its revision.
    fn find_boundary_event(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
    ) -> Result<Option<(u64, StoredEvent)>, QueryError> {
        let mut scan = self.snapshot.scan(CHANGE, from, to, reverse);
        let Some((key, value)) = scan.next()? else { return Ok(None) };
        let (revision, _) =
            keys::change_parts(key).ok_or_else(|| Error::malformed("an event", "corrupt key"))?;
        Ok(Some((revision, StoredEvent::decode(value)?)))
    }

    /// The last revision at or before a time; 0 when there is none.
    ///
    /// # Errors
    /// When the store fails.
    pub fn revision_at(&self, time_ms: u64) -> Result<u64, QueryError> {
        // The store maps each second to its last revision. Use the second before `time_ms`, because
        // the current second's record can name a later revision.
        let Some(second) = (time_ms / 1_000).checked_sub(1) else { return Ok(0) };
        let (from, to) = keys::revision_times_until(second);
        let mut scan = self.snapshot.scan(META, &from, &to, true);
        Ok(scan.next()?.map(|(_, value)| record::number(value)).transpose()?.unwrap_or(0))
    }

    /// Up to `limit` idempotency keys that were stored before `time_ms`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn idempotency_before(
        &self,
        time_ms: u64,
        limit: usize,
    ) -> Result<Vec<bytes::Bytes>, QueryError> {
        self.idempotency_between(keys::idempotency_before(time_ms), limit)
    }

    /// Up to `limit` idempotency keys whose time is ahead of `now_ms` by more than normal clock
    /// skew, which means that a clock was wrong.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_future_idempotency_keys(
        &self,
        now_ms: u64,
        limit: usize,
    ) -> Result<Vec<bytes::Bytes>, QueryError> {
        self.idempotency_between(
            keys::idempotency_after(now_ms.saturating_add(CLOCK_REGRESSION_MS_MIN)),
            limit,
        )
    }

    /// The digests of up to `limit` idempotency keys in a range of their time-ordered records.
    fn idempotency_between(
        &self,
        (from, to): (Vec<u8>, Vec<u8>),
        limit: usize,
    ) -> Result<Vec<bytes::Bytes>, QueryError> {
        let mut scan = self.snapshot.scan(META, &from, &to, false);
        let mut digests = Vec::new();
        while let Some((key, _)) = scan.next()? {
            if digests.len() == limit {
                break;
            }
            digests.push(bytes::Bytes::copy_from_slice(keys::idempotency_digest(key)));
        }
        Ok(digests)
    }
}
