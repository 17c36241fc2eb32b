//! Commits the operations of a write, and finds the result of an earlier attempt with the same
//! `Idempotency-Key`.

use std::collections::BTreeSet;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::json::Value;
use aerodb_engine::prepare;
use aerodb_proto as proto;

use super::RowWrite;
use super::null_keys::take_null_id;
use crate::embed::FETCHED_MAX;
use crate::error::RestFailure;
use crate::rows::DocumentRow;
use crate::written_rows::WrittenRows;
use aerodb_api_core::access::{CallerWriter, DocumentReader, new_id};
use aerodb_api_core::state::{Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};

impl RowWrite<'_> {
    /// Does `operations`, all or none, if no document that they name has changed since
    /// `read_revision`.
    pub(super) async fn transact(
        &self,
        operations: Vec<Value>,
        read_revision: u64,
    ) -> Result<WrittenRows, RestFailure> {
        self.transact_on_conflict(operations, read_revision, None).await
    }

    /// Like [`Self::transact`]. With `on_conflict`, the leader resolves the inserts' conflicts.
    pub(super) async fn transact_on_conflict(
        &self,
        mut operations: Vec<Value>,
        read_revision: u64,
        on_conflict: Option<proto::OnConflict>,
    ) -> Result<WrittenRows, RestFailure> {
        let null_keys: Vec<bool> = operations.iter_mut().map(take_null_id).collect();
        let mut members = vec![("operations".to_owned(), Value::Array(operations))];
        if read_revision > 0 {
            members.push(("read_revision".to_owned(), Value::UInt(read_revision)));
        }
        let asked = Value::Object(members).to_bytes();
        let mut transaction = prepare::transaction(&asked, &mut new_id, &self.build_limits())
            .map_err(Problem::from)?;
        for (operation, has_null_key) in transaction.operations.iter_mut().zip(null_keys) {
            if has_null_key && self.sql_key.is_some() {
                // The leader reads a generated ID that is empty as `NULL`.
                operation.id.clear();
            }
            if let Some(proto::operation::Action::Patch(patch)) = &mut operation.action
                && (self.assigned_id.as_ref() != Some(&operation.id) || *patch == "{}")
            {
                self.add_assigned_id(patch)?;
            }
        }
        // One request is one SQL statement: no row may authorize another.
        let is_one_statement = true;
        // `RETURNING` and `ON CONFLICT` read the new row.
        let is_read_back = self.sql_key.is_some()
            && self.action != AccessOperation::Delete
            && (self.returns_rows() || on_conflict.is_some());
        let transaction =
            proto::Transaction { is_one_statement, on_conflict, is_read_back, ..transaction };
        let writer = CallerWriter {
            state: self.state,
            caller: self.caller,
            key: self.key.clone(),
            minimal: false,
        };
        let (revision, mut operated) = writer.transact(transaction).await?;
        if self.action == AccessOperation::Delete {
            // See `remembering`: a row that a trigger kept was read, but not deleted.
            let half = operated.len() / 2;
            let (reads, deletes) = operated.split_at_mut(half);
            for (read, _) in reads.iter_mut().zip(deletes).filter(|(_, it)| it.is_skipped) {
                read.document = None;
            }
        }
        self.complete_rows(WrittenRows::of(revision, operated)).await
    }

    /// Reads the rows whose content the outcome lacks.
    pub(super) async fn complete_rows(
        &self,
        written: WrittenRows,
    ) -> Result<WrittenRows, RestFailure> {
        // Only a repeated request is answered with versions that history no longer has.
        if self.key.is_none() || !written.is_incomplete() {
            return Ok(written);
        }
        let is_deleted = self.action == AccessOperation::Delete;
        let read = written.read_again(self.state, self.caller, self.collection, is_deleted).await;
        read.map_err(|problem| RestFailure::from(problem).after_write())
    }

    /// What an earlier attempt with the same `Idempotency-Key` has written, if one has. This one
    /// may not find the rows any more that it changed.
    pub(super) async fn repeated(&self) -> Result<Option<WrittenRows>, RestFailure> {
        if self.key.is_none() {
            return Ok(None);
        }
        // No document has a new id: without an earlier attempt this is refused, and a refusal uses
        // no key up.
        let absent = self.operation("get", Some(&new_id()), "if_exists", Value::Bool(true));
        let written = match self.transact(vec![absent], 0).await {
            Err(RestFailure::Problem(problem))
                if matches!(
                    problem.code(),
                    Code::Conflict | Code::NotFound | Code::Forbidden | Code::Unauthorized
                ) =>
            {
                return Ok(None);
            }
            done => done?,
        };
        self.with_deleted(written).await.map(Some).map_err(RestFailure::after_write)
    }

    /// The response to a retried request, with the rows that it deleted. If there were too many to
    /// list in one transaction, they are the rows that matched the filters before the write and no
    /// longer existed after it.
    pub(super) async fn with_deleted(
        &self,
        mut written: WrittenRows,
    ) -> Result<WrittenRows, RestFailure> {
        if self.action == AccessOperation::Delete && written.rows.is_empty() {
            let (_, rows) = self.rows(Some(written.revision - 1)).await?;
            let freshness =
                Freshness { mode: FreshnessMode::Linearizable, as_of: Some(written.revision) };
            let documents =
                DocumentReader::open_table(self.state, self.caller, freshness, self.collection)
                    .await?;
            let mut left = BTreeSet::new();
            let ids: Vec<String> = rows.iter().map(DocumentRow::id).collect();
            for ids in ids.chunks(FETCHED_MAX) {
                let found = documents.get_many(ids).await?;
                left.extend(found.into_iter().map(|document| DocumentRow::new(document).id()));
            }
            written.rows = rows.into_iter().filter(|row| !left.contains(&row.id())).collect();
        }
        Ok(written)
    }

    /// Precedes `deletes` with a read of each of `rows`, because the response that is stored for an
    /// `Idempotency-Key` lists only documents that were read or written. The reads are omitted if
    /// they do not fit in one transaction.
    pub(super) fn remembering(&self, rows: &[DocumentRow], deletes: Vec<Value>) -> Vec<Value> {
        let limits = self.state.limits();
        let bytes: usize = rows.iter().map(|row| row.document.len()).sum();
        if self.action != AccessOperation::Delete
            || self.key.is_none()
            || 2 * rows.len() > limits.transaction_operations_max
            || bytes > limits.transaction_bytes_max
        {
            return deletes;
        }
        let reads = rows.iter().map(|row| self.operation("get", Some(&row.id()), "", Value::Null));
        reads.chain(deletes).collect()
    }
}
