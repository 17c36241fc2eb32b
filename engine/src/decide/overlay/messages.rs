//! Holds the *messages* of a transaction until its commit: its HTTP requests, broadcasts and
//! notifications.
//!
//! Until then, they overflow to temporary files. Writing them as hidden batches (see
//! `decide/hidden.rs`) would mark, and so lock, the collection of their queue, which would block
//! the triggers of unrelated tables. If there are few, the commit writes them as ordinary
//! documents. If there are many, it marks the queue and streams them into batches.

use std::collections::BTreeMap;
use std::convert::Infallible;

use aerodb_proto::NewDocument;
use aerodb_sql::{ItemDecoder, ItemEncoder, SpooledItem, SpooledList, SqlResult};

use super::checkpoint::RECORD_BYTES;
use super::index_entries::IndexFieldReader;
use super::spill::BatchBuilder;
use super::{Overlay, StagedDocument};
use crate::catalog::sql::{OUTBOX_COLLECTION, SQL_NOTIFICATIONS, to_refusal};
use crate::decide::base::error::DecideError;
use crate::decide::hidden::MEASURED_BYTES_MIN;
use crate::document::body;
use crate::storage::state::record::DocumentRecord;

/// The commit marks a queue and uses hidden batches only if its messages exceed `large_bytes_max`
/// divided by this. The threshold is high, because the mark delays all other senders until the
/// batches of every table are applied.
const MARKED_QUEUE_DIVISOR: usize = 4;

/// A system collection whose documents are delivered after their commit.
#[derive(Clone, Copy)]
pub(in crate::decide) enum MessageQueue {
    Outbox,
    Notifications,
}

impl MessageQueue {
    pub(in crate::decide) const ALL: [Self; 2] = [Self::Outbox, Self::Notifications];

    pub(in crate::decide) fn name(self) -> &'static str {
        match self {
            Self::Outbox => OUTBOX_COLLECTION,
            Self::Notifications => SQL_NOTIFICATIONS.name,
        }
    }
}

/// The document that will store a message.
#[derive(Clone)]
pub(in crate::decide) struct HeldMessage {
    pub(in crate::decide) id: String,
    pub(in crate::decide) fields: Vec<u8>,
}

impl SpooledItem for HeldMessage {
    fn measure_memory(&self) -> usize {
        RECORD_BYTES + self.id.len() + self.fields.len()
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        encoder.write_bytes(self.id.as_bytes());
        encoder.write_bytes(&self.fields);
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        let id = decoder.read_bytes(String::from_utf8)?;
        let fields = decoder.read_bytes(Ok::<Vec<u8>, Infallible>)?;
        Ok(Self { id, fields })
    }
}

/// The number and size of some messages of one queue.
#[derive(Clone, Copy, Default)]
pub(in crate::decide) struct MessageTotals {
    pub(in crate::decide) count: usize,
    pub(in crate::decide) bytes: usize,
}

/// The messages of a transaction in the order of sending, by [`MessageQueue`].
#[derive(Default)]
pub(in crate::decide) struct HeldMessages {
    lists: [SpooledList<HeldMessage>; 2],
    /// The totals of each queue. A savepoint stores a copy, from which `roll_back_to` truncates the
    /// lists.
    pub(super) totals: [MessageTotals; 2],
}

impl HeldMessages {
    pub(in crate::decide) fn is_empty(&self) -> bool {
        self.lists.iter().all(SpooledList::is_empty)
    }

    pub(in crate::decide) fn measure(&self, queue: MessageQueue) -> MessageTotals {
        self.totals[queue as usize]
    }

    pub(super) fn measure_memory(&self) -> usize {
        self.lists.iter().map(SpooledList::measure_memory).sum()
    }

    pub(in crate::decide) fn read(
        &mut self,
        queue: MessageQueue,
        position: usize,
    ) -> Result<HeldMessage, DecideError> {
        let message = self.lists[queue as usize].read(position);
        Ok(message.map_err(|error| to_refusal(&error))?.clone())
    }

    /// Drops the messages that were sent after `totals` was saved.
    pub(super) fn roll_back_to(&mut self, totals: [MessageTotals; 2]) {
        for (list, kept) in self.lists.iter_mut().zip(totals) {
            list.truncate(kept.count);
        }
        self.totals = totals;
    }
}

impl Overlay {
    /// Keeps `message` for the commit. The caller must limit [`Self::measure_memory`].
    pub(in crate::decide) fn hold_message(
        &mut self,
        queue: MessageQueue,
        message: HeldMessage,
    ) -> SqlResult<()> {
        let totals = &mut self.messages.totals[queue as usize];
        totals.count += 1;
        totals.bytes += message.measure_memory();
        let mut list = std::mem::take(&mut self.messages.lists[queue as usize]);
        list.push(message);
        // Inline execution must not block, so it gets no temporary file.
        let result = list.overflow(if self.is_inline() { None } else { self.find_spool() });
        self.messages.lists[queue as usize] = list;
        result
    }

    /// Whether the messages of `queue` are too large for the commit's own log entry.
    pub(in crate::decide) fn has_bulk_messages(&self, queue: MessageQueue) -> bool {
        self.messages.measure(queue).bytes > self.limits().large_bytes_max / MARKED_QUEUE_DIVISOR
    }

    /// Whether adding the messages could make the commit large enough to need hidden batches.
    pub(in crate::decide) fn may_need_batches_for_messages(&self) -> bool {
        if self.messages.is_empty() {
            return false;
        }
        let held_bytes: usize = self.messages.totals.iter().map(|totals| totals.bytes).sum();
        // Staging adds system fields to each message. They are smaller than any held message, so
        // twice the held size is an upper bound.
        let bytes_max = self.staged_bytes + self.staged.len() * RECORD_BYTES + 2 * held_bytes;
        bytes_max >= self.choose_spill_bytes().min(MEASURED_BYTES_MIN)
            || MessageQueue::ALL.into_iter().any(|queue| self.has_bulk_messages(queue))
    }

    /// The collection of `queue`, if the commit marks it and writes its messages in batches.
    pub(in crate::decide) fn find_batched_queue(&self, queue: MessageQueue) -> Option<u32> {
        if !self.has_bulk_messages(queue) {
            return None;
        }
        let collection = self.catalog().get(queue.name())?.id;
        self.can_mark_for_commit(collection).then_some(collection)
    }

    /// Writes the messages of `queue` in batches, if the commit has marked it.
    pub(super) fn spill_messages(&mut self, queue: MessageQueue) -> Result<(), DecideError> {
        let Some(collection) = self.find_batched_queue(queue) else { return Ok(()) };
        // The revision and time are provisional. Each batch replaces them when it is decided.
        let revision = self.spill.first_revision + 1;
        let created_ms = self.spill.provisional_ms;
        let mut batch = BatchBuilder::default();
        let mut reader = IndexFieldReader::default();
        let mut applied_bytes = self.spill.effect_bytes;
        for position in 0..self.messages.measure(queue).count {
            let HeldMessage { id, fields } = self.messages.read(queue, position)?;
            let document = NewDocument { id, fields: fields.into() };
            let body = body::render(&document, created_ms, created_ms, revision).into();
            let staged = StagedDocument {
                base: None,
                now: Some(DocumentRecord { revision, created_ms, reserved_xmin: 0, body }),
                last_write: None,
                write_count: 1,
                is_moved: false,
            };
            let key = (collection, document.id);
            let effect = self.describe_row(&key, &staged, &mut reader)?;
            self.add_to_batch(&mut batch, &key, &staged, effect);
            // Waiting bounds the memory of the queued batches.
            if self.spill.effect_bytes - applied_bytes >= self.choose_spill_bytes() {
                self.read_own_batches()?;
                applied_bytes = self.spill.effect_bytes;
            }
        }
        self.queue_last_batches(BTreeMap::from([(collection, batch)]));
        Ok(())
    }
}
