//! Recent events of each group. One size limit covers all groups, and the oldest events are evicted
//! first.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use super::{GroupEvent, SubscriberGroup};

/// Recent events of one group.
#[derive(Default)]
pub(super) struct EventRing {
    /// The ring has all events after this revision. `None` if the group has not started.
    from: Option<u64>,
    events: VecDeque<Arc<GroupEvent>>,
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

    /// Adds an event. Returns false if the group has not started or the event precedes the ring.
    pub(super) fn push(&mut self, event: Arc<GroupEvent>) -> bool {
        if self.takes(event.change.revision) {
            self.events.push_back(event);
            return true;
        }
        false
    }

    /// Evicts the oldest event.
    fn pop(&mut self) {
        if let Some(event) = self.events.pop_front() {
            self.from = self.from.max(Some(event.change.revision));
        }
    }

    /// Whether the group has begun.
    pub(super) fn has_begun(&self) -> bool {
        self.from.is_some()
    }

    /// The events after `since` and up to `to`; `None` when some of them are no longer here.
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
