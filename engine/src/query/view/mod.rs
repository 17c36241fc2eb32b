//! [`StateView`], a consistent snapshot of the revision, the catalog and the data. This file has
//! its accessors and the reads by ID; the submodules add queries, history, policies and SQL.
//!
//! A view can also read earlier revisions, back to each collection's *watermark*, below which
//! history is deleted. A *named snapshot*, which a collection can be restored from, *pins* its
//! revision, so that it stays readable below the watermark.

mod aggregate;
mod corrections;
mod cursor;
mod excerpts;
mod field_checks;
mod first_group_rows;
mod history;
pub(crate) mod index_advice;
mod initial_grants;
mod list;
mod maintenance;
mod marked;
mod memory_reads;
mod notifications;
mod partitions;
pub(crate) mod plan;
mod policies;
mod predicates;
mod scan;
mod shape;
mod snapshots;
mod sql;
mod sql_search;
mod statistics;
#[cfg(test)]
mod tests;
mod trials;
mod vault;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use aerodb_proto::{self as proto, Collection, StateMeta};
use bytes::Bytes;
use sha2::{Digest as _, Sha256};

pub use aggregate::{AGGREGATES_MAX, Aggregate, GROUP_PATHS_MAX, Grouping};
pub use history::{
    DocumentVersion, EventImages, FeedCursor, FeedEvent, FeedPage, FeedRange, RevisionOrigin,
    VersionsPage, VersionsQuery,
};
pub use index_advice::{ADVISED_ROWS_MIN, IndexAdvice};
pub use initial_grants::InitialGrants;
pub use list::{CountMode, CursorRevision, DocumentPage, ListQuery, QueryCost, QueryPlan};
pub use maintenance::{
    BuildPosition, EngineDigest, ExpirySearch, IndexBuildProgress, IndexBuilder, IndexInfo,
    TRIGGER_POSITIONS, UnreadChanges, VacuumRetention,
};
use marked::{MarkedCollections, MarkedRead};
pub use notifications::ReadNotifications;
pub use plan::{AccessPath, PlanCandidate};
#[cfg(test)]
pub(crate) use plan::{CHEAP, TestCosts};
pub use shape::QueryShape;
pub use snapshots::{
    DifferenceKind, DifferencePage, DocumentDifference, PastCollection, RestoreWork,
};
pub use sql::{ConnectionRead, ReadSleeper, SqlReadContext, SqlReadOutcome};
use statistics::StatisticsCache;

pub use crate::document::query_error::QueryError;
pub use crate::storage::state::record::ChangeKind;

use crate::base::limits::Limits;
use crate::base::packed_keys::PackedKeys;
use crate::catalog::column_changes;
use crate::catalog::credential::{CredentialError, Principal, SERVICE_KEYS, identify};
use crate::catalog::snapshots::{SnapshotIndex, SnapshotPins};
use crate::catalog::{API_KEYS, Catalog, is_system};
use crate::catalog::{CollectionProperty, CollectionsById};
use crate::query::derived_cache::DerivedCache;
use crate::query::engine_state::{EngineState, decode_meta};
use crate::query::index_usage::IndexUsage;
use crate::query::predicates::{PolicyMessages, PolicySession};
use crate::query::scan_threads::ThreadBudget;
use crate::storage::document_cache::DocumentCache;
use crate::storage::error::Error;
use crate::storage::event_revisions::EventRevisions;
use crate::storage::generations::GenerationSnapshot;
use crate::storage::kv::KvSnapshot;
use crate::storage::retained_versions::RetainedVersions;
use crate::storage::shared_dir::SharedDir;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::returned_body::ReturnedBody;
use crate::storage::state::{DOC, META, keys};

/// A consistent snapshot of the state. Its functions may block on the disk.
pub struct StateView {
    /// The data, without the hidden writes of open transactions.
    snapshot: Arc<dyn KvSnapshot>,
    /// The same data by storage generation, including hidden writes.
    generations: GenerationSnapshot,
    marked: Option<Arc<MarkedCollections>>,
    meta: StateMeta,
    catalog: Arc<Catalog>,
    limits: Limits,
    document_cache: Arc<DocumentCache>,
    derived_cache: Arc<DerivedCache>,
    /// How often queries have used each index.
    uses: Arc<IndexUsage>,
    event_revisions: Arc<EventRevisions>,
    /// The threads that are available for parallel scans.
    helpers: Arc<ThreadBudget>,
    statistics: Arc<StatisticsCache>,
    retained: Arc<RetainedVersions>,
    snapshot_index: Arc<SnapshotIndex>,
    /// The revisions that named snapshots pin, loaded on first use.
    pins: Arc<OnceLock<SnapshotPins>>,
    /// This view, restricted to data in memory.
    in_memory: OnceLock<Arc<Self>>,
    /// The HTTP request's settings, such as its headers, for policies to read. Set only in a copy
    /// of the view that serves one request.
    request_settings: Option<Arc<BTreeMap<String, String>>>,
    /// In such a copy, the request's session, and where its policies leave their messages.
    policy_session: PolicySession,
    policy_messages: Option<Arc<parking_lot::Mutex<PolicyMessages>>>,
    /// Keeps the store's directory alive. It is declared after `snapshot`, so it is dropped later.
    _generation: Arc<SharedDir>,
}

/// A document as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredDocument<Body = Bytes> {
    /// The revision that wrote it.
    pub revision: u64,
    /// By default the final JSON, ready to send.
    pub body: Body,
}

/// Statistics of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionStats {
    /// Documents.
    pub documents: u64,
    /// Bytes of their stored form, without indexes and earlier versions.
    pub bytes: u64,
    /// Bytes of earlier versions, events and former index entries that are kept.
    pub history_bytes: u64,
}

impl StateView {
    pub(crate) fn new(current: &EngineState, limits: Limits) -> Result<Self, Error> {
        let generations = current.tables.snapshot_generations();
        let snapshot = generations.clone().into_translated();
        let cached = &current.catalog;
        let meta = snapshot
            .get(META, keys::STATE)?
            .map(|bytes| decode_meta(&bytes))
            .transpose()?
            .unwrap_or_default();
        let catalog = if cached.is_current(&meta) {
            cached.clone()
        } else {
            Arc::new(cached.refresh(&*snapshot, &meta)?)
        };
        let marked = MarkedCollections::collect(catalog.marks(), &snapshot);
        let snapshot = if crate::planted!("hidden-rows-visible") {
            snapshot
        } else {
            catalog.marks().hide(snapshot)
        };
        let (cached, uses, helpers) =
            (current.document_cache.clone(), current.uses.clone(), current.helpers.clone());
        let touched = current.event_revisions.clone();
        let (statistics, in_memory, _generation) =
            (Arc::default(), OnceLock::new(), current.generation.clone());
        Ok(Self {
            snapshot,
            generations,
            marked,
            meta,
            catalog,
            limits,
            document_cache: cached,
            derived_cache: current.derived_cache.clone(),
            uses,
            event_revisions: touched,
            helpers,
            statistics,
            retained: current.retained.clone(),
            snapshot_index: current.snapshot_index.clone(),
            pins: Arc::default(),
            in_memory,
            request_settings: None,
            policy_session: PolicySession::default(),
            policy_messages: None,
            _generation,
        })
    }

    /// The counters, the catalog and the data of this view.
    pub(crate) fn share_state(&self) -> (&StateMeta, Arc<Catalog>, Arc<dyn KvSnapshot>) {
        (&self.meta, self.catalog.clone(), self.snapshot.clone())
    }

    /// The data of this view by storage generation.
    pub(crate) fn generations(&self) -> &GenerationSnapshot {
        &self.generations
    }

    /// This view with a catalog that is not committed, for planning further definitions.
    pub(crate) fn with_planned_catalog(&self, mut catalog: Catalog) -> Self {
        catalog.revision = self.revision() + 1;
        let mut view = self.with_snapshot(self.snapshot.clone());
        view.catalog = Arc::new(catalog);
        view
    }

    /// Whether the catalog is that of an uncommitted transaction. The view lacks the transaction's
    /// writes, so it cannot tell whether a table will have rows.
    pub fn has_planned_catalog(&self) -> bool {
        self.catalog.revision > self.revision()
    }

    /// The revision of this view.
    pub fn revision(&self) -> u64 {
        self.meta.revision
    }

    /// The cluster's epoch, which increases when a new cluster is created from this state, as in
    /// disaster recovery.
    pub fn epoch(&self) -> u64 {
        self.meta.epoch
    }

    /// The revision at which a collection, an index or a policy was last changed.
    pub fn catalog_revision(&self) -> u64 {
        self.meta.catalog_revision
    }

    /// Whether DDL that was planned at `catalog_revision` is still valid.
    pub fn has_definitions_of(&self, catalog_revision: u64) -> bool {
        self.meta.has_definitions_of(catalog_revision)
    }

    /// The index of the last log entry in this view.
    pub fn applied_index(&self) -> u64 {
        self.meta.applied.as_ref().map_or(0, |id| id.index)
    }

    /// The cluster's feature level (A9). A request that needs a higher one is refused with
    /// `upgrade_unfinished` ([`crate::base::levels::check`]).
    pub fn feature_level(&self) -> u32 {
        self.meta.level_in_force()
    }

    /// The time of the last write, milliseconds since the epoch.
    pub fn time_ms(&self) -> u64 {
        self.meta.last_clock_ms()
    }

    /// The collection called `name`, unless it belongs to the system.
    pub fn collection(&self, name: &str) -> Option<Arc<Collection>> {
        self.catalog.get(name).filter(|collection| !is_system(&collection.name)).cloned()
    }

    /// The collection with this id, unless it belongs to the system.
    pub fn collection_by_id(&self, id: u32) -> Option<Arc<Collection>> {
        self.catalog.by_id(id).filter(|collection| !is_system(&collection.name)).cloned()
    }

    /// A client's `filter` with the column types of `collection`, or `None` if they do not change
    /// it.
    pub fn convert_operands(
        &self,
        collection: &Collection,
        filter: Option<&crate::document::filter::Filter>,
    ) -> Option<crate::document::filter::Filter> {
        self.catalog.convert_operands(collection, filter?)
    }

    /// The collections, by name, without the system's own.
    pub fn collections(&self) -> Vec<Arc<Collection>> {
        self.catalog.iter().filter(|collection| !is_system(&collection.name)).cloned().collect()
    }

    /// See [`Catalog::list_with`].
    pub fn list_with(&self, property: CollectionProperty) -> Vec<Arc<Collection>> {
        self.catalog.list_with(property).cloned().collect()
    }

    /// All collections, including the system's own, by ID.
    pub fn collections_by_id(&self) -> &CollectionsById {
        self.catalog.collections_by_id()
    }

    /// A system collection by its full name, or `None` until the first write to it. Only for
    /// internal services, which must not return its documents to callers unfiltered.
    pub fn system_collection(&self, name: &str) -> Option<Arc<Collection>> {
        self.catalog.get(name).filter(|collection| is_system(&collection.name)).cloned()
    }

    /// The latest version of a document.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn get(
        &self,
        collection: &Collection,
        id: &str,
    ) -> Result<Option<StoredDocument>, QueryError> {
        self.get_as(collection, id, None)
    }

    /// The document at `revision`, by default its latest version, with a body of the given type.
    ///
    /// # Errors
    /// As [`StateView::get_at`].
    pub fn get_as<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        id: &str,
        revision: Option<u64>,
    ) -> Result<Option<StoredDocument<Body>>, QueryError> {
        if revision.is_none() && collection.is_partitioned() {
            let mut partitions = self.list_partitions(collection).into_iter();
            if crate::planted!("lookup-misses-partition") {
                partitions.next();
            }
            return partitions.find_map(|it| self.get_as(it, id, None).transpose()).transpose();
        }
        let requested = revision.unwrap_or_else(|| self.settled_revision(collection));
        let found = if revision.is_some() || requested < self.revision() {
            let revision = self.readable_revision(collection, requested)?;
            self.document_at(collection.id, id.as_bytes(), revision)?
        } else {
            self.document(collection.id, id.as_bytes())?
        };
        Ok(found.map(StoredDocument::from))
    }

    /// Returns the revision at which readers see `collection`. This is the view's revision, unless
    /// the collection is being restored: readers then see it as it was before the restore began.
    pub fn settled_revision(&self, collection: &Collection) -> u64 {
        if let Some(MarkedRead::OwnWrites(latest)) = self.find_marked_read(collection.id) {
            return latest;
        }
        let own = self.catalog.settled_revision(collection.id, self.revision());
        let partitions = self.catalog.list_partitions(collection.id).into_iter();
        partitions.map(|it| self.settled_revision(it)).fold(own, u64::min)
    }

    /// Whether an API key exists whose [`api_key_id`] is `key_id`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn has_api_key(&self, key_id: &str) -> Result<bool, QueryError> {
        Ok(self.document(API_KEYS, key_id.as_bytes())?.is_some())
    }

    /// Identifies `caller` in this view, or returns why it is no longer valid. `now_ms` is the
    /// node's clock.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn identify_caller(
        &self,
        caller: &proto::Caller,
        now_ms: u64,
    ) -> Result<Result<Principal, CredentialError>, QueryError> {
        identify(caller, now_ms, self.catalog.sql_definitions(), |collection, id| {
            let collection = match collection == SERVICE_KEYS.name {
                true => Some(API_KEYS),
                false => self.catalog.get(collection).map(|found| found.id),
            };
            let Some(collection) = collection else { return Ok(None) };
            Ok(self.document(collection, id.as_bytes())?.map(|document| document.body.into_json()))
        })
    }

    fn document(&self, collection: u32, id: &[u8]) -> Result<Option<DocumentRecord>, QueryError> {
        let found = self.read_stored_document(&keys::doc(collection, id))?;
        if found.is_none() {
            return self.search_partitions(collection, |partition| self.document(partition, id));
        }
        Ok(self.catalog.upgrade_record(collection, found)?)
    }

    /// Reads a document from the cache or the store, without applying later column changes.
    #[inline]
    pub(crate) fn read_stored_document(&self, key: &[u8]) -> Result<Option<DocumentRecord>, Error> {
        if !self.is_marked_document(key)
            && let Some(cached) = self.decode_if_visible(key, self.document_cache.get(key))?
        {
            return Ok(Some(cached));
        }
        self.snapshot.get(DOC, key)?.map(|stored| self.decode_and_cache(key, stored)).transpose()
    }

    /// Several documents of one collection, in the order of their `keys`.
    fn documents(&self, keys: &PackedKeys) -> Result<Vec<Option<DocumentRecord>>, QueryError> {
        let mut found = self.read_stored(keys)?;
        let collection = keys.iter().next().map_or(0, keys::doc_collection);
        let changes = self.catalog.column_changes(collection);
        for record in found.iter_mut().flatten() {
            column_changes::upgrade_record(changes, record)?;
        }
        Ok(found)
    }

    /// Reads documents from the cache or the store in the order of `keys`, without applying later
    /// column changes.
    pub(crate) fn read_stored(
        &self,
        keys: &PackedKeys,
    ) -> Result<Vec<Option<DocumentRecord>>, Error> {
        if keys.len() == 1 {
            return Ok(vec![self.read_stored_document(keys.get(0))?]);
        }
        let mut keys: Vec<&[u8]> = keys.iter().collect();
        let found = self
            .document_cache
            .get_many(&keys)
            .into_iter()
            .zip(&keys)
            .map(|(cached, key)| self.decode_if_visible(key, cached));
        let mut found = found.collect::<Result<Vec<_>, _>>()?;
        let misses: Vec<usize> =
            (0..found.len()).filter(|position| found[*position].is_none()).collect();
        if misses.is_empty() {
            return Ok(found);
        }
        keys = misses.iter().map(|position| keys[*position]).collect();
        let stored = self.snapshot.get_many(DOC, &keys)?;
        for (position, (key, stored)) in misses.into_iter().zip(keys.iter().zip(stored)) {
            found[position] =
                stored.map(|stored| self.decode_and_cache(key, stored)).transpose()?;
        }
        Ok(found)
    }

    /// A cached version, unless it is newer than this view or its collection is marked.
    fn decode_if_visible(
        &self,
        key: &[u8],
        cached: Option<Bytes>,
    ) -> Result<Option<DocumentRecord>, Error> {
        if !self.document_cache.serves(self.meta.revision) || self.is_marked_document(key) {
            return Ok(None);
        }
        let cached = cached
            .map(|bytes| DocumentRecord::decode_pair(&*self.snapshot, key, bytes))
            .transpose()?;
        Ok(cached.filter(|document| document.revision <= self.meta.revision))
    }

    /// Decodes the document at `key` and caches it for the next reader.
    fn decode_and_cache(&self, key: &[u8], stored: Vec<u8>) -> Result<DocumentRecord, Error> {
        let stored = Bytes::from(stored);
        // Decoded first: damaged data must not enter the cache.
        let document = DocumentRecord::decode_pair(&*self.snapshot, key, stored.clone())?;
        match self.find_marked_read(keys::doc_collection(key)) {
            None => self.document_cache.fill(key, &stored, self.meta.revision),
            // The owner of a mark reads the store itself. If it changes the row, decide and apply
            // need this version too.
            Some(MarkedRead::OwnWrites(revision)) => {
                self.document_cache.fill(key, &stored, revision);
            }
            Some(MarkedRead::Before(_)) => {}
        }
        Ok(document)
    }

    /// The revision at which a read of `revision` actually runs. A restore that was in progress at
    /// that revision is hidden, so that no reader sees a part of it.
    ///
    /// # Errors
    /// If the revision is in the future, or is below the watermark and not pinned by a snapshot.
    fn readable_revision(&self, collection: &Collection, revision: u64) -> Result<u64, QueryError> {
        if revision > self.meta.revision {
            return Err(QueryError::RevisionAhead { current: self.meta.revision });
        }
        let revision = if crate::planted!("history-inside-range") {
            revision
        } else {
            self.catalog.settled_revision(collection.id, revision)
        };
        if revision < self.revision() && self.has_rows_in_partitions(collection.id, revision)? {
            self.check_partitions_readable(collection, revision)?;
        }
        match self.check_retained(collection, revision) {
            Err(QueryError::Compacted { .. })
                if self.pins()?.of(collection.id).contains(&revision) =>
            {
                Ok(revision)
            }
            checked => checked.map(|()| revision),
        }
    }

    /// Rejects a revision unless all of the collection's later events are retained.
    fn check_retained(&self, collection: &Collection, revision: u64) -> Result<(), QueryError> {
        if revision > self.meta.revision {
            return Err(QueryError::RevisionAhead { current: self.meta.revision });
        }
        let oldest = self.watermark(collection.id)?;
        if revision < oldest {
            return Err(QueryError::Compacted { oldest });
        }
        Ok(())
    }

    /// The revisions whose versions are kept below the watermarks.
    fn pins(&self) -> Result<&SnapshotPins, QueryError> {
        if let Some(pins) = self.pins.get() {
            return Ok(pins);
        }
        let pins = SnapshotPins::load(&*self.snapshot, &self.catalog, &self.snapshot_index)?;
        Ok(self.pins.get_or_init(|| pins))
    }

    /// The cache for the columns of `collection`, unless uncommitted changes affect this view.
    pub(crate) fn find_column_cache(&self, collection: u32) -> Option<&Arc<DerivedCache>> {
        let is_settled = self.find_marked_read(collection).is_none() && !self.has_planned_catalog();
        is_settled.then_some(&self.derived_cache)
    }

    pub(crate) fn query_memory_rows_max(&self) -> usize {
        self.limits.query_memory_rows_max
    }

    /// Returns the store's snapshot and the matching catalog.
    pub(crate) fn storage(&self) -> (&dyn KvSnapshot, &Catalog) {
        (&*self.snapshot, &*self.catalog)
    }
}

impl<Body: ReturnedBody> From<DocumentRecord> for StoredDocument<Body> {
    fn from(document: DocumentRecord) -> Self {
        Self { revision: document.revision, body: Body::from_stored(document.body) }
    }
}

/// The document ID of an API key. It is a hash, so that the key itself is never stored. Unlike
/// passwords, keys are long and random (or chosen by the operator), so a fast hash is enough.
pub fn api_key_id(secret: &str) -> String {
    let mut hash = Sha256::new();
    hash.update(b"aerodb api key v1\0");
    hash.update(secret);
    hex::encode(hash.finalize())
}
