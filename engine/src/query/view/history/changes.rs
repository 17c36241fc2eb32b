//! The change feed of a collection. Events are ordered by revision and position, identically on
//! every node. An event's *images* are the document before and after the change.

use aerodb_proto::Collection;

use super::net_changes::{FIRST_POSITION, NetChanges};
use crate::catalog::credential::{CLIENT_KEYS, SERVICE_KEYS};
use crate::document::query_error::QueryError;
use crate::planted;
use crate::query::view::{ChangeKind, StateView};
use crate::storage::error::Error;
use crate::storage::row_events::{EventPosition, RowEvent, RowEvents};
use crate::storage::state::record;
use crate::storage::state::{HISTORY, keys};

/// The lowest [`StateView::events_mark`] of a collection that is being restored. Ordinary marks
/// count bytes of history and never reach it.
const RESTORING_MARK: u64 = 1 << 54;
/// The number of values that each part of a partitioned collection adds to its mark.
const PARTITION_MARKS: u64 = (1 << 40) - 1;

/// An event of the feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedEvent {
    /// The revision of the commit. The rows of a large transaction have a lower `_revision`.
    pub revision: u64,
    /// The event's position within the command.
    pub position: u32,
    /// Kind of change.
    pub kind: ChangeKind,
    /// The document's id.
    pub id: String,
    /// The document after the change, or `None` if it was deleted.
    pub after: Option<bytes::Bytes>,
    /// The document before the change, or `None` if it did not exist.
    pub before: Option<bytes::Bytes>,
}

impl FeedEvent {
    /// Whether no event of another collection can have the same revision and position. A large
    /// transaction numbers the changes of each collection separately.
    pub fn has_unique_position(&self) -> bool {
        self.position < FIRST_POSITION
    }

    /// Approximate memory use in bytes.
    pub(super) fn bytes(&self) -> usize {
        let image = |body: &Option<bytes::Bytes>| body.as_ref().map_or(0, bytes::Bytes::len);
        self.id.len() + image(&self.after) + image(&self.before)
    }
}

/// Which document versions to include in events. The others are not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventImages {
    /// The document before and after.
    Both,
    /// The document after.
    After,
    /// Neither: only the kind of change and the document ID.
    None,
}

/// Where a page of the feed begins and ends.
#[derive(Clone, Copy, Debug)]
pub struct FeedRange {
    /// The page starts in the revision after this one.
    pub since: u64,
    /// The position of its first event in that revision.
    pub position: u32,
    /// A soft limit on events: the page still finishes the current revision.
    pub limit: usize,
    /// A soft limit on bytes of images: the page still finishes the current revision.
    pub bytes_max: usize,
    /// The page ends even within a revision once it exceeds this many bytes.
    pub split_bytes: usize,
    /// The page ends even within a revision once it has examined this many stored events.
    pub split_events: usize,
}

/// A position in the feed, which can be within a revision. Cursors sort in the order of the feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedCursor {
    /// All events up to this revision precede the cursor.
    pub revision: u64,
    /// Set if the cursor is within the next revision: the position of the first event after it.
    pub resume_at: Option<u32>,
}

impl FeedCursor {
    /// The cursor at the end of `revision`.
    pub fn after(revision: u64) -> Self {
        Self { revision, resume_at: None }
    }

    /// Whether `event` comes after the cursor.
    pub fn precedes(self, event: &FeedEvent) -> bool {
        (event.revision, event.position)
            >= (self.revision.saturating_add(1), self.resume_at.unwrap_or(0))
    }
}

/// A page of the feed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedPage {
    /// The events, in order.
    pub items: Vec<FeedEvent>,
    /// Whether more events follow.
    pub more: bool,
}

impl StateView {
    /// The events after revision `since`: a page ends with the revision in which it reaches `limit`
    /// events, or `bytes_max` bytes of images. A revision is read whole, however large it is, so a
    /// server must use [`StateView::read_feed_part`] instead.
    ///
    /// # Errors
    /// If `since` is in the future or has been compacted, or the storage fails.
    pub fn changes(
        &self,
        collection: &Collection,
        since: u64,
        limit: usize,
        bytes_max: usize,
    ) -> Result<FeedPage, QueryError> {
        self.changes_with(EventImages::Both, collection, since, limit, bytes_max)
    }

    /// Like [`StateView::changes`], but includes only `images`.
    ///
    /// # Errors
    /// As [`StateView::changes`].
    pub fn changes_with(
        &self,
        images: EventImages,
        collection: &Collection,
        since: u64,
        limit: usize,
        bytes_max: usize,
    ) -> Result<FeedPage, QueryError> {
        let (split_bytes, split_events) = (usize::MAX, usize::MAX);
        let range = FeedRange { since, position: 0, limit, bytes_max, split_bytes, split_events };
        Ok(self.changes_in(images, collection, range)?.0)
    }

    /// Reads about `limit` events or `bytes_max` bytes after `from`, and returns the next cursor.
    /// To finish a revision, the page can grow to four times the events or twice the bytes. A
    /// larger revision continues on the next page.
    ///
    /// # Errors
    /// As [`StateView::changes`].
    pub fn read_feed_part(
        &self,
        images: EventImages,
        collection: &Collection,
        from: FeedCursor,
        limit: usize,
        bytes_max: usize,
    ) -> Result<(FeedPage, FeedCursor), QueryError> {
        let range = FeedRange {
            since: from.revision,
            position: from.resume_at.unwrap_or(0),
            limit,
            bytes_max,
            split_bytes: bytes_max.saturating_mul(2),
            split_events: limit.saturating_mul(4),
        };
        let (page, split) = self.changes_in(images, collection, range)?;
        let next = match (split, page.items.last().filter(|_| page.more)) {
            (Some((revision, position)), _) => {
                FeedCursor { revision: revision - 1, resume_at: Some(position) }
            }
            (None, Some(last)) => FeedCursor::after(last.revision),
            (None, None) => from.max(FeedCursor::after(self.settled_revision(collection))),
        };
        Ok((page, next))
    }

    /// Reads the events of `range`. If the page ends within a revision, also returns the revision
    /// and position at which to resume. Such a page can be empty, as can the rest of the revision,
    /// because the writes of a large transaction can cancel each other.
    ///
    /// # Errors
    /// As [`StateView::changes`].
    pub fn changes_in(
        &self,
        images: EventImages,
        collection: &Collection,
        range: FeedRange,
    ) -> Result<(FeedPage, Option<(u64, u32)>), QueryError> {
        if collection.is_partitioned() {
            return self.merge_partition_changes(images, collection, range);
        }
        // A restore's writes become visible only when it has finished.
        self.read_own_changes(images, collection, range, self.settled_revision(collection))
    }

    /// Like [`Self::changes_in`], up to `last_visible` and without the events of partitions.
    pub(super) fn read_own_changes(
        &self,
        images: EventImages,
        collection: &Collection,
        range: FeedRange,
        last_visible: u64,
    ) -> Result<(FeedPage, Option<(u64, u32)>), QueryError> {
        let FeedRange { since, position, limit, bytes_max, split_bytes, split_events } = range;
        self.check_retained(collection, since)?;
        let mut page = FeedPage::default();
        if since >= last_visible {
            return Ok((page, None));
        }
        let mut net_changes = NetChanges::find(self, collection.id, since)?;
        let from = match &net_changes {
            Some(net) if net.range.commit == since + 1 => net.seek(position)?,
            // The reader got here while the transaction was open, and has seen none of it.
            Some(net) if !planted!("feed-skips-hidden-steps") => net.seek(0)?,
            _ => EventPosition::at(keys::change(collection.id, since + 1, position)),
        };
        let to = keys::change(collection.id, last_visible.saturating_add(1), 0);
        let mut events = RowEvents::open(&*self.snapshot, &self.generations, &from, &to);
        let mut bytes = 0;
        let mut examined = 0;
        while let Some(stored) = events.next()? {
            let RowEvent { revision: stored_revision, position: stored_position, change: event } =
                stored;
            if net_changes.as_ref().is_none_or(|net| net.range.commit <= stored_revision) {
                net_changes = NetChanges::find(self, collection.id, stored_revision)?;
            }
            let (revision, position) = match &net_changes {
                Some(net) => (net.range.commit, net.compute_position(&event)?),
                None => (stored_revision, stored_position),
            };
            let full = page.items.len() >= limit || bytes >= bytes_max;
            let starts_revision = page.items.last().is_some_and(|last| last.revision != revision);
            // `planted!` is false unless a test enables this deliberate bug.
            if full && (starts_revision || planted!("feed-splits-a-revision")) {
                page.more = true;
                break;
            }
            if bytes > split_bytes || examined >= split_events.max(1) {
                page.more = true;
                return Ok((page, (!starts_revision).then_some((revision, position))));
            }
            examined += 1;
            let change = match &net_changes {
                Some(net) => net.build_change(images, stored_revision, event)?,
                None => Some(self.build_change(images, collection, (revision, position), event)?),
            };
            if let Some(change) = change {
                bytes += change.bytes();
                page.items.push(change);
            }
        }
        Ok((page, None))
    }

    /// Whether a collection may have events after `revision`. This reads no storage, so call it
    /// first when checking many collections.
    pub fn may_have_changed(&self, collection: &Collection, revision: u64) -> bool {
        let range = self.catalog.find_committed_range(collection.id, revision);
        range.is_some()
            || self.event_revisions.has_events_after(collection.id, revision)
            || (collection.is_partitioned() && self.catalog_revision() > revision)
            || self.list_partitions(collection).iter().any(|it| self.may_have_changed(it, revision))
    }

    /// A counter that every event of a collection changes: comparing it is far cheaper than a scan
    /// for new events.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn events_mark(&self, collection: &Collection) -> Result<u64, QueryError> {
        if self.catalog.is_restoring(collection.id) {
            // This differs from the marks before and after the restore, because the visible events
            // change at its start and at its end.
            return Ok(RESTORING_MARK + self.settled_revision(collection));
        }
        let mut mark = self.counts(collection)?.history_bytes_written;
        if collection.is_partitioned() {
            // Losing a partition lowers the sum, which later events could raise to its old value.
            let changed = self.read_partition_revisions(collection)?.changed;
            mark += xxhash_rust::xxh3::xxh3_64(&changed.to_be_bytes()) % PARTITION_MARKS;
            for partition in self.list_partitions(collection) {
                mark += self.events_mark(partition)? % PARTITION_MARKS;
            }
        }
        Ok(mark)
    }

    /// A counter that changes with every event on API keys, so that subscribers with a key can
    /// recheck its validity. Users are excluded, because each sign-in would otherwise wake every
    /// subscriber.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn keys_mark(&self) -> Result<u64, QueryError> {
        let keys = [SERVICE_KEYS.name, CLIENT_KEYS.name]
            .into_iter()
            .filter_map(|name| self.catalog.get(name));
        keys.map(|collection| self.events_mark(collection)).sum()
    }

    fn build_change(
        &self,
        images: EventImages,
        collection: &Collection,
        (revision, position): (u64, u32),
        event: record::ChangeRecord,
    ) -> Result<FeedEvent, QueryError> {
        let id = String::from_utf8(event.id.into()).map_err(|e| Error::malformed("a change", e))?;
        let after = match event.kind {
            ChangeKind::Insert | ChangeKind::Update if images != EventImages::None => {
                self.read_image(collection.id, &id, revision)?
            }
            ChangeKind::Insert | ChangeKind::Update | ChangeKind::Delete => None,
        };
        let before = match event.previous {
            previous if previous != 0 && images == EventImages::Both => {
                self.read_image(collection.id, &id, previous)?
            }
            _ => None,
        };
        Ok(FeedEvent { revision, position, kind: event.kind, id, after, before })
    }

    /// The version that `revision` wrote: the latest, or in history.
    pub(super) fn read_image(
        &self,
        collection: u32,
        id: &str,
        revision: u64,
    ) -> Result<Option<bytes::Bytes>, QueryError> {
        if let Some(latest) =
            self.document(collection, id.as_bytes())?.filter(|latest| latest.revision == revision)
        {
            return Ok(Some(latest.body.into_json()));
        }
        let past =
            self.snapshot.get(HISTORY, &keys::history(collection, id.as_bytes(), revision))?;
        past.map(|past| Ok(self.decode_former(collection, id.as_bytes(), past)?.body.into_json()))
            .transpose()
    }
}
