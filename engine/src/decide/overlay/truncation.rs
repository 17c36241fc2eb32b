//! *Clears* a table for `TRUNCATE`: empties it by one [hidden batch](crate::decide::hidden) that
//! retires its [storage generation](crate::storage::generations).
//!
//! The table is *marked* first, so that other readers still see its rows until the commit. An
//! interactive transaction waits until the batch is applied. A detached run, which executes one
//! command on a snapshot, only plans it and then reads the table as empty. Its batches are
//! written once the run is validated (`detached/batched.rs`).

use std::sync::Arc;

use aerodb_proto::FEATURE_LEVEL_12;
use aerodb_sql::LockMode;

use super::{BatchSummary, Overlay};
use crate::base::hash_maps::DocKey;
use crate::catalog::is_system;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::hidden::{BATCH_BYTES, BatchAction};
use crate::decide::locks::LockTarget;
use crate::storage::error::Error;
use crate::storage::generations::RETIRED_GENERATIONS_MAX;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{self, META};

/// A table is normally worth clearing by batches if its row count exceeds
/// `transaction_memory_rows_max` divided by this number.
const CLEARED_ROWS_DIVISOR: usize = 200;

/// The *base* of a staged row, which is the stored version that it replaces. Clearing the table
/// removes the base from the row, so it is saved here for a rollback.
pub(super) struct ClearedBase {
    /// The position of the batch that cleared the table.
    batch: usize,
    key: DocKey,
    base: DocumentRecord,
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
        can_use_batches
            && !is_system(&record.name)
            && self.feature_level() >= FEATURE_LEVEL_12
            && self.snapshot_hidden_writes().list_retired(table).len() < RETIRED_GENERATIONS_MAX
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
        // Wait for the transaction's earlier batches, so that the table's counters include them.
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

    /// Marks `table`, and queues the batch that removes its stored rows. The transaction's staged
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

        let counts = state::collection_counts(&|key| stored.get(META, key), table)?;

        self.log.earlier_keys.get_mut().clear();
        let batch = self.hidden.batches.len();
        if counts.documents > 0 {
            // Quotas do not count the digits of revisions as growth.
            let digits = self.spill.first_revision.checked_ilog10().map_or(1, |log| log + 1);
            let freed_bytes = counts.bytes.saturating_sub(counts.documents * u64::from(digits));
            let summary = BatchSummary {
                collection: table,
                replaced_count: counts.documents as usize,
                growth_bytes: -freed_bytes.cast_signed(),
                // This is a deletion, but it frees no disk space for the transaction's inserts.
                balance_bytes: -1,
                ..BatchSummary::default()
            };
            self.queue_batch(BatchAction::Truncate, summary);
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
