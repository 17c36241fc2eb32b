//! Recent events of each group. One size limit covers all groups, and the oldest events are evicted
//! first.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use super::{GroupEvent, SubscriberGroup};

/// The events and bytes of one revision that a group caches. Its members read a larger revision
/// from disk, so that it does not evict the events of other groups.
const REVISION_EVENTS_MAX: usize = 4_000;
const REVISION_BYTES_MAX: usize = 16 << 20;

/// Recent events of one group.
#[derive(Default)]
pub(super) struct EventRing {
    /// The ring has all events after this revision. `None` if the group has not started.
    from: Option<u64>,
    events: VecDeque<Arc<GroupEvent>>,
    /// The revision of the last event, and how many events and bytes it has added.
    last_revision: (u64, usize, usize),
}

impl EventRing {
    /// Starts collecting the events after `from`.
    pub(super) fn begin(&mut self, from: u64) {
        self.from = Some(from);
    }

    /// Discards the cached events, so that members read from disk up to `from`.
    pub(super) fn restart(&mut self, from: u64) {
        if self.from.is_some() {
            self.begin(from);
            self.events.clear();
        }
    }

    /// Whether an event of `revision` belongs here.
    pub(super) fn takes(&self, revision: u64) -> bool {
        self.from.is_some_and(|from| revision > from)
    }

    /// Adds an event. Returns false if the group has not started, the event precedes the ring, or
    /// its revision is too large to cache.
    pub(super) fn push(&mut self, event: Arc<GroupEvent>) -> bool {
        let revision = event.change.revision;
        if !self.takes(revision) {
            return false;
        }
        let (last, events, bytes) = self.last_revision;
        let (events, bytes) = if last == revision { (events, bytes) } else { (0, 0) };
        if events >= REVISION_EVENTS_MAX || bytes >= REVISION_BYTES_MAX {
            self.from = Some(revision);
            return false;
        }
        self.last_revision = (revision, events + 1, bytes + event.bytes());
        self.events.push_back(event);
        true
    }

    /// Evicts the oldest event.
    fn pop(&mut self) {
        if let Some(event) = self.events.pop_front() {
            self.from = self.from.max(Some(event.change.revision));
        }
    }

    /// Whether the group has started.
    pub(super) fn has_begun(&self) -> bool {
        self.from.is_some()
    }

    /// The events after `since` and up to `to`, or `None` if any of them is no longer cached.
    pub(super) fn between(
        &self,
        since: u64,
        to: u64,
    ) -> Option<impl Iterator<Item = &Arc<GroupEvent>>> {
        let is_kept = self.from.is_some_and(|from| from <= since);
        let first = self.events.partition_point(|event| event.change.revision <= since);
        is_kept.then(|| {
            self.events.range(first..).take_while(move |event| event.change.revision <= to)
        })
    }
}

/// The group and size of each cached event, oldest first.
#[derive(Default)]
pub(super) struct EventRetention {
    events: VecDeque<(Weak<SubscriberGroup>, usize)>,
    bytes: usize,
}

impl EventRetention {
    pub(super) fn add(&mut self, group: &Arc<SubscriberGroup>, bytes: usize) {
        self.events.push_back((Arc::downgrade(group), bytes));
        self.bytes += bytes;
    }

    /// Evicts the oldest events until at most `bytes_max` bytes remain.
    pub(super) fn trim(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let Some((group, bytes)) = self.events.pop_front() else { return };
            self.bytes -= bytes;
            if let Some(group) = group.upgrade() {
                group.ring.lock().pop();
            }
        }
    }
}
