//! Stages operations on single documents in the overlay: insert, replace, patch and delete.
//!
//! An operation checks the caller's policies and its preconditions, runs the table's SQL, validates
//! the schema and stages the new version. Sibling modules add these checks to [`OverlayWriter`].
//! After a command's last operation, [`OverlayWriter::enforce_and_finish`] produces its effects.

use aerodb_proto as proto;
use bytes::Bytes;
use proto::{DocumentRef, Effect, NewDocument, Precondition, Refusal, outcome};

use super::numbers::IdOrigin;
use super::target::TargetCollection;
use super::{audit, references};
use crate::base::levels::UPGRADE_UNFINISHED;
use crate::base::limits::Limits;
use crate::base::work::WorkMeter;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::decide::access::guard::PolicyGuard;
use crate::decide::base::change::DocumentPatch;
use crate::decide::base::error::{DecideError, already_exists, document_not_found};
use crate::decide::base::stored::parse_stored;
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::definitions::schema;
use crate::decide::maintenance::snapshots;
use crate::decide::overlay::Overlay;
use crate::decide::sql::native::{InsertOptions, WriteOrigin};
use crate::document::body;
use crate::document::body::estimate_parse_units;
use crate::document::json::{SpliceResult, Value};
use crate::document::matcher::FilterMatcher;
use crate::prepare::{check_key_level, fields_of};
use crate::storage::state::record::DocumentRecord;

impl From<CommitStamp> for (u64, u64) {
    fn from(stamp: CommitStamp) -> Self {
        (stamp.revision, stamp.time_ms)
    }
}

/// A document as an operation left it.
pub(in crate::decide) struct WrittenDocument {
    pub(in crate::decide) reference: DocumentRef,
    /// It did not exist before.
    pub(in crate::decide) created: bool,
    /// A BEFORE trigger skipped the write, or an upsert ignored it. `reference` has only the ID.
    pub(in crate::decide) is_skipped: bool,
}

impl WrittenDocument {
    pub(in crate::decide) fn skipped(id: &str) -> Self {
        let reference = DocumentRef { id: id.to_owned(), ..DocumentRef::default() };
        Self { reference, created: false, is_skipped: true }
    }

    pub(in crate::decide) fn unchanged(id: &str, existing: DocumentRecord) -> Self {
        let revision = existing.revision;
        let body = existing.body.into_json();
        let reference = DocumentRef { id: id.to_owned(), revision, body };
        Self { reference, created: false, is_skipped: false }
    }

    /// The document for the response, unless it was skipped.
    pub(in crate::decide) fn into_reference(self) -> Option<DocumentRef> {
        (!self.is_skipped).then_some(self.reference)
    }
}

/// What a patch does if the document does not exist.
#[derive(Clone, Copy)]
pub(in crate::decide) enum OnMissing {
    /// It is refused.
    Refuse,
    /// It creates the document, starting from no fields.
    Create,
}

/// Stages document operations in the overlay.
pub(in crate::decide) struct OverlayWriter<'a> {
    pub(in crate::decide) overlay: &'a mut Overlay,
    pub(in crate::decide) stamp: CommitStamp,
    pub(in crate::decide) limits: &'a Limits,
    /// The command's work budget. Every other write waits while it is spent.
    pub(in crate::decide) meter: &'a WorkMeter<'a>,
    /// The credentials in the command.
    pub(in crate::decide) caller: Option<&'a proto::Caller>,
    /// The authenticated caller; `None` for the nodes' own commands.
    pub(in crate::decide) principal: Option<&'a Principal>,
    /// The caller's policies, if any apply.
    pub(in crate::decide) guard: Option<&'a PolicyGuard<'a>>,
    /// Whether to take a snapshot before a large delete or change.
    pub(in crate::decide) snapshot_first: bool,
}

impl OverlayWriter<'_> {
    pub(in crate::decide) fn insert(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        options: InsertOptions<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        self.check_operation_allowed(target, AccessOperation::Insert)?;
        let exists = self.overlay.document(target.id, &document.id)?.is_some();
        let body =
            body::render(document, self.stamp.time_ms, self.stamp.time_ms, self.stamp.revision);
        self.insert_new(target, document, body, exists, options)
    }

    /// Inserts `document`, applying defaults and the table's SQL. `body` is its stored form, which
    /// is used if neither applies. `exists` says whether its ID is taken.
    pub(in crate::decide) fn insert_new(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        body: Bytes,
        exists: bool,
        options: InsertOptions<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        let allowed = self.check_inserted_fields(target, document, options);
        // PostgreSQL checks column privileges before it draws any sequence value.
        self.overlay.locks.sequences.is_transactional |= allowed.is_err();
        allowed?;
        // If defaults were added, the document must be validated against the schema again.
        // `target.unchecked()` forces that.
        let completed = self.with_defaults(target, document)?;
        if let Some(table) =
            self.find_sql_table(target, &document.id, None, Some(&document.fields))?
        {
            let unchecked = completed.as_ref().map(|_| target.unchecked());
            let destination = (unchecked.as_ref().unwrap_or(target), &*table);
            let document = completed.as_ref().unwrap_or(document);
            let options = InsertOptions { is_id_free: !exists, ..options };
            return self.write_sql_row(destination, document, None, WriteOrigin::Insert(options));
        }
        if options.on_conflict.is_some() || options.is_key_null {
            let detail = "the table's definition changed after the request was prepared: retry it";
            return Err(refusal("prepared_too_early", detail).into());
        }
        match completed {
            None => self.create(target, document, body, exists),
            Some(document) => {
                let body = body::render(
                    &document,
                    self.stamp.time_ms,
                    self.stamp.time_ms,
                    self.stamp.revision,
                );
                self.create(&target.unchecked(), &document, body, exists)
            }
        }
    }

    /// Inserts a document with the stored form `body`. Fails if one already `exists`.
    fn create(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        body: Bytes,
        exists: bool,
    ) -> Result<WrittenDocument, DecideError> {
        // Check this first, so that a caller who cannot insert does not learn which IDs exist.
        self.check_after(target, &document.id, &body, AccessOperation::Insert)?;
        if exists {
            return Err(already_exists(&target.name, &document.id).into());
        }
        self.stage(target, document, body, None)
    }

    pub(in crate::decide) fn put(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        preconditions: &[Precondition],
    ) -> Result<WrittenDocument, DecideError> {
        let existing = self.overlay.document(target.id, &document.id)?;
        self.check_before_upsert(target, &document.id, existing.as_ref())?;
        self.check_preconditions(target, &document.id, preconditions, existing.as_ref())?;
        self.write_for_caller(target, document, existing)
    }

    /// Stages `document` over `existing`, if the caller's policies allow the result.
    pub(in crate::decide) fn write_for_caller(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        existing: Option<DocumentRecord>,
    ) -> Result<WrittenDocument, DecideError> {
        let Some(existing) = existing else {
            let (time_ms, revision) = (self.stamp.time_ms, self.stamp.revision);
            let body = body::render(document, time_ms, time_ms, revision);
            return self.insert_new(target, document, body, false, InsertOptions::default());
        };
        if let Some(completed) = self.complete_replacement(target, document, &existing)? {
            return self.update(&target.unchecked(), &completed, existing, WriteOrigin::Replace);
        }
        self.update(target, document, existing, WriteOrigin::Replace)
    }

    /// Stages a new version of `existing`, subject to the table's SQL and the caller's policies.
    fn update(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        existing: DocumentRecord,
        origin: WriteOrigin<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        if let Some(table) =
            self.find_sql_table(target, &document.id, Some(&existing), Some(&document.fields))?
        {
            return self.write_sql_row((target, &table), document, Some(existing), origin);
        }
        if matches!(origin, WriteOrigin::Patch(patch) if patch.assigns_id()) {
            return Err(refusal("id_mismatch", "a document's ID cannot be changed").into());
        }
        let body =
            body::render(document, existing.created_ms, self.stamp.time_ms, self.stamp.revision);
        self.check_after(target, &document.id, &body, AccessOperation::Update)?;
        self.stage(target, document, body, Some(existing))
    }

    pub(in crate::decide) fn patch(
        &mut self,
        target: &TargetCollection,
        id: &str,
        change: &DocumentPatch,
        missing: OnMissing,
        preconditions: &[Precondition],
    ) -> Result<WrittenDocument, DecideError> {
        let existing = self.overlay.document(target.id, id)?;
        match missing {
            OnMissing::Refuse => {
                self.check_before(target, id, existing.as_ref(), AccessOperation::Update)?
            }
            OnMissing::Create => self.check_before_upsert(target, id, existing.as_ref())?,
        }
        self.check_preconditions(target, id, preconditions, existing.as_ref())?;
        match (existing, missing) {
            (None, OnMissing::Create) => {
                let fields = change.apply(Value::empty_object(), self.limits);
                let fields =
                    fields.map_err(|refusal| DecideError::from(refusal).with_document_id(id))?;
                let document = NewDocument { id: id.to_owned(), fields: fields.to_bytes().into() };
                self.write_for_caller(target, &document, None)
            }
            (existing, _) => self.patch_existing(target, id, change, existing),
        }
    }

    /// Patches the document `existing`.
    pub(in crate::decide) fn patch_existing(
        &mut self,
        target: &TargetCollection,
        id: &str,
        change: &DocumentPatch,
        existing: Option<DocumentRecord>,
    ) -> Result<WrittenDocument, DecideError> {
        let Some(existing) = existing else {
            return Err(document_not_found(&target.name, id).into());
        };
        // An empty patch is not an update, so no trigger fires. Batched bulk writes use such a
        // patch to record where a batch ends.
        if target.may_run_sql && change.list_fields().is_empty() {
            self.check_after(target, id, &existing.body, AccessOperation::Update)?;
            return Ok(WrittenDocument::unchanged(id, existing));
        }
        self.check_patched_fields(target, change)?;
        let fields = self.compute_patched_fields(change, &existing)?;
        let fields = fields.map_err(|refusal| DecideError::from(refusal).with_document_id(id))?;
        // As in PostgreSQL, triggers and `check` also apply to an update that changes nothing.
        let fields = match fields {
            Some(fields) => fields,
            None if self.writes_hidden_field(target, change)
                || self
                    .find_sql_table(target, id, Some(&existing), Some(&existing.body))?
                    .is_some() =>
            {
                fields_of(parse_stored(&existing)?).to_bytes()
            }
            None => {
                self.check_after(target, id, &existing.body, AccessOperation::Update)?;
                return Ok(WrittenDocument::unchanged(id, existing));
            }
        };
        let document = NewDocument { id: id.to_owned(), fields: fields.into() };
        self.update(target, &document, existing, WriteOrigin::Patch(change))
    }

    /// The fields of `existing` after `change`; `None` if they stay the same.
    fn compute_patched_fields(
        &self,
        change: &DocumentPatch,
        existing: &DocumentRecord,
    ) -> Result<Result<Option<Vec<u8>>, Refusal>, DecideError> {
        self.meter.spend(change.estimate_units(existing.body.len()))?;
        Ok(match change.splice(&existing.body) {
            Some(SpliceResult::Same) => Ok(None),
            Some(SpliceResult::Changed(fields)) => Ok(Some(fields)),
            None => {
                self.meter.spend(estimate_parse_units(&existing.body))?;
                let fields = fields_of(parse_stored(existing)?);
                // Compared as JSON text, because 0.0 and -0.0 are equal values.
                let before = fields.to_bytes();
                let after = change.apply(fields, self.limits).map(|after| after.to_bytes());
                after.map(|after| (after != before).then_some(after))
            }
        })
    }

    /// Returns false if a BEFORE trigger keeps the document.
    pub(in crate::decide) fn delete(
        &mut self,
        target: &TargetCollection,
        id: &str,
        preconditions: &[Precondition],
    ) -> Result<bool, DecideError> {
        let existing = self.overlay.document(target.id, id)?;
        self.check_before(target, id, existing.as_ref(), AccessOperation::Delete)?;
        self.check_preconditions(target, id, preconditions, existing.as_ref())?;
        self.delete_existing(target, id, existing)
    }

    /// Deletes the document `existing`. Returns false if a BEFORE trigger keeps it.
    pub(in crate::decide) fn delete_existing(
        &mut self,
        target: &TargetCollection,
        id: &str,
        existing: Option<DocumentRecord>,
    ) -> Result<bool, DecideError> {
        let Some(existing) = existing else {
            return Err(document_not_found(&target.name, id).into());
        };
        self.allow_work_for(self.overlay.staged_count());
        if let Some(table) = self.find_sql_table(target, id, Some(&existing), None)? {
            return self.delete_sql_row((target, &table), id, existing);
        }
        if self.is_foreign_key_target(target.id) {
            self.record_deletion(target.id, id, existing.clone());
        }
        self.overlay.stage_document(target.id, id, Some(existing), None);
        Ok(true)
    }

    /// Stages `document` over `existing`, regardless of policies.
    pub(in crate::decide) fn write(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        existing: Option<DocumentRecord>,
    ) -> Result<WrittenDocument, DecideError> {
        if let Some(table) =
            self.find_sql_table(target, &document.id, existing.as_ref(), Some(&document.fields))?
        {
            let origin = match existing {
                Some(_) => WriteOrigin::Internal,
                None => WriteOrigin::Insert(InsertOptions::default()),
            };
            return self.write_sql_row((target, &table), document, existing, origin);
        }
        let created_ms =
            existing.as_ref().map_or(self.stamp.time_ms, |existing| existing.created_ms);
        let body = body::render(document, created_ms, self.stamp.time_ms, self.stamp.revision);
        self.stage(target, document, body, existing)
    }

    /// Stages `document`, which is stored as `body`, over `existing`.
    fn stage(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        body: Bytes,
        existing: Option<DocumentRecord>,
    ) -> Result<WrittenDocument, DecideError> {
        let created_ms =
            existing.as_ref().map_or(self.stamp.time_ms, |existing| existing.created_ms);
        self.stage_created_at(target, document, body, created_ms, existing)
    }

    /// Like [`Self::stage`], for a `body` whose creation time is `created_ms`. This bypasses SQL
    /// defaults, triggers and checks, so the caller must have run them already.
    pub(in crate::decide) fn stage_created_at(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        body: Bytes,
        created_ms: u64,
        existing: Option<DocumentRecord>,
    ) -> Result<WrittenDocument, DecideError> {
        if existing.is_none() {
            self.check_new_id(target, &document.id, IdOrigin::Document)?;
        }
        let created = existing.is_none();
        let revision = self.stamp.revision;
        let now =
            DocumentRecord { revision, created_ms, reserved_xmin: 0, body: body.clone().into() };
        self.stage_version(target, &document.id, Some(&document.fields[..]), now, existing)?;
        let reference = DocumentRef { id: document.id.clone(), revision, body };
        Ok(WrittenDocument { reference, created, is_skipped: false })
    }

    /// Like [`Self::stage_created_at`], for a version whose ID is already checked.
    /// `unvalidated_fields` is `None` if it is known to satisfy the schemas.
    #[inline]
    pub(in crate::decide) fn stage_version(
        &mut self,
        target: &TargetCollection,
        id: &str,
        unvalidated_fields: Option<&[u8]>,
        now: DocumentRecord,
        existing: Option<DocumentRecord>,
    ) -> Result<(), DecideError> {
        self.check_version(target, id, unvalidated_fields, &now, existing.as_ref())?;
        self.overlay.stage_document(target.id, id, existing, Some(now));
        Ok(())
    }

    /// The checks of [`Self::stage_version`].
    #[inline]
    pub(in crate::decide) fn check_version(
        &self,
        target: &TargetCollection,
        id: &str,
        unvalidated_fields: Option<&[u8]>,
        now: &DocumentRecord,
        existing: Option<&DocumentRecord>,
    ) -> Result<(), DecideError> {
        if self.principal.is_none() {
            // A node's own command, such as a batch of a restore, cannot be split by a caller: the
            // budget applies to each of its documents.
            self.meter.reset();
        }
        if let Err(detail) = check_key_level(id, self.overlay.feature_level()) {
            return Err(refusal(UPGRADE_UNFINISHED, detail).into());
        }
        self.allow_work_for(self.overlay.staged_count());
        if let Some(fields) = unvalidated_fields {
            schema::check(self.overlay, target, id, fields, self.meter)
                .map_err(|error| self.redact_violations(target, error))?;
        }
        // The length is cheaper to find, and is never below a size that is limited.
        if now.body.len() > self.limits.document_bytes_max {
            let checked = self.check_size(now, existing);
            checked.map_err(|refused| Refusal { document_id: id.to_owned(), ..refused })?;
        }
        self.meter_partial_indexes(target, now)
    }

    /// Charges the work budget for partial indexes whose filters have regular expressions, by
    /// evaluating them once. Their later evaluation, when index entries are computed, is not
    /// metered.
    fn meter_partial_indexes(
        &self,
        target: &TargetCollection,
        now: &DocumentRecord,
    ) -> Result<(), DecideError> {
        let indexes = self.overlay.catalog().indexes(target.id).iter();
        for filter in indexes.filter_map(|index| index.filter.as_ref()) {
            if filter.has_pattern() {
                FilterMatcher::new(filter)
                    .matches_view::<DecideError>(now.body.view(), self.meter)?;
            }
        }
        Ok(())
    }

    /// Enforces references once all operations are staged, and returns the decision.
    ///
    /// # Errors
    /// If a reference or an index is violated.
    pub(in crate::decide) fn enforce_and_finish(
        &mut self,
        result: outcome::Result,
    ) -> Result<OperationDecision, DecideError> {
        references::enforce(self)?;
        self.finish(result)
    }

    /// Fires the remaining AFTER triggers of a command whose references are enforced, and returns
    /// its decision.
    pub(in crate::decide) fn finish(
        &mut self,
        mut result: outcome::Result,
    ) -> Result<OperationDecision, DecideError> {
        self.end_last_statement()?;
        self.check_deferred_constraints()?;
        if let outcome::Result::Documents(written) = &mut result
            && self.overlay.sql.native.has_run
        {
            // Return the documents as the AFTER triggers left them. A retried request reads them
            // from history, and both responses must match.
            for document in &mut written.documents {
                if let Some((_, Some(now))) =
                    self.overlay.written(written.collection_id, &document.id)
                {
                    (document.revision, document.body) = (now.revision, now.body.into_json());
                }
            }
        }
        if self.overlay.detached.is_some() {
            // This is a large command on the worker thread. The remaining work needs the final
            // revision, so they run when it commits.
            self.overlay.prepare_commit()?;
            return Ok(OperationDecision::Change { effects: Vec::new(), result });
        }
        let effects = self.collect_effects()?;
        Ok(if effects.is_empty() {
            OperationDecision::Noop { revision: self.stamp.revision - 1, result }
        } else {
            OperationDecision::Change { effects, result }
        })
    }

    /// The effects of the staged documents, with the snapshot and the audit entries that they need.
    pub(in crate::decide) fn collect_effects(&mut self) -> Result<Vec<Effect>, DecideError> {
        self.stage_used_sequences()?;
        let mut effects = snapshots::before_large_change(self)?;
        effects.extend(audit::record_document_writes(self)?);
        effects.extend(self.overlay.staged_effects()?);
        Ok(effects)
    }
}
