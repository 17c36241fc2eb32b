//! Splits the writes of a large detached run into [hidden batches](crate::decide::hidden).
//!
//! A *detached run* executes a command on a snapshot in a worker thread, and is validated
//! afterwards. A *hidden batch* of rows is logged before the commit, and stays invisible until
//! then. The first batch *marks* its collection, so that other readers keep seeing the earlier
//! state.
//!
//! This code runs on the worker. It queues the batches in the run's private lock table, so it never
//! blocks.

use std::collections::BTreeMap;

use aerodb_sql::LockMode;
use prost::Message;

use super::Overlay;
use super::effects::describe_write;
use super::spill::{BatchBuilder, measure_body};
use super::transfer::needs_reindexing_at_commit;
use crate::catalog::is_system;
use crate::decide::hidden::ENTRY_BYTES_MAX;
use crate::decide::locks::LockTarget;
use crate::decide::write::audit;
use crate::storage::error::Error;

/// An upper bound of the size of an effect without its ID, body and index changes.
const EFFECT_OVERHEAD_BYTES: usize = 48;

/// The number of rows that a run has written to one collection, and their size in the log.
#[derive(Default)]
struct WrittenSize {
    rows: usize,
    bytes: usize,
}

impl Overlay {
    /// Whether the rows that a detached run has written to `collection` can become hidden batches.
    /// The run must not have changed the collection's definition, and it must not be a system
    /// collection. If its index entries depend on the commit's revision or time, the decide task
    /// must be able to recompute them for each batch.
    pub(super) fn can_move_to_batches(&self, collection: u32) -> bool {
        self.catalog.by_id(collection) == self.catalog().by_id(collection)
            && self.catalog.by_id(collection).is_some_and(|it| !is_system(&it.name))
            && (!needs_reindexing_at_commit(&self.catalog, collection)
                || self.can_reindex_batches(collection))
    }

    /// Chooses the collections whose rows move to hidden batches, so that the rest fits one log
    /// entry. The entry's limits are divided equally among the written collections, and each
    /// collection that exceeds its share is chosen if it supports batches.
    pub(in crate::decide) fn choose_batched_collections(&self) -> Vec<u32> {
        // Batches need the saved index changes of every staged row.
        if self.index_changes.len() != self.staged.len() {
            return Vec::new();
        }
        let mut sizes = BTreeMap::<u32, WrittenSize>::new();
        for (((collection, id), staged), changes) in self.staged.iter().zip(&self.index_changes) {
            // A row that was inserted and deleted again has no effect.
            let Some(changes) = changes else { continue };
            let size = sizes.entry(*collection).or_default();
            size.rows += 1;
            size.bytes += EFFECT_OVERHEAD_BYTES + id.len() + measure_body(staged.now.as_ref());
            size.bytes += changes.iter().map(Message::encoded_len).sum::<usize>();
        }
        let count = sizes.len();
        let rows_max = self.engine.limits().bulk_documents_max;
        sizes.retain(|id, size| {
            (size.rows * count > rows_max || size.bytes * count > ENTRY_BYTES_MAX)
                && self.can_move_to_batches(*id)
        });
        sizes.into_keys().collect()
    }

    /// Requests all locks that the run holds during its batches.
    pub(in crate::decide) fn request_locks_for_batches(&self) {
        // The shared lock prevents other transactions from marking these collections. It does not
        // block other commits, which share it too. The run holds those back separately.
        for collection in &self.staged_collections {
            self.request_lock(LockTarget::Mark(*collection), LockMode::RowShare);
        }
        for cleared in self.hidden.list_marked() {
            self.request_clear_locks(cleared);
            self.request_lock(LockTarget::AllRows(cleared), LockMode::Exclusive);
            self.request_lock(LockTarget::Mark(cleared), LockMode::RowShare);
        }
        self.request_definition_locks();
        self.request_staged_locks();
    }

    /// Marks `collections`, and moves their staged rows into queued batches, together with the
    /// index changes that [`Self::prepare_commit`] has computed.
    pub(in crate::decide) fn move_to_batches(&mut self, collections: &[u32]) -> Result<(), Error> {
        // The audit log counts net changes, so it needs the snapshot from before any `TRUNCATE`.
        let before_clears = self.spill.committed_view.as_ref().map(|view| view.share_state().2);
        self.hidden.audited =
            audit::count_staged_writes(self, collections, before_clears.as_deref())?;
        let mut batches = BTreeMap::new();
        for &collection in collections {
            if !self.hidden.has_marked(collection) {
                self.plan_mark(collection);
            }
            batches.insert(collection, BatchBuilder::default());
        }
        let mut index_changes = std::mem::take(&mut self.index_changes).into_iter();
        for (key, staged) in std::mem::take(&mut self.staged) {
            let changes = index_changes.next().flatten();
            if let Some(batch) = batches.get_mut(&key.0) {
                let versions = (staged.base.as_ref(), staged.now.as_ref());
                let effect = describe_write(
                    key.0,
                    key.1.clone().into(),
                    versions,
                    changes.unwrap_or_default(),
                );
                self.add_to_batch(batch, &key, &staged, effect);
            } else {
                self.staged.insert(key, staged);
                self.index_changes.push(changes);
            }
        }
        self.queue_last_batches(batches);

        // Drop the staged index keys of the moved rows. Each key starts with its collection's ID.
        let stays = |key: &[u8]| collections.iter().all(|id| !key.starts_with(&id.to_be_bytes()));
        self.staged_owners.retain(|key, _| stays(key));
        let mut referrers = self.referrers.take_staged();
        referrers.retain(|(key, _)| stays(key));
        self.referrers.stage(referrers);
        Ok(())
    }
}
