//! The rows that a write is answered with, also where the request is repeated.

use aerodb_engine::json::Value;
use aerodb_proto as proto;
use http::StatusCode;

use super::embed::FETCHED_MAX;
use super::request::ConflictResolution;
use super::rows::DocumentRow;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};

/// What a write has changed.
pub(super) struct WrittenRows {
    /// The revision of the write, or the one that it found nothing to change at.
    pub(super) revision: u64,
    /// The rows as they were written, or before they were deleted.
    pub(super) rows: Vec<DocumentRow>,
    /// History no longer has them: only their ids and revisions are known.
    pub(super) is_forgotten: bool,
    /// For each operation, whether a BEFORE trigger or an upsert skipped it.
    pub(super) skipped: Vec<bool>,
    /// Some row was not there before.
    is_created: bool,
    /// The documents as the cluster named them: without content if the caller may not read them or
    /// history no longer has them.
    documents: Vec<proto::DocumentRef>,
}

impl WrittenRows {
    /// Nothing was changed.
    pub(super) fn none(revision: u64) -> Self {
        Self::of(revision, Vec::new())
    }

    /// What the operations of a transaction have written.
    pub(super) fn of(revision: u64, operated: Vec<proto::Operated>) -> Self {
        let is_created = operated.iter().any(|operated| operated.created);
        let skipped = operated.iter().map(|operated| operated.is_skipped).collect();
        let documents = operated.into_iter().filter_map(|operated| operated.document);
        let documents: Vec<proto::DocumentRef> = documents.collect();
        let readable = documents.iter().filter(|document| !document.body.is_empty());
        let rows = readable.map(|document| DocumentRow::new(document.body.clone())).collect();
        Self { revision, rows, is_forgotten: false, skipped, is_created, documents }
    }

    /// 200 if an upsert has only merged into existing rows, else 201.
    pub(super) fn upsert_status(&self, resolution: ConflictResolution) -> StatusCode {
        let is_merged = resolution == ConflictResolution::Merge && !self.is_created;
        if is_merged { StatusCode::OK } else { StatusCode::CREATED }
    }

    /// Whether some document came without its content.
    pub(super) fn is_incomplete(&self) -> bool {
        self.rows.len() < self.documents.len()
    }

    /// Reads the rows as the write left them, or as it found those that it deleted. Where history
    /// no longer has them, ids and revisions are left.
    pub(super) async fn read_again(
        mut self,
        state: &ApiState,
        caller: &Caller,
        collection: &str,
        is_deleted: bool,
    ) -> Result<Self, Problem> {
        let revision = self.revision - u64::from(is_deleted);
        let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: Some(revision) };
        let documents = DocumentReader::open_table(state, caller, freshness, collection).await?;
        let ids: Vec<String> = self.documents.iter().map(|document| document.id.clone()).collect();
        let mut rows = Vec::with_capacity(ids.len());
        for ids in ids.chunks(FETCHED_MAX) {
            match documents.get_many(ids).await {
                Err(problem) if problem.code() == Code::Compacted => {
                    let known = self.documents.iter().map(id_and_revision);
                    rows = known.map(|row| DocumentRow::new(row.to_bytes().into())).collect();
                    self.is_forgotten = true;
                    break;
                }
                found => rows.extend(found?.into_iter().map(DocumentRow::new)),
            }
        }
        self.rows = rows;
        Ok(self)
    }
}

/// What is known of a document without its content.
pub(super) fn id_and_revision(document: &proto::DocumentRef) -> Value {
    let members =
        [("id", Value::from(document.id.as_str())), ("_revision", Value::UInt(document.revision))];
    Value::Object(members.map(|(name, value)| (name.to_owned(), value)).into())
}
