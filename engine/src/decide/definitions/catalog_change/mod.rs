//! Atomically changes several collections, indexes, settings, policies and system documents in one
//! command.
//!
//! Each change is decided on its own, against the catalog as the earlier changes left it. The log
//! gets one net effect for each collection, as it does for each document. Otherwise forty changes
//! to a collection would write its record forty times.
//!
//! The order of changes does not matter for dependencies. References and policies can name
//! collections that a later change creates, and a referenced collection can be dropped together
//! with its referrers. A collection that the command creates has no documents, so its index builds
//! and schema checks finish immediately.

mod changes;
mod effects;
mod later_losses;
mod renamed_mentions;
mod renames;

use std::collections::BTreeSet;

use aerodb_proto as proto;
use prost::Message;
use proto::catalog_change::Change;
use proto::command::Op;
use proto::{CatalogChange, ChangeCatalog, Command};

use super::sequence_moves::SequenceMoves;
use super::sql_definitions;
use crate::decide::base::error::DecideError;
use crate::decide::base::{DONE, OperationDecision, refusal};
use crate::decide::commands::system;
use crate::decide::maintenance::snapshots;
use crate::decide::overlay::Overlay;
use crate::decide::write::writer::OverlayWriter;
use changes::CatalogChanges;
pub(in crate::decide) use effects::CatalogEffects;

/// Decides `command`. If it asks for a snapshot, the first attempt saves every collection that
/// could lose data. If some of them turn out to be unchanged, the command is decided again with a
/// smaller snapshot.
pub(in crate::decide) fn change(
    writer: &mut OverlayWriter<'_>,
    command: &ChangeCatalog,
) -> Result<OperationDecision, DecideError> {
    check_preconditions(writer, command)?;
    let needs_snapshot = writer.snapshot_first;
    let at_risk_ids = if needs_snapshot {
        find_collections_at_risk(writer.overlay, command)
    } else {
        BTreeSet::new()
    };
    let (decision, changed) = change_after_snapshot(writer, command, &at_risk_ids)?;
    if !needs_snapshot || changed == at_risk_ids {
        return Ok(decision);
    }
    // Some collections did not change, so retry without them in the snapshot.
    writer.overlay.discard();
    Ok(change_after_snapshot(writer, command, &changed)?.0)
}

/// Checks the size of `command`, and that the state is the one that it was planned for.
pub(in crate::decide) fn check_preconditions(
    writer: &OverlayWriter<'_>,
    command: &ChangeCatalog,
) -> Result<(), DecideError> {
    let (count, max) = (command.changes.len(), writer.limits.catalog_changes_max);
    if count > max {
        let detail =
            format!("{count} changes exceed the limit of {max} per request: split the request");
        return Err(refusal("too_large", detail).into());
    }
    if let Some((at, change)) = find_sql_change(command) {
        if at + 1 != count {
            let detail = "the change of SQL definitions must be the last change";
            return Err(DecideError::from(refusal("invalid_request", detail)).with_index(at));
        }
        sql_definitions::check_revision(writer.overlay, change)?;
        sql_definitions::check_empty_tables(writer.overlay, change)?;
    }
    Ok(())
}

/// Stages `command` as one step of a transaction, whose commit derives the effects and takes the
/// snapshot. Returns the collections that the snapshot must cover.
pub(in crate::decide) fn stage_step(
    writer: &mut OverlayWriter<'_>,
    command: &ChangeCatalog,
) -> Result<BTreeSet<u32>, DecideError> {
    let mut at_risk = later_losses::find_collections(writer.overlay, command);
    at_risk.extend(stage_changes(writer, command, &BTreeSet::new())?.at_risk);
    Ok(at_risk)
}

/// Applies the catalog changes that end a restore. They were checked when the restore began.
pub(in crate::decide) fn change_unchecked(
    writer: &mut OverlayWriter<'_>,
    command: &ChangeCatalog,
) -> Result<OperationDecision, DecideError> {
    Ok(change_after_snapshot(writer, command, &BTreeSet::new())?.0)
}

/// The first change of SQL definitions, and its position.
fn find_sql_change(command: &ChangeCatalog) -> Option<(usize, &proto::ChangeSql)> {
    command.changes.iter().enumerate().find_map(|(at, change)| match &change.change {
        Some(Change::ChangeSql(change)) => Some((at, change)),
        _ => None,
    })
}

/// Adds the document's index within the request to a refusal that occurred after staging.
pub(in crate::decide) fn with_document_index(error: DecideError, command: &Command) -> DecideError {
    let Some(Op::ChangeCatalog(change)) = &command.op else { return error };
    let transactions = change.documents.iter().flat_map(|documents| &documents.transaction);
    let mut operations = transactions.flat_map(|transaction| &transaction.operations);
    error.with_index_of_document(|id| {
        Some(change.changes.len() + operations.position(|operation| operation.id == id)?)
    })
}

/// The collections that may lose data or get a new schema from `command`.
fn find_collections_at_risk(overlay: &Overlay, command: &ChangeCatalog) -> BTreeSet<u32> {
    let name = |change: &CatalogChange| match &change.change {
        Some(Change::DropCollection(drop)) => Some(drop.name.clone()),
        Some(Change::ChangeSettings(change)) if snapshots::is_dangerous(change) => {
            Some(change.collection.clone())
        }
        _ => None,
    };
    let names = command.changes.iter().filter_map(name);
    names.filter_map(|name| Some(overlay.catalog().get(&name)?.id)).collect()
}

/// Takes a snapshot of the collections in `saved`, and then makes all changes. Returns the decision
/// and the IDs of the collections that actually lost data or changed their schema or references.
fn change_after_snapshot(
    writer: &mut OverlayWriter<'_>,
    command: &ChangeCatalog,
    saved: &BTreeSet<u32>,
) -> Result<(OperationDecision, BTreeSet<u32>), DecideError> {
    let changes = stage_changes(writer, command, saved)?;
    let effects = changes.effects.into_effects();
    let at_risk = changes.at_risk;
    if effects.is_empty() && writer.overlay.staged_count() == 0 {
        writer.overlay.discard();
        let revision = writer.stamp.revision - 1;
        return Ok((OperationDecision::Noop { revision, result: DONE }, at_risk));
    }
    let records: usize = effects.iter().map(Message::encoded_len).sum();
    // An entry that is too large to replicate would block all writes.
    let bytes = records + writer.overlay.staged_bytes();
    let max = writer.limits.catalog_change_bytes_max;
    if bytes > max {
        let detail = format!(
            "the changed collections, their snapshot and the documents total {bytes} bytes, which \
             exceeds the limit of {max}: split the changes"
        );
        return Err(refusal("too_large", detail).into());
    }
    Ok((OperationDecision::Change { effects, result: DONE }, at_risk))
}

/// Stages a snapshot of the collections in `saved`, and then the changes and documents.
fn stage_changes<'c>(
    writer: &mut OverlayWriter<'_>,
    command: &'c ChangeCatalog,
    saved: &BTreeSet<u32>,
) -> Result<CatalogChanges<'c>, DecideError> {
    let mut changes = CatalogChanges::new(command);
    let earlier = writer.overlay.catalog().collections_by_id().clone();
    let sql_change =
        find_sql_change(command).map(|change| (change, writer.overlay.catalog().sql().clone()));
    let sequence_moves = match find_sql_change(command) {
        Some((_, change)) => SequenceMoves::read(writer.overlay, &change.sequence_moves)?,
        None => SequenceMoves::default(),
    };
    if let Some(documents) = &command.documents {
        for declaration in &documents.collections {
            let created = system::ensure(writer.overlay, declaration, writer.stamp)?;
            changes.effects.extend(created);
        }
    }
    // Also save the collections that can lose data later, for example through a new TTL index.
    let saved = saved | &later_losses::find_collections(writer.overlay, command);
    let before = snapshots::before_catalog_change(writer, !changes.dropped.is_empty(), &saved)?;
    changes.effects.extend(before);
    if !changes.dropped.is_empty() {
        changes.needed = snapshots::needed_collections(writer.overlay)?;
    }
    for (at, change) in command.changes.iter().enumerate() {
        changes.decide_change(writer, at, change).map_err(|error| error.with_index(at))?;
    }
    changes.declare_waiting_references(writer)?;
    if let Some(((at, change), before)) = sql_change {
        let effects = sql_definitions::change_definitions(writer, change, &before);
        changes.effects.extend(effects.map_err(|error| error.with_index(at))?);
    }
    changes.complete_new_collections(writer)?;
    changes.encode_new_indexes(writer.overlay, &earlier)?;
    sequence_moves.stage(writer)?;
    if let Some(documents) = &command.documents {
        let created = system::stage(writer, documents)
            .map_err(|error| error.with_index_offset(command.changes.len()))?;
        changes.effects.extend(created);
    }
    Ok(changes)
}
