//! Applies the deletion rule of each reference: referring documents are deleted too, prevent the
//! deletion, or lose the reference. All of it is part of the command, at its revision.
//!
//! Cascading deletions run first, until no more follow; cycles are allowed. Then no remaining
//! document may restrict a deletion. Documents that lose a reference are written last, once each.
//!
//! This covers schemaless collections. Where a cascade reaches a collection that SQL references,
//! the command's SQL statement takes over.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_proto::refusal_reason::Kind as ReasonKind;
use aerodb_proto::{NewDocument, OnDelete, Refusal};

use super::{ReferenceChecks, check_not_restoring, name_collection};
use crate::base::hash_maps::DocKey;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::base::stored::parse_stored;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::body::estimate_parse_units;
use crate::document::index::CompiledIndex;
use crate::prepare::fields_of;
use crate::storage::error::Error;

/// The index that implements a reference, and the deleted IDs to remove from it in one document.
type LostReference = (Arc<CompiledIndex>, BTreeSet<String>);

/// Visits a referring document: its collection, the reference, and its id.
type ReferrerVisitor<'v> = dyn FnMut(&mut OverlayWriter<'_>, u32, &Arc<CompiledIndex>, &str) -> Result<(), DecideError>
    + 'v;

impl ReferenceChecks {
    /// Applies the deletion rules to documents that refer to `deleted`, whose deletion is staged,
    /// and ends the SQL statement. Returns how many other documents it has changed itself.
    ///
    /// # Errors
    /// If a reference prevents the deletion, or too many documents would change.
    pub(in crate::decide) fn apply_deletion_rules(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        mut deleted: Vec<DocKey>,
    ) -> Result<usize, DecideError> {
        let staged = writer.overlay.staged_count();
        // `deleted` is a breadth-first queue.
        let mut at = 0;
        while let Some(target) = deleted.get(at).cloned() {
            at += 1;
            self.visit_referrers(
                writer,
                &target,
                OnDelete::Cascade,
                &mut |writer, collection, _, id| {
                    let found = writer.overlay.document(collection, id)?;
                    let referring = find_target(writer, collection)?;
                    writer.delete_existing(&referring, id, found)?;
                    deleted.push((collection, id.to_owned()));
                    check_size_limits(writer)
                },
            )?;
        }
        let cascaded = writer.overlay.staged_count() - staged;
        writer.end_last_statement()?;
        for target in &deleted {
            self.visit_referrers(
                writer,
                target,
                OnDelete::Restrict,
                &mut |writer, collection, index, id| {
                    Err(refuse_restricted(writer, target, collection, index, id).into())
                },
            )?;
        }
        let staged = writer.overlay.staged_count();
        self.clear_references(writer, &deleted)?;
        Ok(cascaded + writer.overlay.staged_count() - staged)
    }

    /// Runs the `set_null` actions of the deletions.
    fn clear_references(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        deleted: &[DocKey],
    ) -> Result<(), DecideError> {
        let mut losses: BTreeMap<DocKey, Vec<LostReference>> = BTreeMap::new();
        for target in deleted {
            self.visit_referrers(
                writer,
                target,
                OnDelete::SetNull,
                &mut |writer, collection, index, id| {
                    if losses.len() >= writer.limits.bulk_documents_max {
                        return Err(refuse_too_many(writer).into());
                    }
                    let losses = losses.entry((collection, id.to_owned())).or_default();
                    let lost = target.1.clone();
                    match losses.iter_mut().find(|(it, _)| it.definition.id == index.definition.id)
                    {
                        Some((_, ids)) => drop(ids.insert(lost)),
                        None => losses.push((index.clone(), BTreeSet::from([lost]))),
                    }
                    Ok(())
                },
            )?;
        }
        losses.iter().try_for_each(|(document, lost)| clear_lost_references(writer, document, lost))
    }

    /// Visits all documents that refer to `target` through references with the deletion rule
    /// `kind`, ordered by collection, reference and ID.
    fn visit_referrers(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        (collection, target): &DocKey,
        kind: OnDelete,
        found: &mut ReferrerVisitor<'_>,
    ) -> Result<(), DecideError> {
        if writer.is_foreign_key_target(*collection) {
            return Ok(());
        }
        let has_rule = |(_, index): &&(u32, Arc<CompiledIndex>)| {
            index.reference().is_some_and(|it| it.on_delete() == kind)
        };
        let references: Vec<_> = writer
            .overlay
            .catalog()
            .referrers(*collection)
            .iter()
            .filter(has_rule)
            .cloned()
            .collect();
        let snapshot = self.snapshot.get_or_insert_with(|| writer.overlay.snapshot()).clone();
        for (referrer, index) in &references {
            check_not_restoring(writer.overlay, *referrer)?;
            self.count_lookup(writer.limits)?;
            let mut ids =
                writer.overlay.referrers(&*snapshot, &index.referrers_key(*referrer, target));
            while let Some(id) = ids.next()? {
                self.count_lookup(writer.limits)?;
                if self.refers(writer.overlay, (*referrer, index), &id, target)? {
                    found(writer, *referrer, index, &id)?;
                }
            }
        }
        Ok(())
    }
}

/// Clears a document's references to deleted documents. This is an ordinary write, subject to the
/// rules of its collection.
fn clear_lost_references(
    writer: &mut OverlayWriter<'_>,
    (collection, id): &DocKey,
    losses: &[LostReference],
) -> Result<(), DecideError> {
    let Some(existing) = writer.overlay.document(*collection, id)? else { return Ok(()) };
    writer.meter.spend(estimate_parse_units(&existing.body))?;
    let mut fields = fields_of(parse_stored(&existing)?);
    losses.iter().for_each(|(index, ids)| index.remove_ids(&mut fields, ids));
    let target = find_target(writer, *collection)?;
    let document = NewDocument { id: id.clone(), fields: fields.to_bytes().into() };
    writer.write(&target, &document, Some(existing)).map_err(|error| match error {
        DecideError::Refused(mut refusal) => {
            let lost = losses.first().map_or("", |(index, _)| index.path());
            refusal.detail.insert_str(
                0,
                &format!("cannot clear field {lost:?} of document {id:?} in {:?}: ", target.name),
            );
            DecideError::Refused(refusal)
        }
        failed @ DecideError::Failed(_) => failed,
    })?;
    check_size_limits(writer)
}

fn find_target(writer: &OverlayWriter<'_>, collection: u32) -> Result<TargetCollection, Error> {
    let found = writer.overlay.catalog().by_id(collection);
    found.map(|found| TargetCollection::from(&**found)).ok_or_else(|| {
        Error::Inconsistent(format!("collection {collection} is missing from the catalog"))
    })
}

/// The refusal to delete `target`, to which the document `id` of `collection` refers.
pub(in crate::decide) fn refuse_restricted(
    writer: &OverlayWriter<'_>,
    (target_collection, target): &DocKey,
    collection: u32,
    index: &CompiledIndex,
    id: &str,
) -> Refusal {
    let parent = name_collection(writer.overlay.catalog(), *target_collection);
    let child = name_collection(writer.overlay.catalog(), collection);
    let field = index.path().to_owned();
    let detail = format!(
        "cannot delete document {target:?} from {parent:?}: document {id:?} of {child:?} refers to \
         it at {field:?}"
    );
    let referrer = aerodb_proto::ReferringField { collection: child.to_owned(), field };
    Refusal {
        document_id: target.clone(),
        reason: ReasonKind::Referrer(referrer).into_field(),
        ..refusal("reference_violation", detail)
    }
}

pub(in crate::decide) fn refuse_too_many(writer: &OverlayWriter<'_>) -> Refusal {
    let max = writer.limits.bulk_documents_max;
    let detail = format!(
        "the delete would change more than {max} documents, including referencing documents: \
         delete fewer documents per request"
    );
    refusal("too_large", detail)
}

/// Fails if the command changes more than its limits allow.
fn check_size_limits(writer: &OverlayWriter<'_>) -> Result<(), DecideError> {
    let (max, bytes_max) = (writer.limits.bulk_documents_max, writer.limits.transaction_bytes_max);
    if writer.overlay.staged_count() > max {
        return Err(refuse_too_many(writer).into());
    }
    // The staged size counts both the old and the new version of each document.
    let detail = if writer.overlay.staged_bytes() > 2 * bytes_max {
        format!(
            "the documents that reference the deleted documents exceed {bytes_max} bytes: delete \
             fewer documents per request"
        )
    } else {
        return Ok(());
    };
    Err(refusal("too_large", detail).into())
}
