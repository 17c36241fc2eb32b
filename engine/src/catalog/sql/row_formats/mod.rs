//! The two formats in which a SQL table stores rows, behind one interface. Both present a row as
//! *cells*, one for each field, and a table can mix them.
//!
//! From feature level 11, rows are written as `packed` rows. Earlier rows are `json` until their
//! next update or vacuum. Only this module chooses between the two for a table. Code that also
//! serves collections reads a JSON row as the document that it is.

mod decoding;
mod json;
mod packed;

use aerodb_proto::{FEATURE_LEVEL_12, NewDocument};
use smallvec::SmallVec;

pub(crate) use self::decoding::{CellDecoder, convert_value};
use self::json::MemberLocator;
use self::packed::SlotLocator;
pub(crate) use self::packed::count_string_bytes;
use super::tables::{MappedTable, TableKind};
use crate::document::body::BodyHeader;
use crate::document::json::MemberNames;
use crate::storage::state::body::{BodyView, RecordBody, RowStamp};
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::row_cell::RowCell;

/// The format in which a row is to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowFormat {
    Json,
    /// A row that cannot be packed, because a name needs JSON escapes, is still written as JSON.
    Packed(ByteaForm),
}

/// How a packed row stores the values of `bytea` columns. Both forms have the same JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ByteaForm {
    /// As a string of hexadecimal digits, which every release can read.
    Hexadecimal,
    /// As a `Bytes` cell.
    Bytes,
}

impl ByteaForm {
    /// The form that a cluster writes at `feature_level`.
    pub(crate) fn at_level(feature_level: u32) -> Self {
        if feature_level >= FEATURE_LEVEL_12 { Self::Bytes } else { Self::Hexadecimal }
    }
}

/// The ID and the fields of a stored row.
struct StoredCells<'a> {
    id: &'a [u8],
    fields: SmallVec<(&'a [u8], RowCell<'a>), 16>,
}

impl<'a> StoredCells<'a> {
    /// Splits `body` without parsing its values. Returns `None` for JSON that needs the parser,
    /// such as a name or an ID with escapes.
    #[inline]
    fn split(body: BodyView<'a>) -> Option<Self> {
        match body {
            BodyView::Packed(packed) => {
                Some(Self { id: packed.id, fields: packed.row.fields().collect() })
            }
            BodyView::Json(document) => json::split(document),
        }
    }

    fn has_field(&self, field: &str) -> bool {
        self.fields.iter().any(|(name, _)| *name == field.as_bytes())
    }
}

/// Finds the cells of single columns in the successive rows of a scan.
#[derive(Default)]
pub(crate) struct ColumnLocator {
    slots: SlotLocator,
    members: MemberLocator,
}

impl ColumnLocator {
    /// Moves to the next row.
    #[inline]
    pub(crate) fn begin_document(&mut self, table: &MappedTable, body: &BodyView<'_>) {
        match body {
            BodyView::Packed(packed) => self.slots.begin_row(table, &packed.row),
            BodyView::Json(_) => self.members.begin_row(),
        }
    }

    /// Returns the cell of the column at position `at`, or `Some(None)` if `body` lacks it.
    /// Returns `None` if the caller must parse the document.
    #[inline]
    pub(crate) fn find_cell<'b>(
        &mut self,
        table: &MappedTable,
        body: &BodyView<'b>,
        at: usize,
    ) -> Option<Option<RowCell<'b>>> {
        match *body {
            BodyView::Packed(packed) => Some(self.slots.find_cell(&packed.row, at)),
            BodyView::Json(document) => self.members.find_cell(table, document, at),
        }
    }
}

impl MappedTable {
    /// Whether this is a stored table with declared columns. Only such tables use packed rows.
    pub(crate) fn has_typed_rows(&self) -> bool {
        self.kind == TableKind::Collection && !self.table.definition.is_schemaless
    }

    /// Returns the position of the column that is stored in the field `name`. The search starts at
    /// `expected`, because fields are usually in column order.
    pub(crate) fn find_stored_column(&self, name: &[u8], expected: usize) -> Option<usize> {
        let columns = &self.columns;
        let expected = expected.min(columns.len());
        let mut positions = (expected..columns.len()).chain(0..expected);
        positions.find(|at| columns[*at].field.as_bytes() == name)
    }

    /// Returns the body that stores `document`. It has the same JSON in both formats.
    pub(crate) fn encode_document(
        &self,
        document: &NewDocument,
        stamp: RowStamp,
        format: RowFormat,
    ) -> RecordBody {
        if let RowFormat::Packed(bytea_form) = format
            && let Some(row) = self.pack_document(document, bytea_form)
        {
            return RecordBody::packed(&document.id, stamp, row);
        }
        json::encode(document, stamp)
    }

    /// The packed row that has exactly the JSON of `stored`, unless that is packed already.
    pub(crate) fn repack(
        &self,
        id: &str,
        stored: &DocumentRecord,
        bytea_form: ByteaForm,
    ) -> Option<RecordBody> {
        let BodyView::Json(json) = stored.body.view() else { return None };
        let header = BodyHeader::of(json)?;
        let members = &json[header.end..];
        let fields = [b"{", members.strip_prefix(b",").unwrap_or(members)].concat();
        let document = NewDocument { id: id.to_owned(), fields: fields.into() };
        let stamp = RowStamp {
            revision: stored.revision,
            created_ms: stored.created_ms,
            updated_ms: header.read_updated_ms(json)?,
        };
        let packed = RecordBody::packed(id, stamp, self.pack_document(&document, bytea_form)?);
        (packed.to_json() == json).then_some(packed)
    }
}

/// Whether two versions of a row are certain to have the same JSON in these `members`. It is false
/// unless one of them is packed.
pub(crate) fn has_same_cells(
    a: &DocumentRecord,
    b: &DocumentRecord,
    members: &MemberNames,
) -> bool {
    // System fields, which start with `_`, are not stored as cells, so they may differ.
    let is_cell = |name: &str| !name.starts_with('_');
    match (a.body.view(), b.body.view()) {
        (BodyView::Packed(a), BodyView::Packed(b)) => {
            members.names().all(|name| is_cell(name) && a.row.has_same_cell(b.row, name))
        }
        (BodyView::Json(document), BodyView::Packed(packed))
        | (BodyView::Packed(packed), BodyView::Json(document)) => members
            .names()
            .all(|name| is_cell(name) && json::has_member(document, name, packed.row.find(name))),
        (BodyView::Json(_), BodyView::Json(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::state::packed_row::RowPacker;

    #[test]
    fn packed_row_is_compared_with_a_json_version_by_member() {
        let to_record =
            |body| DocumentRecord { revision: 1, created_ms: 0, reserved_xmin: 0, body };
        let mut packer = RowPacker::new(b"k", 4, 0);
        packer.push(b"same", RowCell::Text(b"a\"b"));
        packer.push(b"changed", RowCell::Int(1));
        packer.push(b"respelled", RowCell::Json(b"2.0"));
        packer.push(b"added", RowCell::Null);
        let stamp = RowStamp { revision: 1, created_ms: 0, updated_ms: 0 };
        let packed = to_record(RecordBody::packed("k", stamp, packer.finish().unwrap()));
        let old = r#"{"id":"k","same":"a\"b","changed":10,"respelled":2,"removed":null}"#;
        let old = to_record(old.as_bytes().to_vec().into());
        for name in ["same", "absent", "changed", "respelled", "added", "removed", "_revision"] {
            let mut members = MemberNames::default();
            members.add_name(name);
            let expected = matches!(name, "same" | "absent");
            assert_eq!(has_same_cells(&old, &packed, &members), expected, "{name}");
            assert_eq!(has_same_cells(&packed, &old, &members), expected, "{name}");
        }
    }
}
