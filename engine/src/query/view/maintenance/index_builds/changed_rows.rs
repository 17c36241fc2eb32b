//! Tells a build which rows have changed since it scanned them, in constant memory.
//!
//! A Bloom filter with one hash function collects the IDs of the table's change events. Only the
//! rows that it matches are read again.

use std::hash::BuildHasher;

use hashbrown::DefaultHashBuilder;

use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::stored_event::StoredEvent;
use crate::storage::state::{self, CHANGE, keys};

const FILTER_BYTES: usize = 1 << 20;
/// If one catch-up finds more events than this, it sets all bits of the filter, so that every row
/// is read again.
const EVENTS_MAX: usize = 1_000_000;

pub(super) struct ChangedRows {
    table: u32,
    /// The filter has the events up to this revision.
    revision: u64,
    hasher: DefaultHashBuilder,
    /// Empty until a row changes.
    filter: Vec<u8>,
}

/// Returns the revision up to which `view` has all change events of `table`. If a large transaction
/// has marked the table, that is the last revision before the mark. The transaction's events become
/// visible only at its commit, but have earlier revisions than the commit.
fn find_visible_revision(view: &StateView, table: u32) -> u64 {
    view.catalog.marks().find_open(table).unwrap_or(view.revision())
}

impl ChangedRows {
    /// Tracks the changes that follow `view`.
    pub(super) fn new(view: &StateView, table: u32) -> Self {
        let revision = find_visible_revision(view, table);
        let hasher = DefaultHashBuilder::default();
        Self { table, revision, hasher, filter: Vec::new() }
    }

    /// Whether no row has changed up to the last [`Self::catch_up`].
    pub(super) fn is_empty(&self) -> bool {
        self.filter.is_empty()
    }

    /// The position and the mask of the bit for `id`.
    fn locate(&self, id: &[u8]) -> (usize, u8) {
        let hash = self.hasher.hash_one(id) as usize;
        ((hash / 8) % FILTER_BYTES, 1 << (hash % 8))
    }

    /// Adds the changes up to `view`.
    pub(super) fn catch_up(&mut self, view: &StateView) -> Result<(), Error> {
        if !self.add_events(view)? {
            self.filter = vec![u8::MAX; FILTER_BYTES];
        }
        self.revision = find_visible_revision(view, self.table);
        Ok(())
    }

    /// Adds the IDs of the new events to the filter. Returns false if some events have already
    /// expired, if there are too many, or if the table was truncated or loaded.
    fn add_events(&mut self, view: &StateView) -> Result<bool, Error> {
        if self.revision < state::watermark(&*view.snapshot, self.table)? {
            return Ok(false);
        }
        let from = keys::change(self.table, self.revision + 1, 0);
        let mut events =
            view.snapshot.scan(CHANGE, &from, &keys::collection_end(self.table), false);
        for _ in 0..EVENTS_MAX {
            let Some((_, event)) = events.next()? else { return Ok(true) };
            let StoredEvent::Row(event) = StoredEvent::decode(event)? else { return Ok(false) };
            let (position, mask) = self.locate(&event.id);
            self.filter.resize(FILTER_BYTES, 0);
            self.filter[position] |= mask;
        }
        Ok(false)
    }

    /// Whether the row `id` has been written or deleted since the build scanned it. The scanned
    /// version must have been older than `revision`. `view` must be that of the last
    /// [`Self::catch_up`].
    pub(super) fn contains(
        &self,
        view: &StateView,
        id: &str,
        revision: u64,
    ) -> Result<bool, Error> {
        let (position, mask) = self.locate(id.as_bytes());
        if self.is_empty() || self.filter[position] & mask == 0 {
            return Ok(false);
        }
        let stored = view.read_stored_document(&keys::doc(self.table, id.as_bytes()))?;
        Ok(stored.is_none_or(|row| row.revision >= revision))
    }
}
