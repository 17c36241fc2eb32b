//! The overlay holds writes that are decided but not yet applied, on top of the state. Each has the
//! `seq` of its log entry, and is removed once that entry is applied.
//!
//! The writes of the current command are *staged*. Its later operations see them immediately.
//! [`Overlay::commit`] makes them *pending*, and [`Overlay::discard`] drops them.

mod changed_keys;
mod pending_columns;
mod transfer;
mod write_log;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

use aerodb_proto as proto;
use bytes::Bytes;
use prost::Message;
use proto::effect::Kind;
use proto::{Effect, IdempotencyRecord, IndexChange, Outcome};

use super::detached::DetachedState;
use super::documents::DecideError;
use super::quota::{CollectionSizes, StagedVersions};
use super::references::{self, PendingReferrers, ReferrerScan};
use super::sessions::{CommandNumber, SessionCache};
use super::sql::SqlState;
use super::{indexes, refusal};
use crate::base::hash_maps::{DocKey, DocRef, HashMap, IndexMap};
use crate::base::limits::Limits;
use crate::base::packed_keys::PackedKeys;
use crate::catalog::Catalog;
use crate::catalog::snapshots::SnapshotSummary;
use crate::document::index::CompiledIndex;
use crate::engine::Engine;
use crate::planted;
use crate::query::index_usage::IndexUsage;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::{self, DocumentRecord};
use crate::storage::state::{DOC, INDEX, META, keys};
use changed_keys::ChangedKeys;
pub(super) use transfer::StagedWrites;
pub(super) use write_log::OverlaySavepoint;
use write_log::{LoggedWrite, WriteLog};

/// The maximum number of documents fetched in one batch. Larger batches are no faster, and can use
/// much memory.
pub(super) const FETCH_BATCH_MAX: usize = 64;

/// The leader's view of the state. A read tries staged writes, then pending writes, then storage.
pub(super) struct Overlay {
    engine: Arc<Engine>,
    /// Set on the worker, which reads a snapshot instead of the engine's current state.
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
    pub(super) sql: SqlState,
    catalog: Arc<Catalog>,
    staged_catalog: Option<Catalog>,
    /// The bodies that pending documents had before the staged column changes.
    upgraded_bodies: Vec<(DocKey, Bytes)>,
    /// The next collection ID, including the current command's changes.
    next_collection_id: u32,
    /// The next collection ID after the last accepted command.
    decided_collection_id: u32,
    is_bootstrapped: bool,
    feature_level: u32,
    /// Pending idempotency records with their entry's `seq`, by the digest of the key.
    idempotency: HashMap<Vec<u8>, (u64, IdempotencyRecord)>,
    idempotency_bytes: u64,
    /// The outcomes of commands. They are kept encoded, because they can be large and are rarely
    /// read.
    outcomes: HashMap<(u64, u64), Vec<u8>>,
    pub(super) sessions: SessionCache,
    pub(super) sizes: CollectionSizes,
    /// The document that owns each unique value (`None`: it is free), by the value's index key
    /// without an ID.
    owners: HashMap<Vec<u8>, (u64, Option<String>)>,
    staged_owners: HashMap<Vec<u8>, Option<String>>,
    /// The key prefixes of the indexes that the command removes.
    cleared_indexes: Vec<Vec<u8>>,
    referrers: PendingReferrers,
    /// The progress of index builds in this epoch, by collection and index.
    progress: HashMap<(u32, u32), proto::WalkProgress>,
    staged_progress: HashMap<(u32, u32), proto::WalkProgress>,
    /// Watermarks raised in this epoch.
    watermarks: HashMap<u32, u64>,
    /// The keys that each entry has added, in order, for pruning.
    prune_queue: VecDeque<(u64, OverlayKey)>,
}

/// The latest version of a document written by unapplied commands.
struct PendingDocument {
    seq: u64,
    /// The command's revision.
    revision: u64,
    document: Option<DocumentRecord>,
}

/// A document that the command being decided writes.
struct StagedDocument {
    /// The document before the command.
    base: Option<DocumentRecord>,
    /// The document after the operations so far.
    now: Option<DocumentRecord>,
    /// The position of its last write in the log, once that is started.
    last_write: Option<usize>,
}

impl StagedDocument {
    fn versions<'a>((key, staged): (&'a DocKey, &'a Self)) -> StagedVersions<'a> {
        (key.0, staged.base.as_ref(), staged.now.as_ref())
    }
}

/// The effect of a document's change from `base` to `now`.
#[inline]
fn describe_write(
    collection_id: u32,
    id: &str,
    (base, now): (Option<&DocumentRecord>, Option<&DocumentRecord>),
    indexes: Vec<IndexChange>,
) -> Option<Effect> {
    let previous_revision = base.map_or(0, |base| base.revision);
    let id = Bytes::copy_from_slice(id.as_bytes());
    let kind = match (base, now) {
        // The document was inserted and then deleted, so no reader saw it.
        (None, None) => return None,
        (Some(_), None) => {
            Kind::DeleteDoc(proto::DeleteDoc { collection_id, id, previous_revision, indexes })
        }
        (_, Some(now)) => Kind::PutDoc(proto::PutDoc {
            collection_id,
            id,
            body: now.body.clone(),
            previous_revision,
            created_ms: now.created_ms,
            indexes,
        }),
    };
    Some(Effect { kind: Some(kind) })
}

/// Changes to indexes by the command, by document.
type StagedIndexes = Vec<(String, indexes::IndexChangeSet)>;

/// Identifies a pending item, which is removed once its log entry is applied.
enum OverlayKey {
    Document(DocKey),
    Owner(Vec<u8>),
    Referrer(Vec<u8>, String),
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
            sql: SqlState::default(),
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

    /// The document as the command sees it, including its own writes.
    pub(super) fn document(
        &self,
        collection: u32,
        id: &str,
    ) -> Result<Option<DocumentRecord>, Error> {
        match self.staged.get(&DocRef(collection, id)) {
            Some(staged) => Ok(staged.now.clone()),
            None => self.read_decided(collection, id),
        }
    }

    /// The documents as the command sees them, in the order of `ids`. All are held in memory, so
    /// request only a few.
    pub(super) fn documents(
        &self,
        collection: u32,
        ids: &[&str],
    ) -> Result<Vec<Option<DocumentRecord>>, Error> {
        let (mut found, mut positions, mut keys) =
            (Vec::with_capacity(ids.len()), Vec::new(), PackedKeys::default());
        for id in ids {
            let staged = self.staged.get(&DocRef(collection, id)).map(|staged| &staged.now);
            let known = staged.or_else(|| self.find_pending(collection, id));
            if known.is_none() {
                positions.push(found.len());
                keys.push(keys::doc_parts(&collection.to_be_bytes(), id.as_bytes()));
            }
            found.push(known.cloned().flatten());
        }
        for (position, document) in positions.into_iter().zip(self.read_applied_many(&keys)?) {
            found[position] = self.catalog().upgrade_record(collection, document)?;
        }
        Ok(found)
    }

    /// The document as it was before the command.
    pub(super) fn base(&self, collection: u32, id: &str) -> Result<Option<DocumentRecord>, Error> {
        match self.staged.get(&DocRef(collection, id)) {
            Some(staged) => Ok(staged.base.clone()),
            None => self.read_decided(collection, id),
        }
    }

    /// The revision at which a pending command has deleted the document.
    pub(super) fn pending_deletion(&self, collection: u32, id: &str) -> Option<u64> {
        let pending = self.documents.get(&DocRef(collection, id))?;
        pending.document.is_none().then_some(pending.revision)
    }

    /// Whether a command that is decided and not applied yet has written the document.
    pub(super) fn is_pending(&self, collection: u32, id: &str) -> bool {
        self.documents.contains_key(&DocRef(collection, id))
    }

    /// The latest pending version of each document in a collection that was written after
    /// `revision`.
    pub(super) fn pending_since(
        &self,
        collection: u32,
        revision: u64,
    ) -> impl Iterator<Item = (&str, Option<&DocumentRecord>)> {
        let pending = self.documents.iter();
        let pending = pending.filter(move |((collection_id, _), pending)| {
            *collection_id == collection && pending.revision > revision
        });
        pending.map(|((_, id), pending)| (id.as_str(), pending.document.as_ref()))
    }

    /// The total size of the command's writes so far and of the versions that they replace.
    pub(super) fn staged_bytes(&self) -> usize {
        self.staged_bytes
    }

    /// How many documents the command writes.
    pub(super) fn staged_count(&self) -> usize {
        self.staged.len()
    }

    fn read_decided(&self, collection: u32, id: &str) -> Result<Option<DocumentRecord>, Error> {
        match self.find_pending(collection, id) {
            Some(pending) => Ok(pending.clone()),
            None => {
                let stored = self.read_applied(&keys::doc(collection, id.as_bytes()))?;
                self.catalog().upgrade_record(collection, stored)
            }
        }
    }

    #[inline]
    fn read_applied(&self, key: &[u8]) -> Result<Option<DocumentRecord>, Error> {
        let Some(state) = &self.detached else { return self.engine.current().document(key) };
        Ok(state.snapshot.get(DOC, key)?.map(DocumentRecord::decode).transpose()?)
    }

    fn read_applied_many(&self, keys: &PackedKeys) -> Result<Vec<Option<DocumentRecord>>, Error> {
        let Some(state) = &self.detached else { return self.engine.current().documents(keys) };
        let found = state.snapshot.get_many(DOC, &keys.iter().collect::<Vec<_>>())?;
        found.into_iter().map(|it| Ok(it.map(DocumentRecord::decode).transpose()?)).collect()
    }

    /// The document after pending commands, if one of them writes it.
    fn find_pending(&self, collection: u32, id: &str) -> Option<&Option<DocumentRecord>> {
        let pending = self
            .documents
            .get(&DocRef(collection, id))
            .filter(|_| !planted!("decide-without-overlay"))?;
        Some(&pending.document)
    }

    /// The document before the command and now, if the command has written it.
    pub(super) fn written(
        &self,
        collection: u32,
        id: &str,
    ) -> Option<(Option<DocumentRecord>, Option<DocumentRecord>)> {
        let staged = self.staged.get(&DocRef(collection, id))?;
        Some((staged.base.clone(), staged.now.clone()))
    }

    /// The ids of documents of a collection that the command has written.
    pub(super) fn list_staged_ids(&self, collection: u32) -> impl Iterator<Item = &str> {
        let count = if self.may_have_staged(collection) { self.staged.len() } else { 0 };
        let keys = self.staged.keys().take(count);
        keys.filter(move |(collection_id, _)| *collection_id == collection)
            .map(|(_, id)| id.as_str())
    }

    /// False if the command has written no document of the collection.
    pub(super) fn may_have_staged(&self, collection: u32) -> bool {
        self.staged_collections.contains(&collection)
    }

    /// Whether the command has written the document.
    pub(super) fn is_staged(&self, collection: u32, id: &str) -> bool {
        self.staged.contains_key(&DocRef(collection, id))
    }

    /// The documents that the command deletes from referenced collections.
    pub(super) fn staged_deletions(&self) -> Vec<DocKey> {
        let is_deleted = |(key, staged): &(&DocKey, &StagedDocument)| {
            staged.base.is_some()
                && staged.now.is_none()
                && !self.catalog().referrers(key.0).is_empty()
        };
        self.staged.iter().filter(is_deleted).map(|(key, _)| key.clone()).collect()
    }

    /// The command's writes to collections with indexes, with the versions before and after.
    pub(super) fn staged_writes(
        &self,
    ) -> impl Iterator<Item = (&DocKey, Option<&DocumentRecord>, &DocumentRecord)> {
        let indexed =
            self.staged.iter().filter(move |(key, _)| !self.catalog().indexes(key.0).is_empty());
        indexed.filter_map(|(key, staged)| Some((key, staged.base.as_ref(), staged.now.as_ref()?)))
    }

    /// For each staged document: its collection, its ID, whether it existed before, and whether it
    /// exists now.
    pub(super) fn staged_documents(&self) -> impl Iterator<Item = (u32, &str, bool, bool)> {
        self.staged.iter().map(|((collection, id), staged)| {
            (*collection, id.as_str(), staged.base.is_some(), staged.now.is_some())
        })
    }

    /// The versions of each staged document before and after the command.
    pub(super) fn staged_versions(&self) -> impl Iterator<Item = StagedVersions<'_>> {
        self.staged.iter().map(StagedDocument::versions)
    }

    /// Stages a write that replaces `found` with `now`.
    pub(super) fn stage_document(
        &mut self,
        collection: u32,
        id: &str,
        found: Option<DocumentRecord>,
        now: Option<DocumentRecord>,
    ) {
        let length = |document: &Option<DocumentRecord>| {
            document.as_ref().map_or(0, |document| document.body.len())
        };
        self.staged_bytes += length(&now);
        self.changed_keys.get_mut().invalidate(collection, id, || true);
        let entry = self.staged.entry((collection, id.to_owned()));
        let document = entry.index();
        let after = self.log.is_started.then(|| now.clone());
        let last_write = self.log.is_started.then_some(self.log.writes.len());
        let (before, previous) = match entry {
            indexmap::map::Entry::Occupied(staged) => {
                let staged = staged.into_mut();
                let previous = std::mem::replace(&mut staged.last_write, last_write);
                (std::mem::replace(&mut staged.now, now), previous)
            }
            indexmap::map::Entry::Vacant(vacant) => {
                self.staged_bytes += length(&found);
                if !self.staged_collections.contains(&collection) {
                    self.staged_collections.push(collection);
                }
                let before = after.as_ref().and_then(|_| found.clone());
                vacant.insert(StagedDocument { base: found, now, last_write });
                (before, None)
            }
        };
        if let Some(after) = after {
            self.log.writes.push(LoggedWrite { document, before, after, previous });
        }
    }

    /// The collection of each existing document that the command changes or deletes.
    pub(super) fn staged_replacements(&self) -> impl Iterator<Item = u32> {
        let replaced = self.staged.iter().filter(|(_, staged)| staged.base.is_some());
        replaced.map(|((collection, _), _)| *collection)
    }

    /// The command's effects: one net effect per document, however often it was written. Also
    /// stages unique values.
    ///
    /// # Errors
    /// If an index is violated.
    pub(super) fn staged_effects(&mut self) -> Result<Vec<Effect>, DecideError> {
        let (effects, indexed) = self.staged_changes()?;
        indexes::claim_unique_values(self, &indexed)?;
        Ok(effects)
    }

    /// The effects of a restore step. Uniqueness is not checked, because it need only hold at the
    /// end of the restore, and nothing else writes to the collection until then.
    ///
    /// # Errors
    /// When a document does not fit an index.
    pub(super) fn restored_effects(&mut self) -> Result<Vec<Effect>, DecideError> {
        Ok(self.staged_changes()?.0)
    }

    /// The command's effects, and what they do to unique values.
    fn staged_changes(&mut self) -> Result<(Vec<Effect>, StagedIndexes), DecideError> {
        let (mut effects, mut indexed) = (Vec::with_capacity(self.staged.len()), Vec::new());
        let mut referring = Vec::new();
        let mut known = std::mem::take(&mut self.index_changes).into_iter();
        // The worker has checked the limits of the documents that it has staged.
        let is_limited = known.len() == 0;
        let limits = self.limits();
        let mut field_reader = indexes::IndexFieldReader::default();
        let (mut bytes, bytes_max) = (0, limits.command_entries_bytes_max);
        let (mut entries, entries_max) = (0, limits.command_entries_max);
        let (mut substrings, substrings_max) = (0, limits.command_substring_entries_max);
        for ((collection, id), staged) in &self.staged {
            let (base, now) = (staged.base.as_ref(), staged.now.as_ref());
            if let Some(Some(indexes)) = known.next() {
                effects.extend(describe_write(*collection, id, (base, now), indexes));
                continue;
            }
            let changes = indexes::compute_changes(self, &mut field_reader, *collection, base, now);
            let mut changes = changes.map_err(|error| error.with_document_id(id))?;
            let indexes = std::mem::take(&mut changes.indexes);
            referring.extend(references::list_added_references(
                self.catalog(),
                *collection,
                id,
                &indexes,
            ));
            let compiled = self.catalog().indexes(*collection);
            for change in &indexes {
                if compiled
                    .iter()
                    .any(|it| it.is_for_substrings() && it.definition.id == change.index_id)
                {
                    substrings += change.removed.len() + change.added.len();
                } else {
                    bytes += indexes::measure_bytes(change);
                    entries += indexes::count_weighted_entries(change);
                }
            }
            if is_limited && (entries > entries_max || substrings > substrings_max) {
                let entries_max = if entries > entries_max { entries_max } else { substrings_max };
                let detail = format!(
                    "the write produces more than {entries_max} index entries: write fewer \
                     documents per request"
                );
                return Err(DecideError::from(refusal("too_large", detail)).with_document_id(id));
            }
            if is_limited && bytes > bytes_max {
                let detail = format!(
                    "the write produces more than {bytes_max} bytes of index entries: write fewer \
                     documents per request"
                );
                return Err(DecideError::from(refusal("too_large", detail)).with_document_id(id));
            }
            effects.extend(describe_write(*collection, id, (base, now), indexes));
            if changes.is_unique() {
                indexed.push((id.clone(), changes));
            }
        }
        self.referrers.stage(referring);
        Ok((effects, indexed))
    }

    /// Stages the reference entries that an index build step adds for a document.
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

    /// The document that owns a value of a unique index; `key` is that of its entries, without an
    /// id.
    pub(super) fn owner(&self, key: &[u8]) -> Result<Option<String>, Error> {
        if let Some(owner) = self.staged_owners.get(key) {
            return Ok(owner.clone());
        }
        if let Some((_, owner)) = self.owners.get(key) {
            return Ok(owner.clone());
        }
        let snapshot = self.snapshot();
        // No ID contains 0xff, and no encoded value is a prefix of another.
        let end = [key, &[u8::MAX]].concat();
        let mut scan = snapshot.scan(INDEX, key, &end, false);
        let id = |found: &[u8]| String::from_utf8(found[key.len()..].to_vec());
        let found = scan.next()?.map(|(found, _)| id(found)).transpose();
        found.map_err(|e| Error::malformed("an index entry", e))
    }

    pub(super) fn stage_owner(&mut self, key: Vec<u8>, owner: Option<String>) {
        self.staged_owners.insert(key, owner);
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
        for (key, id) in self.referrers.commit(seq) {
            self.prune_queue.push_back((seq, OverlayKey::Referrer(key, id)));
        }
        self.sizes.commit(self.staged.iter().map(StagedDocument::versions));
        for (key, staged) in self.staged.drain(..) {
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

    pub(super) fn idempotency(&self, digest: &[u8]) -> Result<Option<IdempotencyRecord>, Error> {
        if let Some((_, record)) = self.idempotency.get(digest) {
            return Ok(Some(record.clone()));
        }
        let bytes = self.get_meta(&keys::idempotency(digest))?;
        let record = bytes.map(|bytes| IdempotencyRecord::decode(&*bytes)).transpose();
        record.map_err(|e| Error::malformed("an idempotency record", e))
    }

    pub(super) fn has_idempotency_capacity(&self) -> bool {
        self.idempotency_bytes < self.engine.limits().idempotency_bytes_max
    }

    pub(super) fn remember_idempotency(&mut self, seq: u64, record: IdempotencyRecord) {
        self.idempotency_bytes += record.encoded_len() as u64;
        self.prune_queue.push_back((seq, OverlayKey::Idempotency(record.key.to_vec())));
        self.idempotency.insert(record.key.to_vec(), (seq, record));
    }

    /// Subtracts the size of removed idempotency keys. The total is exact again in the next epoch.
    pub(super) fn forget_idempotency(&mut self, bytes: u64) {
        self.idempotency_bytes = self.idempotency_bytes.saturating_sub(bytes);
    }

    pub(super) fn remember_outcome(&mut self, seq: u64, number: CommandNumber, outcome: &Outcome) {
        self.prune_queue.push_back((seq, OverlayKey::Outcome((number.session, number.number))));
        self.outcomes.insert((number.session, number.number), outcome.encode_to_vec());
    }

    /// The outcome of a command that is decided and not applied yet.
    pub(super) fn outcome(&self, number: CommandNumber) -> Result<Option<Outcome>, Error> {
        let bytes = self.outcomes.get(&(number.session, number.number));
        let outcome = bytes.map(|bytes| Outcome::decode(&**bytes)).transpose();
        outcome.map_err(|e| Error::malformed("a stored idempotent result", e))
    }

    /// Records a watermark. Returns false if it does not increase.
    pub(super) fn raise_watermark(&mut self, mark: &proto::Watermark) -> Result<bool, Error> {
        let before = match self.watermarks.get(&mark.collection_id) {
            Some(&raised) => raised,
            None => {
                let bytes = self.get_meta(&keys::watermark(mark.collection_id))?;
                bytes.map(|bytes| record::number(&bytes)).transpose()?.unwrap_or(0)
            }
        };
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
        (current.meta.revision, current.store.snapshot())
    }

    pub(super) fn get_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        Ok(match &self.detached {
            Some(state) => state.snapshot.get(META, key)?,
            None => self.engine.current().store.get(META, key)?,
        })
    }

    /// Removes the changes of the entries up to `seq`, which are applied.
    pub(super) fn prune(&mut self, seq: u64) {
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
                OverlayKey::Referrer(key, id) => self.referrers.prune(&key, &id, seq),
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
