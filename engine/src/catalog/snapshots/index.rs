//! Caches a summary of each named snapshot. Every large write and garbage collection round needs
//! the list, and the full documents are costly to read because they include collection settings.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::Deserialize;

use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::RecordView;
use crate::storage::state::{self, DOC, META, keys};

/// A snapshot without the settings of its collections.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct SnapshotSummary {
    /// Its name.
    #[serde(rename = "id")]
    pub(crate) name: String,
    /// The revision that it pins.
    pub(crate) revision: u64,
    /// When it was made, RFC 3339.
    #[serde(rename = "_created_at")]
    pub(crate) created_at: String,
    /// For an automatic snapshot, the operation that it precedes.
    #[serde(default)]
    pub(crate) before: Option<String>,
    /// The collections that it covers.
    pub(crate) collections: Vec<CollectionSummary>,
}

/// A collection of a snapshot.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct CollectionSummary {
    /// The collection's ID, or 0 if it did not exist when the snapshot was taken.
    pub(crate) id: u32,
}

impl SnapshotSummary {
    pub(crate) fn decode(body: &[u8]) -> Result<Self, Error> {
        serde_json::from_slice(body).map_err(|e| Error::malformed("a snapshot", e))
    }
}

/// Caches the snapshots of a state until one is created or deleted.
#[derive(Default)]
pub(crate) struct SnapshotIndex(Mutex<Option<IndexedSnapshots>>);

struct IndexedSnapshots {
    /// The cache key: `history_bytes_written` of the snapshots' collection, which every change
    /// increases.
    history_bytes_written: u64,
    /// The summaries, sorted by name.
    all: Arc<[SnapshotSummary]>,
}

impl SnapshotIndex {
    /// Returns the summaries of the snapshots in `state`, sorted by name. `collection` is the ID of
    /// the `_snapshots` collection.
    pub(crate) fn all(
        &self,
        state: &dyn KvSnapshot,
        collection: u32,
    ) -> Result<Arc<[SnapshotSummary]>, Error> {
        let counts = state::collection_counts(&|key| state.get(META, key), collection)?;
        let history_bytes_written = counts.history_bytes_written;
        let known = self.0.lock().as_ref().and_then(|known| {
            (known.history_bytes_written == history_bytes_written).then(|| known.all.clone())
        });
        if let Some(all) = known {
            return Ok(all);
        }
        // Scan without the lock, because readers that must not wait for the disk also take it.
        let (from, to) = (keys::collection_prefix(collection), keys::collection_end(collection));
        let mut scan = state.scan(DOC, &from, &to, false);
        let mut found = Vec::new();
        while let Some((key, value)) = scan.next()? {
            let body = RecordView::parse(value)?.body(keys::doc_id(key))?;
            // Skipping an unreadable snapshot would let garbage collection delete its data.
            found.push(SnapshotSummary::decode(&body.to_json())?);
        }
        let all: Arc<[SnapshotSummary]> = found.into();
        *self.0.lock() = Some(IndexedSnapshots { history_bytes_written, all: all.clone() });
        Ok(all)
    }
}
