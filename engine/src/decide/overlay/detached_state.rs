//! What an overlay has in addition when it stages a write on a snapshot, outside the decide task.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aerodb_sql::{SqlLimits, SqlResult};

use super::Overlay;
use super::prefetch::PrefetchedRows;
use crate::base::limits::Limits;
use crate::catalog::Catalog;
use crate::catalog::sql::SQL_COLLECTION;
use crate::decide::base::error::DecideError;
use crate::decide::conflicts::read_set::RecordingSnapshot;
use crate::query::view::StateView;

/// The thread that runs a transaction's statement.
pub trait StatementThread: Send {
    /// Blocks for `pg_sleep`.
    ///
    /// # Errors
    /// When the statement is cancelled, or too many statements sleep.
    fn sleep(&mut self, duration: Duration) -> SqlResult<()>;

    /// Blocks while other statements have their turn on the CPU. Long work calls this regularly.
    fn give_way(&self);
}

/// The means by which a transaction's statement blocks its thread.
pub type StatementSleeper = Box<dyn StatementThread>;

/// The snapshot and limits of the worker's overlay, which never reads the engine's current state.
pub(in crate::decide) struct DetachedState {
    /// The pinned state. Reads through it are not recorded.
    pub(in crate::decide) view: Arc<StateView>,
    /// The same state, for all other reads.
    pub(in crate::decide) snapshot: Arc<RecordingSnapshot>,
    pub(in crate::decide) prefetched: PrefetchedRows,
    pub(in crate::decide) limits: Arc<Limits>,
    pub(in crate::decide) sql_limits: SqlLimits,
    pub(in crate::decide) result_bytes_max: usize,
    /// The tables whose rows are all in the overlay ([`Overlay::load_rows`]).
    pub(in crate::decide) loaded_tables: BTreeSet<u32>,
    /// The size of those rows.
    pub(in crate::decide) loaded_bytes: usize,
    /// The size of the effects of the staged documents.
    pub(in crate::decide) effect_bytes: usize,
    /// In a dry run, receives the requested document when its policies are checked.
    pub(in crate::decide) checked_document: Option<OnceCell<Vec<u8>>>,
    /// Whether the attempt runs on an async task, so that it must fail instead of blocking.
    pub(in crate::decide) is_inline: bool,
    /// Present while the attempt of a transaction has a thread that may sleep.
    pub(in crate::decide) sleeper: Option<StatementSleeper>,
}

/// Whether the collections of `earlier`, and the references to them, are the same in `latest`.
fn keeps_collections(earlier: &Catalog, latest: &Catalog) -> bool {
    // The record of `_sql` changes with the definitions that belong to no collection.
    earlier.iter().filter(|it| it.name != SQL_COLLECTION).all(|before| {
        latest.by_id(before.id) == Some(before)
            && latest.referrers(before.id).len() == earlier.referrers(before.id).len()
    })
}

impl Overlay {
    /// Whether the attempt runs on an async task. If it fails, it is repeated on a thread.
    pub(in crate::decide) fn is_inline(&self) -> bool {
        self.detached.as_ref().is_some_and(|state| state.is_inline)
    }

    /// Continues the attempt of a transaction on the latest state, and returns its revision. The
    /// running statements must have been pinned to their snapshots. Ends the attempt if its plans
    /// do not fit that state.
    pub(in crate::decide) fn move_to_latest(&mut self) -> Result<u64, DecideError> {
        let view = self.engine.view()?;
        let (meta, catalog, snapshot) = view.share_state();
        let revision = meta.revision;
        let earlier = self.detached.as_ref().map(|state| state.view.catalog_revision());
        if earlier != Some(view.catalog_revision())
            && (self.has_staged_catalog() || !keeps_collections(&self.catalog, &catalog))
        {
            return Err(self.locks.stop().into());
        }
        if !self.has_staged_catalog() {
            self.replace_catalog(catalog, meta.next_collection_id);
        }
        if let Some(state) = &mut self.detached {
            state.snapshot = Arc::new(state.snapshot.with_newer(snapshot, revision));
            state.view = view;
        }
        self.spill.change_count += 1;
        self.add_own_batches_to_view()?;
        Ok(revision)
    }
}
