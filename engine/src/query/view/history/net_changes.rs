//! Presents the stored change events of a large transaction to the change feed as one net change
//! for each document, at the revision of the commit.
//!
//! Such a transaction writes its rows in *hidden batches*, each with its own revision
//! (`decide/hidden.rs`). Its *range* is the revisions between its start in a collection and its
//! commit. Several batches can write the same document, and the first of those events then
//! represents all of them.
//!
//! The feed orders the events of one revision by *position*. Here, an event's position is computed
//! from the bytes of history that the transaction had written up to it. That counter is replicated
//! and increases with every event, so a binary search can find the event at a position.

use super::{EventImages, FeedEvent};
use crate::catalog::marks::CommittedRange;
use crate::document::query_error::QueryError;
use crate::query::view::{ChangeKind, StateView};
use crate::storage::error::Error;
use crate::storage::hidden_events::is_first_write;
use crate::storage::row_events::EventPosition;
use crate::storage::state::record::ChangeRecord;
use crate::storage::state::stored_event::{EVENT_BYTES_MIN, StoredEvent};
use crate::storage::state::{CHANGE, keys};

/// The lowest position of a net change. It is above the positions of the events that the commit
/// writes itself.
pub(super) const FIRST_POSITION: u32 = 1 << 24;
/// The position advances by one for this many bytes of history. No event is smaller, so no two
/// events share a position.
const BYTES_PER_POSITION: u64 = EVENT_BYTES_MIN;

/// The net changes of one transaction in one collection.
pub(super) struct NetChanges<'v> {
    view: &'v StateView,
    collection: u32,
    pub(super) range: CommittedRange,
    /// [`ChangeRecord::written`] of the range's first event.
    first_written: u64,
}

impl<'v> NetChanges<'v> {
    /// Finds the committed transaction whose range contains `revision`, if there is one.
    pub(super) fn find(
        view: &'v StateView,
        collection: u32,
        revision: u64,
    ) -> Result<Option<Self>, QueryError> {
        let Some(range) = view.catalog.find_committed_range(collection, revision) else {
            return Ok(None);
        };
        let mut changes = Self { view, collection, range, first_written: 0 };
        let first = changes.find_event(pack_key(range.before + 1, 0), pack_key(range.commit, 0))?;
        changes.first_written = first.map_or(0, |(_, event)| event.first_written());
        Ok(Some(changes))
    }

    /// The position of the range's first event. It follows the positions of the same transaction's
    /// events in collections with lower IDs.
    fn compute_first_position(&self) -> u64 {
        u64::from(FIRST_POSITION) + self.range.preceding_bytes / BYTES_PER_POSITION
    }

    /// The position in the feed of one of the range's events.
    pub(super) fn compute_position(&self, event: &ChangeRecord) -> Result<u32, QueryError> {
        let offset = event.written.saturating_sub(self.first_written) / BYTES_PER_POSITION;
        u32::try_from(self.compute_first_position() + offset).map_err(|_| {
            QueryError::TooExpensive(format!(
                "the transaction at revision {} is too large for the change feed: read the \
                 collection again, and resume from the revision of that read",
                self.range.commit
            ))
        })
    }

    /// Returns where to start a scan for the events at or after `position`.
    pub(super) fn seek(&self, position: u32) -> Result<EventPosition, QueryError> {
        let mut low = pack_key(self.range.before + 1, 0);
        let offset = u64::from(position).saturating_sub(self.compute_first_position());
        if offset == 0 {
            return Ok(EventPosition::at(self.encode_key(low)));
        }
        let mut high = pack_key(self.range.commit, 0);
        let written = self.first_written + offset * BYTES_PER_POSITION;
        while low < high {
            let middle = low + (high - low) / 2;
            match self.find_event(middle, high)? {
                Some((key, event)) if event.written() < written => low = key + 1,
                _ => high = middle,
            }
        }
        Ok(EventPosition { key: self.encode_key(low), written_min: written })
    }

    /// Returns the net change of the document that `event` wrote in the batch `batch_revision`.
    /// Returns `None` if an earlier event represents that change, or if the document exists neither
    /// before nor after the transaction.
    pub(super) fn build_change(
        &self,
        images: EventImages,
        batch_revision: u64,
        event: ChangeRecord,
    ) -> Result<Option<FeedEvent>, QueryError> {
        let snapshot = &*self.view.snapshot;
        if !is_first_write(snapshot, self.collection, self.range.before, batch_revision, &event)? {
            return Ok(None);
        }
        let revision = self.range.commit;
        let committed = self.view.document_at(self.collection, &event.id, revision)?;
        // A `previous` revision of 0 means that the document did not exist before the transaction.
        let kind = match (event.previous, &committed) {
            (0, None) => return Ok(None),
            (0, Some(_)) => ChangeKind::Insert,
            (_, Some(_)) => ChangeKind::Update,
            (_, None) => ChangeKind::Delete,
        };
        let position = self.compute_position(&event)?;
        let id = String::from_utf8(event.id.into()).map_err(|e| Error::malformed("a change", e))?;
        let after = if images == EventImages::None {
            None
        } else {
            committed.map(|it| it.body.into_json())
        };
        let before = if images == EventImages::Both && kind != ChangeKind::Insert {
            self.view.read_image(self.collection, &id, event.previous)?
        } else {
            None
        };
        Ok(Some(FeedEvent { revision, position, kind, id, after, before }))
    }

    /// The first event between two packed keys, and its packed key.
    fn find_event(&self, from: u128, to: u128) -> Result<Option<(u128, StoredEvent)>, QueryError> {
        let from = self.encode_key(from);
        let to = self.encode_key(to);
        let mut scan = self.view.snapshot.scan(CHANGE, &from, &to, false);
        let Some((key, value)) = scan.next()? else { return Ok(None) };
        let (revision, position) =
            keys::change_parts(key).ok_or_else(|| Error::malformed("a change", "corrupt key"))?;
        Ok(Some((pack_key(revision, position), StoredEvent::decode(value)?)))
    }

    fn encode_key(&self, packed: u128) -> Vec<u8> {
        keys::change(self.collection, (packed >> u32::BITS) as u64, packed as u32)
    }
}

/// An event's stored revision and position as one number, which sorts like its key.
fn pack_key(revision: u64, position: u32) -> u128 {
    (u128::from(revision) << u32::BITS) | u128::from(position)
}
