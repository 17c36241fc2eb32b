//! *Clears* a table for `TRUNCATE`: deletes its stored rows by
//! [hidden batches](crate::decide::hidden) that name only a first key and a count.
//!
//! The table is *marked* first, so that other readers still see its rows until the commit. An
//! interactive transaction waits until the batches are applied. A detached run, which executes one
//! command on a snapshot, only plans them and then reads the table as empty. Its batches are
//! written once the run is validated (`detached/batched.rs`).

use std::sync::Arc;

use aerodb_proto::{HiddenClear, IndexCounts};
use aerodb_sql::LockMode;
use bytes::Bytes;
use prost::Message;

use super::{BatchSummary, Overlay};
use crate::base::hash_maps::DocKey;
use crate::catalog::is_system;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::hidden::{BATCH_BYTES, BATCH_ROWS_MAX, BatchAction};
use crate::decide::locks::LockTarget;
use crate::decide::overlay::quota::measure_growth;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::marks::read_counters;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{self, DOC, INDEX, META, keys};

/// A table is normally worth clearing by batches if its row count exceeds
/// `transaction_memory_rows_max` divided by this number.
const CLEARED_ROWS_DIVISOR: usize = 200;

/// The *base* of a staged row, which is the stored version that it replaces. Clearing the table
/// removes the base from the row, so it is saved here for a rollback.
pub(super) struct ClearedBase {
    /// The position of the first batch that cleared the table.
    batch: usize,
    key: DocKey,
    base: DocumentRecord,
}

/// Returns the total number of entries in all indexes of `table`, according to their counters.
fn count_entries(stored: &dyn KvSnapshot, table: u32) -> Result<u64, Error> {
    let mut count = 0;
    for counter in read_counters(stored, table)? {
        if keys::index_counts_parts(&counter.key).is_some() {
            let counts = IndexCounts::decode(counter.value);
            count += counts.map_err(|e| Error::malformed("index statistics", e))?.entries;
        }
    }
    Ok(count)
}

/// Divides the rows and index entries of `table` into batches, and passes each batch to `queue`
/// with the change in size that quotas count. Every batch must contain a row, so the index entries
/// are spread evenly over the rows.
fn plan_batches(
    stored: &dyn KvSnapshot,
    table: u32,
    entry_count: u64,
    mut queue: impl FnMut(HiddenClear, i64),
) -> Result<(), Error> {
    let row_count = state::collection_counts(&|key| stored.get(META, key), table)?.documents;
    // A scan of an empty table would only skip tombstones.
    if row_count == 0 {
        return Ok(());
    }
    let entries_per_row = entry_count.div_ceil(row_count);
    let prefix = keys::collection_prefix(table);
    let end = keys::collection_end(table);
    let mut rows = stored.scan(DOC, &prefix, &end, false);
    // This becomes `None` once the scan has ended.
    let mut entries = Some(stored.scan(INDEX, &prefix, &end, false));
    // Returns the size of the entries that it has added.
    let mut add_entries = |batch: &mut HiddenClear, count_max: u64| -> Result<usize, Error> {
        let Some(mut scan) = entries.take() else { return Ok(0) };
        let mut bytes = 0;
        for _ in 0..count_max {
            let Some((key, value)) = scan.next()? else { return Ok(bytes) };
            if batch.entry_count == 0 {
                batch.first_entry = Bytes::copy_from_slice(&key[prefix.len()..]);
            }
            batch.entry_count += 1;
            bytes += key.len() + value.len();
        }
        entries = Some(scan);
        Ok(bytes)
    };

    let mut batch = HiddenClear::default();
    let mut bytes = 0;
    let mut growth_bytes = 0;
    while let Some((key, value)) = rows.next()? {
        if bytes >= BATCH_BYTES || batch.row_count as usize == BATCH_ROWS_MAX {
            queue(std::mem::take(&mut batch), std::mem::take(&mut growth_bytes));
            bytes = 0;
        }
        if batch.row_count == 0 {
            batch.first_id = Bytes::copy_from_slice(keys::doc_id(key));
        }
        batch.row_count += 1;
        growth_bytes +=
            measure_growth(Some(&DocumentRecord::decode(keys::doc_id(key), value.to_vec())?), None);
        bytes += key.len() + value.len() + add_entries(&mut batch, entries_per_row)?;
    }
    if batch.row_count > 0 {
        // The last batch takes all remaining entries, because the counter of an inconsistent index
        // can be too low.
        add_entries(&mut batch, u64::MAX)?;
        queue(batch, growth_bytes);
    }
    Ok(())
}

impl Overlay {
    /// Whether `table` supports clearing by batches. `can_plan_clears` is set for a detached run,
    /// which only plans them. `should_clear` also considers the table's size.
    fn can_clear(&self, table: u32) -> bool {
        let Some(record) = self.catalog().by_id(table) else { return false };
        let can_use_batches = if self.spill.can_plan_clears {
            record.restore().is_none() && self.can_move_to_batches(table)
        } else {
            self.can_mark_for_commit(table)
        };
        !is_system(&record.name) && can_use_batches
    }

    /// Whether a mark on `table` could affect later statements of the transaction: they would read
    /// the revisions and times of its batches, or could not add an index on those fields. Such a
    /// table is cleared only if it does not fit into memory.
    fn is_mark_observable(&self, table: u32) -> bool {
        if self.spill.can_plan_clears {
            // A detached run that clears tables runs no DDL, so it cannot add such an index.
            self.catalog().by_id(table).is_none_or(|it| it.sql_table.is_none())
        } else {
            self.prefers_memory(table)
        }
    }

    /// Whether `table` should be cleared by batches: it supports them, and it is marked already or
    /// large enough to be worth a mark. A table whose rows DDL has loaded into the overlay is
    /// excluded, because those rows would stay visible.
    pub(in crate::decide) fn should_clear(&self, table: u32) -> Result<bool, Error> {
        let Some(run) = &self.detached else { return Ok(false) };
        if !self.can_clear(table) || self.pending_since(table, 0).next().is_some() {
            return Ok(false);
        }
        let (_, _, stored) = run.view.share_state();
        let counts = state::collection_counts(&|key| stored.get(META, key), table)?;
        let limits = self.limits();
        let (rows_max, bytes_max) = if self.is_mark_observable(table) {
            (limits.transaction_memory_rows_max, limits.large_bytes_max)
        } else {
            (limits.transaction_memory_rows_max / CLEARED_ROWS_DIVISOR, BATCH_BYTES)
        };
        Ok(self.hidden.has_marked(table)
            || counts.documents > rows_max as u64
            || counts.bytes > bytes_max as u64)
    }

    /// Requests the locks that deleting rows from a marked table requires.
    pub(super) fn request_clear_locks(&self, table: u32) {
        self.request_lock(LockTarget::Table(table), LockMode::RowExclusive);
        self.request_lock(LockTarget::AllKeys(table), LockMode::RowExclusive);
        self.request_lock(LockTarget::Table(table), LockMode::Exclusive);
    }

    /// Locks and marks `table` for an interactive transaction.
    fn lock_for_clear(&mut self, table: u32) -> Result<(), DecideError> {
        self.request_clear_locks(table);
        if !self.hidden.has_marked(table) {
            self.lock_and_mark(table)?;
        }
        self.locks.acquire_requested();
        if self.locks.conflict.is_some() {
            return Err(self.locks.stop().into());
        }
        // Wait for the transaction's earlier batches, so that the new ones are planned from the
        // current rows. A batch that names rows that are not stored would make apply fail.
        self.read_own_batches()
    }

    /// Replaces the snapshot of a detached run with one in which the tables that it has cleared are
    /// empty, and all others are unchanged.
    pub(super) fn read_planned_clears(&mut self) {
        let Some(state) = &mut self.detached else { return };
        // Give each snapshot of the run a new revision, because caches use it to tell them apart.
        let revision = self.spill.last_revision.unwrap_or(self.spill.first_revision) + 1;
        let committed = self.spill.committed_view.get_or_insert_with(|| state.view.clone());
        let cleared = self.hidden.list_marked().collect();
        state.view = Arc::new(committed.with_cleared(revision, &cleared));
        state.snapshot = Arc::new(state.snapshot.with_inner(state.view.share_state().2));
        self.spill.last_revision = Some(revision);
        self.spill.is_view_outdated = false;
    }

    /// Marks `table`, and queues the batches that delete its stored rows. The transaction's staged
    /// rows in that table remain, and from now on count as inserts.
    pub(in crate::decide) fn clear_stored_rows(&mut self, table: u32) -> Result<(), DecideError> {
        if !self.spill.can_plan_clears {
            self.lock_for_clear(table)?;
        } else if !self.hidden.has_marked(table) {
            self.plan_mark(table);
        }
        let Some(stored) = self.detached.as_ref().map(|run| run.snapshot.clone()) else {
            return Err(refusal("internal", "only a transaction can clear a table").into());
        };

        // Read the counters from the store's latest snapshot, because a scan of them in `stored`
        // would miss the transaction's own batches.
        let entry_count = count_entries(&*self.engine.current().store.snapshot(), table)?;

        self.log.earlier_keys.get_mut().clear();
        let batch = self.hidden.batches.len();
        let mut planned = Vec::new();
        let plan = |clear: HiddenClear, growth_bytes: i64| planned.push((clear, growth_bytes));
        // The scan need not be recorded as a read, because the whole table is locked or validated.
        stored.read_unrecorded(|| plan_batches(&*stored, table, entry_count, plan))?;

        // Each batch copies up to the batch size to history, although its log entry is small.
        let mut following_bytes = (planned.len() * BATCH_BYTES) as u64;
        for (clear, growth_bytes) in planned {
            let summary = BatchSummary {
                collection: table,
                replaced_count: clear.row_count as usize,
                growth_bytes,
                balance_bytes: growth_bytes,
                ..BatchSummary::default()
            };
            following_bytes -= BATCH_BYTES as u64;
            let demand = self.count_batch_demand(&summary, BATCH_BYTES as u64, following_bytes);
            self.queue_batch(BatchAction::Clear(clear, demand), summary);
        }
        for (key, staged) in self.staged.iter_mut().filter(|(key, _)| key.0 == table) {
            if let Some(base) = staged.base.take() {
                self.hidden.cleared_bases.push(ClearedBase { batch, key: key.clone(), base });
            }
        }
        self.read_own_batches()
    }

    /// Restores the bases of staged rows when a rollback reverts the batches that cleared their
    /// table. The first `kept_count` batches are not reverted.
    pub(super) fn restore_cleared_bases(&mut self, kept_count: usize) {
        let kept = self.hidden.cleared_bases.partition_point(|it| it.batch < kept_count);
        for cleared in self.hidden.cleared_bases.drain(kept..) {
            // Keep a base that the row has already. Rolling back to a checkpoint may have restored
            // its version from before a column change.
            if let Some(staged) = self.staged.get_mut(&cleared.key)
                && staged.base.is_none()
            {
                staged.base = Some(cleared.base);
            }
        }
    }
}
