//! The leader's in-memory allocator for SQL sequences and the counters of integer IDs. To *draw* a
//! value is to take the next one, as `nextval` does.
//!
//! Each is stored in a document, and locking that would serialize all inserts. Values therefore
//! come from memory, under a shared lock on the document, and a commit stores the last value that
//! anybody has drawn. Neither a draw nor `setval` rolls back. Any other write of the document, such
//! as `RESTART`, takes an ordinary row lock, whose commit resets the allocator.
//!
//! A new leader continues from the documents, so it can repeat only values that were not committed.
//! A planned [handover] stores those too.

mod detached;
mod handover;
mod private;
mod script;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use aerodb_proto::NewDocument;
use aerodb_sql::{LockMode, LockScope};

use super::queues::LockState;
use super::{
    CommandLocks, FIRST_COMMAND_OWNER, LockPurpose, LockRole, LockTarget, TransactionLocks,
};
use crate::base::hash_maps::DocKey;
use crate::catalog::Catalog;
use crate::catalog::sql::SQL_COLLECTION;
use crate::decide::base::error::DecideError;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::query::sql::sequences::StoredSequence;
pub(in crate::decide) use detached::{ClaimedSequences, RunSequence};
pub(in crate::decide) use private::PrivateChanges;
pub(in crate::decide) use script::ScriptDraws;

/// What `setval` has left in the allocator besides the value.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct SetvalState {
    call_count: u64,
    /// See [`StoredSequence::restarted_at`].
    restarted_at: Option<i64>,
}

/// All that the allocator knows about a sequence.
pub(super) struct SequenceState {
    last: Option<i64>,
    setval: Option<SetvalState>,
}

/// An ID that a counter must reach, unless `setval` has been called since it was used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::decide) struct CounterFloor {
    setval_count: u64,
    id: i64,
}

/// The documents of the sequences that a commit must store. For an ID counter, the value is the
/// largest ID that the command has used.
pub(in crate::decide) type UsedSequences = BTreeMap<DocKey, Option<CounterFloor>>;

/// Why the allocator's value has changed.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::decide) enum DrawKind {
    Nextval,
    Setval,
    /// A failed command undoes it, as for a counter that is not a SQL sequence.
    Provisional,
}

/// A value that the current attempt of a statement has drawn. Resetting the sequence to `previous`
/// undoes the draw.
struct DrawnValue {
    sequence: LockTarget,
    previous: Option<i64>,
    previous_setval: Option<SetvalState>,
    value: i64,
    kind: DrawKind,
    /// The values that directly precede `value` and that this entry covers too.
    earlier: ValueRun,
}

/// A number of evenly spaced values.
#[derive(Clone, Copy, Default)]
struct ValueRun {
    count: i64,
    step: i64,
}

impl DrawnValue {
    /// Removes and returns the first of several values.
    fn split_first(&mut self) -> Option<Self> {
        if self.earlier.count == 0 {
            return None;
        }
        let value = self.value.wrapping_sub(self.earlier.count.wrapping_mul(self.earlier.step));
        let first =
            Self { sequence: self.sequence.clone(), value, earlier: ValueRun::default(), ..*self };
        self.earlier.count -= 1;
        self.previous = Some(value);
        Some(first)
    }
}

/// What a command or transaction has taken from the allocator.
#[derive(Default)]
pub(in crate::decide) struct SequenceDraws {
    /// Whether it uses the allocator. Otherwise it reads and writes the documents.
    pub(in crate::decide) is_shared: bool,
    /// Whether that includes the counters that are not SQL sequences.
    pub(in crate::decide) shares_native_counters: bool,
    /// Whether `setval` writes the document, as `RESTART` needs, and a failure leaves no gap.
    pub(in crate::decide) is_transactional: bool,
    pub(in crate::decide) used: UsedSequences,
    pub(in crate::decide) private: PrivateChanges,
    /// Caches the last values in the documents of shared sequences.
    stored: RefCell<BTreeMap<DocKey, Option<i64>>>,
    /// The sequences that others have drawn from during a detached run, with the run's values.
    contended: Vec<(DocKey, StoredSequence)>,
    drawn: Vec<DrawnValue>,
    /// The values of a statement's earlier attempts. It uses them again, so a wait leaves no gap.
    reserved: BTreeMap<LockTarget, VecDeque<DrawnValue>>,
}

impl SequenceDraws {
    /// Reserves the values of the discarded attempt for the next one.
    pub(super) fn begin_attempt(&mut self) {
        self.stored.get_mut().clear();
        self.private = PrivateChanges::default();
        for drawn in self.drawn.drain(..).rev() {
            self.reserved.entry(drawn.sequence.clone()).or_default().push_front(drawn);
        }
    }

    /// Takes the next value of an earlier attempt. If another call has produced it, the attempts
    /// have diverged, and the remaining values are discarded.
    fn reuse(
        &mut self,
        sequence: &LockTarget,
        is_same_call: impl FnOnce(&DrawnValue) -> bool,
    ) -> Option<i64> {
        let reserved = self.reserved.get_mut(sequence)?;
        let drawn = reserved.front_mut()?.split_first().or_else(|| reserved.pop_front())?;
        if !is_same_call(&drawn) {
            self.reserved.remove(sequence);
            return None;
        }
        let value = drawn.value;
        self.append(drawn);
        Some(value)
    }

    /// Records a single value. Consecutive ones share an entry, so a load needs no memory for them.
    fn append(&mut self, drawn: DrawnValue) {
        if drawn.kind != DrawKind::Setval
            && let Some(last) = self.drawn.iter_mut().rfind(|it| it.sequence == drawn.sequence)
            && last.kind == drawn.kind
            && drawn.previous == Some(last.value)
            && drawn.previous_setval == last.previous_setval
            && let step = drawn.value.wrapping_sub(last.value)
            && (last.earlier.count == 0 || last.earlier.step == step)
        {
            last.earlier = ValueRun { count: last.earlier.count + 1, step };
            last.value = drawn.value;
        } else {
            self.drawn.push(drawn);
        }
    }

    /// Whether a later attempt can reuse values of `sequence`.
    pub(super) fn has_reserved(&self, sequence: &LockTarget) -> bool {
        self.reserved.contains_key(sequence)
    }

    pub(super) fn end_statement(&mut self) {
        self.drawn = Vec::new();
        self.reserved.clear();
    }
}

fn to_lock_target((collection, id): &DocKey) -> LockTarget {
    LockTarget::Row(*collection, id.as_str().into())
}

/// Whether `catalog` has the sequence or counter that the document `id` of `collection` stores.
fn has_sequence(catalog: &Catalog, collection: u32, id: &str) -> bool {
    match catalog.by_id(collection) {
        Some(found) if found.name == SQL_COLLECTION => catalog.sql().sequence(id).is_some(),
        Some(_) => id.parse::<u32>().is_ok_and(|table| catalog.by_id(table).is_some()),
        None => false,
    }
}

impl LockState {
    /// Frees the memory of the sequences that `catalog` no longer has.
    pub(super) fn forget_dropped_sequences(&mut self, catalog: &Catalog) {
        self.sequences.retain(|sequence, _| match sequence {
            LockTarget::Row(collection, id) => has_sequence(catalog, *collection, id),
            _ => false,
        });
        self.setval_states.retain(|sequence, _| self.sequences.contains_key(sequence));
        self.unstored_sequences.retain(|key| self.sequences.contains_key(&to_lock_target(key)));
    }

    /// Keeps others from drawing after a command's `change`, until [`Self::publish_setvals`].
    fn withhold_setval(&mut self, change: &DrawnValue) {
        let earlier = SequenceState { last: change.previous, setval: change.previous_setval };
        self.undecided_setvals.entry(change.sequence.clone()).or_insert(earlier);
    }

    /// Lets others draw again, once the command's calls of `setval` are final or undone.
    pub(super) fn publish_setvals(&mut self) {
        if !self.undecided_setvals.is_empty() {
            self.undecided_setvals.clear();
            self.wake_connections();
        }
    }

    /// Makes the allocator read the document of `sequence` again.
    pub(super) fn forget_sequence(&mut self, sequence: &LockTarget) {
        self.sequences.remove(sequence);
        self.setval_states.remove(sequence);
    }
}

impl CommandLocks {
    /// Remembers how to undo `drawn`. Only transactions reuse single values, so a command needs one
    /// entry for consecutive ones.
    fn record_draw(&mut self, drawn: DrawnValue) {
        if !self.is_transaction()
            && let Some(last) =
                self.sequences.drawn.iter_mut().rfind(|it| it.sequence == drawn.sequence)
            && drawn.previous == Some(last.value)
            && (last.kind == DrawKind::Provisional) == (drawn.kind == DrawKind::Provisional)
        {
            last.value = drawn.value;
            return;
        }
        self.sequences.append(drawn);
    }

    fn find_setval_state(&self, key: &DocKey) -> Option<SetvalState> {
        let state = self.table.state();
        if state.setval_states.is_empty() {
            return None;
        }
        state.setval_states.get(&to_lock_target(key)).copied()
    }

    fn count_setval_calls(&self, key: &DocKey) -> u64 {
        self.find_setval_state(key).map_or(0, |it| it.call_count)
    }

    /// The largest ID that the command has used since the last `setval` of the counter `key`.
    pub(in crate::decide) fn find_counter_floor(&self, key: &DocKey) -> Option<i64> {
        let floor = (*self.sequences.used.get(key)?)?;
        (floor.setval_count == self.count_setval_calls(key)).then_some(floor.id)
    }

    /// The allocator's last value, if `setval` may have moved it below the stored one.
    pub(in crate::decide) fn peek_after_setval(&self, key: &DocKey) -> Option<i64> {
        self.find_setval_state(key)?;
        self.table.state().sequences.get(&to_lock_target(key)).copied().flatten()
    }

    /// Makes the commit store the sequence `key`, with at least the value `floor`.
    pub(in crate::decide) fn use_sequence(&mut self, key: &DocKey, floor: Option<i64>) {
        if self.is_tracked() {
            self.request(to_lock_target(key).in_mode(LockMode::RowShare), LockPurpose::Guard);
        }
        let floor = floor.map(|id| CounterFloor { setval_count: self.count_setval_calls(key), id });
        if let Some(known) = self.sequences.used.get_mut(key) {
            *known = floor.max(*known);
        } else {
            self.sequences.used.insert(key.clone(), floor);
        }
    }

    /// Updates `stored` with the allocator's last value, or a larger ID that the command has used.
    pub(in crate::decide) fn peek_sequence(
        &self,
        key: &DocKey,
        stored: StoredSequence,
    ) -> StoredSequence {
        let drawn = self.table.state().sequences.get(&to_lock_target(key)).copied().flatten();
        let setval = self.find_setval_state(key);
        StoredSequence {
            last: drawn.max(self.find_counter_floor(key)).or(stored.last),
            restarted_at: setval.map_or(stored.restarted_at, |it| it.restarted_at),
        }
    }

    /// Takes the shared lock on the sequence `key`, after all pending locks. That detects whether
    /// its document is stale, and lets an application order its sequence values by taking a lock.
    fn lock_sequence(&mut self, key: &DocKey) -> Result<LockTarget, DecideError> {
        self.use_sequence(key, None);
        self.acquire_requested();
        if self.conflict.is_some() {
            return Err(self.stop().into());
        }
        Ok(to_lock_target(key))
    }

    /// Makes `value` the last one of the sequence. `stored` is the value in the document `key`.
    pub(in crate::decide) fn set_sequence(
        &mut self,
        key: &DocKey,
        stored: Option<i64>,
        value: i64,
        restarted_at: Option<i64>,
    ) -> Result<(), DecideError> {
        let sequence = self.lock_sequence(key)?;
        self.sequences.used.insert(key.clone(), None);
        // Setting it again after a wait would repeat the values that others have drawn meanwhile.
        let is_same_call = |it: &DrawnValue| it.kind == DrawKind::Setval && it.value == value;
        if self.sequences.reuse(&sequence, is_same_call).is_some() {
            return Ok(());
        }
        let mut state = self.table.state();
        if self.is_transaction() && state.is_handing_over {
            drop(state);
            return Err(self.stop().into());
        }
        // A command is atomic, which restores rely on for `setval(s, greatest(nextval(s), n))`. It
        // must not give back the values that a transaction has drawn between these two calls.
        if !self.is_transaction()
            && let Some(own) = self.sequences.drawn.iter().rfind(|it| it.sequence == sequence)
            && let Some(current) = state.sequences.get(&sequence).copied().flatten()
            && current != own.value
            && let start = own.previous.unwrap_or(own.value)
            && (start.min(current)..=start.max(current)).contains(&value)
        {
            return Ok(());
        }
        state.unstored_sequences.insert(key.clone());
        let previous = state.sequences.insert(sequence.clone(), Some(value)).unwrap_or(stored);
        let previous_setval = state.setval_states.get(&sequence).copied();
        let call_count = previous_setval.map_or(0, |it| it.call_count) + 1;
        state.setval_states.insert(sequence.clone(), SetvalState { call_count, restarted_at });
        let kind = DrawKind::Setval;
        let change = DrawnValue {
            sequence,
            previous,
            previous_setval,
            value,
            kind,
            earlier: ValueRun::default(),
        };
        if !self.is_transaction() {
            state.withhold_setval(&change);
        }
        drop(state);
        self.record_draw(change);
        Ok(())
    }

    /// Draws the value that `advance` computes from the last one, unless it returns `None`.
    /// `stored` is the value in the document `key`.
    pub(in crate::decide) fn draw(
        &mut self,
        key: &DocKey,
        stored: Option<i64>,
        kind: DrawKind,
        advance: impl FnOnce(Option<i64>) -> Option<i64>,
    ) -> Result<Option<i64>, DecideError> {
        let sequence = self.lock_sequence(key)?;
        if let Some(value) = self.sequences.reuse(&sequence, |it| it.kind == kind) {
            return Ok(Some(value));
        }

        let mut state = self.table.state();
        if self.is_transaction()
            && (state.is_handing_over || state.undecided_setvals.contains_key(&sequence))
        {
            drop(state);
            return Err(self.stop().into());
        }
        if self.is_transaction() && !state.unstored_sequences.contains(key) {
            // The transaction may roll back, so let other commits store the value too.
            state.unstored_sequences.insert(key.clone());
        }
        let last = state.sequences.entry(sequence.clone()).or_insert(stored);
        let Some(value) = advance(*last) else { return Ok(None) };
        let previous = last.replace(value);
        let previous_setval = state.setval_states.get(&sequence).copied();
        if previous != Some(value)
            && let Some(setval) = state.setval_states.get_mut(&sequence)
        {
            setval.restarted_at = None;
        }
        drop(state);
        self.record_draw(DrawnValue {
            sequence,
            previous,
            previous_setval,
            value,
            kind,
            earlier: ValueRun::default(),
        });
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
                // A write such as `RESTART` has reset the allocator, so nothing is left to store.
                state.unstored_sequences.remove(&key);
            } else if !state.is_held_against(owner, &request) {
                if transaction.is_some() {
                    state.grant(owner, &request, LockScope::Transaction);
                }
                self.use_sequence(&key, None);
            }
        }
    }

    /// Excludes the changes of SQL sequences from [`Self::return_values`].
    pub(super) fn use_up_values(&mut self) {
        if !self.sequences.is_transactional {
            self.sequences.drawn.retain(|it| it.kind == DrawKind::Provisional);
        }
    }

    /// Gives the values of a discarded command back to the allocator, unless later ones have been
    /// drawn.
    pub(super) fn return_values(&mut self) {
        for drawn in self.sequences.drawn.drain(..).rev() {
            let mut state = self.table.state();
            if let Some(last) = state.sequences.get_mut(&drawn.sequence)
                && *last == Some(drawn.value)
            {
                *last = drawn.previous;
                if let Some(setval) = drawn.previous_setval {
                    state.setval_states.insert(drawn.sequence, setval);
                } else {
                    state.setval_states.remove(&drawn.sequence);
                }
            }
        }
    }
}

impl Overlay {
    /// The last value in the document of a sequence for which [`Self::is_shared_sequence`] holds.
    pub(in crate::decide) fn read_shared_sequence(
        &self,
        key: &DocKey,
    ) -> Result<Option<i64>, DecideError> {
        let mut cache = self.locks.sequences.stored.borrow_mut();
        if let Some(last) = cache.get(key) {
            return Ok(*last);
        }
        let last = match self.document(key.0, &key.1)? {
            Some(document) => StoredSequence::parse(&document.body)?.last,
            None => None,
        };
        cache.insert(key.clone(), last);
        Ok(last)
    }

    /// Whether the values of the sequence in this document come from the allocator.
    #[inline]
    pub(in crate::decide) fn is_shared_sequence(&self, collection: u32, id: &str) -> bool {
        self.locks.sequences.is_shared && !self.is_staged(collection, id)
    }
}

impl OverlayWriter<'_> {
    /// On the decide task, stages the last values of the sequences that the command has used.
    pub(in crate::decide) fn stage_used_sequences(&mut self) -> Result<(), DecideError> {
        if self.overlay.locks.sequences.used.is_empty() || self.overlay.detached.is_some() {
            return Ok(());
        }
        for (key, value) in std::mem::take(&mut self.overlay.locks.sequences.contended) {
            if !self.overlay.is_staged(key.0, &key.1) {
                self.write_sequence(&key, value)?;
            }
        }
        // Turn off lock requests for these writes, which would otherwise lock the documents
        // exclusively. The shared locks that the command already has are enough.
        let role = std::mem::replace(&mut self.overlay.locks.role, LockRole::Untracked);
        let used = self.overlay.locks.sequences.used.clone();
        let staged = used.into_keys().try_for_each(|key| self.stage_sequence(key));
        self.overlay.locks.role = role;
        self.overlay.locks.sequences.used.clear();
        staged
    }

    /// Stages `value` in the document `key`.
    pub(in crate::decide) fn write_sequence(
        &mut self,
        key: &DocKey,
        value: StoredSequence,
    ) -> Result<(), DecideError> {
        let Some(collection) = self.overlay.catalog().by_id(key.0) else { return Ok(()) };
        let target = TargetCollection::from(&**collection);
        let existing = self.overlay.document(key.0, &key.1)?;
        let document = NewDocument { id: key.1.clone(), fields: value.to_bytes().into() };
        self.write(&target, &document, existing).map(drop)
    }

    /// Raises the allocator's value to its floor, and writes it unless the document already has it.
    fn stage_sequence(&mut self, key: DocKey) -> Result<(), DecideError> {
        let (collection_id, id) = &key;
        let Some(collection) = self.overlay.catalog().by_id(*collection_id) else { return Ok(()) };
        let target = TargetCollection::from(&**collection);
        // The command has written the document itself, as `RESTART` does, and that value wins.
        if self.overlay.is_staged(target.id, id) {
            return Ok(());
        }
        let existing = self.overlay.document(target.id, id)?;
        let stored = existing.as_ref().map(|it| StoredSequence::parse(&it.body)).transpose()?;
        let stored = stored.unwrap_or_default();
        let floor = self.overlay.locks.find_counter_floor(&key);

        // This takes no new value: it only reads the allocator's last one, raised to `floor`.
        let last = self
            .overlay
            .locks
            .draw(&key, stored.last, DrawKind::Provisional, |last| last.max(floor))?;
        let restarted_at = self.overlay.locks.peek_sequence(&key, stored).restarted_at;
        let restarted_at = restarted_at.filter(|value| Some(*value) == last);
        if last.is_none() || (last == stored.last && restarted_at == stored.restarted_at) {
            // There is nothing to write. Unless another value was drawn meanwhile, later commits
            // need not store this sequence either.
            let mut state = self.overlay.locks.table.state();
            if state.sequences.get(&to_lock_target(&key)) == Some(&stored.last) {
                state.unstored_sequences.remove(&key);
            }
            return Ok(());
        }
        let fields = StoredSequence { last, restarted_at }.to_bytes().into();
        self.write(&target, &NewDocument { id: key.1, fields }, existing).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::locks::{LockTable, StatementSnapshot};

    #[test]
    fn nobody_draws_after_a_setval_that_may_be_retried() {
        let key: DocKey = (1, "public.tickets".to_owned());
        let draw = |locks: &mut CommandLocks| {
            locks.draw(&key, Some(5), DrawKind::Nextval, |last| Some(last? + 1)).ok().flatten()
        };
        let table = LockTable::new(0);
        let mut command = CommandLocks::new(table.clone());
        assert!(matches!(command.set_sequence(&key, Some(5), 100, None), Ok(())));

        let mut detached = CommandLocks::new(LockTable::new(0));
        detached.copy_allocator(&table);
        assert_eq!(draw(&mut detached), Some(6));

        let mut transaction = CommandLocks::new(table.clone());
        transaction.role = LockRole::Transaction;
        assert_eq!(draw(&mut transaction), None);
        table.state().publish_setvals();
        transaction.begin_attempt(StatementSnapshot::default());
        assert_eq!(draw(&mut transaction), Some(101));
    }
}
