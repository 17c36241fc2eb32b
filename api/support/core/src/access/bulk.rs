//! Bulk writes: updates and deletes by filter.

use aerodb_engine::RecordBody;
use aerodb_engine::filter::Filter;
use aerodb_engine::view::ListQuery;
use aerodb_proto as proto;
use bytes::Bytes;
use proto::bulk_write::Action;
use proto::command::Op;
use proto::outcome;

use super::bulk_part::{BulkPart, BulkPartEnd};
use super::write::unexpected_result_error;
use super::{CallerWriter, DocumentReader, WriteTarget, refuse_field};
use crate::state::{CollectionView, keep_priority};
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

impl BulkSelection {
    /// Reads the operands of a client's filter as values of the column types of `target`.
    pub fn convert_operands(&mut self, target: &WriteTarget<'_>) {
        let CollectionView { view, collection, .. } = &target.documents.reading;
        if let Some(converted) = view.convert_operands(collection, Some(&self.filter)) {
            self.text = converted.to_value().to_bytes().into();
            self.filter = converted;
        }
    }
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
    /// Atomically updates or deletes all matching documents at one revision. `target` must have
    /// been opened for the operation of `action`.
    pub async fn bulk(
        &self,
        target: WriteTarget<'_>,
        which: &BulkSelection,
        action: Action,
    ) -> Result<BulkOutcome, Problem> {
        let name = target.collection().name.clone();
        let operation = target.operation;
        let mut opened = Some(target);
        for look in 1.. {
            let target = match opened.take() {
                Some(target) => target,
                None => WriteTarget::open(self.state, self.caller, &name, operation, None).await?,
            };
            let (op, end) = match self.prepare_bulk(target, which, action.clone()).await {
                // Only a batched write fails this way, if its last document was deleted meanwhile.
                Err(problem) if problem.code() == Code::NotFound && look < LOOKS_MAX => continue,
                prepared => prepared?,
            };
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

    /// Finds the documents of `target` that match, and builds the command that changes them. For a
    /// batched write, also returns the end of the batch.
    async fn prepare_bulk(
        &self,
        target: WriteTarget<'_>,
        which: &BulkSelection,
        action: Action,
    ) -> Result<(Op, Option<BulkPartEnd>), Problem> {
        let DocumentReader { fields, reading, .. } = &target.documents;
        let CollectionView { view, collection, .. } = reading;
        fields.check_filter(collection, &which.filter).map_err(refuse_field)?;
        let mut write = proto::BulkWrite {
            collection: collection.name.clone(),
            collection_id: collection.id,
            filter: which.text.clone(),
            read_revision: view.revision(),
            candidates: Vec::new(),
            more: false,
            search_indexes: which.filter.search_indexes(collection),
            max_affected: which.max_affected,
            action: Some(action),
            listed: which.listed.clone(),
        };
        // The leader runs a query itself.
        if which.listed.as_ref().is_some_and(|listed| !listed.query.is_empty()) {
            return Ok((Op::Bulk(write), None));
        }
        // Policies only narrow a search, and one ID needs none. The leader enforces them.
        if which.part.is_none()
            && let Some(id) = which.filter.only_id()
        {
            let found = target.documents.find::<RecordBody>(id).await?;
            let to_candidate = |revision| proto::Candidate { id: id.to_owned(), revision };
            write.candidates.extend(found.map(|document| to_candidate(document.revision)));
            return Ok((Op::Bulk(write), None));
        }
        let documents = target.apply_policies(self.caller).await?;
        let mut filter = which.filter.clone();
        let mut end = None;
        if let Some(part) = &which.part {
            let found = part.find_end(&documents, &filter).await?;
            let pinned = found.pin_for_retries(self, &write.collection).await?;
            filter = part.restrict_filter(&filter, &pinned)?;
            write.filter = filter.to_value().to_bytes().into();
            end = Some(pinned);
        }
        (write.candidates, write.more) = documents.search_candidates(filter).await?;
        Ok((Op::Bulk(write), end))
    }
}

impl DocumentReader<'_> {
    /// The accessible documents that match `filter`, and whether the search stopped at its limit.
    async fn search_candidates(
        &self,
        filter: Filter,
    ) -> Result<(Vec<proto::Candidate>, bool), Problem> {
        let (view, collection) = (self.reading.view.clone(), self.reading.collection.clone());
        let wanted = ListQuery { filter: Some(filter), ..ListQuery::of(1) };
        let filter = self.restrict_query(&wanted).into_owned().filter.unwrap_or_default();
        let found = self.state.blocking_of(self.caller.as_ref(), move |expired| {
            // Run at full priority: too many concurrent writes would invalidate the search.
            keep_priority();
            view.matching(&collection, filter, expired)
        });
        found.await.map_err(|problem| problem.at(self.at()))
    }
}
