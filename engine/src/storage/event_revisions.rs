//! Tracks which collections had recent events, so that a subscriber to many of them need not scan
//! each.

use std::collections::HashMap;

use parking_lot::Mutex;

/// The revision of each collection's last event since this node opened the state. Kept in memory
/// only.
#[derive(Debug)]
pub(crate) struct EventRevisions {
    /// The revision at which the state was opened. Earlier events are not tracked.
    opened: u64,
    last: Mutex<HashMap<u32, u64>>,
}

impl EventRevisions {
    pub(crate) fn new(opened: u64) -> Self {
        Self { opened, last: Mutex::default() }
    }

    /// Records that these collections have events up to `revision`. Called before any reader can
    /// see the events.
    pub(crate) fn note(&self, collections: impl Iterator<Item = u32>, revision: u64) {
        let mut last = self.last.lock();
        last.extend(collections.map(|collection| (collection, revision)));
    }

    /// A revision after which `collection` has had no events.
    pub(crate) fn find_last(&self, collection: u32) -> u64 {
        self.last.lock().get(&collection).copied().unwrap_or(self.opened)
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
        let touched = EventRevisions::new(10);
        assert!(touched.has_events_after(1, 9) && !touched.has_events_after(1, 10));
        touched.note([1, 2].into_iter(), 12);
        assert!(
            touched.has_events_after(1, 11)
                && !touched.has_events_after(1, 12)
                && touched.has_events_after(2, 9)
                && !touched.has_events_after(3, 11)
        );
    }
}
