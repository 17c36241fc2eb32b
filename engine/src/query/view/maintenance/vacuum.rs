//! Finds what a [vacuum](crate::vacuum) can erase, and what it has to keep.
//!
//! Deleted rows survive in a collection's history, and in the *automatic snapshot* that is taken
//! before a change which may lose data. A vacuum normally keeps that snapshot, so that the change
//! can be undone. To have it erased, the owner shortens the collection's history retention.

use aerodb_proto::{Collection, EraseDroppedValues};

use crate::base::time::unix_ms;
use crate::catalog::column_changes::DroppedValues;
use crate::catalog::credential::USERS;
use crate::catalog::is_system;
use crate::catalog::snapshots::{SnapshotSummary, sort_for_eviction};
use crate::catalog::vacuum::{VACUUM, VACUUM_ID, VacuumRecord, VacuumScope};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, keys};

/// The rows that one batch examines, and their approximate size.
const BATCH_ROWS_MAX: usize = 1_000;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// The default history retention. A shorter one lets a vacuum delete automatic snapshots.
const UNDO_RETENTION_SECONDS_MIN: u64 = 3_600;

/// The snapshots and the history that hold earlier data of a vacuum's collections.
#[derive(Debug, Default)]
pub struct VacuumRetention {
    /// The names of the automatic snapshots that the vacuum can delete.
    pub expired_snapshots: Vec<String>,
    /// The names of the snapshots that must be kept.
    pub kept_snapshots: Vec<String>,
    /// The names of the collections with unexpired history. Of the system collections, only
    /// `_users` is listed.
    pub kept_history: Vec<String>,
}

impl StateView {
    /// The vacuum requests so far.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read_vacuum_record(&self) -> Result<VacuumRecord, QueryError> {
        let stored = match self.system_collection(VACUUM.name) {
            Some(collection) => self.get(&collection, VACUUM_ID)?,
            None => None,
        };
        let Some(stored) = stored else { return Ok(VacuumRecord::default()) };
        let record = serde_json::from_slice(&stored.body);
        Ok(record.map_err(|error| Error::malformed("the record of vacuums", error))?)
    }

    /// The IDs of the collection `name`, and of dropped ones of that name that are still stored.
    pub fn list_stored_collections(&self, name: &str) -> Vec<u32> {
        self.catalog.iter().filter(|it| find_display_name(it) == name).map(|it| it.id).collect()
    }

    /// Lists the snapshots and histories that still contain old rows of `scope` at `now_ms`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_vacuum_retention(
        &self,
        scope: &VacuumScope,
        now_ms: u64,
    ) -> Result<VacuumRetention, QueryError> {
        let mut snapshots = self.snapshot_summaries()?.to_vec();

        // Consider only the snapshots that overlap the scope. ID 0 marks a collection that did not
        // exist when the snapshot was taken.
        snapshots.retain(|snapshot| {
            snapshot.collections.iter().any(|it| it.id != 0 && scope.covers(it.id))
        });

        // The eviction list omits manual snapshots and those that a running restore uses. Its order
        // does not matter here.
        let evictable = sort_for_eviction(snapshots.clone(), &self.restore_jobs()?);
        let mut retention = VacuumRetention::default();
        for snapshot in snapshots {
            let is_evictable = evictable.iter().any(|it| it.name == snapshot.name);
            if is_evictable && self.may_vacuum_snapshot(&snapshot, scope, now_ms) {
                retention.expired_snapshots.push(snapshot.name);
            } else {
                retention.kept_snapshots.push(snapshot.name);
            }
        }

        // A watermark is the revision up to which history expires. Later changes are kept.
        let due = self.watermarks_due(now_ms)?;
        for collection in self.catalog.iter().filter(|it| scope.covers(it.id)) {
            if is_system(&collection.name) && collection.name != USERS.name {
                continue;
            }
            let watermark = match due.iter().find(|it| it.collection_id == collection.id) {
                Some(due) => due.revision,
                None => self.watermark(collection.id)?,
            };
            if self.last_event(collection, watermark, self.revision())?.is_some() {
                retention.kept_history.push(collection.name.clone());
            }
        }
        Ok(retention)
    }

    /// Whether every collection in `snapshot` permits deleting it. Each must be a user collection
    /// in `scope`, with a shortened history retention that the snapshot has outlived.
    fn may_vacuum_snapshot(
        &self,
        snapshot: &SnapshotSummary,
        scope: &VacuumScope,
        now_ms: u64,
    ) -> bool {
        let created_ms = unix_ms(&snapshot.created_at).unwrap_or(now_ms);
        let age_seconds = now_ms.saturating_sub(created_ms) / 1_000;
        let mut collections =
            snapshot.collections.iter().filter_map(|it| self.catalog.by_id(it.id));
        collections.all(|collection| {
            // A stored retention of 0 means one second.
            let retention_seconds = collection.history_retention_seconds.max(1);
            scope.covers(collection.id)
                && !is_system(find_display_name(collection))
                && retention_seconds < UNDO_RETENTION_SECONDS_MIN
                && age_seconds >= retention_seconds
        })
    }

    /// Examines some rows after the ID `after` for values of columns that were dropped up to
    /// `up_to_revision`, and for JSON that can be packed. Returns the batch that rewrites them and
    /// the last ID examined, or `None` at the end of the collection.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_rows_to_rewrite(
        &self,
        collection_id: u32,
        up_to_revision: u64,
        after: Option<&str>,
    ) -> Result<Option<(EraseDroppedValues, String)>, QueryError> {
        let changes = self.catalog.column_changes(collection_id);
        let can_pack =
            self.catalog.sql().table(collection_id).is_some_and(|it| it.has_typed_rows());
        if changes.is_empty() && !can_pack {
            return Ok(None);
        }

        // Pins are the revisions of the collection's snapshots, which still need their columns.
        let pins = self.pins()?.of(collection_id);
        let watermark = self.watermark(collection_id)?;
        let dropped = DroppedValues { changes, pins, up_to_revision, watermark };
        let (first_id, _) = keys::ids_after(after);
        let from = keys::doc(collection_id, &first_id);
        let to = keys::collection_end(collection_id);
        let is_reversed = false;
        let mut scan = self.snapshot.scan(DOC, &from, &to, is_reversed);

        let mut batch = EraseDroppedValues { collection_id, up_to_revision, ids: Vec::new() };
        let mut last_id = None;
        let mut bytes = 0;
        for _ in 0..BATCH_ROWS_MAX {
            let Some((key, value)) = scan.next()? else { break };
            let id = String::from_utf8(keys::doc_id(key).to_vec());
            let id = id.map_err(|error| Error::malformed("an id", error))?;
            let record = DocumentRecord::decode_pair(&*self.snapshot, key, value.to_vec())?;
            // The cleaned copy exists only if the row has dropped values. It is discarded here,
            // because the leader computes it again when it runs the batch.
            let cleaned_copy = dropped.remove_from(record.revision, record.body.view())?;
            if cleaned_copy.is_some() || (can_pack && record.body.packed_row().is_none()) {
                batch.ids.push(id.clone());
            }
            last_id = Some(id);
            bytes += value.len();
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        Ok(last_id.map(|last_id| (batch, last_id)))
    }
}

/// The name of a collection, or the one that it had when it was dropped.
fn find_display_name(collection: &Collection) -> &str {
    collection.dropped().map_or(&collection.name, |dropped| &dropped.name)
}
