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

/// What the batches of one spill change. Keys are kept as hashes, because a collision only causes a
/// needless wait.
#[derive(Default)]
pub(in crate::decide) struct SpilledKeys {
    tables: BTreeSet<u32>,
    rows: HashSet<u64>,
    /// The values whose entries the batches add to unique indexes, or remove from them.
    unique_values: HashSet<u64>,
}

pub(super) fn hash_row(table: u32, id: &[u8]) -> u64 {
    xxh3_64_with_seed(id, table.into())
}

fn hash_value(index_prefix: [u8; 8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, u64::from_be_bytes(index_prefix))
}

/// Like [`hash_value`], for the value's key in its index.
pub(super) fn hash_key(key: &[u8]) -> Option<u64> {
    let (prefix, value) = key.split_first_chunk()?;
    Some(hash_value(*prefix, value))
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

    /// Adds the unique value at the index key `key`.
    pub(super) fn add_value(&mut self, key: &[u8]) {
        self.unique_values.extend(hash_key(key));
    }

    pub(super) fn add_row(&mut self, table: u32, id: &str) {
        self.tables.insert(table);
        self.rows.insert(hash_row(table, id.as_bytes()));
    }

    pub(super) fn may_have_value(&self, key: &[u8]) -> bool {
        hash_key(key).is_none_or(|hash| self.unique_values.contains(&hash))
    }

    pub(super) fn may_have_row(&self, table: u32, id: &[u8]) -> bool {
        self.rows.contains(&hash_row(table, id))
    }

    /// Adds the keys of `other`.
    pub(in crate::decide) fn append(&mut self, other: Self) {
        self.tables.extend(other.tables);
        self.rows.extend(other.rows);
        self.unique_values.extend(other.unique_values);
    }
}

/// The unique indexes before the batches in flight.
pub(super) struct AwaitedValues {
    before: Arc<RecordingSnapshot>,
    spilled: Arc<SpilledKeys>,
}

impl AwaitedValues {
    /// The state before the batches, unless they may change the entries of the unique value at
    /// `key`.
    pub(super) fn find_unaffected(&self, key: &[u8]) -> Option<&RecordingSnapshot> {
        if self.spilled.may_have_value(key) { None } else { Some(&*self.before) }
    }
}

/// The tables that the queued batches write, as they will be after those batches.
struct AwaitedSnapshot {
    before: Arc<dyn KvSnapshot>,
    spilled: Arc<SpilledKeys>,
    waiter: BatchWaiter,
    after: OnceLock<Arc<dyn KvSnapshot>>,
}

impl AwaitedSnapshot {
    fn is_unwritten_row(&self, cf: Cf, key: &[u8]) -> bool {
        cf == DOC && !self.spilled.may_have_row(keys::doc_collection(key), keys::doc_id(key))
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
        let spilled = Arc::new(spilled);
        self.spill.awaited_values =
            Some(AwaitedValues { before: state.snapshot.clone(), spilled: spilled.clone() });
        let awaited: Arc<dyn KvSnapshot> = Arc::new(AwaitedSnapshot {
            before: state.view.share_state().2,
            spilled: spilled.clone(),
            waiter,
            after: OnceLock::new(),
        });
        state.view = Arc::new(state.view.with_routes(&awaited, revision, &spilled.tables));
        state.snapshot = Arc::new(state.snapshot.with_inner(state.view.share_state().2));
        Ok(())
    }
}
