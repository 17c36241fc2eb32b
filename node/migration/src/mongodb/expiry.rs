//! TTL indexes. MongoDB expires only BSON dates, but AeroDB stores dates as strings and expires any
//! ISO 8601 string. A migrated TTL must not delete documents that MongoDB kept.

use serde_json::{Map, Value};

use super::bson::{BsonValue, elements};
use super::metadata::IndexMetadata;
use crate::{NoteKind, PlanNote};

/// Counts the documents that have a string in the field of a TTL index.
pub(super) struct ExpiryCheck {
    /// The position of the index among those of its collection.
    position: usize,
    /// The indexed field.
    path: String,
    documents: u64,
}

impl ExpiryCheck {
    /// One check for each TTL index.
    pub(super) fn for_indexes(indexes: &[IndexMetadata]) -> Vec<Self> {
        let check = |(position, index): (usize, &IndexMetadata)| {
            index.expire_after_seconds.as_ref()?;
            let key: Map<String, Value> = serde_json::from_str(index.key.as_ref()?.get()).ok()?;
            Some(Self { position, path: key.keys().next()?.clone(), documents: 0 })
        };
        indexes.iter().enumerate().filter_map(check).collect()
    }

    /// Examines a document whose nesting depth was already checked.
    pub(super) fn add_document(&mut self, document: &[u8]) {
        let path: Vec<&str> = self.path.split('.').collect();
        if may_be_timestamp_string(&BsonValue::Document(document), &path) {
            self.documents += 1;
        }
    }

    /// Removes the TTL from the index if it could delete such documents, and reports that.
    pub(super) fn remove_unsafe_ttl(self, indexes: &mut [IndexMetadata]) -> Option<PlanNote> {
        let Self { position, path, documents } = self;
        if documents == 0 {
            return None;
        }
        let index = &mut indexes[position];
        index.expire_after_seconds = None;
        let text = format!(
            "documents do not expire, because `{path}` is a string instead of a date in \
             {documents} of them: MongoDB keeps those, but AeroDB would delete them"
        );
        let note = PlanNote::new(NoteKind::Missing, format!("TTL of index `{}`", index.name), text);
        Some(note.advise("move the strings to another field, then recreate the index with a TTL"))
    }
}

/// Whether `path` leads to a string with a digit in it. Arrays are searched at every level.
fn may_be_timestamp_string(value: &BsonValue<'_>, path: &[&str]) -> bool {
    match value {
        BsonValue::Text(text) => path.is_empty() && text.bytes().any(|byte| byte.is_ascii_digit()),
        BsonValue::Document(bytes) | BsonValue::Array(bytes) => {
            let is_array = matches!(value, BsonValue::Array(_));
            elements(bytes).unwrap_or_default().iter().any(|(name, inner)| {
                let is_named = path.first().is_some_and(|first| **first == **name);
                (is_named && may_be_timestamp_string(inner, &path[1..]))
                    || (is_array && may_be_timestamp_string(inner, path))
            })
        }
        _ => false,
    }
}
