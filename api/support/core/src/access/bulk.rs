//! Bulk writes: updates and deletes by filter.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::filter::Filter;
use aerodb_engine::view::ListQuery;
use aerodb_proto as proto;
use bytes::Bytes;
use proto::bulk_write::Action;
use proto::command::Op;
use proto::outcome;

use super::bulk_part::{BulkPart, BulkPartEnd};
use super::write::unexpected_result_error;
use super::{CallerWriter, DocumentReader, refuse_field};
use crate::state::{Freshness, FreshnessMode, keep_priority};
use aerodb_api_http::error::{Code, Problem};

/// Maximum attempts to find the matching documents when concurrent writes invalidate the search.
const LOOKS_MAX: usize = 5;

/// The documents that a bulk write targets.
pub struct BulkSelection {
    /// Selects the documents to change.
    pub filter: Filter,
    /// The filter as canonical JSON.
    pub text: Bytes,
    /// If more documents match, nothing is written. 0 means no limit.
    pub max_affected: u64,
    /// Restricts the write to one batch of the matching documents.
    pub part: Option<BulkPart>,
    /// Asks for the written rows of a SQL table.
    pub listed: Option<proto::ListedRows>,
}

/// The result of a bulk write.
pub struct BulkOutcome {
    /// The number of documents that matched.
    pub matched: u64,
    /// The number of documents updated or deleted, including those that referenced a deleted
    /// document.
    pub modified: u64,
    /// The revision of the last change.
    pub revision: u64,
    /// For a batched write, the cursor of the next batch, if any.
    pub next_cursor: Option<Option<String>>,
    /// The written rows, if they were asked for.
    pub rows: Vec<proto::Operated>,
}

impl CallerWriter<'_> {
    /// Atomically updates or deletes all matching documents at one revision.
    pub async fn bulk(
        &self,
        collection: &str,
        which: &BulkSelection,
        action: Action,
    ) -> Result<BulkOutcome, Problem> {
        let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: None };
        let operation = match action {
            Action::Patch(_) => AccessOperation::Update,
            Action::Delete(_) => AccessOperation::Delete,
        };
        for look in 1.. {
            let documents =
                DocumentReader::open_for(self.state, self.caller, freshness, collection, operation)
                    .await?;
            documents
                .fields
                .check_filter(documents.collection(), &which.filter)
                .map_err(refuse_field)?;
            let (filter, text, end) = match &which.part {
                None => (which.filter.clone(), which.text.clone(), None),
                Some(part) => {
                    let end = match self.find_part_end(part, &documents, &which.filter).await {
                        Err(problem) if problem.code() == Code::NotFound && look < LOOKS_MAX => {
                            continue;
                        }
                        end => end?,
                    };
                    let filter = part.restrict_filter(&which.filter, &end)?;
                    let text = filter.to_value().to_bytes().into();
                    (filter, text, Some(end))
                }
            };
            let op = documents.build_bulk_op(filter, text, which, action.clone()).await?;
            let outcome = match self.submit(op).await {
                Err(problem) if problem.code() == Code::PreparedTooEarly && look < LOOKS_MAX => {
                    continue;
                }
                other => other?,
            };
            let (affected, rows) = match outcome.result {
                Some(outcome::Result::Affected(affected)) => (affected, Vec::new()),
                Some(outcome::Result::Transacted(proto::Transacted { operations })) => {
                    let count = operations.len() as u64;
                    (proto::Affected { matched: count, modified: count }, operations)
                }
                other => return Err(unexpected_result_error(other.as_ref())),
            };
            return Ok(BulkOutcome {
                matched: affected.matched,
                modified: affected.modified,
                revision: outcome.revision,
                next_cursor: end.map(|end| end.next_cursor()),
                rows,
            });
        }
        Err(Problem::internal("the retry loop of a bulk write exited unexpectedly"))
    }

    async fn find_part_end(
        &self,
        part: &BulkPart,
        documents: &DocumentReader<'_>,
        filter: &Filter,
    ) -> Result<BulkPartEnd, Problem> {
        part.find_end(documents, filter)
            .await?
            .pin_for_retries(self, &documents.reading.collection.name)
            .await
    }
}

impl DocumentReader<'_> {
    /// Builds the bulk write command for the documents that match in this snapshot.
    async fn build_bulk_op(
        &self,
        filter: Filter,
        text: Bytes,
        which: &BulkSelection,
        action: Action,
    ) -> Result<Op, Problem> {
        let (view, collection) = (self.reading.view.clone(), self.reading.collection.clone());
        filter
            .check_bulk_level(&collection, view.feature_level())
            .map_err(|detail| Problem::new(Code::UpgradeUnfinished, detail))?;
        let search_indexes = filter.search_indexes(&collection);
        // Search only accessible documents. The leader evaluates the policies again when it
        // decides.
        let wanted = ListQuery { filter: Some(filter), ..ListQuery::of(1) };
        let filter = self.restrict_query(&wanted).into_owned().filter.unwrap_or_default();
        let has_query = which.listed.as_ref().is_some_and(|listed| !listed.query.is_empty());
        let (candidates, more) = if has_query {
            (Vec::new(), false)
        } else {
            let found = self.state.blocking_of(self.caller.as_ref(), move |expired| {
                // Run at full priority: too many concurrent writes would invalidate the search.
                keep_priority();
                view.matching(&collection, filter, expired)
            });
            found.await.map_err(|problem| problem.at(self.at()))?
        };
        Ok(Op::Bulk(proto::BulkWrite {
            collection: self.reading.collection.name.clone(),
            collection_id: self.reading.collection.id,
            filter: text,
            read_revision: self.reading.view.revision(),
            candidates,
            more,
            search_indexes,
            max_affected: which.max_affected,
            action: Some(action),
            listed: which.listed.clone(),
        }))
    }
}
