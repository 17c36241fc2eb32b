//! Writes by internal services: a transaction that can name system collections, and creates those
//! that are missing.

use aerodb_proto as proto;
use proto::{Collection, Effect, IndexState, Refusal, SystemCollection, effect::Kind};

use super::transaction;
use crate::catalog::is_system;
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::overlay::Overlay;
use crate::decide::write::audit;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;

pub(in crate::decide) fn write(
    writer: &mut OverlayWriter<'_>,
    write: &proto::SystemWrite,
) -> Result<OperationDecision, DecideError> {
    let mut effects = Vec::new();
    for declaration in &write.collections {
        effects.extend(ensure(writer.overlay, declaration, writer.stamp)?);
    }
    let mut transaction = write.transaction.clone().unwrap_or_default();
    effects.extend(audit::link_entries(writer, &mut transaction)?);
    let decision = transaction::transact(writer, &transaction, TargetCollection::find_any)?;
    Ok(match decision {
        OperationDecision::Change { effects: documents, result } => {
            effects.extend(documents);
            OperationDecision::Change { effects, result }
        }
        OperationDecision::Noop { result, .. } if !effects.is_empty() => {
            OperationDecision::Change { effects, result }
        }
        unchanged => unchanged,
    })
}

/// Stages the operations of a write whose collections exist. The caller finishes it
/// with the command's other changes. Returns the effect of a newly created collection, if any.
pub(in crate::decide) fn stage(
    writer: &mut OverlayWriter<'_>,
    write: &proto::SystemWrite,
) -> Result<Option<Effect>, DecideError> {
    let mut transaction = write.transaction.clone().unwrap_or_default();
    let created = audit::link_entries(writer, &mut transaction)?;
    transaction::stage(writer, &transaction, find_system_collection)?;
    Ok(created)
}

/// A system collection that is written to.
fn find_system_collection(
    overlay: &Overlay,
    name: &str,
    advice: &str,
) -> Result<TargetCollection, Refusal> {
    check_name(name)?;
    TargetCollection::find_any(overlay, name, advice)
}

fn check_name(name: &str) -> Result<(), Refusal> {
    if is_system(name) {
        return Ok(());
    }
    let detail =
        format!("{name:?} is not a system collection: system collection names start with `_`");
    Err(refusal("invalid_collection_name", detail))
}

/// Creates a system collection, or adds its missing indexes and retention.
pub(in crate::decide) fn ensure(
    overlay: &mut Overlay,
    declaration: &SystemCollection,
    stamp: CommitStamp,
) -> Result<Option<Effect>, DecideError> {
    check_name(&declaration.name)?;
    let existing = overlay.catalog().get(&declaration.name).cloned();
    let is_new = existing.is_none();
    let mut collection = match existing {
        Some(existing) => {
            let has_index = |index: &proto::Index| {
                existing.indexes.iter().any(|found| found.name == index.name)
            };
            // A policy may have created the collection before the service's first write.
            let has_retention =
                existing.history_retention_seconds >= declaration.history_retention_seconds;
            if has_retention && declaration.indexes.iter().all(has_index) {
                return Ok(None);
            }
            let history_retention_seconds =
                existing.history_retention_seconds.max(declaration.history_retention_seconds);
            Collection { history_retention_seconds, ..Collection::clone(&existing) }
        }
        None => Collection {
            id: overlay.take_collection_id(),
            name: declaration.name.clone(),
            created_revision: stamp.revision,
            created_ms: stamp.time_ms,
            history_retention_seconds: declaration.history_retention_seconds,
            ..Collection::default()
        },
    };
    for index in &declaration.indexes {
        if collection.indexes.iter().any(|found| found.name == index.name) {
            continue;
        }
        collection.next_index_id += 1;
        collection.indexes.push(proto::Index {
            id: collection.next_index_id,
            // There is nothing to build in a new collection.
            state: if is_new { IndexState::Ready } else { IndexState::Building }.into(),
            created_revision: stamp.revision,
            ready_revision: if is_new { stamp.revision } else { 0 },
            tells_values: true,
            reads_times: true,
            ..index.clone()
        });
    }
    overlay.catalog_mut().insert(collection.clone())?;
    let kind = match is_new {
        true => Kind::CreateCollection(collection),
        false => {
            let (collection, cleared_indexes) = (Some(collection), Vec::new());
            Kind::ChangeCollection(proto::ChangeCollection { collection, cleared_indexes })
        }
    };
    Ok(Some(Effect { kind: Some(kind) }))
}
