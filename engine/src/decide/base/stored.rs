//! Parses stored documents. They were validated when written, so a failure means corruption.

use crate::document::json::Value;
use crate::document::{body, json};
use crate::storage::error::Error;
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
