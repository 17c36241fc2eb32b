//! Parses stored documents. They were validated when written, so a failure means corruption.

use crate::document::json::Value;
use crate::document::{body, json};
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::row_cell::RowCell;

pub(in crate::decide) fn parse_stored(document: &DocumentRecord) -> Result<Value, Error> {
    json::parse(&document.body, &json::STORED).map_err(|e| Error::malformed("a document", e))
}

/// Parses only these members of a document.
pub(in crate::decide) fn parse_members(
    document: &DocumentRecord,
    members: &json::MemberNames,
) -> Result<Value, Error> {
    body::read_view(document.body.view(), members).map_err(|e| Error::malformed("a document", e))
}

/// Whether two versions of a row are certain to have the same JSON in these `members`. It is false
/// unless one of them is packed.
pub(in crate::decide) fn has_same_cells(
    a: &DocumentRecord,
    b: &DocumentRecord,
    members: &json::MemberNames,
) -> bool {
    // System fields, which start with `_`, are not stored as cells, so they may differ.
    let is_cell = |name: &str| !name.starts_with('_');
    match (a.body.view(), b.body.view()) {
        (BodyView::Packed(a), BodyView::Packed(b)) => {
            members.names().all(|name| is_cell(name) && a.row.find(name) == b.row.find(name))
        }
        (BodyView::Json(document), BodyView::Packed(packed))
        | (BodyView::Packed(packed), BodyView::Json(document)) => members
            .names()
            .all(|name| is_cell(name) && has_member(document, name, packed.row.find(name))),
        (BodyView::Json(_), BodyView::Json(_)) => false,
    }
}

/// Whether the member `name` of `document` is the JSON of `cell`, or is absent if `cell` is.
fn has_member(document: &[u8], name: &str, cell: Option<RowCell<'_>>) -> bool {
    let expected = cell.map(|cell| {
        let mut json = Vec::new();
        cell.write_json(&mut json);
        json
    });
    json::member_as_text(document, 0, name) == Some(expected.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::state::body::{RecordBody, RowStamp};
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
            let mut members = json::MemberNames::default();
            members.add_name(name);
            let expected = matches!(name, "same" | "absent");
            assert_eq!(has_same_cells(&old, &packed, &members), expected, "{name}");
            assert_eq!(has_same_cells(&packed, &old, &members), expected, "{name}");
        }
    }
}
