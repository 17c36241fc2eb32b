//! Declares the references of a collection. Each is an index, whose build checks that existing
//! documents refer to existing targets. It is enforced on all writes from its creation on.

use aerodb_proto as proto;
use proto::{Collection, IndexState, NewReference, Refusal};

use crate::base::limits::Limits;
use crate::catalog::credential::USERS;
use crate::catalog::is_system;
use crate::catalog::reference_names::name_reference;
use crate::decide::base::error::collection_not_found;
use crate::decide::base::{CommitStamp, refusal};
use crate::decide::overlay::Overlay;
use crate::decide::write::target::CREATE_ADVICE;

/// Gives a new collection its references. It has no documents, so they are ready at once.
pub(in crate::decide) fn create_references(
    overlay: &Overlay,
    collection: &mut Collection,
    requested: &[NewReference],
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<(), Refusal> {
    let resolved = resolve_targets(overlay, collection, requested, limits)?;
    for (field, reference) in resolved {
        add_reference_index(collection, field, reference, stamp);
    }
    for index in &mut collection.indexes {
        index.state = IndexState::Ready.into();
        index.ready_revision = stamp.revision;
    }
    check_index_count(collection, limits)
}

/// Replaces a collection's references, and returns the IDs of the removed indexes. Unchanged
/// references are kept, and changing a deletion rule does not recheck the documents. A failed
/// reference is built again.
pub(in crate::decide) fn replace_references(
    overlay: &Overlay,
    collection: &mut Collection,
    requested: &[NewReference],
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<Vec<u32>, Refusal> {
    let mut requested = resolve_targets(overlay, collection, requested, limits)?;
    let mut removed = Vec::new();
    collection.indexes.retain_mut(|index| {
        let failed = index.state() == IndexState::Failed;
        let Some(current) = &mut index.reference else { return true };
        let path = index.fields.first().map_or("", |field| &field.path);
        let matching_request = requested.iter().position(|(field, reference)| {
            field == path && reference.collection_id == current.collection_id && !failed
        });
        match matching_request {
            Some(at) => {
                current.on_delete = requested.remove(at).1.on_delete;
                true
            }
            None => {
                removed.push(index.id);
                false
            }
        }
    });
    for (field, reference) in requested {
        add_reference_index(collection, field, reference, stamp);
    }
    check_index_count(collection, limits)?;
    Ok(removed)
}

/// Resolves the target collection of each reference.
fn resolve_targets(
    overlay: &Overlay,
    collection: &Collection,
    requested: &[NewReference],
    limits: &Limits,
) -> Result<Vec<(String, proto::Reference)>, Refusal> {
    let max = limits.references_max;
    if requested.len() > max {
        let detail = format!("a collection can have at most {max} references");
        return Err(refusal("too_many_references", detail));
    }
    let mut resolved: Vec<(String, proto::Reference)> = Vec::with_capacity(requested.len());
    for new in requested {
        let can_be_referenced = |name: &str| !is_system(name) || name == USERS.name;
        let (collection_id, integer_ids) = match overlay
            .catalog()
            .get(&new.collection)
            .filter(|found| can_be_referenced(&found.name))
        {
            // A self-reference. The collection may not be in the catalog yet.
            _ if new.collection == collection.name => (collection.id, collection.integer_ids),
            Some(found) if found.is_partitioned() && !collection.is_sql_table() => {
                let detail = format!(
                    "{:?} is a partitioned table, which only a foreign key in SQL can reference",
                    found.name
                );
                return Err(refusal("invalid_parameter", detail));
            }
            Some(found) => (found.id, found.integer_ids),
            None => {
                let advice =
                    format!("{CREATE_ADVICE}, then add the reference on field {:?}", new.field);
                return Err(collection_not_found(&new.collection, &advice));
            }
        };
        // Count the references to the target: those of other collections, and those resolved so
        // far.
        let others_count = overlay
            .catalog()
            .referrers(collection_id)
            .iter()
            .filter(|(referrer, _)| *referrer != collection.id)
            // Partitions repeat the references of their parent.
            .filter(|(referrer, _)| {
                overlay.catalog().by_id(*referrer).is_none_or(|it| it.parent_name().is_none())
            })
            .count();
        let own_count = resolved
            .iter()
            .filter(|(_, reference)| reference.collection_id == collection_id)
            .count();
        let max = limits.referrers_max;
        if others_count + own_count >= max {
            let detail = format!(
                "at most {max} references can point to one collection, and {:?} has reached that \
                 limit",
                new.collection
            );
            return Err(refusal("too_many_references", detail));
        }
        let on_delete = new.on_delete;
        let collection = new.collection.clone();
        let reference = proto::Reference { collection_id, collection, on_delete, integer_ids };
        resolved.push((new.field.clone(), reference));
    }
    Ok(resolved)
}

fn add_reference_index(
    collection: &mut Collection,
    field: String,
    reference: proto::Reference,
    stamp: CommitStamp,
) {
    collection.next_index_id += 1;
    let index = proto::Index {
        id: collection.next_index_id,
        name: name_reference(collection, &field),
        fields: vec![proto::IndexField { path: field, descending: false }],
        state: IndexState::Building.into(),
        created_revision: stamp.revision,
        reference: Some(reference),
        tells_values: true,
        ..proto::Index::default()
    };
    collection.indexes.push(index);
}

fn check_index_count(collection: &Collection, limits: &Limits) -> Result<(), Refusal> {
    let indexes = collection.indexes.iter().filter(|index| index.replaces == 0);
    if indexes.count() > limits.indexes_max {
        let max = limits.indexes_max;
        let detail = format!(
            "the collection has reached the limit of {max} indexes, and each reference needs one: \
             drop an index first"
        );
        return Err(refusal("too_many_indexes", detail));
    }
    Ok(())
}
