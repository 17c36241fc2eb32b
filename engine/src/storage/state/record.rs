//! The state's value formats. A document is a small header followed by a packed row or by the JSON
//! that readers receive.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::{IndexChange, LoggedValue, PutDoc, RewriteDoc, RowRun};
use bytes::{Buf, Bytes};

use crate::storage::kv::{Error, KvSnapshot};
use crate::storage::state::body::{BodyView, PackedView, RecordBody, RowStamp};
use crate::storage::state::entry_role::EntryRole;
use crate::storage::state::keys;
use crate::storage::state::large_value::{LargeValue, ValueDigest, ValueReference};
use crate::storage::state::packed_row::{self, PackedRow, RowView};

const VERSION: u8 = 1;
/// The format version of a document whose header ends with a reserved `xmin`.
const VERSION_WITH_XMIN: u8 = 2;
/// The format versions in which the same headers precede the update time and a packed row.
const VERSION_PACKED: u8 = 3;
const VERSION_PACKED_WITH_XMIN: u8 = 4;
/// The format version of an event that lists former index entries.
const VERSION_WITH_ENTRIES: u8 = 2;
/// The format version of an event that includes the cumulative size of history.
const VERSION_WITH_BYTES: u8 = 3;
const VERSION_WITH_BYTES_AND_ENTRIES: u8 = 4;
/// The size of an event's key: the collection, the revision and the position.
const CHANGE_KEY_BYTES: usize = 16;
/// The size of an event's value before its ID: the format version, `kind`, `previous` and
/// `written`.
const CHANGE_HEADER_BYTES: usize = 18;

/// A document as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DocumentRecord {
    /// The revision that wrote this version.
    pub(crate) revision: u64,
    /// The document's creation time, in Unix milliseconds.
    pub(crate) created_ms: u64,
    /// The revision that its transaction had reserved as its `xmin`, or 0.
    pub(crate) reserved_xmin: u64,
    pub(crate) body: RecordBody,
}

impl DocumentRecord {
    const HEADER: usize = 17;
    const HEADER_WITH_XMIN: usize = Self::HEADER + 8;

    /// The revision by which SQL identifies the transaction that wrote this version.
    pub(crate) fn xmin(&self) -> u64 {
        if self.reserved_xmin == 0 { self.revision } else { self.reserved_xmin }
    }

    /// Encodes this version with its large values inside it, so that [`Self::decode_inline`] needs
    /// no store.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let inline;
        let content = match self.body.view() {
            BodyView::Json(json) => StoredContent::Json(json),
            BodyView::Packed(PackedView { id, stamp, row }) if row.has_large_values() => {
                inline = row.inline_values(id);
                StoredContent::Packed { updated_ms: stamp.updated_ms, row: &inline.bytes }
            }
            BodyView::Packed(PackedView { stamp, row, .. }) => {
                StoredContent::Packed { updated_ms: stamp.updated_ms, row: row.bytes }
            }
        };
        let Self { revision, created_ms, reserved_xmin, .. } = *self;
        RecordView { revision, created_ms, reserved_xmin, content }.encode()
    }

    /// Decodes the version that `snapshot` has for the document `id`.
    #[inline]
    pub(crate) fn decode(
        snapshot: &dyn KvSnapshot,
        collection: u32,
        id: &[u8],
        bytes: impl Into<Bytes>,
    ) -> Result<Self, Error> {
        Self::decode_with(id, bytes.into(), |row| row.open_values(snapshot, collection))
    }

    /// Like [`Self::decode`], for the document at `key` in `doc`.
    #[inline]
    pub(crate) fn decode_pair(
        snapshot: &dyn KvSnapshot,
        key: &[u8],
        bytes: impl Into<Bytes>,
    ) -> Result<Self, Error> {
        Self::decode(snapshot, keys::doc_collection(key), keys::doc_id(key), bytes)
    }

    /// Like [`Self::decode_pair`], but takes a snapshot only for a row with large values.
    #[inline]
    pub(crate) fn decode_latest(
        take_snapshot: impl FnOnce() -> Arc<dyn KvSnapshot>,
        key: &[u8],
        bytes: Bytes,
    ) -> Result<Self, Error> {
        Self::decode_with(keys::doc_id(key), bytes, |row| {
            row.open_values(&*take_snapshot(), keys::doc_collection(key))
        })
    }

    /// Decodes a version that has no large values.
    pub(crate) fn decode_inline(id: &[u8], bytes: impl Into<Bytes>) -> Result<Self, Error> {
        Self::decode_with(id, bytes.into(), |row| row.attach_values(|_| None))
    }

    #[inline]
    fn decode_with(
        id: &[u8],
        mut bytes: Bytes,
        attach_values: impl FnOnce(&mut PackedRow) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let RecordView { revision, created_ms, reserved_xmin, content } =
            RecordView::parse(&bytes)?;
        // Advance in place, because slicing would create a second owner of the buffer.
        let body = match content {
            StoredContent::Json(json) => {
                let header_bytes = bytes.len() - json.len();
                bytes.advance(header_bytes);
                RecordBody::Json(bytes)
            }
            StoredContent::Packed { updated_ms, row } => {
                let header_bytes = bytes.len() - row.len();
                bytes.advance(header_bytes);
                let mut row = PackedRow::parse(bytes)?;
                if row.view().has_large_values() {
                    attach_values(&mut row)?;
                }
                RecordBody::from_parts(id, RowStamp { revision, created_ms, updated_ms }, row)
            }
        };
        Ok(Self { revision, created_ms, reserved_xmin, body })
    }

    /// The version that `put` writes at `revision`. Fails if it shares a large value with the
    /// version that it replaces, unless that is passed as `replaced`.
    pub(crate) fn from_put(
        put: &PutDoc,
        revision: u64,
        replaced: Option<&Self>,
    ) -> Result<Self, Error> {
        let replaced = replaced.and_then(|it| it.body.packed_row());
        Self::from_put_with(put, revision, |reference| {
            match put.large_values.iter().find(|it| it.digest == reference.digest[..]) {
                Some(logged) => Some(LargeValue::in_memory(reference, logged.content.clone())),
                None => replaced?.find_equal_value(&reference.digest).cloned(),
            }
        })
    }

    fn from_put_with(
        put: &PutDoc,
        revision: u64,
        find_value: impl FnMut(ValueReference) -> Option<LargeValue>,
    ) -> Result<Self, Error> {
        let PutDoc { created_ms, updated_ms, reserved_xmin, .. } = *put;
        let body = if put.packed_row.is_empty() {
            RecordBody::Json(put.body.clone())
        } else {
            let mut row = PackedRow::parse(put.packed_row.clone())?;
            if row.view().has_large_values() {
                row.attach_values(find_value)?;
            }
            RecordBody::from_parts(&put.id, RowStamp { revision, created_ms, updated_ms }, row)
        };
        Ok(Self { revision, created_ms, reserved_xmin, body })
    }

    /// The effect that writes this version over `replaced`.
    #[inline]
    pub(crate) fn to_put(
        &self,
        collection_id: u32,
        id: Bytes,
        replaced: Option<&Self>,
        indexes: Vec<IndexChange>,
    ) -> PutDoc {
        let Self { created_ms, reserved_xmin, .. } = *self;
        let LoggedBody { body, packed_row, updated_ms } = LoggedBody::new(&self.body);
        let large_values =
            if self.body.has_large_values() { self.log_new_values(replaced) } else { Vec::new() };
        PutDoc {
            collection_id,
            id,
            body,
            previous_revision: replaced.map_or(0, |replaced| replaced.revision),
            created_ms,
            indexes,
            reserved_xmin,
            packed_row,
            updated_ms,
            large_values,
        }
    }

    /// The large values that `replaced` lacks.
    pub(crate) fn list_new_values<'r>(
        &'r self,
        replaced: Option<&'r Self>,
    ) -> impl Iterator<Item = &'r LargeValue> {
        let replaced = replaced.and_then(|it| it.body.packed_row());
        self.body.packed_row().into_iter().flat_map(move |row| row.list_new_values(replaced))
    }

    #[cold]
    fn log_new_values(&self, replaced: Option<&Self>) -> Vec<LoggedValue> {
        let logged = self.list_new_values(replaced).map(|value| LoggedValue {
            digest: Bytes::copy_from_slice(&value.reference.digest),
            content: value.content().clone(),
        });
        logged.collect()
    }
}

/// The effect that replaces the body of the version at `revision`.
pub(crate) fn describe_rewrite(
    collection_id: u32,
    id: Bytes,
    revision: u64,
    body: &RecordBody,
) -> RewriteDoc {
    let LoggedBody { body, packed_row, updated_ms } = LoggedBody::new(body);
    RewriteDoc { collection_id, id, revision, body, packed_row, updated_ms }
}

/// Renders the documents of a log, for tools that read it from its start.
#[derive(Clone, Debug, Default)]
pub struct LogRenderer {
    /// All large values so far, because an update does not log those that it keeps.
    values: BTreeMap<ValueDigest, Bytes>,
}

impl LogRenderer {
    /// The JSON of the document that `put` writes at `revision`.
    ///
    /// # Errors
    /// When its packed row is damaged, or has a large value that no earlier call has seen.
    pub fn render(&mut self, put: &PutDoc, revision: u64) -> Result<Bytes, Error> {
        for value in &put.large_values {
            let digest = value.digest[..].try_into().map_err(|_| corruption_error("digest"))?;
            self.values.insert(digest, value.content.clone());
        }
        let record = DocumentRecord::from_put_with(put, revision, |reference| {
            Some(LargeValue::in_memory(reference, self.values.get(&reference.digest)?.clone()))
        });
        Ok(record?.body.into_json())
    }
}

/// The fields in which an effect holds a body.
struct LoggedBody {
    body: Bytes,
    packed_row: Bytes,
    updated_ms: u64,
}

impl LoggedBody {
    #[inline]
    fn new(body: &RecordBody) -> Self {
        match body {
            RecordBody::Json(json) => {
                Self { body: json.clone(), packed_row: Bytes::new(), updated_ms: 0 }
            }
            RecordBody::Packed(packed) => Self {
                body: Bytes::new(),
                packed_row: packed.row.bytes.clone(),
                updated_ms: packed.stamp.updated_ms,
            },
        }
    }
}

/// A borrowed [`DocumentRecord`] whose body has not been examined.
#[derive(Clone, Copy)]
pub(crate) struct RecordView<'a> {
    pub(crate) revision: u64,
    created_ms: u64,
    reserved_xmin: u64,
    content: StoredContent<'a>,
}

#[derive(Clone, Copy)]
enum StoredContent<'a> {
    Json(&'a [u8]),
    Packed { updated_ms: u64, row: &'a [u8] },
}

impl<'a> StoredContent<'a> {
    #[inline]
    fn from_effect(json: &'a [u8], row: &'a [u8], updated_ms: u64) -> Self {
        if row.is_empty() { Self::Json(json) } else { Self::Packed { updated_ms, row } }
    }
}

impl<'a> RecordView<'a> {
    #[inline]
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        Self::parse_header(bytes).ok_or_else(|| corruption_error("document"))
    }

    #[inline]
    fn parse_header(bytes: &'a [u8]) -> Option<Self> {
        let version = *bytes.first()?;
        let (reserved_xmin, size_bytes) = match version {
            VERSION | VERSION_PACKED => (0, DocumentRecord::HEADER),
            VERSION_WITH_XMIN | VERSION_PACKED_WITH_XMIN => {
                (read_u64(bytes, DocumentRecord::HEADER)?, DocumentRecord::HEADER_WITH_XMIN)
            }
            _ => return None,
        };
        let rest = bytes.get(size_bytes..)?;
        let content = if version < VERSION_PACKED {
            StoredContent::Json(rest)
        } else {
            StoredContent::Packed { updated_ms: read_u64(rest, 0)?, row: &rest[8..] }
        };
        let revision = read_u64(bytes, 1)?;
        let created_ms = read_u64(bytes, 9)?;
        Some(Self { revision, created_ms, reserved_xmin, content })
    }

    /// The version that `put` writes at `revision`.
    #[inline]
    pub(crate) fn from_put(put: &'a PutDoc, revision: u64) -> Self {
        let content = StoredContent::from_effect(&put.body, &put.packed_row, put.updated_ms);
        Self { revision, created_ms: put.created_ms, reserved_xmin: put.reserved_xmin, content }
    }

    /// The version of a `row` that `run` inserts at `revision`.
    #[inline]
    pub(crate) fn from_run(run: &RowRun, row: &'a [u8], revision: u64) -> Self {
        let content = StoredContent::Packed { updated_ms: run.created_ms, row };
        Self { revision, created_ms: run.created_ms, reserved_xmin: run.reserved_xmin, content }
    }

    /// This version with the body of `rewrite`.
    pub(crate) fn rewrite(self, rewrite: &'a RewriteDoc) -> Self {
        let content =
            StoredContent::from_effect(&rewrite.body, &rewrite.packed_row, rewrite.updated_ms);
        Self { content, ..self }
    }

    /// This version with the same row in another encoding.
    pub(crate) fn with_row(self, row: &'a [u8]) -> Self {
        match self.content {
            StoredContent::Json(_) => self,
            StoredContent::Packed { updated_ms, .. } => {
                Self { content: StoredContent::Packed { updated_ms, row }, ..self }
            }
        }
    }

    #[inline]
    pub(crate) fn has_large_values(&self) -> bool {
        match self.content {
            StoredContent::Json(_) => false,
            StoredContent::Packed { row, .. } => packed_row::has_large_values(row),
        }
    }

    /// The row, if it has large values. Only their references can be read from it.
    #[inline]
    pub(crate) fn find_referring_row(&self) -> Result<Option<RowView<'a>>, Error> {
        match self.content {
            StoredContent::Packed { row, .. } if self.has_large_values() => {
                RowView::parse(row).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The references to large values.
    #[inline]
    pub(crate) fn list_references(&self) -> Result<Vec<ValueReference>, Error> {
        let Some(row) = self.find_referring_row()? else { return Ok(Vec::new()) };
        Ok(row.list_references().map(|(_, reference)| reference).collect())
    }

    /// The body, given that this is a version of the document `id`. Fails for a row with large
    /// values, which must be decoded as a [`DocumentRecord`].
    #[inline]
    pub(crate) fn body(&self, id: &'a [u8]) -> Result<BodyView<'a>, Error> {
        if self.has_large_values() {
            return Err(corruption_error("reference to a large value"));
        }
        Ok(match self.content {
            StoredContent::Json(json) => BodyView::Json(json),
            StoredContent::Packed { updated_ms, row } => {
                let stamp =
                    RowStamp { revision: self.revision, created_ms: self.created_ms, updated_ms };
                BodyView::Packed(PackedView { id, stamp, row: RowView::parse(row)? })
            }
        })
    }

    /// The size of the document as JSON, which statistics and quotas count.
    #[inline]
    pub(crate) fn measure_json(&self) -> Result<usize, Error> {
        Ok(match self.content {
            StoredContent::Json(json) => json.len(),
            StoredContent::Packed { row, .. } => RowView::parse(row)?.measure_json(self.revision),
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }

    /// Appends the stored form to `bytes`.
    #[inline]
    pub(crate) fn write(&self, bytes: &mut Vec<u8>) {
        let has_xmin = self.reserved_xmin != 0;
        let (version, content_bytes) = match self.content {
            StoredContent::Json(json) if has_xmin => (VERSION_WITH_XMIN, json.len()),
            StoredContent::Json(json) => (VERSION, json.len()),
            StoredContent::Packed { row, .. } if has_xmin => {
                (VERSION_PACKED_WITH_XMIN, 8 + row.len())
            }
            StoredContent::Packed { row, .. } => (VERSION_PACKED, 8 + row.len()),
        };
        let header_bytes =
            if has_xmin { DocumentRecord::HEADER_WITH_XMIN } else { DocumentRecord::HEADER };
        bytes.reserve_exact(header_bytes + content_bytes);
        bytes.push(version);
        bytes.extend_from_slice(&self.revision.to_le_bytes());
        bytes.extend_from_slice(&self.created_ms.to_le_bytes());
        if has_xmin {
            bytes.extend_from_slice(&self.reserved_xmin.to_le_bytes());
        }
        match self.content {
            StoredContent::Json(json) => bytes.extend_from_slice(json),
            StoredContent::Packed { updated_ms, row } => {
                bytes.extend_from_slice(&updated_ms.to_le_bytes());
                bytes.extend_from_slice(row);
            }
        }
    }
}

/// An earlier version, which was current from the revision in its key until `to` (exclusive).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HistoryRecord {
    /// The revision that replaced or deleted this version.
    pub(crate) to: u64,
    /// The version itself.
    pub(crate) document: DocumentRecord,
}

impl HistoryRecord {
    /// Encodes the version whose encoded [`DocumentRecord`] is `document`.
    pub(crate) fn encode(to: u64, document: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(8 + document.len());
        bytes.extend_from_slice(&to.to_le_bytes());
        bytes.extend_from_slice(document);
        bytes
    }

    /// Decodes a version that `snapshot` has in the history of the document `id`.
    pub(crate) fn decode(
        snapshot: &dyn KvSnapshot,
        collection: u32,
        id: &[u8],
        mut bytes: Vec<u8>,
    ) -> Result<Self, Error> {
        let to = read_u64(&bytes, 0).ok_or_else(|| corruption_error("earlier version"))?;
        Ok(Self {
            to,
            document: DocumentRecord::decode(snapshot, collection, id, bytes.split_off(8))?,
        })
    }

    /// Returns the end of the interval and the encoded [`DocumentRecord`] without copying.
    pub(crate) fn split(bytes: &[u8]) -> Result<(u64, &[u8]), Error> {
        Ok((Self::decode_to(bytes)?, &bytes[8..]))
    }

    /// Decodes only the end of the interval, which is all that most readers need.
    pub(crate) fn decode_to(bytes: &[u8]) -> Result<u64, Error> {
        read_u64(bytes, 0).ok_or_else(|| corruption_error("earlier version"))
    }
}

/// Kind of change to a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It did not exist before.
    Insert,
    /// It was replaced or patched.
    Update,
    /// It was deleted.
    Delete,
}

/// A change feed event. The before and after images are in `doc` and `history`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChangeRecord {
    pub(crate) kind: ChangeKind,
    /// The revision of the previous version, or 0 if there was none.
    pub(crate) previous: u64,
    pub(crate) id: Bytes,
    /// The cumulative size of the collection's history ([`ChangeRecord::bytes`]) up to and
    /// including this event, or 0 if the event predates this counter.
    pub(crate) written: u64,
    /// The `index_history` keys of the entries and large values that this change removed. They are
    /// garbage-collected with the event. After `TRUNCATE`, they can be those of other documents.
    pub(crate) former_entries: Vec<Vec<u8>>,
}

impl ChangeRecord {
    /// Size of the event in the feed, with the former index entries.
    pub(crate) fn bytes(&self) -> u64 {
        // Each former entry's key is stored twice: in `index_history` with its value, and in this
        // event with a four-byte length.
        let entries =
            self.former_entries.iter().map(|entry| 2 * entry.len() + 4 + IndexEntry::BYTES);
        (CHANGE_KEY_BYTES + CHANGE_HEADER_BYTES + self.id.len() + entries.sum::<usize>()) as u64
    }

    /// Appends the stored form to `bytes`.
    pub(crate) fn write(&self, bytes: &mut Vec<u8>) {
        let kind = match self.kind {
            ChangeKind::Insert => 1,
            ChangeKind::Update => 2,
            ChangeKind::Delete => 3,
        };
        // The layout is: version (1 byte), kind (1), `previous` (8), `written` (8, unless it is
        // zero) and the ID. If former entries follow, the ID and each entry have a length prefix.
        let version = match (self.written != 0, self.former_entries.is_empty()) {
            (false, true) => VERSION,
            (false, false) => VERSION_WITH_ENTRIES,
            (true, true) => VERSION_WITH_BYTES,
            (true, false) => VERSION_WITH_BYTES_AND_ENTRIES,
        };
        bytes.reserve(CHANGE_HEADER_BYTES + self.id.len());
        bytes.extend_from_slice(&[version, kind]);
        bytes.extend_from_slice(&self.previous.to_le_bytes());
        if self.written != 0 {
            bytes.extend_from_slice(&self.written.to_le_bytes());
        }
        if self.former_entries.is_empty() {
            bytes.extend_from_slice(&self.id);
            return;
        }
        for part in std::iter::once(&*self.id).chain(self.former_entries.iter().map(Vec::as_slice))
        {
            bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
            bytes.extend_from_slice(part);
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (has_written, with_entries) = match bytes.first() {
            Some(&VERSION) => (false, false),
            Some(&VERSION_WITH_ENTRIES) => (false, true),
            Some(&VERSION_WITH_BYTES) => (true, false),
            Some(&VERSION_WITH_BYTES_AND_ENTRIES) => (true, true),
            _ => return Err(corruption_error("change")),
        };
        let kind = match bytes.get(1) {
            Some(1) => ChangeKind::Insert,
            Some(2) => ChangeKind::Update,
            Some(3) => ChangeKind::Delete,
            _ => return Err(corruption_error("change")),
        };
        let previous = read_u64(bytes, 2).ok_or_else(|| corruption_error("change"))?;
        let written = if has_written {
            read_u64(bytes, 10).ok_or_else(|| corruption_error("change"))?
        } else {
            0
        };
        let mut rest = &bytes[if has_written { 18 } else { 10 }..];
        if !with_entries {
            let id = Bytes::copy_from_slice(rest);
            return Ok(Self { kind, previous, written, id, former_entries: Vec::new() });
        }
        let mut parts = Vec::new();
        while let Some((length, after)) = rest.split_first_chunk::<4>() {
            let (part, after) = after
                .split_at_checked(u32::from_le_bytes(*length) as usize)
                .ok_or_else(|| corruption_error("change"))?;
            parts.push(part.to_vec());
            rest = after;
        }
        if parts.is_empty() || !rest.is_empty() {
            return Err(corruption_error("change"));
        }
        Ok(Self { kind, previous, written, id: parts.remove(0).into(), former_entries: parts })
    }
}

/// The value of an index entry: its role, and the revision that added it or, for a former entry,
/// removed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    pub(crate) revision: u64,
    pub(crate) role: EntryRole,
}

impl IndexEntry {
    /// Size of the value.
    const BYTES: usize = 9;

    pub(crate) fn encode(self) -> Vec<u8> {
        self.to_bytes().to_vec()
    }

    pub(crate) fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [self.role.byte(); Self::BYTES];
        bytes[..8].copy_from_slice(&self.revision.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let found = read_u64(bytes, 0)
            .zip(bytes.get(8).copied().and_then(EntryRole::from_byte))
            .filter(|_| bytes.len() == Self::BYTES);
        let (revision, role) = found.ok_or_else(|| corruption_error("index entry"))?;
        Ok(Self { revision, role })
    }
}

/// Decodes a value that is a single number: a watermark, a session ID or a second's last revision.
pub(crate) fn number(bytes: &[u8]) -> Result<u64, Error> {
    Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| corruption_error("number"))?))
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}

pub(super) fn corruption_error(what: &'static str) -> Error {
    Error::corruption(
        "reading the state",
        format!("a stored {what} has a format that this version does not support"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::kv::EmptySnapshot;

    #[test]
    fn records_decode_as_encoded() {
        let document = DocumentRecord {
            revision: 7,
            created_ms: 9,
            reserved_xmin: 0,
            body: Bytes::from_static(b"{}").into(),
        };
        let reserved = DocumentRecord { reserved_xmin: 5, ..document.clone() };
        let encoded = reserved.encode();
        let view = RecordView::parse(&encoded).unwrap();
        assert_eq!(view.revision, 7);
        assert!(matches!(view.body(b"x"), Ok(BodyView::Json(b"{}"))));
        assert!(RecordView::parse(&encoded[..DocumentRecord::HEADER]).is_err());
        assert_eq!(DocumentRecord::decode_inline(b"x", encoded).ok(), Some(reserved));
        let past = HistoryRecord::encode(8, &document.encode());
        assert_eq!(DocumentRecord::decode_inline(b"x", document.encode()).unwrap(), document);
        assert_eq!(HistoryRecord::decode_to(&past).ok(), Some(8));
        assert_eq!(
            HistoryRecord::decode(&EmptySnapshot, 1, b"x", past).ok(),
            Some(HistoryRecord { to: 8, document })
        );
        for former_entries in [vec![], vec![b"one".to_vec(), vec![]]] {
            for written in [0, 9] {
                let (id, former_entries) = (Bytes::from_static(b"x"), former_entries.clone());
                let change = ChangeRecord {
                    kind: ChangeKind::Delete,
                    previous: 3,
                    written,
                    id,
                    former_entries,
                };
                let mut stored = Vec::new();
                change.write(&mut stored);
                assert_eq!(ChangeRecord::decode(&stored).ok(), Some(change));
            }
        }
        let entry = IndexEntry { revision: 7, role: EntryRole::WHOLE };
        assert_eq!(IndexEntry::decode(&entry.encode()).ok(), Some(entry));
    }

    #[test]
    fn damaged_records_are_errors() {
        assert!(DocumentRecord::decode_inline(b"x", vec![]).is_err());
        assert!(DocumentRecord::decode_inline(b"x", vec![9; 30]).is_err());
        assert!(HistoryRecord::decode(&EmptySnapshot, 1, b"x", vec![1, 2]).is_err());
        assert!(ChangeRecord::decode(&[VERSION, 7, 0, 0]).is_err());
        assert!(
            ChangeRecord::decode(&[VERSION_WITH_ENTRIES, 1, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 1])
                .is_err()
        );
        assert!(IndexEntry::decode(&[0; 8]).is_err() && IndexEntry::decode(&[0x80; 9]).is_err());
        assert!(number(&[0; 7]).is_err());
    }
}
