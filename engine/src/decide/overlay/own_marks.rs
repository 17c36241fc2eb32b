//! The tables that a transaction has marked for [hidden writes](crate::decide::hidden): which ones
//! it chooses, how it locks them, and how it reads its own batches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_proto::Effect;
use aerodb_sql::LockMode;
use prost::Message;

use super::disk_demand::estimate_disk_bytes;
use super::quota::measure_growth;
use super::spill::measure_body;
use super::transfer::indexes_stamps;
use super::truncation::ClearedBase;
use super::{MessageQueue, Overlay};
use crate::catalog::Catalog;
use crate::catalog::marks::RevisionMarks;
use crate::catalog::sql::stores_messages;
use crate::decide::base::error::{DecideError, refuse_concurrent, refuse_lost_transaction};
use crate::decide::base::refusal;
use crate::decide::hidden::{BatchAction, BatchIndexes, PlannedBatch};
use crate::decide::locks::{LockPurpose, LockTarget};
use crate::decide::write::audit::DocumentWrites;
use crate::decide::xmin::RunXmin;
use crate::document::index::CompiledIndex;
use crate::storage::error::Error;
use crate::storage::generations::GenerationSnapshot;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{META, collection_counts};

/// A table is marked if it has at least this fraction of the changes in memory.
const MARKED_SHARE_DIVISOR: usize = 100;

/// What a batch has done.
#[derive(Clone, Copy, Default)]
pub(in crate::decide) struct BatchSummary {
    pub(in crate::decide) collection: u32,
    /// The number of existing rows that it has updated or deleted.
    pub(in crate::decide) replaced_count: usize,
    pub(in crate::decide) has_key_changes: bool,
    /// By how many bytes its rows have grown, as quotas count them.
    pub(in crate::decide) growth_bytes: i64,
    /// The size of the rows that it stores, and of the versions that they replace.
    pub(in crate::decide) version_bytes: usize,
    /// Its [balance](super::disk_demand::weigh_change), which is negative for a deletion.
    pub(in crate::decide) balance_bytes: i64,
}

impl BatchSummary {
    /// Counts a row of `collection` that changes from `base` to `now`, except for its balance.
    pub(super) fn add_row(
        &mut self,
        collection: u32,
        base: Option<&DocumentRecord>,
        now: Option<&DocumentRecord>,
    ) {
        self.collection = collection;
        self.replaced_count += usize::from(base.is_some());
        self.version_bytes += measure_body(base) + measure_body(now);
        self.growth_bytes += measure_growth(base, now);
    }
}

struct OwnMark {
    /// Its position among the transaction's batches.
    batch: usize,
    revision: u64,
}

/// The hidden batches of a transaction that are in force.
#[derive(Default)]
pub(in crate::decide) struct OwnBatches {
    marks: BTreeMap<u32, OwnMark>,
    pub(in crate::decide) batches: Vec<BatchSummary>,
    /// What they have changed in audited tables. It is empty until the commit.
    pub(in crate::decide) audited: BTreeMap<u32, DocumentWrites>,
    /// In the order of their batches.
    pub(super) cleared_bases: Vec<ClearedBase>,
}

impl OwnBatches {
    #[inline]
    pub(in crate::decide) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    #[inline]
    pub(in crate::decide) fn has_marked(&self, collection: u32) -> bool {
        !self.is_empty() && self.marks.contains_key(&collection)
    }

    pub(in crate::decide) fn list_marked(&self) -> impl Iterator<Item = u32> {
        self.marks.keys().copied()
    }

    pub(in crate::decide) fn measure_growth(&self, collection: u32) -> i64 {
        let batches = self.batches.iter().filter(|batch| batch.collection == collection);
        batches.map(|batch| batch.growth_bytes).sum()
    }

    /// The revision of the `stored` row, if one of these batches has written it.
    pub(in crate::decide) fn find_spill_revision(
        &self,
        collection: u32,
        stored: Option<&DocumentRecord>,
    ) -> Option<u64> {
        let revision = stored?.revision;
        (revision > self.find_mark_revision(collection)?).then_some(revision)
    }

    pub(in crate::decide) fn find_mark_revision(&self, collection: u32) -> Option<u64> {
        self.marks.get(&collection).map(|mark| mark.revision)
    }
}

/// The IDs of the indexes that writes to `table` maintain.
fn list_kept_indexes(catalog: &Catalog, table: u32) -> Vec<u32> {
    let kept = catalog.indexes(table).iter().filter(|index| index.is_kept());
    kept.map(|index| index.definition.id).collect()
}

impl Overlay {
    /// The marks of all transactions, as the decide task knows them.
    pub(in crate::decide) fn marks_mut(&mut self) -> &mut RevisionMarks {
        Arc::make_mut(&mut self.catalog).marks_mut()
    }

    /// The latest applied state, including the hidden batches of all transactions.
    pub(in crate::decide) fn snapshot_hidden_writes(&self) -> GenerationSnapshot {
        self.engine.current().tables.snapshot_generations()
    }

    /// The size of the documents of a marked collection, including its applied batches.
    pub(in crate::decide) fn read_marked_bytes(&self, collection: u32) -> Result<u64, Error> {
        let stored = self.snapshot_hidden_writes();
        Ok(collection_counts(&|key| stored.get(META, key), collection)?.bytes)
    }

    /// Whether the rows of `collection` can leave memory while statements run. Messages cannot:
    /// their mark would block the triggers of other tables, and early batches could reorder them.
    pub(in crate::decide) fn can_mark(&self, collection: u32) -> bool {
        self.can_mark_for_commit(collection) && !self.is_message_queue(collection)
    }

    fn is_message_queue(&self, collection: u32) -> bool {
        self.catalog().by_id(collection).is_some_and(|it| stores_messages(&it.name))
    }

    /// Whether `collection` is marked only when a large write could not hold its rows. Statements
    /// then read the revisions and times of the batches, and cannot add an index on those. A mark
    /// on accounts also delays sign-ins.
    pub(in crate::decide) fn prefers_memory(&self, collection: u32) -> bool {
        self.catalog().by_id(collection).is_none_or(|table| table.sql_table.is_none())
            || indexes_stamps(self.catalog(), collection)
    }

    /// Whether batches can store the rows of `collection` with correct index entries.
    pub(super) fn can_mark_for_commit(&self, collection: u32) -> bool {
        self.spill.is_allowed && self.supports_marks(collection)
    }

    /// Whether the definitions of `collection` allow a mark, whoever the caller is.
    pub(in crate::decide) fn supports_marks(&self, collection: u32) -> bool {
        self.can_hide_rows(collection) && self.can_index_batches(collection)
    }

    /// Refuses definitions after which the batches of a marked table would index provisional
    /// revisions or times.
    pub(in crate::decide) fn check_marked_definitions(&self) -> Result<(), DecideError> {
        let catalog = self.catalog();
        for table in self.hidden.list_marked().filter_map(|id| catalog.by_id(id)) {
            if indexes_stamps(catalog, table.id) && !self.can_index_batches(table.id) {
                let detail = format!(
                    "the transaction has changed too many rows of {:?} to index a system field: \
                     commit the rows first",
                    table.name
                );
                return Err(refusal("too_large", detail).into());
            }
        }
        Ok(())
    }

    /// Whether hidden batches can store the rows of `collection`. They cannot if the decide task
    /// must examine them for a unique index or foreign key that is being built online. Other builds
    /// pause while the table is marked.
    fn can_hide_rows(&self, collection: u32) -> bool {
        let catalog = self.catalog();
        let Some(table) = catalog.by_id(collection) else { return false };
        let is_settled = |(child, index): &(u32, Arc<CompiledIndex>)| {
            index.is_enforced_since(self.spill.first_revision) || self.is_new_index(*child, index)
        };
        // Batches do not check unique values, and statements may have missed some during a build.
        let needs_check = |index: &Arc<CompiledIndex>| {
            let is_unique = index.definition.unique && index.is_kept();
            // The original of a conversion does the checking.
            !index.definition.is_conversion
                && ((index.is_incomplete() && index.reference().is_some())
                    || (is_unique && !index.is_enforced_since(self.spill.first_revision)))
        };
        table.restore().is_none()
            && !self.catalog.indexes(collection).iter().any(needs_check)
            && catalog.referrers(collection).iter().all(is_settled)
    }

    pub(super) fn measure_tables(&self) -> BTreeMap<u32, usize> {
        let mut sizes = BTreeMap::<u32, usize>::new();
        for ((collection, _), staged) in &self.staged {
            *sizes.entry(*collection).or_default() += staged.measure_memory();
        }
        sizes
    }

    /// The tables that a commit marks, so that the rows of the others fit a small entry.
    fn choose_tables_for_commit(&self) -> Vec<u32> {
        let Some(mut sizes) = self.measure_large_commit() else { return Vec::new() };
        sizes.retain(|id, _| !self.hidden.has_marked(*id));
        let bytes_min = self.choose_remainder_bytes() / sizes.len().max(1);
        sizes.retain(|id, bytes| *bytes >= bytes_min && self.can_mark(*id));
        sizes.into_keys().collect()
    }

    /// The unmarked tables that have a considerable share of the rows in memory. Of those that
    /// prefer memory, at most the largest is chosen.
    pub(super) fn choose_tables_to_mark(&self) -> Vec<u32> {
        let mut sizes = self.measure_tables();
        let bytes_min = sizes.values().sum::<usize>() / MARKED_SHARE_DIVISOR.max(sizes.len());
        sizes.retain(|id, bytes| {
            *bytes >= bytes_min && !self.hidden.has_marked(*id) && self.can_mark(*id)
        });
        let (postponed, mut chosen): (BTreeMap<u32, usize>, BTreeMap<u32, usize>) =
            sizes.into_iter().partition(|(id, _)| self.prefers_memory(*id));
        // The sizes include the old versions.
        if postponed.values().sum::<usize>() > 2 * self.limits().large_bytes_max {
            chosen.extend(postponed.into_iter().max_by_key(|(_, bytes)| *bytes));
        }
        chosen.into_keys().collect()
    }

    /// Locks `table` against other writers, and marks it. Ends the attempt if it has to wait, or if
    /// the table has changed since the snapshot.
    pub(in crate::decide) fn lock_and_mark(&mut self, table: u32) -> Result<(), DecideError> {
        // Two loads of one table would deadlock if they first acquired their weaker locks.
        let writers = LockTarget::Table(table).in_mode(LockMode::ShareRowExclusive);
        self.locks.acquire_first(writers, LockPurpose::Guard);
        for target in [LockTarget::AllRows(table), LockTarget::Mark(table)] {
            self.locks.request(target.in_mode(LockMode::Exclusive), LockPurpose::Explicit);
        }
        self.mark(table)
    }

    /// Waits for the marks of others on everything that the commit changes, and keeps new ones
    /// away. If the rows are too large for one log entry, marks their tables.
    pub(in crate::decide) fn lock_for_commit(&mut self) -> Result<(), DecideError> {
        let mut large = self.choose_tables_for_commit();
        large.extend(MessageQueue::ALL.into_iter().filter_map(|it| self.find_batched_queue(it)));
        let mut changed: BTreeSet<u32> = large.iter().copied().collect();
        changed.extend(self.staged.keys().map(|(collection, _)| *collection));
        if let Some(staged) = &self.staged_catalog {
            changed.extend(self.catalog.list_redefined(staged).map(|it| it.id));
            changed.extend(self.decided_collection_id..self.next_collection_id);
        }
        // All commits lock in the order of the IDs, so they cannot deadlock.
        for id in changed.into_iter().filter(|id| !self.hidden.has_marked(*id)) {
            let mode = if large.contains(&id) { LockMode::Exclusive } else { LockMode::RowShare };
            self.locks.request(LockTarget::Mark(id).in_mode(mode), LockPurpose::Explicit);
        }
        large.into_iter().try_for_each(|table| self.mark(table))
    }

    /// Whether the transaction has ever queued a batch, even one that it has rolled back.
    pub(in crate::decide) fn has_spilled(&self) -> bool {
        !self.hidden.is_empty() || self.spill.is_view_outdated || self.spill.last_revision.is_some()
    }

    /// Acquires the requested locks, and marks `collection`.
    fn mark(&mut self, collection: u32) -> Result<(), DecideError> {
        // Marking blocks the thread. The client never sees this error.
        if self.is_inline() {
            return Err(refuse_lost_transaction().into());
        }
        if self.catalog.by_id(collection).is_none() {
            // Only this lock reserves the ID of a system collection that the statement has created.
            self.request_catalog_lock();
        }
        self.locks.acquire_requested();
        if self.locks.conflict.is_some() {
            return Err(self.locks.stop().into());
        }
        let batch = self.hidden.batches.len();
        self.queue_batch(BatchAction::Mark, BatchSummary { collection, ..BatchSummary::default() });
        self.create_batch_waiter()?.wait()?;
        let before = self.engine.catalog().marks().find_open(collection);
        let revision = before.ok_or_else(refuse_lost_transaction)? + 1;
        self.hidden.marks.insert(collection, OwnMark { batch, revision });
        if !matches!(self.locks.xmin, RunXmin::Reserved(_)) {
            self.locks.xmin = RunXmin::Reserved(revision);
        }
        self.read_own_batches()?;
        self.check_indexes_unchanged(collection)
    }

    /// Ends the attempt if its batches would maintain the wrong indexes. The end of a build or
    /// schema check can add or remove one, and waits for marks but not for table locks.
    fn check_indexes_unchanged(&mut self, table: u32) -> Result<(), DecideError> {
        let latest = list_kept_indexes(&self.engine.catalog(), table);
        if list_kept_indexes(&self.catalog, table) == latest {
            Ok(())
        } else if self.locks.has_fixed_snapshot() {
            Err(refuse_concurrent("change of definitions").into())
        } else {
            Err(self.locks.stop().into())
        }
    }

    /// Queues the mark of a detached run, which knows only a lower bound of its revision.
    pub(super) fn plan_mark(&mut self, collection: u32) {
        let batch = self.hidden.batches.len();
        let revision = self.spill.first_revision + 1;
        self.hidden.marks.insert(collection, OwnMark { batch, revision });
        self.queue_batch(BatchAction::Mark, BatchSummary { collection, ..BatchSummary::default() });
    }

    /// Queues a batch that writes `effects`. No row may be read until [`Self::read_own_batches`].
    pub(in crate::decide) fn queue_writes(&mut self, effects: Vec<Effect>, summary: BatchSummary) {
        let provisional_ms = self.spill.provisional_ms;
        let effect_bytes = effects.iter().map(Message::encoded_len).sum();
        self.spill.effect_bytes += effect_bytes;
        let bytes = estimate_disk_bytes(effect_bytes, summary.version_bytes);
        let demand = self.count_batch_demand(&summary, bytes);
        let indexes = if self.can_reindex_batches(summary.collection) {
            BatchIndexes::Provisional
        } else if indexes_stamps(self.catalog(), summary.collection) {
            BatchIndexes::Redefined(Arc::new(self.catalog().clone()))
        } else {
            BatchIndexes::Final
        };
        self.queue_batch(BatchAction::Write { effects, provisional_ms, demand, indexes }, summary);
    }

    pub(super) fn queue_batch(&mut self, action: BatchAction, summary: BatchSummary) {
        self.locks.queue_hidden_batch(PlannedBatch { collection: summary.collection, action });
        self.hidden.batches.push(summary);
        self.spill.change_count += 1;
        self.spill.is_view_outdated = true;
    }

    /// Undoes all batches except the first `kept_count`. No row may be read until
    /// [`Self::read_own_batches`].
    pub(super) fn roll_back_batches(&mut self, kept_count: usize) {
        if kept_count < self.hidden.batches.len() {
            self.hidden.batches.truncate(kept_count);
            self.hidden.marks.retain(|_, mark| mark.batch < kept_count);
            self.restore_cleared_bases(kept_count);
            self.locks.roll_back_hidden_batches(kept_count);
            self.spill.change_count += 1;
            self.spill.is_view_outdated = true;
        }
    }

    /// Like [`Self::read_own_batches`], after the transaction has moved to another snapshot.
    pub(in crate::decide) fn add_own_batches_to_view(&mut self) -> Result<(), DecideError> {
        self.spill.committed_view = None;
        self.spill.is_view_outdated |= !self.hidden.is_empty();
        self.read_own_batches()
    }

    /// Waits until all batches and reverts are applied. The marked tables are then read as they are
    /// now, and all others in the same snapshot as before.
    pub(in crate::decide) fn read_own_batches(&mut self) -> Result<(), DecideError> {
        if !self.spill.is_view_outdated {
            return Ok(());
        }
        self.spill.awaited_values = None;
        if self.spill.can_plan_clears {
            self.read_planned_clears();
            return Ok(());
        }
        let latest = self.create_batch_waiter()?.wait()?;
        let Some(state) = &mut self.detached else { return Ok(()) };
        let committed = self.spill.committed_view.get_or_insert_with(|| state.view.clone());
        let marked = self.hidden.list_marked().collect();
        state.view = Arc::new(committed.with_own_writes(&latest, &marked));
        state.snapshot = Arc::new(state.snapshot.with_inner(state.view.share_state().2));
        // Only a fixed snapshot can need its reads for validation.
        if !self.locks.has_fixed_snapshot() {
            state.snapshot.forget_reads();
        }
        self.spill.last_revision = Some(latest.revision());
        self.spill.is_view_outdated = false;
        Ok(())
    }
}
