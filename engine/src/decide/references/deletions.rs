//! Applies the deletion rule of each reference: referring documents are deleted too, prevent the
//! deletion, or lose the reference. All of it is part of the command, at its revision.
//!
//! Cascading deletions come first, until nothing follows from them any more: circles are no matter.
//! Then no document may be left that restricts a deletion; one that is deleted itself does not.
//! Documents that lose a reference are written last, once each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_proto::{NewDocument, OnDelete, Refusal};

use super::{ReferenceChecks, check_settled, name};
use crate::decide::documents::{DecideError, OverlayWriter, TargetCollection, parse_stored};
use crate::decide::refusal;
use crate::error::Error;
use crate::index::CompiledIndex;
use crate::maps::DocKey;
use crate::prepare::fields_of;
use crate::work::estimate_parse_steps;

/// Ids that a document loses, by the index of the reference.
type LostReferences = Vec<(Arc<CompiledIndex>, BTreeSet<String>)>;

/// Visits a referring document: its collection, the reference, and its id.
type ReferrerVisitor<'v> = dyn FnMut(&mut OverlayWriter<'_>, u32, &Arc<CompiledIndex>, &str) -> Result<(), DecideError>
    + 'v;

impl ReferenceChecks {
    /// Applies the deletion rules to documents that refer to `deleted`, whose deletion is staged.
    ///
    /// # Errors When a reference prevents it, or too many documents would change.
    pub(in crate::decide) fn delete(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        mut deleted: Vec<DocKey>,
    ) -> Result<(), DecideError> {
        let mut at = 0;
        while let Some(target) = deleted.get(at).cloned() {
            at += 1;
            self.each_referrer(
                writer,
                &target,
                OnDelete::Cascade,
                &mut |writer, collection, _, id| {
                    let found = writer.overlay.document(collection, id)?;
                    writer.overlay.stage_document(collection, id, found, None);
                    deleted.push((collection, id.to_owned()));
                    within_bounds(writer)
                },
            )?;
        }
        for target in &deleted {
            self.each_referrer(writer, target, OnDelete::Restrict, &mut |writer, collection, index, id| {
                let catalog = writer.overlay.catalog();
                let (of, by) = (name(catalog, target.0), name(catalog, collection));
                // The PostgREST API matches `of "…" refers to it at "…"` to name the constraint.
                let detail = format!(
                    "cannot delete document {:?} from {of:?}: document {id:?} of {by:?} refers to \
                     it at {:?}",
                    target.1,
                    index.path()
                );
                Err(DecideError::from(refusal("reference_violation", detail)).of_document(&target.1))
            })?;
        }
        let mut losses: BTreeMap<DocKey, LostReferences> = BTreeMap::new();
        for target in &deleted {
            self.each_referrer(
                writer,
                target,
                OnDelete::SetNull,
                &mut |writer, collection, index, id| {
                    if losses.len() >= writer.limits.bulk_documents_max {
                        return Err(too_many(writer).into());
                    }
                    let losses = losses.entry((collection, id.to_owned())).or_default();
                    let lost = target.1.clone();
                    match losses.iter_mut().find(|(of, _)| of.definition.id == index.definition.id)
                    {
                        Some((_, ids)) => drop(ids.insert(lost)),
                        None => losses.push((index.clone(), BTreeSet::from([lost]))),
                    }
                    Ok(())
                },
            )?;
        }
        losses.into_iter().try_for_each(|(document, losses)| lose(writer, &document, &losses))
    }

    /// Hands over all documents that refer to `target` by references of this kind, in the order of
    /// collections, references and ids.
    fn each_referrer(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        (collection, target): &DocKey,
        kind: OnDelete,
        found: &mut ReferrerVisitor<'_>,
    ) -> Result<(), DecideError> {
        let leads_here = |(_, index): &&(u32, Arc<CompiledIndex>)| {
            index.reference().is_some_and(|it| it.on_delete() == kind)
        };
        let references: Vec<_> = writer
            .overlay
            .catalog()
            .referrers(*collection)
            .iter()
            .filter(leads_here)
            .cloned()
            .collect();
        let snapshot = self.snapshot.get_or_insert_with(|| writer.overlay.snapshot()).clone();
        for (referrer, index) in &references {
            check_settled(writer.overlay, *referrer)?;
            self.count(writer.limits)?;
            let mut ids =
                writer.overlay.referrers(&*snapshot, &index.referrers_key(*referrer, target));
            while let Some(id) = ids.next()? {
                self.count(writer.limits)?;
                if self.refers(writer.overlay, (*referrer, index), &id, target)? {
                    found(writer, *referrer, index, &id)?;
                }
            }
        }
        Ok(())
    }
}

/// A document refers to nothing where it referred to what is gone: a write as any other, under the
/// rules of its collection.
fn lose(
    writer: &mut OverlayWriter<'_>,
    (collection, id): &DocKey,
    losses: &LostReferences,
) -> Result<(), DecideError> {
    let Some(existing) = writer.overlay.document(*collection, id)? else { return Ok(()) };
    writer.meter.spend(estimate_parse_steps(&existing.body))?;
    let mut fields = fields_of(parse_stored(&existing)?);
    losses.iter().for_each(|(index, ids)| index.remove_ids(&mut fields, ids));
    let of = writer
        .overlay
        .catalog()
        .by_id(*collection)
        .map(|collection| TargetCollection::from(&**collection));
    let to = of.ok_or_else(|| {
        Error::Inconsistent(format!("collection {collection} is missing from the catalog"))
    })?;
    let document = NewDocument { id: id.clone(), fields: fields.to_bytes().into() };
    writer.write(&to, &document, Some(existing)).map_err(|stop| match stop {
        DecideError::Refused(mut refusal) => {
            let lost = losses.first().map_or("", |(index, _)| index.path());
            refusal.detail.insert_str(
                0,
                &format!("cannot clear field {lost:?} of document {id:?} in {:?}: ", to.name),
            );
            DecideError::Refused(refusal)
        }
        failed @ DecideError::Failed(_) => failed,
    })?;
    within_bounds(writer)
}

fn too_many(writer: &OverlayWriter<'_>) -> Refusal {
    let max = writer.limits.bulk_documents_max;
    let detail = format!(
        "the delete would change more than {max} documents, including referencing documents: \
         delete fewer documents per request"
    );
    refusal("too_large", detail)
}

/// A refusal when more would change than one command may.
fn within_bounds(writer: &OverlayWriter<'_>) -> Result<(), DecideError> {
    let (max, bytes_max) = (writer.limits.bulk_documents_max, writer.limits.transaction_bytes_max);
    if writer.overlay.staged_count() > max {
        return Err(too_many(writer).into());
    }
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
