//! Format of the state on disk: column families, keys and values.

pub(crate) mod body;
pub(crate) mod entry_id;
pub(crate) mod entry_role;
pub(crate) mod entry_run;
pub(crate) mod keys;
pub(crate) mod large_value;
pub(crate) mod marks;
pub(crate) mod ordinals;
pub(crate) mod packed_row;
pub(crate) mod record;
pub(crate) mod returned_body;
pub(crate) mod row_cell;
pub(crate) mod row_run;
pub(crate) mod stored_event;

use aerodb_proto::{CollectionCounts, IndexCounts};
use prost::Message;

use crate::storage::error::Error;
use crate::storage::kv::{self, Cf, KvSnapshot, StoreOptions, WalMode};
pub(crate) use marks::count_hidden_writes;

/// Latest version of each document.
pub(crate) const DOC: Cf = Cf(0);
/// Index entries, each with the revision that added it.
pub(crate) const INDEX: Cf = Cf(1);
/// The event log: what changed at which revision.
pub(crate) const CHANGE: Cf = Cf(2);
/// Earlier versions, each with the revision interval in which it was current.
pub(crate) const HISTORY: Cf = Cf(3);
/// Former index entries, each with the revision interval in which it was current, and the chunks of
/// [large values](large_value).
pub(crate) const INDEX_HISTORY: Cf = Cf(4);
/// Counters, membership, catalog, sessions, idempotency.
pub(crate) const META: Cf = Cf(5);
/// The column families whose keys start with a collection.
pub(crate) const COLLECTION_FAMILIES: [Cf; 5] = [DOC, HISTORY, CHANGE, INDEX, INDEX_HISTORY];

/// The options of the state's store. The Raft log serves as its write-ahead log.
pub(crate) const SPEC: StoreOptions = StoreOptions {
    families: &["doc", "index", "change", "history", "index_history", "meta"],
    logging: WalMode::None,
    write_buffer_bytes: 32 << 20,
};

/// The revision below which the history of `collection` is not retained.
pub(crate) fn watermark(snapshot: &dyn KvSnapshot, collection: u32) -> Result<u64, Error> {
    let bytes = snapshot.get(META, &keys::watermark(collection))?;
    Ok(bytes.map(|bytes| record::number(&bytes)).transpose()?.unwrap_or(0))
}

/// Reads from `meta`.
type GetMeta<'a> = &'a dyn Fn(&[u8]) -> kv::Result<Option<Vec<u8>>>;

/// Reads the statistics of a collection.
pub(crate) fn collection_counts(
    get: GetMeta<'_>,
    collection: u32,
) -> Result<CollectionCounts, Error> {
    let bytes = get(&keys::collection_counts(collection))?.unwrap_or_default();
    CollectionCounts::decode(&*bytes).map_err(|e| Error::malformed("collection statistics", e))
}

/// Reads the statistics of an index.
pub(crate) fn index_counts(
    get: GetMeta<'_>,
    collection: u32,
    index: u32,
) -> Result<IndexCounts, Error> {
    let bytes = get(&keys::index_counts(collection, index))?.unwrap_or_default();
    IndexCounts::decode(&*bytes).map_err(|e| Error::malformed("index statistics", e))
}
