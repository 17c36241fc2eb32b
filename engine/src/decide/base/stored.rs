//! Parses stored documents. They were validated when written, so a failure means corruption.

use crate::document::json::Value;
use crate::document::{body, json};
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
use crate::storage::state::record::DocumentRecord;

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

/// Whether two versions of a row are both packed, and have identical cells for these `members`.
pub(in crate::decide) fn has_same_cells(
    a: &DocumentRecord,
    b: &DocumentRecord,
    members: &json::MemberNames,
) -> bool {
    let (BodyView::Packed(a), BodyView::Packed(b)) = (a.body.view(), b.body.view()) else {
        return false;
    };
    // System fields, which start with `_`, are not stored as cells, so they may differ.
    members.names().all(|name| !name.starts_with('_') && a.row.find(name) == b.row.find(name))
}
