//! The change feed of a partitioned table, which merges the feeds of its partitions.
//!
//! A subscriber that is behind the last change of the table's partitions first receives the events
//! that precede it. It then gets the error for expired history, because rows have come or gone
//! without events.

use aerodb_proto::Collection;

use super::{EventImages, FeedEvent, FeedPage, FeedRange};
use crate::document::query_error::QueryError;
use crate::planted;
use crate::query::view::{ChangeKind, StateView};

/// The revision of an event, and its position there.
type EventKey = (u64, u32);

/// The first events of several feeds.
struct MergedEvents {
    range: FeedRange,
    events: Vec<FeedEvent>,
    /// The events from here on are incomplete, and are left to the next page.
    horizon: Option<EventKey>,
}

impl MergedEvents {
    fn end_before(&mut self, key: EventKey) {
        let horizon = self.horizon.map_or(key, |known| known.min(key));
        self.horizon = Some(horizon);
        self.events.retain(|event| (event.revision, event.position) < horizon);
    }

    /// Adds a page of one feed, and keeps only what fits into one page.
    fn add(&mut self, page: FeedPage, split: Option<EventKey>) {
        let after_last = page.items.last().filter(|_| page.more).map(|last| (last.revision + 1, 0));
        self.events.extend(page.items);
        self.events.sort_by_key(|event| (event.revision, event.position));
        let FeedRange { limit, bytes_max, split_bytes, split_events, .. } = self.range;
        let mut ends = vec![split, after_last.filter(|_| split.is_none()), self.horizon];
        let mut bytes = 0;
        for (count, [previous, event]) in (1..).zip(self.events.array_windows()) {
            bytes += previous.bytes();
            let starts_revision = previous.revision != event.revision;
            if starts_revision && (count >= limit || bytes >= bytes_max) {
                ends.push(Some((event.revision, 0)));
                break;
            }
            if bytes > split_bytes || count >= split_events {
                ends.push(Some((event.revision, if starts_revision { 0 } else { event.position })));
                break;
            }
        }
        if let Some(end) = ends.into_iter().flatten().min() {
            self.end_before(end);
        }
    }
}

impl StateView {
    /// [`Self::changes_in`] for the partitioned collection `parent`.
    pub(super) fn merge_partition_changes(
        &self,
        images: EventImages,
        parent: &Collection,
        range: FeedRange,
    ) -> Result<(FeedPage, Option<EventKey>), QueryError> {
        self.check_retained(parent, range.since)?;
        let revisions = self.read_partition_revisions(parent)?;
        let has_missed_change = range.since < revisions.changed && !planted!("detach-unnoticed");
        let mut merged = MergedEvents { range, events: Vec::new(), horizon: None };
        let settled = self.settled_revision(parent);
        if range.since >= settled {
            return Ok((FeedPage::default(), None));
        }
        // A conversion changes no row, so the events that move them are skipped.
        if range.since < revisions.converted {
            let last = self.stable_revision(parent.id, revisions.converted - 1);
            let (page, split) = self.read_own_changes(images, parent, range, last)?;
            merged.add(page, split);
        }
        for partition in self.list_partitions(parent) {
            let start = self.read_partition_revisions(partition)?.attached.max(revisions.converted);
            let range = if range.since < start {
                FeedRange { since: start, position: 0, ..range }
            } else {
                range
            };
            self.check_retained(partition, range.since)?;
            if self.may_have_changed(partition, range.since) {
                let last = self.settled_revision(partition);
                let (page, split) = self.read_own_changes(images, partition, range, last)?;
                merged.add(page, split);
            }
        }

        if has_missed_change {
            merged.end_before((revisions.changed, 0));
            if merged.events.is_empty() && merged.horizon == Some((revisions.changed, 0)) {
                return Err(QueryError::Compacted { oldest: self.oldest_revision(parent)? });
            }
        }
        let MergedEvents { mut events, mut horizon, .. } = merged;
        // A restore of one partition delays the events of all.
        events.retain(|event| event.revision <= settled);
        horizon = horizon.filter(|(revision, _)| *revision <= settled);
        let split = horizon.filter(|(_, position)| *position > 0 || events.is_empty());
        for event in events.iter_mut().filter(|it| it.kind == ChangeKind::Delete) {
            if planted!("move-seen-as-delete") {
                break;
            }
            self.resolve_move(images, parent, event)?;
        }
        Ok((FeedPage { items: events, more: horizon.is_some() }, split))
    }

    /// Turns a delete into an update if its row has moved to another partition and kept its ID. The
    /// insert there can precede it, so a subscriber would otherwise lose the row.
    fn resolve_move(
        &self,
        images: EventImages,
        parent: &Collection,
        event: &mut FeedEvent,
    ) -> Result<(), QueryError> {
        // A primary key contains the partition key, so the ID that it determines changes too.
        if parent.sql_table.as_ref().is_some_and(|table| table.primary_key.len() == 1) {
            return Ok(());
        }
        if let Some(moved) = self.document_at(parent.id, event.id.as_bytes(), event.revision)? {
            event.kind = ChangeKind::Update;
            event.after = (images != EventImages::None).then(|| moved.body.into_json());
        }
        Ok(())
    }
}
