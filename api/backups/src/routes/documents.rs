//! `/admin/backups/documents`: writes documents from a backup into the running cluster.

use aerodb_engine::prepare;
use aerodb_proto as proto;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use proto::command::Op;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// The size of a request. It leaves room below the size limit of a command.
const BODY_BYTES_MAX: usize = 6 << 20;

/// Documents to restore atomically.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupDocumentBatch {
    /// At most 1,000 documents, of any collections.
    documents: Vec<BackupDocumentEntry>,
}

/// A document from a backup.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupDocumentEntry {
    /// The collection to write to.
    collection: String,
    /// The document, with its `id`, `_created_at` and `_updated_at`.
    #[schema(value_type = Object)]
    document: Box<RawValue>,
    /// Referenced documents that a later request restores. References to those that do not exist
    /// yet are omitted, so send the document again without `pending` afterwards.
    #[serde(default)]
    pending: Vec<PendingBackupDocument>,
}

/// A document that a later request restores.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PendingBackupDocument {
    /// Its collection.
    collection: String,
    /// Its ID.
    id: String,
}

/// The result of restoring documents.
#[derive(Serialize, ToSchema)]
pub(crate) struct RestoredBackupDocuments {
    /// The revision from which the documents are visible.
    revision: u64,
    /// False if all documents were already stored in this form.
    changed: bool,
}

/// Writes documents from a backup, replacing those with the same IDs.
///
/// The documents keep their timestamps and receive no defaults. Schemas, references, unique indexes
/// and quotas apply. `aerodb backup restore --into` calls this route.
#[utoipa::path(
    post, path = "/admin/backups/documents", tag = "backups", operation_id = "restoreBackupDocuments",
    request_body = BackupDocumentBatch,
    responses((status = 200, body = RestoredBackupDocuments), ProblemResponses)
)]
pub(super) async fn restore(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let documents = prepare_documents(&state, &body.bytes)?;
    let mut collections: Vec<_> = documents.iter().map(|saved| saved.collection.clone()).collect();
    collections.sort_unstable();
    collections.dedup();
    let detail = json!({ "collections": collections, "documents": documents.len() });
    let op = Op::RestoreDocuments(proto::RestoreDocuments { documents });
    let proto::Outcome { revision, changed, .. } = state.write(&caller, None, op).await?;
    if changed {
        record_action(&state, &caller, "documents_restored", "backups", detail).await;
    }
    let response = serialized(StatusCode::OK, &RestoredBackupDocuments { revision, changed })?;
    Ok(ReadRevision::revision(revision).add_to(response))
}

fn prepare_documents(state: &ApiState, body: &[u8]) -> Result<Vec<proto::BackupDocument>, Problem> {
    let limits = state.limits();
    let batch: BackupDocumentBatch = serde_json::from_slice(body).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!("invalid backup documents: {error}"))
    })?;
    let max = limits.insert_documents_max;
    if batch.documents.len() > max {
        let detail = format!("too many documents: a request restores at most {max}");
        return Err(Problem::new(Code::TooManyDocuments, detail));
    }
    let mut documents = Vec::with_capacity(batch.documents.len());
    for (index, entry) in batch.documents.into_iter().enumerate() {
        let json = entry.document.get().as_bytes();
        let saved = prepare::backup_document(&entry.collection, json, limits).map_err(|error| {
            let path = format!("/documents/{index}/document{}", error.path);
            prepare::Error { path, index: Some(index), ..error }
        })?;
        // An older leader would store the document without checking its ID.
        prepare::check_key_level(&saved.id, state.feature_level())
            .map_err(|detail| Problem::new(Code::UpgradeUnfinished, detail))?;
        let pending = entry
            .pending
            .into_iter()
            .map(|target| proto::PendingTarget { collection: target.collection, id: target.id });
        documents.push(proto::BackupDocument { pending: pending.collect(), ..saved });
    }
    Ok(documents)
}
