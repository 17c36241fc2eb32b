//! Tracks which collections had recent events, so that neither a subscriber to many of them nor the
//! tasks that expire history need to scan each.

use std::collections::{BTreeSet, HashMap};

use parking_lot::Mutex;

/// The revision of each collection's last event since this node opened the state. Kept in memory
/// only.
#[derive(Debug)]
pub(crate) struct EventRevisions {
    /// The revision at which the state was opened. Earlier events are not tracked.
    opened: u64,
    collections: Mutex<TrackedCollections>,
}

#[derive(Debug)]
struct TrackedCollections {
    last: HashMap<u32, u64>,
    /// Those that may still have events in the store. All others are idle.
    active: BTreeSet<u32>,
}

impl EventRevisions {
    /// `collections` are those that exist at the revision `opened`.
    pub(crate) fn new(opened: u64, collections: impl Iterator<Item = u32>) -> Self {
        let tracked = TrackedCollections { last: HashMap::new(), active: collections.collect() };
        Self { opened, collections: Mutex::new(tracked) }
    }

    /// Records that these collections have events up to `revision`. Called before any reader can
    /// see the events.
    pub(crate) fn note(&self, collections: impl Iterator<Item = u32>, revision: u64) {
        let mut tracked = self.collections.lock();
        for collection in collections {
            tracked.last.insert(collection, revision);
            tracked.active.insert(collection);
        }
    }

    /// The collections that may have events in the store.
    pub(crate) fn list_active(&self) -> BTreeSet<u32> {
        self.collections.lock().active.clone()
    }

    /// Records that the store had no events of `collection` left at `revision`.
    pub(crate) fn note_idle(&self, collection: u32, revision: u64) {
        let mut tracked = self.collections.lock();
        if tracked.last.get(&collection).is_none_or(|last| *last <= revision) {
            tracked.active.remove(&collection);
        }
    }

    /// A revision after which `collection` has had no events.
    pub(crate) fn find_last(&self, collection: u32) -> u64 {
        self.collections.lock().last.get(&collection).copied().unwrap_or(self.opened)
    }

    /// Whether a collection may have had events after `revision`.
    pub(crate) fn has_events_after(&self, collection: u32, revision: u64) -> bool {
        self.find_last(collection) > revision
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_revisions_report_unknown_changes() {
        let touched = EventRevisions::new(10, [].into_iter());
        assert!(touched.has_events_after(1, 9) && !touched.has_events_after(1, 10));
        touched.note([1, 2].into_iter(), 12);
        assert!(
            touched.has_events_after(1, 11)
                && !touched.has_events_after(1, 12)
                && touched.has_events_after(2, 9)
                && !touched.has_events_after(3, 11)
        );
    }

    #[test]
    fn a_collection_stays_active_if_it_has_events_that_the_collector_has_not_seen() {
        let events = EventRevisions::new(10, [1, 2].into_iter());
        events.note([2, 3].into_iter(), 12);
        for collection in [1, 2] {
            events.note_idle(collection, 11);
        }
        assert_eq!(events.list_active(), BTreeSet::from([2, 3]));
        events.note_idle(2, 12);
        assert_eq!(events.list_active(), BTreeSet::from([3]));
    }
}
