//! Writes documents from a backup as they were: with their timestamps, and without defaults.
//!
//! Unlike a [snapshot restore](super::restore), this does not lock the collections, so references
//! and unique indexes hold after every command. A reference cycle that spans several commands is
//! restored in two steps: a document is first written without its references to
//! [pending](proto::BackupDocument::pending) documents, and again when those exist.

use std::collections::BTreeSet;

use aerodb_proto as proto;
use proto::{BackupDocument, NewDocument};

use crate::base::levels::UPGRADE_UNFINISHED;
use crate::catalog::sql::row_layout::list_deferrable_key;
use crate::catalog::sql::rows::parse_document;
use crate::catalog::sql::to_refusal;
use crate::decide::base::error::DecideError;
use crate::decide::base::stored::parse_stored;
use crate::decide::base::{DONE, OperationDecision, refusal};
use crate::decide::commands::upsert::check_bytes;
use crate::decide::write::numbers::IdOrigin;
use crate::decide::write::references::ReferenceChecks;
use crate::decide::write::target::{CREATE_ADVICE, TargetCollection};
use crate::decide::write::writer::OverlayWriter;
use crate::document::{body, json};
use crate::prepare::fields_of;
use crate::storage::state::body::RowStamp;

pub(in crate::decide) fn restore_documents(
    writer: &mut OverlayWriter<'_>,
    restore: &proto::RestoreDocuments,
) -> Result<OperationDecision, DecideError> {
    let pending: usize = restore.documents.iter().map(|saved| saved.pending.len()).sum();
    let max = writer.limits.reference_lookups_max;
    if pending > max {
        let detail = format!(
            "the request names more than {max} pending documents: send fewer documents per request"
        );
        return Err(refusal("too_large", detail).into());
    }
    let mut collections = Vec::with_capacity(restore.documents.len());
    for (index, saved) in restore.documents.iter().enumerate() {
        collections
            .push(stage_backup_document(writer, saved).map_err(|error| error.with_index(index))?);
    }
    for (collection, saved) in collections.into_iter().zip(&restore.documents) {
        omit_pending_references(writer, collection, saved)?;
    }
    // Nothing is deleted, and no SQL runs, so the rows of tables are checked as documents.
    ReferenceChecks::default().check_new_ids(writer, |_| true)?;
    writer.finish(DONE)
}

/// The document to store for `saved`. A deferrable primary key has its own field, which is missing
/// if the backup's table used that key as the document ID.
fn build_document(
    writer: &OverlayWriter<'_>,
    saved: &BackupDocument,
) -> Result<NewDocument, DecideError> {
    let mut document = NewDocument { id: saved.id.clone(), fields: saved.fields.clone() };
    let catalog = writer.overlay.catalog();
    if let Some(collection) = catalog.get(&saved.collection)
        && let Some(record) = collection.sql_table.as_deref()
        && let [column] = list_deferrable_key(record)[..]
        && let Some(table) = catalog.sql().table(collection.id)
    {
        table.copy_id_to_column(&mut document, column).map_err(|error| to_refusal(&error))?;
    }
    Ok(document)
}

/// Refuses a row with a number that some nodes do not understand yet. A row that cannot be read is
/// left to the table's schema.
fn check_number_level(
    writer: &OverlayWriter<'_>,
    collection: u32,
    document: &NewDocument,
) -> Result<(), DecideError> {
    let feature_level = writer.overlay.feature_level();
    if feature_level < proto::FEATURE_LEVEL_12
        && writer.is_sql_table(collection)
        && let Some(table) = writer.overlay.catalog().sql().table(collection)
        && let Ok(fields) = json::parse_row(&document.fields)
        && let Ok(values) = table.read_values(Some(document.id.as_str()), &fields)
        && let Err(detail) = table.check_number_level(&values, feature_level)
    {
        return Err(refusal(UPGRADE_UNFINISHED, detail).into());
    }
    Ok(())
}

/// A restored document gets a new revision, and keeps its times.
fn build_stamp(writer: &OverlayWriter<'_>, saved: &BackupDocument) -> RowStamp {
    RowStamp {
        revision: writer.stamp.revision,
        created_ms: saved.created_ms,
        updated_ms: saved.updated_ms,
    }
}

/// The collection that stores `document` if it is written to `target`.
fn find_partition(
    writer: &OverlayWriter<'_>,
    target: TargetCollection,
    document: &NewDocument,
) -> Result<TargetCollection, DecideError> {
    let catalog = writer.overlay.catalog();
    if !catalog.by_id(target.id).is_some_and(|it| it.is_partitioned() || it.parent_name().is_some())
    {
        return Ok(target);
    }
    let schema = catalog.sql();
    let Some(table) = schema.table(target.id) else { return Ok(target) };
    let route = || schema.route_document(table, &document.id, &parse_document(&document.fields)?);
    let partition = route().map_err(|error| to_refusal(&error))?;
    Ok(TargetCollection::find(writer.overlay, &partition.collection, CREATE_ADVICE)?)
}

/// Stages `saved` unless the stored document equals it. Returns the ID of its collection.
fn stage_backup_document(
    writer: &mut OverlayWriter<'_>,
    saved: &BackupDocument,
) -> Result<u32, DecideError> {
    let target = TargetCollection::find(writer.overlay, &saved.collection, CREATE_ADVICE)?;
    let document = build_document(writer, saved)?;
    let target = find_partition(writer, target, &document)?;
    let render =
        |revision: u64| body::render(&document, saved.created_ms, saved.updated_ms, revision);
    let existing = writer.overlay.document(target.id, &saved.id)?;
    if existing
        .as_ref()
        .is_some_and(|existing| existing.body.to_json() == render(existing.revision))
    {
        return Ok(target.id);
    }
    check_number_level(writer, target.id, &document)?;
    if existing.is_none() {
        writer.check_new_id(&target, &document.id, IdOrigin::Document)?;
    }
    let now = writer.overlay.encode_restored(target.id, &document, build_stamp(writer, saved));
    writer.stage_version(&target, &document.id, Some(&document.fields), now, existing)?;
    check_bytes(writer)?;
    Ok(target.id)
}

/// Removes the references of a staged document to pending documents that do not exist yet. The
/// schema has been checked against the complete document, and is not checked again.
fn omit_pending_references(
    writer: &mut OverlayWriter<'_>,
    collection: u32,
    saved: &BackupDocument,
) -> Result<(), DecideError> {
    if saved.pending.is_empty() {
        return Ok(());
    }
    let Some((_, Some(staged))) = writer.overlay.written(collection, &saved.id) else {
        return Ok(());
    };
    let mut missing = Vec::new();
    for target in &saved.pending {
        let Some(found) = writer.overlay.catalog().get(&target.collection) else { continue };
        if writer.overlay.document(found.id, &target.id)?.is_none() {
            missing.push((found.id, &target.id));
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let mut value = parse_stored(&staged)?;
    for index in writer.overlay.catalog().indexes(collection) {
        let Some(reference) = index.reference() else { continue };
        let targets =
            missing.iter().filter(|(collection_id, _)| *collection_id == reference.collection_id);
        let ids: BTreeSet<String> = targets.map(|&(_, id)| id.clone()).collect();
        index.remove_ids(&mut value, &ids);
    }
    let document = NewDocument { id: saved.id.clone(), fields: fields_of(value).to_bytes().into() };
    let incomplete =
        writer.overlay.encode_restored(collection, &document, build_stamp(writer, saved));
    writer.overlay.stage_document(collection, &saved.id, Some(staged), Some(incomplete));
    Ok(())
}
