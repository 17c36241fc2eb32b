//! Named snapshots, and restores from them.
//!
//! A snapshot is a document that names a revision and a set of collections. Nothing is copied.
//! Garbage collection keeps the versions that were current at that revision ([`SnapshotPins`]). A
//! dropped collection keeps its record under a hidden name until no snapshot needs it, so it can be
//! restored with its documents, indexes and policies.
//!
//! A restore writes only the differences, as ordinary changes, in batches that the leader proposes.
//! Until it ends, the collection's record is marked: readers see the revision before the restore,
//! and writes are rejected. The job is a document, so a new leader can resume it.

mod index;

use std::collections::BTreeMap;

use aerodb_proto::{Collection, SnapshotSql};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

pub(crate) use self::index::{SnapshotIndex, SnapshotSummary};

use crate::catalog::CollectionProperty;
use crate::catalog::sql::{RowLayout, compare_columns};
use crate::catalog::{Catalog, is_system};
use crate::document::input::{self, InputErrorKind, SystemCollection, fields_of};
use crate::document::json;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;

/// The snapshots, by name. The TTL index deletes those that expire.
pub const SNAPSHOTS: SystemCollection = SystemCollection {
    name: "_snapshots",
    indexes: &[r#"{"name":"until","fields":["until"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// The restore jobs, by ID. A job is deleted a day after it ends.
pub const RESTORES: SystemCollection =
    SystemCollection { name: "_restores", indexes: SNAPSHOTS.indexes, history_seconds: 0 };

/// The system collections that snapshots cover in addition to user collections: files, buckets and
/// storage usage. Buckets and users have file counters, so all three are restored together.
pub const FILE_COLLECTIONS: [&str; 3] = ["_buckets", "_objects", "_storage_usage"];

/// A fast level, because compression blocks the decide task.
const ZSTD_LEVEL: i32 = 1;
/// The prefix of all zstd output. No uncompressed record starts with it.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// The maximum length of the message about one restore problem.
const OBSTACLE_CHARS_MAX: usize = 500;
/// The maximum length of a snapshot's name.
const NAME_BYTES_MAX: usize = 64;

/// The document of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedSnapshot {
    /// Its name.
    #[serde(rename = "id")]
    pub name: String,
    /// The revision that it pins.
    pub revision: u64,
    /// When it was made, RFC 3339.
    #[serde(rename = "_created_at")]
    pub created_at: String,
    /// Who created the snapshot, in the format of the audit log's `actor`.
    pub made_by: String,
    /// For an automatic snapshot, the operation that it precedes: `drop`, `restore`, `schema` or
    /// `change`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// When it expires, in RFC 3339. Without this, it is kept until it is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// The collections that it covers.
    pub collections: Vec<SnapshotCollection>,
    /// A [`SnapshotSql`], compressed with zstd and encoded in base64. Empty before version 0.2.0.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub sql: String,
}

/// A collection of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapshotCollection {
    /// Its name at the snapshot's revision.
    pub name: String,
    /// The collection's ID, or 0 if it did not exist when the snapshot was taken.
    pub id: u32,
    /// Its catalog record without vector centroids, compressed with zstd and encoded in base64.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub settings: String,
}

impl SnapshotCollection {
    pub(crate) fn of(collection: &Collection) -> Self {
        let settings = pack_message(&without_centers(collection));
        Self { name: collection.name.clone(), id: collection.id, settings }
    }

    /// Its settings, indexes and policies at the snapshot's revision.
    pub fn settings(&self) -> Option<Collection> {
        unpack_message(&self.settings)
    }
}

/// Serializes `message`, compresses it if possible, and encodes it in base64.
pub(crate) fn pack_message(message: &impl Message) -> String {
    let bytes = message.encode_to_vec();
    STANDARD.encode(zstd::bulk::compress(&bytes, ZSTD_LEVEL).unwrap_or(bytes))
}

fn unpack_message<M: Message + Default>(packed: &str) -> Option<M> {
    let mut bytes = STANDARD.decode(packed).ok()?;
    if bytes.starts_with(&ZSTD_MAGIC) {
        bytes = zstd::decode_all(&bytes[..]).ok()?;
    }
    M::decode(&bytes[..]).ok()
}

/// The record without the centroids of vector indexes. They take up to 512 KiB per index, and can
/// be trained again.
fn without_centers(collection: &Collection) -> Collection {
    let mut record = collection.clone();
    for vector in record.indexes.iter_mut().filter_map(|index| index.vector.as_mut()) {
        (vector.centers, vector.trained_documents, vector.next) = (Bytes::new(), 0, None);
    }
    record
}

impl NamedSnapshot {
    /// The collections that were partitions of `parent`.
    pub(crate) fn list_partitions(&self, parent: &str) -> Vec<&SnapshotCollection> {
        let is_partition = |saved: &&SnapshotCollection| {
            saved.settings().is_some_and(|it| it.parent_name() == Some(parent))
        };
        self.collections.iter().filter(is_partition).collect()
    }

    /// The collection that had this name.
    pub fn collection(&self, name: &str) -> Option<&SnapshotCollection> {
        self.collections.iter().find(|collection| collection.name == name)
    }

    /// If the table `dropped` was altered between this snapshot and its drop, returns the
    /// definition that it had in the snapshot. A restore then copies the rows to a new collection
    /// with that definition, because later snapshots may still need the altered one.
    pub(crate) fn find_earlier_definition(
        &self,
        catalog: &Catalog,
        dropped: &Collection,
    ) -> Option<Collection> {
        let saved = self.collections.iter().find(|it| it.id == dropped.id)?.settings()?;
        let saved_layout = RowLayout::of(saved.sql_table.as_deref())?;
        let last_layout = RowLayout::of(dropped.sql_table.as_deref())?;
        let revision = catalog.stable_revision(dropped.id, self.revision);
        let was_altered = !compare_columns(&saved, revision, dropped).is_empty()
            || saved.is_partitioned() != dropped.is_partitioned()
            || saved_layout.describe_difference(&last_layout).is_some();
        // The copied rows have exactly the saved columns.
        was_altered.then(|| Collection {
            column_changes: Vec::new(),
            dropped_fields: Vec::new(),
            client_history_start: 0,
            ..saved
        })
    }

    /// The shared SQL definitions and the values of sequences, if it has saved them.
    pub fn read_sql(&self) -> Option<SnapshotSql> {
        Some(&self.sql).filter(|packed| !packed.is_empty()).and_then(|it| unpack_message(it))
    }

    pub(crate) fn decode(body: &[u8]) -> Result<Self, Error> {
        serde_json::from_slice(body).map_err(|e| Error::malformed("a snapshot", e))
    }
}

/// The phase of a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RestoreState {
    /// It checks for problems. Nothing is written yet.
    #[default]
    Checking,
    /// It writes the differences.
    Writing,
    /// A write was rejected, so it writes the earlier state back.
    Reverting,
    /// It has finished, and readers see the restored data.
    Done,
    /// It has failed and changed nothing.
    Refused,
}

/// The document of a restore job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreJob {
    /// Its id.
    pub id: String,
    /// The name of the snapshot to restore.
    pub snapshot: String,
    /// The snapshot taken before the restore, which can undo it.
    pub undo: String,
    /// Who started the restore, in the format of the audit log's `actor`.
    pub made_by: String,
    /// The current phase.
    pub state: RestoreState,
    /// The collections to restore.
    pub collections: Vec<RestoreTarget>,
    /// The position of the current collection in `collections`.
    pub at: usize,
    /// The last ID that has been processed in that collection.
    pub after: String,
    /// The number of documents that were written, or restored with their dropped collection.
    pub written: u64,
    /// The number of documents that were deleted, or dropped with their collection.
    pub deleted: u64,
    /// The first problems that prevent the restore.
    pub problems: Vec<RestoreObstacle>,
    /// The total number of problems.
    pub problem_count: u64,
    /// The minimum value of each SQL sequence after the restore, by `schema.name`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sequences: BTreeMap<String, i64>,
    /// When this record expires, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// A collection that a restore writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreTarget {
    /// The name that it has at the end.
    pub name: String,
    /// The id of the collection that is written.
    pub id: u32,
    /// Whether the restore has created the collection.
    pub is_new: bool,
    /// Whether the collection is dropped at the end, because it did not exist in the snapshot.
    pub goes: bool,
    /// Whether sequence values are derived from the restored rows, because the table was recreated
    /// and the snapshot lacks them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub derives_sequences: bool,
}

/// A problem that prevents a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreObstacle {
    /// The collection's name.
    pub collection: String,
    /// The id of the document.
    pub id: String,
    /// A description of the problem.
    pub message: String,
}

impl RestoreJob {
    /// Whether it has ended.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, RestoreState::Done | RestoreState::Refused)
    }

    pub(crate) fn decode(body: &[u8]) -> Result<Self, Error> {
        serde_json::from_slice(body).map_err(|e| Error::malformed("a restore", e))
    }
}

/// Returns the automatic `snapshots` in eviction order, oldest first. Those that one of `restores`
/// has restored from come last, because they may be used again. The source and undo snapshots of a
/// running restore are omitted.
pub(crate) fn sort_for_eviction(
    mut snapshots: Vec<SnapshotSummary>,
    restores: &[RestoreJob],
) -> Vec<SnapshotSummary> {
    let is_source = |found: &SnapshotSummary, job: &RestoreJob| job.snapshot == found.name;
    snapshots.retain(|found| {
        let is_in_use = restores
            .iter()
            .any(|job| !job.has_ended() && (is_source(found, job) || job.undo == found.name));
        found.before.is_some() && !is_in_use
    });
    snapshots
        .sort_by_key(|found| (restores.iter().any(|job| is_source(found, job)), found.revision));
    snapshots
}

/// Truncates `message` to the length that a job stores. Messages can quote documents, and a job
/// that is too large to write would never end.
pub fn truncate_restore_error(message: &str) -> String {
    match message.char_indices().nth(OBSTACLE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &message[..end]),
        None => message.to_owned(),
    }
}

/// The fields of a document as they are stored, without its id and system fields.
pub(crate) fn stored_fields(document: &impl Serialize) -> Result<Bytes, Error> {
    let text = serde_json::to_vec(document).map_err(|e| Error::malformed("a snapshot", e))?;
    let value = json::parse(&text, &json::STORED).map_err(|e| Error::malformed("a snapshot", e))?;
    Ok(fields_of(value).to_bytes().into())
}

/// Rejects an invalid snapshot name. A number would be mistaken for a revision.
///
/// # Errors
/// A message that describes valid names.
pub fn check_name(name: &str) -> Result<(), input::Error> {
    let fits = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.'));
    if fits {
        return Ok(());
    }
    let message = "a snapshot name must start with a letter and have 1 to 64 characters from a-z, A-Z, 0-9, \
         `_`, `-` and `.`";
    Err(input::Error {
        kind: InputErrorKind::Malformed,
        code: "invalid_snapshot_name",
        message: message.to_owned(),
        path: "/name".to_owned(),
        index: None,
    })
}

/// Whether snapshots cover this collection, and restores can write to it.
pub(crate) fn is_covered(collection: &Collection) -> bool {
    !is_system(&collection.name) || is_file_collection(&collection.name)
}

/// Whether a collection is one of [`FILE_COLLECTIONS`].
pub(crate) fn is_file_collection(name: &str) -> bool {
    FILE_COLLECTIONS.contains(&name)
}

/// Returns the system name under which a collection is hidden from callers, as after a drop.
pub(crate) fn hidden_name(id: u32) -> String {
    format!("_dropped_{id}")
}

/// The pinned revisions of each collection. Garbage collection keeps the document versions that
/// were current at a pinned revision, even after the history retention has passed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SnapshotPins(BTreeMap<u32, Vec<u64>>);

impl SnapshotPins {
    /// Loads the pins of all named snapshots and running restores. `catalog` must have been read
    /// from `snapshot`, the key-value store's read view, because an older catalog could miss a pin.
    pub(crate) fn load(
        snapshot: &dyn KvSnapshot,
        catalog: &Catalog,
        index: &SnapshotIndex,
    ) -> Result<Self, Error> {
        let mut pins = Self::default();
        for collection in catalog.list_with(CollectionProperty::Restoring) {
            if let Some(restore) = collection.restore() {
                pins.add(collection.id, restore.before);
                pins.add(restore.source_id, restore.source_revision);
            }
        }
        let Some(snapshots) = catalog.get(SNAPSHOTS.name) else { return Ok(pins) };
        for found in &*index.all(snapshot, snapshots.id)? {
            for covered in &found.collections {
                pins.add(covered.id, catalog.stable_revision(covered.id, found.revision));
            }
        }
        Ok(pins)
    }

    fn add(&mut self, collection: u32, revision: u64) {
        let revisions = self.0.entry(collection).or_default();
        if let Err(at) = revisions.binary_search(&revision) {
            revisions.insert(at, revision);
        }
    }

    /// The pins of a collection, in ascending order.
    pub(crate) fn of(&self, collection: u32) -> &[u64] {
        self.0.get(&collection).map_or(&[], Vec::as_slice)
    }
}

/// Returns the latest pinned revision in `from..to`, the lifetime of a document version or index
/// entry. `pins` must be sorted.
pub(crate) fn last_pin(pins: &[u64], from: u64, to: u64) -> Option<u64> {
    let end_index = pins.partition_point(|pin| *pin < to);
    pins[..end_index].last().copied().filter(|pin| *pin >= from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pins_hold_what_was_in_force_at_them() {
        let pins = [5, 9];
        for (from, to, expected) in [
            (1, 5, None),
            (1, 6, Some(5)),
            (5, 6, Some(5)),
            (6, 9, None),
            (6, 10, Some(9)),
            (2, 20, Some(9)),
            (10, 20, None),
        ] {
            assert_eq!(last_pin(&pins, from, to), expected, "{from}..{to}");
        }
        assert_eq!(last_pin(&[], 1, 9), None);
    }

    #[test]
    fn snapshot_names_are_no_revisions() {
        for (name, is_one) in [
            ("before-v2", true),
            ("v1.2", true),
            ("7", false),
            ("-a", false),
            ("a b", false),
            ("", false),
        ] {
            assert_eq!(check_name(name).is_ok(), is_one, "{name}");
        }
    }

    #[test]
    fn snapshot_documents_are_read_as_written() {
        let settings = Collection { id: 7, name: "notes".into(), ..Collection::default() };
        let snapshot = NamedSnapshot {
            revision: 41,
            made_by: "admin".into(),
            collections: vec![SnapshotCollection::of(&settings)],
            ..NamedSnapshot::default()
        };
        let read = NamedSnapshot::decode(&stored_fields(&snapshot).unwrap()).unwrap();
        assert_eq!(read, snapshot);
        assert_eq!(read.collections[0].settings(), Some(settings));
    }
}
