//! Document writes. The leader orders and decides them, and returns their outcomes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::policy::DocumentAccess;
use aerodb_engine::prepare::InsertBody;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use bytes::Bytes;
use proto::command::Op;
use proto::{Precondition, outcome};
use uuid::Uuid;

use super::{DocumentReader, is_visible_now, mask_outcome};
use crate::caller::Caller;
use crate::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};

/// Writes documents for a caller.
pub struct CallerWriter<'a> {
    /// Provides access to the cluster.
    pub state: &'a ApiState,
    /// The caller whose permissions apply.
    pub caller: &'a Caller,
    /// The idempotency key. A retry with the same key returns the original response.
    pub key: Option<proto::IdempotencyKey>,
    /// Whether to omit the written documents from the response.
    pub minimal: bool,
}

/// The result of a write.
pub struct WriteResult {
    /// The revision of the write.
    pub revision: u64,
    /// False if the write changed nothing.
    pub changed: bool,
    /// The written documents.
    pub documents: proto::Documents,
}

impl CallerWriter<'_> {
    /// Inserts documents atomically. With `upsert`, existing documents with the same IDs are
    /// replaced.
    pub async fn insert(
        &self,
        collection: String,
        inserts: InsertBody,
        upsert: bool,
    ) -> Result<WriteResult, Problem> {
        let InsertBody { documents, many, generated_ids } = inserts;
        // This node validates the documents against the collection's schema.
        let (schema_version, unfit) = self.state.catalog().checked(&collection, &documents);
        let insert = proto::InsertDocuments {
            collection,
            documents,
            many,
            schema_version,
            unfit,
            generated_ids,
        };
        self.submit_for_documents(if upsert { Op::Upsert(insert) } else { Op::Insert(insert) })
            .await
    }

    /// Replaces or creates a document.
    pub async fn put(
        &self,
        collection: String,
        document: proto::NewDocument,
        preconditions: Vec<Precondition>,
    ) -> Result<WriteResult, Problem> {
        let (version, unfit) =
            self.state.catalog().checked(&collection, std::slice::from_ref(&document));
        let schema_version = if unfit.is_empty() { version } else { 0 };
        let document = Some(document);
        self.submit_for_documents(Op::Put(proto::PutDocument {
            collection,
            document,
            preconditions,
            schema_version,
        }))
        .await
    }

    /// Updates a document with a merge patch or update operators. With `upsert`, a missing document
    /// is created.
    pub async fn patch(
        &self,
        collection: &str,
        id: &str,
        patch: Bytes,
        preconditions: Vec<Precondition>,
        upsert: bool,
    ) -> Result<WriteResult, Problem> {
        let patch = proto::PatchDocument {
            collection: collection.to_owned(),
            id: id.to_owned(),
            patch,
            preconditions,
        };
        if upsert {
            return self.submit_for_documents(Op::PatchOrCreate(patch)).await;
        }
        match self.submit_for_documents(Op::Patch(patch)).await {
            Err(problem) => Err(self.or_missing(collection, id, problem).await),
            written => written,
        }
    }

    /// Deletes a document and returns the revision of the deletion.
    pub async fn delete(
        &self,
        collection: &str,
        id: &str,
        preconditions: Vec<Precondition>,
    ) -> Result<u64, Problem> {
        let delete = proto::DeleteDocument {
            collection: collection.to_owned(),
            id: id.to_owned(),
            preconditions,
        };
        let outcome = match self.submit(Op::Delete(delete)).await {
            Err(problem) => return Err(self.or_missing(collection, id, problem).await),
            Ok(outcome) => outcome,
        };
        match outcome.result {
            Some(outcome::Result::Deleted(_)) => Ok(outcome.revision),
            other => Err(unexpected_result_error(other.as_ref())),
        }
    }

    /// Runs a transaction. Returns its revision and the result of each operation.
    pub async fn transact(
        &self,
        transaction: proto::Transaction,
    ) -> Result<(u64, Vec<proto::Operated>), Problem> {
        let outcome = self.submit(Op::Transaction(transaction)).await?;
        match outcome.result {
            Some(outcome::Result::Transacted(transacted)) => {
                Ok((outcome.revision, transacted.operations))
            }
            other => Err(unexpected_result_error(other.as_ref())),
        }
    }

    /// Submits an operation that returns documents.
    pub(super) async fn submit_for_documents(&self, op: Op) -> Result<WriteResult, Problem> {
        let outcome = self.submit(op).await?;
        match outcome.result {
            Some(outcome::Result::Documents(documents)) => {
                Ok(WriteResult { revision: outcome.revision, changed: outcome.changed, documents })
            }
            other => Err(unexpected_result_error(other.as_ref())),
        }
    }

    /// Submits `op` to the leader.
    pub(super) async fn submit(&self, op: Op) -> Result<proto::Outcome, Problem> {
        let (idempotency, minimal) = (self.key.clone(), self.minimal);
        // The leader applies the read policies to these rows. An idempotent retry is checked again,
        // because the policies may have changed.
        let is_read_back = match &op {
            Op::Transaction(transaction) => transaction.is_read_back,
            Op::Bulk(bulk) => bulk.listed.as_ref().is_some_and(|listed| listed.is_read_back),
            _ => false,
        };
        let is_checked = self.key.is_none() && is_read_back;
        let command = proto::Command { idempotency, minimal, op: Some(op), ..Default::default() };
        let mut outcome = self.state.submit_unmasked(self.caller, Arc::new(command)).await?;
        if self.caller.is_bound_by_policies() && outcome.documents_mut().next().is_some() {
            // Boxed to keep the future small for service keys, which send most requests.
            if !is_checked {
                Box::pin(self.hide_unreadable(&mut outcome)).await;
            }
            // The outcome of a retry was recorded under the field policies of the first attempt.
            if outcome.may_hide_fields || self.key.is_some() {
                Box::pin(mask_outcome(self.state, self.caller, &mut outcome)).await;
            }
        } else if !self.caller.is_bound_by_policies() && !self.caller.is_developer() {
            self.hide_from_write_only_key(&mut outcome);
        }
        Ok(outcome)
    }

    /// Removes the bodies of SQL rows from the response to a scoped key that cannot read them. They
    /// can contain more than the key sent: a trigger can copy values from the old row or other
    /// tables.
    fn hide_from_write_only_key(&self, outcome: &mut proto::Outcome) {
        let view = self.state.local().ok();
        let is_shown = |view: &Arc<StateView>, id| {
            view.collection_by_id(id).filter(|it| it.sql_table.is_some()).is_none_or(|table| {
                self.caller.who(view).is_ok_and(|who| who.may(AccessOperation::Select, &table.name))
            })
        };
        for (id, document) in outcome.documents_mut() {
            if !view.as_ref().is_some_and(|view| is_shown(view, id)) {
                document.body.clear();
            }
        }
    }

    /// Removes the bodies of documents that the caller can write but not read. The write has
    /// already committed, so if access cannot be determined, all bodies are removed.
    async fn hide_unreadable(&self, outcome: &mut proto::Outcome) {
        // A new write returns only what the caller wrote or could read at the time, so a stale view
        // is sufficient. The response to an idempotent retry may be older.
        if self.key.is_none()
            && let Ok(view) = self.state.local()
            && self.find_unreadable(&view, outcome).await.is_empty()
        {
            return;
        }
        let consistency = match self.key {
            Some(_) => ReadConsistency::Linearizable,
            None => ReadConsistency::Session { min_revision: outcome.revision },
        };
        let hidden = match self.state.read(self.caller, consistency).await {
            Ok((view, _)) => self.find_unreadable(&view, outcome).await,
            Err(_) => (0..outcome.documents_mut().count()).collect(),
        };
        for (at, (_, document)) in outcome.documents_mut().enumerate() {
            if hidden.contains(&at) {
                document.body.clear();
            }
        }
    }

    /// Returns the indexes of the documents that the caller cannot read.
    async fn find_unreadable(
        &self,
        view: &Arc<StateView>,
        outcome: &mut proto::Outcome,
    ) -> BTreeSet<usize> {
        let collections: BTreeSet<u32> = outcome.documents_mut().map(|(id, _)| id).collect();
        let mut known = BTreeMap::new();
        for id in collections {
            known.extend(self.resolve_read_access(view, id).await.map(|access| (id, access)));
        }
        let mut hidden = BTreeSet::new();
        let mut visible = Vec::new();
        let documents: Vec<_> = outcome.documents_mut().map(|(id, it)| (id, it.clone())).collect();
        for (at, (id, document)) in documents.into_iter().enumerate() {
            if let Some((_, access)) = known.get(&id)
                && let Ok(true) =
                    self.state.test_access(Some(self.caller), access, &document.body).await
            {
                visible.push((at, id, document.id));
            } else {
                hidden.insert(at);
            }
        }
        // Only the response to an idempotent retry can contain earlier versions.
        for (at, collection, id) in visible.into_iter().filter(|_| self.key.is_some()) {
            let Some((collection, access)) = known.get(&collection) else { continue };
            let is_visible =
                is_visible_now(self.state, Some(self.caller), (view, collection, access), &id)
                    .await;
            if !is_visible.unwrap_or(false) {
                hidden.insert(at);
            }
        }
        hidden
    }

    async fn resolve_read_access(
        &self,
        view: &Arc<StateView>,
        collection: u32,
    ) -> Option<(Arc<proto::Collection>, DocumentAccess)> {
        let collection = view.collection_by_id(collection)?;
        let who = self.caller.who(view).ok()?;
        let access = self
            .state
            .access((self.caller, who), view, &collection, AccessOperation::Select)
            .await
            .ok()?;
        Some((collection, access))
    }

    /// Reports a failed precondition as "not found" if the document does not exist. Preconditions
    /// apply only if the request would succeed without them (RFC 9110, 13.2.1).
    async fn or_missing(&self, collection: &str, id: &str, problem: Problem) -> Problem {
        if problem.code() != Code::PreconditionFailed {
            return problem;
        }
        let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: None };
        let looking = async {
            let documents =
                DocumentReader::open(self.state, self.caller, freshness, collection).await?;
            Ok::<_, Problem>((documents.get(id).await?, documents.at()))
        };
        match looking.await {
            Ok((None, at)) => Problem::document_not_found(collection, id).at(at),
            // The write was rejected regardless of this read's result.
            Ok((Some(_), _)) | Err(_) => problem,
        }
    }
}

/// Generates an ID for a document that has none.
pub fn new_id() -> String {
    Uuid::now_v7().to_string()
}

pub(super) fn unexpected_result_error(result: Option<&outcome::Result>) -> Problem {
    Problem::internal(format!("unexpected result for a write: {result:?}"))
}
