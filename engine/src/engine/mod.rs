//! The engine: one state on disk, changed only by [`Engine::apply`], read through [`StateView`]s.

mod dropped_collections;
mod garbage_collection;
mod new_cluster;
mod readers;
mod reclaim;
mod space_use;
mod state_pairs;
#[cfg(test)]
mod tests;
mod transaction_ids;
mod vacuum;
mod verify;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use aerodb_proto::{BackupNote, Batch, BatchPart, LogId, StateMeta, StoredMembership};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use prost::Message;

use crate::apply::{self, ApplyEntry, ApplyResult};
use crate::base::disk_budget::DiskBudget;
use crate::base::limits::Limits;
use crate::catalog::Catalog;
use crate::planted;
use crate::query::derived_cache::DerivedCache;
use crate::query::engine_state::{EngineState, SharedView, decode_meta};
use crate::query::index_usage::IndexUsage;
use crate::query::scan_threads::ThreadBudget;
use crate::query::sql::SqlObserver;
use crate::query::view::StateView;
use crate::storage::document_cache::DocumentCache;
use crate::storage::error::Error;
use crate::storage::event_revisions::EventRevisions;
use crate::storage::generations::GenerationStore;
use crate::storage::kv::{KvStore, RecentWrites, StoreEnv};
use crate::storage::shared_dir::SharedDir;
use crate::storage::state::{DOC, INDEX, META, SPEC, keys};
use crate::storage::state_dir::{self, StateDir};
pub use readers::OpenViews;
pub use reclaim::{CompactionResult, DeadData};
pub use space_use::StateSpace;
pub use state_pairs::{PairVisitor, StateLoader};
pub use vacuum::VacuumCursor;

/// A load counts as running for this many adjustments of the compactions after its last rows.
/// They run once a second, so that spans the pause between two tables of an import.
const LOAD_ROUNDS: u32 = 3;

/// One node's state. Cheap to share behind an `Arc`; every method may block on the disk.
pub struct Engine {
    env: Arc<dyn StoreEnv>,
    state_dir: StateDir,
    limits: Limits,
    /// The current store, which is replaced when a snapshot is installed. Readers keep the one that
    /// they started with.
    current: ArcSwap<EngineState>,
    /// Held while apply or install changes the state.
    writing: Mutex<()>,
    /// Held during a batch of garbage collection, which resumes where the previous one ended.
    collecting: Mutex<Option<dropped_collections::PendingPurge>>,
    /// The last result of [`Self::find_dead_data`].
    dead_data: Mutex<Option<reclaim::DeadDataEstimate>>,
    /// The voters that lack this node's Vault key. While there are any, no secret is stored.
    pub(crate) voters_without_vault_key: Mutex<Vec<u64>>,
    /// Index usage statistics. They are shared with every state, so they survive a snapshot
    /// install.
    pub(crate) uses: Arc<IndexUsage>,
    /// The source of `txid_current()` while this node is the leader.
    pub(crate) transaction_ids: Mutex<transaction_ids::TransactionIds>,
    disk_budget: DiskBudget,
    /// For how many more calls of [`Self::adjust_compactions`] a load counts as running.
    load_rounds_left: AtomicU32,
}

/// Contents of a checkpoint, read from its files.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckpointContents {
    /// The counters.
    pub meta: StateMeta,
    /// The membership.
    pub membership: StoredMembership,
    /// The ID of the state's cluster; empty until the cluster is bootstrapped.
    pub cluster_id: String,
}

/// Changes with every write to one collection, and with every change of the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionVersion {
    /// Restores and large transactions make their writes visible through the catalog.
    catalog_version: u64,
    /// `None` if the collection does not exist.
    last_write: Option<u64>,
}

impl Engine {
    /// Opens the state in `dir`, creating it when missing.
    ///
    /// # Errors
    /// When the directory cannot be used or its content is damaged.
    pub fn open(env: Arc<dyn StoreEnv>, dir: &Path, limits: Limits) -> Result<Self, Error> {
        let state_dir = StateDir::open(dir)?;
        let current = open_store(&*env, state_dir.current()?, &limits)?;
        state_dir.lock_out_older_binaries(current.meta.level_in_force())?;
        state_dir.clean()?;
        Ok(Self {
            env,
            state_dir,
            limits,
            uses: current.uses.clone(),
            current: ArcSwap::from_pointee(current),
            transaction_ids: Mutex::default(),
            disk_budget: DiskBudget::default(),
            load_rounds_left: AtomicU32::new(0),
            writing: Mutex::new(()),
            collecting: Mutex::new(None),
            dead_data: Mutex::new(None),
            voters_without_vault_key: Mutex::default(),
        })
    }

    /// The engine's limits.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Records the voters that could not decrypt a secret that this node stores.
    pub fn set_voters_without_vault_key(&self, voters: Vec<u64>) {
        *self.voters_without_vault_key.lock() = voters;
    }

    /// Lets SQL queries continue in temporary files on `disk`. Later calls have no effect.
    pub fn set_spill_disk(&self, disk: Arc<dyn aerodb_sql::SpoolDisk>) {
        self.uses.spill_disk.get_or_init(|| disk);
    }

    /// The size of the writes that the state has only in memory, and has yet to store on the disk.
    pub fn count_unflushed_bytes(&self) -> u64 {
        let figures = self.current().store.figures();
        figures.iter().find(|(name, _)| *name == "memtable_bytes").map_or(0, |it| it.1 as u64)
    }

    /// Limits what this node accepts while it leads. It is unlimited until it is renewed.
    pub fn disk_budget(&self) -> &DiskBudget {
        &self.disk_budget
    }

    /// Reports all SQL that runs on this node to `observer`. Later calls have no effect.
    pub fn observe_sql(&self, observer: Arc<dyn SqlObserver>) {
        self.uses.observe_sql(observer);
    }

    pub(crate) fn current(&self) -> Arc<EngineState> {
        self.current.load_full()
    }

    /// The counters as of the last entry applied.
    pub fn meta(&self) -> Arc<StateMeta> {
        self.current.load().meta.clone()
    }

    /// The collections, as of the last entry applied.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.current.load().catalog.clone()
    }

    /// The version of the collection `name`. This reads no storage. While a batch is being applied,
    /// the version can include writes that readers do not see yet.
    pub fn find_collection_version(&self, name: &str) -> CollectionVersion {
        let current = self.current.load();
        let collection = current.catalog.get(name);
        CollectionVersion {
            catalog_version: current.meta.catalog_version(),
            last_write: collection.map(|found| current.event_revisions.find_last(found.id)),
        }
    }

    /// A consistent view of the state as it is now.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn view(&self) -> Result<Arc<StateView>, Error> {
        self.current.load().view(&self.limits)
    }

    /// The membership last applied.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn membership(&self) -> Result<StoredMembership, Error> {
        read_membership(&*self.current().store)
    }

    /// The cluster's ID; empty until the cluster is bootstrapped.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn cluster_id(&self) -> Result<String, Error> {
        read_cluster_id(&*self.current().store)
    }

    /// The cluster's last recorded backup.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn last_backup(&self) -> Result<Option<BackupNote>, Error> {
        let bytes = self.current().store.get(META, keys::BACKUP)?;
        bytes
            .map(|bytes| {
                BackupNote::decode(&*bytes)
                    .map_err(|e| Error::malformed("the record of the last backup", e))
            })
            .transpose()
    }

    /// Applies committed entries in order, and returns the result of each. They are written as one
    /// atomic write, except that an entry with a hidden batch has its own.
    ///
    /// # Errors
    /// Any error stops the node. Nothing is skipped or retried.
    pub fn apply(&self, entries: &[ApplyEntry]) -> Result<Vec<ApplyResult>, Error> {
        let _writing = self.writing.lock();
        let mut results = self.apply_run(entries)?;
        while results.len() < entries.len() {
            let next = self.apply_run(&entries[results.len()..])?;
            results.extend(next);
        }
        Ok(results)
    }

    /// The batch that `part` completes, if it is in the next entry and that entry is not void.
    ///
    /// # Errors
    /// When the storage fails, or the stored parts are corrupt.
    pub fn join_parts(&self, part: &BatchPart) -> Result<Option<Batch>, Error> {
        let current = self.current();
        apply::join_parts(&current.meta, part, |key| {
            Ok(current.store.get(META, key)?.map(Into::into))
        })
    }

    /// Applies as many of `entries` as can be written in one batch.
    fn apply_run(&self, entries: &[ApplyEntry]) -> Result<Vec<ApplyResult>, Error> {
        let current = self.current();
        let plan = apply::plan(
            &current.tables,
            &current.document_cache,
            &current.helpers,
            &current.meta,
            entries,
        )?;
        let (level, former) = (plan.meta.level_in_force(), current.meta.level_in_force());
        if level > former {
            // This must precede the batch, so that an older binary never opens data at the new
            // level.
            self.state_dir.lock_out_older_binaries(level)?;
        }
        let run = &entries[..plan.applied.len()];
        if run.iter().any(|entry| !self.disk_budget.has_counted(entry.log_id.term)) {
            let log_bytes: usize = run.iter().map(ApplyEntry::batch_bytes).sum();
            self.disk_budget.spend((log_bytes + plan.batch.bytes_max()) as u64);
        }
        // Update the in-memory structures before writing the batch, so that they are never behind a
        // view that already sees the batch.
        current.document_cache.set_catalog_revision(plan.meta.catalog_revision);
        if let Some(collection) = plan.truncated {
            current.document_cache.evict_collection(collection, plan.meta.revision);
        }
        if plan.loaded.is_some() {
            self.load_rounds_left.store(LOAD_ROUNDS, Ordering::Relaxed);
        }
        // The rows of a load would displace the documents that are in use. They are new, so the
        // cache has no earlier versions of them.
        let is_loaded = |key: &[u8]| plan.loaded == Some(keys::doc_collection(key));
        let documents = plan.batch.single_writes(DOC).filter(|(key, _)| !is_loaded(key));
        current.document_cache.update(documents, plan.meta.revision);
        current.derived_cache.record(&plan.batch, plan.meta.revision)?;
        if let Some(collection) = plan.reverted.or(plan.truncated) {
            current.derived_cache.evict_collection(collection);
        }
        current.event_revisions.note(plan.changed.into_iter(), plan.meta.revision);
        let is_redefined = current.catalog.revision != plan.meta.catalog_revision;
        let written = is_redefined.then(|| Catalog::list_written(&plan.batch));
        // A deliberate bug that tests can enable, to check that they detect a non-atomic apply.
        if planted!("change-outside-the-batch") {
            let (changes, rest) = plan.batch.split(crate::storage::state::CHANGE);
            current.tables.write(rest)?;
            current.tables.write(changes)?;
        } else {
            current.tables.write(plan.batch)?;
        }
        let catalog = if current.catalog.is_current(&plan.meta) {
            current.catalog.clone()
        } else {
            let written = written.unwrap_or_default();
            let catalog = current.catalog.advance(plan.meta.catalog_revision, written)?;
            let catalog = catalog.refresh(&*current.store.snapshot(), &plan.meta)?;
            current.derived_cache.retain_indexes(&catalog);
            Arc::new(catalog)
        };
        self.current.store(Arc::new(current.followed_by(plan.meta, catalog)));
        Ok(plan.applied)
    }

    /// Writes directly to the store, so that a test can reach a state that would otherwise take
    /// years.
    #[cfg(test)]
    pub(crate) fn write_raw(&self, batch: crate::storage::kv::WriteBatch) {
        let current = self.current();
        current.tables.write(batch).unwrap();
        current.document_cache.clear();
        current.derived_cache.clear();
        current.forget_view();
    }

    /// The last applied entry that would survive a power failure now.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn durable_log_id(&self) -> Result<Option<LogId>, Error> {
        let bytes = self.current().store.get_durable(META, keys::STATE)?;
        Ok(bytes.map(|bytes| decode_meta(&bytes)).transpose()?.and_then(|meta| meta.applied))
    }

    /// Makes everything applied so far durable.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn flush(&self) -> Result<(), Error> {
        Ok(self.current().store.flush()?)
    }

    /// Writes a copy of the state to the new directory `dir`, and returns its contents as read from
    /// the copy. On return, the live state is durable at least up to that point.
    ///
    /// # Errors
    /// When the storage fails or `dir` exists.
    pub fn checkpoint(&self, dir: &Path) -> Result<CheckpointContents, Error> {
        self.current().store.checkpoint(dir)?;
        self.inspect(dir)
    }

    /// Reads what the store in `dir` holds.
    ///
    /// # Errors
    /// When there is no store, or it is damaged.
    pub fn inspect(&self, dir: &Path) -> Result<CheckpointContents, Error> {
        let store = self.env.open_read_only(dir, &SPEC)?;
        Ok(CheckpointContents {
            meta: read_meta(&*store)?,
            membership: read_membership(&*store)?,
            cluster_id: read_cluster_id(&*store)?,
        })
    }

    /// Replaces the state with a copy of the store in `dir`. A crash leaves either the old state or
    /// the new one.
    ///
    /// # Errors
    /// If `dir` holds no valid store or the files cannot be copied. The state is then unchanged.
    pub fn install(&self, dir: &Path) -> Result<(), Error> {
        let _writing = self.writing.lock();
        // A directory without a store must not become an empty state.
        self.inspect(dir)?;
        let next = self.state_dir.next()?;
        state_dir::copy_store(dir, &next)?;
        let mut new = open_store(&*self.env, next, &self.limits)?;
        if planted!("snapshot-without-marks") {
            let (from, to) = keys::all_marks();
            let mut batch = crate::storage::kv::WriteBatch::default();
            batch.delete_range(META, from, to);
            new.store.write(batch, false)?;
        }
        new.uses = self.uses.clone();
        self.state_dir.activate(new.generation.path(), new.meta.level_in_force())?;
        let former = self.current.swap(Arc::new(new));
        former.generation.retire();
        Ok(())
    }

    /// True while a batch is being applied, or a snapshot installed.
    pub fn is_applying(&self) -> bool {
        self.writing.is_locked()
    }

    /// Whether a transaction has marked a collection.
    pub fn has_hidden_writes(&self) -> bool {
        self.current.load().catalog.marks().has_open()
    }

    /// True while applying would have to wait for the storage.
    pub fn is_stalled(&self) -> bool {
        self.current().store.is_stalled()
    }

    /// How far the storage is behind with its compactions: [`KvStore::compaction_backlog`].
    pub fn compaction_backlog(&self) -> u32 {
        self.current().store.compaction_backlog()
    }

    /// The number of background storage errors. If there are any, the node must stop.
    pub fn background_errors(&self) -> u64 {
        self.current().store.background_errors()
    }

    /// Keeps rows and index entries cached across compactions, if they fit in the block cache.
    /// Call it periodically.
    ///
    /// # Errors
    /// As [`KvStore::adjust_cache_warming`].
    pub fn adjust_cache_warming(&self) -> Result<(), Error> {
        Ok(self.current().store.adjust_cache_warming(&[DOC, INDEX])?)
    }

    /// Keeps automatic compactions within the disk's `free_bytes`. Call it periodically.
    ///
    /// # Errors
    /// As [`KvStore::adjust_compactions`].
    pub fn adjust_compactions(&self, free_bytes: u64) -> Result<(), Error> {
        let count_down = |rounds: u32| rounds.checked_sub(1);
        let counted =
            self.load_rounds_left.try_update(Ordering::Relaxed, Ordering::Relaxed, count_down);
        let writes = if counted.is_ok() { RecentWrites::Load } else { RecentWrites::Ordinary };
        Ok(self.current().store.adjust_compactions(free_bytes, writes)?)
    }

    /// The keys that scans have skipped since the last call: [`KvStore::take_skipped_keys`].
    pub fn take_skipped_keys(&self) -> u64 {
        self.current().store.take_skipped_keys()
    }

    /// Metrics of the store and the caches.
    pub fn figures(&self) -> Vec<(&'static str, f64)> {
        let current = self.current();
        let EngineState { store, document_cache, derived_cache, .. } = &*current;
        store
            .figures()
            .into_iter()
            .chain(document_cache.figures())
            .chain(derived_cache.figures())
            .collect()
    }
}

fn open_store(env: &dyn StoreEnv, dir: PathBuf, limits: &Limits) -> Result<EngineState, Error> {
    load_state(env.open(&dir, &SPEC)?, dir, limits)
}

/// Opens the state in `store`, whose files are in `dir`.
fn load_state(
    store: Arc<dyn KvStore>,
    dir: PathBuf,
    limits: &Limits,
) -> Result<EngineState, Error> {
    let meta = read_meta(&*store)?;
    let (level, known) = (meta.level_in_force(), aerodb_proto::FEATURE_LEVEL);
    if level > known {
        return Err(Error::NewerData { level, known });
    }
    let catalog = Catalog::load(&*store.snapshot(), meta.catalog_revision)?;
    let catalog = Arc::new(catalog.refresh(&*store.snapshot(), &meta)?);
    let event_revisions =
        Arc::new(EventRevisions::new(meta.revision, catalog.iter().map(|it| it.id)));
    let (meta, generation) = (Arc::new(meta), Arc::new(SharedDir::new(dir)));
    let document_cache = Arc::new(DocumentCache::new(limits.document_cache_bytes_max));
    let derived_cache = Arc::new(DerivedCache::new(limits.derived_cache_bytes_max, meta.revision));
    let helpers = Arc::new(ThreadBudget::new(limits.query_helpers_max));
    let (view, uses) = (SharedView::default(), Arc::default());
    Ok(EngineState {
        tables: Arc::new(GenerationStore::open(store.clone())?),
        store,
        meta,
        catalog,
        view,
        document_cache,
        derived_cache,
        uses,
        event_revisions,
        helpers,
        retained: Arc::default(),
        snapshot_index: Arc::default(),
        generation,
    })
}

fn read_meta(store: &dyn KvStore) -> Result<StateMeta, Error> {
    Ok(store
        .get(META, keys::STATE)?
        .map(|bytes| decode_meta(&bytes))
        .transpose()?
        .unwrap_or_default())
}

fn read_membership(store: &dyn KvStore) -> Result<StoredMembership, Error> {
    let bytes = store.get(META, keys::MEMBERSHIP)?.unwrap_or_default();
    StoredMembership::decode(&*bytes).map_err(|e| Error::malformed("the membership", e))
}

fn read_cluster_id(store: &dyn KvStore) -> Result<String, Error> {
    let bytes = store.get(META, keys::IDENTITY)?.unwrap_or_default();
    let identity =
        aerodb_proto::Identity::decode(&*bytes).map_err(|e| Error::malformed("the identity", e))?;
    Ok(identity.cluster_id)
}
