//! `POST /transactions`: operations on documents of any collections, all of them or none, at one
//! revision.

use aerodb_engine::Limits;
use aerodb_engine::prepare::check_key_level;
use aerodb_proto as proto;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use proto::operation::Action;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::write::{revision_only, writer};
use aerodb_api_core::access::check_revision_tests;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::{DocumentShape, ProblemResponses};
use aerodb_api_http::response::{ReadRevision, serialized};

/// A list of operations that commit atomically at one revision.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct Transaction {
    /// 1 to 1,000 operations, executed in order. Each sees the effects of the preceding operations.
    operations: Vec<TransactionOperation>,
    /// The revision of the reads that this transaction depends on. If any document named in the
    /// operations has changed since that revision, the transaction fails with 409 `conflict`.
    read_revision: Option<u64>,
}

/// An operation in a transaction.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
#[schema(as = Operation)]
pub(crate) struct TransactionOperation {
    op: OperationKind,
    collection: String,
    /// The document ID. If omitted, an insert uses the document's `id` field or generates an ID.
    id: Option<String>,
    /// The document, for `insert` and `put`.
    document: Option<DocumentShape>,
    /// For `patch`: a JSON Merge Patch, or update operators.
    #[schema(value_type = Option<Object>)]
    patch: Option<()>,
    /// For `patch`: if the document does not exist, create it by applying the patch to an empty
    /// document.
    upsert: Option<bool>,
    /// A precondition: the document must have been at this revision before the transaction.
    if_revision: Option<u64>,
    if_exists: Option<bool>,
    if_absent: Option<bool>,
    /// A precondition: the document must match this filter.
    #[serde(rename = "if")]
    #[schema(value_type = Option<Object>)]
    matches: Option<()>,
}

/// The type of an operation.
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Kind)]
enum OperationKind {
    Insert,
    Put,
    Patch,
    Delete,
    Get,
}

/// Result of a transaction.
#[derive(Serialize, ToSchema)]
#[schema(as = Transacted)]
pub(crate) struct TransactionResponse {
    /// The commit revision, or the read revision if nothing was written.
    revision: u64,
    /// The results, in the same order as the operations.
    results: Vec<OperationResult>,
}

/// Result of an operation.
#[derive(Serialize, ToSchema)]
#[schema(as = Operated)]
struct OperationResult {
    op: OperationKind,
    collection: String,
    id: String,
    /// True when the document did not exist before.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    created: bool,
    /// True if a BEFORE trigger skipped the operation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    skipped: bool,
    /// The written document after the transaction, or the document that was read; null if it does
    /// not exist.
    #[schema(value_type = Option<DocumentShape>)]
    document: Option<Box<RawValue>>,
}

/// Executes a transaction.
///
/// All operations commit atomically at one revision.
///
/// For a read-modify-write, pass the revision of your reads as `read_revision`, or set
/// `if_revision` on individual operations. If a document has changed since then, the whole
/// transaction fails with 409 `conflict`, and the error identifies the document. Read it again and
/// retry.
#[utoipa::path(
    post, path = "/transactions", tag = "data", operation_id = "transact", security((), ("bearer" = ["user", "scoped"])), request_body = Transaction,
    params(IdempotencyParam),
    responses((status = 200, body = TransactionResponse), ProblemResponses)
)]
pub(super) async fn transact(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    state.acquire_write()?;
    let body =
        body::read_body(&state, &parts.headers, body, state.limits().command_bytes_max).await?;
    // A migration loads the rows of a table before the table has its columns.
    let migrating = caller
        .skips_triggers()
        .then(|| Limits { keeps_verbatim: true, ..state.limits().with_any_nested_names() });
    let limits = migrating.as_ref().unwrap_or(state.limits());
    let transaction = state.prepare_transaction(&body.bytes, limits)?;
    for proto::Operation { collection, id, preconditions, .. } in &transaction.operations {
        // An older leader would store a migrated row without checking its ID.
        check_key_level(id, state.feature_level())
            .map_err(|detail| Problem::new(Code::UpgradeUnfinished, detail))?;
        check_revision_tests(
            &state,
            &caller,
            collection,
            preconditions,
            transaction.read_revision,
        )?;
    }
    let asked: Vec<_> = transaction.operations.iter().map(OperationTarget::of).collect();
    let transacted = writer(&state, &caller, &parts, &body)?.transact(transaction).await;
    let (revision, operations) = transacted.map_err(|problem| problem.under_path("/operations"))?;
    let results =
        asked.into_iter().zip(operations).map(|(asked, operated)| asked.answered(operated));
    let answer = TransactionResponse { revision, results: results.collect::<Result<_, _>>()? };
    Ok(ReadRevision::revision(revision).add_to(serialized(StatusCode::OK, &answer)?))
}

/// Parts of an operation that the answer repeats.
struct OperationTarget {
    op: OperationKind,
    collection: String,
    id: String,
}

impl OperationTarget {
    fn of(operation: &proto::Operation) -> Self {
        let op = match operation.action {
            Some(Action::Insert(_)) => OperationKind::Insert,
            Some(Action::Put(_)) => OperationKind::Put,
            Some(Action::Patch(_) | Action::PatchOrCreate(_)) => OperationKind::Patch,
            Some(Action::Delete(_)) => OperationKind::Delete,
            Some(Action::Get(_)) | None => OperationKind::Get,
        };
        Self { op, collection: operation.collection.clone(), id: operation.id.clone() }
    }

    fn answered(self, operated: proto::Operated) -> Result<OperationResult, Problem> {
        let OperationTarget { op, collection, id } = self;
        // A repeated request draws new ids for its inserts, but the ids of the first answer are
        // valid.
        let id = operated.document.as_ref().map_or(id, |document| document.id.clone());
        let document = operated.document.as_ref().map(raw).transpose()?;
        let (created, skipped) = (operated.created, operated.is_skipped);
        Ok(OperationResult { op, collection, id, created, skipped, document })
    }
}

fn raw(document: &proto::DocumentRef) -> Result<Box<RawValue>, Problem> {
    let body = if document.body.is_empty() {
        revision_only(document)
    } else {
        Bytes::clone(&document.body)
    };
    let text = String::from_utf8(body.into()).map_err(Problem::internal)?;
    RawValue::from_string(text).map_err(Problem::internal)
}
