//! `rpc("transaction")` does several operations at once. Other names belong to functions.

use aerodb_engine::json::Value;
use aerodb_engine::prepare;
use aerodb_proto as proto;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use proto::operation::Action;

use super::embed::parse_document;
use super::error::RestFailure;
use super::function_rows::FunctionRowQuery;
use super::grouped_rows::array;
use super::transaction_rows::{types_of_ids, with_stored_ids};
use super::written_rows::id_and_revision;
use aerodb_api_core::access::{CallerWriter, DocumentReader, check_revision_tests, new_id};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::Code;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{self, ReadRevision};

/// Runs several operations atomically. The body is `{"operations": [..]}`, as for `POST
/// /transactions`. The response has one element per operation: the document that was written or
/// read, or null. Integer IDs are returned as numbers, as in all rows.
#[utoipa::path(
    post, path = "/rest/v1/rpc/transaction", tag = "rest", operation_id = "callTransaction",
    security((), ("bearer" = ["user", "scoped"])),
    request_body(content = Object, description = "The operations to run"),
    responses((status = 200, description = "The result of each operation"), ProblemResponses)
)]
pub(super) async fn call(
    State(state): State<ApiState>,
    caller: Caller,
    mut request: Request,
) -> Result<Response, RestFailure> {
    let selection = FunctionRowQuery::take(&mut request)?;
    state.acquire_write()?;
    let (parts, body) = request.into_parts();
    let body =
        body::read_body(&state, &parts.headers, body, state.limits().command_bytes_max).await?;
    let key = idempotency::with_query(&parts, &body.bytes)?;
    prepare::check_operation_count(&body.bytes, state.limits())
        .map_err(aerodb_api_http::error::Problem::from)?;
    let stored = with_stored_ids(&state, &body.bytes);
    let transaction = state.prepare_transaction(&stored, state.limits())?;
    for proto::Operation { collection, preconditions, .. } in &transaction.operations {
        check_revision_tests(
            &state,
            &caller,
            collection,
            preconditions,
            transaction.read_revision,
        )?;
    }
    let asked: Vec<(bool, String)> = transaction
        .operations
        .iter()
        .map(|operation| (is_delete(operation), operation.collection.clone()))
        .collect();
    let is_repeatable = key.is_some();
    let writer = CallerWriter { state: &state, caller: &caller, key, minimal: false };
    let (revision, operated) = writer.transact(transaction).await?;
    let mut results = Vec::with_capacity(operated.len());
    for (operated, (is_deleted, collection)) in operated.iter().zip(asked) {
        let types = types_of_ids(&state.catalog(), &collection);
        let to_row = |document: Value| match &types {
            Some(types) => types.document_to_row(document),
            None => document,
        };
        let result = match &operated.document {
            Some(document) if !is_deleted && !document.body.is_empty() => {
                to_row(parse_document(&document.body, &state)?)
            }
            Some(document)
                if is_repeatable
                    && is_forgotten(&state, &caller, &collection, document.revision).await =>
            {
                to_row(id_and_revision(document))
            }
            // Documents that the caller may write but not read come without content.
            _ => Value::Null,
        };
        results.push(result.to_bytes());
    }
    let response =
        ReadRevision::revision(revision).add_to(response::json(StatusCode::OK, array(&results)));
    drop(results);
    match selection {
        Some(selection) => {
            selection.answer(&state, response).await.map_err(RestFailure::after_write)
        }
        None => Ok(response),
    }
}

/// Whether history no longer has what was written at `revision`, which a repeated request is
/// answered with.
async fn is_forgotten(state: &ApiState, caller: &Caller, collection: &str, revision: u64) -> bool {
    let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: Some(revision) };
    let reading = async {
        let documents = DocumentReader::open_table(state, caller, freshness, collection).await?;
        documents.get(&new_id()).await
    };
    reading.await.is_err_and(|problem| problem.code() == Code::Compacted)
}

fn is_delete(operation: &proto::Operation) -> bool {
    matches!(operation.action, Some(Action::Delete(_)))
}
