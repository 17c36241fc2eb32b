//! The *body* of a document version, which is stored as JSON or as a packed row (`packed_row.rs`).
//! Every byte slice that these types return is JSON, and every length is that of the JSON, so
//! readers do not depend on the stored format.

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use smallvec::SmallVec;

use super::packed_row::{PackedRow, RowView};
use super::row_cell::write_unsigned;
use crate::base::json_string::{measure_string, write_utf8};
use crate::base::time::{RFC3339_BYTES, rfc3339_bytes};

/// The values of a version's system fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowStamp {
    pub(crate) revision: u64,
    pub(crate) created_ms: u64,
    pub(crate) updated_ms: u64,
}

/// Appends the start of a document's JSON: the opening brace, the ID and the system fields.
pub(crate) fn write_header(id: &[u8], stamp: RowStamp, out: &mut Vec<u8>) {
    let RowStamp { revision, created_ms, updated_ms } = stamp;
    out.extend_from_slice(b"{\"id\":");
    write_utf8(id, out);
    out.extend_from_slice(b",\"_revision\":");
    write_unsigned(revision, out);
    let created = rfc3339_bytes(created_ms);
    let updated = if updated_ms == created_ms { created } else { rfc3339_bytes(updated_ms) };
    out.extend_from_slice(b",\"_created_at\":\"");
    out.extend_from_slice(&created);
    out.extend_from_slice(b"\",\"_updated_at\":\"");
    out.extend_from_slice(&updated);
    out.push(b'"');
}

/// The size of a document that has no fields, without the digits of its revision.
pub(super) fn measure_empty_document(id: &[u8]) -> usize {
    let names = r#"{"id":,"_revision":,"_created_at":"","_updated_at":""}"#;
    names.len() + measure_string(id) + 2 * RFC3339_BYTES
}

/// An owned body. It dereferences to its JSON, which a packed row renders on first use. Code that
/// runs for each row should use [`Self::view`] instead.
#[derive(Debug)]
pub enum RecordBody {
    /// A JSON object.
    Json(Bytes),
    /// A packed row.
    Packed(Arc<PackedBody>),
}

/// The copy of a row with large values does not share what was loaded or rendered. A version that
/// is kept therefore does not grow when someone reads a copy.
impl Clone for RecordBody {
    #[inline]
    fn clone(&self) -> Self {
        match self {
            Self::Json(json) => Self::Json(json.clone()),
            Self::Packed(packed) if packed.row.has_large_values() => packed.copy_unloaded(),
            Self::Packed(packed) => Self::Packed(packed.clone()),
        }
    }
}

/// A packed row with the ID from its key and the system fields from its record.
#[derive(Clone, Debug)]
pub struct PackedBody {
    /// The inline capacity fits a UUID, which therefore needs no allocation.
    id: SmallVec<u8, 36>,
    pub(super) stamp: RowStamp,
    pub(super) row: PackedRow,
    json: OnceLock<Bytes>,
}

impl PackedBody {
    fn view(&self) -> PackedView<'_> {
        PackedView { id: &self.id, stamp: self.stamp, row: self.row.view() }
    }

    #[cold]
    fn copy_unloaded(&self) -> RecordBody {
        RecordBody::from_parts(&self.id, self.stamp, self.row.clone())
    }

    /// Replaces the system fields, and discards the cached JSON that contains the old ones.
    pub(crate) fn set_stamp(&mut self, stamp: RowStamp) {
        self.stamp = stamp;
        self.json = OnceLock::new();
    }
}

impl RecordBody {
    /// The body of `row`, which must have been packed for `id`.
    pub(crate) fn packed(id: &str, stamp: RowStamp, row: PackedRow) -> Self {
        Self::from_parts(id.as_bytes(), stamp, row)
    }

    /// Like [`Self::packed`], for an ID from a key.
    pub(crate) fn from_parts(id: &[u8], stamp: RowStamp, row: PackedRow) -> Self {
        let id = SmallVec::from(id);
        Self::Packed(Arc::new(PackedBody { id, stamp, row, json: OnceLock::new() }))
    }

    /// Borrows the body in its stored format.
    #[inline]
    pub fn view(&self) -> BodyView<'_> {
        match self {
            Self::Json(json) => BodyView::Json(json),
            Self::Packed(packed) => BodyView::Packed(packed.view()),
        }
    }

    /// The size of the JSON. This does not render a packed row.
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::Json(json) => json.len(),
            Self::Packed(packed) => packed.row.view().measure_json(packed.stamp.revision),
        }
    }

    /// The size that `document_bytes_max` limits: that of the JSON without large values, except
    /// that each byte of a `Bytes` cell counts once.
    pub(crate) fn measure_for_limit(&self) -> usize {
        self.view().measure_inline() - self.packed_row().map_or(0, RowView::count_bytea_bytes)
    }

    /// The memory that keeping a copy takes. It excludes the large values that are in the store.
    #[inline]
    pub(crate) fn measure_memory(&self) -> usize {
        match self {
            Self::Packed(packed) if packed.row.has_large_values() => {
                self.view().measure_inline() + packed.row.view().count_held_bytes()
            }
            _ => self.len(),
        }
    }

    /// The row, unless the body is JSON.
    #[inline]
    pub(crate) fn packed_row(&self) -> Option<RowView<'_>> {
        match self {
            Self::Json(_) => None,
            Self::Packed(packed) => Some(packed.row.view()),
        }
    }

    #[inline]
    pub(crate) fn has_large_values(&self) -> bool {
        matches!(self, Self::Packed(packed) if packed.row.has_large_values())
    }

    /// Moves the values beyond `inline_bytes_max` out of a packed row. `replaced` is the version
    /// that this one will replace.
    #[inline]
    pub(crate) fn separate_values(self, replaced: Option<&Self>, inline_bytes_max: usize) -> Self {
        if self.len() > inline_bytes_max
            && let BodyView::Packed(PackedView { id, stamp, row }) = self.view()
            && let Some(row) =
                row.separate_values(id, replaced.and_then(Self::packed_row), inline_bytes_max)
        {
            return Self::from_parts(id, stamp, row);
        }
        self
    }

    /// Whether the body has no bytes. This does not render a packed row.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the JSON. Unlike dereferencing, this does not cache the rendering of a packed row.
    #[inline]
    pub(crate) fn to_json(&self) -> Bytes {
        match self {
            Self::Json(json) => json.clone(),
            Self::Packed(packed) => {
                packed.json.get().cloned().unwrap_or_else(|| packed.view().render().into())
            }
        }
    }

    #[inline]
    pub(crate) fn into_json(self) -> Bytes {
        match self {
            Self::Json(json) => json,
            packed => packed.to_json(),
        }
    }
}

impl Deref for RecordBody {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        let json: &Bytes = match self {
            Self::Json(json) => json,
            Self::Packed(packed) => packed.json.get_or_init(|| packed.view().render().into()),
        };
        json
    }
}

/// Bodies are equal if their JSON is.
impl PartialEq for RecordBody {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Packed(a), Self::Packed(b)) if a.view() == b.view() => true,
            _ => self.len() == other.len() && self[..] == other[..],
        }
    }
}

impl Eq for RecordBody {}

impl From<Bytes> for RecordBody {
    #[inline]
    fn from(json: Bytes) -> Self {
        Self::Json(json)
    }
}

impl From<Vec<u8>> for RecordBody {
    fn from(json: Vec<u8>) -> Self {
        Self::Json(json.into())
    }
}

/// A borrowed body.
#[derive(Clone, Copy, Debug)]
pub enum BodyView<'a> {
    /// A JSON object.
    Json(&'a [u8]),
    /// A packed row.
    Packed(PackedView<'a>),
}

impl<'a> BodyView<'a> {
    /// The size of the JSON. This does not render a packed row.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Json(json) => json.len(),
            Self::Packed(packed) => packed.row.measure_json(packed.stamp.revision),
        }
    }

    /// The size of the JSON without the large values.
    #[inline]
    pub(crate) fn measure_inline(&self) -> usize {
        match self {
            Self::Packed(packed) if packed.row.has_large_values() => {
                self.len() - packed.row.measure_large_json()
            }
            _ => self.len(),
        }
    }

    /// The size for which a reader of single fields is charged. It excludes the large values that
    /// have not been loaded.
    #[inline]
    pub(crate) fn measure_read(&self) -> usize {
        match self {
            Self::Packed(PackedView { row, .. }) if row.has_large_values() => {
                self.measure_inline() + row.count_held_bytes() + row.count_loaded_bytes()
            }
            _ => self.len(),
        }
    }

    /// The JSON, which a packed row renders on each call.
    #[inline]
    pub fn to_json(self) -> Cow<'a, [u8]> {
        match self {
            Self::Json(json) => Cow::Borrowed(json),
            Self::Packed(packed) => Cow::Owned(packed.render()),
        }
    }
}

/// A borrowed packed row with its ID and system fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackedView<'a> {
    /// The ID as UTF-8.
    pub id: &'a [u8],
    pub(crate) stamp: RowStamp,
    /// The fields.
    pub row: RowView<'a>,
}

impl PackedView<'_> {
    /// The document as JSON.
    pub(crate) fn render(&self) -> Vec<u8> {
        let mut json = Vec::with_capacity(self.row.measure_json(self.stamp.revision));
        write_header(self.id, self.stamp, &mut json);
        for (name, cell) in self.row.fields() {
            json.extend_from_slice(b",\"");
            json.extend_from_slice(name);
            json.extend_from_slice(b"\":");
            cell.write_json(&mut json);
        }
        json.push(b'}');
        json
    }
}
