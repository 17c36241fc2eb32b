//! Converts indexes to their best key encoding, after an upgrade or a change of column types.
//!
//! A *conversion* is a background rebuild of an index with other keys. It is a kind of
//! [replacement](super::index_replacements) that no user waits for. The original index keeps
//! serving queries and enforcing constraints, so a conversion can be discarded at any time. The
//! leader starts the conversions of a table with one command, and swaps them in for the originals
//! with another.

use aerodb_proto::{Collection, Index, IndexState};

use super::key_encodings::choose_encoding;

/// Whether `index` is fully built, and is not missing any entries.
fn is_complete(index: &Index) -> bool {
    index.state() == IndexState::Ready && !index.lacks_entries
}

/// The indexes that need a conversion, and have no replacement of any kind.
pub(super) fn list_outdated(collection: &Collection) -> impl Iterator<Item = &Index> {
    collection.indexes.iter().filter(move |index| {
        // Do not convert if full scans are forbidden. Reads of earlier revisions cannot use a
        // converted index, so they would need one.
        !collection.full_scans_forbidden
            // 0 means that the index is not itself a replacement.
            && index.replaces == 0
            && is_complete(index)
            && index.key_encoding != choose_encoding(collection, index)
            && collection.indexes.iter().all(|other| other.replaces != index.id)
    })
}

/// Whether [`advance`] has anything to do.
pub(crate) fn is_due(collection: &Collection) -> bool {
    collection.indexes.iter().any(|index| index.is_conversion && is_complete(index))
        || list_outdated(collection).next().is_some()
}

/// Replaces indexes with their finished conversions, and starts the missing conversions at
/// `revision`. Returns the IDs of the replaced indexes. A conversion counts as finished only if it
/// was ready at `applied_revision`, because the leader's own queries read that state.
pub(crate) fn advance(
    collection: &mut Collection,
    applied_revision: u64,
    revision: u64,
) -> Vec<u32> {
    let is_finished = |index: &mut Index| {
        index.is_conversion && is_complete(index) && index.ready_revision <= applied_revision
    };
    let finished: Vec<Index> = collection.indexes.extract_if(.., is_finished).collect();
    let replaced = finished.iter().map(|conversion| conversion.replaces).collect();
    for conversion in finished {
        if let Some(index) = collection.indexes.iter_mut().find(|it| it.id == conversion.replaces) {
            // Entries are stored under the index's ID, so taking the conversion's ID switches the
            // index to the new keys.
            index.id = conversion.id;
            index.original_ready_revision.get_or_insert(index.ready_revision);
            index.ready_revision = conversion.ready_revision;
            index.key_encoding = conversion.key_encoding;
        }
    }
    let outdated: Vec<Index> = list_outdated(collection).cloned().collect();
    for original in outdated {
        collection.next_index_id += 1;
        let conversion = Index {
            id: collection.next_index_id,
            state: IndexState::Building.into(),
            created_revision: revision,
            ready_revision: 0,
            original_ready_revision: None,
            replaces: original.id,
            is_conversion: true,
            key_encoding: choose_encoding(collection, &original),
            // Only the original keeps the foreign key, so that `ON DELETE` does not run twice.
            reference: None,
            ..original
        };
        collection.indexes.push(conversion);
    }
    replaced
}

/// Removes all conversions, and returns their IDs.
pub(crate) fn cancel(collection: &mut Collection) -> Vec<u32> {
    collection.indexes.extract_if(.., |index| index.is_conversion).map(|index| index.id).collect()
}

/// Removes the conversions that lack entries, or whose original is gone, incomplete or about to be
/// replaced anyway. Returns their IDs.
pub(super) fn drop_obsolete(collection: &mut Collection) -> Vec<u32> {
    let is_replaced =
        |id: u32| collection.indexes.iter().any(|it| it.replaces == id && !it.is_conversion);
    let complete = collection.indexes.iter().filter(|it| is_complete(it) && !is_replaced(it.id));
    let originals: Vec<u32> = complete.map(|index| index.id).collect();
    let is_obsolete = |index: &mut Index| {
        index.is_conversion && (index.lacks_entries || !originals.contains(&index.replaces))
    };
    collection.indexes.extract_if(.., is_obsolete).map(|index| index.id).collect()
}

/// Whether a change of a collection's record only starts, advances or finishes conversions.
/// Replicas store state that depends on the result, so changing this rule needs a feature level.
pub(crate) fn is_conversion_batch(before: &Collection, after: &Collection) -> bool {
    before.indexes.iter().chain(&after.indexes).any(|index| index.is_conversion)
        && has_same_definition(before, after)
}

/// Whether two records of a collection are equal, apart from running and finished conversions.
pub(crate) fn has_same_definition(before: &Collection, after: &Collection) -> bool {
    // Remove the conversions, and reset the fields that a conversion changes.
    let extract_definition = |collection: &Collection| {
        let mut definition = Collection { next_index_id: 0, ..collection.clone() };
        cancel(&mut definition);
        for index in &mut definition.indexes {
            index.id = 0;
            index.ready_revision = 0;
            index.original_ready_revision = None;
            index.key_encoding = None;
        }
        definition
    };
    extract_definition(before) == extract_definition(after)
}
