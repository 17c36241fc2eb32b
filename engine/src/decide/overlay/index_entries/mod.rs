//! Computes the index entries that a document write adds and removes, and enforces unique indexes.
//! The entries are part of the logged effect, so apply never parses a document.

mod packed;

use aerodb_proto::refusal_reason::Kind as ReasonKind;
use aerodb_proto::{IndexChange, Refusal, Violation};
use bytes::Bytes;

use self::packed::EntryBuffers;
pub(in crate::decide) use self::packed::{bound_entry_bytes, read_unique_value};
use super::Overlay;
use crate::base::levels::UPGRADE_UNFINISHED;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::write::references;
use crate::document::body::BodyReader;
use crate::document::index::{EntryRole, IndexEntries, IndexingError};
use crate::document::json::{MemberNames, Value};
use crate::planted;
use crate::storage::error::Error;
use crate::storage::state::body::RecordBody;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

/// The number of text index entries that count as one ordinary entry.
const WORDS_PER_ENTRY: usize = 8;

/// The size of an entry without its values: its protobuf framing, and the ID in its key.
const ENTRY_OVERHEAD_BYTES: usize = 16;

/// Changes by one command to the index entries of one document.
pub(in crate::decide) struct IndexChangeSet {
    pub(in crate::decide) indexes: Vec<IndexChange>,
    /// The index keys of the unique values that the document no longer has.
    freed: Vec<Vec<u8>>,
    /// The index keys of its new unique values, each with the name of the index.
    claimed: Vec<(Vec<u8>, String)>,
}

/// Approximate size of a change in the log.
pub(in crate::decide) fn measure_bytes(change: &IndexChange) -> usize {
    change.removed.iter().chain(&change.added).map(|entry| entry.len() + ENTRY_OVERHEAD_BYTES).sum()
}

/// Returns how many entries a change counts against the command's limit. Full-text entries (one per
/// word) have a lower weight, because they are numerous and short, and mostly belong to new
/// documents, which need no lookups.
pub(in crate::decide) fn count_weighted_entries(change: &IndexChange) -> usize {
    let is_word = |entry: &&Bytes| {
        let role = entry.first().and_then(|role| EntryRole::from_byte(*role));
        matches!(role, Some(EntryRole::Word(_)))
    };
    let all = change.removed.len() + change.added.len();
    let words = change.removed.iter().chain(&change.added).filter(is_word).count();
    all - words + words / WORDS_PER_ENTRY
}

impl IndexChangeSet {
    /// Whether the change releases or claims a value of a unique index.
    pub(in crate::decide) fn is_unique(&self) -> bool {
        !self.freed.is_empty() || !self.claimed.is_empty()
    }

    /// The index keys of the unique values that the change claims, without the document's ID.
    pub(in crate::decide) fn list_claimed(&self) -> impl Iterator<Item = &[u8]> {
        self.claimed.iter().map(|(key, _)| key.as_slice())
    }
}

/// Reads the indexed fields of successive documents.
#[derive(Default)]
pub(in crate::decide) struct IndexFieldReader {
    /// The last document's collection, and readers for the versions before and after a change.
    readers: Option<(u32, BodyReader, BodyReader)>,
    buffers: EntryBuffers,
}

impl IndexFieldReader {
    /// Copies the ID for an effect into the memory that the entries share.
    pub(in crate::decide) fn copy_id(&mut self, id: &str) -> Bytes {
        self.buffers.shared.copy(id.as_bytes())
    }
}

fn select_readers<'r>(
    readers: &'r mut Option<(u32, BodyReader, BodyReader)>,
    collection: u32,
    members: &MemberNames,
) -> (&'r mut BodyReader, &'r mut BodyReader) {
    if readers.as_ref().is_some_and(|(id, ..)| *id != collection) {
        *readers = None;
    }
    let new = || (collection, BodyReader::new(members.clone()), BodyReader::new(members.clone()));
    let (_, base, now) = readers.get_or_insert_with(new);
    (base, now)
}

fn read_indexed_fields<'r>(
    reader: &'r mut BodyReader,
    document: Option<&DocumentRecord>,
) -> Result<Option<&'r Value>, Error> {
    let read = document.map(|document| reader.read_view(document.body.view())).transpose();
    read.map_err(|e| Error::malformed("a document", e))
}

/// Whether a member certainly has the same index entries as before. `==` does not tell `0.0` from
/// `-0.0`, so values that can contain floats count as changed.
fn is_unchanged(before: Option<&Value>, after: Option<&Value>) -> bool {
    let is_plain =
        |it: &Value| matches!(it, Value::Null | Value::Bool(_) | Value::Int(_) | Value::String(_));
    before == after
        && match before {
            Some(Value::Array(items)) => items.iter().all(is_plain),
            other => other.is_none_or(is_plain),
        }
}

/// Computes the changes to the indexes of `collection` when a document changes from version `base`
/// to version `now`. `None` means that the document does not exist.
pub(in crate::decide) fn compute_changes(
    overlay: &Overlay,
    field_reader: &mut IndexFieldReader,
    collection: u32,
    id: &str,
    base: Option<&DocumentRecord>,
    now: Option<&DocumentRecord>,
) -> Result<IndexChangeSet, DecideError> {
    let mut changes =
        IndexChangeSet { indexes: Vec::new(), freed: Vec::new(), claimed: Vec::new() };
    let indexes = overlay.catalog().indexes(collection);
    let Some(members) = overlay.catalog().indexed_members(collection) else { return Ok(changes) };
    // Load large values into copies, because the staged versions are kept.
    let copies;
    let (base, now) = if base.iter().chain(&now).any(|it| it.body.has_large_values()) {
        copies = (base.cloned(), now.cloned());
        (copies.0.as_ref(), copies.1.as_ref())
    } else {
        (base, now)
    };
    let is_packed =
        matches!(now.or(base), Some(DocumentRecord { body: RecordBody::Packed(_), .. }));
    // The fields are read when the first index needs them.
    let mut unused_readers = Some(&mut field_reader.readers);
    let mut base_fields = None;
    let mut now_fields = None;
    for index in indexes.iter().filter(|index| index.is_kept()) {
        let has_base_entries = !overlay.lacks_stored_entries(collection, id, index);
        if is_packed {
            let base = if has_base_entries { base } else { None };
            if changes.add_packed(collection, index, base, now, &mut field_reader.buffers).is_some()
            {
                continue;
            }
        }
        if let Some(readers) = unused_readers.take() {
            let (base_reader, now_reader) = select_readers(readers, collection, members);
            base_fields = read_indexed_fields(base_reader, base)?;
            now_fields = read_indexed_fields(now_reader, now)?;
        }
        let base = if has_base_entries { base_fields } else { None };
        let now = now_fields;
        if let Some(now) = now {
            index
                .check_level(now, overlay.feature_level())
                .map_err(|indexing_error| refuse_unindexable(&indexing_error))?;
        }
        let entry = &mut field_reader.buffers.scratch;
        // Fast path for an insert: there is nothing to compare, and no unique value to claim.
        if let (None, Some(now), false) = (base, now, index.definition.unique) {
            let added = index
                .new_entries(now, entry)
                .map_err(|indexing_error| refuse_unindexable(&indexing_error))?;
            if !added.is_empty() {
                let (removed, building) = (Vec::new(), index.is_incomplete());
                changes.indexes.push(IndexChange {
                    index_id: index.definition.id,
                    id_form: index.id_form().into(),
                    removed,
                    added,
                    building,
                });
            }
            continue;
        }
        // The same holds for a delete. A version that cannot be indexed has no entries to remove.
        if let (Some(base), None, false) = (base, now, index.definition.unique) {
            let removed = index.new_entries(base, entry).unwrap_or_default();
            if !removed.is_empty() {
                changes.indexes.push(IndexChange {
                    index_id: index.definition.id,
                    id_form: index.id_form().into(),
                    removed,
                    added: Vec::new(),
                    building: index.is_incomplete(),
                });
            }
            continue;
        }
        // Skip a complete index if none of the fields that it reads has changed.
        if let (Some(base), Some(now)) = (base, now)
            && !index.is_incomplete()
            && !index.is_building()
            && index
                .members
                .names()
                .all(|name| is_unchanged(base.get_verbatim(name), now.get_verbatim(name)))
        {
            continue;
        }
        let entries = |document: Option<&Value>| match document {
            Some(document) => index.entries(document),
            None => Ok(IndexEntries::new()),
        };
        // Refuse a value that the index cannot compare, unless the old version had one too: an
        // earlier release accepted such values, and their documents must stay writable.
        let was_accepted = || {
            !index.is_building() && base.is_some_and(|base| index.check_comparable(base).is_err())
        };
        if let Some(Err(indexing_error)) = now.map(|now| index.check_comparable(now))
            && !was_accepted()
        {
            return Err(refuse_unindexable(&indexing_error).into());
        }
        // If the old version predates the index and cannot be indexed, it has no entries to remove.
        // The index build reports that error.
        let (before, after) = (
            entries(base).unwrap_or_default(),
            entries(now).map_err(|indexing_error| refuse_unindexable(&indexing_error))?,
        );
        // An incomplete index may lack the old entries, so all entries are removed and added again.
        // Otherwise only the differences are logged.
        let building = index.is_incomplete();
        let without = |all: &IndexEntries, other: &IndexEntries| -> Vec<Bytes> {
            let differs = |(values, role): &(&Vec<u8>, &EntryRole)| {
                building || other.get(*values) != Some(*role)
            };
            all.iter().filter(differs).map(|(values, role)| role.entry(values)).collect()
        };
        let removed = without(&before, &after);
        let added = without(&after, &before);
        if index.definition.unique {
            let key = |values: &[u8]| keys::index_position(collection, index.definition.id, values);
            // Lists the keys of the unique values that are in `entries` but not in `other`.
            let claims = |entries: &IndexEntries, other: &IndexEntries| -> Vec<Vec<u8>> {
                let new = entries.keys().filter(|values| building || !other.contains_key(*values));
                new.filter(|values| index.claims(values)).map(|values| key(values)).collect()
            };
            changes.freed.extend(claims(&before, &after));
            changes.claimed.extend(
                claims(&after, &before).into_iter().map(|key| (key, index.definition.name.clone())),
            );
        }
        if !removed.is_empty() || !added.is_empty() {
            changes.indexes.push(IndexChange {
                index_id: index.definition.id,
                id_form: index.id_form().into(),
                removed,
                added,
                building,
            });
        }
    }
    if planted!("deleted-stays-indexed") && now.is_none() {
        changes.indexes.clear();
    }
    Ok(changes)
}

/// Stages the new owners of unique values, or fails if a value belongs to another document. All
/// values are released before any is claimed, so that two documents can swap values in one
/// transaction.
pub(in crate::decide) fn claim_unique_values(
    overlay: &mut Overlay,
    documents: &[(String, IndexChangeSet)],
) -> Result<(), DecideError> {
    for (id, changes) in documents {
        for key in &changes.freed {
            // During a build, the value may not be in the index yet, or may belong to another
            // document.
            if overlay.owner(key)?.as_deref() == Some(id) {
                overlay.stage_owner(key.clone(), None);
            }
        }
    }
    for (id, changes) in documents {
        for (key, index) in &changes.claimed {
            if overlay.owner(key)?.is_some_and(|owner| owner != *id) && !planted!("unique-ignored")
            {
                return Err(refuse_duplicate(id, index).into());
            }
            overlay.stage_owner(key.clone(), Some(id.clone()));
        }
    }
    Ok(())
}

/// The refusal of the document `id`, whose value another document has in the unique `index`.
pub(in crate::decide) fn refuse_duplicate(id: &str, index: &str) -> Refusal {
    Refusal {
        document_id: id.to_owned(),
        reason: ReasonKind::UniqueIndex(index.to_owned()).into_field(),
        ..refusal("unique_violation", format!("duplicate value violates unique index {index:?}"))
    }
}

fn refuse_unindexable(indexing_error: &IndexingError) -> Refusal {
    let detail = indexing_error.to_string();
    match indexing_error {
        // Geospatial and vector indexes constrain their field as a schema does.
        IndexingError::NoPlace { path, .. } | IndexingError::InvalidVector { path, .. } => {
            let (path, message) = (references::pointer_to(path), detail.clone());
            let violations =
                vec![Violation { path, keyword: "format".into(), message, reason: None }];
            Refusal { violations, ..refusal("schema_violation", detail) }
        }
        IndexingError::NeedsUpgrade(_) => refusal(UPGRADE_UNFINISHED, detail),
        _ => refusal("index_entry_too_large", detail),
    }
}
