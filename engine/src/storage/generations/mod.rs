//! Storage generations, which let `TRUNCATE` empty a table without touching its rows.
//!
//! A *generation* is the key range of a table's rows and index entries. `TRUNCATE` *retires* the
//! current one and begins an empty one. A retired generation never changes, except that it loses
//! the entries of dropped indexes.
//!
//! The layers above use the keys of [`keys`](super::state::keys), which name no generation. For
//! them, `doc` and `index` hold the current generation, and the pairs of retired generations are
//! in `history` and `index_history`, exactly as if each row had been deleted. Only code that
//! manages files, or copies the whole state, reads the stored keys.

mod erasure;
mod history;
mod retired_rows;
mod scans;
mod snapshot;
mod store;

use std::ops::Range;
use std::sync::Arc;

use aerodb_proto::{RetiredGeneration, TableGenerations};
use prost::Message;

use super::kv::{Error, KeyRange, Result};
use super::state::keys;
pub(crate) use retired_rows::RetiredRows;
use retired_rows::RowLandmarks;
pub(crate) use snapshot::GenerationSnapshot;
pub(crate) use store::GenerationStore;

/// The maximum number of retired generations of one table. A scan of its history opens them all.
/// While a table has this many, `TRUNCATE` deletes its rows one by one.
pub(crate) const RETIRED_GENERATIONS_MAX: usize = 256;

/// Follows the collection in the keys of all generations but the first. No ID contains this byte,
/// and no index ID starts with it.
const LATER_GENERATION: u8 = u8::MAX;

/// Identifies the stored keys of one generation. They lie within the range of their collection, so
/// dropping or vacuuming the collection covers them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StorageId {
    collection: u32,
    /// The revision at which the generation began, or 0 for the one that its table started with.
    first_revision: u64,
}

impl StorageId {
    /// The generation that every collection starts with. Its stored keys are the ordinary ones.
    fn first(collection: u32) -> Self {
        Self { collection, first_revision: 0 }
    }

    fn is_first(self) -> bool {
        self.first_revision == 0
    }

    /// The size of the part of a stored key that replaces the collection.
    fn prefix_bytes(self) -> usize {
        let generation_bytes = if self.is_first() { 0 } else { 1 + size_of::<u64>() };
        size_of::<u32>() + generation_bytes
    }

    /// Appends the stored form of `key`, a key of this collection in `doc` or `index`.
    fn write_key(self, key: &[u8], stored: &mut Vec<u8>) {
        stored.extend_from_slice(&self.collection.to_be_bytes());
        if !self.is_first() {
            stored.push(LATER_GENERATION);
            stored.extend_from_slice(&self.first_revision.to_be_bytes());
        }
        stored.extend_from_slice(keys::doc_id(key));
    }

    fn encode_key(self, key: &[u8]) -> Vec<u8> {
        let mut stored = Vec::with_capacity(self.prefix_bytes() + key.len());
        self.write_key(key, &mut stored);
        stored
    }

    /// The stored keys of this generation that correspond to `from..to`. The bounds may lie outside
    /// the collection.
    pub(crate) fn encode_range(self, from: &[u8], to: &[u8]) -> KeyRange {
        let start = keys::collection_prefix(self.collection);
        let end = keys::doc(self.collection, &[LATER_GENERATION]);
        let encode = |bound: &[u8]| self.encode_key(bound.clamp(&start, &end));
        (encode(from), encode(to))
    }

    /// All stored keys of this generation.
    pub(crate) fn range(self) -> KeyRange {
        self.encode_range(&[], &keys::collection_end(self.collection))
    }
}

/// A generation that `TRUNCATE` has replaced.
#[derive(Debug)]
pub(crate) struct RetiredStorage {
    pub(crate) id: StorageId,
    pub(crate) record: RetiredGeneration,
    landmarks: RowLandmarks,
}

impl RetiredStorage {
    /// The revisions at which this generation was the current one.
    pub(crate) fn lifetime(&self) -> Range<u64> {
        self.record.first_revision..self.record.retired_revision
    }
}

/// The generations of a table that has been truncated.
#[derive(Debug)]
struct TableStorage {
    current: StorageId,
    /// Oldest first.
    retired: Vec<Arc<RetiredStorage>>,
}

impl TableStorage {
    /// Reuses the retired generations of `former`, so that they keep their landmarks.
    fn new(collection: u32, record: TableGenerations, former: Option<&Self>) -> Self {
        let load = |record: RetiredGeneration| {
            let known = former.and_then(|it| it.find_retired(record.retired_revision));
            known.cloned().unwrap_or_else(|| {
                let id = StorageId { collection, first_revision: record.first_revision };
                Arc::new(RetiredStorage { id, record, landmarks: RowLandmarks::default() })
            })
        };
        Self {
            current: StorageId { collection, first_revision: record.current },
            retired: record.retired.into_iter().map(load).collect(),
        }
    }

    fn find_retired(&self, revision: u64) -> Option<&Arc<RetiredStorage>> {
        let found = self.retired.binary_search_by_key(&revision, |it| it.record.retired_revision);
        self.retired.get(found.ok()?)
    }

    fn list_ids(&self) -> impl Iterator<Item = StorageId> {
        self.retired.iter().map(|it| it.id).chain([self.current])
    }
}

pub(crate) fn decode_generations(bytes: &[u8]) -> Result<TableGenerations> {
    TableGenerations::decode(bytes).map_err(|error| {
        let problem = format!("cannot decode the generations of a table: {error}");
        Error::corruption("reading the state", problem)
    })
}

/// Whether no read can need `generation` any more: its history has expired at `watermark`, and none
/// of the revisions that snapshots pin is in its lifetime.
pub(crate) fn is_expired(generation: &RetiredGeneration, watermark: u64, pins: &[u64]) -> bool {
    let lifetime = generation.first_revision..generation.retired_revision;
    let is_pinned = pins.iter().any(|pin| lifetime.contains(pin));
    generation.retired_revision <= watermark && !is_pinned
}
