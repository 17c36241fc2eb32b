//! The state's key formats. Numbers are big-endian, so that byte order matches numeric order. Every
//! document key starts with its collection, so that collections can be placed and dropped as
//! ranges.
//!
//! ```text
//! doc            collection:u32 id
//! history        collection:u32 id 0x00 !from:u64     newest first; IDs contain no NUL
//! change         collection:u32 revision:u64 position:u32
//! index          collection:u32 index:u32 values id
//! index_history  collection:u32 index:u32 values id 0x00 added:u64
//!                collection:u32 0xFE000000 location chunk:u32 0x00 added:u64     large values
//! meta           tag:u8 …
//! ```
//!
//! The stored keys of a truncated table in `doc` and `index` also name a
//! [generation](crate::storage::generations).

use std::ops::Range;

use aerodb_proto::KeyForm;

use super::entry_id::append_id;

/// The counters ([`aerodb_proto::StateMeta`]).
pub(crate) const STATE: &[u8] = b"S";
/// The membership last applied.
pub(crate) const MEMBERSHIP: &[u8] = b"M";
/// The cluster's identity.
pub(crate) const IDENTITY: &[u8] = b"I";
/// The revisions that restores have skipped ([`aerodb_proto::RevisionGaps`]).
pub(crate) const REVISION_GAPS: &[u8] = b"G";

/// The last backup ([`aerodb_proto::BackupNote`]).
pub(crate) const BACKUP: &[u8] = b"B";
/// The latest vacuum request that this node has completed.
pub(crate) const VACUUMED: &[u8] = b"V";

const COLLECTION: u8 = b'c';
const DROPPED: u8 = b'd';
const SESSION: u8 = b's';
/// Not `o`, which held one record per command before the first release.
const OUTCOMES: u8 = b'O';
const NODE: u8 = b'n';
const IDEMPOTENCY: u8 = b'i';
const IDEMPOTENCY_TIME: u8 = b't';
const WATERMARK: u8 = b'w';
const COLLECTION_COUNTS: u8 = b'C';
const INDEX_COUNTS: u8 = b'x';
const WALK_PROGRESS: u8 = b'p';
const REVISION_TIME: u8 = b'r';
const MARKS: u8 = b'm';
const HIDDEN_UNDO: u8 = b'u';
const BATCH_PART: u8 = b'P';
const SQL_OBJECT: u8 = b'q';
const GENERATIONS: u8 = b'g';
const PARTITION_REVISIONS: u8 = b'a';

fn key(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat()
}

/// The prefix of all keys of `collection` in `doc`, `history` and `change`.
pub(crate) fn collection_prefix(collection: u32) -> Vec<u8> {
    collection.to_be_bytes().to_vec()
}

/// The exclusive upper bound of the keys of `collection`.
pub(crate) fn collection_end(collection: u32) -> Vec<u8> {
    match collection.checked_add(1) {
        Some(next) => next.to_be_bytes().to_vec(),
        None => vec![u8::MAX; 5],
    }
}

pub(crate) fn doc(collection: u32, id: &[u8]) -> Vec<u8> {
    doc_parts(&collection.to_be_bytes(), id).concat()
}

/// The parts of a `doc` key. `collection` is the big-endian collection ID.
pub(crate) fn doc_parts<'k>(collection: &'k [u8; 4], id: &'k [u8]) -> [&'k [u8]; 2] {
    [collection, id]
}

/// The suffix that turns an ID into its smallest successor, because IDs contain no NUL.
pub(crate) const AFTER_ID: u8 = 1;
/// An upper bound on all IDs, because UTF-8 never contains this byte.
const IDS_END: u8 = u8::MAX;

/// The byte range of all IDs after `id`, or of all IDs if it is `None`.
pub(crate) fn ids_after(id: Option<&str>) -> (Vec<u8>, Vec<u8>) {
    let from = id.map_or_else(Vec::new, |id| [id.as_bytes(), &[AFTER_ID]].concat());
    (from, ids_end())
}

/// The exclusive upper bound of all IDs.
pub(crate) fn ids_end() -> Vec<u8> {
    vec![IDS_END]
}

/// The collection in a `doc` key.
pub(crate) fn doc_collection(key: &[u8]) -> u32 {
    key.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}

/// The id in a `doc` key.
pub(crate) fn doc_id(key: &[u8]) -> &[u8] {
    key.get(4..).unwrap_or_default()
}

pub(crate) fn history(collection: u32, id: &[u8], from: u64) -> Vec<u8> {
    key(&[&collection.to_be_bytes(), id, &[0], &(!from).to_be_bytes()])
}

/// The start of a document's history, where its newest version is.
pub(crate) fn history_of(collection: u32, id: &[u8]) -> Vec<u8> {
    key(&[&collection.to_be_bytes(), id, &[0]])
}

/// The exclusive end of a document's history.
pub(crate) fn history_end(collection: u32, id: &[u8]) -> Vec<u8> {
    key(&[&collection.to_be_bytes(), id, &[AFTER_ID]])
}

/// The id and the first revision in a `history` key.
pub(crate) fn history_parts(key: &[u8]) -> Option<(&[u8], u64)> {
    let (id, from) = key.get(4..)?.split_last_chunk::<8>()?;
    let (end, id) = id.split_last()?;
    (*end == 0).then(|| (id, !u64::from_be_bytes(*from)))
}

/// The `doc` key and the first revision in a `history` key.
pub(crate) fn split_history_key(key: &[u8]) -> Option<(&[u8], u64)> {
    split_index_history_key(key).map(|(document, inverted)| (document, !inverted))
}

pub(crate) fn change(collection: u32, revision: u64, position: u32) -> Vec<u8> {
    encode_change(collection, revision, position).to_vec()
}

/// Like [`change`], without an allocation.
pub(crate) fn encode_change(collection: u32, revision: u64, position: u32) -> [u8; 16] {
    ((u128::from(collection) << 96) | (u128::from(revision) << 32) | u128::from(position))
        .to_be_bytes()
}

/// Revision and position in a `change` key.
pub(crate) fn change_parts(key: &[u8]) -> Option<(u64, u32)> {
    let (revision, position) = key.get(4..)?.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*revision), u32::from_be_bytes(position.try_into().ok()?)))
}

/// The prefix of an index's entries in `index` and `index_history`.
pub(crate) fn index_prefix(collection: u32, index: u32) -> Vec<u8> {
    encode_index_prefix(collection, index).to_vec()
}

/// Like [`index_prefix`], without an allocation.
pub(crate) fn encode_index_prefix(collection: u32, index: u32) -> [u8; 8] {
    ((u64::from(collection) << 32) | u64::from(index)).to_be_bytes()
}

/// The exclusive upper bound of an index's entries.
pub(crate) fn index_end(collection: u32, index: u32) -> Vec<u8> {
    match index.checked_add(1) {
        Some(next) => index_prefix(collection, next),
        None => collection_end(collection),
    }
}

/// Takes the place of an index ID in the keys of large values. No index has so high an ID.
const LARGE_VALUES: u32 = 0xFE00_0000;

/// The key of one chunk of a large value. It ends like the key of a former index entry that was
/// added at `revision`, so garbage collection treats both alike.
pub(crate) fn value_chunk(
    collection: u32,
    revision: u64,
    position: u32,
    slot: u16,
    chunk: u32,
) -> Vec<u8> {
    key(&[
        &encode_index_prefix(collection, LARGE_VALUES),
        &revision.to_be_bytes(),
        &position.to_be_bytes(),
        &slot.to_be_bytes(),
        &chunk.to_be_bytes(),
        &[0],
        &revision.to_be_bytes(),
    ])
}

/// The keys of the large values that `revisions` have stored in `collection`.
pub(crate) fn value_range(collection: u32, revisions: Range<u64>) -> (Vec<u8>, Vec<u8>) {
    let prefix = encode_index_prefix(collection, LARGE_VALUES);
    (key(&[&prefix, &revisions.start.to_be_bytes()]), key(&[&prefix, &revisions.end.to_be_bytes()]))
}

/// The keys of all large values of `collection`. They follow those of its indexes.
pub(crate) fn all_values(collection: u32) -> (Vec<u8>, Vec<u8>) {
    value_range(collection, 0..u64::MAX)
}

/// Whether a key in `index_history` is that of a large value.
pub(crate) fn is_value_chunk(key: &[u8]) -> bool {
    entry_index(key) == Some(LARGE_VALUES)
}

/// A position in an index. `rest` is already encoded.
pub(crate) fn index_position(collection: u32, index: u32, rest: &[u8]) -> Vec<u8> {
    key(&[&collection.to_be_bytes(), &index.to_be_bytes(), rest])
}

/// The key of the entry with the encoded `values` of the document `id`.
pub(crate) fn index_entry(
    collection: u32,
    index: u32,
    values: &[u8],
    id: &[u8],
    id_form: KeyForm,
) -> Vec<u8> {
    let mut entry = Vec::with_capacity(2 * size_of::<u32>() + values.len() + id.len());
    write_index_entry(collection, index, values, id, id_form, &mut entry);
    entry
}

/// Like [`index_entry`], into a reused buffer.
pub(crate) fn write_index_entry(
    collection: u32,
    index: u32,
    values: &[u8],
    id: &[u8],
    id_form: KeyForm,
    entry: &mut Vec<u8>,
) {
    entry.clear();
    entry.extend_from_slice(&collection.to_be_bytes());
    entry.extend_from_slice(&index.to_be_bytes());
    entry.extend_from_slice(values);
    match id_form {
        KeyForm::Plain => entry.extend_from_slice(id),
        form => append_id(form, id, entry),
    }
}

/// The index in an `index` key.
pub(crate) fn entry_index(key: &[u8]) -> Option<u32> {
    key.get(4..)?.first_chunk().copied().map(u32::from_be_bytes)
}

/// Values and id in an `index` key.
pub(crate) fn index_parts(key: &[u8]) -> &[u8] {
    key.get(8..).unwrap_or_default()
}

/// The `index_history` key of a former entry, given its `index` key.
pub(crate) fn index_history_key(entry: &[u8], added: u64) -> Vec<u8> {
    key(&[entry, &[0], &added.to_be_bytes()])
}

/// The key of the entry, and the revision that added it, in an `index_history` key.
pub(crate) fn split_index_history_key(key: &[u8]) -> Option<(&[u8], u64)> {
    let (entry, added) = key.split_last_chunk::<8>()?;
    let (end, entry) = entry.split_last()?;
    (*end == 0).then(|| (entry, u64::from_be_bytes(*added)))
}

pub(crate) fn collection_counts(collection: u32) -> Vec<u8> {
    key(&[&[COLLECTION_COUNTS], &collection.to_be_bytes()])
}

/// The collection and the index, if `key` is that of an index's counts.
pub(crate) fn index_counts_parts(key: &[u8]) -> Option<(u32, u32)> {
    let (collection, index) = key.strip_prefix(&[INDEX_COUNTS])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*collection), u32::from_be_bytes(index.try_into().ok()?)))
}

pub(crate) fn index_counts(collection: u32, index: u32) -> Vec<u8> {
    key(&[&[INDEX_COUNTS], &collection.to_be_bytes(), &index.to_be_bytes()])
}

/// The pseudo index ID of the schema validation scan. No index has this ID.
pub(crate) const SCHEMA_WALK: u32 = 0;

/// The progress of an index build's or schema validation's scan of a collection.
pub(crate) fn walk_progress(collection: u32, index: u32) -> Vec<u8> {
    key(&[&[WALK_PROGRESS], &collection.to_be_bytes(), &index.to_be_bytes()])
}

/// The ranges in `meta` of a collection's per-index records.
pub(crate) fn index_meta_ranges(collection: u32) -> [(Vec<u8>, Vec<u8>); 2] {
    [INDEX_COUNTS, WALK_PROGRESS].map(|tag| meta_range(tag, collection))
}

/// The ranges in `meta` of the counters of a collection and its indexes.
pub(crate) fn counter_ranges(collection: u32) -> [(Vec<u8>, Vec<u8>); 2] {
    [COLLECTION_COUNTS, INDEX_COUNTS].map(|tag| meta_range(tag, collection))
}

fn meta_range(tag: u8, collection: u32) -> (Vec<u8>, Vec<u8>) {
    (key(&[&[tag], &collection.to_be_bytes()]), key(&[&[tag], &collection_end(collection)]))
}

/// The collection, if `key` is in its [`counter_ranges`].
pub(crate) fn counter_collection(key: &[u8]) -> Option<u32> {
    match key {
        [COLLECTION_COUNTS | INDEX_COUNTS, rest @ ..] => Some(doc_collection(rest)),
        _ => None,
    }
}

/// The [`aerodb_proto::PartitionRevisions`] of the collection `name`. A partition knows its parent
/// only by name.
pub(crate) fn partition_revisions(name: &str) -> Vec<u8> {
    key(&[&[PARTITION_REVISIONS], name.as_bytes()])
}

/// A collection's [`aerodb_proto::CollectionMarks`].
pub(crate) fn marks(collection: u32) -> Vec<u8> {
    key(&[&[MARKS], &collection.to_be_bytes()])
}

pub(crate) fn all_marks() -> (Vec<u8>, Vec<u8>) {
    (vec![MARKS], vec![MARKS + 1])
}

/// A collection's [`aerodb_proto::TableGenerations`].
pub(crate) fn generations(collection: u32) -> Vec<u8> {
    key(&[&[GENERATIONS], &collection.to_be_bytes()])
}

/// The collection in a key of [`generations`], or `None` for any other key of `meta`.
pub(crate) fn parse_generations(key: &[u8]) -> Option<u32> {
    key.strip_prefix(&[GENERATIONS])?.try_into().ok().map(u32::from_be_bytes)
}

pub(crate) fn all_generations() -> (Vec<u8>, Vec<u8>) {
    (vec![GENERATIONS], vec![GENERATIONS + 1])
}

/// The [`aerodb_proto::HiddenUndo`] of a write batch. Ordinals start at 0 with each mark.
pub(crate) fn hidden_undo(collection: u32, ordinal: u32) -> Vec<u8> {
    key(&[&[HIDDEN_UNDO], &collection.to_be_bytes(), &ordinal.to_be_bytes()])
}

/// A part of a batch that is not complete yet.
pub(crate) fn batch_part(position: u32) -> Vec<u8> {
    key(&[&[BATCH_PART], &position.to_be_bytes()])
}

pub(crate) fn collection(id: u32) -> Vec<u8> {
    key(&[&[COLLECTION], &id.to_be_bytes()])
}

/// The ID in a key of [`collection`], or `None` for any other key of `meta`.
pub(crate) fn parse_collection(key: &[u8]) -> Option<u32> {
    key.strip_prefix(&[COLLECTION])?.try_into().ok().map(u32::from_be_bytes)
}

pub(crate) fn collections() -> (Vec<u8>, Vec<u8>) {
    (vec![COLLECTION], vec![COLLECTION + 1])
}

/// A [`aerodb_proto::SqlObjectRecord`].
pub(crate) fn sql_object(object: &[u8]) -> Vec<u8> {
    key(&[&[SQL_OBJECT], object])
}

/// The object in a key of [`sql_object`], or `None` for any other key of `meta`.
pub(crate) fn parse_sql_object(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(&[SQL_OBJECT])
}

pub(crate) fn sql_objects() -> (Vec<u8>, Vec<u8>) {
    (vec![SQL_OBJECT], vec![SQL_OBJECT + 1])
}

/// A dropped collection whose ranges are not deleted yet.
pub(crate) fn dropped(id: u32) -> Vec<u8> {
    key(&[&[DROPPED], &id.to_be_bytes()])
}

pub(crate) fn all_dropped() -> (Vec<u8>, Vec<u8>) {
    (vec![DROPPED], vec![DROPPED + 1])
}

/// The collection in a `dropped` key.
pub(crate) fn dropped_id(key: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(key.get(1..)?.try_into().ok()?))
}

pub(crate) fn session(id: u64) -> Vec<u8> {
    key(&[&[SESSION], &id.to_be_bytes()])
}

/// The outcomes of one log entry for one session, keyed by their largest sequence number.
pub(crate) fn outcomes(session: u64, largest: u64) -> Vec<u8> {
    key(&[&[OUTCOMES], &session.to_be_bytes(), &largest.to_be_bytes()])
}

/// The keys of [`outcomes`] whose largest number is at least `number`. If the outcome of `number`
/// is stored, it is under one of them.
pub(crate) fn outcomes_from(session: u64, number: u64) -> (Vec<u8>, Vec<u8>) {
    (outcomes(session, number), key(&[&[OUTCOMES], &(session + 1).to_be_bytes()]))
}

/// Keys of [`outcomes`] whose largest number lies in `first..=last`.
pub(crate) fn outcomes_between(session: u64, first: u64, last: u64) -> (Vec<u8>, Vec<u8>) {
    (outcomes(session, first), key(&[&outcomes(session, last), &[0]]))
}

/// The session that a node owns.
pub(crate) fn node_session(node: u64) -> Vec<u8> {
    key(&[&[NODE], &node.to_be_bytes()])
}

/// Ranges in `meta` of all sessions, with their outcomes and owners.
pub(crate) fn all_sessions() -> [(Vec<u8>, Vec<u8>); 3] {
    [SESSION, OUTCOMES, NODE].map(|tag| (vec![tag], vec![tag + 1]))
}

pub(crate) fn idempotency(digest: &[u8]) -> Vec<u8> {
    key(&[&[IDEMPOTENCY], digest])
}

/// Indexes idempotency records by time.
pub(crate) fn idempotency_time(time_ms: u64, digest: &[u8]) -> Vec<u8> {
    key(&[&[IDEMPOTENCY_TIME], &time_ms.to_be_bytes(), digest])
}

pub(crate) fn idempotency_before(time_ms: u64) -> (Vec<u8>, Vec<u8>) {
    (vec![IDEMPOTENCY_TIME], key(&[&[IDEMPOTENCY_TIME], &time_ms.to_be_bytes()]))
}

/// Keys of [`idempotency_time`] after `time_ms`.
pub(crate) fn idempotency_after(time_ms: u64) -> (Vec<u8>, Vec<u8>) {
    (idempotency_before(time_ms.saturating_add(1)).1, vec![IDEMPOTENCY_TIME + 1])
}

/// The digest in an `idempotency_time` key.
pub(crate) fn idempotency_digest(key: &[u8]) -> &[u8] {
    key.get(9..).unwrap_or_default()
}

pub(crate) fn watermark(collection: u32) -> Vec<u8> {
    key(&[&[WATERMARK], &collection.to_be_bytes()])
}

/// The last revision of one second.
pub(crate) fn revision_time(second: u64) -> Vec<u8> {
    key(&[&[REVISION_TIME], &second.to_be_bytes()])
}

/// Keys of [`revision_time`] up to and including `second`.
pub(crate) fn revision_times_until(second: u64) -> (Vec<u8>, Vec<u8>) {
    (vec![REVISION_TIME], revision_time(second.saturating_add(1)))
}

/// Whether each node maintains this key independently, which excludes it from the digest.
pub(crate) fn is_local(key: &[u8]) -> bool {
    matches!(key.first(), Some(&REVISION_TIME | &DROPPED)) || key == VACUUMED
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_keys_sort_newest_first_and_never_mix_ids() {
        let mut keys =
            [history(1, b"a", 1), history(1, b"a", 9), history(1, b"ab", 5), history(1, b"a", 3)];
        keys.sort();
        let parts: Vec<_> = keys.iter().filter_map(|k| history_parts(k)).collect();
        assert_eq!(parts, [(&b"a"[..], 9), (b"a", 3), (b"a", 1), (b"ab", 5)]);
        assert!(
            history_of(1, b"a") < history(1, b"a", u64::MAX)
                && history(1, b"a", 0) < history_end(1, b"a")
        );
        assert!(history_end(1, b"a") <= history_of(1, b"ab"));
    }

    #[test]
    fn keys_decode_to_their_parts() {
        assert_eq!(change_parts(&change(7, 8, 9)), Some((8, 9)));
        assert_eq!(doc_id(&doc(7, b"x")), b"x");
        assert_eq!(history_parts(b"short"), None);
        assert_eq!(dropped_id(&dropped(5)), Some(5));
        assert_eq!(idempotency_digest(&idempotency_time(5, b"abc")), b"abc");
    }
}
