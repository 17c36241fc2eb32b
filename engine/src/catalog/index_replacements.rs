//! Rebuilds indexes online. A *replacement* is a copy of an index that is built while the original
//! stays in place, and is then swapped in. An index is replaced when it lacks entries, when a
//! vector index has new centroids, when its sort keys are outdated, or when the schema's
//! `date-time` fields change.
//!
//! `date-time` fields are compared as timestamps instead of strings, and are indexed in a
//! normalized form. When the set of such fields changes, every affected index gets a replacement.
//! Queries and writes compare the fields as before until the last replacement is ready, and then
//! everything switches at one revision. The replacement of a unique index fails if two strings
//! denote the same timestamp. Nothing switches then, and the index reports the reason.
//!
//! A [staged](Index::is_staged) replacement and a [conversion](key_conversions) wait for a
//! command, so they are not swapped in here.
//!
//! A *reference* is a foreign key. It is stored as an index on the referring field.

use aerodb_proto as proto;
use proto::{Collection, DateTimeFields, Index, IndexState, VectorCenters, VectorIndex};

use super::key_conversions;
use crate::document::date_time::fields_of_schema;
use crate::document::filter::Filter;
use crate::document::index::needs_whole_collation;
use crate::document::json;
use crate::storage::error::Error;

/// Advances the index replacements of `collection`: drops obsolete ones, starts missing ones, and
/// swaps them in once all are ready. Returns the IDs of the removed indexes. It is idempotent.
pub(crate) fn settle(collection: &mut Collection, revision: u64) -> Result<Vec<u32>, Error> {
    let mut removed = settle_automatic(collection, revision)?;
    removed.extend(key_conversions::drop_obsolete(collection));
    Ok(removed)
}

fn settle_automatic(collection: &mut Collection, revision: u64) -> Result<Vec<u32>, Error> {
    if has_current_indexes(collection) {
        return Ok(Vec::new());
    }
    let declared_fields = list_date_time_fields(collection);
    let mut removed = drop_obsolete(collection, &declared_fields)?;
    removed.extend(rebuild_references(collection, revision));
    // Start a replacement for each outdated index that has none yet.
    let mut new_replacements = Vec::new();
    for index in collection.indexes.iter().filter(|index| is_replaceable(index)) {
        let read_fields = select_read_fields(index, &declared_fields)?;
        let is_replaced =
            collection.indexes.iter().any(|it| it.replaces == index.id && !it.is_conversion);
        if (read_fields != index.date_time_fields || needs_rebuild(index)) && !is_replaced {
            collection.next_index_id += 1;
            new_replacements.push(Index {
                id: collection.next_index_id,
                state: IndexState::Building.into(),
                created_revision: revision,
                ready_revision: 0,
                original_ready_revision: None,
                // Use the current format: exact values, and timestamps compared as instants.
                tells_values: true,
                reads_times: true,
                collates_whole_strings: needs_whole_collation(index),
                date_time_fields: read_fields,
                replaces: index.id,
                lacks_entries: false,
                vector: index.vector.clone().map(with_next_centers),
                ..index.clone()
            });
        }
    }
    collection.indexes.extend(new_replacements);
    // Swap in all replacements together, once the last one is ready.
    let failed = find_failed_rebuilds(collection);
    let is_pending = |index: &Index| is_automatic_replacement(index) && !failed.contains(&index.id);
    let mut replacements = collection.indexes.iter().filter(|index| is_pending(index));
    if !replacements.all(|index| index.state() == IndexState::Ready) {
        return Ok(removed);
    }
    let (replacements, mut indexes): (Vec<_>, Vec<_>) =
        std::mem::take(&mut collection.indexes).into_iter().partition(is_pending);
    for replacement in replacements {
        if let Some(replaced) = indexes.iter_mut().find(|index| index.id == replacement.replaces) {
            removed.push(replaced.id);
            *replaced = Index { replaces: 0, ..replacement };
        }
    }
    collection.indexes = indexes;
    if collection.date_time_fields() != declared_fields {
        collection.date_times = Some(Box::new(DateTimeFields { paths: declared_fields, revision }));
    }
    Ok(removed)
}

/// Whether no index is being replaced, or is outdated.
pub(crate) fn has_current_indexes(collection: &Collection) -> bool {
    let mut indexes = collection.indexes.iter().filter(|index| !index.is_staged());
    // `replaces` is the ID of the index that a replacement will succeed, and 0 in other indexes.
    indexes.all(|index| index.replaces == 0 && !needs_rebuild(index))
        && list_date_time_fields(collection) == collection.date_time_fields()
        && key_conversions::list_outdated(collection).next().is_none()
}

/// The fields that the active schema declares as `date-time`, except references, which always hold
/// IDs.
fn list_date_time_fields(collection: &Collection) -> Vec<String> {
    let Some(schema) = &collection.schema else { return Vec::new() };
    let mut fields = fields_of_schema(&schema.json);
    let references = collection.indexes.iter().filter(|index| index.reference.is_some());
    let referring: Vec<&str> =
        references.flat_map(|index| index.fields.iter().map(|field| field.path.as_str())).collect();
    fields.retain(|field| !referring.contains(&field.as_str()));
    fields
}

/// Whether an index can be replaced: it is not a replacement, a reference or a failed index.
fn is_replaceable(index: &Index) -> bool {
    index.replaces == 0 && index.reference.is_none() && index.state() != IndexState::Failed
}

/// Whether an index is a replacement that [`settle`] swaps in.
fn is_automatic_replacement(index: &Index) -> bool {
    index.replaces != 0 && !index.is_staged() && !index.is_conversion
}

/// Whether an index needs a rebuild regardless of its fields.
fn needs_rebuild(index: &Index) -> bool {
    index.lacks_entries
        || index.vector.as_ref().is_some_and(|vector| vector.next.is_some())
        || (!index.collates_whole_strings && needs_whole_collation(index))
}

/// Switches `vector` to its newly trained centroids, if it has any.
fn with_next_centers(vector: VectorIndex) -> VectorIndex {
    match vector.next {
        Some(VectorCenters { centers, trained_documents }) => {
            VectorIndex { centers, trained_documents, next: None, ..vector }
        }
        None => vector,
    }
}

/// Removes obsolete replacements: those of dropped indexes, and those for a schema that is no
/// longer active.
fn drop_obsolete(
    collection: &mut Collection,
    declared_fields: &[String],
) -> Result<Vec<u32>, Error> {
    let mut removed = Vec::new();
    for replacement in collection.indexes.iter().filter(|index| is_automatic_replacement(index)) {
        let replaced = collection
            .indexes
            .iter()
            .find(|index| index.id == replacement.replaces && is_replaceable(index));
        let is_needed = match replaced {
            Some(index) => {
                let read_fields = select_read_fields(index, declared_fields)?;
                // A text index may also be rebuilt on request.
                let may_rebuild = needs_rebuild(index) || index.text.is_some();
                read_fields == replacement.date_time_fields
                    && (read_fields != index.date_time_fields || may_rebuild)
            }
            None => false,
        };
        if !is_needed {
            removed.push(replacement.id);
        }
    }
    collection.indexes.retain(|index| !removed.contains(&index.id));
    Ok(removed)
}

/// Restarts the build of each reference whose index lacks entries, and returns the former IDs.
/// References are rebuilt in place, because a replacement would run the `ON DELETE` action a second
/// time.
fn rebuild_references(collection: &mut Collection, revision: u64) -> Vec<u32> {
    let mut removed = Vec::new();
    for index in &mut collection.indexes {
        if index.reference.is_some() && index.lacks_entries {
            removed.push(index.id);
            collection.next_index_id += 1;
            index.id = collection.next_index_id;
            (index.created_revision, index.ready_revision) = (revision, 0);
            index.original_ready_revision = None;
            (index.state, index.lacks_entries) = (IndexState::Building.into(), false);
        }
    }
    removed
}

/// Removes replacements that have failed, so that they are tried again; returns their ids.
pub(crate) fn retry_failed(collection: &mut Collection) -> Vec<u32> {
    let has_failed = |index: &Index| index.replaces != 0 && index.state() == IndexState::Failed;
    let failed = collection.indexes.iter().filter(|index| has_failed(index));
    let failed: Vec<u32> = failed.map(|index| index.id).collect();
    collection.indexes.retain(|index| !has_failed(index));
    failed
}

/// Returns those of `fields` that the index reads, as indexed fields or in its filter.
pub(crate) fn select_read_fields(index: &Index, fields: &[String]) -> Result<Vec<String>, Error> {
    let mut members = Vec::new();
    if !index.filter.is_empty() {
        let filter = json::parse(&index.filter, &json::STORED)
            .map_err(|error| Error::malformed("the filter of an index", error))?;
        let filter = Filter::parse_index_filter(&filter, true)
            .map_err(|error| Error::malformed("the filter of an index", error))?;
        filter.each_path(&mut |path| {
            members.extend(path.segments().first().map(|first| first.name().to_owned()));
        });
    }
    let is_read = |field: &&String| {
        index.fields.iter().any(|indexed| indexed.path == **field)
            || members.iter().any(|member| field.split('.').next() == Some(member))
    };
    Ok(fields.iter().filter(is_read).cloned().collect())
}

/// Returns the IDs of the failed replacements of text indexes whose originals still work. They stay
/// in the catalog to report the failure, but do not block the other replacements.
pub(crate) fn find_failed_rebuilds(collection: &Collection) -> Vec<u32> {
    let has_usable_original = |replacement: &Index| {
        collection.indexes.iter().any(|original| {
            original.id == replacement.replaces
                && !original.lacks_entries
                && original.date_time_fields == replacement.date_time_fields
        })
    };
    let failed = collection.indexes.iter().filter(|index| {
        index.text.is_some() && index.state() == IndexState::Failed && has_usable_original(index)
    });
    failed.map(|index| index.id).collect()
}
