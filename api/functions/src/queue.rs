//! Changes that are to be called for: one at a time for each document, in their order.

use std::collections::{BTreeSet, HashMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::events::CallEvent;

/// Changes that wait in memory, and bytes of them. The last part that was read comes on top.
const WAITING_MAX: usize = 1_000;
const WAITING_BYTES_MAX: usize = 16 << 20;

/// The undelivered changes that a stored position lists.
const EXCEPTIONS_MAX: usize = 1_000;

/// Identifies a change, in the order of the change feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ChangeKey {
    pub(super) revision: u64,
    /// The position within the revision.
    pub(super) position: u32,
}

/// The progress beyond the last complete revision. Calls finish out of order, and one that is being
/// retried can be overtaken by any number of others, so a single position is not enough.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeliveredChanges {
    /// All changes up to and including this one were delivered, apart from those in `except`.
    through: ChangeKey,
    except: BTreeSet<ChangeKey>,
}

/// A change that is not done.
struct QueuedChange {
    key: ChangeKey,
    bytes: usize,
    /// `None` once the call is under way.
    event: Option<CallEvent>,
}

/// Changes that are to be called for: one at a time for each document, in their order.
pub(super) struct ChangeQueue {
    /// By document. The first of each is under way once it is not among `ready`.
    documents: HashMap<String, VecDeque<QueuedChange>>,
    /// Documents whose next change may be called for.
    ready: VecDeque<String>,
    /// The changes that are not done.
    open: BTreeSet<ChangeKey>,
    /// The stored progress that this queue resumed from. Exceptions move to `open` as they are
    /// read.
    resumed: Option<DeliveredChanges>,
    /// The latest change that is done.
    last_done: Option<ChangeKey>,
    pub(super) waiting: usize,
    waiting_bytes: usize,
    /// Everything up to this revision was read.
    pub(super) read_to: u64,
}

impl ChangeQueue {
    pub(super) fn new(read_to: u64, resumed: Option<DeliveredChanges>) -> Self {
        Self {
            documents: HashMap::new(),
            ready: VecDeque::new(),
            open: BTreeSet::new(),
            last_done: resumed.as_ref().map(|it| it.through),
            resumed,
            waiting: 0,
            waiting_bytes: 0,
            read_to,
        }
    }

    /// Whether what comes next has to wait on the disk.
    pub(super) fn is_full(&self) -> bool {
        self.waiting >= WAITING_MAX || self.waiting_bytes >= WAITING_BYTES_MAX
    }

    /// Queues a change, unless it was delivered before this queue was created.
    pub(super) fn add(&mut self, key: ChangeKey, document: &str, event: CallEvent) {
        if let Some(resumed) = &mut self.resumed {
            let is_exception = resumed.except.remove(&key);
            if key <= resumed.through && !is_exception {
                return;
            }
        }
        let changes = self.documents.entry(document.to_owned()).or_default();
        if changes.is_empty() {
            self.ready.push_back(document.to_owned());
        }
        let bytes = event.body.len();
        changes.push_back(QueuedChange { key, bytes, event: Some(event) });
        self.open.insert(key);
        self.waiting += 1;
        self.waiting_bytes += bytes;
    }

    /// The next call that can be made, and its document.
    pub(super) fn next(&mut self) -> Option<(String, CallEvent)> {
        let document = self.ready.pop_front()?;
        let event = self.documents.get_mut(&document)?.front_mut()?.event.take()?;
        Some((document, event))
    }

    /// The call for this document is done.
    pub(super) fn done(&mut self, document: &str) {
        let Some(changes) = self.documents.get_mut(document) else { return };
        if let Some(QueuedChange { key, bytes, .. }) = changes.pop_front() {
            self.waiting -= 1;
            self.waiting_bytes -= bytes;
            self.open.remove(&key);
            self.last_done = self.last_done.max(Some(key));
        }
        match changes.is_empty() {
            true => drop(self.documents.remove(document)),
            false => self.ready.push_back(document.to_owned()),
        }
    }

    /// Everything up to this revision is done.
    pub(super) fn completed_revision(&self) -> u64 {
        self.open.first().map_or(self.read_to, |key| key.revision.saturating_sub(1))
    }

    /// What is done after [`Self::completed_revision`].
    pub(super) fn list_delivered(&self) -> Option<DeliveredChanges> {
        let mut through = self.last_done.filter(|key| key.revision > self.completed_revision())?;
        let unread = self.resumed.iter().flat_map(|resumed| &resumed.except);
        let unread = unread.filter(|key| key.revision > self.read_to);
        let mut except = BTreeSet::new();
        for &key in self.open.range(..=through).chain(unread) {
            except.insert(key);
            if except.len() == EXCEPTIONS_MAX {
                through = key;
                break;
            }
        }
        Some(DeliveredChanges { through, except })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn change_queue_keeps_the_order_of_each_document() {
        let mut queue = ChangeQueue::new(10, None);
        let event =
            |id: &str| CallEvent::cloud("f", "database", &[("ce-id", id.to_owned())], &Value::Null);
        for (revision, position, document, id) in
            [(11, 0, "a", "a1"), (12, 0, "b", "b1"), (12, 1, "a", "a2"), (14, 0, "b", "b2")]
        {
            queue.add(ChangeKey { revision, position }, document, event(id));
        }
        queue.read_to = 15;
        let next = |queue: &mut ChangeQueue| queue.next().map(|(_, event)| event.id);
        assert_eq!(
            [next(&mut queue), next(&mut queue), next(&mut queue)],
            [Some("a1".into()), Some("b1".into()), None]
        );
        assert_eq!(queue.completed_revision(), 10);
        queue.done("b");
        assert_eq!((next(&mut queue), queue.completed_revision()), (Some("b2".into()), 10));
        queue.done("a");
        assert_eq!((next(&mut queue), queue.completed_revision()), (Some("a2".into()), 11));
        queue.done("b");
        queue.done("a");
        assert_eq!((queue.completed_revision(), queue.waiting, queue.documents.len()), (15, 0, 0));
        assert_eq!(queue.waiting_bytes, 0);
    }

    #[test]
    fn a_resumed_queue_has_exactly_the_undelivered_changes() {
        let resume = |delivered: Option<DeliveredChanges>, changes_read: u32| {
            let mut queue = ChangeQueue::new(10, delivered);
            for position in 0..changes_read {
                let event = CallEvent::cloud("f", "database", &[], &Value::Null);
                queue.add(ChangeKey { revision: 11, position }, &position.to_string(), event);
            }
            queue
        };
        let mut first = resume(None, 6);
        for document in ["1", "4", "2"] {
            first.done(document);
        }
        // This one stops before it has read as far as the first.
        let mut second = resume(first.list_delivered(), 2);
        second.done("0");
        assert_eq!(resume(second.list_delivered(), 6).ready, ["3", "5"]);

        // Beyond the limit, changes are repeated instead of lost.
        let mut stalled = resume(None, 1_500);
        stalled.done("1499");
        assert_eq!(resume(stalled.list_delivered(), 1_500).waiting, 1_500);
    }

    #[test]
    fn change_queue_is_full_by_number_and_by_bytes() {
        let fills = |bytes: usize, count: usize| {
            let mut queue = ChangeQueue::new(0, None);
            let body = Value::String("x".repeat(bytes));
            let event = CallEvent::cloud("f", "database", &[], &body);
            for position in 0..count as u32 {
                queue.add(
                    ChangeKey { revision: 1, position },
                    &position.to_string(),
                    event.clone(),
                );
            }
            queue.is_full()
        };
        assert_eq!((fills(1, WAITING_MAX - 1), fills(1, WAITING_MAX)), (false, true));
        assert_eq!((fills(1 << 20, 10), fills(1 << 20, 12)), (false, true));
    }
}
