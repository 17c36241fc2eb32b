//! What an overlay has in addition when it stages a write on a snapshot, outside the decide task.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_sql::SqlLimits;

use super::Overlay;
use super::prefetch::PrefetchedRows;
use crate::base::limits::Limits;
use crate::decide::conflicts::read_set::RecordingSnapshot;
use crate::query::view::StateView;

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
}

impl Overlay {
    /// Whether the attempt runs on an async task. If it fails, it is repeated on a thread.
    pub(in crate::decide) fn is_inline(&self) -> bool {
        self.detached.as_ref().is_some_and(|state| state.is_inline)
    }
}
