//! Applies a JSON Patch with optimistic concurrency control. The log has no JSON Patch command, so
//! this module reads the document, patches it and replaces it, and retries if it changed meanwhile.

use std::sync::Arc;

use aerodb_engine::json::{self, Value};
use aerodb_engine::prepare;
use aerodb_engine::view::StoredDocument;
use aerodb_proto as proto;
use proto::Precondition;
use proto::command::Op;
use proto::precondition::Kind;

use super::json_patch::JsonPatch;
use super::{CallerWriter, DocumentReader, WriteResult};
use crate::state::{Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// Maximum attempts when concurrent writes conflict with the patch.
const ATTEMPTS_MAX: usize = 20;
/// No document has this revision.
const NO_REVISION: u64 = u64::MAX;
/// A no-op merge patch.
const NOTHING: &[u8] = b"{}";

/// The result of applying a patch.
enum PatchResult {
    Same,
    Changed(proto::NewDocument),
}

impl CallerWriter<'_> {
    /// Applies a JSON Patch (RFC 6902) to a document. With `upsert`, a missing document is treated
    /// as `{}`.
    pub async fn json_patch(
        &self,
        collection: &str,
        id: &str,
        patch: Value,
        conditions: Vec<Precondition>,
        upsert: bool,
    ) -> Result<WriteResult, Problem> {
        let patch = Arc::new(JsonPatch::parse(patch)?);
        for _ in 0..ATTEMPTS_MAX {
            let (patched, unchanged) =
                match self.apply_to_current(collection, id, &patch, &conditions, upsert).await {
                    Ok(patched) => patched,
                    Err(problem) => return self.replay_or_fail(collection, id, problem).await,
                };
            let written = match patched {
                PatchResult::Same => {
                    self.submit_for_documents(build_noop_patch(collection, id, unchanged)).await
                }
                PatchResult::Changed(document) => {
                    self.put(collection.to_owned(), document, vec![unchanged]).await
                }
            };
            match written {
                // The document changed after it was read; retry.
                Err(problem) if problem.code() == Code::PreconditionFailed => {}
                decided => return decided,
            }
        }
        let detail = format!(
            "the patch conflicted with concurrent writes {ATTEMPTS_MAX} times and was not \
             applied; retry the request"
        );
        Err(Problem::new(Code::PreparedTooEarly, detail))
    }

    /// Applies the patch to the current document. Also returns the precondition that the document
    /// is unchanged.
    async fn apply_to_current(
        &self,
        collection: &str,
        id: &str,
        patch: &Arc<JsonPatch>,
        conditions: &[Precondition],
        upsert: bool,
    ) -> Result<(PatchResult, Precondition), Problem> {
        let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: None };
        let documents =
            DocumentReader::open(self.state, self.caller, freshness, collection).await?;
        let found = documents.get(id).await?;
        if found.is_none() && !upsert {
            return Err(Problem::document_not_found(collection, id).at(documents.at()));
        }
        let revision = found.as_ref().map(|stored| stored.revision);
        let catalog = self.state.catalog();
        let is_current = |wanted: u64| {
            let stored = catalog.get(collection).zip(revision);
            stored.is_some_and(|(it, revision)| {
                catalog.matches_expected_revision(it.id, wanted, revision)
            })
        };
        check_preconditions(conditions, revision, is_current)
            .map_err(|problem| problem.at(documents.at()))?;
        // The patch is already rounded where it must be, and stored numbers must not change.
        let limits = aerodb_engine::Limits { keeps_digits: true, ..self.state.limits().clone() };
        let (patch, id) = (patch.clone(), id.to_owned());
        // This can take several milliseconds for the largest documents.
        let applying = panics::spawn_blocking(move || {
            let before = found
                .as_ref()
                .map(|stored| prepare::put(&id, &stored.body, &limits))
                .transpose()?;
            let after = patch.apply(parse_document(found.as_ref())?)?;
            let after = prepare::put(&id, &after.to_bytes(), &limits)?;
            let is_same = before.is_some_and(|before| before.fields == after.fields);
            Ok::<_, Problem>(if is_same { PatchResult::Same } else { PatchResult::Changed(after) })
        });
        let patched = applying.await.map_err(Problem::from_join_error)??;
        let kind = revision.map_or(Kind::IfAbsent(true), Kind::IfRevision);
        Ok((patched, Precondition { kind: Some(kind) }))
    }

    /// Returns the stored response if this idempotency key was already used, and `problem`
    /// otherwise. A patch that succeeded once may no longer apply when it is retried.
    async fn replay_or_fail(
        &self,
        collection: &str,
        id: &str,
        problem: Problem,
    ) -> Result<WriteResult, Problem> {
        if self.key.is_none() {
            return Err(problem);
        }
        // This precondition always fails, so the write succeeds only as an idempotent replay.
        let never = Precondition { kind: Some(Kind::IfRevision(NO_REVISION)) };
        match self.submit_for_documents(build_noop_patch(collection, id, never)).await {
            Err(refused)
                if [Code::PreconditionFailed, Code::NotFound].contains(&refused.code()) =>
            {
                Err(problem)
            }
            decided => decided,
        }
    }
}

fn parse_document(found: Option<&StoredDocument>) -> Result<Value, Problem> {
    match found {
        Some(stored) => json::parse(&stored.body, &json::STORED).map_err(Problem::internal),
        None => Ok(Value::Object(Vec::new())),
    }
}

/// A no-op write that returns the document.
fn build_noop_patch(collection: &str, id: &str, precondition: Precondition) -> Op {
    let (collection, id, preconditions) =
        (collection.to_owned(), id.to_owned(), vec![precondition]);
    Op::Patch(proto::PatchDocument { collection, id, patch: NOTHING.into(), preconditions })
}

/// Checks `conditions` against a document at `revision`, or against a missing document.
fn check_preconditions(
    conditions: &[Precondition],
    revision: Option<u64>,
    is_current: impl Fn(u64) -> bool,
) -> Result<(), Problem> {
    let holds = |condition: &Precondition| match &condition.kind {
        Some(Kind::IfRevision(wanted)) => is_current(*wanted),
        Some(Kind::IfAnyRevision(wanted)) => wanted.revisions.iter().any(|it| is_current(*it)),
        Some(Kind::IfExists(wanted)) => *wanted == revision.is_some(),
        Some(Kind::IfAbsent(wanted)) => *wanted == revision.is_none(),
        Some(Kind::IfMatches(_)) | None => false,
    };
    if conditions.iter().all(holds) {
        return Ok(());
    }
    let must_be_absent = conditions.iter().any(|it| it.kind == Some(Kind::IfAbsent(true)));
    let detail = match revision {
        Some(_) if must_be_absent => "the document already exists".to_owned(),
        Some(revision) => {
            format!("the document is at revision {revision}: read it again, then retry")
        }
        None => "the document does not exist".to_owned(),
    };
    Err(Problem::new(Code::PreconditionFailed, detail))
}
