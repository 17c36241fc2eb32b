//! The overlay holds writes that are decided but not yet applied, on top of the state. Each has the
//! sequence number (`seq`) of its log entry, and is removed once that entry is applied. An overlay
//! lasts for one *epoch*, an uninterrupted period of deciding on one leader.
//!
//! The writes of the current command are *staged*. Its later operations see them immediately.
//! [`Overlay::commit`] makes them *pending*, and [`Overlay::discard`] drops them.

mod awaited_batches;
mod bulk_writer;
mod changed_keys;
mod checkpoint;
mod cursor_snapshots;
mod definitions;
mod detached_state;
pub(super) mod disk_demand;
mod documents;
pub(super) mod earlier_keys;
mod effects;
pub(super) mod index_entries;
mod lock_targets;
mod messages;
mod outcomes;
mod own_marks;
mod partitions;
mod pending_columns;
pub(super) mod prefetch;
pub(super) mod quota;
pub(super) mod recent_changes;
mod run_batches;
mod spill;
mod transfer;
mod truncation;
mod used_keys;
mod write_log;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

use aerodb_proto as proto;
use bytes::Bytes;
use prost::Message;
use proto::{IdempotencyRecord, IndexChange};

use super::admission::sessions::SessionCache;
use super::locks::{CommandLocks, LockTable};
use super::sql::OverlaySql;
use super::write::references::{self, PendingReferrers, ReferrerScan};
use crate::base::hash_maps::{DocKey, HashMap, IndexMap};
use crate::base::limits::Limits;
use crate::catalog::Catalog;
use crate::catalog::snapshots::SnapshotSummary;
use crate::catalog::sql::row_formats::{ByteaForm, RowFormat};
use crate::document::index::CompiledIndex;
use crate::engine::Engine;
use crate::query::index_usage::IndexUsage;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::body::RecordBody;
use crate::storage::state::entry_id::decode_id;
use crate::storage::state::record::{self, DocumentRecord};
use crate::storage::state::{INDEX, META, keys};
use changed_keys::ChangedKeys;
pub(super) use checkpoint::{CatalogSavepoint, OverlayCheckpoint};
pub(super) use cursor_snapshots::CursorSnapshot;
pub(super) use detached_state::DetachedState;
pub use detached_state::{StatementSleeper, StatementThread};
use messages::HeldMessages;
pub(super) use messages::{HeldMessage, MessageQueue, MessageTotals};
pub(super) use own_marks::{BatchSummary, OwnBatches};
use quota::{CollectionSizes, StagedVersions};
pub(super) use spill::{LOCKED_MEMORY_DIVISOR, SpillState};
pub(super) use transfer::{StagedWrites, has_stamps};
pub(super) use write_log::OverlaySavepoint;
use write_log::WriteLog;

/// The maximum number of documents fetched in one batch. Larger batches are no faster, and can use
/// much memory.
pub(super) const FETCH_BATCH_MAX: usize = 64;

/// From this many staged documents on, unique checks search for gaps in their index. That can cross
/// tombstones, which does not pay off for a small write.
const BULK_DOCUMENTS_MIN: usize = 64;

/// The leader's view of the state. A read tries staged writes, then pending writes, then storage.
pub(super) struct Overlay {
    engine: Arc<Engine>,
    /// Set on the worker, the thread that runs large commands. It reads a snapshot instead of the
    /// engine's current state.
    pub(super) detached: Option<Box<DetachedState>>,
    /// The pending documents.
    documents: HashMap<DocKey, PendingDocument>,
    /// The staged documents in the order of their first writes, which is also that of their
    /// effects.
    staged: IndexMap<DocKey, StagedDocument>,
    /// The collections of the staged documents, and of those that were rolled back.
    staged_collections: Vec<u32>,
    /// The index changes that the worker has computed, by the position of their staged document.
    index_changes: Vec<Option<Vec<IndexChange>>>,
    /// Size of the staged documents, before and after the command.
    staged_bytes: usize,
    log: WriteLog,
    changed_keys: RefCell<ChangedKeys>,
    pub(super) sql: OverlaySql,
    pub(super) locks: CommandLocks,
    /// The hidden batches of the transaction that is running or committing.
    pub(super) hidden: OwnBatches,
    pub(super) spill: SpillState,
    pub(super) messages: HeldMessages,
    catalog: Arc<Catalog>,
    staged_catalog: Option<Catalog>,
    /// The bodies that pending documents had before the staged column changes.
    upgraded_bodies: Vec<(DocKey, RecordBody)>,
    /// The next collection ID, including the current command's changes.
    next_collection_id: u32,
    /// The next collection ID after the last accepted command.
    decided_collection_id: u32,
    is_bootstrapped: bool,
    feature_level: u32,
    /// Pending idempotency records with their entry's `seq`, by the digest of the key.
    idempotency: HashMap<Vec<u8>, (u64, IdempotencyRecord)>,
    idempotency_bytes: u64,
    /// The outcomes of pending commands, by session and command number. They are kept encoded,
    /// because they can be large and are rarely read.
    outcomes: HashMap<(u64, u64), Vec<u8>>,
    pub(super) sessions: SessionCache,
    pub(super) sizes: CollectionSizes,
    /// For each pending value of a unique index: the `seq` of its log entry, and the ID of the
    /// document that has the value (`None` if it was released). The key is the index key without
    /// the document ID.
    owners: HashMap<Vec<u8>, (u64, Option<String>)>,
    staged_owners: HashMap<Vec<u8>, Option<String>>,
    /// The key prefixes of the indexes that the command removes.
    cleared_indexes: Vec<Vec<u8>>,
    referrers: PendingReferrers,
    /// The progress of index builds in this epoch, by collection and index.
    progress: HashMap<(u32, u32), proto::WalkProgress>,
    staged_progress: HashMap<(u32, u32), proto::WalkProgress>,
    /// The history watermarks (oldest retained revisions) raised in this epoch, by collection.
    watermarks: HashMap<u32, u64>,
    /// The keys that each entry has added, in order, for pruning.
    prune_queue: VecDeque<(u64, OverlayKey)>,
}

/// The latest version of a document written by unapplied commands.
#[derive(Clone)]
struct PendingDocument {
    seq: u64,
    /// The command's revision.
    revision: u64,
    document: Option<DocumentRecord>,
}

/// A document that the command being decided writes.
#[derive(Clone)]
struct StagedDocument {
    /// The document before the command.
    base: Option<DocumentRecord>,
    /// The document after the operations so far.
    now: Option<DocumentRecord>,
    /// The position of its last write in the command's undo log ([`WriteLog`]), if that is in use.
    last_write: Option<usize>,
    /// How often the command has written it.
    write_count: usize,
    /// Whether an update of the primary key has moved `base` to another ID.
    is_moved: bool,
}

impl StagedDocument {
    fn versions<'a>((key, staged): (&'a DocKey, &'a Self)) -> StagedVersions<'a> {
        (key.0, staged.base.as_ref(), staged.now.as_ref())
    }
}

/// Identifies a pending item, which is removed once its log entry is applied.
enum OverlayKey {
    Document(DocKey),
    Owner(Vec<u8>),
    Outcome((u64, u64)),
    Idempotency(Vec<u8>),
}

impl Overlay {
    pub(super) fn new(engine: Arc<Engine>, meta: &proto::StateMeta, catalog: Arc<Catalog>) -> Self {
        let next_collection_id = meta.next_collection_id.max(crate::catalog::API_KEYS);
        Self {
            engine,
            detached: None,
            documents: HashMap::default(),
            staged: IndexMap::default(),
            staged_collections: Vec::new(),
            index_changes: Vec::new(),
            staged_bytes: 0,
            log: WriteLog::default(),
            changed_keys: RefCell::default(),
            sql: OverlaySql::default(),
            hidden: OwnBatches::default(),
            spill: SpillState::default(),
            messages: HeldMessages::default(),
            locks: CommandLocks::new(LockTable::new(meta.revision)),
            next_collection_id,
            decided_collection_id: next_collection_id,
            is_bootstrapped: !catalog.is_empty(),
            feature_level: meta.level_in_force(),
            staged_catalog: None,
            upgraded_bodies: Vec::new(),
            idempotency: HashMap::default(),
            idempotency_bytes: meta.idempotency_bytes,
            outcomes: HashMap::default(),
            sessions: SessionCache::default(),
            sizes: CollectionSizes::new(&catalog),
            catalog,
            owners: HashMap::default(),
            staged_owners: HashMap::default(),
            cleared_indexes: Vec::new(),
            referrers: PendingReferrers::default(),
            progress: HashMap::default(),
            staged_progress: HashMap::default(),
            watermarks: HashMap::default(),
            prune_queue: VecDeque::new(),
        }
    }

    pub(super) fn list_voters_without_vault_key(&self) -> Vec<u64> {
        self.engine.voters_without_vault_key.lock().clone()
    }

    pub(super) fn limits(&self) -> &Limits {
        self.detached.as_ref().map_or(self.engine.limits(), |state| &state.limits)
    }

    pub(super) fn index_usage(&self) -> &IndexUsage {
        &self.engine.uses
    }

    /// Returns a transaction ID above `floor` and above all earlier ones of this node.
    pub(super) fn allocate_transaction_id(&self, floor: u64) -> i64 {
        self.engine.transaction_ids.lock().allocate(floor).cast_signed()
    }

    pub(super) fn catalog(&self) -> &Catalog {
        self.staged_catalog.as_ref().unwrap_or(&self.catalog)
    }

    pub(super) fn catalog_mut(&mut self) -> &mut Catalog {
        self.staged_catalog.get_or_insert_with(|| Catalog::clone(&self.catalog))
    }

    /// The cluster's feature level: it says which fields and effects may be written (A9).
    pub(super) fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// The format of the version of the SQL row `id` that is staged next.
    pub(super) fn choose_row_format(&self, id: &str) -> RowFormat {
        let percent = self.limits().packed_rows_percent;
        // The seed lets the versions of one row differ in their formats.
        let draw = || crc32c::crc32c_append(self.staged.len() as u32, id.as_bytes()) % 100;
        let is_packed = percent >= 100 || u64::from(draw()) < percent;
        if is_packed {
            RowFormat::Packed(ByteaForm::at_level(self.feature_level))
        } else {
            RowFormat::Json
        }
    }

    pub(super) fn set_feature_level(&mut self, level: u32) {
        self.feature_level = level;
    }

    /// The id that the next collection gets.
    pub(super) fn next_collection_id(&self) -> u32 {
        self.next_collection_id
    }

    pub(super) fn set_next_collection_id(&mut self, id: u32) {
        self.next_collection_id = id;
    }

    /// Allocates a collection ID that has never been used.
    pub(super) fn take_collection_id(&mut self) -> u32 {
        let id = self.next_collection_id;
        self.next_collection_id += 1;
        id
    }

    /// True once the cluster has its identity.
    pub(super) fn bootstrapped(&self) -> bool {
        self.is_bootstrapped
    }

    pub(super) fn set_bootstrapped(&mut self) {
        self.is_bootstrapped = true;
    }

    /// Stages the reference entries that an index build batch adds for a document.
    pub(super) fn stage_built_references(
        &mut self,
        collection: u32,
        index: &CompiledIndex,
        id: &str,
        added: &[Bytes],
    ) {
        self.referrers.stage(references::list_reference_entries(collection, index, id, added));
    }

    /// Documents with index entries that begin with `key` (see [`CompiledIndex::referrers_key`]),
    /// in the applied state and in pending writes.
    pub(super) fn referrers<'s>(
        &self,
        snapshot: &'s dyn KvSnapshot,
        key: &[u8],
    ) -> ReferrerScan<'s> {
        self.referrers.find(snapshot, key)
    }

    /// Returns the ID of the document that has a value of a unique index. `key` is the value's
    /// index key without the trailing document ID.
    pub(super) fn owner(&self, key: &[u8]) -> Result<Option<String>, Error> {
        if let Some(owner) = self.staged_owners.get(key) {
            return Ok(owner.clone());
        }
        if let Some((_, owner)) = self.owners.get(key) {
            return Ok(owner.clone());
        }
        // This range has exactly the entries of the value: no ID starts with 0xff, and no encoded
        // value is a prefix of another.
        let end = [key, &[u8::MAX]].concat();
        let id = |found: &[u8]| decode_id(&found[key.len()..]);
        if let Some(awaited) = &self.spill.awaited_values
            && let Some(before) = awaited.find_unaffected(key)
        {
            before.find_index_key(key, &end)?.as_deref().map(id).transpose()
        } else if let Some(state) = &self.detached
            && (self.staged.len() >= BULK_DOCUMENTS_MIN || self.spill.load.is_some())
        {
            state.snapshot.find_index_key(key, &end)?.as_deref().map(id).transpose()
        } else {
            let snapshot = self.snapshot();
            let mut scan = snapshot.scan(INDEX, key, &end, false);
            scan.next()?.map(|(found, _)| id(found)).transpose()
        }
    }

    pub(super) fn stage_owner(&mut self, key: Vec<u8>, owner: Option<String>) {
        self.staged_owners.insert(key, owner);
    }

    /// Whether a staged or pending write has claimed or released the unique value at `key`.
    pub(super) fn has_unapplied_owner(&self, key: &[u8]) -> bool {
        self.staged_owners.contains_key(key) || self.owners.contains_key(key)
    }

    /// Stages the removal of an index. The owners from earlier commands are kept until this command
    /// is accepted.
    pub(super) fn forget_owners(&mut self, prefix: Vec<u8>) {
        self.staged_owners.retain(|key, _| !key.starts_with(&prefix));
        self.cleared_indexes.push(prefix);
    }

    /// The progress of an index build.
    pub(super) fn walk_progress(
        &self,
        collection: u32,
        index: u32,
    ) -> Result<proto::WalkProgress, Error> {
        let key = (collection, index);
        if let Some(progress) = self.staged_progress.get(&key).or_else(|| self.progress.get(&key)) {
            return Ok(progress.clone());
        }
        let bytes = self.get_meta(&keys::walk_progress(collection, index))?.unwrap_or_default();
        proto::WalkProgress::decode(&*bytes)
            .map_err(|e| Error::malformed("the progress record of an index", e))
    }

    pub(super) fn stage_progress(
        &mut self,
        collection: u32,
        index: u32,
        progress: proto::WalkProgress,
    ) {
        self.staged_progress.insert((collection, index), progress);
    }

    /// Makes the staged changes pending in the entry `seq`. Changed documents get `revision`.
    pub(super) fn commit(&mut self, seq: u64, revision: u64) {
        self.staged_bytes = 0;
        self.staged_collections.clear();
        self.log = WriteLog::default();
        self.referrers.commit(seq);
        self.sizes.commit(self.staged.iter().map(StagedDocument::versions));
        for (key, staged) in self.staged.drain(..) {
            if staged.is_moved {
                self.locks.table.record_key_change(key.0, revision);
            }
            self.prune_queue.push_back((seq, OverlayKey::Document(key.clone())));
            self.documents.insert(key, PendingDocument { seq, revision, document: staged.now });
        }
        let cleared = std::mem::take(&mut self.cleared_indexes);
        if !cleared.is_empty() {
            self.owners.retain(|key, _| !cleared.iter().any(|prefix| key.starts_with(prefix)));
        }
        self.progress.extend(self.staged_progress.drain());
        self.decided_collection_id = self.next_collection_id;
        for (key, owner) in self.staged_owners.drain() {
            self.prune_queue.push_back((seq, OverlayKey::Owner(key.clone())));
            self.owners.insert(key, (seq, owner));
        }
        if let Some(mut catalog) = self.staged_catalog.take() {
            catalog.revision = revision;
            self.sizes = CollectionSizes::new(&catalog);
            self.catalog = Arc::new(catalog);
            self.upgraded_bodies.clear();
            self.forget_changed_keys();
        }
    }

    /// Drops the staged changes.
    pub(super) fn discard(&mut self) {
        for (key, _) in self.staged.drain(..) {
            let is_pending = || self.documents.contains_key(&key);
            self.changed_keys.get_mut().invalidate(key.0, &key.1, is_pending);
        }
        self.staged_bytes = 0;
        self.staged_collections.clear();
        self.index_changes = Vec::new();
        self.log = WriteLog::default();
        self.referrers.discard();
        self.staged_owners.clear();
        self.cleared_indexes.clear();
        self.staged_progress.clear();
        self.next_collection_id = self.decided_collection_id;
        self.staged_catalog = None;
        self.restore_pending();
    }

    /// A collection's latest decided watermark.
    pub(super) fn read_watermark(&self, collection: u32) -> Result<u64, Error> {
        if let Some(&raised) = self.watermarks.get(&collection) {
            return Ok(raised);
        }
        let bytes = self.get_meta(&keys::watermark(collection))?;
        Ok(bytes.map(|bytes| record::number(&bytes)).transpose()?.unwrap_or(0))
    }

    /// Records a watermark. Returns false if it does not increase.
    pub(super) fn raise_watermark(&mut self, mark: &proto::Watermark) -> Result<bool, Error> {
        let before = self.read_watermark(mark.collection_id)?;
        if mark.revision > before {
            self.watermarks.insert(mark.collection_id, mark.revision);
        }
        Ok(mark.revision > before)
    }

    /// The applied state.
    pub(super) fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        self.applied().1
    }

    /// The named snapshots in the applied state. `collection` is the ID of `_snapshots`.
    pub(super) fn applied_snapshots(
        &self,
        collection: u32,
    ) -> Result<Arc<[SnapshotSummary]>, Error> {
        let current = self.engine.current();
        current.snapshot_index.all(&*current.store.snapshot(), collection)
    }

    /// The applied state and a lower bound of its revision.
    pub(super) fn applied(&self) -> (u64, Arc<dyn KvSnapshot>) {
        if let Some(state) = &self.detached {
            return (state.view.revision(), state.snapshot.clone());
        }
        let current = self.engine.current();
        (current.meta.revision, self.catalog.marks().hide(current.tables.snapshot()))
    }

    pub(super) fn get_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        Ok(match &self.detached {
            Some(state) => state.snapshot.get(META, key)?,
            None if self.catalog.marks().has_open() => self.snapshot().get(META, key)?,
            None => self.engine.current().store.get(META, key)?,
        })
    }

    /// Removes the changes of the entries up to `seq`, which are applied.
    pub(super) fn prune(&mut self, seq: u64) {
        self.referrers.prune(seq);
        while self.prune_queue.front().is_some_and(|(entry_seq, _)| *entry_seq <= seq) {
            let Some((_, item)) = self.prune_queue.pop_front() else { break };
            // Keep a key that a later entry has written again.
            match item {
                OverlayKey::Document(key) => {
                    if self.documents.get(&key).is_some_and(|pending| pending.seq <= seq) {
                        self.documents.remove(&key);
                        self.changed_keys.get_mut().invalidate(key.0, &key.1, || false);
                    }
                }
                OverlayKey::Owner(key) => {
                    if self.owners.get(&key).is_some_and(|(entry_seq, _)| *entry_seq <= seq) {
                        self.owners.remove(&key);
                    }
                }
                OverlayKey::Outcome(number) => {
                    self.outcomes.remove(&number);
                }
                OverlayKey::Idempotency(digest) => {
                    self.idempotency.remove(&digest);
                }
            }
        }
    }
}
