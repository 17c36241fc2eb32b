//! Lets a statement continue while its latest [hidden steps](crate::decide::hidden) are applied.
//!
//! A load reads its table only to look up new primary keys, and an update scans the snapshot of its
//! start. Neither needs the rows that have just left memory. Any read that may need them waits.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use hashbrown::HashSet;

use super::Overlay;
use crate::base::hash_maps::{DocKey, DocRef};
use crate::decide::base::error::{DecideError, refuse_lost_transaction};
use crate::decide::detached::RecordingSnapshot;
use crate::decide::locks::StepWatch;
use crate::engine::Engine;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::{self, Cf, FailedScan, KvScan, KvSnapshot, StoreErrorKind};
use crate::storage::state::{DOC, keys};

/// Waits for the steps of one transaction, without borrowing its overlay.
pub(super) struct StepWaiter {
    steps: StepWatch,
    engine: Arc<Engine>,
    term: u64,
    /// Tells whether the statement is cancelled.
    snapshot: Arc<RecordingSnapshot>,
}

impl StepWaiter {
    /// Blocks until all steps and reverts are applied, and returns a state that has them.
    pub(super) fn wait(&self) -> Result<Arc<StateView>, DecideError> {
        self.steps.wait(|| self.snapshot.is_cancelled())?;
        let latest = self.engine.view()?;
        // The next leader may have begun to revert the steps.
        if latest.share_state().0.applied.is_none_or(|it| it.term != self.term) {
            return Err(refuse_lost_transaction().into());
        }
        Ok(latest)
    }
}

/// The tables that the queued steps write, as they will be after those steps.
struct AwaitedSnapshot {
    before: Arc<dyn KvSnapshot>,
    written_rows: HashSet<DocKey>,
    waiter: StepWaiter,
    after: OnceLock<Arc<dyn KvSnapshot>>,
}

impl AwaitedSnapshot {
    fn is_unwritten_row(&self, cf: Cf, key: &[u8]) -> bool {
        cf == DOC
            && str::from_utf8(keys::doc_id(key))
                .is_ok_and(|id| !self.written_rows.contains(&DocRef(keys::doc_collection(key), id)))
    }

    fn wait(&self) -> kv::Result<&Arc<dyn KvSnapshot>> {
        if let Some(after) = self.after.get() {
            return Ok(after);
        }
        match self.waiter.wait() {
            Ok(latest) => Ok(self.after.get_or_init(|| latest.raw_snapshot().clone())),
            Err(DecideError::Failed(Error::Storage(error))) => Err(error),
            // The statement waits again when it ends, and then reports the cause.
            Err(_) => Err(kv::Error::new(
                StoreErrorKind::Interrupted,
                "reading a transaction's rows",
                "they were not stored",
            )),
        }
    }
}

impl KvSnapshot for AwaitedSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> kv::Result<Option<Vec<u8>>> {
        let source = if self.is_unwritten_row(cf, key) { &self.before } else { self.wait()? };
        source.get(cf, key)
    }

    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> kv::Result<Vec<Option<Vec<u8>>>> {
        let are_unwritten = keys.iter().all(|key| self.is_unwritten_row(cf, key));
        let source = if are_unwritten { &self.before } else { self.wait()? };
        source.get_many(cf, keys)
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        match self.wait() {
            Ok(after) => after.scan(cf, from, to, reverse),
            Err(error) => Box::new(FailedScan(error)),
        }
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        unreachable!("a statement that spills runs on a thread, which may block")
    }
}

impl Overlay {
    pub(super) fn create_step_waiter(&self) -> Result<StepWaiter, DecideError> {
        let state = self.detached.as_ref().ok_or_else(refuse_lost_transaction)?;
        Ok(StepWaiter {
            steps: self.locks.watch_hidden_steps(),
            engine: self.engine.clone(),
            term: self.spill.term,
            snapshot: state.snapshot.clone(),
        })
    }

    /// Like [`Self::read_own_steps`], but leaves the waiting to the first read that needs it. The
    /// view must lack only the steps that write `rows`. Call that function before further rows are
    /// queued or rolled back, and before a statement or cursor keeps the view.
    pub(in crate::decide) fn await_own_steps(
        &mut self,
        rows: Vec<DocKey>,
    ) -> Result<(), DecideError> {
        if !self.spill.is_view_outdated {
            return Ok(());
        }
        let waiter = self.create_step_waiter()?;
        let state = self.detached.as_mut().ok_or_else(refuse_lost_transaction)?;
        let revision = self.spill.last_revision.ok_or_else(refuse_lost_transaction)?;
        let tables: BTreeSet<u32> = rows.iter().map(|(table, _)| *table).collect();
        let awaited: Arc<dyn KvSnapshot> = Arc::new(AwaitedSnapshot {
            before: state.view.share_state().2,
            written_rows: rows.into_iter().collect(),
            waiter,
            after: OnceLock::new(),
        });
        state.view = Arc::new(state.view.with_routes(&awaited, revision, &tables));
        state.snapshot = Arc::new(state.snapshot.with_inner(state.view.share_state().2));
        Ok(())
    }
}
