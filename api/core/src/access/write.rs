//! Writes: the cluster decides them, in one order, and says what became of them.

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

use super::{DocumentReader, is_visible_now};
use crate::caller::Caller;
use crate::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};

/// Writes documents for a caller.
pub struct CallerWriter<'a> {
    /// The cluster that decides the write.
    pub state: &'a ApiState,
    /// The caller whose rights apply.
    pub caller: &'a Caller,
    /// With a key, a repeated write happens once and returns the first answer.
    pub key: Option<proto::IdempotencyKey>,
    /// The documents as they were written are not needed.
    pub minimal: bool,
}

/// Documents that were written.
pub struct WriteResult {
    /// The revision of the write.
    pub revision: u64,
    /// False where everything was there already.
    pub changed: bool,
    /// The documents as they were written.
    pub documents: proto::Documents,
}

impl CallerWriter<'_> {
    /// Inserts documents, all or none. With `upsert` those whose ids are there are replaced.
    pub async fn insert(
        &self,
        collection: String,
        inserts: InsertBody,
        upsert: bool,
    ) -> Result<WriteResult, Problem> {
        let InsertBody { documents, many } = inserts;
        // Result of this node's check against the collection's schema.
        let (schema_version, unfit) = self.state.catalog().checked(&collection, &documents);
        let insert = proto::InsertDocuments { collection, documents, many, schema_version, unfit };
        self.documents(if upsert { Op::Upsert(insert) } else { Op::Insert(insert) }).await
    }

    /// Replaces a document, or creates it.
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
        self.documents(Op::Put(proto::PutDocument {
            collection,
            document,
            preconditions,
            schema_version,
        }))
        .await
    }

    /// Changes a document by a merge patch or update operators. With `upsert` one that is not there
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
            return self.documents(Op::PatchOrCreate(patch)).await;
        }
        match self.documents(Op::Patch(patch)).await {
            Err(problem) => Err(self.or_missing(collection, id, problem).await),
            written => written,
        }
    }

    /// Deletes a document; returns the revision since which it is gone.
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
            other => Err(unexpected(other.as_ref())),
        }
    }

    /// Does several operations, all or none; returns their revision and what became of each.
    pub async fn transact(
        &self,
        transaction: proto::Transaction,
    ) -> Result<(u64, Vec<proto::Operated>), Problem> {
        let outcome = self.submit(Op::Transaction(transaction)).await?;
        match outcome.result {
            Some(outcome::Result::Transacted(transacted)) => {
                Ok((outcome.revision, transacted.operations))
            }
            other => Err(unexpected(other.as_ref())),
        }
    }

    /// Submits an operation that is answered with documents.
    pub(super) async fn documents(&self, op: Op) -> Result<WriteResult, Problem> {
        let outcome = self.submit(op).await?;
        match outcome.result {
            Some(outcome::Result::Documents(documents)) => {
                Ok(WriteResult { revision: outcome.revision, changed: outcome.changed, documents })
            }
            other => Err(unexpected(other.as_ref())),
        }
    }

    /// Has the cluster decide `op`.
    pub(super) async fn submit(&self, op: Op) -> Result<proto::Outcome, Problem> {
        let (idempotency, minimal) = (self.key.clone(), self.minimal);
        let command = proto::Command { idempotency, minimal, op: Some(op), ..Default::default() };
        let mut outcome = self.state.submit(self.caller, command).await?;
        if self.caller.is_bound_by_policies() && outcome.documents_mut().next().is_some() {
            // Boxed, as most requests come with a service key.
            Box::pin(self.hide(&mut outcome)).await;
        }
        Ok(outcome)
    }

    /// Leaves out the content of documents that the caller may write and not read. The write is
    /// done: where that cannot be found out, nothing is shown.
    async fn hide(&self, outcome: &mut proto::Outcome) {
        // A write that was decided just now shows only what its caller has written, or could read
        // then: a view that lags may say so. The answer to a repeated request may be older.
        if self.key.is_none()
            && let Ok(view) = self.state.local()
            && self.hidden(&view, outcome).await.is_empty()
        {
            return;
        }
        let consistency = match self.key {
            Some(_) => ReadConsistency::Linearizable,
            None => ReadConsistency::Session { min_revision: outcome.revision },
        };
        let hidden = match self.state.read(self.caller, consistency).await {
            Ok((view, _)) => self.hidden(&view, outcome).await,
            Err(_) => (0..outcome.documents_mut().count()).collect(),
        };
        for (at, (_, document)) in outcome.documents_mut().enumerate() {
            if hidden.contains(&at) {
                document.body.clear();
            }
        }
    }

    /// The positions of the documents that the caller may not read.
    async fn hidden(&self, view: &Arc<StateView>, outcome: &mut proto::Outcome) -> BTreeSet<usize> {
        let collections: BTreeSet<u32> = outcome.documents_mut().map(|(id, _)| id).collect();
        let mut known = BTreeMap::new();
        for id in collections {
            known.extend(self.readable(view, id).await.map(|access| (id, access)));
        }
        let mut hidden = BTreeSet::new();
        let mut visible = Vec::new();
        for (at, (id, document)) in outcome.documents_mut().enumerate() {
            match known.get(&id) {
                Some((_, access)) if access.admits(&document.body).unwrap_or(false) => {
                    visible.push((at, id, document.id.clone()));
                }
                _ => drop(hidden.insert(at)),
            }
        }
        // Only the answer to a repeated request may have former versions.
        for (at, collection, id) in visible.into_iter().filter(|_| self.key.is_some()) {
            let Some((collection, access)) = known.get(&collection) else { continue };
            let is_visible = is_visible_now(self.state, (view, collection, access), &id).await;
            if !is_visible.unwrap_or(false) {
                hidden.insert(at);
            }
        }
        hidden
    }

    async fn readable(
        &self,
        view: &Arc<StateView>,
        collection: u32,
    ) -> Option<(Arc<proto::Collection>, DocumentAccess)> {
        let collection = view.collection_by_id(collection)?;
        let who = self.caller.who(view).ok()?;
        let access =
            self.state.access(who, view, &collection, AccessOperation::Select).await.ok()?;
        Some((collection, access))
    }

    /// Why a document was not changed. One that is not there is missing, whatever was asked of its
    /// revision: preconditions count only where the request would succeed without them (RFC 9110,
    /// 13.2.1).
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
            // It was refused, whatever this read came to.
            Ok((Some(_), _)) | Err(_) => problem,
        }
    }
}

/// An id for a document that brings none.
pub fn new_id() -> String {
    Uuid::now_v7().to_string()
}

pub(super) fn unexpected(result: Option<&outcome::Result>) -> Problem {
    Problem::internal(format!("unexpected result for a write: {result:?}"))
}
