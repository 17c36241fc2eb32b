//! The store and its caches as of one applied batch, from which views are made.

use std::sync::Arc;

use aerodb_proto::StateMeta;
use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;

use crate::base::limits::Limits;
use crate::base::packed_keys::PackedKeys;
use crate::catalog::Catalog;
use crate::catalog::snapshots::SnapshotIndex;
use crate::query::derived_cache::DerivedCache;
use crate::query::index_usage::IndexUsage;
use crate::query::scan_threads::ThreadBudget;
use crate::query::view::StateView;
use crate::storage::document_cache::DocumentCache;
use crate::storage::error::Error;
use crate::storage::event_revisions::EventRevisions;
use crate::storage::generations::GenerationStore;
use crate::storage::kv::KvStore;
use crate::storage::retained_versions::RetainedVersions;
use crate::storage::shared_dir::SharedDir;
use crate::storage::state::DOC;
use crate::storage::state::record::DocumentRecord;

pub(crate) struct EngineState {
    /// The files. The rows of a truncated table can be found only through `tables`.
    pub(crate) store: Arc<dyn KvStore>,
    /// The same store, for reading and writing rows.
    pub(crate) tables: Arc<GenerationStore>,
    /// The counters as of the last batch written.
    pub(crate) meta: Arc<StateMeta>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) view: SharedView,
    pub(crate) document_cache: Arc<DocumentCache>,
    pub(crate) derived_cache: Arc<DerivedCache>,
    /// How often queries have used each index.
    pub(crate) uses: Arc<IndexUsage>,
    pub(crate) event_revisions: Arc<EventRevisions>,
    /// The threads that are available for parallel scans.
    pub(crate) helpers: Arc<ThreadBudget>,
    /// The progress of garbage collection, and the history that it has kept for snapshots.
    pub(crate) retained: Arc<RetainedVersions>,
    pub(crate) snapshot_index: Arc<SnapshotIndex>,
    /// The store's directory. It is declared after `store`, so that the files outlive the store.
    pub(crate) generation: Arc<SharedDir>,
}

impl EngineState {
    /// The state after a batch, over the same store.
    pub(crate) fn followed_by(&self, meta: StateMeta, catalog: Arc<Catalog>) -> Self {
        Self {
            store: self.store.clone(),
            tables: self.tables.clone(),
            meta: Arc::new(meta),
            catalog,
            view: SharedView::default(),
            document_cache: self.document_cache.clone(),
            derived_cache: self.derived_cache.clone(),
            uses: self.uses.clone(),
            event_revisions: self.event_revisions.clone(),
            helpers: self.helpers.clone(),
            retained: self.retained.clone(),
            snapshot_index: self.snapshot_index.clone(),
            generation: self.generation.clone(),
        }
    }

    /// The latest version of the document at `key`, in [`DOC`].
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn document(&self, key: &[u8]) -> Result<Option<DocumentRecord>, Error> {
        let bytes = match self.document_cache.get(key) {
            Some(cached) => Some(cached),
            None => self.tables.get(DOC, key)?.map(Bytes::from),
        };
        self.decode(key, bytes)
    }

    /// The latest versions of the documents at `keys`, in order. This is faster than reading them
    /// one by one.
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn documents(
        &self,
        keys: &PackedKeys,
    ) -> Result<Vec<Option<DocumentRecord>>, Error> {
        let keys: Vec<&[u8]> = keys.iter().collect();
        let cached = self.document_cache.get_many(&keys);
        let uncached_keys: Vec<&[u8]> = keys
            .iter()
            .zip(&cached)
            .filter(|(_, cached)| cached.is_none())
            .map(|(key, _)| *key)
            .collect();
        let mut stored = self.tables.snapshot().get_many(DOC, &uncached_keys)?.into_iter();
        let bytes = cached
            .into_iter()
            .map(|cached| cached.or_else(|| stored.next().flatten().map(Bytes::from)));
        let records = bytes.zip(&keys).map(|(bytes, key)| self.decode(key, bytes));
        records.collect()
    }

    /// Decodes a latest version. Only decide replaces it, so its large values are still stored.
    #[inline]
    fn decode(&self, key: &[u8], bytes: Option<Bytes>) -> Result<Option<DocumentRecord>, Error> {
        let decode = |bytes| DocumentRecord::decode_latest(|| self.store.snapshot(), key, bytes);
        Ok(bytes.map(decode).transpose()?)
    }

    /// The shared view; the first caller after a batch creates it.
    pub(crate) fn view(&self, limits: &Limits) -> Result<Arc<StateView>, Error> {
        let SharedView { view: shared, changing } = &self.view;
        if let Some(view) = &*shared.load() {
            return Ok(view.clone());
        }
        let _changing = changing.lock();
        if let Some(view) = &*shared.load() {
            return Ok(view.clone());
        }
        // The view may include a batch that is written but not yet published. A newer state is
        // fine.
        let view = Arc::new(StateView::new(self, limits.clone())?);
        shared.store(Some(view.clone()));
        Ok(view)
    }

    /// Drops the shared view, so that the next reader takes a new snapshot.
    pub(crate) fn forget_view(&self) {
        let _changing = self.view.changing.lock();
        self.view.view.store(None);
    }
}

/// The view shared by all reads before the next batch: one snapshot and its catalog.
#[derive(Default)]
pub(crate) struct SharedView {
    view: ArcSwapOption<StateView>,
    /// Held while `view` is created or cleared.
    changing: Mutex<()>,
}

pub(crate) fn decode_meta(bytes: &[u8]) -> Result<StateMeta, Error> {
    StateMeta::decode(bytes).map_err(|e| Error::malformed("the counters", e))
}
