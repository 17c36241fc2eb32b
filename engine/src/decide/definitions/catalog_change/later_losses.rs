//! Finds the collections that can lose data after a catalog change has committed: through a TTL
//! index, a cascading delete, a shorter history or a dropped column.
//!
//! These collections are included in the automatic snapshot that precedes the change.

use std::collections::BTreeSet;

use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::{ChangeCatalog, ChangeSettings, Collection, Index, NewReference, OnDelete};

use crate::decide::definitions::sql_definitions::drops_column;
use crate::decide::overlay::Overlay;

/// The IDs of the existing collections whose data `command` puts at risk.
pub(super) fn find_collections(overlay: &Overlay, command: &ChangeCatalog) -> BTreeSet<u32> {
    let catalog = overlay.catalog();
    // `deleting` collects the collections whose documents can be deleted as a result of the change.
    let (mut deleting, mut at_risk) = (Vec::new(), BTreeSet::new());
    for change in command.changes.iter().filter_map(|change| change.change.as_ref()) {
        match change {
            Change::CreateIndex(create) => {
                let Some(collection) = catalog.get(&create.collection) else { continue };
                if create.index.as_ref().is_some_and(|index| is_new_ttl(collection, index)) {
                    deleting.push(collection.id);
                }
            }
            Change::ChangeSettings(change) => {
                let Some(collection) = catalog.get(&change.collection) else { continue };
                if shortens_history(collection, change) {
                    at_risk.insert(collection.id);
                }
                let Some(requested) = &change.references else { continue };
                let current = list_references(collection);
                let mut added = requested.references.iter().filter(|new| !current.contains(new));
                if added.any(|new| new.on_delete() == OnDelete::Cascade) {
                    deleting.push(collection.id);
                }
                let removed = current.iter().filter(|old| !requested.references.contains(old));
                deleting.extend(removed.filter_map(|old| find_retained_target(overlay, old)));
            }
            Change::DropCollection(dropped) => {
                let Some(collection) = catalog.get(&dropped.name) else { continue };
                let removed = list_references(collection);
                deleting
                    .extend(removed.iter().filter_map(|old| find_retained_target(overlay, old)));
            }
            Change::ChangeSql(change) => {
                for table in &change.tables {
                    let collection = catalog.get(&table.collection);
                    at_risk.extend(collection.filter(|it| drops_column(it, table)).map(|it| it.id));
                }
            }
            _ => {}
        }
    }
    // Deletions spread along references: they cascade, or clear fields of referring documents.
    let mut visited = BTreeSet::new();
    while let Some(id) = deleting.pop() {
        if !visited.insert(id) {
            continue;
        }
        at_risk.insert(id);
        for (referrer, index) in catalog.referrers(id) {
            match index.definition.reference.as_ref().map(|reference| reference.on_delete()) {
                Some(OnDelete::Cascade) => deleting.push(*referrer),
                Some(OnDelete::SetNull) => {
                    at_risk.insert(*referrer);
                }
                Some(OnDelete::Restrict) | None => {}
            }
        }
    }
    at_risk
}

/// Returns the target of `reference` if it has a TTL index and the reference restricts deletes.
/// Removing the reference then lets expired documents be deleted.
fn find_retained_target(overlay: &Overlay, reference: &NewReference) -> Option<u32> {
    let catalog = overlay.catalog();
    let target = catalog.get(&reference.collection)?;
    let has_ttl = target.indexes.iter().any(|index| index.ttl_seconds.is_some());
    (has_ttl && reference.on_delete() == OnDelete::Restrict).then_some(target.id)
}

fn is_new_ttl(collection: &Collection, index: &Index) -> bool {
    let is_same = |old: &Index| {
        old.state() != proto::IndexState::Failed
            && (old.ttl_seconds, old.unique) == (index.ttl_seconds, index.unique)
            && (&old.fields, &old.filter) == (&index.fields, &index.filter)
    };
    index.ttl_seconds.is_some() && !collection.indexes.iter().any(is_same)
}

fn shortens_history(collection: &Collection, change: &ChangeSettings) -> bool {
    // Zero means unlimited.
    let limit = |value: u64| if value == 0 { u64::MAX } else { value };
    [
        (collection.history_retention_seconds, change.history_retention_seconds),
        (collection.history_revisions_max, change.history_revisions_max),
        (collection.history_bytes_max, change.history_bytes_max),
    ]
    .into_iter()
    .any(|(old, new)| new.is_some_and(|new| limit(new) < limit(old)))
}

fn list_references(collection: &Collection) -> Vec<NewReference> {
    let to_reference = |index: &Index| {
        let reference = index.reference.as_ref()?;
        Some(NewReference {
            field: index.fields.first()?.path.clone(),
            collection: reference.collection.clone(),
            on_delete: reference.on_delete,
        })
    };
    collection.indexes.iter().filter_map(to_reference).collect()
}
