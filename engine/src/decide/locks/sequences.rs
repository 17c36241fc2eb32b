//! The leader's in-memory allocator for SQL sequences and the counters of integer IDs. To *draw* a
//! value is to take the next one, as `nextval` does.
//!
//! Each is stored in a document, and locking that would serialize all inserts. While transactions
//! are open, values therefore come from memory, under a shared lock on the document, and a commit
//! stores the last value that anybody has drawn. Any other write of the document, such as `setval`,
//! takes an ordinary row lock, whose commit resets the allocator.

use std::collections::{BTreeMap, VecDeque};

use aerodb_proto::NewDocument;
use aerodb_sql::{LockMode, LockScope};

use super::{
    CommandLocks, FIRST_COMMAND_OWNER, LockPurpose, LockRole, LockTarget, TransactionLocks,
};
use crate::base::hash_maps::DocKey;
use crate::decide::error::DecideError;
use crate::decide::overlay::Overlay;
use crate::decide::stored::parse_stored;
use crate::decide::target::TargetCollection;
use crate::decide::writer::OverlayWriter;
use crate::document::json::Value;

/// The field of a sequence's document that has its last value.
const LAST_VALUE_FIELD: &str = "last";

/// The documents of the sequences that a commit must store. For an ID counter, the value is the
/// largest ID that the command has used.
pub(in crate::decide) type UsedSequences = BTreeMap<DocKey, Option<i64>>;

/// A value that the current attempt of a statement has drawn. Resetting the sequence to `previous`
/// undoes the draw.
struct DrawnValue {
    sequence: LockTarget,
    previous: Option<i64>,
    value: i64,
}

/// What a command or transaction has taken from the allocator.
#[derive(Default)]
pub(in crate::decide) struct SequenceDraws {
    /// Whether it uses the allocator. Otherwise it reads and writes the documents.
    pub(in crate::decide) is_shared: bool,
    pub(in crate::decide) used: UsedSequences,
    drawn: Vec<DrawnValue>,
    /// The values of a statement's earlier attempts. It uses them again, so a wait leaves no gap.
    reserved: BTreeMap<LockTarget, VecDeque<i64>>,
}

impl SequenceDraws {
    /// Reserves the values of the discarded attempt for the next one.
    pub(super) fn begin_attempt(&mut self) {
        for drawn in self.drawn.drain(..).rev() {
            self.reserved.entry(drawn.sequence).or_default().push_front(drawn.value);
        }
    }

    pub(super) fn end_statement(&mut self) {
        self.drawn = Vec::new();
        self.reserved.clear();
    }
}

fn to_lock_target((collection, id): &DocKey) -> LockTarget {
    LockTarget::Row(*collection, id.as_str().into())
}

impl CommandLocks {
    /// Makes the commit store the sequence `key`, with at least the value `floor`.
    pub(in crate::decide) fn use_sequence(&mut self, key: &DocKey, floor: Option<i64>) {
        self.request(to_lock_target(key).in_mode(LockMode::RowShare), LockPurpose::Guard);
        let known = self.sequences.used.entry(key.clone()).or_default();
        *known = floor.max(*known);
    }

    /// The allocator's last value of the sequence `key`, or a larger ID that the command has used.
    pub(in crate::decide) fn peek_sequence(&self, key: &DocKey) -> Option<i64> {
        let drawn = self.table.state().sequences.get(&to_lock_target(key)).copied().flatten();
        drawn.max(self.sequences.used.get(key).copied().flatten())
    }

    /// Draws the value that `advance` computes from the last one, unless it returns `None`.
    /// `stored` is the value in the document `key`.
    pub(in crate::decide) fn draw(
        &mut self,
        key: &DocKey,
        stored: Option<i64>,
        advance: impl FnOnce(Option<i64>) -> Option<i64>,
    ) -> Result<Option<i64>, DecideError> {
        self.use_sequence(key, None);
        // Acquire the pending locks first. That detects whether `stored` is stale, and lets an
        // application order its sequence values by taking a lock.
        self.acquire_requested();
        if self.conflict.is_some() {
            return Err(self.stop().into());
        }

        // Reuse a value from an earlier attempt of this statement, if there is one.
        let sequence = to_lock_target(key);
        if let Some(value) =
            self.sequences.reserved.get_mut(&sequence).and_then(VecDeque::pop_front)
        {
            self.sequences.drawn.push(DrawnValue { sequence, previous: None, value });
            return Ok(Some(value));
        }

        let mut state = self.table.state();
        if self.is_transaction() && !state.unstored_sequences.contains(key) {
            // The transaction may roll back, so let other commits store the value too.
            state.unstored_sequences.insert(key.clone());
        }
        let last = state.sequences.entry(sequence.clone()).or_insert(stored);
        let Some(value) = advance(*last) else { return Ok(None) };
        self.sequences.drawn.push(DrawnValue { sequence, previous: last.replace(value), value });
        Ok(Some(value))
    }

    /// Makes a connection's commit also store the sequences that other transactions have advanced
    /// only in memory. Their clients may keep those values even after a rollback, so a new leader
    /// should not issue them again. `transaction` is `None` in autocommit.
    pub(in crate::decide) fn use_unstored_sequences(
        &mut self,
        transaction: Option<&TransactionLocks>,
    ) {
        let table = self.table.clone();
        let mut state = table.state();
        let owner = transaction.map_or(FIRST_COMMAND_OWNER, |held| held.owner);
        for key in state.unstored_sequences.clone() {
            let request = to_lock_target(&key).in_mode(LockMode::RowShare);
            if !state.sequences.contains_key(&request.target) {
                // A write such as `setval` has reset the allocator, so nothing is left to store.
                state.unstored_sequences.remove(&key);
            } else if !state.is_held_against(owner, &request) {
                if transaction.is_some() {
                    state.grant(owner, &request, LockScope::Transaction);
                }
                self.use_sequence(&key, None);
            }
        }
    }

    /// Gives the values of a discarded command back to the allocator, unless later ones have been
    /// drawn.
    pub(super) fn return_values(&mut self) {
        for drawn in self.sequences.drawn.drain(..).rev() {
            if let Some(last) = self.table.state().sequences.get_mut(&drawn.sequence)
                && *last == Some(drawn.value)
            {
                *last = drawn.previous;
            }
        }
    }
}

impl Overlay {
    /// Whether the values of the sequence in this document come from the allocator.
    #[inline]
    pub(in crate::decide) fn is_shared_sequence(&self, collection: u32, id: &str) -> bool {
        self.locks.sequences.is_shared && !self.is_staged(collection, id)
    }
}

impl OverlayWriter<'_> {
    /// On the decide task, stages the last values of the sequences that the command has used.
    pub(in crate::decide) fn stage_used_sequences(&mut self) -> Result<(), DecideError> {
        if self.overlay.locks.sequences.used.is_empty() {
            return Ok(());
        }
        // Turn off lock requests for these writes, which would otherwise lock the documents
        // exclusively. The shared locks that the command already has are enough.
        let role = std::mem::replace(&mut self.overlay.locks.role, LockRole::Untracked);
        let used = std::mem::take(&mut self.overlay.locks.sequences.used);
        let staged = used.into_iter().try_for_each(|(key, floor)| self.stage_sequence(key, floor));
        self.overlay.locks.role = role;
        self.overlay.locks.sequences.used.clear();
        staged
    }

    /// Raises the allocator's value to `floor`, and writes it unless the document already has it.
    fn stage_sequence(&mut self, key: DocKey, floor: Option<i64>) -> Result<(), DecideError> {
        let (collection_id, id) = &key;
        let Some(collection) = self.overlay.catalog().by_id(*collection_id) else { return Ok(()) };
        let target = TargetCollection::from(&**collection);
        // The command has written the document itself, as `setval` does, and that value wins.
        if self.overlay.is_staged(target.id, id) {
            return Ok(());
        }
        let existing = self.overlay.document(target.id, id)?;
        let fields = existing.as_ref().map(parse_stored).transpose()?;
        let stored = match fields.as_ref().and_then(|fields| fields.get(LAST_VALUE_FIELD)) {
            Some(Value::Int(last)) => Some(*last),
            _ => None,
        };

        // This takes no new value: it only reads the allocator's last one, raised to `floor`.
        let last = self.overlay.locks.draw(&key, stored, |last| last.max(floor))?;
        let Some(last) = last.filter(|last| Some(*last) != stored) else {
            // There is nothing to write. Unless another value was drawn meanwhile, later commits
            // need not store this sequence either.
            let mut state = self.overlay.locks.table.state();
            if state.sequences.get(&to_lock_target(&key)) == Some(&stored) {
                state.unstored_sequences.remove(&key);
            }
            return Ok(());
        };
        let fields =
            Value::Object(vec![(LAST_VALUE_FIELD.to_owned(), Value::Int(last))]).to_bytes().into();
        self.write(&target, &NewDocument { id: key.1, fields }, existing).map(drop)
    }
}
