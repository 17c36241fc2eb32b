//! Lets a statement continue while its latest [hidden batches](crate::decide::hidden) are applied.
//!
//! A load reads its table only to look up new primary keys and unique values, and an update scans
//! the snapshot of its start. Neither needs the rows that have just left memory. Any read that may
//! need them waits.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use aerodb_proto::Effect;
use aerodb_proto::effect::Kind;
use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Overlay;
use crate::base::hash_maps::{DocKey, DocRef};
use crate::catalog::Catalog;
use crate::decide::base::error::{DecideError, refuse_lost_transaction};
use crate::decide::conflicts::read_set::RecordingSnapshot;
use crate::decide::locks::BatchWatch;
use crate::engine::Engine;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::{self, Cf, FailedScan, KvScan, KvSnapshot, StoreErrorKind};
use crate::storage::state::{DOC, keys};

/// Waits for the batches of one transaction, without borrowing its overlay.
pub(super) struct BatchWaiter {
    batches: BatchWatch,
    engine: Arc<Engine>,
    term: u64,
    /// Tells whether the statement is cancelled.
    snapshot: Arc<RecordingSnapshot>,
}

impl BatchWaiter {
    /// Blocks until all batches and reverts are applied, and returns a state that has them.
    pub(super) fn wait(&self) -> Result<Arc<StateView>, DecideError> {
        self.batches.wait(|| self.snapshot.is_cancelled())?;
        let latest = self.engine.view()?;
        // The next leader may have begun to revert the batches.
        if latest.share_state().0.applied.is_none_or(|it| it.term != self.term) {
            return Err(refuse_lost_transaction().into());
        }
        Ok(latest)
    }
}

/// What the batches of one spill change.
#[derive(Default)]
pub(in crate::decide) struct SpilledKeys {
    rows: Vec<DocKey>,
    /// The hashes of the values whose entries they add to unique indexes, or remove from them. A
    /// collision only causes a needless wait.
    unique_values: HashSet<u64>,
}

fn hash_value(index_prefix: [u8; 8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, u64::from_be_bytes(index_prefix))
}

impl SpilledKeys {
    /// Adds the unique values that the `effect` of a row in `table` changes.
    pub(super) fn add_values(&mut self, catalog: &Catalog, table: u32, effect: Option<&Effect>) {
        let changes = match effect.and_then(|effect| effect.kind.as_ref()) {
            Some(Kind::PutDoc(put)) => &put.indexes,
            Some(Kind::DeleteDoc(delete)) => &delete.indexes,
            _ => return,
        };
        for index in catalog.indexes(table).iter().filter(|index| index.definition.unique) {
            let prefix = keys::encode_index_prefix(table, index.definition.id);
            for change in changes.iter().filter(|change| change.index_id == index.definition.id) {
                // An entry starts with its role.
                let entries = change.removed.iter().chain(&change.added);
                self.unique_values.extend(entries.map(|entry| hash_value(prefix, &entry[1..])));
            }
        }
    }

    pub(super) fn add_row(&mut self, key: DocKey) {
        self.rows.push(key);
    }
}

/// The unique indexes before the batches in flight.
pub(super) struct AwaitedValues {
    before: Arc<RecordingSnapshot>,
    /// See [`SpilledKeys::unique_values`].
    changed: HashSet<u64>,
}

impl AwaitedValues {
    /// The state before the batches, unless they may change the entries of the unique value at
    /// `key`.
    pub(super) fn find_unaffected(&self, key: &[u8]) -> Option<&RecordingSnapshot> {
        let (prefix, value) = key.split_first_chunk::<8>()?;
        if self.changed.contains(&hash_value(*prefix, value)) { None } else { Some(&*self.before) }
    }
}

/// The tables that the queued batches write, as they will be after those batches.
struct AwaitedSnapshot {
    before: Arc<dyn KvSnapshot>,
    written_rows: HashSet<DocKey>,
    waiter: BatchWaiter,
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

    fn share_files(&self, collection: u32) -> kv::Result<Arc<dyn KvSnapshot>> {
        // A row that was read without waiting has the same values after the batches.
        self.after.get().unwrap_or(&self.before).share_files(collection)
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        unreachable!("a statement that spills runs on a thread, which may block")
    }
}

impl Overlay {
    pub(super) fn create_batch_waiter(&self) -> Result<BatchWaiter, DecideError> {
        let state = self.detached.as_ref().ok_or_else(refuse_lost_transaction)?;
        Ok(BatchWaiter {
            batches: self.locks.watch_hidden_batches(),
            engine: self.engine.clone(),
            term: self.spill.term,
            snapshot: state.snapshot.clone(),
        })
    }

    /// Like [`Self::read_own_batches`], but leaves the waiting to the first read that needs it. The
    /// view must lack only the batches of `spilled`. Call that function before further rows are
    /// queued or rolled back, and before a statement or cursor keeps the view.
    pub(in crate::decide) fn await_own_batches(
        &mut self,
        spilled: SpilledKeys,
    ) -> Result<(), DecideError> {
        if !self.spill.is_view_outdated {
            return Ok(());
        }
        let waiter = self.create_batch_waiter()?;
        let state = self.detached.as_mut().ok_or_else(refuse_lost_transaction)?;
        let revision = self.spill.last_revision.ok_or_else(refuse_lost_transaction)?;
        let SpilledKeys { rows, unique_values } = spilled;
        self.spill.awaited_values =
            Some(AwaitedValues { before: state.snapshot.clone(), changed: unique_values });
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
