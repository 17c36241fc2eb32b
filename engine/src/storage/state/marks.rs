//! Reads the stored marks of large transactions.
//!
//! A transaction *marks* a collection before it writes uncommitted rows to it in *hidden batches*
//! (`decide/hidden.rs`). The mark saves the collection's revision and counters from before those
//! writes. `raw` is a snapshot that includes the hidden writes.

use aerodb_proto::{CollectionMarks, SavedCounter};
use prost::Message;

use super::{META, keys};
use crate::storage::error::Error;
use crate::storage::kv::{self, KvSnapshot};

pub(crate) fn decode_marks(bytes: &[u8]) -> kv::Result<CollectionMarks> {
    CollectionMarks::decode(bytes).map_err(|error| {
        kv::Error::corruption("reading the state", format!("cannot decode a mark: {error}"))
    })
}

pub(crate) fn read_marks(raw: &dyn KvSnapshot, collection: u32) -> kv::Result<CollectionMarks> {
    decode_marks(&raw.get(META, &keys::marks(collection))?.unwrap_or_default())
}

/// The number of hidden batches that have written to `collection` under its open mark, and have not
/// been reverted.
pub(crate) fn count_hidden_writes(raw: &dyn KvSnapshot, collection: u32) -> Result<usize, Error> {
    Ok(read_marks(raw, collection)?.open.map_or(0, |mark| mark.writes as usize))
}

/// Reads the keys and values of all counters of a collection and its indexes.
pub(crate) fn read_counters(
    raw: &dyn KvSnapshot,
    collection: u32,
) -> kv::Result<Vec<SavedCounter>> {
    let mut counters = Vec::new();
    for (from, to) in keys::counter_ranges(collection) {
        let mut scan = raw.scan(META, &from, &to, false);
        while let Some((key, value)) = scan.next()? {
            counters.push(SavedCounter { key: key.to_vec().into(), value: value.to_vec().into() });
        }
    }
    Ok(counters)
}
