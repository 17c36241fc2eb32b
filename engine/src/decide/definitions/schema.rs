//! Validates documents against schemas, and activates new schemas.
//!
//! A strict schema applies to writes as soon as it is set, in addition to the previous one. The
//! leader proposes batches that check the existing documents in ID order. If all are valid, the new
//! schema replaces the old one at one revision. Otherwise it is no longer enforced, and lists the
//! violating documents.
//!
//! A schema in `warn` mode is active immediately. The same batches check the existing documents,
//! and the schema records the result.
//!
//! Schemas are set through `ChangeSettings`, so this module also decides the other settings.

use std::sync::Arc;

use aerodb_proto as proto;
use proto::{
    Collection, Effect, Offender, Refusal, Validation, WalkProgress, effect::Kind, outcome,
};

use super::{indexes, sql_definitions};
use crate::base::limits::Limits;
use crate::base::work::{WorkExceeded, WorkMeter};
use crate::catalog::schema::{Schema, ValidationFailure, integer_references};
use crate::catalog::{index_replacements, key_conversions};
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::overlay::Overlay;
use crate::decide::write::references;
use crate::decide::write::target::TargetCollection;
use crate::document::body::estimate_parse_units;
use crate::storage::state::keys::SCHEMA_WALK;

/// The maximum number of violating documents that are listed.
const OFFENDERS_MAX: usize = 20;

/// Fails if the `fields` of a document violate an active schema. Validation is skipped if the
/// preparing node has already done it against the same schemas.
pub(in crate::decide) fn check(
    overlay: &Overlay,
    target: &TargetCollection,
    id: &str,
    fields: &[u8],
    meter: &WorkMeter<'_>,
) -> Result<(), DecideError> {
    let Some(schemas) = overlay.catalog().schemas(target.id) else { return Ok(()) };
    if target.checked_version == schemas.version {
        return Ok(());
    }
    let exceed_limit = |exceeded| DecideError::from(exceeded).with_document_id(id);
    // During a schema change, both the current and the pending schema can be enforced.
    for schema in schemas.enforced_schemas() {
        meter.spend(estimate_parse_units(fields)).map_err(exceed_limit)?;
        let new = schemas.next.as_ref().is_some_and(|next| Arc::ptr_eq(next, schema));
        let refusal = match schema.violations(fields, meter) {
            Ok(violations) if violations.is_empty() => continue,
            Ok(violations) => {
                let which = if new { "the pending schema" } else { "the schema" };
                let first = violations.first().map_or("", |violation| &violation.message);
                let detail =
                    format!("the document does not match {which} of {:?}: {first}", target.name);
                Refusal { violations, ..refusal("schema_violation", detail) }
            }
            Err(ValidationFailure::TooExpensive) => return Err(exceed_limit(WorkExceeded)),
            Err(ValidationFailure::Unusable(problem)) => refusal(
                "schema_unusable",
                format!("the schema of {:?} is invalid: {problem}", target.name),
            ),
        };
        return Err(DecideError::from(refusal).with_document_id(id));
    }
    Ok(())
}

/// Changes a collection's settings, such as its history retention, schema and references.
pub(in crate::decide) fn change_settings(
    overlay: &mut Overlay,
    change: &proto::ChangeSettings,
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<OperationDecision, DecideError> {
    let before = match overlay.catalog().get(&change.collection) {
        // The nodes' own index repairs also apply to system collections.
        Some(found) if !change.lacking_indexes.is_empty() => Collection::clone(found),
        _ => indexes::load_writable_collection(overlay, &change.collection, "nothing was changed")?,
    };
    let mut after = before.clone();
    let mut cleared = Vec::new();
    if change.columns.is_some() || change.references.is_some() {
        // These changes rename and rebuild indexes. The leader starts the conversions again later.
        cleared = key_conversions::cancel(&mut after);
    } else if change.converts_keys {
        let (applied_revision, _) = overlay.applied();
        cleared = key_conversions::advance(&mut after, applied_revision, stamp.revision);
    }
    if let Some(columns) = &change.columns {
        cleared.extend(sql_definitions::change_columns(overlay, &mut after, columns, stamp)?);
    }
    if let Some(seconds) = change.history_retention_seconds {
        after.history_retention_seconds = seconds;
    }
    if let Some(revisions) = change.history_revisions_max {
        after.history_revisions_max = revisions;
    }
    if let Some(bytes) = change.history_bytes_max {
        after.history_bytes_max = bytes;
    }
    if let Some(forbidden) = change.full_scans_forbidden {
        after.full_scans_forbidden = forbidden;
    }
    if change.client_history.is_some() {
        if change.client_history() == proto::ClientHistory::Off {
            overlay.require_level(proto::FEATURE_LEVEL_12, "A private history")?;
        }
        after.set_client_history(change.client_history().stored_at(overlay.feature_level()));
    }
    if let Some(bytes) = change.quota_bytes {
        after.quota_bytes = bytes;
    }
    if change.audit.is_some() {
        after.set_audit(change.audit());
    }
    if let Some(defaults) = &change.defaults {
        after.defaults = new_defaults(defaults);
    }
    if change.drop_schema {
        (after.schema, after.next_schema) = (None, None);
    } else if let Some(requested) = resolve_requested_schema(&before, change)? {
        set_schema(&mut after, requested, stamp);
    }
    // Activate a schema that accompanies a column change without checking the documents. The old
    // schema describes the old columns, and the DDL planner knows that the rows fit the new schema.
    let rewrites_rows = change.columns.as_ref().is_some_and(|it| it.rewrites_rows);
    if (rewrites_rows || after.column_changes != before.column_changes)
        && let Some(next) = after.next_schema.take_if(|it| it.created_revision == stamp.revision)
    {
        after.schema = Some(next);
    }
    if let Some(requested) = &change.references {
        let requested = &requested.references;
        cleared
            .extend(references::replace_references(overlay, &mut after, requested, stamp, limits)?);
    }
    if change.schema.is_some() {
        cleared.extend(index_replacements::retry_failed(&mut after));
    }
    for index in after.indexes.iter_mut().filter(|it| change.lacking_indexes.contains(&it.id)) {
        index.lacks_entries = true;
    }
    // Store the newly trained centroids of a vector index, from which its replacement is built.
    if let Some(trained) = &change.trained_index {
        let mut trained_ones = after
            .indexes
            .iter_mut()
            .filter(|index| index.id == trained.index_id && index.replaces == 0);
        if let Some(vector) = trained_ones.next().and_then(|index| index.vector.as_mut()) {
            vector.next = trained.centers.clone();
        }
    }
    // After an upgrade, the leader sends an empty change to replace the indexes that an older
    // version built.
    cleared.extend(index_replacements::settle(&mut after, stamp.revision)?);
    if after == before {
        let info = proto::CollectionInfo { collection: Some(Box::new(after)) };
        return Ok(OperationDecision::Noop {
            revision: stamp.revision - 1,
            result: outcome::Result::Collection(info),
        });
    }
    let mut effects = Vec::new();
    if (&after.schema, &after.next_schema) != (&before.schema, &before.next_schema) {
        after.schema_version = stamp.revision;
        // Cancel any running schema check.
        effects.push(record_progress(overlay, after.id, None));
    } else if after.schema_version > 0 && integer_references(&after) != integer_references(&before)
    {
        // References to integer IDs affect validation, so earlier results no longer count.
        after.schema_version = stamp.revision;
    }
    overlay.upgrade_unapplied(&before, &after, stamp.revision)?;
    indexes::replace_collection(overlay, after, stamp, cleared, effects)
}

/// The defaults that a command sets, or `None` if they are empty.
pub(in crate::decide) fn new_defaults(json: &bytes::Bytes) -> Option<Box<proto::Defaults>> {
    (!json.is_empty()).then(|| Box::new(proto::Defaults { json: json.clone() }))
}

/// The schema that a change sets, or `None` if it does not affect the schema.
fn resolve_requested_schema(
    before: &Collection,
    change: &proto::ChangeSettings,
) -> Result<Option<proto::Schema>, Refusal> {
    let validation = change.validation.map(|_| change.validation());
    let json = match &change.schema {
        Some(json) => json.clone(),
        None if validation.is_none() => return Ok(None),
        // Ignore a failed schema, which the user does not consider active.
        None => {
            match before.next_schema.as_ref().filter(|next| !next.failed).or(before.schema.as_ref())
            {
                Some(schema) => schema.json.clone(),
                None => {
                    let detail = format!(
                        "collection {:?} has no schema: `validation` requires one",
                        before.name
                    );
                    return Err(refusal("schema_not_found", detail));
                }
            }
        }
    };
    let current_validation = before.schema.as_ref().map(|schema| schema.validation());
    let validation = validation.or(current_validation).unwrap_or(Validation::Strict);
    Ok(Some(proto::Schema { json, validation: validation.into(), ..proto::Schema::default() }))
}

/// Sets the schema `requested`. A strict schema stays pending in `next_schema` until the existing
/// documents are checked. A schema in `warn` mode is active immediately.
fn set_schema(collection: &mut Collection, requested: proto::Schema, stamp: CommitStamp) {
    let same = |other: &proto::Schema| {
        (&other.json, other.validation) == (&requested.json, requested.validation)
    };
    // Setting the same schema again in `warn` mode checks the documents again.
    let is_checked = |other: &proto::Schema| other.checked_documents.is_some();
    if collection.schema.as_deref().is_some_and(|schema| same(schema) && !is_checked(schema)) {
        collection.next_schema = None;
        return;
    }
    if collection.next_schema.as_deref().is_some_and(|next| same(next) && !next.failed) {
        return;
    }
    let strict = requested.validation() == Validation::Strict;
    let requested = Box::new(proto::Schema { created_revision: stamp.revision, ..requested });
    if strict {
        collection.next_schema = Some(requested)
    } else {
        (collection.schema, collection.next_schema) = (Some(requested), None)
    }
}

/// The schema of a new collection, which has no documents to check.
pub(in crate::decide) fn initial_schema(
    schema: &proto::Schema,
    stamp: CommitStamp,
) -> proto::Schema {
    let checked_documents = schema.awaits_check().then_some(0);
    proto::Schema { created_revision: stamp.revision, checked_documents, ..schema.clone() }
}

/// Decides a batch of a schema check.
pub(in crate::decide) fn decide_check_batch(
    overlay: &mut Overlay,
    batch: &proto::CheckSchema,
    stamp: CommitStamp,
) -> Result<OperationDecision, DecideError> {
    let noop = OperationDecision::Noop {
        revision: stamp.revision - 1,
        result: outcome::Result::Done(proto::Done::default()),
    };
    let Some(collection) = overlay.catalog().by_id(batch.collection_id).cloned() else {
        return Ok(noop);
    };
    let unchecked = overlay
        .catalog()
        .schemas(collection.id)
        .and_then(|schemas| schemas.schema_awaiting_validation());
    let checked =
        unchecked.filter(|schema| schema.definition.created_revision == batch.schema_version);
    let Some(schema) = checked.cloned() else { return Ok(noop) };
    let mut progress = overlay.walk_progress(collection.id, SCHEMA_WALK)?;
    if progress.after != batch.after {
        // The batch is out of date: its leader did not know how far the check had progressed.
        return Ok(noop);
    }
    for seen in &batch.offenders {
        if let Some(offender) = recheck_offender(overlay, collection.id, &schema, seen)? {
            progress.offending += 1;
            if progress.offenders.len() < OFFENDERS_MAX {
                progress.offenders.push(offender);
            }
        }
    }
    progress.after.clone_from(&batch.up_to);
    progress.documents += batch.documents;
    if !batch.last {
        let effects = vec![record_progress(overlay, collection.id, Some(progress))];
        return Ok(OperationDecision::Internal {
            effects,
            result: outcome::Result::Done(proto::Done::default()),
        });
    }
    let mut after = Collection::clone(&collection);
    if !schema.is_strict() {
        // A schema in `warn` mode stays active regardless of the result.
        if let Some(warning) = &mut after.schema {
            warning.checked_documents = Some(progress.documents);
            (warning.offenders, warning.offending) = (progress.offenders, progress.offending);
        }
    } else if progress.offending == 0 {
        after.schema = after.next_schema.take();
    } else if let Some(next) = &mut after.next_schema {
        next.failed = true;
        (next.offenders, next.offending) = (progress.offenders, progress.offending);
    }
    let effects = vec![record_progress(overlay, after.id, None)];
    indexes::replace_collection(overlay, after, stamp, Vec::new(), effects)
}

/// Validates a document that a check batch reported, and returns its violation, if any. With a
/// strict schema, a document that has changed since is skipped, because that write was validated.
/// In `warn` mode, the current version is checked.
fn recheck_offender(
    overlay: &Overlay,
    collection: u32,
    schema: &Schema,
    seen: &proto::SeenDocument,
) -> Result<Option<Offender>, DecideError> {
    let document = overlay.document(collection, &seen.id)?;
    let counts = |revision: u64| revision == seen.revision || !schema.is_strict();
    let Some(document) = document.filter(|document| counts(document.revision)) else {
        return Ok(None);
    };
    let violation = match schema.first_violation_of(&document.body) {
        // Only the refusal of a write has a `reason`; it is not stored.
        Ok(violation) => violation.map(|it| proto::Violation { reason: None, ..it }),
        Err(message) => Some(proto::Violation { message, ..proto::Violation::default() }),
    };
    Ok(violation.map(|violation| Offender { id: seen.id.clone(), violation: Some(violation) }))
}

/// Records the progress of the check. `None` means that it has ended.
pub(in crate::decide) fn record_progress(
    overlay: &mut Overlay,
    collection_id: u32,
    progress: Option<WalkProgress>,
) -> Effect {
    overlay.stage_progress(collection_id, SCHEMA_WALK, progress.clone().unwrap_or_default());
    let batch =
        proto::IndexBatch { collection_id, index_id: SCHEMA_WALK, progress, ..Default::default() };
    Effect { kind: Some(Kind::IndexBatch(batch)) }
}
