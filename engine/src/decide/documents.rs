//! Operations on one document: insert, replace, patch and delete. Single-document commands and
//! transactions are built from these.

use aerodb_proto as proto;
use bytes::Bytes;
use proto::precondition::Kind as Condition;
use proto::{Collection, DocumentRef, Effect, NewDocument, Precondition, Refusal, outcome};

use super::change::DocumentPatch;
use super::file_names::OBJECTS;
use super::guard::PolicyGuard;
use super::overlay::{FETCH_BATCH_MAX, Overlay};
use super::sql::native::{InsertOptions, WriteOrigin};
use super::{OperationDecision, audit, references, refusal, schema, snapshots};
use crate::base::limits::Limits;
use crate::base::work::{WorkExceeded, WorkMeter};
use crate::catalog::credential::{AccessOperation, Principal, USERS};
use crate::catalog::is_system;
use crate::catalog::sql::BUCKETS_COLLECTION;
use crate::document::body::estimate_parse_steps;
use crate::document::date_time::InCollection;
use crate::document::filter::Filter;
use crate::document::json::{SpliceResult, Value};
use crate::document::matcher::FilterMatcher;
use crate::document::{body, json};
use crate::planted;
use crate::prepare::{self, fields_of};
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;

/// The revision and the time that a command gets if it changes anything.
#[derive(Clone, Copy)]
pub(super) struct CommitStamp {
    pub(super) revision: u64,
    pub(super) time_ms: u64,
}

impl From<CommitStamp> for (u64, u64) {
    fn from(stamp: CommitStamp) -> Self {
        (stamp.revision, stamp.time_ms)
    }
}

/// Why an operation did not complete.
pub(super) enum DecideError {
    /// The operation is rejected.
    Refused(Refusal),
    /// The storage failed.
    Failed(Error),
}

impl From<Refusal> for DecideError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Error> for DecideError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<WorkExceeded> for DecideError {
    fn from(_: WorkExceeded) -> Self {
        let detail = "the write exceeds the work limit for filters, policies, updates and schema \
                      validation: write fewer or smaller documents in one request";
        Self::Refused(refusal("query_too_expensive", detail))
    }
}

impl DecideError {
    /// Names the document `id` in a refusal.
    pub(super) fn with_document_id(self, id: &str) -> Self {
        match self {
            DecideError::Refused(refusal) => {
                DecideError::Refused(Refusal { document_id: id.to_owned(), ..refusal })
            }
            failed @ DecideError::Failed(_) => failed,
        }
    }

    /// Adds to a refusal the index, within the request, of the document that it names.
    pub(super) fn with_index_of_document(self, find: impl FnOnce(&str) -> Option<usize>) -> Self {
        match &self {
            DecideError::Refused(refusal) => match find(&refusal.document_id) {
                Some(index) => self.with_index(index),
                None => self,
            },
            DecideError::Failed(_) => self,
        }
    }

    /// Shifts the index of a refusal past `count` earlier parts of the request.
    pub(super) fn with_index_offset(self, count: usize) -> Self {
        match self {
            DecideError::Refused(refusal) => {
                let index = refusal.index.map(|index| index + count as u32);
                DecideError::Refused(Refusal { index, ..refusal })
            }
            failed @ DecideError::Failed(_) => failed,
        }
    }

    /// Adds to a refusal the index of its operation within the request.
    pub(super) fn with_index(self, index: usize) -> Self {
        match self {
            DecideError::Refused(refusal) => {
                DecideError::Refused(Refusal { index: Some(index as u32), ..refusal })
            }
            failed @ DecideError::Failed(_) => failed,
        }
    }
}

/// A document as an operation left it.
pub(super) struct WrittenDocument {
    pub(super) reference: DocumentRef,
    /// It did not exist before.
    pub(super) created: bool,
    /// A BEFORE trigger skipped the write, or an upsert ignored it. `reference` has only the ID.
    pub(super) is_skipped: bool,
}

impl WrittenDocument {
    pub(super) fn skipped(id: &str) -> Self {
        let reference = DocumentRef { id: id.to_owned(), ..DocumentRef::default() };
        Self { reference, created: false, is_skipped: true }
    }

    pub(super) fn unchanged(id: &str, existing: DocumentRecord) -> Self {
        let (revision, body) = (existing.revision, existing.body);
        let reference = DocumentRef { id: id.to_owned(), revision, body };
        Self { reference, created: false, is_skipped: false }
    }

    /// The document for the response, unless it was skipped.
    pub(super) fn into_reference(self) -> Option<DocumentRef> {
        (!self.is_skipped).then_some(self.reference)
    }
}

/// What a patch does if the document does not exist.
#[derive(Clone, Copy)]
pub(super) enum OnMissing {
    /// It is refused.
    Refuse,
    /// It creates the document, starting from no fields.
    Create,
}

/// Stages document operations in the overlay.
pub(super) struct OverlayWriter<'a> {
    pub(super) overlay: &'a mut Overlay,
    pub(super) stamp: CommitStamp,
    pub(super) limits: &'a Limits,
    /// The command's work budget. Every other write waits while it is spent.
    pub(super) meter: &'a WorkMeter<'a>,
    /// The credentials in the command.
    pub(super) caller: Option<&'a proto::Caller>,
    /// The authenticated caller; `None` for the nodes' own commands.
    pub(super) principal: Option<&'a Principal>,
    /// The caller's policies, if any apply.
    pub(super) guard: Option<&'a PolicyGuard<'a>>,
    /// Whether to take a snapshot before a large delete or change.
    pub(super) snapshot_first: bool,
}

impl OverlayWriter<'_> {
    pub(super) fn insert(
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

    /// Inserts a document that would be stored as `body` if its collection had no defaults.
    fn insert_new(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        body: Bytes,
        exists: bool,
        options: InsertOptions<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        self.check_inserted_fields(target, document, options)?;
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
        if options.on_conflict.is_some() {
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

    pub(super) fn put(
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
    pub(super) fn write_for_caller(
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

    pub(super) fn patch(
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
            // This is not an update, so no trigger fires. Bulk writes in batches use an empty patch
            // to record where a batch ends.
            (Some(existing), _) if target.may_run_sql && change.list_fields().is_empty() => {
                self.check_after(target, id, &existing.body, AccessOperation::Update)?;
                Ok(WrittenDocument::unchanged(id, existing))
            }
            (existing, _) => self.patch_existing(target, id, change, existing),
        }
    }

    /// Patches the document `existing`.
    pub(super) fn patch_existing(
        &mut self,
        target: &TargetCollection,
        id: &str,
        change: &DocumentPatch,
        existing: Option<DocumentRecord>,
    ) -> Result<WrittenDocument, DecideError> {
        let Some(existing) = existing else {
            return Err(document_not_found(&target.name, id).into());
        };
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
        self.meter.spend(change.steps(existing.body.len()))?;
        Ok(match change.splice(&existing.body) {
            Some(SpliceResult::Same) => Ok(None),
            Some(SpliceResult::Changed(fields)) => Ok(Some(fields)),
            None => {
                self.meter.spend(estimate_parse_steps(&existing.body))?;
                let fields = fields_of(parse_stored(existing)?);
                // Compared as JSON text, because 0.0 and -0.0 are equal values.
                let before = fields.to_bytes();
                let after = change.apply(fields, self.limits).map(|after| after.to_bytes());
                after.map(|after| (after != before).then_some(after))
            }
        })
    }

    /// Returns false if a BEFORE trigger keeps the document.
    pub(super) fn delete(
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
    pub(super) fn delete_existing(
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
        self.overlay.stage_document(target.id, id, Some(existing), None);
        Ok(true)
    }

    /// Stages `document` over `existing`, regardless of policies.
    pub(super) fn write(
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

    /// Like [`Self::stage`], for a `body` whose creation time is `created_ms`. No SQL default,
    /// trigger or check runs, so only restores and the code that runs them may call this.
    pub(super) fn stage_created_at(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
        body: Bytes,
        created_ms: u64,
        existing: Option<DocumentRecord>,
    ) -> Result<WrittenDocument, DecideError> {
        if existing.is_none() {
            self.check_new_id(target, &document.id)?;
        }
        if self.principal.is_none() {
            // A node's own command, such as a step of a restore, cannot be split by a caller: the
            // budget applies to each of its documents.
            self.meter.reset();
        }
        self.allow_work_for(self.overlay.staged_count());
        schema::check(self.overlay, target, document, self.meter)
            .map_err(|error| self.redact_violations(target, error))?;
        if body.len() > self.limits.document_bytes_max {
            let (bytes, max) = (body.len(), self.limits.document_bytes_max);
            let detail = format!(
                "the document would be {bytes} bytes including system fields, which exceeds the \
                 limit of {max}"
            );
            return Err(Refusal {
                document_id: document.id.clone(),
                ..refusal("document_too_large", detail)
            }
            .into());
        }
        self.meter_partial_indexes(target, &body)?;
        let (created, revision) = (existing.is_none(), self.stamp.revision);
        let now = DocumentRecord { revision, created_ms, body: body.clone() };
        self.overlay.stage_document(target.id, &document.id, existing, Some(now));
        let reference = DocumentRef { id: document.id.clone(), revision, body };
        Ok(WrittenDocument { reference, created, is_skipped: false })
    }

    /// Evaluates the regular expressions of partial indexes within the budget. Computing the
    /// entries evaluates them again without one.
    fn meter_partial_indexes(
        &self,
        target: &TargetCollection,
        body: &[u8],
    ) -> Result<(), DecideError> {
        let indexes = self.overlay.catalog().indexes(target.id).iter();
        for filter in indexes.filter_map(|index| index.filter.as_ref()) {
            if filter.has_pattern() {
                FilterMatcher::new(filter).matches_within::<DecideError>(body, self.meter)?;
            }
        }
        Ok(())
    }

    /// Fails if a precondition does not hold for the document `existing`.
    pub(super) fn check_preconditions(
        &self,
        target: &TargetCollection,
        id: &str,
        preconditions: &[Precondition],
        existing: Option<&DocumentRecord>,
    ) -> Result<(), DecideError> {
        if preconditions.is_empty() {
            return Ok(());
        }
        // Revision preconditions refer to the state before the command.
        let base = match self.overlay.base(target.id, id)? {
            Some(document) if self.is_visible(target, &document)? => Some(document.revision),
            _ => None,
        };
        for condition in preconditions {
            let holds = match &condition.kind {
                Some(Condition::IfRevision(wanted)) => base == Some(*wanted),
                Some(Condition::IfAnyRevision(wanted)) => {
                    base.is_some_and(|found| wanted.revisions.contains(&found))
                }
                Some(Condition::IfExists(wanted)) => !wanted || existing.is_some(),
                Some(Condition::IfAbsent(wanted)) => !wanted || existing.is_none(),
                Some(Condition::IfMatches(filter)) => match existing {
                    Some(document) => FilterMatcher::new(&self.parse_filter(target, filter)?)
                        .matches_within::<DecideError>(&document.body, self.meter)?,
                    None => false,
                },
                // An unknown condition comes from a newer version, so fail closed.
                None => false,
            };
            if !holds && !planted!("if-match-ignored") {
                return Err(precondition_failed(id, condition, base, existing).into());
            }
        }
        Ok(())
    }

    /// Parses a filter for documents of `target`, and charges the compilation of its patterns.
    pub(super) fn parse_filter(
        &self,
        target: &TargetCollection,
        bytes: &[u8],
    ) -> Result<Filter, DecideError> {
        let value = json::parse(bytes, &prepare::command_limits(self.limits));
        let value = value.map_err(|error| refusal(error.code(), error.to_string()))?;
        let filter = Filter::parse_metered(&value, self.meter)?;
        let filter = filter.map_err(|error| refusal(error.code(), error.to_string()))?;
        self.check_filtered_fields(target, &filter)?;
        Ok(match self.overlay.catalog().by_id(target.id) {
            Some(collection) => filter.in_collection(collection),
            None => filter,
        })
    }
}

fn precondition_failed(
    id: &str,
    condition: &Precondition,
    base: Option<u64>,
    existing: Option<&DocumentRecord>,
) -> Refusal {
    let detail = match (&condition.kind, base, existing) {
        (Some(Condition::IfMatches(_)), _, Some(_)) => {
            format!("document {id:?} does not match the filter")
        }
        (Some(Condition::IfRevision(_) | Condition::IfAnyRevision(_)), Some(revision), _) => {
            format!("document {id:?} is at revision {revision}: read it again, then retry")
        }
        (_, _, Some(_)) => format!("document {id:?} already exists"),
        (_, _, None) => format!("document {id:?} does not exist"),
    };
    Refusal { document_id: id.to_owned(), ..refusal("precondition_failed", detail) }
}

pub(super) fn parse_stored(document: &DocumentRecord) -> Result<Value, Error> {
    json::parse(&document.body, &json::STORED).map_err(|e| Error::malformed("a document", e))
}

/// Parses only these members of a document.
pub(super) fn parse_members(
    document: &DocumentRecord,
    members: &json::MemberNames,
) -> Result<Value, Error> {
    body::read(&document.body, members).map_err(|e| Error::malformed("a document", e))
}

/// A collection that is written to.
pub(super) struct TargetCollection {
    pub(super) id: u32,
    pub(super) name: String,
    /// The schema version against which the preparing node validated the documents.
    pub(super) checked_version: u64,
    pub(super) integer_ids: bool,
    /// False if no SQL default, check or trigger can apply.
    pub(super) may_run_sql: bool,
}

impl TargetCollection {
    /// The user collection called `name`. `advice` ends the error message if it does not exist.
    pub(super) fn find(overlay: &Overlay, name: &str, advice: &str) -> Result<Self, Refusal> {
        // Callers cannot name system collections.
        match overlay.catalog().get(name).filter(|collection| !is_system(&collection.name)) {
            Some(collection) => Self::open(collection),
            None => Err(collection_not_found(name, advice)),
        }
    }

    /// The collection called `name`, for services: system collections included.
    pub(super) fn find_any(overlay: &Overlay, name: &str, advice: &str) -> Result<Self, Refusal> {
        Self::open(overlay.catalog().get(name).ok_or_else(|| collection_not_found(name, advice))?)
    }

    /// Fails while a restore writes to `collection`, because its contents are incomplete.
    fn open(collection: &Collection) -> Result<Self, Refusal> {
        match collection.restore() {
            Some(_) => Err(snapshots::refuse_during_restore(&collection.name)),
            None => Ok(Self::from(collection)),
        }
    }
}

impl TargetCollection {
    /// This collection, for a document that no node has checked against its schemas.
    pub(super) fn unchecked(&self) -> Self {
        Self { name: self.name.clone(), checked_version: 0, ..*self }
    }
}

impl From<&Collection> for TargetCollection {
    fn from(collection: &Collection) -> Self {
        let (name, integer_ids) = (collection.name.clone(), collection.integer_ids);
        let may_run_sql = collection.sql_table.is_some()
            || [USERS.name, OBJECTS, BUCKETS_COLLECTION].contains(&name.as_str());
        Self { id: collection.id, name, checked_version: 0, integer_ids, may_run_sql }
    }
}

pub(super) fn insert(
    writer: &mut OverlayWriter<'_>,
    insert: &proto::InsertDocuments,
) -> Result<OperationDecision, DecideError> {
    let mut target = TargetCollection::find(writer.overlay, &insert.collection, CREATE_ADVICE)?;
    writer.check_operation_allowed(&target, AccessOperation::Insert)?;
    let numbered = writer.with_next_ids(&target, &insert.documents)?;
    let new = numbered.as_ref().unwrap_or(&insert.documents);
    let mut documents = Vec::with_capacity(new.len());
    for (chunk, batch) in new.chunks(FETCH_BATCH_MAX).enumerate() {
        let ids: Vec<&str> = batch.iter().map(|document| &*document.id).collect();
        let bodies = body::render_new(batch, writer.stamp.time_ms, writer.stamp.revision);
        let found = writer.overlay.documents(target.id, &ids)?;
        for (offset, ((document, body), existing)) in
            batch.iter().zip(bodies).zip(found).enumerate()
        {
            let index = chunk * FETCH_BATCH_MAX + offset;
            target.checked_version = checked_version(insert, index);
            // The request itself may contain an ID twice.
            let exists = existing.is_some() || writer.overlay.is_staged(target.id, &document.id);
            let is_id_generated = target.may_run_sql && is_listed(&insert.generated_ids, index);
            let options = InsertOptions { is_id_generated, ..InsertOptions::default() };
            let written = writer.insert_new(&target, document, body, exists, options);
            documents.extend(written.map_err(|error| error.with_index(index))?.into_reference());
        }
    }
    let created = !documents.is_empty();
    let decision = writer.enforce_and_finish(build_result(target, documents, insert.many, created));
    decision.map_err(|error| {
        error.with_index_of_document(|id| new.iter().position(|document| document.id == id))
    })
}

/// The schema version against which the document at `index` was validated, or 0 if it was invalid.
pub(super) fn checked_version(insert: &proto::InsertDocuments, index: usize) -> u64 {
    if is_listed(&insert.unfit, index) { 0 } else { insert.schema_version }
}

/// Whether the ascending `positions` include `index`.
pub(super) fn is_listed(positions: &[u32], index: usize) -> bool {
    positions.binary_search(&(index as u32)).is_ok()
}

fn single_result(target: TargetCollection, written: WrittenDocument) -> outcome::Result {
    let created = written.created;
    build_result(target, written.into_reference().into_iter().collect(), false, created)
}

pub(super) fn put(
    writer: &mut OverlayWriter<'_>,
    put: &proto::PutDocument,
) -> Result<OperationDecision, DecideError> {
    let target = TargetCollection {
        checked_version: put.schema_version,
        ..TargetCollection::find(writer.overlay, &put.collection, CREATE_ADVICE)?
    };
    let document = put.document.clone().unwrap_or_default();
    let written = writer.put(&target, &document, &put.preconditions)?;
    writer.enforce_and_finish(single_result(target, written))
}

pub(super) fn patch(
    writer: &mut OverlayWriter<'_>,
    patch: &proto::PatchDocument,
    missing: OnMissing,
) -> Result<OperationDecision, DecideError> {
    let target = TargetCollection::find(writer.overlay, &patch.collection, CREATE_ADVICE)?;
    let change = DocumentPatch::parse(&patch.patch, writer.limits)
        .map_err(|refusal| DecideError::from(refusal).with_document_id(&patch.id))?;
    let written = writer.patch(&target, &patch.id, &change, missing, &patch.preconditions)?;
    writer.enforce_and_finish(single_result(target, written))
}

pub(super) fn delete(
    writer: &mut OverlayWriter<'_>,
    delete: &proto::DeleteDocument,
) -> Result<OperationDecision, DecideError> {
    let target = TargetCollection::find(writer.overlay, &delete.collection, "nothing was deleted")?;
    writer.delete(&target, &delete.id, &delete.preconditions)?;
    writer.enforce_and_finish(outcome::Result::Deleted(proto::Deleted { id: delete.id.clone() }))
}

impl OverlayWriter<'_> {
    /// Enforces references once all operations are staged, and returns the decision.
    ///
    /// # Errors
    /// If a reference or an index is violated.
    pub(super) fn enforce_and_finish(
        &mut self,
        result: outcome::Result,
    ) -> Result<OperationDecision, DecideError> {
        references::enforce(self)?;
        self.finish(result)
    }

    /// Fires the remaining AFTER triggers of a command whose references are enforced, and returns
    /// its decision.
    pub(super) fn finish(
        &mut self,
        mut result: outcome::Result,
    ) -> Result<OperationDecision, DecideError> {
        self.fire_after_triggers().map_err(|error| self.prefer_unique_violation(error))?;
        self.check_deferred_constraints()?;
        if let outcome::Result::Documents(written) = &mut result
            && self.overlay.sql.native.has_run
        {
            // A retry reads the documents from history, so the first response must also show what
            // later triggers made of them.
            for document in &mut written.documents {
                if let Some((_, Some(now))) =
                    self.overlay.written(written.collection_id, &document.id)
                {
                    (document.revision, document.body) = (now.revision, now.body);
                }
            }
        }
        if self.overlay.detached.is_some() {
            // The remaining steps depend on the revision, so the commit does them.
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
    pub(super) fn collect_effects(&mut self) -> Result<Vec<Effect>, DecideError> {
        let mut effects = snapshots::before_large_change(self)?;
        effects.extend(audit::record_document_writes(self)?);
        effects.extend(self.overlay.staged_effects()?);
        Ok(effects)
    }
}

pub(super) fn build_result(
    target: TargetCollection,
    documents: Vec<DocumentRef>,
    many: bool,
    created: bool,
) -> outcome::Result {
    let TargetCollection { id: collection_id, name: collection, .. } = target;
    outcome::Result::Documents(proto::Documents {
        collection,
        collection_id,
        documents,
        many,
        created,
    })
}

/// Advice in the error for a missing collection.
pub(super) const CREATE_ADVICE: &str = "create it first";

pub(super) fn collection_not_found(name: &str, advice: &str) -> Refusal {
    refusal("collection_not_found", format!("collection {name:?} does not exist: {advice}"))
}

pub(super) fn already_exists(collection: &str, id: &str) -> Refusal {
    let detail = format!("document {id:?} already exists in collection {collection:?}");
    Refusal { document_id: id.to_owned(), ..refusal("already_exists", detail) }
}

pub(super) fn document_not_found(collection: &str, id: &str) -> Refusal {
    let detail = format!("document {id:?} does not exist in collection {collection:?}");
    Refusal { document_id: id.to_owned(), ..refusal("not_found", detail) }
}
