//! Tracks a document API (*native*) request while the SQL interpreter writes its row.
//!
//! The interpreter runs the table's triggers and constraints. This module keeps the behavior of the
//! document API: its error codes, the document in the response, and an unchanged revision after a
//! patch that changes nothing.

use aerodb_proto::{DocumentRef, NewDocument};
use aerodb_sql::{RowConflict, RowWrite};

use super::WriteOrigin;
use crate::catalog::credential::AccessOperation;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::sql::host::{HostError, OverlayHost};
use crate::decide::sql::staging::ProposedRow;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::{OverlayWriter, WrittenDocument};
use crate::document::body::BodyHeader;
use crate::storage::state::record::DocumentRecord;

/// The request behind the row that the interpreter is writing.
pub(in crate::decide::sql) struct RequestedRow {
    pub(in crate::decide::sql) target: TargetCollection,
    /// The document that the request wants to store, before triggers have changed it.
    pub(in crate::decide::sql) sent: NewDocument,
    pub(in crate::decide::sql) is_id_generated: bool,
    /// Whether the request is an insert of `/rest/v1`.
    pub(in crate::decide::sql) is_sql_insert: bool,
    /// Whether the request only inserts, so that no later operation can free a unique value.
    pub(in crate::decide::sql) has_only_inserts: bool,
    /// The result. It counts as skipped until the row is stored.
    pub(in crate::decide::sql) written: WrittenDocument,
    /// The version that the request replaces.
    existing: Option<DocumentRecord>,
    /// Whether the writer has already checked that no document has the ID.
    is_id_free: bool,
    /// Whether row-level security applies. It does not for internal writes.
    has_policies: bool,
    /// Whether a write that changes nothing keeps the stored revision.
    keeps_unchanged_version: bool,
}

impl RequestedRow {
    pub(super) fn new(
        writer: &OverlayWriter<'_>,
        target: &TargetCollection,
        sent: NewDocument,
        existing: Option<DocumentRecord>,
        origin: WriteOrigin<'_>,
    ) -> Self {
        let options = origin.insert_options();
        Self {
            target: TargetCollection { name: target.name.clone(), ..*target },
            written: WrittenDocument::skipped(&sent.id),
            sent,
            existing,
            is_id_generated: options.is_id_generated,
            is_sql_insert: options.is_sql_insert,
            has_only_inserts: options.has_only_inserts,
            is_id_free: options.is_id_free,
            has_policies: !matches!(origin, WriteOrigin::Internal),
            keeps_unchanged_version: writer.keeps_unchanged_version(target, origin),
        }
    }

    /// The current version of the replaced document `id`, without a second read from storage.
    pub(in crate::decide::sql) fn read_existing(
        &self,
        writer: &OverlayWriter<'_>,
        id: &str,
    ) -> Option<DocumentRecord> {
        let staged = writer.overlay.written(self.target.id, id);
        staged.map_or_else(|| self.existing.clone(), |(_, now)| now)
    }

    /// Whether the writer has found `id` unused, and no trigger has taken it since.
    pub(in crate::decide::sql) fn has_found_free(
        &self,
        writer: &OverlayWriter<'_>,
        id: &str,
    ) -> bool {
        self.is_id_free && self.sent.id == id && !writer.overlay.is_staged(self.target.id, id)
    }

    /// Checks the caller's policies on the new `row`. If a patch changes nothing, first resets
    /// `row` to the stored version.
    pub(in crate::decide::sql) fn authorize(
        &self,
        writer: &OverlayWriter<'_>,
        row: &mut ProposedRow,
    ) -> Result<(), DecideError> {
        let mut operation = AccessOperation::Insert;
        if let Some(old) = &row.old {
            operation = AccessOperation::Update;
            if self.keeps_unchanged_version && has_same_content(&old.record.body, &row.record.body)
            {
                row.record = old.record.clone();
                row.is_unchanged = true;
            }
            // An upsert that conflicts on another unique key overwrites the existing row's primary
            // key, so the caller must be allowed to write `id`.
            if old.id != self.sent.id && row.id == self.sent.id {
                writer.find_field_access(&self.target, operation).check("id")?;
            }
        }
        if self.has_policies {
            writer.check_after(&self.target, &row.id, &row.record.body, operation)?;
        }
        Ok(())
    }

    /// Saves the stored form of `row` for the response.
    pub(in crate::decide::sql) fn record_result(&mut self, row: &ProposedRow) {
        let revision = row.record.revision;
        let body = row.record.body.to_json();
        self.written.reference = DocumentRef { id: row.id.clone(), revision, body };
        self.written.created = row.old.is_none();
    }
}

impl OverlayHost<'_, '_> {
    /// Turns a requested insert into an update of the conflicting document `id`.
    pub(in crate::decide::sql) fn redirect_request(&mut self, id: &str) -> Result<(), HostError> {
        let Some(request) = &mut self.statement.requested else { return Ok(()) };
        let target = &request.target;
        request.existing = self.writer.overlay.document(target.id, id)?;
        request.keeps_unchanged_version = true;
        let needed = [AccessOperation::Update, AccessOperation::Select];
        // `check_before` applies policies. Other callers, such as scoped keys, need both
        // permissions on the collection.
        let is_in_scope = self.writer.principal.is_none_or(|principal| {
            principal.is_bound_by_policies()
                || needed.iter().all(|it| principal.may(*it, &target.name))
        });
        let existing = request.existing.as_ref();
        match self.writer.check_before(target, id, existing, AccessOperation::Update) {
            Ok(()) if is_in_scope => Ok(()),
            Err(failed @ DecideError::Failed(_)) => Err(failed.into()),
            _ => {
                // Omit the document's ID, because the caller may not be allowed to know it.
                let detail = format!(
                    "the row conflicts with a row of {:?} that this caller cannot update",
                    target.name
                );
                Err(refusal("forbidden", detail).into())
            }
        }
    }
}

impl OverlayWriter<'_> {
    /// A patch that changes nothing keeps the stored version. If it writes a field that is hidden
    /// from the caller, it always makes a new version, so that the value cannot be guessed.
    pub(super) fn keeps_unchanged_version(
        &self,
        target: &TargetCollection,
        origin: WriteOrigin<'_>,
    ) -> bool {
        matches!(origin, WriteOrigin::Patch(patch) if !self.writes_hidden_field(target, patch))
    }

    /// Writes the row of `request` through the SQL interpreter, and returns the stored document.
    pub(super) fn write_requested_row(
        &mut self,
        request: RequestedRow,
        row: RowWrite,
        conflict: Option<RowConflict>,
    ) -> Result<WrittenDocument, DecideError> {
        // A write by filter reads its rows in batches, before the triggers of the earlier ones run.
        if request.existing.is_some() && self.overlay.is_staged(request.target.id, &request.sent.id)
        {
            self.check_not_rewritten(&request.target, &request.sent.id, request.existing.as_ref())?;
        }
        // Lend the request to the interpreter's host, which fills in `request.written`. If the row
        // passes the policies but is not stored, the host leaves it in `proposed`.
        self.overlay.sql.budget.rows += 1;
        self.open_statement().host.requested = Some(Box::new(request));
        let result =
            self.resume_statement(|session, statement| session.write_row(statement, row, conflict));
        let statement = &mut self.open_statement().host;
        match (result, statement.requested.take(), statement.proposed.take()) {
            (Ok(()), Some(request), _) => Ok(request.written),
            (Ok(()), None, _) => Err(refusal("internal", "the statement has lost its row").into()),
            // The row has passed the policies, and violates a constraint.
            (Err(error), _, Some(proposed)) => Err(error.with_document_id(&proposed.id)),
            (Err(error), ..) => Err(error),
        }
    }
}

/// Whether two stored documents have the same ID and fields.
pub(super) fn has_same_content(old: &[u8], new: &[u8]) -> bool {
    BodyHeader::of(old).zip(BodyHeader::of(new)).is_some_and(|(before, after)| {
        before.id == after.id && old[before.end..] == new[after.end..]
    })
}
