//! Moves the rows of marked tables from a transaction's overlay to
//! [hidden batches](crate::decide::hidden).
//!
//! Savepoints, statements and cursors refer to positions in the undo log. The highest of these is
//! the *protected* position. A spill changes nothing before it, so all of them stay valid. After
//! it, each row either leaves memory or keeps only one write.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use aerodb_proto::effect::Kind;
use aerodb_proto::{Effect, StateMeta};
use aerodb_sql::{SpoolDisk, SpoolTarget};
use prost::Message;

use super::awaited_batches::{AwaitedValues, SpilledKeys};
use super::bulk_writer::BulkWriter;
use super::checkpoint::RECORD_BYTES;
use super::effects::describe_write;
use super::own_marks::BatchSummary;
use super::write_log::{LogPosition, LoggedWrite};
use super::{MessageQueue, Overlay, StagedDocument};
use crate::base::hash_maps::DocKey;
use crate::decide::base::error::DecideError;
use crate::decide::hidden::{BATCH_BYTES, BATCH_ROWS_MAX, ENTRY_BYTES_MAX, MEASURED_BYTES_MIN};
use crate::decide::overlay::disk_demand::weigh_change;
use crate::decide::overlay::index_entries::{self, IndexFieldReader};
use crate::decide::write::audit;
use crate::decide::xmin::RunXmin;
use crate::query::view::StateView;
use crate::storage::state::record::DocumentRecord;

/// The changes that accumulate between two spills, and that a commit can carry itself.
const SPILL_BYTES: usize = ENTRY_BYTES_MAX;
/// The size of a row by which a low `transaction_memory_rows_max` reduces [`SPILL_BYTES`].
const TYPICAL_ROW_BYTES: usize = 512;
/// Once a transaction has outgrown memory, it keeps only this fraction of the limit there.
pub(in crate::decide) const LOCKED_MEMORY_DIVISOR: usize = 10;

/// What an interactive transaction needs in order to spill.
#[derive(Default)]
pub(in crate::decide) struct SpillState {
    /// Whether the caller's rights and the feature level allow hidden writes.
    pub(in crate::decide) is_allowed: bool,
    /// Whether this is a detached run that may clear tables. Its batches wait until it is
    /// validated.
    pub(in crate::decide) can_plan_clears: bool,
    /// Provides the files for queued triggers and checks.
    pub(in crate::decide) disk: Option<Arc<dyn SpoolDisk>>,
    /// The term, revision and time at which the transaction began.
    pub(super) term: u64,
    pub(in crate::decide) first_revision: u64,
    pub(super) provisional_ms: u64,
    /// The statement's snapshot without the transaction's batches, if they have been added to it.
    pub(super) committed_view: Option<Arc<StateView>>,
    /// Whether batches have been queued or rolled back since the snapshot was taken.
    pub(in crate::decide) is_view_outdated: bool,
    /// Present while a statement runs ahead of its batches.
    pub(super) awaited_values: Option<AwaitedValues>,
    /// Present while the innermost statement is a load.
    pub(super) load: Option<Box<BulkWriter>>,
    /// No batch has a higher revision. `None` if there has never been one.
    pub(in crate::decide) last_revision: Option<u64>,
    /// The number of rows that have left memory.
    pub(in crate::decide) row_count: usize,
    /// Counts the spills, batches, reverts, and new snapshots within an attempt. Caches that follow
    /// the undo log cannot cross one.
    pub(in crate::decide) change_count: u64,
    /// The size of the effects of all batches so far.
    pub(super) effect_bytes: usize,
    /// The disk space of those batches that count as deletions.
    pub(super) deletion_bytes: u64,
    /// The position of the connection's innermost savepoint.
    pub(in crate::decide) savepoint: LogPosition,
    /// The positions of the open cursors.
    pub(super) cursors: RefCell<Vec<Weak<LogPosition>>>,
    /// The least memory use since tables were last chosen for marking.
    examined_bytes: usize,
}

impl SpillState {
    pub(in crate::decide) fn new(meta: &StateMeta, provisional_ms: u64) -> Self {
        let term = meta.applied.map_or(0, |id| id.term);
        Self { term, first_revision: meta.revision, provisional_ms, ..Self::default() }
    }
}

/// The rows of marked tables that a spill takes.
#[derive(Clone, Copy, PartialEq)]
enum SpilledRows {
    /// Not those that DDL has loaded, which a running scan of a new index finds only in memory.
    ExceptLoaded,
    All,
}

/// A batch under construction.
#[derive(Default)]
pub(super) struct BatchBuilder {
    effects: Vec<Effect>,
    summary: BatchSummary,
    bytes: usize,
}

pub(super) fn measure_body(version: Option<&DocumentRecord>) -> usize {
    version.map_or(0, |version| version.body.measure_memory())
}

impl StagedDocument {
    pub(super) fn measure_memory(&self) -> usize {
        RECORD_BYTES + measure_body(self.base.as_ref()) + measure_body(self.now.as_ref())
    }
}

impl Overlay {
    pub(super) fn choose_spill_bytes(&self) -> usize {
        SPILL_BYTES.min(self.limits().transaction_memory_rows_max.saturating_mul(TYPICAL_ROW_BYTES))
    }

    /// Where queued triggers and checks overflow, if they may.
    pub(in crate::decide) fn find_spool(&self) -> Option<SpoolTarget<'_>> {
        let disk = self.spill.disk.as_deref()?;
        self.spill.is_allowed.then(|| SpoolTarget { disk, batch_bytes: self.choose_spill_bytes() })
    }

    /// The size of the rows of each table, if they are too large for one log entry together.
    pub(in crate::decide) fn measure_large_commit(&self) -> Option<BTreeMap<u32, usize>> {
        if self.staged_bytes + self.staged.len() * RECORD_BYTES > self.choose_spill_bytes() {
            return Some(self.measure_tables());
        }
        if self.staged_bytes < MEASURED_BYTES_MIN
            || self.bound_effect_bytes().is_some_and(|bytes| bytes <= ENTRY_BYTES_MAX)
        {
            return None;
        }
        let mut sizes = BTreeMap::<u32, usize>::new();
        let mut reader = IndexFieldReader::default();
        for (key, staged) in &self.staged {
            // The commit reports a row that cannot be indexed.
            if let Ok(Some(effect)) = self.describe_row(key, staged, &mut reader) {
                *sizes.entry(key.0).or_default() += effect.encoded_len();
            }
        }
        (sizes.values().sum::<usize>() > ENTRY_BYTES_MAX).then_some(sizes)
    }

    /// An upper bound of the size of all effects, if it can be found without building them.
    fn bound_effect_bytes(&self) -> Option<usize> {
        let mut bytes = 0;
        let mut scratch = Vec::new();
        for ((collection, id), staged) in &self.staged {
            bytes += RECORD_BYTES + id.len() + measure_body(staged.now.as_ref());
            for index in self.catalog().indexes(*collection) {
                for version in staged.base.iter().chain(&staged.now) {
                    bytes += index_entries::bound_entry_bytes(index, version, &mut scratch)?;
                }
            }
        }
        Some(bytes)
    }

    /// The memory of the rows that a commit with batches may carry itself. It implies a row limit.
    pub(super) fn choose_remainder_bytes(&self) -> usize {
        self.choose_spill_bytes().min(BATCH_ROWS_MAX * RECORD_BYTES)
    }

    /// Whether the transaction has outgrown memory, and may spill.
    #[inline]
    pub(in crate::decide) fn is_spilling(&self) -> bool {
        self.spill.is_allowed
            && (!self.hidden.is_empty() || self.exceeds_memory(self.log.writes.len()))
    }

    fn has_outgrown_memory(&self) -> bool {
        self.spill.row_count > self.limits().transaction_memory_rows_max
    }

    fn exceeds_memory(&self, row_count: usize) -> bool {
        let divisor = if self.has_outgrown_memory() { LOCKED_MEMORY_DIVISOR } else { 1 };
        // `staged_bytes` includes the old versions.
        row_count > self.limits().transaction_memory_rows_max / divisor
            || self.staged_bytes > 2 * self.limits().large_bytes_max / divisor
    }

    /// Locks and marks the tables whose rows no longer fit into memory.
    pub(in crate::decide) fn mark_large_tables(&mut self) -> Result<(), DecideError> {
        let bytes = self.measure_memory();
        self.spill.examined_bytes = self.spill.examined_bytes.min(bytes);
        // Choosing examines every row, so it is repeated only after some growth.
        let has_grown = bytes >= self.spill.examined_bytes + self.choose_spill_bytes();
        if has_grown && self.exceeds_memory(self.staged.len()) {
            self.choose_tables_to_mark().into_iter().try_for_each(|id| self.lock_and_mark(id))?;
            self.spill.examined_bytes = bytes;
        }
        Ok(())
    }

    /// The protected position. `nested_start` is the highest start of an enclosing statement or
    /// exception block.
    pub(in crate::decide) fn find_protected(&self, nested_start: usize) -> usize {
        let cursors = self.spill.cursors.borrow();
        let cursors = cursors.iter().filter_map(|cursor| Some(*cursor.upgrade()?));
        // A savepoint from before DDL has a copy of its log.
        cursors
            .chain([self.spill.savepoint])
            .filter(|position| position.generation == self.log.generation)
            .map(|position| position.writes)
            .fold(self.statement_start().max(nested_start), usize::max)
            .min(self.log.writes.len())
    }

    /// The protected position, if enough has been written after it.
    pub(in crate::decide) fn find_due_spill(&self, nested_start: usize) -> Option<usize> {
        let protected = self.find_protected(nested_start);
        let staged = self.log.measure(self.log.writes.len()) - self.log.measure(protected);
        let loaded = self.spill.load.as_ref().map_or(0, |load| load.measure_memory());
        (staged + loaded >= self.choose_spill_bytes()).then_some(protected)
    }

    /// Queues the rows of marked tables that were first written after the position `protected`. No
    /// row may be read until [`Self::read_own_batches`]. Returns the keys that have left memory.
    pub(in crate::decide) fn spill_after(&mut self, protected: usize) -> SpilledKeys {
        self.spill_rows(protected, SpilledRows::ExceptLoaded)
    }

    /// Writes all remaining rows of marked tables. This invalidates every savepoint.
    pub(in crate::decide) fn spill_for_commit(&mut self) -> Result<(), DecideError> {
        if self.hidden.is_empty() {
            return Ok(());
        }
        self.start_log();
        self.spill_rows(0, SpilledRows::All);
        MessageQueue::ALL.into_iter().try_for_each(|queue| self.spill_messages(queue))?;
        self.read_own_batches()?;
        self.hidden.audited = audit::count_hidden_writes(self)?;
        Ok(())
    }

    fn spill_rows(&mut self, protected: usize, selection: SpilledRows) -> SpilledKeys {
        self.log.earlier_keys.get_mut().clear();
        self.spill.change_count += 1;
        let writes = self.log.writes.split_off(protected);
        let total_bytes = self.log.measure(protected);
        // Documents are in the order of their first writes.
        let first = writes.iter().find(|write| write.previous.is_none());
        let kept_count = first.map_or(self.staged.len(), |write| write.document);
        let mut later = self.staged.split_off(kept_count).into_iter();
        let mut batches = BTreeMap::<u32, BatchBuilder>::new();
        let mut reader = IndexFieldReader::default();
        let mut spilled = SpilledKeys::default();
        for write in writes {
            self.release_body(write.after.as_ref());
            let document = match write.previous {
                Some(previous) if previous >= protected => continue,
                Some(_) => write.document,
                None => {
                    let Some((key, staged)) = later.next() else { break };
                    let is_selected = self.hidden.has_marked(key.0)
                        && (selection == SpilledRows::All || !self.is_pending(key.0, &key.1));
                    // A row that cannot be indexed stays, so that the commit reports it.
                    if is_selected && let Ok(effect) = self.describe_row(&key, &staged, &mut reader)
                    {
                        spilled.add_values(self.catalog(), key.0, effect.as_ref());
                        self.add_to_batch(batches.entry(key.0).or_default(), &key, &staged, effect);
                        spilled.add_row(key.0, &key.1);
                        continue;
                    }
                    self.staged.insert_full(key, staged).0
                }
            };
            let staged = &mut self.staged[document];
            staged.last_write = Some(self.log.writes.len());
            let after = staged.now.clone();
            self.staged_bytes += measure_body(after.as_ref());
            self.log.writes.push(LoggedWrite { document, after, total_bytes, ..write });
        }
        self.queue_last_batches(batches);
        spilled
    }

    pub(super) fn queue_last_batches(&mut self, batches: BTreeMap<u32, BatchBuilder>) {
        for batch in batches.into_values().filter(|batch| !batch.effects.is_empty()) {
            self.queue_writes(batch.effects, batch.summary);
        }
    }

    fn release_body(&mut self, version: Option<&DocumentRecord>) {
        self.staged_bytes = self.staged_bytes.saturating_sub(measure_body(version));
    }

    /// The effect that stores a row, or `None` if the row was inserted and deleted again.
    pub(super) fn describe_row(
        &self,
        (collection, id): &DocKey,
        staged: &StagedDocument,
        reader: &mut IndexFieldReader,
    ) -> Result<Option<Effect>, DecideError> {
        let base = staged.base.as_ref();
        let now = staged.now.as_ref();
        let mut changes = index_entries::compute_changes(self, reader, *collection, id, base, now)?;
        // A build that starts after the commit adds all hidden rows itself.
        for index in self.catalog().indexes(*collection) {
            if index.is_building() && self.is_new_index(*collection, index) {
                changes.indexes.retain(|change| change.index_id != index.definition.id);
            }
        }
        let mut effect =
            describe_write(*collection, reader.copy_id(id), (base, now), changes.indexes);
        if let Some(Effect { kind: Some(Kind::PutDoc(put)) }) = &mut effect
            && let RunXmin::Reserved(xmin) = self.locks.xmin
        {
            put.reserved_xmin = xmin;
        }
        Ok(effect)
    }

    /// Moves a row from memory to `batch`, and queues that if it is full.
    pub(super) fn add_to_batch(
        &mut self,
        batch: &mut BatchBuilder,
        (collection, id): &DocKey,
        staged: &StagedDocument,
        effect: Option<Effect>,
    ) {
        self.release_body(staged.base.as_ref());
        self.changed_keys.get_mut().invalidate(*collection, id, || false);
        self.spill.row_count += 1;
        let Some(effect) = effect else { return };
        // Apply also copies the old version to history.
        batch.bytes += effect.encoded_len().max(measure_body(staged.base.as_ref()));
        batch.effects.push(effect);
        batch.summary.add_row(*collection, staged.base.as_ref(), staged.now.as_ref());
        batch.summary.has_key_changes |= staged.is_moved;
        if !self.is_system_id(*collection) {
            batch.summary.balance_bytes += weigh_change(staged.base.as_ref(), staged.now.as_ref());
        }
        if batch.bytes >= BATCH_BYTES || batch.effects.len() == BATCH_ROWS_MAX {
            let full = std::mem::take(batch);
            self.queue_writes(full.effects, full.summary);
        }
    }
}
