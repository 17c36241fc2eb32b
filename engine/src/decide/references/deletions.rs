//! Applies the deletion rule of each reference: referring documents are deleted too, prevent the
//! deletion, or lose the reference. All of it is part of the command, at its revision.
//!
//! Cascading deletions run first, until no more follow; cycles are allowed. Then no remaining
//! document may restrict a deletion. Documents that lose a reference are written last, once each.
//! If one of their triggers raises an error, it is reported even if the deletion is also
//! restricted.
//!
//! PostgreSQL instead applies all rules at one level of the cascade before it starts the next. A
//! row that only a deeper level deletes therefore still restricts the deletion or is updated. SQL
//! tables do the same if the catalog has PostgreSQL's rules enabled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_proto::refusal_reason::Kind as ReasonKind;
use aerodb_proto::{NewDocument, OnDelete, Refusal};
use aerodb_sql::SqlError;

use super::{ReferenceChecks, check_not_restoring, name_collection};
use crate::base::hash_maps::DocKey;
use crate::decide::error::DecideError;
use crate::decide::refusal;
use crate::decide::sql::native::refuse_sql;
use crate::decide::stored::{parse_members, parse_stored};
use crate::decide::target::TargetCollection;
use crate::decide::writer::OverlayWriter;
use crate::document::body::estimate_parse_steps;
use crate::document::index::CompiledIndex;
use crate::document::order::list_sql_columns;
use crate::prepare::fields_of;
use crate::storage::error::Error;

/// The index that implements a reference, and the deleted IDs to remove from it in one document.
type LostReference = (Arc<CompiledIndex>, BTreeSet<String>);

/// Visits a referring document: its collection, the reference, and its id.
type ReferrerVisitor<'v> = dyn FnMut(&mut OverlayWriter<'_>, u32, &Arc<CompiledIndex>, &str) -> Result<(), DecideError>
    + 'v;

/// Selects the references whose deletion rules are applied in one pass.
#[derive(Clone, Copy, PartialEq)]
enum ReferenceScope {
    All,
    /// The foreign keys of SQL tables that are not deferred.
    Immediate,
    /// All references that are not `Immediate`. They are checked when the cascade is complete.
    Postponed,
}

impl ReferenceScope {
    fn includes(self, writer: &OverlayWriter<'_>, referrer: u32, index: &CompiledIndex) -> bool {
        // PostgreSQL defers only `NO ACTION`.
        let is_deferred = || {
            index.reference().is_some_and(|it| it.on_delete() == OnDelete::Restrict)
                && writer.defers_reference(referrer, &index.definition.name)
                && !writer.restricts_delete(referrer, &index.definition.name)
        };
        self == Self::All
            || (self == Self::Immediate) == (writer.is_sql_table(referrer) && !is_deferred())
    }
}

impl OverlayWriter<'_> {
    pub(in crate::decide) fn is_sql_table(&self, collection: u32) -> bool {
        self.overlay.catalog().by_id(collection).is_some_and(|it| !list_sql_columns(it).is_empty())
    }
}

impl ReferenceChecks {
    /// Applies the deletion rules to documents that refer to `deleted`, whose deletion is staged.
    ///
    /// # Errors
    /// If a reference prevents the deletion, or too many documents would change.
    pub(in crate::decide) fn apply_deletion_rules(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        mut deleted: Vec<DocKey>,
    ) -> Result<(), DecideError> {
        // `deleted` is a breadth-first queue, and `level` is its range for the current cascade
        // level.
        let (mut at, mut level) = (0, 0..deleted.len());
        while let Some(target) = deleted.get(at).cloned() {
            if at == level.end && writer.overlay.catalog().has_postgres_rules() {
                self.finish_deletions(writer, &deleted[level], ReferenceScope::Immediate)?;
                level = at..deleted.len();
            }
            at += 1;
            self.visit_referrers(
                writer,
                &target,
                (OnDelete::Cascade, ReferenceScope::All),
                &mut |writer, collection, _, id| {
                    let found = writer.overlay.document(collection, id)?;
                    let referring = find_target(writer, collection)?;
                    if !writer.delete_existing(&referring, id, found)? {
                        return Err(refuse_skipped(&referring));
                    }
                    deleted.push((collection, id.to_owned()));
                    check_size_limits(writer)
                },
            )?;
        }
        // Earlier levels have handled their immediate references, but the last level has handled
        // none.
        let (earlier, last) = deleted.split_at(level.start);
        self.finish_deletions(writer, earlier, ReferenceScope::Postponed)?;
        self.finish_deletions(writer, last, ReferenceScope::All)
    }

    /// Applies the `restrict` and `set_null` rules of the references in `scope`.
    fn finish_deletions(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        deleted: &[DocKey],
        scope: ReferenceScope,
    ) -> Result<(), DecideError> {
        if let Err(error) = self.check_restrictions(writer, deleted, scope) {
            return Err(self.prefer_trigger_error(writer, deleted, error));
        }
        self.clear_references(writer, deleted, scope)
    }

    /// Refuses the deletions if a remaining document restricts one of them.
    fn check_restrictions(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        deleted: &[DocKey],
        scope: ReferenceScope,
    ) -> Result<(), DecideError> {
        for target in deleted {
            let rule = (OnDelete::Restrict, scope);
            self.visit_referrers(writer, target, rule, &mut |writer, collection, index, id| {
                let catalog = writer.overlay.catalog();
                let (parent, child) =
                    (name_collection(catalog, target.0), name_collection(catalog, collection));
                let detail = format!(
                    "cannot delete document {:?} from {parent:?}: document {id:?} of \
                     {child:?} refers to it at {:?}",
                    target.1,
                    index.path()
                );
                let (collection, field) = (child.to_owned(), index.path().to_owned());
                let referrer = aerodb_proto::ReferringField { collection, field };
                let mut refused = refusal("reference_violation", detail);
                refused.reason = ReasonKind::Referrer(referrer).into_field();
                Err(DecideError::from(refused).with_document_id(&target.1))
            })?;
        }
        Ok(())
    }

    /// If a deletion is restricted, runs its `set_null` actions anyway and prefers an error that
    /// their triggers raise, as a SQL `DELETE` does. PostgreSQL chooses between the two errors by
    /// the order in which the keys were created, which neither the catalog nor a dump records. The
    /// deletion fails either way, so the writes are discarded.
    fn prefer_trigger_error(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        deleted: &[DocKey],
        error: DecideError,
    ) -> DecideError {
        let is_restricted =
            matches!(&error, DecideError::Refused(it) if it.code == "reference_violation");
        let catalog = writer.overlay.catalog();
        let mut references = deleted.iter().flat_map(|target| catalog.referrers(target.0));
        let fires_triggers = is_restricted
            && references.any(|(referrer, index)| {
                let table = catalog.by_id(*referrer).and_then(|it| it.sql_table.as_ref());
                table.is_some_and(|table| !table.triggers.is_empty())
                    && index.reference().is_some_and(|it| it.on_delete() == OnDelete::SetNull)
            });
        if !fires_triggers {
            return error;
        }
        match self.clear_references(writer, deleted, ReferenceScope::All) {
            Err(DecideError::Refused(found)) if precedes_restriction(&found) => found.into(),
            Err(failed @ DecideError::Failed(_)) => failed,
            _ => error,
        }
    }

    /// Runs the `set_null` actions of the deletions.
    fn clear_references(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        deleted: &[DocKey],
        scope: ReferenceScope,
    ) -> Result<(), DecideError> {
        let mut losses: BTreeMap<DocKey, Vec<LostReference>> = BTreeMap::new();
        for target in deleted {
            self.visit_referrers(
                writer,
                target,
                (OnDelete::SetNull, scope),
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
        for (document, losses) in losses {
            // PostgreSQL updates the row, and fires its triggers, once for each foreign key.
            let is_per_key =
                writer.overlay.catalog().has_postgres_rules() && writer.is_sql_table(document.0);
            for losses in losses.chunks(if is_per_key { 1 } else { usize::MAX }) {
                clear_lost_references(writer, &document, losses)?;
            }
        }
        Ok(())
    }

    /// Refuses to give a document another ID while others refer to it by `id`.
    pub(in crate::decide) fn check_unreferenced(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        collection: u32,
        id: &str,
    ) -> Result<(), DecideError> {
        let target = (collection, id.to_owned());
        for kind in [OnDelete::Cascade, OnDelete::Restrict, OnDelete::SetNull] {
            self.visit_referrers(
                writer,
                &target,
                (kind, ReferenceScope::All),
                &mut |writer, _, _, _| {
                    let message = format!(
                        "update on table \"{}\" violates a foreign key constraint: other rows \
                     reference the key",
                        name_collection(writer.overlay.catalog(), collection)
                    );
                    Err(refuse_sql(SqlError::new("23503", message)))
                },
            )?;
        }
        Ok(())
    }

    /// Visits all documents that refer to `target` through references with the deletion rule
    /// `kind`, ordered by collection, reference and ID.
    fn visit_referrers(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        (collection, target): &DocKey,
        (kind, scope): (OnDelete, ReferenceScope),
        found: &mut ReferrerVisitor<'_>,
    ) -> Result<(), DecideError> {
        let has_rule = |(referrer, index): &&(u32, Arc<CompiledIndex>)| {
            index.reference().is_some_and(|it| it.on_delete() == kind)
                && scope.includes(writer, *referrer, index)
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
    writer.meter.spend(estimate_parse_steps(&existing.body))?;
    let mut fields = fields_of(parse_stored(&existing)?);
    losses.iter().for_each(|(index, ids)| index.remove_ids(&mut fields, ids));
    let target = find_target(writer, *collection)?;
    let document = NewDocument { id: id.clone(), fields: fields.to_bytes().into() };
    let written =
        writer.write(&target, &document, Some(existing)).map_err(|error| match error {
            // The caller may not be allowed to know the document's ID.
            DecideError::Refused(refusal) if refusal.sql.is_some() => {
                DecideError::Refused(Refusal { document_id: String::new(), ..refusal })
            }
            DecideError::Refused(mut refusal) => {
                let lost = losses.first().map_or("", |(index, _)| index.path());
                refusal.detail.insert_str(
                    0,
                    &format!(
                        "cannot clear field {lost:?} of document {id:?} in {:?}: ",
                        target.name
                    ),
                );
                DecideError::Refused(refusal)
            }
            failed @ DecideError::Failed(_) => failed,
        })?;
    if written.is_skipped {
        return Err(refuse_skipped(&target));
    }
    if target.may_run_sql
        && let Some(now) = writer.overlay.document(*collection, &written.reference.id)?
    {
        // A BEFORE trigger may have put a reference back.
        for (index, lost) in losses {
            if !index.ids(&parse_members(&now, &index.members)?).ids.is_disjoint(lost) {
                return Err(refuse_skipped(&target));
            }
        }
    }
    check_size_limits(writer)
}

/// Whether the refusal of a `set_null` action is reported instead of the `restrict` violation.
/// Violated constraints and exceeded limits (SQLSTATE classes 23, 53 and 54) are not, because they
/// are no more informative.
fn precedes_restriction(refusal: &Refusal) -> bool {
    match &refusal.sql {
        Some(sql) => !matches!(sql.sqlstate.get(..2), Some("23" | "53" | "54")),
        // Report an exhausted budget, so that the command can be retried with a larger one.
        None => refusal.code == "query_too_expensive",
    }
}

fn find_target(writer: &OverlayWriter<'_>, collection: u32) -> Result<TargetCollection, Error> {
    let found = writer.overlay.catalog().by_id(collection);
    found.map(|found| TargetCollection::from(&**found)).ok_or_else(|| {
        Error::Inconsistent(format!("collection {collection} is missing from the catalog"))
    })
}

/// The refusal when a BEFORE trigger prevents a cascade, which would leave a dangling reference.
fn refuse_skipped(target: &TargetCollection) -> DecideError {
    let message = format!(
        "a trigger on table \"{}\" kept a row that references the deleted row",
        target.name
    );
    refuse_sql(SqlError::new("23503", message))
}

fn refuse_too_many(writer: &OverlayWriter<'_>) -> Refusal {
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
